// values: serialises plain C++ types. A struct needs no description or macro, because the compiler finds its fields.
//
//   struct acquire { std::string lock; duration lease; };
//   byte_buffer bytes;
//   write_value(bytes, acquire{"file", 10s});
//   const std::optional<acquire> same = read_value<acquire>(bytes.view());   // empty if the bytes are invalid
//
// Types: bool, integers, enumerations, floating point; std::string; durations and time points; optional, variant, pair,
// tuple, array; vector, deque, list, set, map, multimap, multiset; and aggregates of these with up to 16 fields,
// without base classes, references and C arrays.
//
// The encoding is little-endian. A container is its element count (u32), then its elements. The value of an optional
// follows a u8 (0 or 1), and the value of a variant follows the index of its alternative (u8). A nested aggregate is
// its size in bytes (u32), then its fields; the outermost aggregate has no size.
// A later version may therefore add fields at the end of any aggregate. Fields that older bytes lack keep the values of
// T{}. Unknown trailing fields are rejected. Equal values have equal bytes, except for floating-point zeros.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/aggregate_fields.hpp"
#include "lockstep/base/fields.hpp"

#include <array>
#include <bit>
#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <tuple>
#include <type_traits>
#include <utility>
#include <variant>

namespace lockstep {

/// Appends `value` to `to`.
template <class T>
void write_value(byte_buffer& to, const T& value);

/// @return nothing unless `from` is exactly the encoding of a T, or of an earlier version of T.
template <class T>
std::optional<T> read_value(bytes_view from);

// --- implementation

namespace detail {

template <class T>
concept value_number = std::is_arithmetic_v<T> || std::is_enum_v<T>;

template <class T>
concept value_duration = requires {
  typename T::period;
}
&&std::same_as<T, std::chrono::duration<typename T::rep, typename T::period>>;

template <class T>
concept value_time_point = requires {
  typename T::clock;
}
&&std::same_as<T, std::chrono::time_point<typename T::clock, typename T::duration>>;

template <class T>
concept value_hash_table = requires(T table) {
  table.bucket_count();
};

template <class T>
concept value_container = requires(T container) {
  typename T::value_type;
  { container.size() } -> std::convertible_to<std::size_t>;
  container.clear();
  container.begin();
};

/// Matches sets and maps. The reader checks the order of their elements.
template <class T>
concept value_sorted = value_container<T> && requires {
  typename T::key_compare;
};

template <class T>
struct is_variant : std::false_type {};
template <class... Types>
struct is_variant<std::variant<Types...>> : std::true_type {};
template <class T>
struct is_optional : std::false_type {};
template <class T>
struct is_optional<std::optional<T>> : std::true_type {};

/// Matches pair, tuple and std::array.
template <class T>
concept value_tuple = requires {
  std::tuple_size<T>::value;
};

template <class T>
concept value_aggregate = std::is_aggregate_v<T> && !value_tuple<T> && !std::is_array_v<T>;

template <std::size_t Size>
using bits_of_size = std::conditional_t<
    Size == 1, std::uint8_t,
    std::conditional_t<Size == 2, std::uint16_t, std::conditional_t<Size == 4, std::uint32_t, std::uint64_t>>>;

template <class T>
inline constexpr bool no_value_type = false;

class value_writer {
 public:
  explicit value_writer(byte_buffer& to) noexcept : to_(to) {}

  template <class T>
  void write(const T& value) {
    if constexpr (value_number<T>) {
      static_assert(sizeof(T) <= 8, "long double has no size that is the same on every machine");
      field_writer(to_).number(std::bit_cast<bits_of_size<sizeof(T)>>(value));
    } else if constexpr (std::same_as<T, std::string>) {
      field_writer(to_).text(value);
    } else if constexpr (value_duration<T>) {
      write(value.count());
    } else if constexpr (value_time_point<T>) {
      write(value.time_since_epoch());
    } else if constexpr (is_optional<T>::value) {
      write(value.has_value());
      if (value) write(*value);
    } else if constexpr (is_variant<T>::value) {
      write(static_cast<std::uint8_t>(value.index()));
      std::visit([this](const auto& alternative) { this->write(alternative); }, value);
    } else if constexpr (value_hash_table<T>) {
      static_assert(no_value_type<T>, "a hash table has no order that is the same on every node: use a map or a set");
    } else if constexpr (value_container<T>) {
      write(static_cast<std::uint32_t>(value.size()));
      for (const typename T::value_type& each : value) write(each);
    } else if constexpr (value_tuple<T>) {
      std::apply([this](const auto&... each) { (this->write(each), ...); }, value);
    } else if constexpr (value_aggregate<T>) {
      const std::size_t at = to_.size();
      write(std::uint32_t{0});
      write_fields(value);
      store_le(to_.data() + at, static_cast<std::uint32_t>(to_.size() - at - sizeof(std::uint32_t)));
    } else {
      static_assert(no_value_type<T>, "write_value() does not support this type: see lockstep/base/values.hpp");
    }
  }

  template <class T>
  void write_fields(const T& of) {
    std::apply([this](const auto&... each) { (this->write(each), ...); }, tie_fields(of));
  }

 private:
  byte_buffer& to_;
};

class value_reader {
 public:
  explicit value_reader(bytes_view from) noexcept : from_(from) {}

  /// Whether every value was present and valid, and no bytes remain.
  [[nodiscard]] bool complete() const noexcept { return sound_ && from_.complete(); }

  template <class T>
  void read(T& value) {
    if constexpr (std::same_as<T, bool>) {
      const auto bit = from_.number<std::uint8_t>();
      sound_ = sound_ && bit <= 1;
      value = bit == 1;
    } else if constexpr (value_number<T>) {
      value = std::bit_cast<T>(from_.number<bits_of_size<sizeof(T)>>());
    } else if constexpr (std::same_as<T, std::string>) {
      value = from_.text();
    } else if constexpr (value_duration<T>) {
      typename T::rep count{};
      read(count);
      value = T(count);
    } else if constexpr (value_time_point<T>) {
      typename T::duration since{};
      read(since);
      value = T(since);
    } else if constexpr (is_optional<T>::value) {
      bool is_there = false;
      read(is_there);
      value.reset();
      if (is_there && good()) read(value.emplace());
    } else if constexpr (is_variant<T>::value) {
      read_variant(value, std::make_index_sequence<std::variant_size_v<T>>());
    } else if constexpr (value_container<T>) {
      read_container(value);
    } else if constexpr (value_tuple<T>) {
      std::apply([this](auto&... each) { (this->read(each), ...); }, value);
    } else if constexpr (value_aggregate<T>) {
      value_reader inner(as_bytes(from_.text()));
      inner.read_fields(value);
      sound_ = sound_ && inner.complete();
    } else {
      static_assert(no_value_type<T>, "read_value() does not support this type: see lockstep/base/values.hpp");
    }
  }

  /// Fields beyond the end of the input keep their values.
  template <class T>
  void read_fields(T& of) {
    std::apply([this](auto&... each) { ((from_.left() != 0 && good() ? this->read(each) : void()), ...); },
               tie_fields(of));
  }

 private:
  [[nodiscard]] bool good() const noexcept { return sound_ && from_.good(); }

  template <class T, std::size_t... Numbers>
  void read_variant(T& value, std::index_sequence<Numbers...>) {
    const std::size_t index = from_.number<std::uint8_t>();
    sound_ = sound_ && index < sizeof...(Numbers);
    ((index == Numbers && good() ? read(value.template emplace<Numbers>()) : void()), ...);
  }

  template <class T>
  void read_container(T& value) {
    value.clear();
    for (auto left = from_.number<std::uint32_t>(); left != 0 && good(); --left) {
      // The end of the input stops the loop, so a wrong count cannot exhaust memory.
      sound_ = from_.left() != 0;
      if (sound_) read_element(value);
    }
  }

  template <class T>
  void read_element(T& value) {
    if constexpr (value_sorted<T>) {
      element_of<T> next{};
      read(next);
      const bool is_later = value.empty() || !value.value_comp()(next, *value.rbegin());
      const std::size_t before = value.size();
      if (is_later) value.insert(value.end(), std::move(next));
      sound_ = sound_ && value.size() == before + 1;
    } else {
      typename T::value_type next{};
      read(next);
      value.insert(value.end(), std::move(next));
    }
  }

  // A map's element without its const.
  template <class T>
  struct element {
    using type = typename T::value_type;
  };
  template <class T>
  requires requires { typename T::mapped_type; }
  struct element<T> {
    using type = std::pair<typename T::key_type, typename T::mapped_type>;
  };
  template <class T>
  using element_of = typename element<T>::type;

  field_reader from_;
  bool sound_ = true;
};

}  // namespace detail

template <class T>
void write_value(byte_buffer& to, const T& value) {
  detail::value_writer writer(to);
  if constexpr (detail::value_aggregate<T>) {
    writer.write_fields(value);
  } else {
    writer.write(value);
  }
}

template <class T>
std::optional<T> read_value(bytes_view from) {
  std::optional<T> value(std::in_place);
  detail::value_reader reader(from);
  if constexpr (detail::value_aggregate<T>) {
    reader.read_fields(*value);
  } else {
    reader.read(*value);
  }
  if (!reader.complete()) value.reset();
  return value;
}

}  // namespace lockstep
