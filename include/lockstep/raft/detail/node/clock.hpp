// The names of state/detail/log_clock.hpp for a Raft node. There, raft::log_clock would hide the first.
#pragma once

#include "lockstep/state/detail/log_clock.hpp"
#include "lockstep/state/detail/peer_facts.hpp"

namespace lockstep::raft::detail {

using lockstep::detail::log_clock;
using lockstep::detail::timestamp_bytes;
using lockstep::detail::timestamp_of;

}  // namespace lockstep::raft::detail
