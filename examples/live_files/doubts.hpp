// doubts: finds at a node's start the paths that its journal does not describe, such as those of a replaced folder.
// A missing item is then no deletion, and a differing one is kept beside the group's version.
#pragma once

#include "live_files/workspace.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class doubts {
 public:
  /// @param of  outlives it.
  explicit doubts(workspace& of) : of_(of) {}

  /// Checks the folder itself. Call it before the journal notes this start.
  awaitable<void> check_folder();
  /// Forgets what no longer holds. Call it when the tree is current, before the first comparison.
  awaitable<void> check_files();

  /// Whether the path may have an outdated item, and has not been compared since.
  [[nodiscard]] bool suspects(const std::string& path) const {
    return suspects_.contains(path) || unreadable_.contains(path);
  }
  void clear(const std::string& path) {
    suspects_.erase(path);
    unreadable_.erase(path);
  }
  /// The path stays a suspect while the node runs, but does not delay finish().
  void note_unreadable(const std::string& path) { unreadable_.insert(suspects_.extract(path)); }
  /// Clears the path and all below it.
  void clear_tree(const std::string& path);
  /// Whether the folder was replaced, and all its readable items have been compared since.
  [[nodiscard]] bool can_finish() const { return is_replaced_ && has_checked_ && suspects_.empty(); }
  /// Until this call, a restart treats the folder as replaced. The folder and the journal must be durable first.
  void finish();

 private:
  using listing = std::map<std::string, stamp>;

  awaitable<void> mark_replaced(std::string why);
  void check_own_changes();
  void adopt_unnoted_changes();
  awaitable<listing> list_all();

  workspace& of_;
  index_t noted_up_to_ = 0;  // by the last incarnation
  bool is_replaced_ = false;
  bool has_checked_ = false;
  std::set<std::string> suspects_;
  std::set<std::string> unreadable_;
};

}  // namespace lockstep::live_files
