// Remembers where recently used keys are in a sorted map, which saves most of the cache misses of a search.
#pragma once

#include "kit/kv/kv_view.hpp"

#include <lockstep/base/checksum.hpp>

#include <algorithm>
#include <bit>
#include <string_view>
#include <vector>

namespace lockstep::raft::kv {

/// A direct-mapped cache. Unlike a hash table it may forget, so it grows without a pause for rehashing.
class shortcuts {
 public:
  /// @param into  must outlive this. Report each erased pair to forget(), and a cleared map to clear().
  explicit shortcuts(pairs& into) : items_(into) { clear(); }

  /// Returns what `into.lower_bound(key)` would.
  pairs::iterator lower_bound(std::string_view key) {
    const std::size_t wanted = std::min(4 * items_.size(), most_slots);
    if (slots_.size() < wanted) slots_.assign(std::bit_ceil(wanted), items_.end());
    pairs::iterator& slot = slot_of(key);
    if (slot != items_.end() && slot->first == key) return slot;
    const auto found = items_.lower_bound(key);
    if (found != items_.end() && found->first == key) slot = found;
    return found;
  }

  void forget(std::string_view key) { slot_of(key) = items_.end(); }
  void clear() { slots_.assign(1, items_.end()); }

 private:
  static constexpr std::size_t most_slots = std::size_t{1} << 18;

  pairs::iterator& slot_of(std::string_view key) { return slots_[xxh3_64(as_bytes(key)) & (slots_.size() - 1)]; }

  pairs& items_;
  std::vector<pairs::iterator> slots_;  // a power of two of them; end() is empty
};

}  // namespace lockstep::raft::kv
