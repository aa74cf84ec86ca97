// Derives the shape of a type. Its cases mirror those of value_writer in base/values.hpp.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/service/shape.hpp"

#include <ratio>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::replicated::detail {

// --- names: g++ and clang print a function's template arguments in its signature

template <class T>
const char* signature_with_type() noexcept {
  return __PRETTY_FUNCTION__;
}
template <class T, auto Address>
const char* signature_with_address() noexcept {
  return __PRETTY_FUNCTION__;
}

/// Gives the fields of a T constant addresses, without constructing one.
template <class T>
union unbuilt {
  constexpr unbuilt() noexcept : none() {}
  constexpr ~unbuilt() {}
  char none;
  T value;
};
template <class T>
inline const unbuilt<T> unbuilt_value;

template <class Field>
struct field_address {  // clang 14 takes the address of a field as a template argument only inside a struct
  const Field* of;
};

template <class T, std::size_t Number>
using field_type = std::remove_cvref_t<decltype(std::get<Number>(lockstep::detail::tie_fields(std::declval<T&>())))>;

template <class T, std::size_t Number>
const char* field_signature() noexcept {
  return signature_with_address<T, field_address<field_type<T, Number>>{std::addressof(
                                       std::get<Number>(lockstep::detail::tie_fields(unbuilt_value<T>.value)))}>();
}

/// Without namespaces and template arguments. Empty unless T is one of the user's classes.
template <class T>
std::string type_name() {
  if constexpr (lockstep::detail::value_struct<T> || lockstep::detail::value_converted<T>) {
    return last_identifier(signature_with_type<T>());
  } else {
    return {};
  }
}

// --- shapes

class shape_finder {
 public:
  template <class T>
  void find(shape& into) {
    using namespace lockstep::detail;
    if constexpr (std::is_void_v<T>) {
      into.kind = "void";
    } else if constexpr (value_converted<T> || (value_aggregate<T> && !value_container<T>)) {
      if (enter(&unique_to<T>, 0, into)) find_own<T>(into);
    } else if constexpr (value_number<T>) {
      into.kind = kind_of_number<T>();
    } else if constexpr (std::same_as<T, std::string>) {
      into.kind = "string";
    } else if constexpr (value_duration<T>) {
      add<typename T::rep>(into, kind_of_period(T::period::num, T::period::den));
    } else if constexpr (value_time_point<T>) {
      add<typename T::duration>(into, "time");
    } else if constexpr (is_optional<T>::value) {
      add<typename T::value_type>(into, "optional");
    } else if constexpr (is_variant<T>::value) {
      add_alternatives(into, static_cast<const T*>(nullptr));
    } else if constexpr (value_container<T> && !value_hash_table<T>) {
      if (enter(&unique_to<T>, after_own_, into)) find_container<T>(into);
    } else if constexpr (value_tuple<T>) {
      add_elements<T>(into, std::make_index_sequence<std::tuple_size_v<T>>());
    } else {
      refuse_value<T>();
    }
  }

 private:
  template <class T>
  static inline char unique_to = 0;

  /// Returns false, with a reference in `into`, if the type is in entered_ at or after `first`.
  bool enter(const void* type, std::size_t first, shape& into) {
    for (std::size_t i = first; i < entered_.size(); ++i) {
      const auto [outer, depth] = entered_[i];
      if (outer != type) continue;
      into.kind = "up" + std::to_string(depth_ - depth);
      return false;
    }
    entered_.emplace_back(type, depth_);
    return true;
  }

  template <class T>
  void find_own(shape& into) {
    const std::size_t outer = std::exchange(after_own_, entered_.size());
    if constexpr (lockstep::detail::value_converted<T>) {
      find<lockstep::detail::converted_to<T>>(into);
    } else {
      into.kind = "struct";
      add_fields<T>(into, std::make_index_sequence<lockstep::detail::count_fields<T>()>());
    }
    after_own_ = outer;
    entered_.pop_back();
  }
  template <class T>
  void find_container(shape& into) {
    if constexpr (lockstep::detail::value_map<T>) {
      add<typename T::key_type>(into, "map");
      add<typename T::mapped_type>(into, "map");
    } else {
      add<typename T::value_type>(into, lockstep::detail::value_sorted<T> ? "set" : "list");
    }
    entered_.pop_back();
  }

  template <class Part>
  shape& add(shape& to, std::string_view kind) {
    to.kind = kind;
    ++depth_;
    find<std::remove_cv_t<Part>>(to.parts.emplace_back());
    --depth_;
    return to.parts.back();
  }
  template <class T, std::size_t... Numbers>
  void add_fields([[maybe_unused]] shape& to, std::index_sequence<Numbers...>) {
    ((add<field_type<T, Numbers>>(to, "struct").name = last_identifier(field_signature<T, Numbers>())), ...);
  }
  template <class... Types>
  void add_alternatives(shape& to, const std::variant<Types...>*) {
    ((add<Types>(to, "variant").name = type_name<Types>()), ...);
  }
  template <class T, std::size_t... Numbers>
  void add_elements(shape& to, std::index_sequence<Numbers...>) {
    if constexpr (sizeof...(Numbers) == 0) {
      to.kind = "void";
    } else if constexpr (requires { typename T::value_type; }) {
      add<typename T::value_type>(to, "array" + std::to_string(sizeof...(Numbers)));
    } else {
      (add<std::tuple_element_t<Numbers, T>>(to, "tuple"), ...);
    }
  }

  template <class T>
  static std::string kind_of_number() {
    if constexpr (std::is_enum_v<T>) {
      return kind_of_number<std::underlying_type_t<T>>();
    } else if constexpr (std::same_as<T, bool> || std::same_as<T, char>) {  // a char's sign depends on the processor
      return std::same_as<T, bool> ? "bool" : "char";
    } else {
      return (std::is_floating_point_v<T> ? 'f' : std::is_signed_v<T> ? 'i' : 'u') + std::to_string(8 * sizeof(T));
    }
  }
  static std::string kind_of_period(std::intmax_t seconds, std::intmax_t per) {
    if (seconds == 1 && per == std::nano::den) return "ns";
    return std::to_string(seconds) + "/" + std::to_string(per) + "s";
  }

  std::vector<std::pair<const void*, std::size_t>> entered_;  // the types around the current one, and their depths
  // Where entered_ has only containers left. A cycle refers to a container only if it has no struct or converted type.
  std::size_t after_own_ = 0;
  std::size_t depth_ = 0;
};

template <class T>
shape shape_of() {
  shape found;
  shape_finder().find<T>(found);
  return found;
}

}  // namespace lockstep::replicated::detail
