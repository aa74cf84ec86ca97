// The procedures of `lifetime` that found the group anew: from a backup or a survivor. See docs/backups.md.
#pragma once

#include "members.hpp"
#include "mishaps.hpp"

#include "lockstep/sim/detail/life/backups.hpp"

namespace lockstep::scenarios::lifetime_scenario {

/// Slows the links to the operator down, and cuts each within a second.
inline void cut_console(site& in) {
  sim::world& world = in.run.in();
  for (machine* each : in.members()) {
    world.net().limit_bandwidth(each->host, in.shell.host, 10'000);
    world.at(world.elapsed() + up_to(in.random, 1s), [&in, &world, each] {
      (void)world.net().reset(each->host, in.shell.host);
      world.net().limit_bandwidth(each->host, in.shell.host, 0);
    });
  }
}

inline address_list addresses_of(site& in, const std::set<node_id>& ids) {
  address_list all;
  for (const node_id id : ids) all[id] = in.at(id).where;
  return all;
}

inline void back_up(site& in) {
  backup made;
  made.version = in.audit().version;
  made.promised = in.check.now().newest;
  if (in.member_ids == in.voter_ids) made.voters = addresses_of(in, in.voter_ids);
  const bool is_cut = in.random.chance(0.5);
  if (is_cut) cut_console(in);
  const duration asked_at = in.now();
  made.files = life::take_backup(in);
  const std::size_t supplier = in.made.oldest_rival_since(asked_at);
  const auto may_lack = [&](const applied_write& it) {
    return it.is_excused || in.known.may_be_lost(it) || it.by->number > supplier;
  };
  while (made.promised && may_lack(*made.promised)) made.promised = made.promised->parent;
  in.backups.push_back(std::move(made));
  in.run.tell("  backup " + std::to_string(in.backups.size()) + " is made");
  if (is_cut) in.pass(1s);
}

/// Ends the old group, and keeps the clients away from the machines until admit_clients().
/// @param begins_history  by itself; copies of directories do not, and may lack keepalives.
inline void close_site(site& in, bool begins_history = false) {
  const site::machines all = in.those([](const machine&) { return true; });
  in.run.tell("  all machines stop");
  for (machine* each : all) each->kill();
  in.calm();
  sim::network& net = in.run.in().net();
  for (machine* each : all) {
    for (sim::node* client : in.users.hosts()) (void)net.reset(*client, each->host);
  }
  in.pass(100ms);
  for (sim::node* client : in.users.hosts()) net.isolate(*client);
  if (in.random.chance(0.3)) in.pass_long_time(up_to(in.random, 5h));
  if (in.kind != engine::raft && !begins_history) in.pass(clients::short_expiry);
  in.last_image.reset();
  in.made.begin_era();
}

/// Checks the new group's data. Then the clients come back one by one, some of them late.
inline void admit_clients(site& in, const applied_write* promised) {
  in.check.refound(promised, in.fetch());
  for (sim::node* client : shuffled(in.random, in.users.hosts())) {
    const duration delay = in.random.chance(0.25) ? up_to(in.random, 15s) : 0s;
    in.clients_back_at = std::max(in.clients_back_at, in.now() + delay);
    in.run.in().at(in.now() + delay, [client] { client->in().net().rejoin(*client); });
    in.dawdle(1500ms);
  }
}

/// Beside the `heir`, at most one machine keeps its data, and none that could serve alone.
inline void close_site_for(site& in, const machine& heir) {
  close_site(in);
  const machine* const forgotten = in.voter_ids.size() > 1 ? in.voters().front() : nullptr;
  for (machine* each : in.those([&](const machine& it) { return &it != &heir && &it != forgotten; })) in.wipe(*each);
  in.member_ids = in.voter_ids = {heir.id};
}

inline void reopen(site& in, machine& heir, const applied_write* promised) {
  heir.code = in.current;
  heir.listed.clear();
  heir.past.is_used = true;
  for (machine* each : in.members()) {
    if (each != &heir) in.wipe(*each);
  }
  for (machine* each : in.members()) in.start(*each);
  site::machines others;
  const bool grows = in.member_ids.size() == 1 && in.random.chance(0.7);
  for (node_id id = 1; grows && others.size() < 2; ++id) {
    if (id != heir.id) others.push_back(&in.at(id));
  }
  const bool meet_clients = grows && in.random.chance(0.5);  // while they have no group yet
  if (meet_clients) start_empty(in, others);
  admit_clients(in, promised);
  if (grows && !meet_clients) start_empty(in, others);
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
  options.members = addresses_of(in, in.member_ids);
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
  close_site_for(in, heir);
  in.current.oldest = std::min(in.current.oldest, chosen.version);
  const database old = heir.stored;
  in.tell(heir, "restores backup " + std::to_string(number + 1));
  life::restore_backup(in, heir, chosen.files, founding(in, heir), draw_interruption(in));
  if (in.with.is_on_disk && in.slips("old database")) start_beside(in, heir, old);
  reopen(in, heir, chosen.promised);
}

/// The members start in any order, and some of them late.
inline void restore_each(site& in, const backup& chosen) {
  in.dawdle(5s);
  close_site(in, /*begins_history=*/true);
  in.current.oldest = std::min(in.current.oldest, chosen.version);
  raft::recovery_options options;
  options.log = in.with.node.log;
  for (machine* each : in.outsiders()) in.wipe(*each);
  for (machine* each : in.members()) life::restore_backup(in, *each, chosen.files, options, draw_interruption(in));
  for (machine* each : in.members()) {
    in.start(*each);
    if (in.random.chance(0.3)) in.dawdle(15s);
  }
  admit_clients(in, chosen.promised);
}

inline void restore_on_each_voter(site& in) {
  // Outside Raft a backup has no addresses.
  const auto fits = [&in](const backup& it) {
    return in.kind != engine::raft || it.voters == addresses_of(in, in.member_ids);
  };
  if (std::none_of(in.backups.begin(), in.backups.end(), fits)) back_up(in);
  const backup chosen = *std::find_if(in.backups.begin(), in.backups.end(), fits);
  restore_each(in, chosen);
  if (!in.random.chance(0.3)) return;
  in.run.tell("  the same backup again");
  in.run.cover("repeated restore");
  in.dawdle(10s);
  in.secure();
  restore_each(in, chosen);
}

/// Recovery may refuse a flipped bit. The operator then has an intact copy of that file.
inline void run_recovery(site& in, machine& heir) {
  const raft::recovery_options options = founding(in, heir);
  const auto tool = [&](sim::env& on) { return life::without_result(raft::recover_group(on, options)); };
  const bool flips = in.random.chance(0.6) && !heir.past.has_old_watermark;  // or it could pass for a torn tail
  const std::optional<spot> flipped = flips ? draw_spot(in, heir, true) : std::nullopt;
  if (flipped) {
    in.run.cover("damage");
    in.tell(heir, "has a flipped bit in " + flipped->text());
    heir.host.storage.flip_bit(flipped->path, flipped->offset);
    const file_copies before = life::copy_of(heir.host, flipped->path);
    const std::string refusal = heir.run_tool(tool);
    if (refusal.empty()) return;
    in.tell(heir, "refuses, and gets the intact file: " + refusal);
    if (life::copy_of(heir.host, flipped->path) != before) fail("a refused recovery has changed " + flipped->path);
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
  in.dawdle(3s);
  in.tell(heir, "is killed, and will be the only survivor");
  heir.kill();
  in.dawdle(3s);
  const applied_write* promised = in.check.now().newest;
  while (promised && !heir.durable.has(promised->at)) promised = promised->parent;
  close_site_for(in, heir);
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
