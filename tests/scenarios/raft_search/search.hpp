// Visits every state that a group reaches with a number of events, those with fewer events first.
#pragma once

#include "group.hpp"

#include "lockstep/base/checksum.hpp"

#include <sstream>

namespace lockstep::raft::search {

/// The hashes of the visited states. Among 100 million states, the odds that two share a hash are 1 in 3,700.
class visited_states {
 public:
  /// @return whether the state is new.
  bool add(const state& of) {
    if (count_ * 4 >= slots_.size() * 3) {
      for (const std::uint64_t each : std::exchange(slots_, std::vector<std::uint64_t>(slots_.size() * 2))) {
        if (each != 0) slot_of(each) = each;
      }
    }
    const std::uint64_t hash = std::max<std::uint64_t>(1, xxh3_64(std::as_bytes(std::span(&of, 1))));
    const bool is_new = std::exchange(slot_of(hash), hash) == 0;
    count_ += is_new ? 1 : 0;
    return is_new;
  }
  [[nodiscard]] std::size_t size() const { return count_; }

 private:
  std::uint64_t& slot_of(std::uint64_t hash) {
    const std::size_t mask = slots_.size() - 1;
    std::size_t at = hash & mask;
    while (slots_[at] != 0 && slots_[at] != hash) at = (at + 1) & mask;
    return slots_[at];
  }

  std::vector<std::uint64_t> slots_ = std::vector<std::uint64_t>(1024);
  std::size_t count_ = 0;
};

struct bound {
  configuration founders;
  bool in_any_order = false;  ///< see group::for_each_usual_step()
  unsigned events = 0;
};

struct finding {
  std::size_t states = 0;
  unsigned events = 0;  ///< that the search had reached
  std::string broken;   ///< the rule; empty if all hold
  std::string steps;    ///< that lead there, one in a line
};

class explorer {
 public:
  explicit explorer(bound within) : bound_(std::move(within)) {}

  finding run() {
    finding found;
    try {
      visit(group_.first(bound_.founders), none);
      for (std::size_t next = 0; events_ < bound_.events;) {
        ++events_;
        for (const std::size_t end = kept_.size(); next < end; ++next) {
          origin_ = static_cast<std::uint32_t>(next);
          group_.for_each_event(kept_[next].is, bound_.in_any_order,
                                [&](step each) { take(kept_[origin_].is, origin_, each); });
        }
      }
    } catch (const rule_broken& why) {
      found.broken = why.what();
      found.steps = steps_so_far();
    }
    found.states = visited_.size();
    found.events = events_;
    return found;
  }

 private:
  static constexpr std::uint32_t none = UINT32_MAX;
  struct kept_state {
    state is;
    std::uint32_t parent;
    step by;
  };

  void take(const state& now, std::uint32_t parent, step next) {
    path_.push_back(next);
    visit(group_.after(now, next), parent);
    path_.pop_back();
  }

  // The states after the last event are most of all, and only their hashes are kept.
  void visit(const state& now, std::uint32_t parent) {
    if (!visited_.add(now)) return;
    require(path_.size() < 1000, "the messages never stop");
    const auto self = static_cast<std::uint32_t>(kept_.size());
    if (events_ < bound_.events) kept_.push_back({now, parent, path_.empty() ? step() : path_.back()});
    group_.for_each_usual_step(now, bound_.in_any_order, [&](step each) { take(now, self, each); });
  }

  [[nodiscard]] std::string steps_so_far() const {
    std::deque<step> all(path_.begin(), path_.end());
    for (std::uint32_t at = origin_; at != none && kept_[at].parent != none; at = kept_[at].parent) {
      all.push_front(kept_[at].by);
    }
    std::ostringstream text;
    text << "node 1: timeout\n";
    for (const step& each : all) print(text, each);
    return text.str();
  }

  void print(std::ostream& to, const step& of) const {
    static constexpr std::array names{"receive", "sync",      "disconnect",  "refusal",   "timeout", "heartbeat",
                                      "propose", "read",      "transfer",    "compact",   "crash",   "damage",
                                      "remove",  "add_voter", "add_learner", "keep_only", "add_all"};
    if (of.is != step::kind::input) {
      to << (of.is == step::kind::stall ? "stall " : "resume ") << holds[of.of].name << '\n';
      return;
    }
    to << "node " << +of.of << ": " << names.at(static_cast<std::size_t>(of.in.what));
    if (of.in.what == happening::receive) {
      print(to, group_.message_of(of.in.argument));
    } else if (of.in.argument != 0 || of.in.what == happening::damage) {
      to << ' ' << of.in.argument;
    }
    to << '\n';
  }

  static void print(std::ostream& to, const message& of) {
    static constexpr std::array types{"vote_request", "vote_response",      "append",       "append_response",
                                      "heartbeat",    "heartbeat_response", "read_request", "read_response",
                                      "timeout_now",  "snapshot_offer"};
    to << ' ' << (of.pre ? "pre-" : "") << types.at(static_cast<std::size_t>(of.type) - 1) << " from " << of.from
       << ", term " << of.term;
    if (of.at.index != 0) to << ", at " << of.at.epoch << '/' << of.at.index;
    for (const record& each : of.records) to << ", record " << each.epoch << '/' << each.index;
    if (of.commit != 0) to << ", commit " << of.commit;
    if (of.index != 0) to << ", index " << of.index;
    to << (of.granted ? ", granted" : "") << (of.rejected ? ", rejected" : "") << (of.lost ? ", lost" : "");
  }

  const bound bound_;
  group group_;
  visited_states visited_;
  std::deque<kept_state> kept_;
  unsigned events_ = 0;
  std::uint32_t origin_ = none;  // the kept state at which path_ begins
  std::vector<step> path_;
};

}  // namespace lockstep::raft::search
