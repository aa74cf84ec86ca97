// Backup and restore, as steps of a group's life. They are templates, so that only their callers compile them.
#pragma once

#include "lockstep/raft/recover.hpp"
#include "lockstep/sim/detail/life/site.hpp"

namespace lockstep::sim::detail::life {

inline constexpr const char* backup_directory = "/backup";

template <class Result>
awaitable<void> without_result(awaitable<Result> call) {
  (void)co_await std::move(call);
}

template <class Env>
awaitable<void> copy_backup(Env& on, replicated::client_options options) {
  raft::basic_client<Env> by(on, options);
  (void)co_await by.back_up(backup_directory, 30s);
}

template <class Env = env>
file_copies take_backup(site& in) {
  in.insist("no backup is made", [&in] {
    return in.command([options = in.reaching(in.members())](Env& on) { return copy_backup(on, options); });
  });
  file_copies files = copy_of(in.shell.host, backup_directory);
  in.shell.host.storage.lose(backup_directory);
  return files;
}

/// @param may_be_complete  an earlier attempt has crashed, perhaps after its last write.
template <class Env>
awaitable<void> run_restore(Env& on, raft::recovery_options options, bool may_be_complete) {
  try {
    (void)co_await raft::restore_group(on, backup_directory, options);
  } catch (const raft::detail::directory_has_data&) {
    if (!may_be_complete) throw;
  }
}

/// Empties the machine, and lets `tool` restore the backup there. @param crash_after  as in machine::run_tool().
inline void restore_with(const node::program& tool, site& in, machine& on, const file_copies& backup,
                         duration crash_after = 0s) {
  in.wipe(on);
  on.put(backup_directory, backup);
  const std::string error = on.run_tool(tool, crash_after);
  if (!error.empty()) fail("the restore fails: " + error);
}

/// @param options  need only `log`, and `members` unless the voters stay.
template <class Env = env>
void restore_backup(site& in, machine& on, const file_copies& backup, raft::recovery_options options,
                    duration crash_after = 0s) {
  options.cluster = in.cluster;
  options.id = on.id;
  options.directory = on.directory;
  const auto tool = [&](Env& its) { return run_restore(its, options, crash_after != 0s); };
  restore_with(tool, in, on, backup, crash_after);
}

// --- The same outside Raft, for programs that link none of Raft's compiled files. There a backup is a snapshot.

inline file_copies copy_leaders_snapshot(site& in) {
  file_copies files;
  in.insist("no backup is made", [&]() -> std::string {
    machine* const leader = in.leader();
    if (!leader) return "no member leads";
    const auto result = std::make_shared<std::optional<error_code>>();
    leader->request_snapshot([result](error_code failed) { *result = failed; });
    if (!in.run.in().run_until([&result] { return result->has_value(); }, 6s)) return "the leader has stopped";
    if (**result) return leader->last_trouble.empty() ? (*result)->message() : leader->last_trouble;
    const std::string path = leader->directory + (in.kind == engine::sequencer ? "/order/snapshot" : "/snapshot");
    files[file_paths::join(backup_directory, replicated::detail::backup_format::state_file)] =
        leader->host.storage.bytes(path).value();
    return {};
  });
  return files;
}

template <class Env>
awaitable<void> run_fixed_restore(Env& on, const site& in, const machine& at, log_options log) {
  using lockstep::detail::way;
  node_storage::node_identity identity;
  identity.cluster = in.cluster;
  identity.node = at.id;
  replicated::detail::fixed_restore<Env> restore(on, in.kind == engine::sequencer ? way::sequencer : way::shipping,
                                                 identity, at.directory);
  const std::string source = backup_directory;
  (void)co_await restore.run(source, log);
}

template <class Env = env>
void restore_snapshot(site& in, machine& on, const file_copies& backup, const log_options& log) {
  restore_with([&](Env& its) { return run_fixed_restore(its, in, on, log); }, in, on, backup);
}

}  // namespace lockstep::sim::detail::life
