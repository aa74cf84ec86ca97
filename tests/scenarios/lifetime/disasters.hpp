// The procedures of `lifetime` that found the group anew: from a backup or a survivor. See docs/raft-operations.md.
#pragma once

#include "members.hpp"
#include "mishaps.hpp"

#include "lockstep/raft/recover.hpp"

namespace lockstep::scenarios::lifetime_scenario {

inline constexpr const char* backup_directory = "/backup";

template <class Result>
awaitable<void> without_result(awaitable<Result> call) {
  (void)co_await std::move(call);
}

/// Slows the links to the operator down, and cuts each within a second.
inline void cut_console(site& in) {
  sim::world& world = in.run.in();
  for (machine* each : in.members()) {
    world.net().limit_bandwidth(each->host, in.console.host, 10'000);
    world.at(world.elapsed() + up_to(in.random, 1s), [&in, &world, each] {
      (void)world.net().reset(each->host, in.console.host);
      world.net().limit_bandwidth(each->host, in.console.host, 0);
    });
  }
}

inline void back_up(site& in) {
  const page before = in.audit();
  const bool is_cut = in.random.chance(0.5);
  if (is_cut) cut_console(in);
  const auto copy = [](office_client& by) { return without_result(by.untyped().back_up(backup_directory, 5s)); };
  in.insist("no backup is made", [&] { return in.command(copy); });
  in.backups.push_back({in.console.copy_of(backup_directory), before.newest, before.version});
  in.run.tell("  backup " + std::to_string(in.backups.size()) + " is made");
  if (is_cut) in.pass(1s);
}

/// Ends the old group, and keeps the clients away from the machines until reopen(). Beside the `heir`, at most one
/// machine keeps its data, and none that could serve alone.
inline void close_site(site& in, const machine& heir) {
  const site::machines all = in.those([](const machine&) { return true; });
  in.run.tell("  all machines stop");
  for (machine* each : all) each->kill();
  in.run.calm();
  const machine* const forgotten = in.voter_ids.size() > 1 ? in.voters().front() : nullptr;
  sim::network& net = in.run.in().net();
  for (machine* each : all) {
    if (each != &heir && each != forgotten) in.wipe(*each);
    for (sim::node* client : in.users.hosts()) (void)net.reset(*client, each->host);
  }
  in.pass(100ms);
  for (sim::node* client : in.users.hosts()) net.isolate(*client);
  if (in.random.chance(0.3)) pass_long_time(in, up_to(in.random, 5h));
  in.console.erase(backup_directory);
  in.last_image.reset();
  in.member_ids = in.voter_ids = {heir.id};
}

/// Starts the new group, and checks its data. Then the clients come back, one by one.
inline void reopen(site& in, machine& heir, const std::vector<entry>& promised) {
  heir.code = in.current;
  heir.founders.clear();
  heir.past.is_used = true;
  for (machine* each : in.members()) {
    if (each != &heir) in.wipe(*each);
  }
  for (machine* each : in.members()) in.start(*each);
  in.check.refound(promised, in.fetch().newest);
  in.check.excuse_pause();
  for (sim::node* client : shuffled(in.random, in.users.hosts())) {
    in.run.in().net().rejoin(*client);
    in.dawdle(1500ms);
  }
  if (in.member_ids.size() > 1 || in.random.chance(0.3)) return;
  site::machines others;
  for (node_id id = 1; others.size() < 2; ++id) {
    if (id != heir.id) others.push_back(&in.at(id));
  }
  start_empty(in, others);
  for (const machine* each : others) {
    in.add(*each);
    in.promote(*each);
  }
}

inline raft::recovery_options founding(site& in, const machine& heir) {
  raft::recovery_options options;
  options.cluster = cluster_name;
  options.id = heir.id;
  options.directory = data_directory;
  options.log = in.with.node.log;
  for (const node_id id : in.member_ids) options.members[id] = in.at(id).where();
  return options;
}

inline duration draw_interruption(site& in) { return in.slips("halfway") ? 1us + up_to(in.random, 8ms) : 0s; }

/// The member must either refuse that database, or replace it.
inline void start_beside(site& in, machine& heir, const database& old) {
  heir.stored = old;
  heir.past.is_used = heir.past.may_refuse = true;
  in.start(heir);
  in.pass(3s);
  heir.kill();
  if (heir.past.has_refused) heir.stored = {};
  heir.past = {};
}

inline void restore(site& in) {
  if (in.backups.empty()) back_up(in);
  in.dawdle(5s);
  const std::size_t number = in.random.below(in.backups.size());
  const backup& chosen = in.backups[number];
  machine& heir = in.random.chance(0.7) ? *in.members().front() : spare_machine(in);
  close_site(in, heir);
  in.current.oldest = std::min(in.current.oldest, chosen.version);
  const database old = heir.stored;
  in.wipe(heir);
  heir.put(backup_directory, chosen.files);
  in.tell(heir, "restores backup " + std::to_string(number + 1));
  const raft::recovery_options options = founding(in, heir);
  const auto tool = [&](sim::env& on) { return without_result(raft::restore_group(on, backup_directory, options)); };
  const duration crash_after = draw_interruption(in);
  const std::string error = heir.run_tool(tool, crash_after);
  const bool was_complete = crash_after != 0s && error.find("has data already") != std::string::npos;
  if (!error.empty() && !was_complete) fail("restore_group() fails: " + error);
  if (in.with.is_on_disk && in.slips("old database")) start_beside(in, heir, old);
  reopen(in, heir, chosen.promised);
}

/// Recovery may refuse a flipped bit. The operator then has an intact copy of that file.
inline void run_recovery(site& in, machine& heir) {
  const raft::recovery_options options = founding(in, heir);
  const auto tool = [&](sim::env& on) { return without_result(raft::recover_group(on, options)); };
  const bool flips = in.random.chance(0.6) && !heir.past.has_old_watermark;  // or it could pass for a torn tail
  const std::optional<spot> flipped = flips ? draw_spot(in, heir, true) : std::nullopt;
  if (flipped) {
    in.run.cover("damage");
    in.tell(heir, "has a flipped bit in " + flipped->text());
    heir.host.storage.flip_bit(flipped->path, flipped->offset);
    const file_copies before = heir.copy_of(flipped->path);
    const std::string refusal = heir.run_tool(tool);
    if (refusal.empty()) return;
    in.tell(heir, "refuses, and gets the intact file: " + refusal);
    if (heir.copy_of(flipped->path) != before) fail("a refused recovery has changed " + flipped->path);
    heir.host.storage.flip_bit(flipped->path, flipped->offset);
  }
  for (int runs = in.slips("repeat") ? 2 : 1; runs != 0; --runs) {
    const std::string error = heir.run_tool(tool, draw_interruption(in));
    if (!error.empty()) fail("recover_group() fails: " + error);
  }
}

inline bool can_survive(const site& in, const machine& it) {
  return in.voter_ids.contains(it.id) && !it.past.is_damaged;
}

inline void recover(site& in) {
  machine& heir = *in.those([&in](const machine& it) { return can_survive(in, it); }).front();
  std::vector<entry> promised = heir.state().read({UINT64_MAX}).newest;
  in.dawdle(3s);
  if (heir.is_up()) {
    const page later = heir.state().read({UINT64_MAX});
    if (later.newest.size() > promised.size()) promised = later.newest;
  }
  for (const entry& each : promised) in.check.saw(each, heir.host.name);
  in.tell(heir, "is killed, and will be the only survivor");
  heir.kill();
  in.dawdle(3s);
  close_site(in, heir);
  if (in.random.chance(0.3)) {
    while (in.member_ids.size() < 3) in.member_ids.insert(in.outsiders().front()->id);
    in.voter_ids = in.member_ids;
  }
  in.tell(heir, "recovers a group of " + std::to_string(in.member_ids.size()));
  run_recovery(in, heir);
  reopen(in, heir, promised);
  in.await_health();
}

}  // namespace lockstep::scenarios::lifetime_scenario
