// A Raft member's metrics. Its events are in state/reports.hpp.
#pragma once

#include "lockstep/env/vitals.hpp"
#include "lockstep/raft/node_status.hpp"

#include <cstddef>
#include <cstdint>
#include <string>

namespace lockstep::raft {

/// Returns metrics in Prometheus' text format. Their names begin with `lockstep_`; see docs/embedding.md.
std::string metrics_text(const node_status& status, std::size_t sessions, const vitals& machine = vitals());

}  // namespace lockstep::raft

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/raft/detail/member/member_event_impl.hpp"
#endif
