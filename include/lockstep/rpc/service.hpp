// rpc_service: a program's handlers, by method number.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/rpc/status.hpp"

#include <cassert>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <utility>

namespace lockstep {

/// A handler's input. All of it is valid until the handler ends.
struct rpc_request {
  std::uint32_t method = 0;
  bytes_view arguments;
  const peer_info* peer = nullptr;          ///< the caller
  time_point deadline = time_point::max();  ///< the caller gives up and cancels the handler at this time
};

/// A handler's output.
class rpc_reply {
 public:
  /// Returns the result buffer. It starts empty and keeps the capacity of earlier results.
  [[nodiscard]] byte_buffer& body() noexcept { return body_; }

  /// Fails the call: the caller gets errc::remote_failure with this code and text instead of the body. This equals
  /// throwing an rpc_error, without the cost of an exception.
  void fail(std::uint32_t code, std::string text);

  [[nodiscard]] bool failed() const noexcept { return failed_; }
  [[nodiscard]] std::uint32_t code() const noexcept { return code_; }
  [[nodiscard]] const std::string& text() const noexcept { return text_; }

  void reset() noexcept;

 private:
  byte_buffer body_;
  bool failed_ = false;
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

 protected:
  ~rpc_item_writer() = default;
};

/// Handlers by method number. Any number of peers may share one service, which must outlive them.
/// A handler is a coroutine. It is cancelled (operation_aborted) when its caller gives up or the connection ends, and
/// is joined before its peer's run() ends. If it throws, the caller gets errc::remote_failure with the code and text of
/// an rpc_error, or with code 0 and the what() of another exception.
class rpc_service {
 public:
  using unary_handler = std::function<awaitable<void>(const rpc_request&, rpc_reply&)>;
  using stream_handler = std::function<awaitable<void>(const rpc_request&, rpc_item_writer&)>;

  struct entry {
    unary_handler unary;
    stream_handler stream;
  };

  /// Registers a method with one reply. `method` must be below rpc_probe_method.
  rpc_service& on(std::uint32_t method, unary_handler handler);

  /// Registers a method that replies with any number of items. The stream ends when the handler returns.
  rpc_service& on_stream(std::uint32_t method, stream_handler handler);

  /// @return null when nothing is registered under `method`.
  [[nodiscard]] const entry* find(std::uint32_t method) const;

 private:
  std::map<std::uint32_t, entry> entries_;
};

}  // namespace lockstep

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/rpc/detail/service_impl.hpp"
#endif
