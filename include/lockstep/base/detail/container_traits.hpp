// Recognizes containers, and the classes that only look like one, for base/values.hpp.
#pragma once

#include "lockstep/base/detail/aggregate_fields.hpp"

#include <concepts>
#include <cstddef>
#include <type_traits>
#include <utility>

namespace lockstep::detail {

template <class T>
concept container_like = requires(T container, void (&take)(const typename T::value_type&)) {
  { container.size() } -> std::convertible_to<std::size_t>;
  container.clear();
  take(*container.begin());
};

// The class that declares a function: T itself, or one of its bases.
template <class Function, class Owner>
Owner owner_of(Function Owner::*);
template <class T>
using clear_owner = decltype(detail::owner_of(&T::clear));
template <class T>
using size_owner = decltype(detail::owner_of(&T::size));
template <class T>
using swap_owner = decltype(detail::owner_of(&T::swap));

template <class T>
concept is_own_element =
    std::is_same_v<typename T::value_type, T> || std::is_same_v<typename T::value_type::second_type, T>;

/// A node of a document, such as nlohmann::json or a property tree. Its elements are its children, and lack its value.
template <class T>
concept document_node = is_own_element<clear_owner<T>> &&
    !(std::same_as<clear_owner<T>, T> && std::is_aggregate_v<T> && count_fields<T>() == 1);

/// Virtual functions and a wider alignment take room too.
template <class T, class Base>
concept adds_fields = sizeof(T) >= sizeof(Base) +
                                       (std::is_polymorphic_v<T> && !std::is_polymorphic_v<Base> ? sizeof(void*) : 0) +
                                       alignof(T);

/// A small vector is larger than its base too, but the rest is storage, which its own swap() exchanges.
template <class T>
concept swaps_whole = sizeof(swap_owner<T>) == sizeof(T);

template <class T, class Base>
concept extends = adds_fields<T, Base> && !swaps_whole<T> && container_like<Base> && !std::is_empty_v<Base> &&
                  std::is_default_constructible_v<Base>;

/// Derives from a complete container, and adds fields that neither clear() nor swap() knows.
template <class T>
concept extended_container = extends<T, clear_owner<T>>;

/// With its own clear(), such a class may compute the fields from its elements.
template <class T>
concept may_lose_fields = extends<T, size_owner<T>>;

template <class T>
concept more_than_elements = container_like<T> &&(document_node<T> || extended_container<T>);

template <class T>
concept value_container = container_like<T> && !more_than_elements<T>;

/// Matches sets and maps. The reader checks the order of their elements.
template <class T>
concept value_sorted = value_container<T> && requires {
  typename T::key_compare;
};

template <class T>
concept value_map = requires {
  typename T::mapped_type;
};

template <class T>
concept has_buckets = requires(T table) {
  table.bucket_count();
};
template <class T>
concept has_hasher = requires {
  typename T::hasher;
};
template <class T>
concept is_qt_hash = requires(T table, typename T::key_type) {
  table.squeeze();
};
template <class T>
concept is_reversible = requires(T container) {
  container.rbegin();
};
template <class T>
concept value_hash_table = has_buckets<T> ||((has_hasher<T> || is_qt_hash<T>)&&!is_reversible<T>);

template <class T>
concept appends_entries = requires(T map, typename T::key_type key, typename T::mapped_type mapped) {
  map.emplace_hint(map.end(), std::move(key), std::move(mapped));
};
template <class T>
concept appends_elements = requires(T container, typename T::value_type next) {
  container.insert(container.end(), std::move(next));
};
/// Has the function by which the reader adds an element.
template <class T>
concept fillable = (value_sorted<T> && appends_entries<T>) || (!(value_sorted<T> && value_map<T>)&&appends_elements<T>);

template <class T>
concept has_stateful_order = value_sorted<T> && !std::is_empty_v<typename T::key_compare>;

template <class T>
concept ring_buffer = requires(T ring) {
  ring.set_capacity(ring.capacity());
  ring.full();
};

/// False if one more element would exceed a fixed capacity, or be compared by a null function.
template <class T>
bool can_grow([[maybe_unused]] const T& container) {
  if constexpr (has_stateful_order<T> && requires { container.key_comp() == nullptr; }) {
    return container.key_comp() != nullptr;
  } else if constexpr (requires { container.max_size() == container.capacity(); }) {
    return container.size() < container.capacity() || container.capacity() != container.max_size();
  } else {
    return true;
  }
}

}  // namespace lockstep::detail
