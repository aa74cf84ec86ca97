// inbox: applies the group's committed changes to a node's folder.
//
// It works in batches: it prepares the items outside the folder, notes them, waits for the disk, and moves them in.
#pragma once

#include "live_files/folder_renames.hpp"
#include "live_files/transfers.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class inbox {
 public:
  /// @param of, contents  outlive it.
  inbox(workspace& of, transfers& contents);

  /// Compares a path with the tree soon.
  void add(const std::string& path);
  /// Runs until it is cancelled.
  awaitable<void> run();

  [[nodiscard]] std::size_t waiting() const noexcept {
    return due_.size() + to_remove_.size() + late_.size() + fetching_.size() + under_way_ + renames_.waiting();
  }
  /// The paths that could not be placed yet, with the time of the next attempt.
  [[nodiscard]] const std::map<std::string, time_point>& late() const noexcept { return late_; }
  /// Paths that are not placed, and why.
  [[nodiscard]] const std::map<std::string, std::string>& skipped() const noexcept { return skipped_; }

 private:
  struct ready_item {
    std::string path;
    item is;
    std::string side{};  // in the node's directory; empty: the item in the folder gets the new attributes
    store::use content = store::use::fresh;
    std::string renamed_from{};  // that file has yet to be moved to `side`
  };
  /// What becomes of a ready item that is not placed.
  enum class leftover : std::uint8_t { none, as_prepared, maybe_changed };

  time_point wake_late();
  awaitable<void> place_some();
  awaitable<void> take_out_renamed(std::vector<ready_item>& all);
  awaitable<void> sync(const std::vector<ready_item>& all, std::string& trouble);
  awaitable<void> remove_some();
  void attempt(const std::string& path, const std::function<void()>& step);
  void try_later(const std::string& path, const std::string& why, duration wait = std::chrono::milliseconds(100));
  void end_of_transfer(const content_hash& hash, const std::string& trouble);

  bool needs_change(const std::string& path);
  [[nodiscard]] bool is_untouched(const std::string& path, const known_item& known, const stamp& disk) const;
  void update(const std::string& path, std::vector<ready_item>& ready);
  std::optional<ready_item> prepare_file(const std::string& path, const item& is);
  void note_placement(const ready_item& one);
  leftover place(const ready_item& one);
  leftover move_in(const ready_item& one);
  bool note_removal(const std::string& path, const std::string& side);
  std::optional<known_item> move_out(const std::string& path, const std::string& side);
  bool is_done(const std::string& path, placement result);
  void set_aside_leftovers(const std::string& path);
  void finish(const std::string& path, const item& is, const stamp& placed);

  workspace& of_;
  transfers& transfers_;
  folder_renames renames_;
  bell path_due_;
  std::set<std::string> due_;
  std::set<std::string> to_remove_;  // handled after due_, which may reuse their files for renames
  bool has_renamed_ = false;
  std::map<std::string, time_point> late_;
  std::set<std::pair<content_hash, std::string>> fetching_;
  std::map<std::string, std::string> skipped_;
  std::size_t under_way_ = 0;
};

}  // namespace lockstep::live_files
