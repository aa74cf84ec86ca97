// The search for groups whose claims record their rule. It goes breadth first, so a fault comes with a shortest trace.
//
// The decisions are those of shipping/succession.hpp and shipping/rule.hpp. The steps imitate basic_node, but a leader
// may propose any change at any time. Nothing is forced, no log is compacted, and no summary reports a connection.
#pragma once

#include "catalog.hpp"

#include <unordered_set>

namespace lockstep::shipping::with_rules {

constexpr std::size_t most_writes = 4;

struct bounds {
  unsigned long candidacies = 0, writes = 0, restarts = 0, changes = 0, lost_disks = 0;
  unsigned long events = 0;  ///< candidacies, restarts, changes and lost disks together
};

/// A mistake that the search must notice.
enum class flaw { none, skips_old_rule, keeps_directory };

/// How the search begins: `a` leads, its claim is confirmed, and a node that is no member is empty.
struct group {
  std::size_t size = members;
  std::uint64_t min_followers = 1;  ///< 0: there is no rule yet
  bool has_fixed_members = true;
  flaw with = flaw::none;
};

class search {
 public:
  search(bounds within, group start) : within_(within), start_(start), all_({1, start.has_fixed_members}) {}

  /// @return the number of states. @throws logic_error: a broken promise, and on further lines the steps to it.
  std::size_t run() {
    add(first_world(), {});
    for (; !open_.empty(); open_.pop_front(), ++expanded_) {
      const world& now = open_.front();
      for (std::size_t id = 0; id < members; ++id) views_[id] = summarize(now, id);
      for (std::size_t id = 0; id < members; ++id) try_steps_of(now, id);
    }
    return trail_.size();
  }

 private:
  using small = std::uint8_t;

  struct acknowledgement {
    small last = 0;
    small redrawn = 0;  // of the follower's directory
  };

  struct node {
    number log = 0, core = 0;
    small applied = 0;
    small redrawn = 0;  // how often it has got a new directory id
    bool has_led = false, is_writer = false, needs_epoch = false;
    bool was_emptied = false;
    std::array<acknowledgement, members> acked{};
    // Of a candidate:
    small unasked = 0;
    small source = members;  // whose log it copies
    std::array<small, 2> padding{};
  };

  struct world {
    std::array<node, members> nodes;
    // Of each write that is promised to last: its record, and the claim with min_followers > 0 that has made it so.
    std::array<number, most_writes> promised{}, promised_under{};
    small candidacies = 0, writes = 0, restarts = 0, changes = 0;
    number lost_disks = 0;
  };

  // A step, for the trace.
  struct move {
    const char* verb = "leads";
    std::size_t by = 0;
    unsigned others = 0;  // a bit for each
  };
  struct visit {
    std::size_t from;
    move by;
    number log;  // of the node that has moved
    small applied;
    phase is;
  };

  static small narrow(std::uint64_t value) { return static_cast<small>(value); }

  world first_world() {
    std::optional<group_rule> rule;
    if (start_.min_followers != 0) rule = group_rule{{start_.min_followers, {}}};
    for (std::size_t id = 0; rule && id < start_.size; ++id) take_seat(rule->now, seat_of(id, 0));
    const number log = all_.append_claim(0, 0, 1, rule, {1, 1}, 0);
    world first;
    for (std::size_t id = 0; id < members; ++id) {
      node& each = first.nodes[id];
      each.core = all_.start({}, id == 0);
      each.log = id < start_.size ? log : 0;
      each.applied = narrow(all_[each.log].at.index);
    }
    take(first.nodes[0], all_.survey(first.nodes[0].core, 0, {summarize(first, 0)}, false).core);
    return first;
  }

  // --- what basic_store and detail::acknowledgements derive from a log

  [[nodiscard]] index_t begun_at(const node& of) const { return all_[all_[of.log].begun].at.index; }
  [[nodiscard]] bool holds(const node& of) const {
    const auto& rule = all_[of.log].latest.rule;
    return rule && (rule->now.min_followers != 0 || (!rule->before.empty() && of.applied < begun_at(of)));
  }
  [[nodiscard]] bool is_confirmed(const node& of) const { return of.applied >= begun_at(of); }

  void apply(node& self, index_t told = 0) const {
    const record& last = all_[self.log];
    told = std::max<index_t>({told, self.applied, last.write != 0 ? begun_at(self) : 0});
    if (last.latest.rule) told = std::max(told, last.latest.rule->acknowledged);
    self.applied = narrow(std::min(told, last.at.index));
    if (!holds(self)) self.applied = narrow(last.at.index);
  }

  // --- what basic_node does around its core

  [[nodiscard]] phase phase_of(const node& of) const { return all_.core(of.core).core.is(); }
  [[nodiscard]] seat seat_of(std::size_t id, small redrawn) const {
    return all_.seat_of(id, directory_of(id, redrawn));
  }
  [[nodiscard]] const summary& seen_as(std::size_t id) const { return all_.summary_of(views_[id]); }

  number summarize(const world& in, std::size_t id) {
    const node& of = in.nodes[id];
    small replicated = of.is_writer && holds(of) ? of.applied : 0;
    for (const acknowledgement& each : of.acked) replicated = std::max(replicated, each.last);
    return all_.summarize(
        {narrow(id), of.log, of.core, of.applied, of.redrawn, holds(of), is_confirmed(of), replicated});
  }

  static void stop_writing(node& self) {
    self.is_writer = self.needs_epoch = false;
    self.acked = {};
  }

  void take(node& self, number core) const {
    self.core = core;
    const phase now = phase_of(self);
    if (now == phase::following || now == phase::waiting) stop_writing(self);
    if (now == phase::leading && !std::exchange(self.is_writer, true))
      self.needs_epoch = holds(self) && all_[self.log].write != 0;
    if (now == phase::fencing || now == phase::fetching) return;
    self.has_led = now != phase::following;
    self.unasked = 0;
    self.source = members;
  }

  // As followers::count_acks(). It drops the acknowledgements that can no longer matter.
  void count_acks(node& self, std::size_t id) const {
    apply(self);
    if (!holds(self)) return;
    std::array<seat, members> seats;
    std::array<stored_copy, members> reached;
    std::size_t count = 0;
    for (std::size_t other = 0; other < members; ++other) {
      const acknowledgement& said = self.acked[other];
      if (other != id && said.last == 0) continue;
      seats[other] = seat_of(other, other == id ? self.redrawn : said.redrawn);
      reached[count++] = {&seats[other], other == id ? all_[self.log].at.index : said.last};
    }
    const index_t stored = all_[self.log].latest.rule->stored_by(std::span(reached).first(count), is_confirmed(self));
    if (stored >= begun_at(self)) apply(self, stored);
    for (acknowledgement& each : self.acked) {
      if (each.last <= self.applied || each.last < begun_at(self)) each = {};
    }
  }

  [[nodiscard]] bool may_follow(const world& now, std::size_t id, std::size_t leader) const {
    const node& self = now.nodes[id];
    const bool follows = seen_as(id).is == phase::following || ((self.unasked >> id & 1U) != 0 && !self.has_led);
    return follows && now.nodes[leader].is_writer && succession::may_follow(seen_as(id), seen_as(leader).latest());
  }

  // --- the steps

  void try_steps_of(const world& now, std::size_t id) {
    const node& self = now.nodes[id];
    const summary& own = seen_as(id);
    const bool has_event = now.candidacies + now.restarts + now.changes + now.lost_disks < within_.events;
    const bool may_stand = has_event && now.candidacies < within_.candidacies;
    if (own.leads() && is_confirmed(self)) {
      if (self.needs_epoch) claim_epoch(now, id, all_[self.log].latest.rule->now, "begins its own epoch");
      if (!self.needs_epoch && now.writes < within_.writes) write(now, id);
      if (has_event && now.changes < within_.changes) try_changes(now, id);
    }
    if (has_event && now.restarts < within_.restarts) try_restarts(now, id);
    if (has_event && now.lost_disks < within_.lost_disks) lose_disk(now, id);
    if (own.is_candidate()) go_on(now, id);
    for (unsigned reached = 0; reached < 1U << members && !own.is_candidate(); ++reached) {
      if ((reached >> id & 1U) != 0) continue;
      if (own.is != phase::comparing && may_stand) survey(now, id, reached, true, may_stand);
      if (own.is_returning()) survey(now, id, reached, false, may_stand);
    }
    for (std::size_t other = 0; other < members; ++other) {
      if ((self.unasked >> other & 1U) != 0) ask(now, id, other);
      if (other == id) continue;
      if (may_follow(now, id, other)) follow(now, id, other);
      if (own.leader.owns_latest && !own.is_candidate()) meet(now, id, other);
    }
  }

  void write(world next, std::size_t id) {
    node& self = next.nodes[id];
    const record& last = all_[self.log];
    if (last.min_followers() != 0 && last.latest.rule->now.seats.size() <= last.min_followers()) return;
    self.log = all_.append_write(self.log, ++next.writes);
    count_acks(self, id);
    add(next, {"writes", id});
  }

  // As plan_change() and change_rule(), for a leader whose claim is confirmed.
  void claim_epoch(world next, std::size_t id, const roster& wanted, const char* verb) {
    node& self = next.nodes[id];
    const record& last = all_[self.log];
    group_rule rule = last.latest.rule ? last.latest.rule->followed_by(wanted, true) : group_rule{wanted};
    if (start_.with == flaw::skips_old_rule) rule.before.clear();
    self.log = all_.append_claim(self.log, id, last.at.epoch + 1, std::move(rule), last.from, self.applied);
    self.needs_epoch = false;
    count_acks(self, id);
    add(next, {verb, id});
  }

  // Each min_followers, with each set of followers that take a seat, and with or without a member that is retired.
  void try_changes(world next, std::size_t id) {
    ++next.changes;
    const record& last = all_[next.nodes[id].log];
    const roster present = last.min_followers() != 0 ? last.latest.rule->now : roster();
    if (present.min_followers != 0) claim_epoch(next, id, {}, "changes the rule");
    unsigned able = 0;
    for (std::size_t other = 0; other < members; ++other) {
      const node& each = next.nodes[other];
      const bool is_new = other != id && !present.has(directory_of(other, each.redrawn));
      if (is_new && may_follow(next, other, id) && all_.has(next.nodes[id].log, each.log)) able |= 1U << other;
    }
    for (unsigned seated = 0; seated <= able; ++seated) {
      if ((seated & ~able) != 0) continue;
      roster wanted = present;
      for (std::size_t other = 0; other < members; ++other) {
        if (other == id || (seated >> other & 1U) != 0) take_seat(wanted, seat_of(other, next.nodes[other].redrawn));
      }
      for (wanted.min_followers = 1; wanted.min_followers < members; ++wanted.min_followers) {
        if (wanted != present) claim_epoch(next, id, wanted, "changes the rule");
        if (seated == 0 && wanted.seats.size() > wanted.min_followers + 1) try_retiring(next, id, wanted);
      }
    }
  }

  void try_retiring(const world& now, std::size_t id, const roster& from) {
    for (const seat& leaving : from.seats) {
      roster rest = from;
      std::erase(rest.seats, leaving);
      if (id_of(leaving.name) != id) claim_epoch(now, id, rest, "retires a member");
    }
  }

  // The file `acknowledged` is not synced. Nor need a leader's later writes be when it ships them; see
  // followers::may_ship_staged().
  void try_restarts(const world& now, std::size_t id) {
    const node& self = now.nodes[id];
    restart(now, id, self.log, self.applied, "restarts");
    restart(now, id, self.log, 0, "restarts without its file `acknowledged`");
    if (!self.is_writer || self.needs_epoch || !holds(self)) return;
    const index_t synced = std::max<index_t>(self.applied, begun_at(self) + 1);
    for (index_t last = synced; last < all_[self.log].at.index; ++last) {
      restart(now, id, all_.prefix(self.log, last), self.applied, "restarts without its last writes");
      restart(now, id, all_.prefix(self.log, last), 0, "restarts without its last writes and `acknowledged`");
    }
  }

  void restart(world next, std::size_t id, number log, small applied, const char* verb) {
    node& self = next.nodes[id];
    const summary& own = seen_as(id);
    ++next.restarts;
    const bool has_promised = own.promised.epoch > own.latest().epoch;
    const bool is_its_turn = has_promised ? own.promised.leader == own.name : own.leader.owns_latest;
    stop_writing(self);
    take(self, all_.start(own.promised, self.has_led && is_its_turn));
    self.log = log;
    self.applied = applied;
    if (log == 0) ++self.redrawn;
    apply(self);
    add(next, {verb, id});
  }

  void lose_disk(world next, std::size_t id) {
    node& self = next.nodes[id];
    ++next.lost_disks;
    self = {.core = all_.start({}, false), .redrawn = self.redrawn, .was_emptied = true};
    if (start_.with != flaw::keeps_directory) ++self.redrawn;
    add(next, {"loses its disk", id});
  }

  // Truncates as basic_node::truncate() does, or copies one record, or hears what is acknowledged.
  // @return whether its log was a prefix of the source's.
  bool copy(const world& now, std::size_t id, std::size_t source) {
    const node &own = now.nodes[id], &theirs = now.nodes[source];
    const number shared = all_.shared(own.log, theirs.log);
    const index_t last = all_[shared].at.index;
    world next = now;
    node& self = next.nodes[id];
    if (shared != own.log) {
      if (succession::truncation_for(seen_as(id), all_[theirs.log].latest, last) == truncation::refused) return false;
      self.log = shared;
      apply(self);
      const move made{"truncates for", id, 1U << source};
      require_no_write_dropped(next, made, own.log, theirs.log);
      add(next, made);
      return false;
    }
    if (std::min<index_t>(theirs.applied, last) > own.applied) {
      apply(self, theirs.applied);
      add(next, {"hears what is acknowledged from", id, 1U << source});
      self = own;
    }
    if (shared != theirs.log) {
      self.log = all_.prefix(theirs.log, last + 1);
      apply(self);
      add(next, {"copies a record of", id, 1U << source});
    }
    return true;
  }

  void follow(const world& now, std::size_t id, std::size_t leader) {
    if (!copy(now, id, leader)) return;
    const node& self = now.nodes[id];
    const index_t last = all_[self.log].at.index;
    if (holds(now.nodes[leader]) ? last <= now.nodes[leader].applied : all_[self.log].write == 0) return;
    world next = now;
    next.nodes[leader].acked[id] = {narrow(last), self.redrawn};
    count_acks(next.nodes[leader], leader);
    add(next, {"gets the acknowledgement of", leader, 1U << id});
  }

  void meet(const world& now, std::size_t id, std::size_t other) {
    const outcome result = all_.meet(now.nodes[id].core, views_[id], views_[other]);
    if (result.next == step::to::stay) return;
    world next = now;
    take(next.nodes[id], result.core);
    add(next, {"meets", id, 1U << other});
  }

  void survey(const world& now, std::size_t id, unsigned reached, bool is_promoted, bool may_stand) {
    numbers views{};
    for (std::size_t other = 0; other < members; ++other) {
      if (other == id || (reached >> other & 1U) != 0) views[other] = views_[other];
    }
    const outcome result = all_.survey(now.nodes[id].core, id, views, is_promoted);
    const bool stands = result.next == step::to::fence;
    if (result.core == now.nodes[id].core || (stands && !may_stand)) return;
    world next = now;
    take(next.nodes[id], result.core);
    if (stands) {
      ++next.candidacies;
      next.nodes[id].unasked = narrow(reached | 1U << id);
    }
    add(next, {is_promoted ? "is promoted, and surveys" : "compares itself with", id, reached});
  }

  void ask(const world& now, std::size_t id, std::size_t other) {
    const outcome result = all_.promise(now.nodes[other].core, views_[other], now.nodes[id].core);
    if (result.next == step::to::stay) return;
    world next = now;
    node &self = next.nodes[id], &asked = next.nodes[other];
    self.unasked &= narrow(~(1U << other));
    stop_writing(asked);
    take(asked, result.core);
    if (other != id) self.core = all_.note_promise(self.core, summarize(next, other));
    add(next, {"gets the promise of", id, 1U << other});
  }

  void go_on(const world& now, std::size_t id) {
    const node& own = now.nodes[id];
    world next = now;
    node& self = next.nodes[id];
    take(self, all_.abandon(own.core));
    add(next, {"gives up", id});
    if ((own.unasked >> id & 1U) != 0) return;
    if (own.source != members) {
      const number wanted = all_.facts_of(all_.core(own.core).promises[own.source]).log;
      if (!all_.has(own.log, wanted)) {
        if (now.nodes[own.source].log == wanted) (void)copy(now, id, own.source);  // otherwise it supplies no longer
        return;
      }
    }
    const outcome result = all_.decide(own.core, views_[id]);
    if (result.next == step::to::refuse) return;
    self = own;
    self.unasked = 0;
    if (result.next == step::to::fetch) {
      self.source = narrow(result.source);
      take(self, result.core);
      return add(next, {"begins to fetch from", id, 1U << result.source});
    }
    self.log = result.claim;
    take(self, result.core);
    count_acks(self, id);
    const move made{"begins its epoch", id};
    require_no_needless_warning(next, made, all_.core(own.core));
    add(next, made);
  }

  // --- the promises

  // A member has applied these writes, and a claim with min_followers > 0 that they follow or precede.
  void note_promised_writes(world& in, const node& of) const {
    number under = 0;
    for (number at = all_.prefix(of.log, of.applied); at != 0; at = all_[at].previous) {
      const record& each = all_[at];
      if (each.min_followers() != 0) under = each.begun;
      if (each.write == 0 || under == 0 || in.promised[each.write - 1U] != 0) continue;
      in.promised[each.write - 1U] = at;
      in.promised_under[each.write - 1U] = under;
    }
  }

  // Whether the latest claim of `log` reports a loss by a promotion after, or beside, that of the claim `under`.
  [[nodiscard]] bool reports_loss(number log, number under) const {
    const epoch_t lossy = all_[log].latest.lossy_epoch(), promoted = all_[under].from.promoted_in;
    if (lossy != promoted) return lossy > promoted;
    return all_[all_.shared(log, under)].at.epoch < promoted;
  }

  void require_promised_writes(const world& in, const move& made) const {
    for (std::size_t write = 0; write < in.writes; ++write) {
      const number under = in.promised_under[write];
      for (const node& each : in.nodes) {
        if (under == 0 || all_.has(each.log, in.promised[write]) || !is_confirmed(each)) continue;
        if (all_[each.log].latest.outranks(all_[under].latest) && !reports_loss(each.log, under))
          fail("a later confirmed epoch lacks an acknowledged write", in, made);
      }
    }
  }

  void require_no_write_dropped(const world& in, const move& made, number before, number source) const {
    for (std::size_t write = 0; write < in.writes; ++write) {
      const number wanted = in.promised[write];
      const bool is_dropped = all_.has(before, wanted) && !all_.has(in.nodes[made.by].log, wanted);
      if (is_dropped && !reports_loss(source, in.promised_under[write]))
        fail("a member has truncated an acknowledged write", in, made);
    }
  }

  void require_no_needless_warning(const world& in, const move& made, const member_core& candidate) const {
    const record& begun = all_[in.nodes[made.by].log];
    if (begun.from.lossy_epoch != begun.at.epoch) return;
    for (std::size_t id = 0; id < members; ++id) {
      for (const number view : {candidate.surveyed[id], candidate.promises[id]}) {
        if (view == 0) continue;
        const facts& of = all_.facts_of(view);
        if (in.nodes[id].was_emptied || (of.log != 0 && all_[of.log].min_followers() == 0)) return;
      }
    }
    if (begun.min_followers() != 0) fail("a promotion reports a loss without a reason", in, made);
  }

  // --- the states, and the way to each

  [[nodiscard]] visit visit_of(const world& in, const move& made) const {
    const node& by = in.nodes[made.by];
    return {expanded_, made, by.log, by.applied, phase_of(by)};
  }

  void add(world next, const move& made) {
    note_promised_writes(next, next.nodes[made.by]);
    if (!seen_.insert(hash_of(next)).second) return;
    require_promised_writes(next, made);
    trail_.push_back(visit_of(next, made));
    open_.push_back(next);
  }

  [[noreturn]] void fail(const char* promise, const world& in, const move& made) const {
    std::string steps = describe(visit_of(in, made));
    for (std::size_t at = expanded_;; at = trail_[at].from) {
      steps.insert(0, describe(trail_[at]));
      if (at == 0) throw std::logic_error(promise + steps);
    }
  }

  // An apostrophe marks each new directory id.
  static std::string describe(const roster& all) {
    std::string text = std::to_string(all.min_followers) + " of ";
    for (const seat& each : all.seats) text += each.name + std::string((each.directory - 1) / members, '\'');
    return text;
  }

  static std::string describe(const record& one) {
    if (one.write != 0) return " w" + std::to_string(one.write);
    std::string text = " [epoch " + std::to_string(one.at.epoch) + " of " + one.latest.leader;
    if (one.latest.rule) {
      text += ", " + describe(one.latest.rule->now);
      for (const roster& each : one.latest.rule->before) text += ", before " + describe(each);
    }
    return text + (one.from.lossy_epoch > 1 ? ", loss in " + std::to_string(one.from.lossy_epoch) + "]" : "]");
  }

  [[nodiscard]] std::string describe(const visit& one) const {
    constexpr std::array phases{"following", "leading", "comparing", "waiting", "fencing", "fetching"};
    std::string text = "\n  " + name_of(one.by.by) + " " + one.by.verb, log;
    for (std::size_t id = 0; id < members; ++id) text += (one.by.others >> id & 1U) != 0 ? " " + name_of(id) : "";
    for (number at = one.log; at != 0; at = all_[at].previous) log.insert(0, describe(all_[at]));
    return text + ": " + phases[static_cast<std::size_t>(one.is)] + ", applied " + std::to_string(one.applied) + "," +
           (log.empty() ? " empty" : log);
  }

  const bounds within_;
  const group start_;
  catalog all_;
  std::unordered_set<std::uint64_t> seen_;
  std::deque<world> open_;
  std::deque<visit> trail_;   // of each state, in the order of open_
  std::size_t expanded_ = 0;  // the state at the front of open_
  numbers views_{};           // its summaries
};

}  // namespace lockstep::shipping::with_rules
