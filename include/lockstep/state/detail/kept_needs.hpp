// kept_needs: the records and the snapshots that a node keeps for its followers. A follower that loses its connection
// before it has caught up keeps its claim for a while, or it might take one snapshot after another.
#pragma once

#include "lockstep/catchup/source_options.hpp"

#include <algorithm>
#include <vector>

namespace lockstep::detail {

class kept_needs {
 public:
  static constexpr duration longest_absence = std::chrono::minutes(2);

  void add(const std::shared_ptr<const follower_need>& need, time_point now) { all_.push_back({need, now}); }
  void clear() noexcept { all_.clear(); }
  void forget_absent() {
    std::erase_if(all_, [](const entry& each) { return each.is_absent(); });
  }
  /// Call it every second or so. @param base  of the log.
  void expire(index_t base, time_point now) {
    for (entry& each : all_) {
      if (!each.is_absent()) each.seen_at = now;
    }
    std::erase_if(all_, [&](const entry& each) {
      return each.is_absent() &&
             (each.need->has_caught_up || each.need->after < base || now - each.seen_at >= longest_absence);
    });
  }

  /// The last record that no follower needs, of those that the log can still serve.
  [[nodiscard]] index_t needed_after(index_t base) const {
    index_t lowest = ~index_t{0};
    for (const entry& each : all_) {
      if (each.need->after >= base) lowest = std::min(lowest, each.need->after);
    }
    return lowest;
  }

  /// The caller's connection replaces the interrupted one.
  std::optional<snapshot_image> resume(std::uint64_t name) {
    const auto has_it = [name](const entry& each) { return each.need->image && each.need->image->name == name; };
    const auto found = std::find_if(all_.begin(), all_.end(), has_it);
    if (found == all_.end()) return std::nullopt;
    std::optional<snapshot_image> image = found->need->image;
    if (found->is_absent()) all_.erase(found);
    return image;
  }

 private:
  struct entry {
    std::shared_ptr<const follower_need> need;
    time_point seen_at;

    [[nodiscard]] bool is_absent() const noexcept { return need.use_count() == 1; }
  };

  std::vector<entry> all_;
};

}  // namespace lockstep::detail
