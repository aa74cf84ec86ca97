// rpc_service: a program's handlers, by method number.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/rpc/method.hpp"
#include "lockstep/rpc/status.hpp"

#include <cassert>
#include <concepts>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>

namespace lockstep {

namespace detail {

/// See rpc_request::wait_for_room().
class answer_room {
 public:
  [[nodiscard]] virtual bool has_room() const noexcept = 0;
  virtual awaitable<void> wait_for_room() = 0;

 protected:
  ~answer_room() = default;
};

}  // namespace detail

/// A handler's input. All of it is valid until the handler ends.
struct rpc_request {
  std::uint32_t method = 0;
  bytes_view arguments;
  const peer_info* peer = nullptr;          ///< the caller
  time_point deadline = time_point::max();  ///< the caller gives up and cancels the handler at this time
  detail::answer_room* room = nullptr;      ///< the peer sets it

  /// Waits while the connection has many unsent bytes, or the stream has no credit. A handler that has suspended calls
  /// it right before it builds a large answer or item, so that a slow reader costs little memory.
  /// Cancellation: throws operation_aborted.
  awaitable<void> wait_for_room() const;
  /// Whether wait_for_room() would complete at once.
  [[nodiscard]] bool has_room() const noexcept { return !room || room->has_room(); }
};

/// A handler's output.
class rpc_reply {
 public:
  /// Returns the result buffer. It starts empty and keeps the capacity of earlier results.
  [[nodiscard]] byte_buffer& body() noexcept { return body_; }

  /// Fails the call: the caller gets errc::remote_failure with this code and text instead of the body. This equals
  /// throwing an rpc_error, without the cost of an exception.
  void fail(std::uint32_t code, std::string text);

  /// Declares that the handler changes nothing. While the connection holds many unsent bytes, a large result is then
  /// discarded, and the handler runs again when there is room. Use it where wait_for_room() is out of reach.
  void allow_repeat() noexcept { allows_repeat_ = true; }

  /// Whether the handler has called allow_repeat().
  [[nodiscard]] bool allows_repeat() const noexcept { return allows_repeat_; }
  /// Whether the handler has called fail(), so that the body is not sent.
  [[nodiscard]] bool failed() const noexcept { return failed_; }
  /// The code given to fail(), which the caller reads as rpc_status::remote_code().
  [[nodiscard]] std::uint32_t code() const noexcept { return code_; }
  /// The text given to fail(), which the caller reads as rpc_status::text().
  [[nodiscard]] const std::string& text() const noexcept { return text_; }

  /// Clears the body and any failure, so that the reply can be used again.
  void reset() noexcept;

 private:
  byte_buffer body_;
  bool failed_ = false;
  bool allows_repeat_ = false;
  std::uint32_t code_ = 0;
  std::string text_;
};

/// The writing end of a stream, which its handler receives.
class rpc_item_writer {
 public:
  /// Sends one item, and waits while the stream has no credit. The caller may reuse `item` on completion.
  /// @throws system_error: the channel's error; operation_aborted when the reader has gone.
  /// Cancellation: the item is not sent, or sent whole.
  virtual awaitable<void> write(bytes_view item) = 0;
  /// Sends one answer as items of at most `item_bytes`. All of it counts as unsent, so the connection's other calls may
  /// wait until the reader has taken it. Cancellation: the first items may have been sent.
  virtual awaitable<void> write_in_pieces(bytes_view answer, std::size_t item_bytes);

 protected:
  ~rpc_item_writer() = default;
};

/// The writing end of an rpc_stream_method. See rpc_item_writer.
template <class Item>
class rpc_writer {
 public:
  /// `output` must outlive this writer. The service makes one for each typed stream.
  explicit rpc_writer(rpc_item_writer& output) : to_(output) {}

  /// Encodes `item` at once. One write at a time.
  awaitable<void> write(const Item& item) {
    bytes_.clear();
    write_value(bytes_, item);
    return to_.write(bytes_.view());
  }

 private:
  rpc_item_writer& to_;
  byte_buffer bytes_;
};

/// Handlers by method number. Any number of peers may share one service, which must outlive them.
/// A handler is a coroutine. It is cancelled (operation_aborted) when its caller gives up or the connection ends, and
/// is joined before its peer's run() ends. If it throws, the caller gets errc::remote_failure with the code and text of
/// an rpc_error, or with code 0 and the what() of another exception.
class rpc_service {
 public:
  using unary_handler = std::function<awaitable<void>(const rpc_request&, rpc_reply&)>;
  using stream_handler = std::function<awaitable<void>(const rpc_request&, rpc_item_writer&)>;

  /// What is registered under one method number.
  struct entry {
    unary_handler unary;
    stream_handler stream;
  };

  /// Registers `awaitable<Result> handler(Arguments)`, or `awaitable<void>` for rpc_nothing. A handler may take a
  /// `const rpc_request&` as its last parameter, for the caller and the deadline.
  template <class Arguments, class Result, class Handler>
  rpc_service& on(rpc_method<Arguments, Result> method, Handler handler) {
    return on(method.number, [held = std::move(handler)](const rpc_request& in, rpc_reply& out) mutable {
      return answer_typed<Arguments, Result>(held, in, out);
    });
  }

  /// Registers `awaitable<void> handler(Arguments, rpc_writer<Item>&)`, with the same optional parameter.
  template <class Arguments, class Item, class Handler>
  rpc_service& on(rpc_stream_method<Arguments, Item> method, Handler handler) {
    return on_stream(method.number, [held = std::move(handler)](const rpc_request& in, rpc_item_writer& out) mutable {
      return stream_typed<Arguments, Item>(held, in, out);
    });
  }

  /// Registers a method whose arguments and reply are bytes. `method` must be below rpc_probe_method.
  rpc_service& on(std::uint32_t method, unary_handler handler);

  /// Registers a method that replies with any number of items. The stream ends when the handler returns.
  rpc_service& on_stream(std::uint32_t method, stream_handler handler);

  /// Is called now and then while a long request of that peer arrives. Set it before the first connection.
  std::function<void(const peer_info&)> on_arriving;
  /// When the work that the handlers wait for has last advanced, such as a transfer to another node. While it does,
  /// callers with rpc_peer::extend_timeouts() keep waiting. Set it before the first connection.
  std::function<time_point()> progressed_at;

  /// @return null when nothing is registered under `method`.
  [[nodiscard]] const entry* find(std::uint32_t method) const;

 private:
  template <class Arguments>
  static Arguments arguments_of(const rpc_request& in);
  template <class Handler, class... Given>
  static auto start_handler(Handler& handler, const rpc_request& in, Given&&... given);
  template <class Arguments, class Result, class Handler>
  static awaitable<void> answer_typed(Handler& handler, const rpc_request& in, rpc_reply& out);
  template <class Arguments, class Item, class Handler>
  static awaitable<void> stream_typed(Handler& handler, const rpc_request& in, rpc_item_writer& out);

  std::map<std::uint32_t, entry> entries_;
};

// --- implementation

template <class Arguments>
Arguments rpc_service::arguments_of(const rpc_request& in) {
  std::optional<Arguments> given = detail::read_within<Arguments>(in.arguments, detail::request_levels);
  if (!given) throw rpc_error(0, detail::undecodable_rpc("the arguments", in.method));
  return std::move(*given);
}

template <class Handler, class... Given>
auto rpc_service::start_handler(Handler& handler, const rpc_request& in, Given&&... given) {
  if constexpr (std::invocable<Handler&, Given..., const rpc_request&>) {
    return handler(std::forward<Given>(given)..., in);
  } else {
    return handler(std::forward<Given>(given)...);
  }
}

template <class Arguments, class Result, class Handler>
awaitable<void> rpc_service::answer_typed(Handler& handler, const rpc_request& in, rpc_reply& out) {
  auto given = arguments_of<Arguments>(in);
  if constexpr (std::same_as<Result, rpc_nothing>) {
    co_await start_handler(handler, in, std::move(given));
  } else {
    const Result result = co_await start_handler(handler, in, std::move(given));
    write_value(out.body(), result);
  }
}

template <class Arguments, class Item, class Handler>
awaitable<void> rpc_service::stream_typed(Handler& handler, const rpc_request& in, rpc_item_writer& out) {
  auto given = arguments_of<Arguments>(in);
  rpc_writer<Item> items(out);
  co_await start_handler(handler, in, std::move(given), items);
}

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/rpc/detail/service_impl.hpp"
#endif
