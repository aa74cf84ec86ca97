// The whole life of a typed service, under each engine. Each seed draws the group, some of the manual's procedures,
// their order, the operator's slips, and faults. The clients outlive all of it. lifetime/checker.hpp judges what they
// saw, and lifetime/promises.hpp what the disks hold.
#include "scenarios.hpp"

#include "lifetime/crowd.hpp"
#include "lifetime/disasters.hpp"
#include "lifetime/members.hpp"
#include "lifetime/mishaps.hpp"
#include "lifetime/releases.hpp"
#include "lifetime/rules.hpp"
#include "lifetime/sequences.hpp"
#include "lifetime/strain.hpp"
#include "lifetime/turnover.hpp"

namespace lockstep::scenarios {
namespace lifetime_scenario {

/// What the operator waits for first. Faults may strike right afterwards.
enum class begins : std::uint8_t {
  at_any_time,
  with_margin,   ///< the group can afford to lose a disk; members may be down or lag
  when_healthy,  ///< the manual asks for that, or the procedure measures an undisturbed group
};

/// A set of engines.
enum under : std::uint8_t {
  raft_only = 1,
  sequencer_only = 2,
  shipping_only = 4,
  fixed = 6,
  transfers = 5,
  each_engine = 7
};

struct procedure {
  const char* name;
  std::function<void(site&)> perform;
  under engines;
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
bool has_certificates(site& in) { return in.at(1).host.certificate_has_expired.has_value(); }
bool has_outsider(site& in) { return !in.forgotten().empty(); }
bool has_survivor(site& in) {
  return !in.those([&in](const machine& it) { return can_survive(in, it); }).empty();
}
bool has_only_voters(site& in) { return in.member_ids == in.voter_ids; }
bool can_stall(site& in) { return in.with.node.log.sync_where != sync_on::caller; }
bool can_copy(site& in) {
  return in.kind == engine::shipping ? has_two_voters(in) : has_three_voters(in) && in.deciders() > 1;
}
bool has_guarantees(site& in) { return has_three_voters(in) && !in.acknowledges_alone() && in.wanted.majority_gate; }
bool can_edit_list(site& in) {
  return in.kind == engine::sequencer || has_room(in) || in.member_ids.size() > in.wanted.min_followers + 1;
}
bool can_differ(site& in) { return in.kind == engine::shipping ? has_two_voters(in) : has_guarantees(in); }

void suffer_faults(site& in) { life::suffer_faults(in, {}); }
void leave_behind(site& in) { life::hold_back(in, 2s + up_to(in.random, 20s)); }

std::vector<procedure> procedures() {
  using enum begins;
  return {
      {"faults", suffer_faults, each_engine, at_any_time, always, 2},
      {"laggards", leave_behind, each_engine, at_any_time, has_two_voters, 2},
      {"failover", life::fail_over, each_engine, at_any_time, has_two_voters, 6},
      {"transfer", life::move_lead, transfers, at_any_time, has_two_voters, 2},
      {"rolling restart", life::restart_in_turn, each_engine, at_any_time, always},
      {"rack outages", life::lose_racks_in_turn, each_engine, at_any_time, has_two_members, 2},
      {"downtime", life::stop_everything, each_engine, at_any_time, always},
      {"ended sessions", life::cut_client_off, each_engine, at_any_time, always},
      {"skipped time", skip_a_day, each_engine, at_any_time, always},
      {"idleness", idle, each_engine, at_any_time, always, 2},

      {"upgrade", upgrade, each_engine, when_healthy, can_upgrade, 2},
      {"rollback", upgrade_and_roll_back, each_engine, when_healthy, can_roll_back},
      {"remove old code", remove_old_code, each_engine, when_healthy, can_forget, 2},
      {"old build", start_old_build, each_engine, with_margin, was_upgraded, 2},
      {"snapshots", take_snapshots, each_engine, at_any_time, always},
      {"older copy", start_older_copy, each_engine, when_healthy, can_copy, 2},
      {"foreign disk", swap_disks, each_engine, when_healthy, has_two_members},
      {"stalled disk", stall_disk, each_engine, when_healthy, can_stall},
      {"certificate", expire_certificate, each_engine, when_healthy, has_certificates},
      {"divergence", diverge, each_engine, when_healthy, can_outvote},
      {"burst", begin_burst, each_engine, at_any_time, always, 2},
      {"measured burst", measure_burst, each_engine, when_healthy, always, 2},
      {"long record", send_long_record, each_engine, when_healthy, has_three_voters},
      {"full disks", fill_all_disks, each_engine, when_healthy, always},
      {"backup", back_up, each_engine, at_any_time, always},
      {"restore on each", restore_on_each_voter, each_engine, when_healthy, has_only_voters, 2},

      {"add", add_member, raft_only, at_any_time, has_room},
      {"grow", grow, raft_only, at_any_time, is_small},
      {"remove", remove_member, raft_only, with_margin, has_two_members},
      {"replace", replace_member, raft_only, with_margin, has_spare_machine, 3},
      {"new disk", change_disk, raft_only, with_margin, has_two_voters, 3},
      {"outsider returns", revive_outsider, raft_only, at_any_time, has_outsider, 2},
      {"move one", move_one, raft_only, when_healthy, always},
      {"move all", move_all, raft_only, when_healthy, always},
      {"restore", restore, raft_only, with_margin, always},
      {"recover", recover, raft_only, when_healthy, has_survivor},
      {"damage", damage, raft_only, when_healthy, has_three_voters, 3},
      {"damage and lag", damage_beside_laggard, raft_only, when_healthy, has_three_voters, 2},
      {"damage after power loss", damage_record, raft_only, when_healthy, has_three_voters, 2},
      {"lost tails", lose_tails, raft_only, when_healthy, has_three_voters, 3},

      {"emptied disk", empty_disk, fixed, with_margin, has_two_voters, 4},
      {"lost part", lose_part_and_start, fixed, when_healthy, always, 3},
      {"damaged record", damage_record, fixed, when_healthy, can_copy, 2},
      {"damage", damage_while_running, fixed, when_healthy, can_copy, 2},
      {"move all", move_fixed_members, fixed, when_healthy, always},
      {"restore all", restore_all_copies, fixed, when_healthy, always},
      {"edit options", edit_rule, fixed, at_any_time, always, 3},
      {"edit list", edit_list, fixed, at_any_time, can_edit_list, 2},
      {"other options", start_with_other_rule, fixed, when_healthy, can_differ, 2},
      {"lost majority", lose_majority, sequencer_only, with_margin, has_guarantees, 2},
      {"older majority", roll_back_majority, sequencer_only, when_healthy, has_guarantees},
      {"isolated leader", isolate_leader, sequencer_only, when_healthy, has_three_voters},
      {"hasty promotions", promote_hastily, shipping_only, at_any_time, has_two_voters, 4},
      {"dead successor", lose_successor, shipping_only, with_margin, has_two_voters, 3},
  };
}

settings draw_settings(sim::simulation& of, engine kind) {
  sim::random_stream random = of.random("settings");
  settings drawn;
  drawn.kind = kind;
  raft::node_options& node = drawn.node;
  node.checks.stops_without_majority = false;  // as outside the simulator
  drawn.is_on_disk = random.chance(0.3) && kind == engine::raft;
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
  if (random.chance(0.2)) drawn.snapshot_time = up_to(random, 1500ms);
  // Each record is then a file, and the checker lists them all at each commit.
  if (kind == engine::shipping && node.log.segment_bytes <= log_format::segment_header_bytes) {
    node.snapshot_after_bytes = std::min<std::uint64_t>(node.snapshot_after_bytes, 64'000);
    node.keep_log_bytes = std::min<std::uint64_t>(node.keep_log_bytes, 64'000);
  }
  drawn.snapshots.snapshot_after_bytes = node.snapshot_after_bytes;
  drawn.snapshots.keep_log_bytes = std::max<std::uint64_t>(node.keep_log_bytes, 1);
  drawn.snapshots.piece_bytes = std::size_t{256} << random.below(8);
  drawn.checkpoint_after = random.below(200);
  of.tell("segments have " + std::to_string(node.log.segment_bytes) + " bytes, a snapshot follows " +
          std::to_string(node.snapshot_after_bytes) + ", and " + std::to_string(node.keep_log_bytes) + " are kept" +
          (node.core.quiesce_after != 0s ? "; the group may go quiet" : "") +
          (node.core.lease_drift != 0 ? "; lease reads" : ""));
  return drawn;
}

void found(site& in) {
  in.current.is_guarded = in.run.random("build").chance(0.4);
  if (in.current.is_guarded) in.run.tell("the builds declare their oldest version");
  if (in.run.random("certificates").chance(0.5)) {
    for (node_id id = 1; id <= machine_count; ++id) in.at(id).host.certificate_has_expired = false;
  }
  const node_id count = in.random.chance(0.55) ? 3 : in.random.between(1, 5);
  for (node_id id = 1; id <= count; ++id) in.member_ids.insert(id);
  in.voter_ids = in.member_ids;
  in.founders = addresses_of(in, in.member_ids);
  in.wanted = draw_rule(in);
  const bool have_bad_clocks = in.random.chance(0.5);
  for (machine* each : in.members()) {
    if (have_bad_clocks) each->host.clock = {up_to(in.random, 2h) - 1h, in.random.chance(0.5) ? 50'000 : -50'000};
    each->code = in.current;
    each->listed = in.founders;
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
  if (in.random.chance(0.3)) targets.clear();  // only ambushes
  in.disturb(targets, faults);
}

/// A second failure, while a member is catching up or a new leader settles in.
void strike_again(site& in) {
  const bool has_new_leader = !in.known.reigns.empty() && in.known.reigns.back().began_at + 8s > in.now();
  if (!has_two_voters(in) || !in.random.chance(in.has_lost_disk ? 0.5 : has_new_leader ? 0.2 : 0)) return;
  in.run.tell("failover, at once");
  life::fail_over(in);
}

// A seed keeps to a few procedures, so that they meet often.
void live(site& in) {
  sim::random_stream random = in.run.random("life");
  std::vector<procedure> chosen;
  for (const procedure& each : procedures()) {
    if ((each.engines & (1U << static_cast<unsigned>(in.kind))) == 0) continue;
    chosen.insert(chosen.end(), each.weight, each);
  }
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
    if (next.when == begins::with_margin) in.await_margin();
    if (next.when == begins::when_healthy) in.secure();
    in.run.tell(next.name + std::string(has_faults ? ", under faults" : "") +
                (in.users.may_write ? "" : ", without writes"));
    in.run.cover(next.name);
    in.is_disturbed = has_faults;
    if (has_faults) disturb(in);
    next.perform(in);
    strike_again(in);
    if (std::string_view(next.name) != "idleness") in.users.may_write = !is_silent;
    in.dawdle(is_silent ? 10s : 3s);
    ++done;
  }
}

void end_with_turnover(site& in) {
  if (in.kind != engine::raft || !in.run.random("turnover").chance(0.1) || !turnover::is_possible(in)) return;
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

template <engine Kind>
void run(sim::simulation& of) {
  const auto in = std::make_shared<site>(of, draw_settings(of, Kind));
  of.keep(in);
  announce_rules(of, Kind);
  draw_lasting_strain(*in);
  found(*in);
  begin_with_rare_sequence(*in);
  live(*in);
  end_with_crowd(*in);
  end_with_turnover(*in);
  require_service(*in);
}

}  // namespace lifetime_scenario

using lifetime_scenario::engine;

sim::scenario lifetime() {
  return {"lifetime", "a service under Raft through every procedure of the manual, whose clients see one history",
          &lifetime_scenario::run<engine::raft>};
}
sim::scenario sequencer_lifetime() {
  return {"lifetime_sequencer", "the same under the sequencer", &lifetime_scenario::run<engine::sequencer>};
}
sim::scenario shipping_lifetime() {
  return {"lifetime_shipping", "the same under a leader with followers", &lifetime_scenario::run<engine::shipping>};
}

}  // namespace lockstep::scenarios
