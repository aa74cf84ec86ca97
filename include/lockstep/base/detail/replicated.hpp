// The names that all engines share are in lockstep::replicated, and are visible in lockstep::raft too.
#pragma once

/// State machines, services and their clients, for any engine.
namespace lockstep::replicated {
namespace detail {}
}  // namespace lockstep::replicated

namespace lockstep::raft {
using namespace replicated;
namespace detail {
using namespace replicated::detail;
}  // namespace detail
}  // namespace lockstep::raft
