// recent_contents: keeps the contents that travel in the log safe from a power loss, without a sync for each edit.
//
// Users on all nodes may overwrite a version in place, so its author keeps a copy in the store. The author syncs its
// copies only when they exceed a budget. Until then the log is their durable copy: the other nodes remember the last
// contents of each session, and store them before a snapshot replaces the log.
#pragma once

#include "live_files/store.hpp"

#include <deque>
#include <map>

namespace lockstep::live_files {

/// Thread safety: none.
class recent_contents {
 public:
  static constexpr std::uint64_t default_budget = 4 << 20;

  /// @param into  outlives it. @param budget_bytes  the same on all nodes.
  explicit recent_contents(store& into, std::uint64_t budget_bytes = default_budget)
      : store_(into), budget_bytes_(budget_bytes) {}

  /// For the author, before it proposes the change.
  awaitable<void> keep_copies(const change& own, bool syncs);
  /// For the other nodes, when they apply it.
  void remember(index_t session, const content_hash& hash, const std::string& content);
  /// Moves what is remembered into the store. remember() may be called meanwhile.
  awaitable<void> store_all();

 private:
  struct of_session {
    std::deque<std::pair<content_hash, std::string>> contents;
    std::uint64_t bytes = 0;

    void forget_oldest();
  };

  store& store_;
  const std::uint64_t budget_bytes_;
  std::uint64_t kept_bytes_ = 0;    // by keep_copies(), in all
  std::uint64_t synced_bytes_ = 0;  // of those
  std::map<index_t, of_session> remembered_;
};

}  // namespace lockstep::live_files
