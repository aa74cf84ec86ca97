// A small sorted set of nodes.
#pragma once

#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/ids.hpp"

#include <algorithm>
#include <cstddef>
#include <initializer_list>
#include <vector>

namespace lockstep::quorums {

/// Unique node ids in ascending order. They are contiguous, because every message reads the set and it rarely changes.
class id_set {
 public:
  using const_iterator = std::vector<node_id>::const_iterator;

  id_set() = default;
  /// Sorts `ids`, and drops duplicates.
  id_set(std::initializer_list<node_id> ids) {
    for (const node_id id : ids) insert(id);
  }

  /// Points to the lowest id. A change of the set invalidates its iterators.
  [[nodiscard]] const_iterator begin() const noexcept { return ids_.begin(); }
  /// Points past the highest id.
  [[nodiscard]] const_iterator end() const noexcept { return ids_.end(); }
  /// The number of distinct ids.
  [[nodiscard]] std::size_t size() const noexcept { return ids_.size(); }
  /// Whether the set has no id.
  [[nodiscard]] bool empty() const noexcept { return ids_.empty(); }

  /// Looks `id` up by binary search.
  [[nodiscard]] bool contains(node_id id) const noexcept { return std::binary_search(begin(), end(), id); }

  /// Whether `other` is a subset of this set.
  [[nodiscard]] bool includes(const id_set& other) const noexcept {
    return std::includes(begin(), end(), other.begin(), other.end());
  }

  /// The number of ids that are in both sets.
  [[nodiscard]] std::size_t common_with(const id_set& other) const noexcept {
    return static_cast<std::size_t>(std::count_if(begin(), end(), [&](node_id id) { return other.contains(id); }));
  }

  /// Adds `id` unless it is present, in linear time.
  void insert(node_id id) {
    const auto at = std::lower_bound(begin(), end(), id);
    if (at == end() || *at != id) ids_.insert(at, id);
  }

  /// Makes this set the union of both.
  void insert(const id_set& other) {
    for (const node_id id : other) insert(id);
  }

  /// Removes `id` if it is present.
  void erase(node_id id) { std::erase(ids_, id); }

  /// Removes each id for which `predicate` returns true.
  template <class Predicate>
  void erase_if(Predicate&& predicate) {
    std::erase_if(ids_, predicate);
  }

  /// Removes all ids, and keeps the memory.
  void clear() noexcept { ids_.clear(); }

  friend bool operator==(const id_set&, const id_set&) = default;

 private:
  std::vector<node_id> ids_;
};

}  // namespace lockstep::quorums

namespace lockstep::replicated {
using quorums::id_set;
}  // namespace lockstep::replicated
