// The function bodies of lockstep/state/detail/divergence.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/state/detail/divergence.hpp"

#include <algorithm>

namespace lockstep::replicated::detail {

inline const checkpoint* checkpoint_at(const member_facts& in, const position& last) {
  for (const checkpoint& each : in.checkpoints) {
    if (each.last.index == last.index && (each.last.epoch == 0 || each.last == last)) return &each;
  }
  return nullptr;
}

// --- this node's records

LOCKSTEP_DECL void divergence_check::begin_period(index_t index, std::uint64_t time_ns, std::uint64_t format) noexcept {
  first_ = index;
  end_ns_ = (time_ns / period_ns_ + 1) * period_ns_;
  format_ = format;
  results_ = 0;
}

LOCKSTEP_DECL void divergence_check::restart(index_t last) {
  first_ = 0;
  end_ns_ = 0;
  if (equal_at_ > last) equal_at_ = 0;
  facts_.change_own().checkpoints.clear();
}

LOCKSTEP_DECL bool divergence_check::make_checkpoint(const position& last, std::uint64_t format) {
  if (checkpoint_at(facts_.own(), last)) return false;
  std::vector<checkpoint>& all = facts_.change_own().checkpoints;
  if (all.size() == kept_checkpoints) all.erase(all.begin() + (all.front().last.index == disputed_ ? 1 : 0));
  all.push_back({format == format_ ? first_ : 0, last, end_ns_ / period_ns_, format, results_, std::nullopt});
  return true;
}

LOCKSTEP_DECL void divergence_check::add_state(index_t last, std::uint64_t hash) {
  for (checkpoint& each : facts_.change_own().checkpoints) {
    if (each.last.index == last) each.state = hash;
  }
}

LOCKSTEP_DECL bool divergence_check::is_outdated(std::uint64_t newest_time_ns) const {
  std::uint64_t newest = newest_time_ns / period_ns_;
  for (const auto& [id, other] : facts_.others()) {
    if (!other.checkpoints.empty()) newest = std::max(newest, other.checkpoints.back().period);
  }
  return end_ns_ != 0 && newest > end_ns_ / period_ns_ + kept_checkpoints;
}

LOCKSTEP_DECL bool divergence_check::is_expected_at(const position& last) const {
  return std::any_of(facts_.others().begin(), facts_.others().end(),
                     [&last](const auto& each) { return checkpoint_at(each.second, last) != nullptr; });
}

LOCKSTEP_DECL bool divergence_check::is_judged_at(const position& last) const {
  const checkpoint* const own = checkpoint_at(facts_.own(), last);
  return !must_judge() && std::all_of(facts_.others().begin(), facts_.others().end(), [&](const auto& each) {
    const checkpoint* const theirs = checkpoint_at(each.second, last);
    return own && theirs && own->state.has_value() == theirs->state.has_value();
  });
}

LOCKSTEP_DECL bool divergence_check::is_asked() const {
  const auto wants = [this](const member_facts& member) {
    return member.wants_states_until != 0 && end_ns_ / period_ns_ <= member.wants_states_until;
  };
  return wants(facts_.own()) || std::any_of(facts_.others().begin(), facts_.others().end(),
                                            [&](const auto& each) { return wants(each.second); });
}

// The current period may end elsewhere before the request arrives there, so it also covers the next one.
LOCKSTEP_DECL void divergence_check::ask_for_states(std::uint64_t newest_time_ns) {
  facts_.change_own().wants_states_until = newest_time_ns / period_ns_ + 2;
}

LOCKSTEP_DECL void divergence_check::stop_asking() { facts_.change_own().wants_states_until = 0; }

// --- verdicts

inline bool is_majority(const id_set& nodes, const configuration& of) {
  const auto wins = [&nodes](const id_set& half) {
    const auto count = std::count_if(half.begin(), half.end(), [&](node_id id) { return nodes.contains(id); });
    return half.empty() || 2 * static_cast<std::size_t>(count) > half.size();
  };
  return wins(of.voters.incoming) && wins(of.voters.outgoing);
}

inline std::string list_nodes(const id_set& nodes) {
  std::string text;
  for (const node_id id : nodes) text.append(text.empty() ? "" : ", ").append(std::to_string(id));
  return (nodes.size() == 1 ? "node " : "nodes ") + text;
}

/// Groups the members, this one included, that have a hash that can be compared with `own`.
LOCKSTEP_DECL std::map<std::uint64_t, id_set> divergence_check::hashes_at(const checkpoint& own, aspect of,
                                                                          const configuration& members) const {
  std::map<std::uint64_t, id_set> holders;
  const auto add = [&](node_id id, const checkpoint* made) {
    if (!made || made->format != own.format) return;
    if (of == aspect::state && own.state && made->state) holders[*made->state].insert(id);
    if (of == aspect::results && own.first != 0 && made->first == own.first) holders[made->results].insert(id);
  };
  add(self_, &own);
  for (const auto& [id, other] : facts_.others()) {
    if (members.is_member(id)) add(id, checkpoint_at(other, own.last));
  }
  return holders;
}

LOCKSTEP_DECL divergence divergence_check::judge(const checkpoint& own, aspect of, const configuration& members) {
  const std::map<std::uint64_t, id_set> holders = hashes_at(own, of, members);
  if (holders.size() == 1 && of == aspect::state) {
    bool are_all = true;
    members.for_each_member([&](node_id id) {
      are_all = are_all && (holders.begin()->second.contains(id) || members.witnesses.contains(id));
    });
    if (are_all) equal_at_ = std::max(equal_at_, own.last.index);
  }
  if (holders.size() <= 1) return {};

  const std::string last = std::to_string(own.last.index);
  const std::string what = of == aspect::state ? "the state after record " + last
                           : own.first == own.last.index
                               ? "the result of record " + last
                               : "a result of the records " + std::to_string(own.first) + " to " + last;
  const id_set* majority = nullptr;
  id_set others;
  for (const auto& [hash, nodes] : holders) {
    if (is_majority(nodes, members)) majority = &nodes;
    if (nodes.contains(self_)) continue;
    for (const node_id id : nodes) others.insert(id);
  }
  const std::string text = "divergence: " + what + " differs from that of " + list_nodes(others);
  if (!majority) return {divergence::whose::undecided, text + ", and no majority shows which is right"};
  if (majority->contains(self_)) return {divergence::whose::another_node, text + "; a majority agrees with this node"};
  return {divergence::whose::this_node, text + "; this node is in the minority, and must be replaced"};
}

LOCKSTEP_DECL const divergence& divergence_check::judge(const configuration& members) {
  judged_at_ = facts_.changes();
  found_ = {};
  disputed_ = 0;
  for (const checkpoint& own : facts_.own().checkpoints) {
    for (const aspect of : {aspect::results, aspect::state}) {
      divergence next = judge(own, of, members);
      if (next.is <= found_.is) continue;
      found_ = std::move(next);
      disputed_ = own.last.index;
    }
  }
  return found_;
}

}  // namespace lockstep::replicated::detail
