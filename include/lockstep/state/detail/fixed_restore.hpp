// Restores a backup of the sequencer or of a leader with followers into a member's directory.
//
// The backup's state is already the first snapshot of the new group (service/detail/fixed_backup.hpp). It gets its
// name last, and without it the log that begins after it is damage. So half a restore is empty or damaged.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/state/detail/backup_format.hpp"
#include "lockstep/storage/commit_file.hpp"

namespace lockstep::replicated::detail {

struct LOCKSTEP_VISIBLE directory_has_data : system_error {
  explicit directory_has_data(const std::string& directory)
      : system_error(generic_error(std::errc::invalid_argument), directory + " has data already") {}
};

template <environment Env>
class fixed_restore {
 public:
  fixed_restore(Env& env, way engine, node_storage::node_identity member, std::string directory)
      : env_(env),
        engine_(engine),
        directory_(std::move(directory)),
        folder_(engine == way::sequencer ? file_paths::join(directory_, "order") : directory_),
        snapshot_(file_paths::join(folder_, "snapshot")),
        unfinished_(snapshot_ + ".restoring"),
        owner_(env, directory_, std::move(member.cluster), member.node) {}

  /// @return the last record of the state. @throws system_error: as raft::restore_group().
  awaitable<position> run(const std::string& backup, const log_options& log) {
    const std::string source = file_paths::join(backup, backup_format::state_file);
    const auto state = map_file(env_, source);
    if (!state) throw system_error(generic_error(std::errc::invalid_argument), backup + " holds no complete backup");
    const bool is_intact = co_await ends_with_its_check(*state);
    const position at = is_intact ? position_of_state(state->bytes()) : position();
    if (at.index == 0) throw system_error(errc::corrupt, source + " is damaged; nothing was changed");
    const std::uint64_t log_time = log_time_of(backup);

    const bool was_interrupted = map_file(env_, unfinished_) && !map_file(env_, snapshot_);
    if (owner_.is_used() && !was_interrupted) throw directory_has_data(directory_);
    error_code reported_by_lock;
    env_.create_directory(directory_, reported_by_lock);
    const auto lock = node_storage::lock_node_directory(env_, folder_);
    basic_new_file<Env> copy(env_, unfinished_);
    co_await copy.write(state->bytes());
    co_await copy.flush();
    co_await sync_folders();
    co_await owner_.claim_after_restore(engine_, 0);  // a state file must be older than its log
    co_await create_log(at, log);
    co_await owner_.claim_after_restore(engine_, at.epoch);
    co_await write_clock(at, log_time);
    co_await sync_folders();
    copy.rename(snapshot_);
    co_await sync_names(env_, folder_);
    co_return at;
  }

 private:
  std::uint64_t log_time_of(const std::string& backup) const {
    const auto noted = map_file(env_, file_paths::join(backup, commit_format::file_name));
    return noted ? commit_format::decode(lockstep::detail::readable_front(*noted, noted->bytes())).log_time : 0;
  }

  awaitable<void> sync_folders() {
    if (folder_ != directory_) co_await sync_names(env_, folder_);
    co_await sync_names(env_, directory_);
    co_await sync_names(env_, file_paths::parent(directory_));
  }

  awaitable<void> create_log(position at, const log_options& given) {
    const std::string path = file_paths::join(folder_, "log");
    log_options options = given;
    options.start = at;
    const auto opened = co_await basic_append_log<Env>::open(env_, path, options);
    if (!opened.log) throw system_error(errc::corrupt, path + ": " + opened.report.reason);
    const bool is_own = opened.log->base() == at && opened.log->last() == at;
    co_await lockstep::detail::close_on_failure(opened.log->sync(), opened.log->close());
    co_await opened.log->close();
    if (!is_own) throw directory_has_data(directory_);  // a member, or another backup, came after the interruption
  }

  awaitable<void> write_clock(position at, std::uint64_t log_time) {
    const std::string path = file_paths::join(directory_, "clock");
    basic_commit_file<Env> clock(env_, path);
    clock.note(at, log_time);
    const error_code ec = co_await clock.sync();
    if (ec) throw system_error(ec, "cannot sync " + path);
  }

  Env& env_;
  const way engine_;
  const std::string directory_;
  const std::string folder_;  // of the log and the snapshot
  const std::string snapshot_;
  const std::string unfinished_;
  const lockstep::detail::directory_owner<Env> owner_;
};

}  // namespace lockstep::replicated::detail
