// The function bodies of lockstep/state/detail/divergence.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/state/detail/divergence.hpp"

#include <algorithm>
#include <charconv>

namespace lockstep::replicated::detail {

inline const checkpoint* checkpoint_at(const member_report& in, index_t last) {
  for (const checkpoint& each : in.checkpoints) {
    if (each.last == last) return &each;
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

LOCKSTEP_DECL void divergence_check::note_change() noexcept {
  ++own_.serial;
  must_judge_ = true;
}

LOCKSTEP_DECL void divergence_check::restart() {
  first_ = 0;
  end_ns_ = 0;
  own_.checkpoints.clear();
  note_change();
}

LOCKSTEP_DECL void divergence_check::make_checkpoint(index_t last, std::uint64_t format) {
  if (checkpoint_at(own_, last)) return;
  std::vector<checkpoint>& all = own_.checkpoints;
  if (all.size() == kept_checkpoints) all.erase(all.begin() + (all.front().last == disputed_ ? 1 : 0));
  all.push_back({format == format_ ? first_ : 0, last, end_ns_ / period_ns_, format, results_, std::nullopt});
  note_change();
}

LOCKSTEP_DECL void divergence_check::add_state(index_t last, std::uint64_t hash) {
  for (checkpoint& each : own_.checkpoints) {
    if (each.last == last) each.state = hash;
  }
  note_change();
}

LOCKSTEP_DECL bool divergence_check::is_outdated(std::uint64_t newest_time_ns) const {
  std::uint64_t newest = newest_time_ns / period_ns_;
  for (const auto& [id, report] : others_) {
    if (!report.checkpoints.empty()) newest = std::max(newest, report.checkpoints.back().period);
  }
  return end_ns_ != 0 && newest > end_ns_ / period_ns_ + kept_checkpoints;
}

LOCKSTEP_DECL bool divergence_check::is_expected_at(index_t last) const {
  return std::any_of(others_.begin(), others_.end(),
                     [last](const auto& each) { return checkpoint_at(each.second, last) != nullptr; });
}

LOCKSTEP_DECL bool divergence_check::is_judged_at(index_t last) const {
  const checkpoint* const own = checkpoint_at(own_, last);
  return !must_judge_ && std::all_of(others_.begin(), others_.end(), [&](const auto& each) {
    const checkpoint* const theirs = checkpoint_at(each.second, last);
    return own && theirs && own->state.has_value() == theirs->state.has_value();
  });
}

LOCKSTEP_DECL bool divergence_check::is_asked() const {
  const auto wants = [this](const member_report& report) {
    return report.wants_states_until != 0 && end_ns_ / period_ns_ <= report.wants_states_until;
  };
  return wants(own_) ||
         std::any_of(others_.begin(), others_.end(), [&](const auto& each) { return wants(each.second); });
}

// The current period may end elsewhere before the request arrives there, so it also covers the next one.
LOCKSTEP_DECL void divergence_check::ask_for_states(std::uint64_t newest_time_ns) {
  own_.wants_states_until = newest_time_ns / period_ns_ + 2;
  note_change();
}

LOCKSTEP_DECL void divergence_check::stop_asking() {
  own_.wants_states_until = 0;
  note_change();
}

// --- reports

LOCKSTEP_DECL void divergence_check::announce(std::string what) {
  own_.announcement = std::move(what);
  note_change();
}

LOCKSTEP_DECL void divergence_check::set_ability(ability own, bool has_it) {
  if (has_own_ability(own) == has_it) return;
  std::erase(own_.more, static_cast<char>(own));
  if (has_it) own_.more += static_cast<char>(own);
  note_change();
}

inline bool is_room_level(char letter) { return letter >= 'A' && letter <= 'Z'; }

inline room_report room_in(const member_report& report) {
  room_report found;
  for (const char each : report.more) {
    if (is_room_level(each)) found.level = each - 'A';
    if (each == static_cast<char>(ability::makes_room)) found.is_making_more = true;
  }
  return found;
}

LOCKSTEP_DECL bool divergence_check::set_room(room_report own) {
  if (room_in(own_) == own) return false;
  std::erase_if(own_.more, is_room_level);
  if (own.level != room_report::ample) own_.more += static_cast<char>('A' + own.level);
  set_ability(ability::makes_room, own.is_making_more);
  note_change();
  return true;
}

LOCKSTEP_DECL room_report divergence_check::room_of(node_id id) const {
  const auto found = short_of_room_.find(id);
  return found == short_of_room_.end() ? room_report() : found->second;
}

LOCKSTEP_DECL byte_buffer divergence_check::encode_report(const clock_reading& clock) const {
  member_report report = own_;
  for (const std::uint64_t each : {clock.last.epoch, clock.last.index, clock.last.chain, clock.time_ns}) {
    if (clock.time_ns != 0) report.more.append(" ").append(std::to_string(each));
  }
  return value_bytes(report);
}

LOCKSTEP_DECL clock_reading divergence_check::clock_of(node_id id) const {
  const auto found = others_.find(id);
  if (found == others_.end()) return {};
  const std::string& text = found->second.more;
  clock_reading clock;
  std::size_t begin = 0;
  for (std::uint64_t* const each : {&clock.last.epoch, &clock.last.index, &clock.last.chain, &clock.time_ns}) {
    begin = text.find(' ', begin);
    if (begin++ == std::string::npos) return {};
    if (std::from_chars(text.data() + begin, text.data() + text.size(), *each).ec != std::errc()) return {};
  }
  return clock;
}

LOCKSTEP_DECL bool divergence_check::take_report(node_id from, bytes_view bytes) {
  std::optional<member_report> report = read_value<member_report>(bytes);
  if (!report) return false;
  member_report& known = others_[from];
  if (report->serial < known.serial) return true;  // it was overtaken on the other connection
  if (report->announcement != known.announcement) ++announcements_;
  known = std::move(*report);
  short_of_room_.erase(from);
  if (const room_report room = room_in(known); room != room_report()) short_of_room_[from] = room;
  must_judge_ = true;
  return true;
}

LOCKSTEP_DECL void divergence_check::forget(node_id disconnected) {
  if (others_.erase(disconnected) == 0) return;
  short_of_room_.erase(disconnected);
  ++announcements_;
  must_judge_ = true;
}

LOCKSTEP_DECL const std::string* divergence_check::announcement_of(node_id id) const {
  const auto found = others_.find(id);
  return found == others_.end() || found->second.announcement.empty() ? nullptr : &found->second.announcement;
}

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
  for (const auto& [id, report] : others_) {
    if (members.is_member(id)) add(id, checkpoint_at(report, own.last));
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
    if (are_all) equal_at_ = std::max(equal_at_, own.last);
  }
  if (holders.size() <= 1) return {};

  const std::string last = std::to_string(own.last);
  const std::string what = of == aspect::state ? "the state after record " + last
                           : own.first == own.last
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
  must_judge_ = false;
  found_ = {};
  disputed_ = 0;
  for (const checkpoint& own : own_.checkpoints) {
    for (const aspect of : {aspect::results, aspect::state}) {
      divergence next = judge(own, of, members);
      if (next.is <= found_.is) continue;
      found_ = std::move(next);
      disputed_ = own.last;
    }
  }
  return found_;
}

}  // namespace lockstep::replicated::detail
