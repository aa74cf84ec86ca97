// rpc_peer: calls and streams over a channel, in both directions at once.
#pragma once

#include "lockstep/async/detail/cancellation_point.hpp"
#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/rpc/detail/peer_state.hpp"

#include <algorithm>
#include <array>
#include <exception>
#include <memory>
#include <optional>
#include <utility>

namespace lockstep {

template <class Env, class Stream>
class basic_rpc_peer;

/// The reading end of a stream of items. It is movable, and its destructor calls cancel().
/// Thread safety: none; one next() at a time.
template <class Env, class Stream = typename Env::stream>
class basic_rpc_stream {
 public:
  basic_rpc_stream(basic_rpc_stream&&) noexcept = default;
  /// Cancels this stream, and takes that of `other`.
  basic_rpc_stream& operator=(basic_rpc_stream&& other) noexcept {
    if (this != &other) {
      cancel();
      state_ = std::move(other.state_);
      call_ = std::move(other.call_);
    }
    return *this;
  }
  ~basic_rpc_stream() { cancel(); }

  /// Returns the next item, which is valid until the next call. Returns nothing once the stream has ended; status()
  /// then gives the reason. Reading grants the server credit for more items.
  /// @param idle_timeout  the stream ends with timed_out if no item arrives for this long; 0: no limit. Only the time
  ///   spent in this call counts, and not while a long frame arrives, which may be the item or be ahead of it.
  /// Cancellation: no item is lost.
  awaitable<std::optional<bytes_view>> next(duration idle_timeout = duration(0));

  /// Returns how the stream ended; ok while it is open.
  [[nodiscard]] const rpc_status& status() const noexcept { return call_->status; }

  /// Cancels the stream's handler. Items that have already arrived can still be read.
  void cancel() noexcept;

 private:
  friend class basic_rpc_peer<Env, Stream>;
  using state = detail::peer_state<Env, Stream>;

  basic_rpc_stream(std::shared_ptr<state> of, std::unique_ptr<typename state::stream_call> call)
      : state_(std::move(of)), call_(std::move(call)) {}

  /// Shortens the stream's deadline for a scope.
  struct shorter_deadline {
    shorter_deadline(state& in, typename state::stream_call& stream, duration idle_timeout) : of(stream) {
      of.own_deadline = of.deadline;
      of.patience = idle_timeout;
      if (idle_timeout == duration(0)) return;
      in.watch(of, std::min(of.deadline, saturating_add(in.channel.environment().now(), idle_timeout)));
    }
    shorter_deadline(const shorter_deadline&) = delete;
    ~shorter_deadline() {
      of.deadline = of.own_deadline;
      of.patience = duration(0);
    }
    typename state::stream_call& of;
  };

  std::shared_ptr<state> state_;
  std::unique_ptr<typename state::stream_call> call_;
};

/// One end of a connection on which both sides call and serve.
///
/// Nothing is received unless run() is running. When it ends, so does every call and handler.
/// rpc_options bounds the calls, handlers and stream windows. A request is held while many bytes of answers are unsent.
/// The destructor aborts, so let run() end first. Thread safety: none; use it on the channel's executor.
///
/// @code
/// lockstep::rpc_service service;
/// service.on(1, echo);                       // awaitable<void> echo(const rpc_request&, rpc_reply&)
/// lockstep::rpc_peer peer(std::move(channel), service);
/// group.spawn(peer.run());
/// lockstep::byte_buffer result;
/// const lockstep::rpc_status status = co_await peer.call(1, arguments, result, 500ms);
/// @endcode
///
/// rpc/format.hpp describes the messages.
///
/// Limits:
/// - Calls are not exactly-once. A call with an unknown outcome may have taken effect (see rpc_status), so make
///   handlers idempotent or number the requests.
/// - Concurrent calls have no order, and there is no fairness between methods.
/// - A cancelled handler may not stop at once.
template <class Env, class Stream = typename Env::stream>
class basic_rpc_peer {
 public:
  using channel_type = basic_channel<Env, Stream>;
  using stream_type = basic_rpc_stream<Env, Stream>;

  /// `connection` must have completed its handshake. `served` has the methods that the other side may call, and must
  /// outlive the peer. A server passes `shared`, to bound the memory of all its peers.
  basic_rpc_peer(channel_type connection, const rpc_service& served, rpc_options options = rpc_options(),
                 std::shared_ptr<detail::server_backlog> shared = nullptr);
  basic_rpc_peer(const basic_rpc_peer&) = delete;
  basic_rpc_peer& operator=(const basic_rpc_peer&) = delete;
  ~basic_rpc_peer();

  /// Reads until the connection ends or the peer is silent for too long (rpc_options). Then ends the calls, cancels and
  /// joins the handlers, and closes the channel. Call it once.
  /// @throws system_error that ended the connection, unless the peer closed it between frames or this side closed it.
  /// Cancellation: aborts the connection, joins the handlers, and throws operation_aborted.
  awaitable<void> run();

  /// Calls a method on the other side.
  /// @param method  the number under which the peer's service has the handler.
  /// @param arguments  must stay valid until the call completes; long ones are sent without a copy.
  /// @param result  is overwritten, and keeps its capacity across calls. Must stay valid until the call completes.
  /// @param timeout  0: none. A negative one times out without sending. `deadline - env.now()` works for any deadline,
  ///   including time_point::max(). The request carries the remaining time.
  /// @return the status. A failed call does not throw.
  /// Cancellation: cancels the handler and throws operation_aborted. The outcome is unknown.
  awaitable<rpc_status> call(std::uint32_t method, bytes_view arguments, byte_buffer& result, duration timeout);
  /// The same with types; see rpc/method.hpp.
  template <class Arguments, class Result>
  awaitable<rpc_result<Result>> call(rpc_method<Arguments, Result> method,
                                     const std::type_identity_t<Arguments>& arguments, duration timeout) {
    return detail::call_typed<Result>(*this, method.number, value_bytes(arguments), timeout);
  }

  /// Requests the items of `method`. If the stream cannot start, it has already ended; see its status().
  /// The caller may reuse `arguments` once this completes. `timeout` covers the whole stream; 0 means none.
  /// `window_bytes` replaces rpc_options::stream_window_bytes unless it is 0.
  /// Cancellation: cancels the handler, if it has started, and throws operation_aborted.
  awaitable<stream_type> open_stream(std::uint32_t method, bytes_view arguments, duration timeout = duration(0),
                                     std::size_t window_bytes = 0);
  /// The same with types.
  template <class Arguments, class Item>
  awaitable<rpc_reader<Item, stream_type>> open_stream(rpc_stream_method<Arguments, Item> method,
                                                       const std::type_identity_t<Arguments>& arguments,
                                                       duration timeout = duration(0)) {
    return detail::open_typed_stream<Item>(*this, method.number, value_bytes(arguments), timeout);
  }

  /// Sends goodbye, after which neither side starts a call. Then cancels streams, waits up to drain_timeout for calls
  /// and handlers, closes the channel gracefully, and waits for run() to end.
  /// Cancellation: aborts, joins, and completes normally.
  awaitable<void> close();

  /// From now on, no call or stream times out while its request is being sent, or before long frames have stood still
  /// for `idle`. A timeout then limits the wait for the server, but not the transfer. 0 turns that off.
  void extend_timeouts(duration idle) { state_->extend_timeouts(idle); }

  /// Ends everything at once; calls end with errc::closed.
  void abort() noexcept;

  /// False once calls are refused: after close(), abort(), the peer's goodbye, or the connection's end.
  [[nodiscard]] bool is_open() const { return state_->reason_to_refuse().code() != errc::closed; }
  /// The identity that the other side gave in its handshake.
  [[nodiscard]] const peer_info& peer() const noexcept { return state_->channel.peer(); }
  /// See basic_channel::flowed_at().
  [[nodiscard]] time_point flowed_at() const noexcept { return state_->channel.flowed_at(); }
  /// The open calls and streams from this side, which rpc_options::max_calls limits.
  [[nodiscard]] std::size_t calls_under_way() const noexcept { return state_->calls(); }
  /// The other side's requests that are being handled here; see rpc_options::max_requests.
  [[nodiscard]] std::size_t requests_under_way() const noexcept { return state_->requests(); }

 private:
  using state = detail::peer_state<Env, Stream>;

  // Rounds up. A timeout too long for the field (49 days) is sent as 0, no limit; this side still enforces it.
  static std::uint32_t wire_milliseconds(duration timeout) noexcept {
    const auto whole = std::chrono::duration_cast<std::chrono::milliseconds>(timeout).count();
    return whole >= UINT32_MAX ? 0 : static_cast<std::uint32_t>(whole + (std::chrono::milliseconds(whole) < timeout));
  }

  static time_point deadline_after(const state& self, duration timeout) {
    return timeout == duration(0) ? detail::never : saturating_add(self.channel.environment().now(), timeout);
  }

  awaitable<rpc_status> send_request(state& self, std::uint64_t id, rpc_request_message message, time_point deadline);

  std::shared_ptr<state> state_;
};

template <class Env, class Stream>
inline constexpr bool recycles_frames<basic_rpc_peer<Env, Stream>> = true;

using rpc_peer = basic_rpc_peer<real::env>;
using rpc_stream = basic_rpc_stream<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_rpc_peer<real::env>;
extern template class basic_rpc_stream<real::env>;
#endif

// --- implementation

template <class Env, class Stream>
void basic_rpc_stream<Env, Stream>::cancel() noexcept {
  if (call_ && !call_->ended) {
    state_->abandon(*call_);
    call_->ended = true;
  }
}

template <class Env, class Stream>
basic_rpc_peer<Env, Stream>::basic_rpc_peer(channel_type connection, const rpc_service& served, rpc_options options,
                                            std::shared_ptr<detail::server_backlog> shared)
    : state_(std::make_shared<state>(std::move(connection), served, options, std::move(shared))) {}

template <class Env, class Stream>
basic_rpc_peer<Env, Stream>::~basic_rpc_peer() {
  abort();
}

template <class Env, class Stream>
void basic_rpc_peer<Env, Stream>::abort() noexcept {
  state_->channel.abort();
  state_->end();
}

namespace detail {

/// Ends the peer when run() ends, even if its frame is destroyed.
template <class State>
class running_peer {
 public:
  explicit running_peer(State& of) noexcept : state_(of), inside_(of.running) {}
  running_peer(const running_peer&) = delete;
  ~running_peer() { state_.end(); }

 private:
  State& state_;
  const gate::holder inside_;
};

/// A call that is removed from the table when its caller's frame is destroyed.
template <class State>
struct scoped_call : State::call {
  explicit scoped_call(State& of) noexcept : self(of) {}
  scoped_call(const scoped_call&) = delete;
  ~scoped_call() { self.forget(*this); }
  State& self;
};

}  // namespace detail

template <class Env, class Stream>
awaitable<void> basic_rpc_peer<Env, Stream>::run() {
  const std::shared_ptr<state> self = state_;
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  std::exception_ptr failure;
  error_code code;
  {
    const detail::running_peer<state> mark(*self);
    try {
      co_await self->read();
    } catch (const system_error& error) {
      code = error.code();
      failure = std::current_exception();
    } catch (...) {
      failure = std::current_exception();
    }
    const bool peer_ended = code == asio::error::eof;
    const bool lingers = code == errc::closed && self->must_linger();
    if (!peer_ended && !lingers) self->channel.abort();
    self->end();
    while (!self->joined()) (void)co_await self->work_ended.wait_uncancellable();
    co_await self->join_alarm();
    co_await self->channel.close();
  }
  co_await this_coro::throw_if_cancelled(throws);
  if (failure && code != asio::error::eof && code != errc::closed) std::rethrow_exception(failure);
}

template <class Env, class Stream>
awaitable<rpc_status> basic_rpc_peer<Env, Stream>::send_request(state& self, std::uint64_t id,
                                                                rpc_request_message message, time_point deadline) {
  const auto prefix = message.encode_prefix();
  const std::array<bytes_view, 2> parts = {bytes_view(prefix), message.arguments};
  if (self.extends_timeouts()) deadline = detail::never;
  bool begun = false;
  try {
    const bool sent = co_await self.channel.send_until(deadline, static_cast<std::uint8_t>(rpc_kind::request), id,
                                                       parts, frame_flag::none, &begun);
    co_return sent ? rpc_status() : rpc_status(errc::timed_out);
  } catch (const system_error& error) {
    if (is_cancelled(error.code()) && !self.ended()) throw;
    // An oversized incoming frame fails the channel with the same code.
    const bool too_large = prefix.size() + message.arguments.size() > self.channel.options().max_frame_bytes;
    if (too_large && error.code() == errc::frame_too_large) {
      co_return rpc_status(error.code(), 0,
                           "frame exceeds the size limit: a request with " + std::to_string(message.arguments.size()) +
                               " bytes of arguments, and " + std::to_string(self.channel.options().max_frame_bytes) +
                               " allowed in all");
    }
  }
  co_return rpc_status(errc::closed, begun);
}

template <class Env, class Stream>
awaitable<rpc_status> basic_rpc_peer<Env, Stream>::call(std::uint32_t method, bytes_view arguments, byte_buffer& result,
                                                        duration timeout) {
  const std::shared_ptr<state> self = state_;
  if (!self->reason_to_refuse().ok()) co_return self->refusal();
  if (timeout < duration(0)) co_return rpc_status(errc::timed_out);

  result.clear();
  detail::scoped_call<state> call(*self);
  call.result = &result;
  self->begin(call);
  const time_point deadline = deadline_after(*self, timeout);
  rpc_request_message message;
  message.method = method;
  message.time_left_ms = wire_milliseconds(timeout);
  message.arguments = arguments;
  const auto prefix = message.encode_prefix();
  const std::array<bytes_view, 2> parts = {bytes_view(prefix), arguments};
  const bool small = arguments.size() <= self->channel.options().copy_bytes;
  if (!small || !self->channel.try_send(static_cast<std::uint8_t>(rpc_kind::request), call.id, parts)) {
    rpc_status sent;
    try {
      sent = co_await send_request(*self, call.id, message, deadline);
    } catch (...) {
      self->abandon(call);  // the request may still be finished from a copy
      throw;
    }
    if (!sent.ok()) co_return sent;
  }
  if (!call.ended) {
    self->watch(call, deadline);
    detail::parked waiter;
    co_await waiter.wait(self->executor, call.waiter);
    if (is_cancelled(waiter.result())) {
      self->abandon(call);
      throw system_error(waiter.result(), "call");
    }
  }
  co_return std::move(call.status);
}

template <class Env, class Stream>
awaitable<basic_rpc_stream<Env, Stream>> basic_rpc_peer<Env, Stream>::open_stream(std::uint32_t method,
                                                                                  bytes_view arguments,
                                                                                  duration timeout,
                                                                                  std::size_t window_bytes) {
  const std::shared_ptr<state> self = state_;
  auto call = std::make_unique<typename state::stream_call>();
  call->stream = call.get();
  call->status = timeout < duration(0) ? rpc_status(errc::timed_out) : self->refusal();
  if (!call->status.ok()) {
    call->ended = true;
    co_return stream_type(self, std::move(call));
  }
  self->begin(*call);
  stream_type stream(self, std::move(call));
  auto& opened = *stream.call_;
  opened.window = detail::stream_window(window_bytes != 0 ? window_bytes : self->options.stream_window_bytes);
  const std::size_t window = opened.window.size();
  opened.open_credit = static_cast<std::int64_t>(window);
  rpc_request_message message;
  message.method = method;
  message.time_left_ms = wire_milliseconds(timeout);
  message.credit = static_cast<std::uint32_t>(window);
  message.arguments = arguments;
  const time_point deadline = deadline_after(*self, timeout);
  rpc_status sent = co_await send_request(*self, opened.id, message, deadline);
  if (!sent.ok()) {
    opened.status = std::move(sent);
    opened.ended = true;
    self->forget(opened);
  } else if (!opened.ended) {
    self->watch(opened, deadline);
  }
  co_return std::move(stream);
}

template <class Env, class Stream>
awaitable<std::optional<bytes_view>> basic_rpc_stream<Env, Stream>::next(duration idle_timeout) {
  auto& of = *call_;
  of.window.note_read(std::exchange(of.last_cost, 0));
  state_->give_credit(of);
  for (;;) {
    if (of.read == of.current.size()) {
      of.current.clear();
      of.read = 0;
      std::swap(of.current, of.arriving);
    }
    if (of.read != of.current.size()) {
      const std::size_t size = load_le<std::uint32_t>(of.current.data() + of.read);
      const bytes_view item = of.current.view().subspan(of.read + 4, size);
      of.read += 4 + size;
      of.last_cost = size + rpc_item_overhead;
      co_return item;
    }
    if (of.ended) co_return std::nullopt;
    of.window.note_wait();
    const shorter_deadline limit(*state_, of, idle_timeout);
    detail::parked waiter;
    co_await waiter.wait(state_->executor, of.waiter);
    if (waiter.result()) throw system_error(waiter.result(), "next item");
    co_await detail::cancellation_point();
  }
}

template <class Env, class Stream>
awaitable<void> basic_rpc_peer<Env, Stream>::close() {
  const std::shared_ptr<state> self = state_;
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  self->begin_closing();
  while (!self->drained()) {
    const error_code woken = co_await self->work_ended.wait();
    if (is_cancelled(woken)) {
      self->channel.abort();
      break;
    }
  }
  co_await self->channel.close();
  if (self->running.empty()) self->end();
  co_await self->running.join();
  co_await this_coro::throw_if_cancelled(throws);
}

}  // namespace lockstep
