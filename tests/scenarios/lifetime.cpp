// The whole life of a raft::service. Each seed draws some of the manual's procedures, their order, the operator's slips
// and bursts of faults. The clients outlive all of it, and lifetime/checker.hpp judges what they saw.
#include "scenarios.hpp"

#include "lifetime/crowd.hpp"
#include "lifetime/disasters.hpp"
#include "lifetime/members.hpp"
#include "lifetime/mishaps.hpp"
#include "lifetime/releases.hpp"
#include "lifetime/strain.hpp"
#include "lifetime/turnover.hpp"

namespace lockstep::scenarios {
namespace lifetime_scenario {

/// A careful operator takes a disk or a vote only from a healthy group. Faults may strike right afterwards.
enum class begins : std::uint8_t { at_any_time, when_healthy };

struct procedure {
  const char* name;
  void (*perform)(site&);
  begins when;
  bool (*is_possible)(site&);
  std::size_t weight = 1;
};

bool always(site&) { return true; }
bool has_room(site& in) { return in.member_ids.size() < 5; }
bool has_spare_machine(site& in) { return in.member_ids.size() < machine_count - 1; }
bool has_two_members(site& in) { return in.member_ids.size() >= 2; }
bool has_two_voters(site& in) { return in.voter_ids.size() >= 2; }
bool has_three_voters(site& in) { return in.voter_ids.size() >= 3; }
bool is_small(site& in) { return !has_three_voters(in); }
bool has_one_version(site& in) { return in.agreed == in.current.version; }
bool can_upgrade(site& in) { return in.agreed < last_version; }
bool can_roll_back(site& in) { return can_upgrade(in) && has_one_version(in) && has_two_members(in); }
bool can_forget(site& in) { return in.current.oldest < last_version; }
bool was_upgraded(site& in) { return in.agreed != 0; }
bool can_outvote(site& in) { return has_three_voters(in) && has_one_version(in); }
bool has_outsider(site& in) { return !in.forgotten().empty(); }
bool has_survivor(site& in) {
  return !in.those([&in](const machine& it) { return can_survive(in, it); }).empty();
}

constexpr procedure procedures[] = {
    {"add", add_member, begins::at_any_time, has_room},
    {"grow", grow, begins::at_any_time, is_small},
    {"remove", remove_member, begins::when_healthy, has_two_members},
    {"replace", replace_member, begins::when_healthy, has_spare_machine, 3},
    {"new disk", change_disk, begins::when_healthy, has_two_voters, 3},
    {"outsider returns", revive_outsider, begins::at_any_time, has_outsider, 2},
    {"move one", move_one, begins::when_healthy, always},
    {"move all", move_all, begins::when_healthy, always},
    {"transfer", transfer_leadership, begins::at_any_time, has_two_voters, 2},
    {"rolling restart", restart_in_turn, begins::at_any_time, always},
    {"upgrade", upgrade, begins::when_healthy, can_upgrade, 2},
    {"rollback", upgrade_and_roll_back, begins::when_healthy, can_roll_back},
    {"remove old code", remove_old_code, begins::when_healthy, can_forget, 3},
    {"old build", start_old_build, begins::when_healthy, was_upgraded, 2},
    {"snapshots", take_snapshots, begins::when_healthy, always},
    {"backup", back_up, begins::at_any_time, always},
    {"restore", restore, begins::when_healthy, always},
    {"recover", recover, begins::when_healthy, has_survivor},
    {"damage", damage, begins::when_healthy, has_three_voters, 2},
    {"damage and lag", damage_beside_laggard, begins::when_healthy, has_three_voters, 2},
    {"lost tails", lose_tails, begins::when_healthy, has_three_voters, 3},
    {"older copy", start_older_copy, begins::when_healthy, has_three_voters},
    {"divergence", diverge, begins::when_healthy, can_outvote},
    {"idleness", idle, begins::at_any_time, always, 2},
    {"rack outages", lose_racks_in_turn, begins::at_any_time, has_two_members, 2},
    {"burst", begin_burst, begins::at_any_time, always, 2},
    {"measured burst", measure_burst, begins::when_healthy, always, 2},
    {"long record", send_long_record, begins::when_healthy, has_three_voters},
    {"full disks", fill_all_disks, begins::when_healthy, always},
    {"downtime", stop_everything, begins::at_any_time, always},
};

settings draw_settings(sim::simulation& of) {
  sim::random_stream random = of.random("settings");
  settings drawn;
  raft::node_options& node = drawn.node;
  node.checks.stops_without_majority = false;  // as outside the simulator
  drawn.is_on_disk = random.chance(0.3);
  of.tell(drawn.is_on_disk ? "the state is on disk" : "the state is in memory");
  if (of.random("crowd").chance(0.15)) drawn.server.max_clients = crowd::max_clients;
  if (random.chance(0.15)) return drawn;
  node.log = drawn_log_options(of.random("log options"));
  node.log.max_unsynced_bytes = log_options().max_unsynced_bytes;
  if (random.chance(0.6)) node.snapshot_after_bytes = std::uint64_t{1000} << random.below(6);
  if (random.chance(0.6)) node.keep_log_bytes = 0;
  if (random.chance(0.3)) node.max_batch_bytes = 1024;
  if (random.chance(0.5)) node.scrub_pause = 5s;
  if (random.chance(0.5)) node.checks.period = 2s;
  if (random.chance(0.3)) node.core.quiesce_after = 1s;
  if (random.chance(0.2)) node.core.lease_drift = 0.15;
  if (random.chance(0.3)) drawn.member.kept_changes = 2048;
  node.core.heartbeat_interval = 250ms;
  of.tell("segments have " + std::to_string(node.log.segment_bytes) + " bytes, a snapshot follows " +
          std::to_string(node.snapshot_after_bytes) + ", and " + std::to_string(node.keep_log_bytes) + " are kept" +
          (node.core.quiesce_after != 0s ? "; the group may go quiet" : "") +
          (node.core.lease_drift != 0 ? "; lease reads" : ""));
  return drawn;
}

void found(site& in) {
  in.current.is_guarded = in.run.random("build").chance(0.4);
  if (in.current.is_guarded) in.run.tell("the builds declare their oldest version");
  const node_id count = in.random.chance(0.7) ? 3 : in.random.chance(0.7) ? 1 : 5;
  for (node_id id = 1; id <= count; ++id) {
    in.founders[id] = in.at(id).where();
    in.member_ids.insert(id);
  }
  in.voter_ids = in.member_ids;
  for (machine* each : in.members()) {
    each->code = in.current;
    each->founders = in.founders;
    in.start(*each);
    in.dawdle(1s);
  }
  in.await_health();
}

void disturb(site& in) {
  sim::fault_plan_options faults;
  faults.lasts = 6s;
  faults.longest = 4s;
  faults.often = 0.5;
  std::vector<sim::node*> targets;
  for (node_id id = 1; id <= machine_count; ++id) {
    targets.insert(targets.end(), in.member_ids.contains(id) ? 2 : 1, &in.at(id).host);
  }
  in.run.disturb(targets, faults);
  in.check.excuse_delays(in.run.in().elapsed() + faults.lasts + faults.longest);
}

// Single draws meet these sequences only once in thousands of seeds.
void begin_with_rare_sequence(site& in) {
  sim::random_stream random = in.run.random("sequence");
  if (!random.chance(is_small(in) ? 0.3 : 0.08)) return;
  in.run.tell("a rare sequence");
  if (is_small(in)) {
    in.users.may_write = false;
    grow(in);
    lose_tails(in);
  } else if (random.chance(0.5)) {
    in.users.may_write = false;
    in.pass(1s);
    take_snapshots(in);
    lose_tails(in);
  } else {
    take_snapshots(in);
    machine& unaware = *in.members().front();
    in.stop(unaware);
    in.remove(unaware);
    if (is_small(in)) (void)bring_in(in, in.at(machine_count), false);
    in.secure();
    remove_old_code(in);
    in.secure();
    machine& victim = draw_victim(in, in.members());
    victim.kill();
    lose_snapshots(in, victim);
    start_alone(in, victim, nullptr);
  }
}

// A seed keeps to a few procedures, so that they meet often.
void live(site& in) {
  sim::random_stream random = in.run.random("life");
  std::vector<procedure> chosen;
  for (const procedure& each : procedures) chosen.insert(chosen.end(), each.weight, each);
  chosen = shuffled(random, chosen);
  chosen.resize(random.between(4, 12));
  const double fault_chance = random.chance(0.3) ? 0 : random.unit();
  const double silence_chance = random.chance(0.4) ? 0 : random.unit();
  in.carelessness = 0.8 * random.unit();
  for (int draws = 0, done = 0; draws < 40 && done < 8; ++draws) {
    const procedure& next = chosen[random.below(chosen.size())];
    const bool has_faults = random.chance(fault_chance);
    const bool is_silent = random.chance(silence_chance);
    in.random = sim::random_stream(random());  // so that leaving a fault out changes few later choices
    if (!next.is_possible(in)) continue;
    if (next.when == begins::when_healthy) in.secure();
    in.run.tell(next.name + std::string(has_faults ? ", under faults" : "") +
                (in.users.may_write ? "" : ", without writes"));
    in.run.cover(next.name);
    in.is_disturbed = has_faults;
    if (has_faults) disturb(in);
    next.perform(in);
    if (next.perform != idle) in.users.may_write = !is_silent;
    in.dawdle(is_silent ? 10s : 3s);
    ++done;
  }
}

void end_with_turnover(site& in) {
  if (!in.run.random("turnover").chance(0.1) || !turnover::is_possible(in)) return;
  in.run.tell("replace all");
  in.run.cover("replace all");
  const auto all = std::make_shared<turnover>(in);
  in.run.keep(all);
  all->perform();
}

void end_with_crowd(site& in) {
  if (in.with.server.max_clients == 0) return;
  in.run.tell("crowd");
  in.run.cover("crowd");
  crowd::perform(in);
}

void require_service(site& in) {
  in.run.tell("the end");
  in.users.may_write = true;
  in.secure();
  await_burst(in);
  const checker::moment healed = in.check.now();
  in.insist("the group is healthy", [&] { return in.users.not_beyond(healed); });
  (void)in.audit();
  in.await_health();
  in.check.finish();
}

void run(sim::simulation& of) {
  const auto in = std::make_shared<site>(of, draw_settings(of));
  of.keep(in);
  draw_lasting_strain(*in);
  found(*in);
  begin_with_rare_sequence(*in);
  live(*in);
  end_with_crowd(*in);
  end_with_turnover(*in);
  require_service(*in);
}

}  // namespace lifetime_scenario

sim::scenario lifetime() {
  return {"lifetime", "a service through every procedure of the manual, whose clients see one history",
          &lifetime_scenario::run};
}

}  // namespace lockstep::scenarios
