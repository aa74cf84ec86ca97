// backups: notices at a node's start that its folder was replaced, or that a backup was unpacked into it. A missing
// file is then no deletion, and an old version is no edit.
#pragma once

#include "live_files/workspace.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class backups {
 public:
  /// @param of  outlives it.
  explicit backups(workspace& of) : of_(of) {}

  /// Checks the folder itself. Call it before the journal notes this start.
  awaitable<void> check_folder();
  /// Checks the files against the history. Call it when the tree is current, before the first comparison.
  awaitable<void> check_files();

  /// Whether the path may come from a backup, and has not been compared since.
  [[nodiscard]] bool suspects(const std::string& path) const { return suspects_.contains(path); }
  /// The version of a suspect that has this content; 0: the current one; nothing: there is none.
  [[nodiscard]] std::optional<index_t> version_of(const std::string& path, const item& is) const;
  void clear(const std::string& path) { suspects_.erase(path); }
  /// Clears the path and all below it.
  void clear_tree(const std::string& path);
  /// Call it after a checkpoint. Until all suspects are cleared, a restart continues with them.
  void finish_if_cleared();

 private:
  using listing = std::map<std::string, stamp>;

  awaitable<void> expect(std::string why);
  awaitable<listing> list_all();
  [[nodiscard]] bool has_copies(const listing& found) const;
  [[nodiscard]] bool has_a_known_inode(const listing& found) const;
  [[nodiscard]] bool is_known_file(const stamp& disk) const;

  workspace& of_;
  bool is_expected_ = false;
  bool has_checked_ = false;
  std::map<std::string, std::vector<item>> suspects_;  // with their old versions, the newest first
};

}  // namespace lockstep::live_files
