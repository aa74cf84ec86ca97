// The limits and timeouts of an rpc peer.
#pragma once

#include "lockstep/env/env.hpp"

#include <cstddef>

namespace lockstep {

/// The limits and timeouts of the calls on one connection.
struct rpc_options {
  // Not an aggregate: g++ 12 destroys aggregate temporaries twice in expressions with co_await.
  rpc_options() {}

  std::size_t max_calls = 1024;    ///< calls and streams under way from this side; below 65,536
  std::size_t max_requests = 256;  ///< concurrent handlers on this side
  /// The bytes of a stream that the server may send ahead, and that the reader buffers. One item may exceed the window.
  /// While the reader keeps up with a fast link, the window grows, up to 64 times and up to 16 MiB.
  std::size_t stream_window_bytes = std::size_t{256} << 10;
  /// How long close() waits for calls and handlers. It starts anew while a long request or answer makes progress.
  duration drain_timeout = std::chrono::seconds(5);
  /// The connection fails with errc::idle_timeout if the peer ignores probes for this long while this side waits for a
  /// call, a stream or the peer's close. A peer answers probes even while its handlers are busy, but not while its
  /// process is stopped or its executor is blocked. 0 disables the limit.
  /// The probes go on after a call has timed out. A server that holds over 128 MiB also drops a silent reader.
  duration silence_limit = std::chrono::seconds(30);
};

}  // namespace lockstep
