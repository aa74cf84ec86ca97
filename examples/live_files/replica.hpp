// replica: keeps one folder equal to the group's tree, in any environment and on any kind of folder.
#pragma once

#include "live_files/inbox.hpp"
#include "live_files/old_versions.hpp"
#include "live_files/outbox.hpp"
#include "live_files/upgrade.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class replica {
 public:
  /// @param in, users, state  outlive it. Both folders are on one file system.
  replica(env& in, replica_options options, folder& users, folder& state);

  /// Call it once, before anything else. @throws system_error.
  awaitable<void> open(raft::node_options joining, std::string journal_directory,
                       replicated::member_options with = replicated::member_options());
  /// Runs until close(). Call it once. @throws the error that stopped it.
  awaitable<void> run();
  /// Call it before the server is closed.
  awaitable<void> close();

  /// Rescans the whole folder.
  void look_at_everything(sweep why = sweep::missed_hints);

  [[nodiscard]] workspace& space() noexcept { return space_; }
  [[nodiscard]] raft::basic_member<env, machine>& member() noexcept { return *space_.on.member; }
  [[nodiscard]] const inbox& incoming() const noexcept { return in_; }
  [[nodiscard]] const transfers& contents() const noexcept { return transfers_; }
  [[nodiscard]] const upgrade& versions() const noexcept { return upgrade_; }
  /// Paths that are to be compared, or whose edits are on their way.
  [[nodiscard]] std::size_t to_send() const noexcept { return scanner_.waiting() + space_.busy.size(); }
  /// Paths that may differ from the other nodes', and why.
  [[nodiscard]] std::map<std::string, std::string> skipped() const;

 private:
  awaitable<void> run_parts();
  awaitable<void> close_parts();
  awaitable<void> start();
  awaitable<void> settle_last_incarnation();
  void pin_unknown_contents();
  awaitable<void> keep_house();
  awaitable<void> finish_refill();
  /// Serves a method of protocol.hpp, except status and verify.
  awaitable<void> answer(method asked, bytes_view arguments, byte_buffer& result);
  [[nodiscard]] missing_files missing_up_to(index_t index) const;

  workspace space_;
  transfers transfers_;
  doubts doubts_;
  scanner scanner_;
  outbox out_;
  inbox in_;
  old_versions old_;
  upgrade upgrade_;
};

}  // namespace lockstep::live_files
