// A sorted, copy-on-write map for a large state. Pure.
#pragma once

#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/map_view.hpp"

#include <cstddef>
#include <functional>
#include <initializer_list>
#include <map>
#include <memory>
#include <utility>
#include <vector>

namespace lockstep::replicated {

/// A sorted, copy-on-write map for a large state. Its functions mean the same as those of std::map.
///
/// @code
///   struct store {
///     replicated::cow_map<std::string, std::string> all;      // was a std::map
///     void apply(const put& it, const replicated::context&) { all[it.key] = it.value; }
///   };
/// @endcode
///
/// If it is a field of a service's state, snapshots write and read it in pieces, and the member works in between. Its
/// encoding is that of a std::map, so it can replace one in a running service.
///
/// Its iterators are constant. Change a value through operator[] or at(), and do not keep that reference beyond the
/// call of apply(). The first change of an entry during a snapshot copies that entry.
///
/// Thread safety: none.
template <class Key, class Value, class Compare = std::less<Key>>
class cow_map {
  using map_type = std::map<Key, Value, Compare>;
  struct storage {
    map_type entries;
    std::vector<map_view<map_type>*> views;
  };

 public:
  using key_type = Key;
  using mapped_type = Value;
  using value_type = typename map_type::value_type;
  using key_compare = Compare;
  using const_iterator = typename map_type::const_iterator;
  using iterator = const_iterator;

  /// The entries as they are at its construction; see map_view::read(). It may outlive the map.
  class view : map_view<map_type> {
   public:
    /// Copies nothing. From now on the map saves an entry for this view before it changes that entry.
    explicit view(const cow_map& map) : map_view<map_type>(map.entries()), kept_(map.storage_) {
      kept_->views.push_back(this);
    }
    view(const view&) = delete;
    ~view() { std::erase(kept_->views, static_cast<map_view<map_type>*>(this)); }
    using map_view<map_type>::read;

   private:
    const std::shared_ptr<storage> kept_;
  };

  cow_map() = default;
  /// Starts with these entries, and no view.
  cow_map(std::initializer_list<value_type> entries) { storage_->entries = entries; }
  /// Copies all entries at once. For a cheap snapshot, use a view.
  cow_map(const cow_map& other) { storage_->entries = other.entries(); }
  /// Takes over the entries and their views. It allocates, because `other` stays usable as an empty map.
  cow_map(cow_map&& other) { storage_.swap(other.storage_); }  // NOLINT(*-noexcept-move-*): `other` gets new storage
  /// Replaces all entries. Open views keep the old ones.
  cow_map& operator=(cow_map other) noexcept {
    storage_.swap(other.storage_);
    return *this;
  }

  // --- reading

  /// A constant iterator to the entry with the lowest key.
  [[nodiscard]] const_iterator begin() const noexcept { return entries().begin(); }
  /// A constant iterator past the entry with the highest key.
  [[nodiscard]] const_iterator end() const noexcept { return entries().end(); }
  /// A constant reverse iterator to the entry with the highest key.
  [[nodiscard]] auto rbegin() const noexcept { return entries().rbegin(); }
  /// The end of the range that rbegin() starts.
  [[nodiscard]] auto rend() const noexcept { return entries().rend(); }
  /// The number of entries, without the copies that views hold.
  [[nodiscard]] std::size_t size() const noexcept { return entries().size(); }
  /// Whether the map has no entry now, whatever its views hold.
  [[nodiscard]] bool empty() const noexcept { return entries().empty(); }
  /// The function object that orders the keys.
  [[nodiscard]] key_compare key_comp() const { return entries().key_comp(); }
  /// A constant iterator to the entry, or end(). It never copies the entry.
  [[nodiscard]] const_iterator find(const Key& key) const { return entries().find(key); }
  /// Looks `key` up in logarithmic time.
  [[nodiscard]] bool contains(const Key& key) const { return entries().contains(key); }
  /// The first entry whose key is not less than `key`, or end().
  [[nodiscard]] const_iterator lower_bound(const Key& key) const { return entries().lower_bound(key); }
  /// The first entry whose key is greater than `key`, or end().
  [[nodiscard]] const_iterator upper_bound(const Key& key) const { return entries().upper_bound(key); }
  /// Reads a value without copying it for a view. @throws std::out_of_range if the key is missing.
  [[nodiscard]] const Value& at(const Key& key) const { return entries().at(key); }
  friend bool operator==(const cow_map& left, const cow_map& right) { return left.entries() == right.entries(); }

  // --- changing

  /// Returns a value for changing, and inserts a default one if the key is missing. Do not keep the reference beyond
  /// apply().
  Value& operator[](const Key& key) { return before_change(key)[key]; }
  /// Returns a value for changing. Do not keep the reference beyond apply(). @throws std::out_of_range if the key is
  /// missing.
  Value& at(const Key& key) { return before_change(key).at(key); }
  /// Sets the value of `key`. @return the entry, and whether it is new.
  std::pair<const_iterator, bool> insert_or_assign(const Key& key, Value value) {
    return before_change(key).insert_or_assign(key, std::move(value));
  }
  /// Constructs a value only if the key is missing. @return the entry, and whether it is new.
  template <class... Arguments>
  std::pair<const_iterator, bool> try_emplace(const Key& key, Arguments&&... arguments) {
    return before_change(key).try_emplace(key, std::forward<Arguments>(arguments)...);
  }
  /// Inserts an entry unless the key exists. That is fastest if it belongs just before `hint`.
  const_iterator emplace_hint(const_iterator hint, Key key, Value value) {
    map_type& all = before_change(key);
    return all.emplace_hint(hint, std::move(key), std::move(value));
  }
  /// Removes the entry, which open views still see. @return 1, or 0 if the key is missing.
  std::size_t erase(const Key& key) { return before_change(key).erase(key); }
  /// Removes the entry at `place`. @return the entry after it.
  const_iterator erase(const_iterator place) { return before_change(place->first).erase(place); }
  /// Removes all entries without copying any.
  void clear() { storage_ = std::make_shared<storage>(); }  // open views keep the old entries

 private:
  [[nodiscard]] const map_type& entries() const noexcept { return storage_->entries; }

  map_type& before_change(const Key& key) {
    for (map_view<map_type>* const each : storage_->views) {
      const auto old = find(key);
      each->before_change(key, old == end() ? nullptr : &old->second);
    }
    return storage_->entries;
  }

  std::shared_ptr<storage> storage_ = std::make_shared<storage>();  // never null
};

}  // namespace lockstep::replicated
