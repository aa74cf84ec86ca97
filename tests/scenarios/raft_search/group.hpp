// A state of three nodes and their links, the steps that leave it, and the rules of Raft that span nodes.
//
// Each distinct machine and packet exists once, and so a state is a few numbers. A machine's answer to an input is
// computed once too: most steps are two lookups.
#pragma once

#include "machine.hpp"

#include <array>
#include <bit>
#include <deque>
#include <unordered_map>

namespace lockstep::raft::search {

/// Plain bytes, which are equal for equal states.
struct state {
  std::array<std::uint32_t, node_count> machines{};
  std::array<std::uint16_t, 49> in_flight{};    ///< packets by link, and in order on each; then zeros
  std::uint16_t held = 0;                       ///< a bit for each entry of `holds` that is in force
  std::array<std::uint8_t, 8> leaders{};        ///< of each term so far
  std::array<std::uint8_t, 12> committed{};     ///< the term of each committed record, at its index - 1
  std::array<std::uint8_t, 12> committed_in{};  ///< the term of the first node that committed it
};
static_assert(std::has_unique_object_representations_v<state>);

/// The six links and the three disks, each of which does its work in order.
constexpr unsigned link_of(node_id from, node_id to) {
  return static_cast<unsigned>((from - 1) * 2 + (to - 1) - (to > from ? 1 : 0));
}
constexpr unsigned disk_of(node_id id) { return static_cast<unsigned>(5 + id); }

struct hold {
  unsigned channels;  ///< a bit for each link and disk that waits
  const char* name;
};
constexpr unsigned links_of(node_id id) {
  unsigned links = 0;
  for (node_id other = 1; other <= node_count; ++other) {
    if (other != id) links |= 1U << link_of(id, other) | 1U << link_of(other, id);
  }
  return links;
}
inline constexpr std::array<hold, 6> holds{{{links_of(1), "the links of node 1"},
                                            {links_of(2), "the links of node 2"},
                                            {links_of(3), "the links of node 3"},
                                            {1U << disk_of(1), "the disk of node 1"},
                                            {1U << disk_of(2), "the disk of node 2"},
                                            {1U << disk_of(3), "the disk of node 3"}}};

struct step {
  enum class kind : std::uint8_t { input, stall, resume } is = kind::input;
  std::uint8_t of = 0;  ///< the node, or the entry of `holds`
  input in{};
};

class group {
 public:
  /// Node 1 has just begun to campaign. Up to symmetry, that is how every run begins.
  state first(const configuration& founders) {
    state made;
    for (node_id id = 1; id <= node_count; ++id) made.machines[id - 1] = intern(machine(id, founders));
    give(made, 1, {happening::timeout});
    return made;
  }

  /// Calls `take` for the steps that need no fault: a delivery or a sync, and the end of a stall.
  /// @param in_any_order  if false, only the first link or disk that has work does it.
  template <class Take>
  void for_each_usual_step(const state& now, bool in_any_order, Take take) const {
    unsigned done = 0;
    const auto count = static_cast<std::uint8_t>(holds.size());
    for (std::uint8_t i = 0; i < count; ++i) {
      if ((now.held >> i & 1) == 0) continue;
      done |= holds[i].channels;
      take(step{step::kind::resume, i});
    }
    for (node_id id = 1; id <= node_count; ++id) {
      if ((done >> disk_of(id) & 1) != 0 || at(now, id).log().acked() == at(now, id).log().last()) continue;
      take(at_node(id, {happening::sync}));
      if (!in_any_order) return;
    }
    for (const std::uint16_t each : now.in_flight) {
      if (each == 0) break;
      if ((done >> links_[each] & 1) != 0) continue;
      done |= 1U << links_[each];
      take(at_node(packets_[each].sent.to, {happening::receive, each}));
      if (!in_any_order) return;
    }
  }

  /// Calls `take` for each fault, timeout and request that can happen now.
  template <class Take>
  void for_each_event(const state& now, bool in_any_order, Take take) const {
    for (std::uint8_t i = 0; i < holds.size() && !in_any_order; ++i) {
      // A stall that begins before its links or its disk have work is the same as one that begins then.
      if ((now.held >> i & 1) == 0 && (busy_channels(now) & holds[i].channels) != 0) take(step{step::kind::stall, i});
    }
    for (node_id id = 1; id <= node_count; ++id) {
      const auto give = [&](happening what, std::uint64_t argument = 0) {
        take(at_node(id, {what, static_cast<std::uint16_t>(argument)}));
      };
      const machine& node = at(now, id);
      give(happening::timeout);
      give(happening::crash);
      give(happening::disconnect, id % node_count + 1);
      for (index_t kept = node.log().base().index; kept < node.log().acked().index; ++kept) {
        give(happening::damage, kept);
      }
      if (node.core().applicable() > node.log().base().index) give(happening::compact);
      if (node.core().leader() != 0) give(happening::read, commit_of(now));
      if (node.core().leader() != 0 && !node.leads()) give(happening::refusal, node.core().leader());
      if (!node.leads()) continue;
      for (const happening what : {happening::heartbeat, happening::propose, happening::add_all}) give(what);
      for (node_id other = 1; other <= node_count; ++other) {
        for (const happening what : {happening::transfer, happening::remove, happening::add_voter,
                                     happening::add_learner, happening::keep_only}) {
          give(what, other);
        }
      }
    }
  }

  /// @throws rule_broken.
  state after(state now, step taken) {
    const node_id id = taken.of;
    if (taken.is != step::kind::input) {
      now.held = static_cast<std::uint16_t>(now.held ^ 1U << taken.of);
    } else if (taken.in.what == happening::disconnect) {
      drop(now, id, taken.in.argument);
      give(now, id, taken.in);
      give(now, taken.in.argument, {happening::disconnect, taken.of});
    } else if (taken.in.what == happening::crash || taken.in.what == happening::damage) {
      give(now, id, taken.in);
      for (node_id other = 1; other <= node_count; ++other) {
        if (other == id) continue;
        drop(now, id, other);
        give(now, other, {happening::disconnect, taken.of});
      }
    } else {
      if (taken.in.what == happening::receive) remove_first(now, taken.in.argument);
      give(now, id, taken.in);
    }
    if (now.in_flight[0] == 0 && busy_channels(now) == 0) check_rest(now);
    return now;
  }

  [[nodiscard]] const message& message_of(std::uint16_t packet) const { return packets_[packet].sent; }

 private:
  struct answer {
    std::uint32_t machine = 0;
    std::vector<std::uint16_t> sent;
  };

  static step at_node(node_id id, input in) { return {step::kind::input, static_cast<std::uint8_t>(id), in}; }
  [[nodiscard]] const machine& at(const state& now, node_id id) const { return machines_[now.machines[id - 1]]; }
  static index_t commit_of(const state& now) {
    return static_cast<index_t>(std::find(now.committed.begin(), now.committed.end(), 0) - now.committed.begin());
  }

  // --- machines and packets

  std::uint32_t intern(const machine& made) {
    const auto [known, is_new] = machine_ids_.try_emplace(made.identity().bytes, machines_.size());
    if (is_new) machines_.push_back(made);
    return known->second;
  }

  std::uint16_t intern(const packet& made) {
    [[maybe_unused]] const auto& [type, from, to, term, at, commit, index, round, pre, quiet, transfer, granted,
                                  rejected, lost, records] = made.sent;
    fingerprint of;
    of.add(static_cast<unsigned>(type), from, to, term, at, commit, index, round, pre, quiet, transfer, granted,
           rejected, lost, made.members);
    of.bytes += as_text(records.bytes());
    const auto [known, is_new] = packet_ids_.try_emplace(std::move(of.bytes), packets_.size());
    if (is_new) {
      if (packets_.size() > UINT16_MAX) throw std::length_error("too many distinct messages");
      packets_.push_back(made);
      links_.push_back(static_cast<std::uint8_t>(link_of(from, to)));
    }
    return known->second;
  }

  const answer& answer_of(std::uint32_t before, input in) {
    const std::uint64_t key = std::uint64_t{before} << 24 | static_cast<unsigned>(in.what) << 16 | in.argument;
    if (const auto known = answers_.find(key); known != answers_.end()) return known->second;
    machine changed(machines_[before]);
    answer made;
    for (const packet& each : changed.take(in, in.what == happening::receive ? &packets_[in.argument] : nullptr)) {
      made.sent.push_back(intern(each));
    }
    made.machine = intern(changed);
    return answers_[key] = std::move(made);
  }

  void give(state& now, node_id id, input in) try {
    const machine& before = at(now, id);
    const answer& given = answer_of(now.machines[id - 1], in);
    now.machines[id - 1] = given.machine;
    for (const std::uint16_t each : given.sent) append(now, each);
    const machine& node = at(now, id);
    if (node.leads() && (!before.leads() || before.core().term() != node.core().term()))
      check_election(now, before, node);
    if (node.core().commit() > before.core().commit()) check_commit(now, before, node);
    if (node.leads() && in.what == happening::receive) check_matches(now, node);
    if (before.refills() && !node.refills()) check_refill(now, node);
  } catch (const rule_broken& why) {
    throw rule_broken("node " + std::to_string(id) + ": " + why.what());
  }

  // --- links

  void append(state& now, std::uint16_t packet) const {
    auto& all = now.in_flight;
    if (all.back() != 0) throw std::length_error("too many messages in flight");
    auto* const place =
        std::find_if(all.begin(), all.end(), [&](auto each) { return each == 0 || links_[each] > links_[packet]; });
    std::copy_backward(place, all.end() - 1, all.end());
    *place = packet;
  }

  static void remove_first(state& now, std::uint16_t packet) {
    auto* const place = std::find(now.in_flight.begin(), now.in_flight.end(), packet);
    *std::copy(place + 1, now.in_flight.end(), place) = 0;
  }

  void drop(state& now, node_id one, node_id other) const {
    const auto is_lost = [&](auto each) {
      return each != 0 && (links_[each] == link_of(one, other) || links_[each] == link_of(other, one));
    };
    std::fill(std::remove_if(now.in_flight.begin(), now.in_flight.end(), is_lost), now.in_flight.end(), 0);
  }

  [[nodiscard]] unsigned busy_channels(const state& now) const {
    unsigned busy = 0;
    for (const std::uint16_t each : now.in_flight) {
      if (each == 0) break;
      busy |= 1U << links_[each];
    }
    for (node_id id = 1; id <= node_count; ++id) {
      if (at(now, id).log().acked() != at(now, id).log().last()) busy |= 1U << disk_of(id);
    }
    return busy;
  }

  // --- the rules (paper, figure 3)

  /// Whether the log has, or has compacted, the committed record at `index`.
  static bool has_committed(const state& now, const machine& node, index_t index) {
    const std::optional<position> there = node.log().position_at(index);
    return there ? there->epoch == now.committed.at(index - 1) : index < node.log().base().index;
  }

  void check_election(state& now, const machine& before, const machine& leader) const {
    const term_t term = leader.core().term();
    require(now.leaders.at(term) == 0, "it is the second leader of term ", term);
    now.leaders[term] = static_cast<std::uint8_t>(leader.core().id());
    const auto may_have_voted = [&](node_id id) -> std::optional<bool> {
      const hard_state& hard = at(now, id).hard();
      return hard.term > term || hard == hard_state{term, leader.core().id()};
    };
    require(before.core().members().voters.vote(may_have_voted) == vote_result::won, "it leads without a quorum");
    for (index_t i = 1; i <= commit_of(now) && now.committed_in[i - 1] < term; ++i) {
      require(has_committed(now, leader, i), "it leads, and lacks the committed record ", i);
    }
  }

  void check_commit(state& now, const machine& before, const machine& node) const {
    const index_t commit = node.core().commit();
    const index_t known = commit_of(now);
    for (index_t i = known + 1; i <= commit; ++i) {
      const std::optional<position> record = node.log().position_at(i);
      require(record.has_value(), "it has committed after a gap");
      now.committed.at(i - 1) = static_cast<std::uint8_t>(record->epoch);
      now.committed_in.at(i - 1) = static_cast<std::uint8_t>(node.core().term());
    }
    require(has_committed(now, node, commit), "it commits another record ", commit, " than another node has");
    if (commit <= known) return;
    const auto durable = [&](node_id id) -> std::optional<index_t> {
      const machine& of = at(now, id);
      const bool has_it = of.log().acked().index >= commit && has_committed(now, of, commit);
      return has_it || of.refills() ? commit : 0;
    };
    require(before.core().members().voters.committed(durable) >= commit, "it commits what no quorum has");
  }

  void check_matches(const state& now, const machine& leader) const {
    for (node_id id = 1; id <= node_count; ++id) {
      const progress* const known = leader.core().progress_of(id);
      const machine& other = at(now, id);
      if (!known || other.refills() || other.hard().term != leader.hard().term) continue;
      const std::optional<position> mine = leader.log().position_at(known->match());
      const std::optional<position> theirs = other.log().position_at(known->match());
      require(known->match() <= other.log().acked().index && (!mine || !theirs || mine == theirs),
              "it counts on a record that node ", id, " lacks");
    }
  }

  // With this node's vote, no majority may lack a committed record. After a change of the members it is hard to say
  // which majority counts; check_election() covers those runs.
  void check_refill(const state& now, const machine& node) const {
    const index_t commit = commit_of(now);
    for (node_id id = 1; id <= node_count; ++id) {
      if (commit == 0 || at(now, id).core().members_index() != 0) return;
    }
    const auto votes_without_it = [&](node_id id) -> std::optional<bool> {
      return !at(now, id).refills() && !has_committed(now, at(now, id), commit);
    };
    require(node.core().members().voters.vote(votes_without_it) != vote_result::won,
            "it votes again, and a majority lacks the committed record ", commit);
  }

  // Nothing is under way. If all members follow one leader, it has nothing left to do.
  void check_rest(const state& now) const {
    for (node_id id = 1; id <= node_count; ++id) {
      if (!at(now, id).leads()) continue;
      const machine::core_type& leader = at(now, id).core();
      const position last = at(now, id).log().last();
      bool all_follow = true;
      bool all_have_it = leader.commit() == last.index && !leader.members().is_joint();
      leader.members().for_each_member([&](node_id member) {
        const machine& other = at(now, member);
        all_follow = all_follow && other.core().leader() == id && other.core().term() == leader.term();
        all_have_it = all_have_it && other.log().last() == last && !other.refills();
      });
      require(!all_follow || all_have_it, "all members follow node ", id, ", and its replication has stalled");
    }
  }

  std::deque<machine> machines_;
  std::unordered_map<std::string, std::uint32_t> machine_ids_;
  std::deque<packet> packets_{1};  // 0 is no packet
  std::vector<std::uint8_t> links_{0};
  std::unordered_map<std::string, std::uint16_t> packet_ids_;
  std::unordered_map<std::uint64_t, answer> answers_;
};

}  // namespace lockstep::raft::search
