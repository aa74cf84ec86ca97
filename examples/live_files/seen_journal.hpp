// seen_journal: keeps what the node has seen in its folder across restarts, in a log.
//
// Beside the log, a file holds room for one more segment. It is removed when the disk is full.
#pragma once

#include "kit/environment.hpp"
#include "live_files/seen.hpp"

#include <lockstep/log/append_log.hpp>

namespace lockstep::live_files {

/// Thread safety: none.
class seen_journal {
 public:
  /// @param in, known  outlive it. @param syncs  whether store() survives a power loss.
  seen_journal(examples::env& in, seen& known, bool syncs) : in_(in), known_(known), syncs_(syncs) {}

  /// Loads `known`, and logs its changes from then on. @throws system_error.
  awaitable<void> open(std::string directory, std::uint64_t segment_bytes);
  /// Waits until the log fails, and throws that. A node that went on would take its own work for a user's at its next
  /// start.
  awaitable<void> run();
  /// Adds the records that it had no room for, and rewrites the journal if most of its records are outdated.
  /// @throws system_error.
  awaitable<void> keep_up(folder& users);
  /// Waits until the journal has all that is noted so far. On a full disk that is when it has room again.
  awaitable<void> store();
  awaitable<void> sync() { co_await journal_->sync(); }
  awaitable<void> close() { return journal_->close(); }

 private:
  bool append(bytes_view record);
  void keep_reserve();
  void throw_if_failed() const;

  examples::env& in_;
  seen& known_;
  const bool syncs_;
  std::string reserve_;
  bool has_reserve_ = false;
  std::unique_ptr<basic_append_log<examples::env>> journal_;
  index_t outdated_before_ = 0;  // as of the last rewrite; only whole segments are removed
};

}  // namespace lockstep::live_files
