// channel: whole frames, in order, over any stream.
#pragma once

#include "lockstep/async/detail/cancellation_point.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/frame/codec.hpp"
#include "lockstep/frame/detail/channel_state.hpp"
#include "lockstep/frame/detail/handshake.hpp"

#include <cassert>
#include <memory>
#include <optional>
#include <span>
#include <utility>

namespace lockstep {

/// Carries whole frames, in order, over any stream. channel_options sets its limits and timeouts.
///
/// Many coroutines may send; one receives. Frames sent in one turn of the event loop go out in one write. The frames of
/// one read are delivered together, as views into the read buffer. Every queue is bounded.
///
/// @code
/// lockstep::channel_options options;
/// options.cluster = "orders";
/// lockstep::channel channel(env, co_await env.connect(where, 1s), options);
/// co_await channel.handshake();
/// co_await channel.send(kind, id, payload);
/// for (const frame_view& frame : co_await channel.receive_batch()) use(frame);
/// co_await channel.close();
/// @endcode
///
/// frame/format.hpp describes the frames, and frame/hello.hpp the handshake.
///
/// Limits:
/// - There are no acknowledgements. A sent frame may not have arrived or been acted on, and frames are lost with the
///   connection. rpc/ adds replies, and catchup/ adds acknowledged positions.
/// - There is no encryption or authentication. Use a TLS stream for those.
/// - Senders are served in the order of their calls, with no other fairness.
///
/// The two directions end separately: this side can still send after the peer has shut down its sending.
/// Operations throw system_error with a text that names the peer. The codes, besides the stream's own, are:
/// - closed: close() or abort() was called on this side.
/// - frame_too_large: an outgoing frame or an incoming header exceeds max_frame_bytes. Nothing was allocated for it,
///   and the text has both sizes.
/// - bad_checksum, malformed: the incoming bytes are not a valid frame. The channel is closed.
/// - idle_timeout: see channel_options. The channel is closed.
/// - asio::error::eof: the peer shut down its sending between frames.
/// - truncated: the peer shut down its sending inside a frame.
///
/// The destructor calls abort(). Pending operations then fail with errc::closed and do not touch the channel.
/// Thread safety: none; use it on its stream's executor. One receive at a time, any number of sends beside it.
/// @tparam Stream  an environment's stream, or any Asio AsyncReadStream and AsyncWriteStream with lowest_layer().
template <class Env, class Stream = typename Env::stream>
class basic_channel {
 public:
  using environment_type = Env;
  using stream_type = Stream;

  /// `env` must outlive the channel and its last operation.
  basic_channel(Env& env, Stream stream, channel_options options);
  basic_channel(basic_channel&& other) noexcept = default;
  /// Aborts this channel's connection, and takes that of `other`.
  basic_channel& operator=(basic_channel&& other) noexcept {
    if (this != &other) {
      abort();
      state_ = std::move(other.state_);
    }
    return *this;
  }
  ~basic_channel();

  /// Returns a second handle to the same connection, for a block within this handle's scope. Destroying either handle
  /// aborts the connection.
  [[nodiscard]] basic_channel share() const { return basic_channel(state_); }

  /// Exchanges hellos. Versions and clusters must match, the node ids must differ, and both sides must admit each
  /// other. The connecting and the accepting side both call it before any send or receive. A refused peer receives the
  /// reason.
  /// @throws system_error with not_lockstep, wrong_version, wrong_cluster, wrong_node, timed_out (handshake_timeout),
  ///   or the cause of the peer's refusal. The text includes the peer's values.
  /// Cancellation and errors: the channel is closed.
  awaitable<peer_info> handshake();

  /// Sends one frame. A payload of up to copy_bytes is copied, and the call suspends only while the queue is full. A
  /// longer one is written from the caller's memory, and the call suspends until the stream has taken it. Either way
  /// the caller may reuse the payload when the call completes.
  /// `kind` must not be 0. `flags` may contain frame_flag::self_checked and the bits of frame_flag::user_mask.
  /// Errors: a completed send may still be lost with the connection; the next operation reports the error.
  /// Cancellation: the frame is withdrawn or, if it was partly written, finished from a copy. The channel stays usable.
  awaitable<void> send(std::uint8_t kind, std::uint64_t id, bytes_view payload, std::uint8_t flags = frame_flag::none);

  /// Sends a payload in several parts. The span `parts` must also stay valid until completion.
  awaitable<void> send(std::uint8_t kind, std::uint64_t id, std::span<const bytes_view> parts,
                       std::uint8_t flags = frame_flag::none);

  /// Like send(), for a payload that also stands in a file. If the stream can (a plain socket), the system sends it
  /// from there without a copy. It may read those bytes until the peer has received them, so they must not change.
  awaitable<void> send_from_file(std::uint8_t kind, std::uint64_t id, bytes_view payload, place_in_file also_at,
                                 std::uint8_t flags = frame_flag::none);

  /// Like send(), but gives up at `deadline`. If it throws, `*begun` indicates whether a part of the frame was written,
  /// in which case the whole frame may have arrived.
  /// @return false if the frame was withdrawn before any of it was written; true if it was sent, or was partly written
  ///   and will be finished from a copy.
  awaitable<bool> send_until(time_point deadline, std::uint8_t kind, std::uint64_t id,
                             std::span<const bytes_view> parts, std::uint8_t flags = frame_flag::none,
                             bool* begun = nullptr);

  /// Sends one frame without suspending, which is the cheapest way to send. The payload is copied, whatever its size.
  /// @return false if the queue is full, another frame is waiting, or a frame of this size can no longer be sent
  ///   (send() throws the reason).
  bool try_send(std::uint8_t kind, std::uint64_t id, bytes_view payload, std::uint8_t flags = frame_flag::none);
  /// Like the other try_send(), for a payload in several parts.
  bool try_send(std::uint8_t kind, std::uint64_t id, std::span<const bytes_view> parts,
                std::uint8_t flags = frame_flag::none);

  /// Waits until everything sent before has been handed to the stream.
  /// Cancellation: stops the waiting only.
  awaitable<void> flush();

  /// Returns the next frame. Its payload is valid until the next receive, receive_batch or try_receive.
  /// Cancellation: nothing is lost; receive again.
  awaitable<frame_view> receive();

  /// Like receive(), but returns nothing if no whole frame has arrived within `limit`. The channel stays usable, and
  /// keeps the part that has arrived.
  awaitable<std::optional<frame_view>> receive_for(duration limit);

  /// Returns the complete frames that have arrived, at most 512. Waits for one if there is none.
  /// The span and the payloads are valid until the next receive, receive_batch or try_receive.
  /// Cancellation: nothing is lost; receive again.
  awaitable<std::span<const frame_view>> receive_batch();

  /// Passes each frame to `use` directly from the read handler, until `use` returns false or the channel ends. This is
  /// the cheapest way to receive, since it resumes no coroutine. Frames sent by `use`, or by coroutines that it
  /// resumes, go out in one write after all frames of that read are delivered.
  /// @param use  `bool(const frame_view&)`; the payload is valid during the call. It must not throw; it may destroy the
  ///   channel.
  /// @throws system_error that ended the channel.
  /// Cancellation: nothing is lost; receive again.
  template <class Use>
  awaitable<void> deliver(Use& use);

  /// Takes the next frame if it has already arrived. @return false if receive() would wait or throw.
  bool try_receive(frame_view& frame) { return state_->take_frame(frame) == state::arrival::frame; }

  /// The holder of the last received frame, for basic_append_log::append_encoded().
  [[nodiscard]] buffer_donor* read_buffer() noexcept { return state_.get(); }

  /// Closes gracefully: sends the queued frames, shuts down sending, and waits for the peer to do the same.
  /// Gives up when the peer has taken no bytes for close_timeout.
  /// Returns when no operation is pending. New operations and a waiting receive fail at once with
  /// errc::closed. Incoming frames are discarded; frames received earlier stay valid until the channel is destroyed.
  /// Idempotent.
  /// Cancellation: closes at once, and completes normally.
  awaitable<void> close();

  /// Closes at once and sends nothing more. Pending operations fail with errc::closed.
  void abort() noexcept;

  /// Like abort(), but pending operations fail with `reason`.
  void abort(errc reason) noexcept;

  /// False once the channel has failed, or close() or abort() was called. True does not prove that the peer is alive.
  [[nodiscard]] bool is_open() const noexcept { return !state_->closed() && !state_->closing; }

  /// Marks the connection as draining, for protocols with a goodbye message. The channel keeps working, but its users
  /// should start nothing new on it, and a link no longer counts as up.
  void retire() noexcept { state_->retired = true; }
  /// Whether retire() was called on any handle of this connection.
  [[nodiscard]] bool is_retired() const noexcept { return state_->retired; }

  /// Returns a counter that shows the peer is alive. It rises when bytes arrive or a blocked stream makes progress.
  [[nodiscard]] std::uint64_t signs_of_life() const noexcept { return state_->signs_of_life(); }

  /// Replaces these two options. Call it after the handshake.
  void set_timeouts(duration idle_timeout, duration keepalive) {
    state_->options.idle_timeout = idle_timeout;
    state_->options.keepalive = keepalive;
    state_->watch_silence();
  }

  /// From now on, sends receipts while a frame arrives slowly. The system's buffers can hide many seconds of a transfer
  /// from its sender, who would take them for silence. Call it after the handshake, if the peer keeps receiving.
  /// @param on_receipt  is called with each receipt that this side sends. It must not throw or use the channel.
  void track_flow(std::function<void(const peer_info&)> on_receipt = {}) {
    state_->tracks_flow = true;
    state_->on_receipt = std::move(on_receipt);
  }
  /// When a long frame last made progress: a part of it arrived here, or the peer's receipt did. Unlike
  /// signs_of_life(), this ignores keepalives, so it shows that messages wait behind a transfer. Needs track_flow().
  [[nodiscard]] time_point flowed_at() const noexcept { return state_->flowed_at; }
  /// Advances the peer's flowed_at(), unless other frames are being sent. Call it only after the handshake.
  void send_receipt() { state_->send_receipt(); }
  /// Returns the peer's identity from the handshake. Before the handshake, only the address is set.
  [[nodiscard]] const peer_info& peer() const noexcept { return state_->peer; }

  /// Bytes that were copied and not handed to the stream yet.
  [[nodiscard]] std::size_t queued_bytes() const noexcept { return state_->queued_bytes(); }

  /// The options in effect, including the changes of set_timeouts().
  [[nodiscard]] const channel_options& options() const noexcept { return state_->options; }
  /// The stream's executor, on which all calls must be made.
  [[nodiscard]] const asio::any_io_executor& get_executor() const noexcept { return state_->executor; }
  /// The environment whose clock measures the timeouts.
  [[nodiscard]] Env& environment() const noexcept { return state_->env; }

 private:
  using state = detail::channel_state<Env, Stream>;

  explicit basic_channel(std::shared_ptr<state> shared) noexcept;

  static std::size_t size_of(std::span<const bytes_view> parts) noexcept {
    std::size_t bytes = 0;
    for (const bytes_view part : parts) bytes += part.size();
    return bytes;
  }

  awaitable<void> send_frame(frame_header header, bytes_view payload, std::span<const bytes_view> parts, int file = -1,
                             std::uint64_t file_offset = 0);

  std::shared_ptr<state> state_;
};

using channel = basic_channel<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_channel<real::env>;
#endif

// --- implementation

template <class Env, class Stream>
basic_channel<Env, Stream>::basic_channel(Env& env, Stream stream, channel_options options)
    : state_(std::make_shared<state>(env, std::move(stream), std::move(options))) {}

template <class Env, class Stream>
basic_channel<Env, Stream>::~basic_channel() {
  abort();
}

template <class Env, class Stream>
void basic_channel<Env, Stream>::abort() noexcept {
  if (state_) state_->fail(errc::closed);
}

template <class Env, class Stream>
void basic_channel<Env, Stream>::abort(errc reason) noexcept {
  if (state_) state_->fail(reason);
}

template <class Env, class Stream>
basic_channel<Env, Stream>::basic_channel(std::shared_ptr<state> shared) noexcept : state_(std::move(shared)) {}

namespace detail {

/// Aborts the channel when the scope is left before keep().
template <class State>
class abort_unless_kept {
 public:
  explicit abort_unless_kept(State& of) noexcept : state_(&of) {}
  abort_unless_kept(const abort_unless_kept&) = delete;
  ~abort_unless_kept() {
    if (state_) state_->fail(errc::closed);
  }
  void keep() noexcept { state_ = nullptr; }

 private:
  State* state_;
};

/// Flushes the queue, shuts down sending and waits for end of file. Gives up at close_timeout or when cancelled.
template <class State>
awaitable<void> close_gracefully(State& self) {
  self.set_limit(saturating_add(self.env.now(), self.options.close_timeout), errc::closed);
  self.release_receiver(errc::closed);
  typename State::waiting_frame mark(self);
  if (self.submit(mark)) {
    parked waiter;
    co_await waiter.wait(self.executor, mark.sender);
    if (is_cancelled(waiter.result())) co_return;
  }
  if (self.closed()) co_return;
  error_code ignored;
  shutdown_send(self.stream, ignored);
  while (!self.receiving_ended()) {
    self.decoder.discard();
    self.start_read();
    parked waiter;
    co_await waiter.wait(self.executor, self.receiver);
    if (waiter.result()) co_return;
  }
}

}  // namespace detail

template <class Env, class Stream>
awaitable<peer_info> basic_channel<Env, Stream>::handshake() {
  const std::shared_ptr<state> self = state_;
  detail::abort_unless_kept<state> guard(*self);
  co_await detail::shake_hands(*self);
  guard.keep();
  co_return self->peer;
}

template <class Env, class Stream>
awaitable<void> basic_channel<Env, Stream>::send(std::uint8_t kind, std::uint64_t id, bytes_view payload,
                                                 std::uint8_t flags) {
  return send_frame({kind, flags, id}, payload, {});
}

template <class Env, class Stream>
awaitable<void> basic_channel<Env, Stream>::send(std::uint8_t kind, std::uint64_t id, std::span<const bytes_view> parts,
                                                 std::uint8_t flags) {
  return send_frame({kind, flags, id}, {}, parts);
}

template <class Env, class Stream>
awaitable<void> basic_channel<Env, Stream>::send_from_file(std::uint8_t kind, std::uint64_t id, bytes_view payload,
                                                           [[maybe_unused]] place_in_file also_at, std::uint8_t flags) {
  const frame_header header{kind, flags, id};
  if constexpr (sends_files<Stream>) {
    const auto file = state_->stream.open_to_send(also_at.path);
    co_await send_frame(header, payload, {}, payload.empty() ? -1 : file.get(), also_at.offset);
  } else {
    co_await send_frame(header, payload, {});
  }
}

// Sends `parts`, or `payload` if `parts` is empty. One coroutine handles both the fast and the waiting case, because a
// second frame would slow down every send.
template <class Env, class Stream>
awaitable<void> basic_channel<Env, Stream>::send_frame(frame_header header, bytes_view payload,
                                                       std::span<const bytes_view> parts, int file,
                                                       std::uint64_t file_offset) {
  assert(header.kind != frame_kind::keepalive);
  if (parts.empty()) parts = std::span<const bytes_view>(&payload, 1);
  const std::size_t bytes = size_of(parts);
  if (const auto reason = state_->reason_for_sender(bytes)) state_->throw_sender_error(reason, bytes);
  if (state_->try_copy(header, parts, bytes, state_->options.copy_bytes)) co_return;

  typename state::waiting_frame frame(*state_);
  frame.set(header, parts, bytes);
  frame.file = file;
  frame.file_offset = file_offset;
  if (frame.self->submit(frame)) {
    detail::parked waiter;
    co_await waiter.wait(frame.self->executor, frame.sender);
    if (waiter.result()) frame.self->throw_error(waiter.result());
  }
  if (frame.result) frame.self->throw_error(frame.result);
}

template <class Env, class Stream>
awaitable<bool> basic_channel<Env, Stream>::send_until(time_point deadline, std::uint8_t kind, std::uint64_t id,
                                                       std::span<const bytes_view> parts, std::uint8_t flags,
                                                       bool* begun) {
  assert(kind != frame_kind::keepalive);
  if (begun) *begun = false;
  const std::size_t bytes = size_of(parts);
  if (const auto reason = state_->reason_for_sender(bytes)) state_->throw_sender_error(reason, bytes);
  if (state_->try_copy({kind, flags, id}, parts, bytes, state_->options.copy_bytes)) co_return true;

  typename state::waiting_frame frame(*state_);
  frame.set({kind, flags, id}, parts, bytes);
  error_code failure;
  if (frame.self->submit(frame, deadline)) {
    detail::parked waiter;
    co_await waiter.wait(frame.self->executor, frame.sender);
    failure = waiter.result();
    if (failure == errc::timed_out && frame.queued) co_return frame.bytes != frame.bytes_in_all;
  }
  if (!failure) failure = frame.result;
  if (!failure) co_return true;
  if (begun) *begun = frame.bytes != frame.bytes_in_all;
  frame.self->throw_error(failure);
}

template <class Env, class Stream>
bool basic_channel<Env, Stream>::try_send(std::uint8_t kind, std::uint64_t id, bytes_view payload, std::uint8_t flags) {
  assert(kind != frame_kind::keepalive);
  // This does not call the other overload: summing sizes that were just stored costs as much as the checksum.
  const std::span<const bytes_view> parts(&payload, 1);
  const std::size_t bytes = payload.size();
  return !state_->reason_for_sender(bytes) && state_->try_copy({kind, flags, id}, parts, bytes, bytes);
}

template <class Env, class Stream>
bool basic_channel<Env, Stream>::try_send(std::uint8_t kind, std::uint64_t id, std::span<const bytes_view> parts,
                                          std::uint8_t flags) {
  assert(kind != frame_kind::keepalive);
  const std::size_t bytes = size_of(parts);
  return !state_->reason_for_sender(bytes) && state_->try_copy({kind, flags, id}, parts, bytes, bytes);
}

template <class Env, class Stream>
awaitable<void> basic_channel<Env, Stream>::flush() {
  if (const auto reason = state_->reason_for_sender(0)) state_->throw_error(reason);
  typename state::waiting_frame mark(*state_);
  if (mark.self->submit(mark)) {
    detail::parked waiter;
    co_await waiter.wait(mark.self->executor, mark.sender);
    if (waiter.result()) mark.self->throw_error(waiter.result());
  }
  if (mark.result) mark.self->throw_error(mark.result);
}

template <class Env, class Stream>
awaitable<frame_view> basic_channel<Env, Stream>::receive() {
  for (;;) {
    frame_view frame;
    const auto arrived = state_->take_frame(frame);
    if (arrived == state::arrival::frame) co_return frame;
    if (arrived == state::arrival::failure) state_->throw_error(state_->reason_for_receiver());
    state_->start_read();
    detail::parked waiter;
    co_await waiter.wait(state_->executor, state_->receiver);
    // An error means cancellation or a failed channel, which may already be destroyed.
    if (waiter.result()) throw system_error(waiter.result(), "receive");
  }
}

template <class Env, class Stream>
awaitable<std::optional<frame_view>> basic_channel<Env, Stream>::receive_for(duration limit) {
  const typename state::receive_limit timed(state_, limit);
  state& self = *timed.self;
  for (bool is_late = false;;) {
    frame_view frame;
    const auto arrived = self.take_frame(frame);
    if (arrived == state::arrival::frame) co_return frame;
    if (arrived == state::arrival::failure) self.throw_error(self.reason_for_receiver());
    if (is_late) co_return std::nullopt;
    self.start_read();
    timed.arm();
    detail::parked waiter;
    co_await waiter.wait(self.executor, self.receiver);
    if (waiter.result()) self.throw_error(waiter.result());
    co_await detail::cancellation_point();
    is_late = self.env.now() >= timed.deadline;
  }
}

template <class Env, class Stream>
awaitable<std::span<const frame_view>> basic_channel<Env, Stream>::receive_batch() {
  for (;;) {
    auto& batch = state_->batch;
    batch.clear();
    frame_view frame;
    auto arrived = state::arrival::nothing;
    while (batch.size() < state::most_in_batch) {
      arrived = state_->take_frame(frame);
      if (arrived != state::arrival::frame) break;
      batch.push_back(frame);
    }
    // Frames that arrived before a failure are delivered. The next receive reports the failure.
    if (!batch.empty()) co_return std::span<const frame_view>(batch);
    if (arrived == state::arrival::failure) state_->throw_error(state_->reason_for_receiver());
    state_->start_read();
    detail::parked waiter;
    co_await waiter.wait(state_->executor, state_->receiver);
    if (waiter.result()) throw system_error(waiter.result(), "receive");
  }
}

template <class Env, class Stream>
template <class Use>
awaitable<void> basic_channel<Env, Stream>::deliver(Use& use) {
  struct sink_guard {
    std::shared_ptr<state> self;
    sink_guard(std::shared_ptr<state> of, Use& with) : self(std::move(of)) {
      assert(!self->sink && "one receive at a time");
      self->sink.object = &with;
      self->sink.use = [](const void* object, const frame_view& frame) {
        return (*const_cast<Use*>(static_cast<const Use*>(object)))(frame);
      };
    }
    sink_guard(const sink_guard&) = delete;
    ~sink_guard() { self->sink = {}; }
  };
  const sink_guard guard(state_, use);
  const auto arrived = guard.self->pump();
  if (arrived == state::arrival::failure) guard.self->throw_error(guard.self->reason_for_receiver());
  if (arrived == state::arrival::frame) co_return;
  detail::parked waiter;
  co_await waiter.wait(guard.self->executor, guard.self->receiver);
  if (waiter.result()) guard.self->throw_error(waiter.result());
}

template <class Env, class Stream>
awaitable<void> basic_channel<Env, Stream>::close() {
  const std::shared_ptr<state> self = state_;
  // Cancellation cuts the graceful shutdown short, but not the joins. Waits return it as a result instead of throwing.
  const bool throws = co_await this_coro::throw_if_cancelled();
  co_await this_coro::throw_if_cancelled(false);
  if (!self->closed() && !self->closing) {
    self->closing = true;
    co_await detail::close_gracefully(*self);
    self->fail(errc::closed);
  }
  while (!self->closed() || self->busy()) (void)co_await self->ended.wait_uncancellable();
  co_await self->join_alarm();
  co_await this_coro::throw_if_cancelled(throws);
}

}  // namespace lockstep
