// deletion_brake: holds deletions back while more of them keep coming, because the folder itself may be going away.
//
// It waits for a pause that grows with what is missing, so a single file is not delayed. Pure.
#pragma once

#include "live_files/seen.hpp"

#include <lockstep/env/env.hpp>

#include <algorithm>

namespace lockstep::live_files {

/// Thread safety: none.
class deletion_brake {
 public:
  static constexpr duration pause_per_item = std::chrono::milliseconds(20);

  [[nodiscard]] bool is_over(time_point now) const { return now > last_ + 2 * longest_pause; }
  /// Call it before note(), if no path is waiting or the last hold is over.
  /// @param applied  how far the group's log is applied.
  void begin(time_point now, index_t applied) {
    began_ = now;
    older_up_to_ = applied;
    most_free_ = 0;
    least_pause_ = pause_per_item;
  }
  /// An item has gone. Later versions do not count, or a program's temporary files would hold all deletions for ever.
  void note(const known_item& missing, time_point now, std::uint64_t free_inodes) {
    if (missing.version <= older_up_to_) last_ = now;
    most_free_ = std::max(most_free_, free_inodes);
  }
  /// Call it after the pause, if the folder has ignored items. Their removal raises no event, but it frees inodes.
  /// @return whether the deletions wait on.
  bool holds_for_others(time_point now, std::uint64_t free_inodes) {
    // The last file may have been freed after its event.
    if (free_inodes <= most_free_ + 1 || now >= began_ + longest_hold) return false;
    most_free_ = free_inodes;
    last_ = now;
    least_pause_ = std::min(4 * least_pause_, longest_pause);
    return true;
  }

  /// When the deletion of those paths may be sent.
  [[nodiscard]] time_point released_at(const std::set<std::string>& missing, const seen& known) const {
    duration pause{0};
    std::size_t left = most_edits;  // the next record takes the last ones
    for (auto each = missing.rbegin(); each != missing.rend() && left != 0 && pause < longest_pause; ++each, --left) {
      const known_item* const was = known.find(*each);
      if (!was || was->version > older_up_to_ || was->disk.kind == item_kind::folder) continue;
      // A file system takes its time to free a large file.
      pause += pause_per_item * static_cast<duration::rep>(1 + std::min<std::uint64_t>(was->disk.size >> 24, 50));
    }
    return std::min(last_ + std::clamp(pause, least_pause_, longest_pause), began_ + longest_hold);
  }

 private:
  static constexpr duration longest_pause = std::chrono::seconds(1);
  static constexpr duration longest_hold = std::chrono::minutes(10);

  time_point began_{};
  time_point last_{};
  index_t older_up_to_ = 0;
  std::uint64_t most_free_ = 0;
  duration least_pause_ = pause_per_item;
};

}  // namespace lockstep::live_files
