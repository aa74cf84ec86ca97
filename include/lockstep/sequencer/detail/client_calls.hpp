// The rpc methods between a sequencer's client and a gateway. docs/formats.md describes them.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/rpc/method.hpp"
#include "lockstep/sequencer/message.hpp"

#include <string>
#include <vector>

namespace lockstep::sequencer::detail::client_calls {

inline constexpr const char* purpose = "order";

/// The codes of a failed call.
inline constexpr std::uint32_t not_ready = 1, too_large = 2, diverged = 3;

struct sent_message {
  sender_id sender = 0;
  std::uint64_t n = 0;
  std::uint64_t time_ns = 0;  ///< submission::since_ns, or entry::time_ns
  std::string payload;
};
struct ordered_message {
  position at;
  sent_message message;
};

inline constexpr rpc_method<rpc_nothing, std::uint64_t> log_time{1};
/// Fails once the member is not ready.
inline constexpr rpc_stream_method<rpc_nothing, rpc_nothing> watch_readiness{2};
inline constexpr rpc_method<sent_message, outcome> submit{3};
/// Takes the last message that the client has. With epoch 0, only its index counts.
inline constexpr rpc_stream_method<position, std::vector<ordered_message>> subscribe{4};

}  // namespace lockstep::sequencer::detail::client_calls
