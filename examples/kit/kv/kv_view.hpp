// A point-in-time view of a key-value store, read in key order while the store changes.
#pragma once

#include "kit/kv/kv_codec.hpp"

#include <lockstep/base/map_view.hpp>

#include <functional>
#include <map>
#include <string>
#include <string_view>
#include <utility>

namespace lockstep::raft::kv {

struct item {
  std::string value;
  std::uint64_t revision = 0;

  /// Reuses the memory of `value`, unless much of it would stay unused.
  void set(std::string_view to, std::uint64_t at) {
    if (value.size() == to.size()) {
      to.copy(value.data(), to.size());
    } else if (value.capacity() < to.size() || value.capacity() > 2 * to.size() + 32) {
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
      : prefix_(std::move(prefix)), keys_alone_(keys_alone), unread_(of, prefix_) {}

  /// Appends about `piece_bytes` of pairs in the snapshot format (kv_codec.hpp), and the end marker after the last.
  /// @return whether there are more.
  bool read(byte_buffer& to) {
    const std::size_t begin = to.size();
    const auto has_room = [&] { return to.size() - begin < piece_bytes; };
    const bool has_paused = unread_.read([&](const std::string& key, const item& each) {
      if (!key.starts_with(prefix_)) return false;
      encode(to, stored_pair{key, each.revision, keys_alone_ ? std::string_view() : each.value});
      return has_room();
    });
    if (has_paused && !has_room()) return true;
    encode(to, stored_pair());
    return false;
  }

  /// Call it before a pair changes. @param now  the current item; null if the key is absent.
  void keep(const std::string& key, const item* now) {
    if (!lost_ && key.starts_with(prefix_)) unread_.before_change(key, now);
  }

  /// Invalidates the view, because the store's state was replaced.
  void lose() noexcept { lost_ = true; }
  [[nodiscard]] bool is_lost() const noexcept { return lost_; }

 private:
  const std::string prefix_;
  const bool keys_alone_;
  map_view<pairs> unread_;
  bool lost_ = false;
};

}  // namespace lockstep::raft::kv
