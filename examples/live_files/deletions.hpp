// deletions: finds the runs of deleted files in the changes of the tree, so that a node can say how to undo them. Pure.
#pragma once

#include "live_files/history.hpp"

namespace lockstep::live_files {

/// Files that one node has deleted without a long pause. Those that it has renamed, or made meanwhile, do not count.
struct deletion_run {
  node_id author = 0;
  std::uint64_t files = 0;
  index_t before = 0;  ///< the index before its first record
  std::string within;  ///< the deepest path that has them all
  index_t last = 0;
  std::uint64_t last_ns = 0;

  [[nodiscard]] bool is_mass() const noexcept { return files >= 20; }
  /// @pre  `removed` was there during the run.
  [[nodiscard]] bool has_made(const item& removed) const {
    return removed.version > before && removed.author == author;
  }
};

/// The items that a run has deleted, and the deleted folders above them, each as it was last.
std::map<std::string, std::optional<item>> deleted_in(const deletion_run& run, const history& past);

/// Thread safety: none.
class deletions {
 public:
  /// @param earlier  what runs() has returned.
  explicit deletions(std::vector<deletion_run> earlier = {}) : runs_(std::move(earlier)) {}

  /// Call it before the events of a record in which a folder's rename begins.
  void add_rename(const std::string& from, const std::string& to) { renamed_[from] = to; }
  /// Takes each event, in their order. @param now  has the event's record.
  void add(const event& next, const tree& now);
  /// The last ten mass deletions and each node's last run, the oldest first. A restore within a run's path ends it.
  [[nodiscard]] const std::vector<deletion_run>& runs() const noexcept { return runs_; }

 private:
  bool is_renamed(const event& removal, const tree& now);
  deletion_run* run_for(const event& removal);

  std::vector<deletion_run> runs_;
  index_t record_ = 0;
  std::multiset<content_hash> arrived_;         // by that record
  std::map<std::string, std::string> renamed_;  // the new paths of folders, until the old ones are removed
};

}  // namespace lockstep::live_files
