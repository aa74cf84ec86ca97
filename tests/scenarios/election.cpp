// Electors with their meshes, and in some clusters nodes that join and leave, through every fault.
#include "scenarios.hpp"

#include "../support/sim_member.hpp"

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

namespace lockstep::scenarios {
namespace election_scenario {

using namespace election;
using lockstep::test::member_options;
using lockstep::test::sim_member;

constexpr const char* cluster_name = "election";

std::string node_name(node_id id) { return "node " + std::to_string(id); }
address address_of(node_id id) { return {"n" + std::to_string(id), sim_member::port}; }

// The scenario's view of a node, across restarts.
struct machine {
  sim_member* process = nullptr;                // while it takes part
  epoch_t announced = 0;                        // the highest epoch in its messages
  std::map<epoch_t, node_id> agreed;            // the leader that it agreed to, by epoch
  std::map<epoch_t, std::set<node_id>> backed;  // the nodes that agreed to it, by epoch
  std::map<node_id, duration> confirms;         // when the others have last confirmed that it leads
  std::optional<duration> paused;               // since when
  duration resumed{0};                          // the end of its last pause
  duration long_pause_end{0};                   // the end of its last pause that was long enough to notice
  bool has_led = false;
  bool gone = false;       // it has left for good
  epoch_t list_epoch = 0;  // of this incarnation's member list
};

// The scenario's model of the cluster, and its invariants.
struct known {
  explicit known(sim::simulation& of) : run(of) {}

  sim::simulation& run;
  core_options core;
  detector_options detector;
  std::vector<address> seeds;  // none: the members are given
  std::deque<machine> machines;
  std::set<epoch_t> led;  // with the gate
  bool with_gate = true;
  bool leaves = false;  // nodes sometimes leave and rejoin
  std::map<node_id, std::uint64_t> priorities;

  [[nodiscard]] std::size_t size() const noexcept { return machines.size(); }
  [[nodiscard]] machine& at(node_id id) { return machines[id - 1]; }
  [[nodiscard]] sim::node& node(node_id id) const { return *run.in().nodes()[id - 1]; }
  [[nodiscard]] duration now() const { return run.in().elapsed(); }

  // --- events of the nodes

  void sent(const message& of) {
    machine& from = at(of.from);
    from.announced = std::max(from.announced, of.epoch);
    const bool claims = of.type == message_type::claim;
    if (!claims && (of.type != message_type::consent || !of.granted)) return;
    const node_id leader = claims ? of.from : of.to;
    const node_id agreed = from.agreed.try_emplace(of.epoch, leader).first->second;
    sim::simulation::require(agreed == leader,
                             node_name(of.from) + " has agreed to two leaders of epoch " + std::to_string(of.epoch));
  }
  void received(node_id by, const message& of) {
    if (of.type == message_type::heartbeat_reply && of.leader == by) at(by).confirms[of.from] = now();
    if (of.type == message_type::consent && of.granted) at(by).backed[of.epoch].insert(of.from);
  }
  void note(node_id by, std::string text) const {
    sim::timeline_entry entry;
    entry.kind = "note";
    entry.text = node_name(by) + " " + std::move(text);
    run.in().note(std::move(entry));
  }
  void happened(node_id at_node, const event& of) {
    if (of.is != event::what::became_leader) return;
    at(at_node).has_led = true;
    note(at_node, "leads epoch " + std::to_string(of.epoch));
    for (node_id id = 1; id <= size(); ++id) at(at_node).confirms[id] = now();
    if (!with_gate) return;
    sim::simulation::require(led.insert(of.epoch).second, "epoch " + std::to_string(of.epoch) + " is led twice");
    const bool by_majority = at(at_node).backed[of.epoch].size() + 1 > size() / 2;
    sim::simulation::require(by_majority, node_name(at_node) + " leads, and a majority has not agreed to it");
  }
  // A node must not count its own pause as a peer's silence.
  void suspected(node_id by, const suspicion& why) {
    const duration since = now() - at(by).long_pause_end;
    sim::simulation::require(why.silence <= since / 10 * 11 + 50ms,
                             node_name(by) + " counts its own pause against another node: " + describe(why));
  }

  // --- safety

  void keep_looking() {
    for (node_id id = 1; id <= size(); ++id) look_at(id);
    if (with_gate) require_one_leader();
    run.in().at(now() + 5ms, [this] { keep_looking(); });
  }
  // A paused node counts too: its job may be the first to run when it resumes.
  void require_one_leader() {
    const auto leads = [](const machine& each) { return each.process && each.process->elector->leads(); };
    sim::simulation::require(std::count_if(machines.begin(), machines.end(), leads) <= 1, "two nodes lead at once");
  }
  void look_at(node_id id) {
    machine& seen = at(id);
    if (!node(id).paused()) {
      if (seen.paused) seen.resumed = now();
      seen.paused.reset();
    } else if (!seen.paused) {
      seen.paused = now();
    } else if (now() - *seen.paused > detector.pause_tolerance + core.heartbeat_interval) {
      seen.long_pause_end = now();
    }
    if (!seen.process || node(id).paused()) return;
    const auto& elector = *seen.process->elector;
    const std::string broken = elector.core().broken_rule();
    sim::simulation::require(broken.empty(), node_name(id) + ": " + broken);
    sim::simulation::require(elector.core().epoch() >= seen.announced, node_name(id) + " has forgotten an epoch");
    sim::simulation::require(!elector.leads() || elector.core().role() == role::leader,
                             node_name(id) + " knows of its successor, and still leads");
    if (with_gate && elector.now().role == role::leader) leads_with_majority(id);
    if (seen.process->membership) look_at_list(id, *seen.process->membership);
  }
  // The limit allows for a clock that is 5 % slow, and for a node that has just resumed.
  void leads_with_majority(node_id id) {
    const duration limit = core.election_timeout / 10 * 11 + 100ms;
    if (now() - at(id).resumed < 100ms) return;
    std::size_t heard = 1;
    for (const auto& [other, when] : at(id).confirms) heard += other != id && now() - when < limit ? 1 : 0;
    sim::simulation::require(heard > size() / 2, node_name(id) + " leads and hears no majority");
  }
  void look_at_list(node_id id, const membership::basic_node<sim::env>& of) {
    const std::string broken = of.core().broken_rule();
    sim::simulation::require(broken.empty(), node_name(id) + ": " + broken);
    for (const membership::member& each : of.members()) {
      sim::simulation::require(each.where == address_of(each.id), node_name(id) + " has another node's address");
    }
    const epoch_t before = std::exchange(at(id).list_epoch, of.core().list_epoch());
    sim::simulation::require(before <= at(id).list_epoch, node_name(id) + " has gone back to an older list");
  }

  // --- liveness

  [[nodiscard]] std::string describe_lists() {
    std::string text;
    for (node_id id = 1; id <= size(); ++id) {
      const sim_member* const process = at(id).process;
      if (!process || !process->membership) continue;
      const membership::core& core = process->membership->core();
      text += "; " + node_name(id) + (core.state() == membership::state::joined ? " joined" : " not joined") +
              ", leader " + std::to_string(core.leader()) + " of epoch " + std::to_string(core.epoch()) + ", list " +
              std::to_string(core.list_epoch()) + ":";
      for (const membership::member& each : core.members()) text += " " + std::to_string(each.id);
    }
    return text;
  }
  /// Returns why `group` has not settled on one leader and one member list, or "" if it has.
  std::string lacking(const std::set<node_id>& group) {
    leadership first;
    std::vector<membership::member> members;
    for (const node_id id : group) {
      const sim_member* const process = at(id).process;
      if (!process) return node_name(id) + " is down";
      const leadership& knows = process->elector->now();
      if (knows.leader == 0) return node_name(id) + " knows no leader";
      if (!group.contains(knows.leader)) return node_name(id) + " follows a node that is gone";
      if (first.leader == 0) first = knows;
      if (knows.leader != first.leader || knows.epoch != first.epoch) return node_name(id) + " follows another leader";
      if (!process->membership) continue;
      if (process->membership->state() != membership::state::joined) return node_name(id) + " has not joined";
      if (members.empty()) members = process->membership->members();
      if (process->membership->members() != members) return node_name(id) + " has another list";
      for (const node_id other : group) {
        if (!process->membership->core().find(other)) return node_name(id) + " misses " + node_name(other);
      }
      for (node_id other = 1; other <= size(); ++other) {
        if (at(other).gone && process->membership->core().find(other)) return node_name(other) + " is still a member";
      }
    }
    return at(first.leader).process->elector->leads() ? "" : node_name(first.leader) + " does not lead";
  }
  leadership settle(const std::set<node_id>& group, const std::string& when) {
    std::string missing;
    const auto is_settled = [&] { return (missing = lacking(group)).empty(); };
    const bool settled = run.in().run_until(is_settled, 60s);
    sim::simulation::require(settled, "60 s " + when + ": " + missing + describe_lists());
    return at(*group.begin()).process->elector->now();
  }
  void stays_settled(const std::set<node_id>& group, const std::string& when) {
    (void)settle(group, when);
    run.in().run_for(10s);  // for messages in flight and connections that break late
    const leadership before = settle(group, when);
    run.in().run_for(core.election_timeout * 4);
    const leadership after = settle(group, when);
    sim::simulation::require(before.leader == after.leader && before.epoch == after.epoch,
                             "the leader changes without a reason " + when);
  }
  [[nodiscard]] std::set<node_id> all() const {
    std::set<node_id> ids;
    for (node_id id = 1; id <= size(); ++id) ids.insert(id);
    return ids;
  }
};

awaitable<void> live(sim::env& on, known& in, node_id id) {
  machine& here = in.at(id);
  here.list_epoch = 0;
  while (here.gone) co_await sleep_for(on, 1h);
  member_options options;
  options.mesh.cluster = cluster_name;
  options.mesh.id = id;
  options.elector.core = in.core;
  if (in.priorities.contains(id)) options.elector.core.priority = in.priorities.at(id);
  options.elector.detector = in.detector;
  options.elector.directory = "/election";
  options.elector.on_sent = [&in](const message& of) { in.sent(of); };
  options.elector.on_received = [&in, id](const message& of) { in.received(id, of); };
  options.elector.on_event = [&in, id](const event& of, const std::string&) { in.happened(id, of); };
  options.elector.on_suspicion = [&in, id](node_id, const suspicion& why) { in.suspected(id, why); };
  if (in.seeds.empty()) {
    for (const node_id each : in.all()) {
      options.members[each] = address_of(each);
      options.elector.members.insert(each);
    }
  } else {
    options.membership.emplace();
    options.membership->where = address_of(id);
    options.membership->seeds = in.seeds;
    options.membership->on_members = [&in, id](const std::vector<membership::member>& known) {
      std::string text = "knows";
      for (const membership::member& each : known) text += " " + std::to_string(each.id);
      in.note(id, std::move(text));
    };
  }
  co_await sim_member::live(on, std::move(options), here.process);
}

// A node may stop on a disk error, but not on a rejection or a protocol violation.
void may_end(sim::node& ended) {
  if (!ended.failure()) return;
  try {
    std::rethrow_exception(ended.failure());
  } catch (const system_error& error) {
    const bool is_ours = error.code().category() == lockstep_category();
    sim::simulation::require(!is_ours || error.code() == errc::log_failed, ended.name + " has ended: " + error.what());
  }
}

void draw_options(known& in, sim::random_stream random) {
  in.machines.resize(std::array<std::size_t, 5>{3, 3, 4, 5, 2}[random.below(5)]);
  in.with_gate = random.chance(0.5);
  in.core.majority_gate = in.with_gate;
  in.core.election_timeout = std::chrono::milliseconds(400 + random.below(1600));
  in.core.answer_timeout = in.core.election_timeout / 4;
  in.core.heartbeat_interval = in.core.election_timeout / 10;
  in.detector.pause_tolerance = in.core.heartbeat_interval * 2;
  if (random.chance(0.5)) {
    in.detector.by = phi_accrual_policy();
  } else if (!in.with_gate) {
    in.detector.by = timeout_policy{in.core.election_timeout};
  }
  for (const node_id id : in.all()) {
    if (random.chance(0.2)) in.priorities[id] = random.below(4);
  }
  if (in.with_gate || random.chance(0.2)) return;
  in.seeds = {address_of(1), address_of(2)};
}

awaitable<void> leave(membership::basic_node<sim::env>& goes) { co_await goes.leave(); }

// Now and then a node leaves, is started again, and joins.
void keep_leaving(known& in, sim::random_stream random) {
  if (!in.leaves) return;
  const auto leaver = 1 + random.below(in.size());
  sim_member* const process = in.at(leaver).process;
  if (process && !in.node(leaver).paused()) {
    asio::co_spawn(process->env.get_executor(), leave(*process->membership), asio::detached);
  }
  const auto next = in.now() + std::chrono::milliseconds(1000 + random.below(9000));
  in.run.in().at(next, [&in, random] { keep_leaving(in, random); });
}

std::vector<sim::node*> draw_majority(known& in, sim::random_stream& random, std::set<node_id>& survivors) {
  survivors = in.all();
  while (survivors.size() - 1 > in.size() / 2 && random.chance(0.6)) survivors.erase(1 + random.below(in.size()));
  std::vector<sim::node*> chosen;
  for (const node_id id : survivors) chosen.push_back(&in.node(id));
  return chosen;
}

// If only the leader fails, the highest remaining node takes over. The old leader follows it after its restart.
void leader_fails(known& in) {
  const node_id before = in.settle(in.all(), "after all faults").leader;
  std::map<node_id, std::set<node_id>> suspected_by;
  for (const node_id id : in.all()) {
    for (const auto& peer : in.at(id).process->elector->status().peers) {
      if (!peer.reachable && in.at(peer.id).has_led) suspected_by[id].insert(peer.id);
    }
  }
  in.node(before).crash();
  std::set<node_id> others = in.all();
  others.erase(before);
  if (in.with_gate && others.size() <= in.size() / 2) return in.node(before).start();
  const leadership after = in.settle(others, "after the leader's end");
  const auto rank = [&](node_id id) { return std::pair(in.priorities.contains(id) ? in.priorities.at(id) : id, id); };
  for (const node_id id : others) {
    if (suspected_by[after.leader].contains(id)) continue;  // see docs/block-internals.md
    sim::simulation::require(rank(id) <= rank(after.leader), node_name(id) + " is higher and does not lead");
  }
  in.node(before).start();
  const leadership then = in.settle(in.all(), "after the old leader's return");
  sim::simulation::require(then.leader == after.leader && then.epoch == after.epoch,
                           node_name(before) + " came back and displaced the leader");
}

// A paused leader learns of its successor while its disk is stalled.
void leader_is_paused(known& in) {
  const node_id before = in.settle(in.all(), "after all have met").leader;
  std::set<node_id> others = in.all();
  others.erase(before);
  if (others.size() <= in.size() / 2) return;
  in.node(before).pause();
  (void)in.settle(others, "after the leader was paused");
  in.node(before).disk_time.stalled_until = in.now() + in.core.election_timeout * 3;
  in.node(before).resume();
  in.run.in().run_for(in.core.election_timeout * 3);
  (void)in.settle(in.all(), "after the leader's disk stalled");
}

enum class paths_are { blocked, open };

// Blocks or unblocks all paths between two groups.
void set_paths(known& in, const std::set<node_id>& one, const std::set<node_id>& other, paths_are state) {
  sim::network& net = in.run.in().net();
  for (const node_id a : one) {
    for (const node_id b : other) {
      for (const auto& [from, to] : {std::pair(a, b), std::pair(b, a)}) {
        if (state == paths_are::blocked)
          net.block(in.node(from), in.node(to));
        else
          net.unblock(in.node(from), in.node(to));
      }
    }
  }
}

// The leader's majority shrinks to a bare one, whose replies may be slow. Then those nodes lose it too, and may
// restart.
void leader_loses_its_backers(known& in, sim::random_stream& random) {
  const node_id before = in.settle(in.all(), "before the leader was cut off").leader;
  std::set<node_id> others = in.all();
  others.erase(before);
  if (others.size() <= in.size() / 2) return;
  const std::set<node_id> backers(others.begin(), std::next(others.begin(), static_cast<int>(in.size() / 2)));
  const auto part_of_timeout = [&] { return in.core.election_timeout / 100 * static_cast<int>(random.below(100)); };
  set_paths(in, {before}, others, paths_are::blocked);
  set_paths(in, {before}, backers, paths_are::open);
  in.run.in().run_for(in.core.election_timeout * 2 + part_of_timeout());
  if (random.chance(0.5)) {
    for (const node_id id : backers) in.run.in().net().block(in.node(id), in.node(before));
    in.run.in().run_for(in.core.heartbeat_interval);
    set_paths(in, {before}, backers, paths_are::blocked);
    in.run.in().run_for(part_of_timeout());
    for (const node_id id : backers) in.run.in().net().unblock(in.node(id), in.node(before));
  } else {
    set_paths(in, {before}, backers, paths_are::blocked);
    for (const node_id id : backers) in.node(id).crash();
    for (const node_id id : backers) in.node(id).start();
  }
  (void)in.settle(others, "after the leader was cut off");
  set_paths(in, {before}, others, paths_are::open);
  (void)in.settle(in.all(), "after the leader's return");
}

// Without the gate, both sides of a partition elect a leader of the same epoch. One must yield when they meet.
void two_sides_meet(known& in) {
  const node_id before = in.settle(in.all(), "before the partition").leader;
  in.node(before).crash();
  std::set<node_id> others = in.all();
  others.erase(before);
  if (others.size() < 2) return in.node(before).start();
  const std::set<node_id> one{*others.begin()}, rest(std::next(others.begin()), others.end());
  set_paths(in, one, rest, paths_are::blocked);
  (void)in.settle(one, "alone");
  (void)in.settle(rest, "without the others");
  set_paths(in, one, rest, paths_are::open);
  (void)in.settle(others, "after two sides have met");
  in.node(before).start();
  (void)in.settle(in.all(), "after the partition");
}

// Restarted nodes know only the seeds. Each side has one seed and at least one node that joins it.
void two_clusters_meet(known& in) {
  if (in.size() < 4) return;
  std::array<std::set<node_id>, 2> sides;
  for (const node_id id : in.all()) {
    sides[id % 2].insert(id);
    in.node(id).crash();
  }
  set_paths(in, sides[0], sides[1], paths_are::blocked);
  for (const node_id id : in.all()) in.node(id).start();
  for (const std::set<node_id>& side : sides) (void)in.settle(side, "apart from the others");
  set_paths(in, sides[0], sides[1], paths_are::open);
  (void)in.settle(in.all(), "after two clusters have met");
}

void one_leaves_for_good(known& in, sim::random_stream& random) {
  const node_id leaver = 1 + random.below(in.size());
  sim_member& process = *in.at(leaver).process;
  in.at(leaver).gone = true;
  asio::co_spawn(process.env.get_executor(), leave(*process.membership), asio::detached);
  std::set<node_id> others = in.all();
  others.erase(leaver);
  (void)in.settle(others, "after a member has left");
}

void run(sim::simulation& of) {
  const auto in_owner = std::make_shared<known>(of);
  known& in = *in_owner;
  of.keep(in_owner);
  draw_options(in, of.random("cluster"));
  of.on_end = &may_end;
  sim::random_stream random = of.random("course");
  for (const node_id id : in.all()) {
    of.add("n" + std::to_string(id), [&in, id](sim::env& on) { return live(on, in, id); });
  }
  in.keep_looking();
  sim::fault_plan_options faults;
  faults.lasts = 30s;
  in.leaves = !in.seeds.empty() && random.chance(0.5);
  if (in.leaves) of.in().at(5s, [&in, dice = of.random("leaving")] { keep_leaving(in, dice); });
  of.chaos(faults);
  if (in.with_gate) {
    std::set<node_id> survivors;
    of.calm(draw_majority(in, random, survivors));
    (void)in.settle(survivors, "after the faults, of a majority");
  }
  if (std::exchange(in.leaves, false)) of.in().run_for(5s);  // lets a leaving node finish and restart
  of.calm();
  in.stays_settled(in.all(), "after all faults");
  leader_fails(in);
  if (in.with_gate) leader_is_paused(in);
  if (in.with_gate) leader_loses_its_backers(in, random);
  if (!in.with_gate && in.seeds.empty()) two_sides_meet(in);
  if (!in.seeds.empty()) two_clusters_meet(in);
  if (!in.seeds.empty()) one_leaves_for_good(in, random);
}

}  // namespace election_scenario

sim::scenario elections() {
  return {"election", "electors over their meshes, and nodes that join and leave, through every fault",
          &election_scenario::run};
}

}  // namespace lockstep::scenarios
