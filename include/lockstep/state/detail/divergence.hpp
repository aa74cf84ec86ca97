// divergence_check: compares a node's results and state with those of the other members. Pure.
//
// Log time is cut into periods. At the end of each, every member makes a *checkpoint*: a hash of that period's results,
// and usually one of its whole state. The log's own times decide where a period ends, so all members choose the same
// record without a message or a record for it. An idle group ends its period by the clock, at its last record.
//
// A member's newest checkpoints are among its facts. Two members may have different records at one index, under Raft
// if a majority runs on older copies of its directories. So only checkpoints at the same position are compared.
#pragma once

#include "lockstep/base/ids.hpp"
#include "lockstep/quorum/config.hpp"
#include "lockstep/state/detail/peer_facts.hpp"

#include <cstdint>
#include <map>
#include <string>

namespace lockstep::replicated::detail {

struct divergence {
  enum class whose : std::uint8_t { none, another_node, undecided, this_node };  ///< in rising order of harm
  whose is = whose::none;
  std::string text;
};

/// Thread safety: none.
class divergence_check {
 public:
  divergence_check(node_id self, std::uint64_t period_ns, peer_facts& facts) noexcept
      : self_(self), period_ns_(period_ns), facts_(facts) {}

  // --- this node's records

  /// Whether a record with this log time ends the current period. Then call make_checkpoint() and end_period().
  [[nodiscard]] bool ends_period(std::uint64_t time_ns) const noexcept { return first_ != 0 && time_ns >= end_ns_; }
  void end_period() noexcept { first_ = 0; }
  void add_result(index_t index, std::uint64_t time_ns, std::uint64_t format, std::uint64_t hash) noexcept {
    if (first_ == 0 || format != format_) begin_period(index, time_ns, format);
    results_ = (results_ ^ hash) * 0x9e3779b97f4a7c15U;
    results_ ^= results_ >> 29;
  }
  /// The state was replaced by that after `last`.
  void restart(index_t last);

  /// @return false if there is one at `last` already.
  bool make_checkpoint(const position& last, std::uint64_t format);
  void add_state(index_t last, std::uint64_t hash);
  /// Whether the current period is so old, by this log time or by their facts, that the others no longer have it.
  [[nodiscard]] bool is_outdated(std::uint64_t newest_time_ns) const;
  /// Whether another member has a checkpoint at `last`.
  [[nodiscard]] bool is_expected_at(const position& last) const;
  /// Whether found() covers this node's checkpoint at `last`, against those of all connected members.
  [[nodiscard]] bool is_judged_at(const position& last) const;
  /// Whether a member has asked for a hash of the state in the current period.
  [[nodiscard]] bool is_asked() const;
  /// Asks all members for hashes of their states at the next checkpoints.
  void ask_for_states(std::uint64_t newest_time_ns);
  void stop_asking();
  [[nodiscard]] bool is_asking() const noexcept { return facts_.own().wants_states_until != 0; }

  // --- verdicts

  /// Whether any facts have changed since judge().
  [[nodiscard]] bool must_judge() const noexcept { return judged_at_ != facts_.changes(); }
  const divergence& judge(const configuration& members);
  [[nodiscard]] const divergence& found() const noexcept { return found_; }
  /// The newest record at which all members had the state of this node; 0: none is known.
  [[nodiscard]] index_t equal_at() const noexcept { return equal_at_; }

 private:
  static constexpr std::size_t kept_checkpoints = 4;
  enum class aspect : bool { results, state };

  void begin_period(index_t index, std::uint64_t time_ns, std::uint64_t format) noexcept;
  [[nodiscard]] std::map<std::uint64_t, id_set> hashes_at(const checkpoint& own, aspect of,
                                                          const configuration& members) const;
  [[nodiscard]] divergence judge(const checkpoint& own, aspect of, const configuration& members);

  const node_id self_;
  const std::uint64_t period_ns_;
  peer_facts& facts_;
  index_t first_ = 0;  // of the current period's records that this process has applied; 0: none
  std::uint64_t end_ns_ = 0;
  std::uint64_t format_ = 0;
  std::uint64_t results_ = 0;

  std::uint64_t judged_at_ = 0;  // peer_facts::changes()
  divergence found_;
  index_t disputed_ = 0;  // the checkpoint of `found_`, which is kept for as long as a member disputes it
  index_t equal_at_ = 0;
};

}  // namespace lockstep::replicated::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/state/detail/divergence_impl.hpp"
#endif
