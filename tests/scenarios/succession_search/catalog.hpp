// Numbers the logs, summaries and cores of the search with rules, so that a state is a few small integers. It also
// remembers the result of each input of a core, since most states repeat most inputs.
#pragma once

#include "lockstep/base/checksum.hpp"
#include "lockstep/shipping/succession.hpp"

#include <array>
#include <deque>
#include <type_traits>
#include <unordered_map>

namespace lockstep::shipping::with_rules {

constexpr std::size_t members = 3;
using number = std::uint32_t;
using numbers = std::array<number, members>;  // of a summary for each member; 0: none

inline std::string name_of(std::size_t id) { return {static_cast<char>('a' + id)}; }
inline std::size_t id_of(const std::string& name) { return name.empty() ? members : std::size_t(name[0] - 'a'); }
inline std::uint64_t directory_of(std::size_t id, std::size_t redrawn) { return 1 + id + members * redrawn; }

template <class Plain>
std::uint64_t hash_of(const Plain& value) {
  static_assert(std::has_unique_object_representations_v<Plain>);
  return xxh3_64(std::as_bytes(std::span(&value, 1)));
}

/// A record, which also stands for the log that ends in it. Number 0 is the empty log.
struct record {
  number previous = 0;
  number begun = 0;        ///< the last claim
  std::uint8_t write = 0;  ///< 0: it is a claim
  position at;
  claim latest;
  origin from;  ///< a leader without a rule keeps it in its role

  [[nodiscard]] std::uint64_t min_followers() const { return latest.rule ? latest.rule->now.min_followers : 0; }
};

/// What a node's summary is made of.
struct facts {
  number id, log, core, applied, redrawn, holds, is_confirmed, replicated;
};

/// A core, and the summaries that it has got as a candidate.
struct member_core {
  succession core;
  number outward = 0;  ///< equal for the cores that have the same summary
  numbers surveyed{}, promises{};
  number is_renewal = 0;
  number fetched = 0;  ///< a bit for each member whose log it has copied
};

/// What a core has made of an input.
struct outcome {
  number core = 0;
  step::to next = step::to::stay;
  std::size_t source = 0;  ///< of step::to::fetch
  number claim = 0;        ///< of step::to::begin: the new log
};

class catalog {
 public:
  explicit catalog(succession::options settings) : settings_(settings) {
    records_.emplace_back();
    summaries_.emplace_back();
  }

  // --- logs

  [[nodiscard]] const record& operator[](number log) const { return records_[log]; }
  [[nodiscard]] number prefix(number log, index_t last) const {
    while (records_[log].at.index > last) log = records_[log].previous;
    return log;
  }
  [[nodiscard]] bool has(number log, number wanted) const { return prefix(log, records_[wanted].at.index) == wanted; }
  [[nodiscard]] number shared(number one, number other) const {
    while (one != other) {
      number& later = one > other ? one : other;
      later = records_[later].previous;
    }
    return one;
  }
  [[nodiscard]] number last_write(number log) const {
    while (log != 0 && records_[log].write == 0) log = records_[log].previous;
    return log;
  }

  number append_write(number log, std::uint8_t write) {
    const auto [found, is_new] = writes_.try_emplace(std::uint64_t{log} << 8 | write, count(records_));
    if (!is_new) return found->second;
    record& made = records_.emplace_back(records_[log]);
    made.previous = log;
    made.write = write;
    made.at = {made.at.epoch, made.at.index + 1, found->second};
    return found->second;
  }

  /// As basic_node::append_claim(). @param acknowledged  see group_rule.
  number append_claim(number log, std::size_t id, epoch_t epoch, std::optional<group_rule> rule, const origin& from,
                      index_t acknowledged) {
    std::vector<std::uint64_t> key{log, id, epoch, from.promoted_in, from.lossy_epoch};
    claim own{1, epoch, name_of(id), name_of(id)};
    if (rule) {
      rule->from = from;
      rule->acknowledged = acknowledged;
      key.push_back(acknowledged);
      add_roster(key, rule->now);
      for (const roster& each : rule->before) add_roster(key, each);
      own.rule.emplace(std::move(*rule));
    }
    const auto [found, is_new] = claims_.try_emplace(std::move(key), count(records_));
    const number made = found->second;
    if (is_new) records_.push_back({log, made, 0, {epoch, records_[log].at.index + 1, made}, std::move(own), from});
    return made;
  }

  // --- summaries

  [[nodiscard]] seat seat_of(std::size_t id, std::uint64_t directory) const {
    return {name_of(id), name_of(id), directory, settings_.has_fixed_members};
  }
  [[nodiscard]] const summary& summary_of(number view) const { return summaries_[view].said; }
  [[nodiscard]] const facts& facts_of(number view) const { return summaries_[view].from; }

  number summarize(facts of) {
    of.core = cores_[of.core].outward;
    const auto [found, is_new] = views_.try_emplace(hash_of(of), count(summaries_));
    if (is_new) summaries_.push_back({of, own_summary(of)});
    return found->second;
  }

  // --- cores. `own` and `other` are the numbers of summaries.

  [[nodiscard]] const member_core& core(number of) const { return cores_[of]; }
  number start(const claim& promised, bool has_led) { return enter({succession(settings_, promised, has_led)}); }

  /// A promotion, or the comparison of a former leader. `views` has this node's summary too.
  outcome survey(number core, std::size_t id, const numbers& views, bool is_promoted) {
    const number kind = is_promoted ? 0 : 1;
    return remember({kind, core, views[id], views[(id + 1) % members], views[(id + 2) % members]}, [&] {
      member_core next{cores_[core].core, 0, views, {}, kind};
      const summary& own = summary_of(views[id]);
      const std::vector<summary> others = answers(views[id], views, 1U << id);
      const step result = is_promoted ? next.core.surveyed(own, others, false) : next.core.compared(own, others);
      return outcome{enter(std::move(next)), result.next};
    });
  }

  outcome meet(number core, number own, number other) {
    return remember({2, core, own, other}, [&] {
      member_core next = cores_[core];
      const step result = next.core.met(summary_of(own), answer(own, other));
      return outcome{enter(std::move(next)), result.next};
    });
  }

  /// @return stay if the promise is refused.
  outcome promise(number core, number own, number candidate) {
    const claim& bid = cores_[candidate].core.bid();
    return remember({3, core, own, static_cast<number>(bid.epoch), static_cast<number>(id_of(bid.leader))}, [&] {
      member_core next = cores_[core];
      const bool is_given = next.core.promise(summary_of(own), bid);
      return outcome{enter(std::move(next)), is_given ? step::to::follow : step::to::stay};
    });
  }

  number note_promise(number core, number other) {
    const auto note = [&] {
      member_core next = cores_[core];
      next.promises[facts_of(other).id] = other;
      return outcome{enter(std::move(next))};
    };
    return remember({4, core, other}, note).core;
  }

  number abandon(number core) {
    const auto give_up = [&] {
      member_core next = cores_[core];
      next.core.abandon();
      return outcome{enter(std::move(next))};
    };
    return remember({5, core}, give_up).core;
  }

  /// One round of basic_node::succeed().
  outcome decide(number core, number own) {
    return remember({6, core, own}, [&] {
      member_core next = cores_[core];
      const std::vector<summary> others = answers(own, next.promises, next.fetched);
      const step result = next.core.fenced(summary_of(own), others);
      outcome made{0, result.next};
      if (result.next == step::to::fetch) {
        made.source = id_of(result.about->name);
        next.fetched |= 1U << made.source;
      }
      if (result.next == step::to::begin) {
        made.claim = append_bid(next.core, own);
        next.core.begun();
      }
      made.core = enter(std::move(next));
      return made;
    });
  }

 private:
  struct known_summary {
    facts from{};
    summary said;
  };

  template <class All>
  static number count(const All& all) {
    return static_cast<number>(all.size());
  }

  static void add_roster(std::vector<std::uint64_t>& key, const roster& of) {
    key.insert(key.end(), {of.min_followers, of.seats.size()});
    for (const seat& each : of.seats) key.push_back(each.directory);
  }

  template <class Input>
  outcome remember(const std::array<number, 5>& key, const Input& input) {
    const auto [found, is_new] = outcomes_.try_emplace(hash_of(key));
    if (is_new) found->second = input();
    return found->second;
  }

  number enter(member_core made) {
    const succession& core = made.core;
    const claim &promised = core.promised(), &rival = core.gave_way_to();
    std::vector<std::uint64_t> key{static_cast<std::uint64_t>(core.is()), static_cast<std::uint64_t>(core.authority()),
                                   promised.epoch, id_of(promised.leader)};
    const auto outward = outwards_.try_emplace(key, count(cores_)).first;
    made.outward = outward->second;
    key.insert(key.end(), {rival.epoch, rival.promoted_in(), id_of(rival.leader)});
    if (core.is() == phase::fencing || core.is() == phase::fetching) {
      key.insert(key.end(), {id_of(core.bid().leader), made.is_renewal, made.fetched});
      key.insert(key.end(), made.surveyed.begin(), made.surveyed.end());
      key.insert(key.end(), made.promises.begin(), made.promises.end());
    }
    const auto [found, is_new] = core_numbers_.try_emplace(std::move(key), count(cores_));
    if (is_new) cores_.push_back(std::move(made));
    return found->second;
  }

  // As basic_node::own_summary(), with options that propose no higher min_followers.
  [[nodiscard]] summary own_summary(const facts& of) const {
    const succession& core = cores_[of.core].core;
    const record& last = records_[of.log];
    summary made;
    made.instance = 2 * (of.id + 1);
    made.name = made.address = name_of(of.id);
    made.is = core.is();
    made.log = {{last.latest, {}}, last.at, records_[last_write(of.log)].at, of.log != 0};
    std::vector<position>& epochs = made.log.leaders.epochs;
    for (number at = last.begun; at != 0; at = records_[records_[at].previous].begun)
      epochs.insert(epochs.begin(), records_[at].at);
    made.promised = core.promised();
    made.leader.by = core.authority();
    made.leader.owns_latest = last.latest.leader == made.name;
    made.leader.is_serving = made.leads() && last.write != 0 && of.applied > records_[last.begun].at.index;
    made.leader.replicated = of.replicated;
    made.min_followers = last.min_followers();
    for (std::size_t other = 0; other < members; ++other) {
      if (other != of.id) made.others.emplace(name_of(other), name_of(other));
    }
    const position& kept = records_[last_write(prefix(of.log, of.applied))].at;
    made.details.emplace({directory_of(of.id, of.redrawn), of.holds != 0, of.is_confirmed != 0, kept, false, {}});
    return made;
  }

  // As basic_node::has_forked_from().
  [[nodiscard]] bool has_forked(number own, number other) const {
    return summary_of(own).log.has_writes_of(summary_of(other).log) &&
           !has(facts_of(own).log, last_write(facts_of(other).log));
  }

  [[nodiscard]] summary answer(number own, number other) const {
    summary made = summary_of(other);
    made.has_forked = has_forked(own, other) || has_forked(other, own);
    return made;
  }

  [[nodiscard]] std::vector<summary> answers(number own, const numbers& views, number left_out) const {
    std::vector<summary> all;
    for (std::size_t id = 0; id < members; ++id) {
      if (views[id] != 0 && (left_out >> id & 1U) == 0) all.push_back(answer(own, views[id]));
    }
    return all;
  }

  number append_bid(const succession& core, number own) {
    const facts& of = facts_of(own);
    const summary& self = summary_of(own);
    std::optional<group_rule> rule = core.rule_of_bid(self, seat_of(of.id, self.details->directory));
    return append_claim(of.log, of.id, core.bid().epoch, std::move(rule), core.origin_of_bid(), of.applied);
  }

  const succession::options settings_;
  std::deque<record> records_;
  std::deque<known_summary> summaries_;
  std::deque<member_core> cores_;
  std::unordered_map<std::uint64_t, number> writes_, views_;
  std::map<std::vector<std::uint64_t>, number> claims_, outwards_, core_numbers_;
  std::unordered_map<std::uint64_t, outcome> outcomes_;
};

}  // namespace lockstep::shipping::with_rules
