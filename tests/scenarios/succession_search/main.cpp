// Tries every order of promotions, promises, writes, copies, meetings and restarts on three shipping::succession cores.
// Any member may be unreachable in any step, and an answer may be used long after it was given.
//
// This file searches groups that go by their options. with_rules.hpp searches groups whose claims record their rule,
// and adds changes of the rule and a lost disk.
//
//   succession_search [CANDIDACIES WRITES RESTARTS]
//   succession_search CANDIDACIES WRITES RESTARTS CHANGES LOST_DISKS [EVENTS]
//
// The second form searches only groups with rules. EVENTS limits the sum of all but the writes; the default is 2.
#include "lockstep/base/checksum.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/shipping/succession.hpp"
#include "with_rules.hpp"

#include <iostream>
#include <memory>
#include <unordered_set>

namespace lockstep::shipping {
namespace {

constexpr std::size_t members = 3;
constexpr succession::options fixed{1, true};

struct entry {
  std::uint8_t epoch = 1;
  std::uint8_t leader = 0;
  std::uint8_t write = 0;  // 0: a claim
  friend bool operator==(const entry&, const entry&) = default;
};
using entries = std::vector<entry>;

struct node {
  entries log{entry()};
  succession core{fixed, {}, false};
  bool has_led = false;                       // its stored role
  std::array<std::uint8_t, members> acked{};  // by its followers
  // Of a candidate:
  unsigned unasked = 0;
  std::uint64_t survey = 0;  // stands for what the core keeps of it
  std::vector<summary> promises;
  std::vector<entries> promised_logs;
};

struct world {
  std::array<node, members> nodes;
  std::array<std::uint8_t, 8> acknowledged_in{};  // each write's epoch; 0: it is not
  std::uint8_t candidacies = 0, writes = 0, restarts = 0;
};

struct bounds {
  unsigned long candidacies = 2, writes = 1, restarts = 0;
};

std::string name_of(std::size_t id) { return {static_cast<char>('a' + id)}; }
std::size_t id_of(const summary& of) { return of.instance - 1; }
bool has(const entries& log, std::size_t write) {
  return std::any_of(log.begin(), log.end(), [write](const entry& each) { return each.write == write; });
}
void require(bool holds, const char* text) {
  if (!holds) throw std::logic_error(text);
}

class search {
 public:
  /// @param told  the min_followers that the cores believe.
  search(bounds within, std::size_t min_followers, std::size_t told)
      : within_(within), min_followers_(min_followers), told_(told) {}

  /// @return the number of states. @throws logic_error: a broken promise.
  std::size_t run() {
    world first;
    first.nodes[0].core = succession(fixed, {}, true);
    (void)first.nodes[0].core.compared(summarize(first, 0), {});
    add(std::move(first));
    while (!open_.empty()) {
      const world now = std::move(open_.back());
      open_.pop_back();
      for (std::size_t id = 0; id < members; ++id) seen_as_[id] = summarize(now, id);
      for (std::size_t id = 0; id < members; ++id) try_steps_of(now, id);
    }
    return seen_.size();
  }

 private:
  [[nodiscard]] summary summarize(const world& in, std::size_t id) const {
    const node& of = in.nodes[id];
    summary made;
    made.instance = id + 1;
    made.name = made.address = name_of(id);
    made.is = of.core.is();
    position& at = made.log.last;
    for (const entry& each : of.log) {
      at = {each.epoch, at.index + 1, at.chain * 1009 + each.epoch * 64U + each.leader * 16U + each.write};
      if (each.write != 0) made.log.last_write = at;
      if (each.write == 0) made.log.leaders.epochs.push_back(at);
    }
    made.log.leaders.latest = {1, at.epoch, name_of(of.log.back().leader), {}};
    made.log.is_filled = true;
    made.promised = of.core.promised();
    made.leader.by = of.core.authority();
    made.leader.owns_latest = of.log.back().leader == id;
    made.leader.is_serving = made.leads() && in.acknowledged_in[of.log.back().write] != 0;
    made.leader.replicated = *std::max_element(of.acked.begin(), of.acked.end());
    made.min_followers = told_;
    made.others = {{"", ""}, {" ", ""}};
    return made;
  }

  void try_steps_of(const world& now, std::size_t id) {
    const summary& own = seen_as_[id];
    if (own.leads() && now.writes < within_.writes) write(now, id);
    if (now.restarts < within_.restarts) restart(now, id);
    if (own.is_candidate()) decide(now, id);
    for (unsigned reached = 0; reached < 1U << members && !own.is_candidate(); ++reached) {
      if ((reached >> id & 1U) != 0) continue;
      if (own.is != phase::comparing && now.candidacies < within_.candidacies) survey(now, id, reached, true);
      if (own.is_returning()) survey(now, id, reached, false);
    }
    for (std::size_t other = 0; other < members; ++other) {
      if (own.is == phase::fencing && (now.nodes[id].unasked >> other & 1U) != 0) ask(now, id, other);
      if (other == id) continue;
      const bool follows =
          own.is == phase::following || ((now.nodes[id].unasked >> id & 1U) != 0 && !now.nodes[id].has_led);
      if (follows && seen_as_[other].leads() && succession::may_follow(own, seen_as_[other].latest()))
        follow(now, id, other);
      if (own.leader.owns_latest && !own.is_candidate()) meet(now, id, other);
    }
  }

  // --- the steps

  void write(world next, std::size_t id) {
    entries& log = next.nodes[id].log;
    log.push_back({log.back().epoch, log.back().leader, ++next.writes});
    add(std::move(next));
  }

  void restart(world next, std::size_t id) {
    node& self = next.nodes[id];
    ++next.restarts;
    self.core = succession(fixed, self.core.promised(), self.has_led);
    self.acked = {};
    add(std::move(next));
  }

  // Rewinds, or copies one record. @return whether its log is now a prefix of the source's.
  bool copy(world& in, std::size_t id, std::size_t source) const {
    entries& log = in.nodes[id].log;
    const entries& theirs = in.nodes[source].log;
    const auto [own_rest, their_rest] = std::mismatch(log.begin(), log.end(), theirs.begin(), theirs.end());
    if (own_rest == log.end()) {
      if (their_rest != theirs.end()) log.push_back(*their_rest);
      return true;
    }
    if (!succession::may_rewind(seen_as_[id], seen_as_[source].latest(), static_cast<index_t>(own_rest - log.begin())))
      return false;
    log.erase(own_rest, log.end());
    return true;
  }

  void follow(world next, std::size_t id, std::size_t leader) {
    if (!copy(next, id, leader)) return;
    const entries& log = next.nodes[id].log;
    if (log.back().write != 0) next.nodes[leader].acked[id] = static_cast<std::uint8_t>(log.size());
    add(std::move(next));
  }

  void meet(const world& now, std::size_t id, std::size_t other) {
    succession core = now.nodes[id].core;
    if (core.met(seen_as_[id], seen_as_[other]).next == step::to::stay) return;
    world next = now;
    next.nodes[id].core = core;
    add(std::move(next));
  }

  void survey(const world& now, std::size_t id, unsigned reached, bool is_promoted) {
    std::vector<summary> answers;
    for (const summary& each : seen_as_) {
      if ((reached >> id_of(each) & 1U) != 0) answers.push_back(each);
    }
    succession core = now.nodes[id].core;
    const step result =
        is_promoted ? core.surveyed(seen_as_[id], answers, false) : core.compared(seen_as_[id], answers);
    if (core.is() == seen_as_[id].is || (result.next == step::to::fence && now.candidacies == within_.candidacies))
      return;
    world next = now;
    node& self = next.nodes[id];
    if (result.next == step::to::fence) ++next.candidacies;
    self.core = core;
    self.unasked = reached | 1U << id;
    self.survey = core.bid().epoch;
    for (const summary& each : answers) {
      self.survey = self.survey * 1000003 + each.log.last_write.chain * 8 + id_of(each) * 2 + (each.leads() ? 1 : 0);
    }
    add(std::move(next));
  }

  void ask(world next, std::size_t id, std::size_t other) {
    node &self = next.nodes[id], &asked = next.nodes[other];
    self.unasked &= ~(1U << other);
    if (!asked.core.promise(seen_as_[other], self.core.bid())) return;  // like an answer that is lost
    asked.acked = {};
    if (other != id) self.promises.push_back(summarize(next, other));
    self.promised_logs.resize(members);
    self.promised_logs[other] = asked.log;
    add(std::move(next));
  }

  void decide(const world& now, std::size_t id) {
    world failed = now, next = now;
    failed.nodes[id].core.abandon();
    add(std::move(failed));
    node& self = next.nodes[id];
    const step result = self.core.fenced(seen_as_[id], self.promises);
    self.unasked = 0;
    if (result.next == step::to::fetch) {
      const std::size_t source = id_of(*result.about);
      if (next.nodes[source].log != self.promised_logs[source]) return;  // it follows a leader, and supplies no longer
      require(copy(next, id, source), "a successor may not take the best log");
    }
    if (result.next == step::to::begin) {
      require_best_log(self, seen_as_[id].log.last_write.epoch);
      self.log.push_back({static_cast<std::uint8_t>(self.core.bid().epoch), static_cast<std::uint8_t>(id), 0});
      self.core.begun();
    }
    add(std::move(next));
  }

  // --- the promises

  static void require_best_log(const node& successor, epoch_t last_written) {
    for (const entries& log : successor.promised_logs) {
      for (const entry& each : log) {
        require(has(successor.log, each.write) || each.epoch < last_written,
                "a successor lacks a write that it could reach");
      }
    }
  }

  void acknowledge(world& in, const node& leader) const {
    for (std::size_t i = 0; i < leader.log.size(); ++i) {
      const entry& each = leader.log[i];
      const auto followers =
          std::count_if(leader.acked.begin(), leader.acked.end(), [i](std::size_t last) { return last > i; });
      const bool is_own = each.write != 0 && each.epoch == leader.log.back().epoch;
      if (is_own && std::cmp_greater_equal(followers, min_followers_)) in.acknowledged_in[each.write] = each.epoch;
    }
  }

  void require_acknowledged_writes(const world& in) const {
    for (std::size_t write = 1; write <= in.writes && min_followers_ != 0; ++write) {
      if (in.acknowledged_in[write] == 0) continue;
      std::size_t copies = 0;
      for (const node& each : in.nodes) {
        copies += has(each.log, write) ? 1U : 0U;
        require(has(each.log, write) || each.log.back().epoch <= in.acknowledged_in[write],
                "a later epoch lacks an acknowledged write");
      }
      require(copies > min_followers_, "a member has dropped an acknowledged write");
    }
  }

  void add(world next) {
    byte_buffer key;
    for (node& each : next.nodes) {
      const phase now = each.core.is();
      if (now == phase::leading) acknowledge(next, each);
      if (now == phase::following || now == phase::waiting) each.acked = {};
      if (now != phase::fencing && now != phase::fetching)
        each = {each.log, succession(each.core), now != phase::following, each.acked, 0, 0, {}, {}};
      write_value(key, std::tuple(each.log, now, each.core.promised(), each.core.authority(), each.core.gave_way_to(),
                                  each.has_led, each.acked, each.unasked, each.survey, each.promised_logs));
    }
    write_value(key, std::tuple(next.acknowledged_in, next.candidacies, next.writes, next.restarts));
    if (!seen_.insert(xxh3_64(key.view())).second) return;
    require_acknowledged_writes(next);
    open_.push_back(std::move(next));
  }

  const bounds within_;
  const std::size_t min_followers_, told_;
  std::unordered_set<std::uint64_t> seen_;
  std::vector<world> open_;
  std::array<summary, members> seen_as_;  // in the state that is being expanded
};

bool passes(bounds within, std::size_t min_followers, std::size_t told) {
  std::cout << "min_followers = " << min_followers << (told == min_followers ? "" : ", with too few promises") << ": ";
  try {
    std::cout << search(within, min_followers, told).run() << " states\n" << std::flush;
    return true;
  } catch (const std::logic_error& broken) {
    std::cout << broken.what() << '\n';
    return false;
  }
}

bool passes_by_options(bounds within) {
  const bool finds_fault = !passes(within, 1, 2);
  return finds_fault && passes(within, 1, 1) && passes(within, 2, 2) && passes(within, 0, 0);
}

bool passes(with_rules::bounds within, with_rules::group start) {
  constexpr std::array flaws{"", ", with changes that skip the old rule", ", with an emptied node that keeps its id"};
  std::cout << start.size << (start.has_fixed_members ? " fixed" : " learned")
            << " members, min_followers = " << start.min_followers << flaws[static_cast<std::size_t>(start.with)]
            << ": ";
  try {
    std::cout << with_rules::search(within, start).run() << " states\n" << std::flush;
    return true;
  } catch (const std::logic_error& broken) {
    const std::string_view text = broken.what();
    std::cout << (start.with == with_rules::flaw::none ? text : text.substr(0, text.find('\n'))) << '\n' << std::flush;
    return false;
  }
}

bool finds_flaws_in_rules() {
  using with_rules::flaw;
  return !passes({.candidacies = 1, .writes = 1, .changes = 1, .events = 2}, {3, 2, true, flaw::skips_old_rule}) &&
         !passes({.candidacies = 1, .writes = 1, .lost_disks = 1, .events = 2}, {3, 1, true, flaw::keeps_directory});
}

// Fixed and learned members differ only in a handover that lacks promises, so most groups are searched as one kind.
bool passes_with_rules(with_rules::bounds within) {
  within.writes = std::min<unsigned long>(within.writes, with_rules::most_writes);
  within.lost_disks = std::min(within.lost_disks, 1UL);
  std::cout << "with rules; candidacies " << within.candidacies << ", writes " << within.writes << ", restarts "
            << within.restarts << ", changes " << within.changes << ", lost disks " << within.lost_disks << ", events "
            << within.events << '\n';
  bool all_pass = true;
  for (const with_rules::group& start : {with_rules::group{2, 1, false}, {3, 1, true}, {3, 2, false}, {3, 0, true}})
    all_pass = passes(within, start) && all_pass;
  return all_pass;
}

}  // namespace
}  // namespace lockstep::shipping

int main(int argc, char** argv) {
  using namespace lockstep::shipping;
  std::vector<unsigned long> given;
  for (int at = 1; at < argc; ++at) given.push_back(std::stoul(argv[at]));
  if (given.size() == 5) given.push_back(2);
  if (given.size() == 6) return passes_with_rules({given[0], given[1], given[2], given[3], given[4], given[5]}) ? 0 : 1;
  if (!given.empty() && given.size() != 3) {
    std::cerr << "usage: succession_search [CANDIDACIES WRITES RESTARTS [CHANGES LOST_DISKS [EVENTS]]]\n";
    return 2;
  }
  const bounds within = given.empty() ? bounds() : bounds{given[0], std::min(given[1], 7UL), given[2]};
  // With rules, a second write multiplies the states, so it gets a search without candidacies. A leader
  // needs two writes to lose one that it has shipped.
  const with_rules::bounds one_write{given.empty() ? 1 : within.candidacies, 1, 1, 1, 1, 2};
  const with_rules::bounds more_writes{0, std::max(within.writes, 2UL), 1, 1, 1, given.empty() ? 1UL : 2UL};
  const std::array results{passes_by_options(within), finds_flaws_in_rules(), passes_with_rules(one_write),
                           passes_with_rules(more_writes)};
  return std::ranges::all_of(results, std::identity()) ? 0 : 1;
}
