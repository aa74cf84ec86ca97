// What a Raft member reports to its program's logger and monitoring.
#pragma once

#include "lockstep/env/vitals.hpp"
#include "lockstep/raft/node_status.hpp"

#include <cstddef>
#include <cstdint>
#include <string>

namespace lockstep::raft {

/// A change that an operator wants to know of. See member_options::on_event.
struct member_event {
  enum class about : std::uint8_t { leader, peer, refusal, snapshot, upgrade, divergence, own_trouble, removal };

  about is = about::leader;
  bool is_trouble = false;  ///< log it as a warning
  std::string text;         ///< one human-readable line, without control characters
};

/// Returns metrics in Prometheus' text format. Their names begin with `lockstep_`; see docs/embedding.md.
std::string metrics_text(const node_status& status, std::size_t sessions, const vitals& machine = vitals());

}  // namespace lockstep::raft

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/raft/detail/member/member_event_impl.hpp"
#endif
