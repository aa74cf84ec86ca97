// A record is a plain struct with a description beside it:
//
//   template <>
//   struct prkdb::record_of<order> {
//     static constexpr std::string_view name = "order";  // of the collection: stored, so never change it
//     static constexpr auto key = &order::id;            // a whole number or a std::string
//     static constexpr auto fields = std::tuple(field("id", &order::id), field("cents", &order::cents));
//   };
//
// Fields are bool, numbers, enumerations, std::string (UTF-8), structs with `fields` of their own, and std::optional,
// std::vector and std::map<std::string, …> of these. They are stored by name. A missing field keeps its default, an
// unknown one is ignored by reads, and one of another type is an error that names it.
#pragma once

#include "kit/utf8.hpp"
#include "prkdb/core/registry.hpp"

#include <array>
#include <charconv>
#include <cmath>
#include <limits>
#include <tuple>

namespace lockstep::prkdb {

template <class T>
struct record_of {
  static_assert(sizeof(T) == 0, "describe this type by a prkdb::record_of<>: see prkdb/record.hpp");
};

template <class T, class Member>
struct field {
  constexpr field(const char* stored_as, Member T::*of) : name(stored_as), member(of) {}
  const char* name;
  Member T::*member;
};

template <class T>
using key_of = std::remove_cvref_t<decltype(std::declval<T>().*record_of<T>::key)>;

namespace mapping {

using path = json::json_pointer;

template <class T, template <class...> class Of>
inline constexpr bool is_a = false;
template <template <class...> class Of, class... Parts>
inline constexpr bool is_a<Of<Parts...>, Of> = true;

inline void expect(bool holds, const path& at, const char* what) {
  if (!holds) throw error(fault::invalid, "field " + at.to_string() + ": expected " + what);
}

template <class T, class Visit>
void for_each_field(Visit visit) {
  std::apply([&](const auto&... each) { (visit(each.name, each.member), ...); }, record_of<T>::fields);
}

/// 0.1 for 0.1f, not 0.10000000149011612.
inline double with_same_digits(float value) {
  std::array<char, 32> text{};
  const double made = json::parse(text.data(), std::to_chars(text.begin(), text.end(), value).ptr).get<double>();
  const bool reads_back = std::abs(made) <= std::numeric_limits<float>::max() && static_cast<float>(made) == value;
  return reads_back ? made : value;
}

/// @param structs  gets the paths of the structs, except in vectors, whose elements may have moved.
template <class T>
json write(const T& value, const path& at, std::vector<std::string>* structs) {
  if constexpr (is_a<T, std::optional>) {
    return value ? mapping::write(*value, at, structs) : json();
  } else if constexpr (is_a<T, std::vector>) {
    json all = json::array();
    for (const auto& each : value) all.push_back(mapping::write(each, at / all.size(), nullptr));
    return all;
  } else if constexpr (is_a<T, std::map>) {
    json all = json::object();
    for (const auto& [name, each] : value) all[name] = mapping::write(each, at / name, structs);
    return all;
  } else if constexpr (std::is_enum_v<T>) {
    return static_cast<std::underlying_type_t<T>>(value);
  } else if constexpr (std::is_same_v<T, std::string>) {
    expect(examples::is_utf8(value), at, "UTF-8");
    return value;
  } else if constexpr (std::is_arithmetic_v<T>) {
    expect(std::isfinite(value), at, "a finite number");
    if constexpr (std::is_same_v<T, float>) return with_same_digits(value);
    return value;
  } else {
    if (structs) structs->push_back(at.to_string());
    json all = json::object();
    for_each_field<T>(
        [&](const char* name, auto member) { all[name] = mapping::write(value.*member, at / name, structs); });
    return all;
  }
}

template <class T>
T read_scalar(const json& from, const path& at) {
  if constexpr (std::is_same_v<T, std::string>) {
    expect(from.is_string(), at, "a string");
  } else if constexpr (std::is_same_v<T, bool>) {
    expect(from.is_boolean(), at, "true or false");
  } else if constexpr (std::is_floating_point_v<T>) {
    expect(from.is_number() && std::abs(from.get<double>()) <= std::numeric_limits<T>::max(), at,
           "a number in the field's range");
  } else {
    expect(from.is_number_integer(), at, "a whole number");
    expect(from.is_number_unsigned() ? std::in_range<T>(from.get<std::uint64_t>())
                                     : std::in_range<T>(from.get<std::int64_t>()),
           at, "a number in the field's range");
  }
  return from.get<T>();
}

template <class T>
void read(const json& from, const path& at, T& value) {
  if constexpr (is_a<T, std::optional>) {
    value.reset();
    if (!from.is_null()) mapping::read(from, at, value.emplace());
  } else if constexpr (is_a<T, std::vector>) {
    expect(from.is_array(), at, "an array");
    value.clear();
    for (const json& each : from) {
      typename T::value_type next{};
      mapping::read(each, at / value.size(), next);
      value.push_back(std::move(next));
    }
  } else if constexpr (is_a<T, std::map>) {
    expect(from.is_object(), at, "an object");
    value.clear();
    for (const auto& each : from.items()) mapping::read(each.value(), at / each.key(), value[each.key()]);
  } else if constexpr (std::is_enum_v<T>) {
    value = static_cast<T>(read_scalar<std::underlying_type_t<T>>(from, at));
  } else if constexpr (std::is_arithmetic_v<T> || std::is_same_v<T, std::string>) {
    value = read_scalar<T>(from, at);
  } else {
    expect(from.is_object(), at, "an object");
    for_each_field<T>([&](const char* name, auto member) {
      if (const auto found = from.find(name); found != from.end()) mapping::read(*found, at / name, value.*member);
    });
  }
}

inline std::string key_text(const std::string& key) { return key; }
std::string key_text(std::integral auto key) { return std::to_string(key); }

template <class Key>
Key read_key(std::string_view text) {
  if constexpr (std::integral<Key>) {
    Key key{};
    std::from_chars(text.data(), text.data() + text.size(), key);
    if (key_text(key) != text) throw error(fault::invalid, "the key is not a whole number in its field's range");
    return key;
  } else {
    return Key(text);
  }
}

/// @throws error: invalid, which names collection, key and field.
template <class T>
T read_record(std::string_view key, const json& value) try {
  T made{};
  made.*record_of<T>::key = read_key<key_of<T>>(key);
  mapping::read(value, path(), made);
  if (key_text(made.*record_of<T>::key) != key) throw error(fault::invalid, "the value has another key");
  return made;
} catch (const error& why) {
  throw error(why.kind(), std::string(record_of<T>::name) + " " + std::string(key) + ": " + why.what());
}

template <class T>
collection_type type_of(strategy conflicts) {
  return {std::move(conflicts), [](std::string_view key, const json& value) { (void)read_record<T>(key, value); }};
}

}  // namespace mapping

/// A custom strategy. `choose(earlier, later)` takes and returns `std::optional<T>`, where empty means a removal. It
/// must depend only on its arguments. If it throws, the last write wins.
template <class T, class Choose>
strategy resolve_with(Choose choose) {
  const auto untyped = [choose](const std::optional<json>& earlier, const std::optional<json>& later) {
    std::optional<T> first, second;
    mapping::read(earlier.value_or(json()), mapping::path(), first);
    mapping::read(later.value_or(json()), mapping::path(), second);
    const std::optional<T> chosen = choose(first, second);
    if (!chosen) return std::optional<json>();
    std::vector<std::string> structs;
    std::string text = document_text(mapping::write(*chosen, mapping::path(), &structs));
    for (const auto* const side : {&later, &earlier}) {
      if (*side) text = keep_unknown_fields((*side)->dump(), text, structs);
    }
    return std::make_optional(json::parse(text));
  };
  return {strategy::rule::custom, untyped};
}

}  // namespace lockstep::prkdb
