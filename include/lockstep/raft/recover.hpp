// Founds a new group from one Raft node's data, or from a backup of any engine.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/quorum/config.hpp"
#include "lockstep/raft/core.hpp"
#include "lockstep/raft/detail/node/salvage.hpp"
#include "lockstep/raft/detail/stored_checks.hpp"
#include "lockstep/raft/hard_state_file.hpp"
#include "lockstep/raft/refill_file.hpp"
#include "lockstep/raft/snapshot_store.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/state/detail/fixed_restore.hpp"
#include "lockstep/state/detail/markers.hpp"
#include "lockstep/state/group_id.hpp"
#include "lockstep/storage/commit_file.hpp"
#include "lockstep/storage/detail/directory_owner.hpp"

#include "lockstep/log/append_log.hpp"
#include "lockstep/log/verified_records.hpp"

#include <algorithm>
#include <array>
#include <map>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::raft {

/// The node from which recover_group() or restore_group() founds a group, and the members of that group.
struct recovery_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  recovery_options() {}

  std::string cluster;    ///< must match the directory
  node_id id = 0;         ///< must match the directory
  std::string directory;  ///< the node must be stopped
  /// The new group's voters and their addresses. It is simplest to list only this node, and add the others later. Any
  /// other voter starts with an empty directory. It is a learner until this node has filled a majority.
  /// Empty: the voters stay, apart from witnesses.
  std::map<node_id, std::string> members;
  log_options log;  ///< the same as the node uses
  snapshot_options snapshots;
  bool renames = false;  ///< restore_group() accepts a backup that names another cluster
};

/// What a newly founded group has, and what it may lack.
struct recovered {
  group_id group = 0;             ///< 0: each voter restores, and the first leader draws the id
  index_t last = 0;               ///< the last record that the new group has
  index_t lacking = 0;            ///< if not 0, an unfinished repair still lacked records up to here
  std::vector<std::string> left;  ///< the old files, which the new group does not need
  bool was_waiting = false;       ///< the node was removed or not yet filled, and may lack any number of records
};

/// Founds a new group from one node's data, after a majority of the old group is lost.
///
/// @code
///   raft::recovery_options options;
///   options.cluster = "orders";
///   options.id = 3;                                       // the survivor, which is stopped
///   options.directory = "/var/lib/orders";
///   options.members = {{3, "10.0.0.3:7101"}};
///   const raft::recovered made = co_await raft::recover_group(env, options);
/// @endcode
///
/// The new group gets everything that the node has applied, and the rest of its log. A record that only the lost nodes
/// had is gone even if it was acknowledged, so choose the node with the longest log. The new group has a new id and
/// rejects nodes of the old one. To rejoin, they must start with an empty directory.
///
/// The snapshot and each record after it are verified first. Damaged or missing files are refused.
///
/// After a crash the directory belongs entirely to either the old group or the new one. The old files are kept; `left`
/// lists them, so that the operator can delete them.
/// @throws system_error: invalid_argument (this node is not among the members, or has no group data), log_locked (the
///   node is running), wrong_cluster, wrong_node, corrupt, or the file system's error. Nothing has changed then.
template <environment Env>
awaitable<recovered> recover_group(Env& env, recovery_options options);

/// Founds a new group from a directory that basic_client::back_up() has filled, under the engine of that backup. The
/// backup stays. A state on disk must be empty. After a crash, call it again.
///
/// Each restore begins a history of its own, also the second one of the same backup.
/// @param options  `directory` is created if missing, and must have no data of a group. With no `members`, each voter
///   restores that same backup, and they start in any order. Under Raft the voters and their addresses are then those
///   of the backup's snapshot. The other engines take no `members`.
/// @throws system_error: invalid_argument (the backup is incomplete or names another cluster, or the directory has
///   data), and as recover_group().
/// Cancellation: as a crash. If the next call finds that the directory has data, the group is restored.
template <environment Env>
awaitable<recovered> restore_group(Env& env, std::string backup, recovery_options options);

// --- implementation

namespace detail {

[[noreturn]] inline void refuse_recovery(const std::string& why) {
  throw system_error(generic_error(std::errc::invalid_argument), why);
}

/// Removes the files of an interrupted attempt.
template <environment Env>
void remove_files(Env& env, const std::string& directory) {
  error_code ec;
  for (const std::string& name : env.list(directory, ec)) {
    const std::string path = file_paths::join(directory, name);
    env.remove(path, ec);
    if (ec) throw system_error(ec, "cannot remove " + path);
  }
  if (ec && ec != std::errc::no_such_file_or_directory) throw system_error(ec, "cannot list " + directory);
}

template <environment Env>
awaitable<void> copy_snapshot(const basic_snapshot_store<Env>& from, basic_snapshot_store<Env>& to, index_t index,
                              configuration members, group_id group) {
  const auto reader = from.read(index);
  const auto writer = to.begin(reader->info().id.at, std::move(members), group);
  std::vector<std::byte> some(std::size_t{1} << 20);
  for (;;) {
    const std::size_t got = reader->read(some);
    if (got == 0) break;
    co_await writer->write(bytes_view(some).first(got));
  }
  (void)co_await writer->finish();
}

/// Copies the records after `to.last()`, with the new members and group id. Later membership changes become epoch
/// records, which have no effect. @return the last command among them, or 0.
template <environment Env>
awaitable<index_t> copy_records(basic_append_log<Env>& from, basic_append_log<Env>& to, const configuration& members,
                                group_id group) {
  byte_buffer founding;
  encode_configuration(founding, members);
  const group_payload named = encode_group(group);
  typename basic_append_log<Env>::read_place place;
  place.next = to.last().index + 1;
  // After a crash between installing a snapshot and resetting the log, the snapshot has everything.
  std::optional<position> before = from.position_at(to.last().index);
  if (!before || before->epoch != to.last().epoch) co_return 0;
  index_t last_command = 0;
  while (place.next <= from.last().index) {
    const record_batch batch = from.read_unverified(place, std::size_t{1} << 20);
    lockstep::detail::record_verifier verifier(batch, *before, batch.last());
    for (const record each : batch) {
      verifier.verify(each, from.directory());
      before = each.position();
      if (each.kind == witness_record) refuse_recovery(from.directory() + " belongs to a witness, which has no data");
      if (each.kind == data_record) last_command = each.index;
      const bool founds = each.kind == config_record && each.index == 1;
      const bool changes = each.kind == config_record && !founds;
      const bytes_view payload = founds                                 ? founding.view()
                                 : changes || each.kind == epoch_record ? bytes_view(named)
                                                                        : each.payload;
      if (!to.has_room_for(log_format::record_bytes(payload.size()))) co_await to.durable(to.last().index);
      (void)to.append(each.epoch, payload, changes ? epoch_record : each.kind);
    }
  }
  co_return last_command;
}

inline configuration founding_members(const recovery_options& options) {
  configuration members;
  for (const auto& [id, where] : options.members) {
    members.voters.incoming.insert(id);
    if (!where.empty()) members.addresses[id] = where;
  }
  if (!members.voters.contains(options.id)) {
    refuse_recovery("node " + std::to_string(options.id) + " has the data, and is not among the new members");
  }
  if (const auto broken = broken_invariant(members)) refuse_recovery(std::string(*broken));
  return members;
}

/// Empty nodes do not vote, so the node with the data begins as the only voter, and promotes the others.
inline configuration with_one_voter(configuration members, node_id voter) {
  for (const node_id id : std::exchange(members.voters.incoming, {})) {
    if (id != voter) members.learners.insert(id);
  }
  members.voters.incoming.insert(voter);
  return members;
}

inline std::map<node_id, std::string> full_voters_of(const configuration& members) {
  std::map<node_id, std::string> voters;
  for (const node_id id : members.voters.incoming) {
    if (!members.witnesses.contains(id)) voters[id] = members.addresses.contains(id) ? members.addresses.at(id) : "";
  }
  return voters;
}

template <environment Env>
bool has_entry(Env& env, const std::string& directory, std::string_view name) {
  error_code ec;
  const std::vector<std::string> names = env.list(directory, ec);
  if (ec) throw system_error(ec, "cannot open node directory " + directory);
  return std::find(names.begin(), names.end(), name) != names.end();
}

inline node_identity identity_of(const recovery_options& options) {
  node_identity identity;
  identity.cluster = options.cluster;
  identity.node = options.id;
  return identity;
}

/// The log and the snapshots of one generation of a node's directory (raft/refill_file.hpp).
template <environment Env>
struct generation_files {
  generation_files(std::string in, std::uint64_t which) : directory(std::move(in)), number(which) {}
  [[nodiscard]] std::string path(std::string_view name) const { return path_in_generation(directory, name, number); }

  std::string directory;
  std::uint64_t number;
  std::unique_ptr<basic_snapshot_store<Env>> snapshots;
  std::unique_ptr<basic_append_log<Env>> log;  // a backup has either a snapshot or a log
};

/// Creates the files of `to` with the data of `from`, all marked as committed. The caller closes both logs.
template <environment Env>
awaitable<void> copy_generation(Env& env, generation_files<Env>& from, generation_files<Env>& to,
                                const recovery_options& options, const configuration& members, group_id group) {
  if (!has_entry(env, to.directory, refill_format::file_name)) {  // or a crash would look like the loss of that file
    const refill_state present = read_refill(env, to.directory);
    co_await write_refill(env, to.directory, present);
  }
  for (const std::string_view name : {"snapshots", "log"}) remove_files(env, to.path(name));
  to.snapshots = co_await basic_snapshot_store<Env>::open(env, to.path("snapshots"), options.snapshots);
  log_options log_as = options.log;
  if (const auto newest = from.snapshots->newest()) {
    log_as.start = newest->id.at;
    co_await copy_snapshot(*from.snapshots, *to.snapshots, newest->id.at.index, members, group);
  }
  auto created = co_await basic_append_log<Env>::open(env, to.path("log"), log_as);
  to.log = std::move(created.log);
  index_t last_command = 0;
  if (from.log) last_command = co_await copy_records(*from.log, *to.log, members, group);
  co_await to.log->sync();
  const basic_commit_file<Env> noted(env, from.path(commit_format::file_name));
  basic_commit_file<Env> committed(env, to.path(commit_format::file_name));
  // A later command may have set the clock back.
  committed.note(to.log->last(), last_command > noted.last().index ? 0 : noted.log_time());
  const error_code ec = co_await committed.sync();
  if (ec) throw system_error(ec, "cannot sync " + to.path(commit_format::file_name));
}

template <environment Env>
awaitable<void> close_logs(generation_files<Env>& old, generation_files<Env>& next) {
  using lockstep::detail::close_if_opened;
  co_await lockstep::detail::close_on_failure(close_if_opened(next.log), close_if_opened(old.log));
  co_await close_if_opened(old.log);
}

/// Fills `next` from `old`, closes their logs, and makes `next` the directory's generation.
template <environment Env>
awaitable<recovered> found_group(Env& env, generation_files<Env>& old, generation_files<Env>& next,
                                 basic_hard_state_file<Env>& hard, const recovery_options& options,
                                 const configuration& members, group_id group) {
  recovered made;
  made.group = group;
  co_await lockstep::detail::close_on_failure(copy_generation(env, old, next, options, members, group),
                                              close_logs(old, next));
  made.last = next.log->last().index;
  co_await close_logs(old, next);
  node_markers<Env> markers(env, next.directory);
  markers.load();
  if (!members.learners.empty()) co_await markers.set(marker::promoting, "This node promotes the group's learners.");
  const hard_state successor{first_term_of_successor(hard.state().term), 0};
  co_await hard.write(successor);
  co_await write_refill(env, next.directory, {next.number, 0});  // from here on the directory belongs to the new group
  co_await hard.keep_group(made.group);
  co_await markers.clear(marker::unfilled);
  co_await markers.clear(marker::removed);
  co_await markers.clear(marker::grown);
  co_return made;
}

template <environment Env>
awaitable<void> open_log(Env& env, generation_files<Env>& of, const log_options& options) {
  auto opened = co_await basic_append_log<Env>::open(env, of.path("log"), options);
  if (!opened.log) throw system_error(errc::corrupt, of.path("log") + ": " + opened.report.reason);
  of.log = std::move(opened.log);
}

/// Opens the snapshots of a stopped node, and verifies all that a new group would get from it.
/// @return whether that generation has any data.
template <environment Env>
awaitable<bool> examine_generation(Env& env, generation_files<Env>& old, const recovery_options& options) {
  old.snapshots = co_await basic_snapshot_store<Env>::open(env, old.path("snapshots"));
  position last;
  if (const std::optional<snapshot_info> newest = old.snapshots->newest()) {
    if (newest->config.witnesses.contains(options.id)) {
      refuse_recovery(old.directory + " belongs to a witness, which has no data");
    }
    verify_snapshot(*old.snapshots, newest->id);
    last = newest->id.at;
  }
  const std::string log = old.path("log");
  if (last.index != 0 || holds_log(env, log)) last = co_await verify_log_after(env, log, last);
  check_log_ends(log, last.index, read_commits(env, old.path(commit_format::file_name)).at.index, options.log.sync);
  co_return last.index != 0;
}

/// Sets `old` back to the previous generation if a repair has not yet copied that.
template <environment Env>
awaitable<void> examine_survivor(Env& env, generation_files<Env>& old, const refill_state& refill,
                                 const recovery_options& options) {
  bool has_data = co_await examine_generation(env, old, options);
  if (!has_data && refill.may_mend) {
    --old.number;
    has_data = co_await examine_generation(env, old, options);
  }
  if (has_data) co_return;
  if (!refill.needs_leader) refuse_recovery(old.directory + " has no data of a group");
  throw system_error(errc::corrupt,
                     old.path("log") +
                         " is empty, because this node waits for a repair. Its damaged files are still in " +
                         old.directory);
}

template <environment Env>
configuration last_members(Env& env, const generation_files<Env>& of) {
  salvaged_state found;
  if (const std::optional<snapshot_info> newest = of.snapshots->newest()) {
    found.members = newest->config;
    found.members_index = newest->id.at.index;
  }
  salvage_log(env, of.path("log"), found);
  return found.members.value_or(configuration());
}

/// Opens the snapshots of a backup, and verifies it. @return the position and the members of its state; a log has no
/// members.
template <environment Env>
awaitable<snapshot_info> examine_backup(Env& env, generation_files<Env>& backup) {
  const std::string& directory = backup.directory;
  const std::string incomplete = directory + " holds no complete backup";
  if (!has_entry(env, directory, "snapshots") || has_entry(env, directory, hard_state_format::file_name)) {
    refuse_recovery(incomplete);
  }
  backup.snapshots = co_await basic_snapshot_store<Env>::open(env, backup.path("snapshots"));
  if (const std::optional<snapshot_info> newest = backup.snapshots->newest()) {
    verify_snapshot(*backup.snapshots, newest->id);
    co_return *newest;
  }
  const std::string log = backup.path("log");
  const position complete = read_commits(env, backup.path(commit_format::file_name)).at;
  if (complete.index == 0 || !holds_log(env, log)) refuse_recovery(incomplete);
  snapshot_info found;
  found.id.at = co_await verify_log_after(env, log, found.id.at);
  if (found.id.at.index < complete.index) refuse_recovery(incomplete);
  co_return found;
}

/// @return the engine of a backup that `options` may restore.
template <environment Env>
awaitable<lockstep::detail::way> check_backup_name(Env& env, const std::string& backup,
                                                   const recovery_options& options) {
  const auto name = read_backup_name(env, backup);
  if (!name) co_return lockstep::detail::way::raft;
  const std::string is = backup + " is a backup of " + name->text();
  if (name->cluster != options.cluster && !options.renames) {
    refuse_recovery(is + ", not of '" + options.cluster +
                    "'. To restore it under that name, use lockstep-ctl's --force, or recovery_options::renames");
  }
  if (name->engine != lockstep::detail::way::raft && !options.members.empty()) {
    refuse_recovery(is + ", whose members are fixed: restore it on each of them, without an address");
  }
  co_return name->engine;
}

}  // namespace detail

template <environment Env>
awaitable<recovered> recover_group(Env& env, recovery_options options) {
  const std::string& directory = options.directory;
  lockstep::detail::directory_owner(env, directory, options.cluster, options.id).require(lockstep::detail::way::raft);
  if (!detail::has_entry(env, directory, hard_state_format::file_name)) {
    detail::refuse_recovery(directory + " is not a node directory: it has no file " +
                            std::string(hard_state_format::file_name));
  }
  const auto lock = lock_node_directory(env, directory);
  const node_identity identity = detail::identity_of(options);
  const auto hard = co_await basic_hard_state_file<Env>::open(env, directory, identity);
  detail::node_markers<Env> markers(env, directory);
  markers.load();
  if (markers.has(detail::marker::diverged)) detail::refuse_recovery(markers.divergence_verdict());
  const refill_state refill = read_refill(env, directory);

  detail::generation_files<Env> old(directory, refill.generation);
  detail::generation_files<Env> next(directory, refill.generation + 1);
  co_await detail::examine_survivor(env, old, refill, options);
  if (!old.snapshots->newest()) markers.check_replay(/*takes_snapshots=*/true);
  if (options.members.empty()) {
    configuration last = detail::last_members(env, old);
    if (markers.has(detail::marker::promoting)) {  // an earlier call has made the voters learners
      for (const node_id id : last.learners) last.voters.incoming.insert(id);
    }
    options.members = detail::full_voters_of(last);
  }
  const configuration members = detail::with_one_voter(detail::founding_members(options), options.id);
  co_await detail::open_log(env, old, options.log);
  recovered made = co_await detail::found_group(env, old, next, *hard, options, members, draw_group(env.random()));
  made.was_waiting = markers.why_waiting() != detail::because::nothing;
  made.lacking = made.last < refill.index ? refill.index : 0;
  for (const std::string_view name : {"log", "snapshots"}) made.left.push_back(old.path(name));
  co_return made;
}

template <environment Env>
awaitable<recovered> restore_group(Env& env, std::string backup, recovery_options options) {
  const std::string& directory = options.directory;
  const lockstep::detail::way engine = co_await detail::check_backup_name(env, backup, options);
  if (engine != lockstep::detail::way::raft) {
    detail::fixed_restore<Env> restore(env, engine, detail::identity_of(options), directory);
    const position at = co_await restore.run(backup, options.log);
    recovered made;
    made.last = at.index;
    co_return made;
  }
  detail::generation_files<Env> old(backup, 0);
  const snapshot_info newest = co_await detail::examine_backup(env, old);
  const bool is_on_each_voter = options.members.empty();
  const group_id group = is_on_each_voter ? 0 : draw_group(env.random());  // see state/group_id.hpp
  if (is_on_each_voter) {
    if (!old.snapshots->newest())
      detail::refuse_recovery(backup + " is a log: restore it on one node, with an address");
    options.members = detail::full_voters_of(newest.config);
    if (!options.members.contains(options.id)) {
      detail::refuse_recovery("node " + std::to_string(options.id) + " is no voter in " + backup +
                              ". With an address, it founds a group of one");
    }
  }
  configuration members = detail::founding_members(options);
  if (!is_on_each_voter) members = detail::with_one_voter(members, options.id);

  const auto lock = lock_node_directory(env, directory);
  if (detail::has_entry(env, directory, "snapshots") || read_refill(env, directory).generation != 0) {
    throw detail::directory_has_data(directory);
  }
  const node_identity identity = detail::identity_of(options);
  lockstep::detail::directory_owner(env, directory, identity.cluster, identity.node)
      .require(lockstep::detail::way::raft);
  const auto hard = co_await basic_hard_state_file<Env>::open(env, directory, identity);
  const hard_state in_its_term{std::max(newest.id.at.epoch, hard->state().term), 0};
  co_await hard->write(in_its_term);
  detail::generation_files<Env> next(directory, 1);
  if (!old.snapshots->newest()) co_await detail::open_log(env, old, options.log);
  recovered made = co_await detail::found_group(env, old, next, *hard, options, members, group);
  co_return made;
}

}  // namespace lockstep::raft
