// A point-in-time view of a key-value store, read in key order while the store changes. Before a pair that the view has
// not reached is changed, its old value is saved.
#pragma once

#include "raft_replication/kv_codec.hpp"

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

namespace lockstep::raft::kv {

struct item {
  std::string value;
  std::uint64_t revision = 0;

  /// Reuses the memory of `value`, unless much of it would stay unused.
  void set(std::string_view to, std::uint64_t at) {
    if (value.capacity() < to.size() || value.capacity() > 2 * to.size() + 32) {
      std::string(to).swap(value);
    } else {
      value.assign(to);
    }
    revision = at;
  }
};

using pairs = std::map<std::string, item, std::less<>>;

/// The approximate number of bytes that one read() returns.
inline constexpr std::size_t piece_bytes = std::size_t{64} << 10;

/// The pairs whose keys begin with a prefix, as they are at its construction.
class pairs_view {
 public:
  /// @param of  must outlive the view. @param keys_alone  omits the values.
  pairs_view(const pairs& of, std::string prefix, bool keys_alone)
      : items_(of), prefix_(std::move(prefix)), keys_alone_(keys_alone), next_(prefix_) {}

  /// Appends about `piece_bytes` of pairs in the snapshot format (kv_codec.hpp), and the end marker after the last.
  /// @return whether there are more.
  bool read(byte_buffer& to) {
    const std::size_t begin = to.size();
    for (auto live = begun_ ? items_.upper_bound(next_) : items_.lower_bound(next_);;) {
      if (live != items_.end() && !live->first.starts_with(prefix_)) live = items_.end();
      if (live == items_.end() && changed_.empty()) break;
      if (to.size() - begin >= piece_bytes) return true;
      const auto old = changed_.begin();
      const bool as_it_was = old != changed_.end() && (live == items_.end() || old->first <= live->first);
      const item* const pair = !as_it_was ? &live->second : old->second ? &*old->second : nullptr;
      next_ = as_it_was ? old->first : live->first;
      begun_ = true;
      if (pair) encode(to, stored_pair{next_, pair->revision, keys_alone_ ? std::string_view() : pair->value});
      if (live != items_.end() && live->first == next_) ++live;
      if (as_it_was) changed_.erase(old);
    }
    encode(to, stored_pair());
    return false;
  }

  /// Call it before a pair changes. @param now  the current item; null if the key is absent.
  void keep(const std::string& key, const item* now) {
    const bool is_unread = !lost_ && (begun_ ? key > next_ : key >= next_) && key.starts_with(prefix_);
    if (!is_unread) return;
    changed_.try_emplace(key, now ? std::optional<item>(*now) : std::nullopt);
  }

  /// Invalidates the view, because the store's state was replaced.
  void lose() noexcept { lost_ = true; }
  [[nodiscard]] bool is_lost() const noexcept { return lost_; }

 private:
  const pairs& items_;
  const std::string prefix_;
  const bool keys_alone_;
  std::string next_;  // the last key read, if `begun_`
  bool begun_ = false;
  bool lost_ = false;
  std::map<std::string, std::optional<item>> changed_;  // the old items; nothing: the key was absent
};

}  // namespace lockstep::raft::kv
