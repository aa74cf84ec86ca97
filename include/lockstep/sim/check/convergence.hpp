// convergence: checks that replicas agree at every position and end at their leader's position. Pure.
#pragma once

#include "lockstep/sim/check/violation.hpp"

#include <map>
#include <unordered_map>

namespace lockstep::sim::check {

/// Checks that replicas agree at every position, and end at their leader's position.
///
/// @code
/// check::convergence replicas;
/// replicas.holds(node, log.last(), now);                           // during the run, as often as wanted
/// replicas.ends(leader, log.last(), fingerprint); …                // when everything is quiet
/// auto broken = replicas.converged(leader);
/// @endcode
///
/// Two nodes that hold a record with the same epoch and index must have the same chain checksum. If they report a hash
/// of the resulting state, that must be equal too.
class convergence {
 public:
  /// Reports that `node` holds the record at `log_position`, and that applying the history up to it gives `state`.
  violation holds(node_id node, const position& log_position, moment now,
                  std::optional<std::uint64_t> state = std::nullopt);

  /// Reports the position of `node` at the end of the run. The last call counts.
  void ends(node_id node, const position& log_position, std::optional<std::uint64_t> state = std::nullopt);

  /// Checks that every node passed to ends() has the leader's position and state.
  [[nodiscard]] violation converged(node_id leader) const;

 private:
  struct place {
    epoch_t epoch;
    index_t index;
    friend bool operator==(const place&, const place&) = default;
  };
  struct place_hash {
    std::size_t operator()(const place& at) const noexcept {
      return static_cast<std::size_t>((at.index * 0x9e3779b97f4a7c15U) ^ (at.epoch * 0xc2b2ae3d27d4eb4fU));
    }
  };
  struct sighting {
    std::uint64_t chain;
    node_id node;  // the first node that held it
    moment when;
    std::optional<std::uint64_t> state;
    node_id state_node;  // the first node that reported the state
    moment state_when;
  };
  struct end {
    position at;
    std::optional<std::uint64_t> state;
  };

  std::unordered_map<place, sighting, place_hash> seen_;  // never iterated
  std::map<node_id, end> ends_;
};

}  // namespace lockstep::sim::check

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/check/detail/convergence_impl.hpp"
#endif
