// folder_renames: renames a folder as a whole when another node has done so. Its ignored files and the programs that
// work in it move with it.
//
// A rename takes several records, so both paths are held back until the old one has left the tree. If that does not
// happen, or the folder has local edits, the inbox moves its files one by one.
#pragma once

#include "live_files/workspace.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class folder_renames {
 public:
  /// @param of  outlives it.
  explicit folder_renames(workspace& of) : of_(of) {}

  void add(std::string from, const std::string& to);
  /// Call it for each path that leaves the tree.
  void note_removal(const std::string& path);
  /// Whether the path has to wait. It is then handed back to the inbox by settle().
  bool holds(const std::string& path);
  /// Performs the renames that are complete, and gives up those that have stalled. @return when to call it again.
  awaitable<time_point> settle();

  [[nodiscard]] std::size_t waiting() const noexcept { return held_.size(); }

 private:
  struct pending {
    std::string from;
    duration patience{};
    std::optional<time_point> deadline;  // nothing: it has just made progress
  };

  [[nodiscard]] bool is_pending(const std::string& path) const;
  [[nodiscard]] duration patience_for(const std::string& from) const;
  [[nodiscard]] bool is_complete(const std::string& from, const std::string& to) const;
  [[nodiscard]] bool is_movable(const std::string& from, const std::string& to) const;
  awaitable<void> move(std::string from, std::string to);

  workspace& of_;
  std::map<std::string, pending> pending_;          // by the new path
  std::map<std::string, std::string> new_path_of_;  // the same, by the old path
  std::set<std::string> held_;
};

}  // namespace lockstep::live_files
