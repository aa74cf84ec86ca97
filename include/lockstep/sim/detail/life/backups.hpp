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

/// Empties the machine, and restores the backup there.
/// @param options  need only `log`, and `members` unless the voters stay.
/// @param crash_after  as in machine::run_tool().
template <class Env = env>
void restore_backup(site& in, machine& on, const file_copies& backup, raft::recovery_options options,
                    duration crash_after = 0s) {
  options.cluster = in.cluster;
  options.id = on.id;
  options.directory = on.directory;
  in.wipe(on);
  on.put(backup_directory, backup);
  const auto tool = [&](Env& its) { return run_restore(its, options, crash_after != 0s); };
  const std::string error = on.run_tool(tool, crash_after);
  if (!error.empty()) fail("restore_group() fails: " + error);
}

}  // namespace lockstep::sim::detail::life
