// deletions: finds the runs of deleted files in the changes of the tree, so that a node can say how to undo them. Pure.
#pragma once

#include "live_files/history.hpp"

namespace lockstep::live_files {

/// Files that one node has deleted without a long pause. Those that it has renamed, or made meanwhile, do not count.
struct deletion_run {
  node_id author = 0;
  std::uint64_t files = 0;
  index_t before = 0;  ///< a restore to this index undoes it
  std::string within;  ///< the deepest path that has them all
  index_t last = 0;
  std::uint64_t last_ns = 0;

  [[nodiscard]] bool is_mass() const noexcept { return files >= 20; }
};

/// Thread safety: none.
class deletions {
 public:
  /// Takes each event, in their order.
  void add(const event& next);
  /// Each node's last run, unless a restore has followed it.
  [[nodiscard]] const std::map<node_id, deletion_run>& last_runs() const noexcept { return last_; }
  /// The same for the last mass deletion of any node.
  [[nodiscard]] const std::optional<deletion_run>& last_mass() const noexcept { return mass_; }

 private:
  std::map<node_id, deletion_run> last_;
  std::optional<deletion_run> mass_;
  index_t record_ = 0;
  std::multiset<content_hash> arrived_;  // by that record
};

}  // namespace lockstep::live_files
