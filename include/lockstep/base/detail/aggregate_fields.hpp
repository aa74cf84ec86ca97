// Finds the fields of an aggregate, for base/values.hpp.
#pragma once

#include "lockstep/base/language.hpp"

#include <cstddef>
#include <tuple>
#include <type_traits>
#include <utility>

namespace lockstep::detail {

inline constexpr std::size_t max_value_fields = 16;

// Converts to any type, so that an aggregate's fields can be counted.
struct any_field {
  std::size_t number;
  template <class T>
  requires(!std::is_reference_v<T>) operator T() const& noexcept;  // NOLINT: implicit on purpose
  // Wins over a field's constructor from any const reference, with which the first would tie.
  template <class T>
  requires(!std::is_reference_v<T>) operator T() const&& noexcept;  // NOLINT: implicit on purpose
};

template <class T, std::size_t... Numbers>
constexpr bool takes_fields(std::index_sequence<Numbers...>) {
  return requires { T{any_field{Numbers}...}; };
}

/// Stops at max_value_fields + 1. A base class counts as one field, and so does each element of a C array.
template <class T, std::size_t Count = 0>
constexpr std::size_t count_fields() {
  if constexpr (Count <= max_value_fields && takes_fields<T>(std::make_index_sequence<Count + 1>())) {
    return count_fields<T, Count + 1>();
  } else {
    return Count;
  }
}

// Empty braces initialize a whole array, and so leave too few fields for the initializers after them.
template <class T, std::size_t... Before, std::size_t... After>
constexpr bool has_array_between(std::index_sequence<Before...>, std::index_sequence<After...>) {
  return requires { T{any_field{Before}..., {}}; }
  &&!requires { T{any_field{Before}..., {}, any_field{After}...}; };
}

template <class T, std::size_t... Numbers>
constexpr bool has_array(std::index_sequence<Numbers...>) {
  return (has_array_between<T>(std::make_index_sequence<Numbers>(),
                               std::make_index_sequence<sizeof...(Numbers) - Numbers - 1>()) ||
          ...);
}

// Converts to a base class of T: to any, or only to one with a single field.
template <class T, bool OfOneField>
struct any_base {
  template <class Base>
  requires(std::is_base_of_v<Base, T> && !std::is_same_v<Base, T> && (!OfOneField || count_fields<Base>() == 1))
  operator Base() const noexcept;  // NOLINT: implicit on purpose
};

template <class T, class First>
concept begins_with = requires {
  T{First{}};
};

// A first field that accepts anything, such as std::any, accepts any_base too.
struct unrelated_value {};
template <class T>
concept has_base_class = begins_with<T, any_base<T, false>> && !begins_with<T, unrelated_value>;

/// Why tie_fields() cannot take an aggregate apart.
enum class aggregate_fault { none, uncountable, base_class, c_array, too_many_fields };

template <class T>
constexpr aggregate_fault fault_of_aggregate() {
  constexpr std::size_t count = count_fields<T>();
  if constexpr (has_base_class<T>) {
    constexpr bool has_one_field = count == 1 && begins_with<T, any_base<T, true>>;
    return has_one_field ? aggregate_fault::none : aggregate_fault::base_class;
  } else if constexpr (count == 0) {
    return std::is_empty_v<T> ? aggregate_fault::none : aggregate_fault::uncountable;
  } else if constexpr (has_array<T>(std::make_index_sequence<count>())) {
    return aggregate_fault::c_array;
  } else {
    return count > max_value_fields ? aggregate_fault::too_many_fields : aggregate_fault::none;
  }
}

template <class T, aggregate_fault Fault>
inline constexpr bool has_fault = fault_of_aggregate<T>() == Fault;

/// References to the fields of an aggregate, in their order. @pre it has no aggregate_fault.
template <class T>
constexpr auto tie_fields(T& of) {
  constexpr std::size_t count = count_fields<std::remove_const_t<T>>();
  if constexpr (count == 0) {
    return std::tuple<>();
  } else if constexpr (count == 1) {
    auto& [a] = of;
    return std::tie(a);
  } else if constexpr (count == 2) {
    auto& [a, b] = of;
    return std::tie(a, b);
  } else if constexpr (count == 3) {
    auto& [a, b, c] = of;
    return std::tie(a, b, c);
  } else if constexpr (count == 4) {
    auto& [a, b, c, d] = of;
    return std::tie(a, b, c, d);
  } else if constexpr (count == 5) {
    auto& [a, b, c, d, e] = of;
    return std::tie(a, b, c, d, e);
  } else if constexpr (count == 6) {
    auto& [a, b, c, d, e, f] = of;
    return std::tie(a, b, c, d, e, f);
  } else if constexpr (count == 7) {
    auto& [a, b, c, d, e, f, g] = of;
    return std::tie(a, b, c, d, e, f, g);
  } else if constexpr (count == 8) {
    auto& [a, b, c, d, e, f, g, h] = of;
    return std::tie(a, b, c, d, e, f, g, h);
  } else if constexpr (count == 9) {
    auto& [a, b, c, d, e, f, g, h, i] = of;
    return std::tie(a, b, c, d, e, f, g, h, i);
  } else if constexpr (count == 10) {
    auto& [a, b, c, d, e, f, g, h, i, j] = of;
    return std::tie(a, b, c, d, e, f, g, h, i, j);
  } else if constexpr (count == 11) {
    auto& [a, b, c, d, e, f, g, h, i, j, k] = of;
    return std::tie(a, b, c, d, e, f, g, h, i, j, k);
  } else if constexpr (count == 12) {
    auto& [a, b, c, d, e, f, g, h, i, j, k, l] = of;
    return std::tie(a, b, c, d, e, f, g, h, i, j, k, l);
  } else if constexpr (count == 13) {
    auto& [a, b, c, d, e, f, g, h, i, j, k, l, m] = of;
    return std::tie(a, b, c, d, e, f, g, h, i, j, k, l, m);
  } else if constexpr (count == 14) {
    auto& [a, b, c, d, e, f, g, h, i, j, k, l, m, n] = of;
    return std::tie(a, b, c, d, e, f, g, h, i, j, k, l, m, n);
  } else if constexpr (count == 15) {
    auto& [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o] = of;
    return std::tie(a, b, c, d, e, f, g, h, i, j, k, l, m, n, o);
  } else if constexpr (count == 16) {
    auto& [a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p] = of;
    return std::tie(a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p);
  }
}

}  // namespace lockstep::detail
