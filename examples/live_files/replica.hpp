// replica: keeps one folder equal to the group's tree, on any host and any kind of folder.
#pragma once

#include "live_files/inbox.hpp"
#include "live_files/old_versions.hpp"
#include "live_files/outbox.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class replica {
 public:
  /// @param on, users, state  outlive it. Both folders are on one file system.
  replica(host& on, replica_options options, folder& users, folder& state);

  /// Call it after the journal of `seen` is loaded.
  awaitable<void> begin();
  /// Runs until close(). Call it once. @throws the error that stopped it.
  awaitable<void> run();
  awaitable<void> close();

  /// Rescans the whole folder.
  void look_at_everything(sweep why = sweep::missed_hints);
  /// Serves a method of protocol.hpp, except status and verify. @throws system_error.
  awaitable<void> answer(method asked, bytes_view arguments, byte_buffer& result);

  [[nodiscard]] workspace& space() noexcept { return space_; }
  [[nodiscard]] const inbox& incoming() const noexcept { return in_; }
  [[nodiscard]] const transfers& contents() const noexcept { return transfers_; }
  /// Paths that are to be compared, or whose edits are on their way.
  [[nodiscard]] std::size_t to_send() const noexcept { return scanner_.waiting() + space_.busy.size(); }
  /// Paths that may differ from the other nodes', and why.
  [[nodiscard]] std::map<std::string, std::string> skipped() const;

 private:
  awaitable<void> start();
  awaitable<void> keep_house();
  [[nodiscard]] missing_files missing_up_to(index_t index) const;

  workspace space_;
  transfers transfers_;
  backups restored_;
  scanner scanner_;
  outbox out_;
  inbox in_;
  old_versions old_;
  const std::unique_ptr<bell> pause_;
};

}  // namespace lockstep::live_files
