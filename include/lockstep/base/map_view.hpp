// map_view: reads a sorted map as it was at one moment, in pieces, while the map changes.
#pragma once

#include "lockstep/base/language.hpp"

#include <map>
#include <optional>
#include <utility>

namespace lockstep {

/// Reads a sorted map as it was at one moment, in pieces, while the map changes.
///
/// @code
/// map_view<std::map<std::string, int>> view(map);
/// view.before_change(key, old_value);      // the map's owner calls this before each change
/// while (view.read([&](const std::string& key, int value) { ...; return has_room(); })) co_await store_piece();
/// @endcode
///
/// Creating a view copies nothing. An entry is copied only if it changes before it was read. state/cow_map.hpp is a map
/// that calls before_change() by itself.
///
/// Thread safety: none.
template <class Map>
class map_view {
 public:
  using key_type = typename Map::key_type;
  using mapped_type = typename Map::mapped_type;

  /// @param map  must outlive the view.
  explicit map_view(const Map& map) : map_(map), changed_(map.key_comp()) {}
  /// Leaves out the keys before `first`.
  map_view(const Map& map, key_type first) : map_(map), changed_(map.key_comp()), bound_(std::move(first)) {}

  /// @param old  the key's present value; null if the key is absent.
  template <class Key>
  void before_change(const Key& key, const mapped_type* old) {
    if (!is_unread(key) || changed_.contains(key)) return;
    changed_.emplace(key_type(key), old ? std::optional<mapped_type>(*old) : std::nullopt);
  }

  /// Passes the next entries to `visit(key, value)`, in order, until that returns false. It must not change the map.
  /// @return false if the view has ended instead.
  template <class Visit>
  bool read(Visit visit) {
    auto live = !bound_ ? map_.begin() : has_read_bound_ ? map_.upper_bound(*bound_) : map_.lower_bound(*bound_);
    while (!has_ended_ && (live != map_.end() || !changed_.empty())) {
      if (changed_.empty() || (live != map_.end() && less(live->first, changed_.begin()->first))) {
        const auto unchanged = live++;
        if (!visit(unchanged->first, unchanged->second)) return pause_after(unchanged->first);
        continue;
      }
      const auto old = changed_.extract(changed_.begin());
      if (live != map_.end() && !less(old.key(), live->first)) ++live;
      if (old.mapped() && !visit(old.key(), *old.mapped())) return pause_after(old.key());
    }
    has_ended_ = true;
    return false;
  }

 private:
  template <class Left, class Right>
  [[nodiscard]] bool less(const Left& left, const Right& right) const {
    return changed_.key_comp()(left, right);
  }
  template <class Key>
  [[nodiscard]] bool is_unread(const Key& key) const {
    if (has_ended_) return false;
    return !bound_ || (has_read_bound_ ? less(*bound_, key) : !less(key, *bound_));
  }
  bool pause_after(const key_type& key) {
    bound_ = key;
    has_read_bound_ = true;
    return true;
  }

  const Map& map_;
  std::map<key_type, std::optional<mapped_type>, typename Map::key_compare> changed_;  // nothing: the key was absent
  std::optional<key_type> bound_;                                                      // the unread keys begin here
  bool has_read_bound_ = false;
  bool has_ended_ = false;
};

}  // namespace lockstep
