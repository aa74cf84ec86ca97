// What happens to the group of `lifetime` without an order: damage, a divergence, and long times without work.
#pragma once

#include "site.hpp"

#include <set>

namespace lockstep::scenarios::lifetime_scenario {

/// A byte of a file, before the zeros that a segment is prepared with.
struct spot {
  std::string path;
  std::size_t offset = 0;
  [[nodiscard]] std::string text() const { return "byte " + std::to_string(offset) + " of " + path; }
};

inline bool holds_data(const std::string& path) {
  return path.ends_with(".seg") || path.starts_with(std::string(data_directory) + "/snapshots");
}

inline std::optional<spot> draw_spot(site& in, const machine& on, bool only_data) {
  for (const std::string& path : shuffled(in.random, on.host.storage.files())) {
    if (!path.starts_with(data_directory) || (only_data && !holds_data(path))) continue;
    const std::vector<std::byte> bytes = *on.host.storage.bytes(path);
    const std::size_t last = as_text(bytes).find_last_not_of('\0');
    if (last != std::string_view::npos) return spot{path, in.random.below(last + 1)};
  }
  return std::nullopt;
}

/// The last byte that the log has written.
inline spot end_of_log(const machine& on) {
  spot end;
  for (const auto& [path, bytes] : on.copy()) {
    if (path.ends_with(".seg")) end = {path, as_text(bytes).find_last_not_of('\0')};
  }
  return end;
}

/// Reads of the spot fail until it is written, or its file is gone.
inline void spoil_sector(machine& on, const spot& bad) {
  on.bad_sector = [&disk = on.host.storage, bad, is_mended = false](const sim::op& it) mutable {
    using enum sim::op_kind;
    if (is_mended || (it.path != bad.path && it.to != bad.path)) return;
    const bool touches = it.offset <= bad.offset && bad.offset - it.offset < it.length;
    is_mended = it.kind == remove || it.kind == rename || it.kind == create || (it.kind == pwrite && touches) ||
                (it.kind == truncate && it.length <= bad.offset);
    if (touches && (it.kind == pread || it.kind == map)) disk.fail_operation(0);
  };
}

inline void damage_file(site& in, machine& it, const spot& at) {
  sim::disk& disk = it.host.storage;
  in.will_change_disk(it);
  const std::uint64_t kind = in.random.below(it.is_on() ? 2 : 5);
  if (kind == 0 && holds_data(at.path)) {
    in.tell(it, "cannot read " + at.text());
    return spoil_sector(it, at);
  }
  if (kind <= 1) {
    in.tell(it, "has a flipped bit in " + at.text());
    it.past.hides_damage = true;
    return disk.flip_bit(at.path, at.offset);
  }
  if (kind == 2) {
    in.tell(it, "loses " + at.path);
    return it.erase(at.path);
  }
  in.tell(it, (kind != 4 ? "loses everything from " : "has zeros from ") + at.text());
  std::vector<std::byte> bytes = *disk.bytes(at.path);
  const std::size_t size = bytes.size();
  bytes.resize(at.offset);
  if (kind == 4) bytes.resize(size);
  disk.replace(at.path, bytes);
}

/// Any file or folder of a stopped member is gone, or a folder is emptied, or a file is shortened.
inline void lose_part(site& in, machine& it) {
  std::set<std::string> files, all;
  for (std::string path : it.host.storage.files()) {
    if (path.starts_with(data_directory)) files.insert(path);
    for (; path.starts_with(std::string(data_directory) + "/"); path = file_paths::parent(path)) all.insert(path);
  }
  const std::string lost = shuffled(in.random, std::vector(all.begin(), all.end())).front();
  const bool stays = in.random.chance(0.4);
  in.will_change_disk(it);
  if (stays && files.contains(lost)) {
    std::vector<std::byte> bytes = *it.host.storage.bytes(lost);
    bytes.resize(in.random.below(as_text(bytes).find_last_not_of('\0') + 2));
    in.tell(it, "keeps only " + std::to_string(bytes.size()) + " bytes of " + lost);
    return it.host.storage.replace(lost, bytes);
  }
  in.tell(it, (stays ? "loses all in " : "loses ") + lost);
  it.erase(lost);
  if (stays) it.host.storage.make_directory(lost);
}

inline void lose_refill_file(site& in, machine& it) {
  const std::string path = std::string(data_directory) + "/refill";
  if (!it.host.storage.exists(path)) return;
  in.stop(it);
  in.tell(it, "loses " + path);
  in.will_change_disk(it);
  it.erase(path);
  in.start(it);
}

/// The other members are down for longer than a repair waits for them, except for `laggard`, which may be null.
inline void start_alone(site& in, machine& first, machine* laggard) {
  for (machine* each : in.members()) in.stop(*each);
  for (machine* each : in.forgotten()) {
    if (!each->is_on() && in.random.chance(0.9)) in.start(*each);
  }
  in.start(first);
  in.dawdle(5s);
  if (in.random.chance(0.2)) lose_refill_file(in, first);
  if (laggard && in.random.chance(0.7)) in.start(*laggard);
  for (int waited = 0; waited < 15; ++waited) {
    in.note_outage();
    in.pass(in.with.node.core.election_timeout);
  }
  in.start_the_stopped();
}

inline void damage_any_file(site& in, machine& it) {
  if (const std::optional<spot> at = draw_spot(in, it, in.random.chance(0.7))) {
    damage_file(in, it, *at);
    if (!holds_data(at->path)) it.past.may_refuse = true;
  }
}

inline void lose_snapshots(site& in, machine& it) {
  in.tell(it, "loses its snapshots");
  for (const std::string& path : it.host.storage.files()) {
    if (path.ends_with(".snap")) it.erase(path);
  }
}

/// The next procedure may restart the member, so it is asked for a snapshot first.
inline void lose_snapshots_while_running(site& in, machine& it) {
  lose_snapshots(in, it);
  in.users.may_write = true;
  in.dawdle(3s);
  it.request_snapshot();
}

inline void stop_and_damage(site& in, machine& it) {
  if (in.with.is_on_disk && in.random.chance(0.2)) {
    in.stop(it);
    in.tell(it, "loses its database");
    it.stored = {};
  } else if (in.random.chance(in.agreed != 0 ? 0.6 : 0.3)) {
    in.tell(it, "loses power");
    it.cut_power(in.random());
    lose_snapshots(in, it);
  } else {
    in.tell(it, "is killed");
    it.kill();
    it.host.storage.settle();  // or a power loss before its start could make the damage pass for a torn tail
    if (in.random.chance(0.7)) return damage_any_file(in, it);
    lose_part(in, it);
    it.past.may_refuse = true;
  }
}

inline machine& draw_victim(site& in, const site::machines& among) {
  in.last_image.reset();
  in.suspect = among.front();
  in.suspect->past.is_damaged = true;
  return *in.suspect;
}

inline void damage(site& in) {
  machine& it = draw_victim(in, in.members());
  if (in.random.chance(0.4))
    return in.random.chance(0.25) ? lose_snapshots_while_running(in, it) : damage_any_file(in, it);
  stop_and_damage(in, it);
  if (in.random.chance(in.forgotten().empty() ? 0.2 : 0.6)) return start_alone(in, it, nullptr);
  in.start(it);
}

/// Outside Raft: the member is repaired or refuses to start. The operator then puts the part back.
inline void lose_part_and_start(site& in) {
  in.calm();
  machine& it = draw_victim(in, in.members());
  const index_t had = it.member().log().acked().index;
  it.kill();
  it.host.storage.settle();
  const file_copies whole = it.copy();
  lose_part(in, it);
  const bool is_alone = in.random.chance(0.5);
  for (machine* each : in.members()) {
    if (is_alone) in.stop(*each);
  }
  in.start(it);
  in.note_outage();
  const auto has_founded = [&] { return it.leads() && it.member().log().last().index < had; };
  if (is_alone && in.run.in().run_until(has_founded, 15s)) fail("a member leads without the records that it has lost");
  in.start_the_stopped();
  if (!in.run.in().run_until([&it] { return it.is_up(); }, 30s)) {
    it.kill();
    in.tell(it, "gets its files back");
    in.will_change_disk(it);
    it.put(data_directory, whole);
    in.start(it);
  }
  in.note_outage();
  in.secure();
}

/// A voter has missed writes. It needs them from the damaged one, or could form a majority with it.
inline void damage_beside_laggard(site& in) {
  in.calm();
  const site::machines all = in.voters();
  machine& it = draw_victim(in, all);
  machine& laggard = *all.back();
  in.stop(laggard);
  in.users.may_write = true;
  in.dawdle(6s);
  if (in.random.chance(0.6)) {
    stop_and_damage(in, it);
    return start_alone(in, it, &laggard);
  }
  const spot needed = end_of_log(it);
  in.restart(it);  // so that it has no record in memory
  in.insist(it.host.name + " does not start", [&it] { return it.is_up() ? "" : "it is down: " + it.last_trouble; });
  (void)in.transfer(it);
  const index_t missed = it.is_up() ? it.status().applied : 0;
  if (in.random.chance(0.5)) {
    damage_any_file(in, it);
  } else {
    in.tell(it, "cannot read " + needed.text());
    spoil_sector(it, needed);
  }
  in.start(laggard);
  const auto has_caught_up = [&] { return laggard.is_up() && laggard.status().applied >= missed; };
  if (!in.run.in().run_until(has_caught_up, 15s))
    fail(laggard.host.name + " does not catch up beside a damaged member");
}

/// All members stop at once, and all but one lose the end of their logs. That one has every record.
inline void lose_tails(site& in) {
  in.users.may_write = false;
  in.pass(1s);
  in.secure();
  const site::machines all = in.voters();
  const raft::node_status intact = all.front()->status();
  const auto is_covered = [&intact](const machine* it) {
    const raft::node_status now = it->status();
    return now.core.last == intact.durable && now.applied == intact.durable && now.first >= intact.first;
  };
  if (!std::all_of(all.begin(), all.end(), is_covered)) return;
  for (machine* each : all) each->kill();
  in.last_image.reset();
  for (machine* each : all) {
    if (each == all.front() || each->past.is_damaged) continue;
    const auto [last, end] = end_of_log(*each);
    std::vector<std::byte> bytes = *each->host.storage.bytes(last);
    const spot from{last, std::max<std::size_t>(end - in.random.below(std::min<std::size_t>(end, 512)),
                                                log_format::segment_header_bytes)};
    in.tell(*each, "has zeros from " + from.text());
    std::fill(bytes.begin() + static_cast<std::ptrdiff_t>(from.offset), bytes.end(), std::byte{0});
    in.will_change_disk(*each);
    each->host.storage.settle();
    each->host.storage.replace(last, bytes);
    each->past.is_damaged = true;
  }
  for (machine* each : all) in.start(*each);
  in.await_health();
}

/// No fault may happen meanwhile, or the member could pass its state on before it is found out.
inline void diverge(site& in) {
  in.calm();
  machine& it = *in.voters().front();
  if (it.leads()) return;
  in.tell(it, "diverges");
  it.state().drift();
  it.past.may_refuse = true;
  in.users.may_write = true;
  in.insist("a divergence is not found", [&it] {
    if (it.is_up()) it.state().drift();  // a rollback of records that have left the order restores the state
    return it.past.has_refused ? "" : "the member still runs";
  });
  if (in.run.in().run_until([&it] { return it.is_up(); }, 1s))
    fail(it.host.name + " starts again after its divergence");
  in.await_health();
}

inline void idle(site& in) {
  in.users.may_write = false;
  in.pass(10s + up_to(in.random, 30s));
  if (in.kind == engine::raft && in.with.node.core.quiesce_after != 0s && in.random.chance(0.03))
    in.pass_long_time(up_to(in.random, 2h));
}

/// Log time may miss that day unless a member that serves, or has applied its log, has the newest record.
inline void skip_a_day(site& in) {
  const site::machines up = in.those([&in](const machine& it) { return it.is_up() && in.voter_ids.contains(it.id); });
  index_t newest = 0, timed = 0;
  for (const machine* each : up) {
    const index_t last = each->member().log().last().index;
    newest = std::max(newest, last);
    if (each->view().not_ready.empty() || each->view().applied >= last) timed = std::max(timed, last);
  }
  life::skip_time(in);
  if (timed < newest) in.check.excuse_pause();
}

}  // namespace lockstep::scenarios::lifetime_scenario
