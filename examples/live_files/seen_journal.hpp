// seen_journal: keeps what the node has seen in its folder across restarts, in a log.
#pragma once

#include "kit/environment.hpp"
#include "live_files/seen.hpp"

#include <lockstep/log/append_log.hpp>

namespace lockstep::live_files {

/// Thread safety: none.
class seen_journal {
 public:
  explicit seen_journal(seen& known) : known_(known) {}

  /// Loads `known`, and logs its changes from then on. @throws system_error.
  awaitable<void> open(examples::env& in, std::string directory, std::uint64_t segment_bytes);
  /// Waits until the log fails, and throws that. A node that went on would take its own work for a user's at its next
  /// start.
  awaitable<void> run();
  /// Adds the records that it had no room for, and rewrites the journal if most of its records are outdated.
  /// @throws system_error.
  awaitable<void> keep_up();
  awaitable<void> sync() { co_await journal_->sync(); }
  awaitable<void> close() { return journal_->close(); }

 private:
  seen& known_;
  std::unique_ptr<basic_append_log<examples::env>> journal_;
  index_t outdated_before_ = 0;  // as of the last rewrite; only whole segments are removed
};

}  // namespace lockstep::live_files
