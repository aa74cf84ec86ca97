// [building material] cow_map: a sorted, copy-on-write map for a large state. Pure.
//
//   struct store {
//     raft::cow_map<std::string, std::string> all;      // was a std::map
//     void apply(const put& it, const raft::context&) { all[it.key] = it.value; }
//   };
//
// If it is a field of a service's state, snapshots write and read it in pieces, and the member works in between. Its
// encoding is that of a std::map, so it can replace one in a running service.
//
// Its iterators are constant. Change a value through operator[] or at(), and do not keep that reference beyond the call
// of apply(). The first change of an entry during a snapshot copies that entry.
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

/// Has the functions of std::map that are listed here, with their meaning. Thread safety: none.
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
    explicit view(const cow_map& of) : map_view<map_type>(of.entries()), kept_(of.storage_) {
      kept_->views.push_back(this);
    }
    view(const view&) = delete;
    ~view() { std::erase(kept_->views, static_cast<map_view<map_type>*>(this)); }
    using map_view<map_type>::read;

   private:
    const std::shared_ptr<storage> kept_;
  };

  cow_map() = default;
  cow_map(std::initializer_list<value_type> entries) { storage_->entries = entries; }
  cow_map(const cow_map& other) { storage_->entries = other.entries(); }
  cow_map(cow_map&& other) { storage_.swap(other.storage_); }  // NOLINT(*-noexcept-move-*): `other` gets new storage
  cow_map& operator=(cow_map other) noexcept {
    storage_.swap(other.storage_);
    return *this;
  }

  // --- reading

  [[nodiscard]] const_iterator begin() const noexcept { return entries().begin(); }
  [[nodiscard]] const_iterator end() const noexcept { return entries().end(); }
  [[nodiscard]] auto rbegin() const noexcept { return entries().rbegin(); }
  [[nodiscard]] auto rend() const noexcept { return entries().rend(); }
  [[nodiscard]] std::size_t size() const noexcept { return entries().size(); }
  [[nodiscard]] bool empty() const noexcept { return entries().empty(); }
  [[nodiscard]] key_compare key_comp() const { return entries().key_comp(); }
  [[nodiscard]] const_iterator find(const Key& key) const { return entries().find(key); }
  [[nodiscard]] bool contains(const Key& key) const { return entries().contains(key); }
  [[nodiscard]] const_iterator lower_bound(const Key& key) const { return entries().lower_bound(key); }
  [[nodiscard]] const_iterator upper_bound(const Key& key) const { return entries().upper_bound(key); }
  [[nodiscard]] const Value& at(const Key& key) const { return entries().at(key); }
  friend bool operator==(const cow_map& left, const cow_map& right) { return left.entries() == right.entries(); }

  // --- changing

  Value& operator[](const Key& key) { return before_change(key)[key]; }
  Value& at(const Key& key) { return before_change(key).at(key); }
  std::pair<const_iterator, bool> insert_or_assign(const Key& key, Value value) {
    return before_change(key).insert_or_assign(key, std::move(value));
  }
  template <class... Arguments>
  std::pair<const_iterator, bool> try_emplace(const Key& key, Arguments&&... arguments) {
    return before_change(key).try_emplace(key, std::forward<Arguments>(arguments)...);
  }
  const_iterator emplace_hint(const_iterator hint, Key key, Value value) {
    map_type& all = before_change(key);
    return all.emplace_hint(hint, std::move(key), std::move(value));
  }
  std::size_t erase(const Key& key) { return before_change(key).erase(key); }
  const_iterator erase(const_iterator place) { return before_change(place->first).erase(place); }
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
