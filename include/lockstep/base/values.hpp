// values: serialises plain C++ types. A struct needs no description or macro, because the compiler finds its fields.
//
//   struct acquire { std::string lock; duration lease; };
//   byte_buffer bytes;
//   write_value(bytes, acquire{"file", 10s});
//   const std::optional<acquire> same = read_value<acquire>(bytes.view());   // empty if the bytes are invalid
//
// Types: bool, integers, enumerations, floating point; std::string; durations and time points; optional, variant, pair,
// tuple, array; vector, deque, list, set, map, multimap, multiset; and aggregates of these with up to 16 fields,
// without base classes, references, bit-fields and C arrays. A class with the interface of such a container is encoded
// as its elements. value_as adds any other type.
//
// The encoding is little-endian. A container is its element count (u32), then its elements. The value of an optional
// follows a u8 (0 or 1), and the value of a variant follows the index of its alternative (u8). A nested aggregate is
// its size in bytes (u32), then its fields; the outermost aggregate has no size.
// A later version may therefore add fields at the end of any aggregate. Fields that older bytes lack keep the values of
// T{}. Unknown trailing fields are rejected. Equal values have equal bytes, except for floating-point zeros.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/aggregate_fields.hpp"
#include "lockstep/base/detail/container_traits.hpp"
#include "lockstep/base/detail/lost_settings.hpp"
#include "lockstep/base/detail/trailing.hpp"
#include "lockstep/base/fields.hpp"

#include <algorithm>
#include <array>
#include <bit>
#include <chrono>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <tuple>
#include <type_traits>
#include <utility>
#include <variant>

namespace lockstep {

/// Specialize it to encode your own type as a supported one. The bytes are those of the type that `to()` returns.
///
/// @code
///   template <>
///   struct lockstep::value_as<money> {
///     static std::int64_t to(const money& it) { return it.cents(); }
///     static money from(std::int64_t cents) { return money(cents); }
///   };
/// @endcode
///
/// Both functions must depend only on their argument. `from()` may throw std::invalid_argument, and the bytes are then
/// invalid. Put the specialization next to the type, so that every file that encodes the type sees it.
template <class T>
struct value_as {};

/// A field whose value is not encoded, such as a cache. Decoding gives it a default T. It can be changed in a const
/// function. Its encoding is that of an empty struct, so it has a position like any other field.
template <class T>
class transient {
 public:
  /// The value, which may be changed even through a const field.
  T& operator*() const noexcept { return value_; }
  /// Reaches the value's members, which may be changed even through a const field.
  T* operator->() const noexcept { return &value_; }

 private:
  mutable T value_{};
};

/// Encodes a transient field as an empty struct.
template <class T>
struct value_as<transient<T>> {
  /// Stands for the field in the encoding.
  struct nothing {};
  /// Leaves the value out.
  static nothing to(const transient<T>&) noexcept { return {}; }
  /// Gives a decoded field its default value.
  static transient<T> from(nothing) { return {}; }
};

/// Appends `value` to `output`.
template <class T>
void write_value(byte_buffer& output, const T& value);

/// @return the encoding of `value`.
template <class T>
[[nodiscard]] byte_buffer value_bytes(const T& value) {
  byte_buffer bytes;
  write_value(bytes, value);
  return bytes;
}

/// @return nothing unless `input` is exactly the encoding of a T, or of an earlier version of T.
template <class T>
std::optional<T> read_value(bytes_view input);

// --- implementation

namespace detail {

template <class T>
concept value_converted = requires(const T& value) {
  value_as<T>::to(value);
};
template <class T>
using converted_to = std::remove_cvref_t<decltype(value_as<T>::to(std::declval<const T&>()))>;

template <class T>
concept value_number = sizeof(T) <= 8 && (std::is_arithmetic_v<T> || std::is_enum_v<T>);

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
struct is_variant : std::false_type {};
template <class... Types>
struct is_variant<std::variant<Types...>> : std::true_type {
  static_assert(sizeof...(Types) <= 256, "more than 256 alternatives cannot be encoded: nest another variant");
};
template <class T>
struct is_optional : std::false_type {};
template <class T>
struct is_optional<std::optional<T>> : std::true_type {};

template <class T>
concept has_tuple_size = requires {
  std::tuple_size<T>::value;
};

/// Matches pair, tuple and std::array.
template <class T>
concept value_tuple = has_tuple_size<T> &&(std::tuple_size<T>::value == 0 || requires(T tuple) { std::get<0>(tuple); });

/// Is walked by a loop, since clang refuses a fold over more than 256 elements.
template <class T>
concept value_array = std::same_as<T, std::array<typename T::value_type, std::tuple_size<T>::value>>;

template <class T>
concept value_struct = std::is_aggregate_v<T> && std::is_class_v<T> && !has_tuple_size<T> && !more_than_elements<T>;

template <class T>
concept value_aggregate = value_struct<T> && has_fault<T, aggregate_fault::none>;

template <class T>
concept value_pointer = std::is_pointer_v<T> || requires {
  typename T::element_type;
};

template <class T>
concept value_view = requires(T view) {
  view.remove_prefix(0);
};

template <std::size_t Size>
using bits_of_size = std::conditional_t<
    Size == 1, std::uint8_t,
    std::conditional_t<Size == 2, std::uint16_t, std::conditional_t<Size == 4, std::uint32_t, std::uint64_t>>>;

template <class T>
concept has_default_value = requires {
  T{};
};

/// The outermost aggregate of a value has no size before its fields.
enum class value_depth { outermost, nested };

/// Bounds the stack that a request takes. A type can contain itself only through a container or a conversion, so only
/// these count.
inline constexpr std::size_t request_levels = 1000;
/// The reader builds each element on the stack, so a large one counts as several levels.
template <class T>
inline constexpr std::size_t levels_for = 1 + std::min<std::size_t>(sizeof(T) / 2048, request_levels / 5);
/// For a program's own values, which may be stored already.
inline constexpr std::size_t any_levels = ~std::size_t{0};

template <class T>
inline constexpr bool is_supported = false;

/// Fails to compile, once for each type. The compiler's message names T, and the types that contain it.
template <class T>
void refuse_value() {
  if constexpr (value_hash_table<T>) {
    static_assert(is_supported<T>, "a hash table has no order that is the same on every node: use a map or a set");
  } else if constexpr (std::is_arithmetic_v<T>) {
    static_assert(is_supported<T>, "this number has no size that is the same on every machine: use at most 64 bits");
  } else if constexpr (std::is_array_v<T>) {
    static_assert(is_supported<T>, "a C array cannot be encoded: use std::array or std::string");
  } else if constexpr (value_pointer<T> || value_view<T>) {
    static_assert(is_supported<T>,
                  "a pointer or view cannot be encoded: use std::optional, std::string or std::vector, or specialize "
                  "lockstep::value_as");
  } else if constexpr (document_node<T>) {
    static_assert(is_supported<T>, "a document has no fixed type: specialize lockstep::value_as to convert it to text");
  } else if constexpr (extended_container<T>) {
    static_assert(is_supported<T>,
                  "the fields that this class adds to a container would be lost: make the container a field, or "
                  "specialize lockstep::value_as");
  } else if constexpr (value_container<T> && !fillable<T>) {
    static_assert(is_supported<T>,
                  "this container has no insert(end(), element) or emplace_hint(): specialize lockstep::value_as");
  } else if constexpr (!value_struct<T> && !value_tuple<T> && !is_variant<T>::value) {
    static_assert(is_supported<T>,
                  "the fields of this type are unknown: specialize lockstep::value_as for it, or give a "
                  "service's state its own snapshot() and restore()");
  } else if constexpr (!has_default_value<T>) {
    static_assert(is_supported<T>, "a field has no default value: write one in the struct, as in `money amount{0};`");
  } else if constexpr (has_fault<T, aggregate_fault::base_class>) {
    static_assert(is_supported<T>, "this struct has a base class: make that a field, or specialize lockstep::value_as");
  } else if constexpr (has_fault<T, aggregate_fault::c_array>) {
    static_assert(is_supported<T>, "a field of this struct is a C array: use std::array or std::string");
  } else if constexpr (has_fault<T, aggregate_fault::too_many_fields>) {
    static_assert(is_supported<T>, "more than 16 fields, or large C arrays: nest another struct, or use std::array");
  } else {
    static_assert(is_supported<T>, "the fields of this struct cannot be counted: specialize lockstep::value_as for it");
  }
}

/// With `restorable`, the writer passes each converted value to value_as::from(), and throws what that throws.
enum class value_check : bool { none, restorable };

class value_writer {
 public:
  explicit value_writer(byte_buffer& to, value_check check = value_check::none) noexcept : to_(to), check_(check) {}

  template <value_depth Depth = value_depth::nested, class T>
  void write(const T& value) {
    if constexpr (value_converted<T>) {
      write_converted<Depth, T>(value_as<T>::to(value));
    } else if constexpr (value_number<T>) {
      field_writer(to_).number(std::bit_cast<bits_of_size<sizeof(T)>>(value));
    } else if constexpr (std::same_as<T, std::string>) {
      field_writer(to_).text(value);
    } else if constexpr (value_duration<T>) {
      write(value.count());
    } else if constexpr (value_time_point<T>) {
      write(value.time_since_epoch());
    } else if constexpr (is_trailing<T>) {
      if (value) write(*value);
    } else if constexpr (is_optional<T>::value) {
      write(value.has_value());
      if (value) write(*value);
    } else if constexpr (is_variant<T>::value) {
      write(static_cast<std::uint8_t>(value.index()));
      std::visit([this](const auto& alternative) { this->write(alternative); }, value);
    } else if constexpr (value_container<T> && !value_hash_table<T>) {
      write(static_cast<std::uint32_t>(value.size()));
      for (const typename T::value_type& each : value) write(each);
    } else if constexpr (value_array<T>) {
      for (const auto& each : value) write(each);
    } else if constexpr (value_tuple<T>) {
      std::apply([this](const auto&... each) { (this->write(each), ...); }, value);
    } else if constexpr (value_aggregate<T> && Depth == value_depth::outermost) {
      write_fields(value);
    } else if constexpr (value_aggregate<T>) {
      const std::size_t at = to_.size();
      write(std::uint32_t{0});
      write_fields(value);
      store_le(to_.data() + at, static_cast<std::uint32_t>(to_.size() - at - sizeof(std::uint32_t)));
    } else {
      refuse_value<T>();
    }
  }

 private:
  template <value_depth Depth, class T, class Stored>
  void write_converted(Stored&& stored) {
    write<Depth>(stored);
    if constexpr (requires { value_as<T>::from(std::forward<Stored>(stored)); }) {
      if (check_ == value_check::restorable) (void)value_as<T>::from(std::forward<Stored>(stored));
    }
  }

  template <class T>
  void write_fields(const T& of) {
    // The cast makes a bit-field a compile error. A const reference would bind to a copy of it, and dangle.
    std::apply([this](const auto&... each) { (this->write(each), ...); }, tie_fields(const_cast<T&>(of)));
  }

  byte_buffer& to_;
  value_check check_;
};

class value_reader {
 public:
  /// @param refusal  if not null, gets the reason if a value is too deep, or a value_as::from() refuses it.
  explicit value_reader(bytes_view from, std::string* refusal = nullptr, std::size_t levels = any_levels) noexcept
      : from_(from), refusal_(refusal), levels_left_(levels) {}

  /// Whether every value was present and valid, and no bytes remain.
  [[nodiscard]] bool complete() const noexcept { return sound_ && from_.complete(); }
  [[nodiscard]] bool good() const noexcept { return sound_ && from_.good(); }
  [[nodiscard]] std::size_t left() const noexcept { return from_.left(); }

  void skip_string() noexcept { (void)from_.text(); }
  /// Reads one more element of a container.
  template <class T>
  void read_next_of(T& container) {
    if constexpr (ring_buffer<T> || has_stateful_order<T> || may_lose_fields<T>) warn_of_lost_settings<T>();
    if constexpr (fillable<T>) {
      sound_ = sound_ && from_.left() != 0 && detail::can_grow(container);
      if (sound_) read_element(container);
    } else {
      refuse_value<T>();
    }
  }

  /// Reads a new T, and passes it to `use` unless the bytes so far are invalid. It returns no optional, because g++
  /// would warn that an empty one is uninitialized.
  template <class T, value_depth Depth = value_depth::nested, class Use>
  void read_new(Use use) {
    if constexpr (value_converted<T>) {
      if (!descend(levels_for<converted_to<T>>)) return;
      read_new<converted_to<T>, Depth>([&](converted_to<T>&& stored) {
        ascend(levels_for<converted_to<T>>);  // before `use`, which reads the value of a map's key
        try {
          use(T(value_as<T>::from(std::move(stored))));
        } catch (const std::invalid_argument& error) {
          refuse(error.what());
        }
      });
    } else if constexpr (has_default_value<T>) {
      T next{};
      read<Depth>(next);
      if (good()) use(std::move(next));
    } else {
      refuse_value<T>();
    }
  }

  template <value_depth Depth = value_depth::nested, class T>
  void read(T& value) {
    if constexpr (std::is_const_v<T>) {
      static_assert(is_supported<T>, "a const field cannot be decoded: remove the const");
    } else if constexpr (value_converted<T>) {
      read_new<T>([&](T&& made) { value = std::move(made); });
    } else if constexpr (std::same_as<T, bool>) {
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
    } else if constexpr (is_trailing<T>) {
      read(value.emplace());
    } else if constexpr (is_optional<T>::value) {
      bool is_there = false;
      read(is_there);
      value.reset();
      using inner = typename T::value_type;
      if (is_there && good()) read_new<inner>([&](inner&& made) { value.emplace(std::move(made)); });
    } else if constexpr (is_variant<T>::value) {
      read_variant(value, std::make_index_sequence<std::variant_size_v<T>>());
    } else if constexpr (value_container<T> && !(value_hash_table<T> && value_map<T>)) {
      read_container(value);
    } else if constexpr (value_array<T>) {
      for (auto& each : value) read(each);
    } else if constexpr (value_tuple<T>) {
      std::apply([this](auto&... each) { (this->read(each), ...); }, value);
    } else if constexpr (value_aggregate<T> && Depth == value_depth::outermost) {
      read_fields(value);
    } else if constexpr (value_aggregate<T>) {
      value_reader inner(as_bytes(from_.text()), refusal_, levels_left_);
      inner.read_fields(value);
      sound_ = sound_ && inner.complete();
    } else {
      refuse_value<T>();
    }
  }

 private:
  void refuse(const char* why) {
    if (refusal_) *refusal_ = why;
    sound_ = false;
  }
  bool descend(std::size_t levels) {
    if (good() && levels_left_ < levels) refuse("the value is nested too deeply");
    if (good()) levels_left_ -= levels;
    return good();
  }
  void ascend(std::size_t levels) noexcept { levels_left_ += levels; }

  /// Fields beyond the end of the input keep their values.
  template <class T>
  void read_fields(T& of) {
    std::apply([this](auto&... each) { ((from_.left() != 0 && good() ? this->read(each) : void()), ...); },
               tie_fields(of));
  }

  template <class T, std::size_t... Numbers>
  void read_variant(T& value, std::index_sequence<Numbers...>) {
    const std::size_t index = from_.number<std::uint8_t>();
    sound_ = sound_ && index < sizeof...(Numbers);
    ((index == Numbers && good() ? read_alternative<Numbers>(value) : void()), ...);
  }

  template <std::size_t Number, class T>
  void read_alternative(T& value) {
    using alternative = std::variant_alternative_t<Number, T>;
    read_new<alternative>([&](alternative&& made) { value.template emplace<Number>(std::move(made)); });
  }

  template <class T>
  void read_container(T& value) {
    value.clear();
    if (!descend(levels_for<typename T::value_type>)) return;
    for (auto left = from_.number<std::uint32_t>(); left != 0 && good(); --left) {
      // The end of the input stops the loop, so a wrong count cannot exhaust memory.
      read_next_of(value);
    }
    ascend(levels_for<typename T::value_type>);
  }

  template <class T>
  void read_element(T& value) {
    [[maybe_unused]] const auto before = value.size();
    if constexpr (value_sorted<T> && value_map<T>) {
      read_new<typename T::key_type>([&](typename T::key_type&& key) {
        if (!value.empty() && value.key_comp()(key, value.rbegin()->first)) return;
        read_new<typename T::mapped_type>([&](typename T::mapped_type&& mapped) {
          value.emplace_hint(value.end(), std::move(key), std::move(mapped));
        });
      });
    } else {
      read_new<typename T::value_type>([&](typename T::value_type&& next) {
        if constexpr (value_sorted<T>) {
          if (!value.empty() && value.key_comp()(next, *value.rbegin())) return;
        }
        value.insert(value.end(), std::move(next));
      });
    }
    // A repeated key, or a full ring buffer, would lose an element.
    if constexpr (!value_hash_table<T>) sound_ = sound_ && value.size() == before + 1;
  }

  field_reader from_;
  std::string* refusal_;
  std::size_t levels_left_;
  bool sound_ = true;
};

template <class T>
std::optional<T> read_within(bytes_view input, std::size_t levels, std::string* refusal = nullptr) {
  value_reader reader(input, refusal, levels);
  std::optional<T> value;
  if constexpr (value_converted<T> || !has_default_value<T>) {
    reader.read_new<T, value_depth::outermost>([&](T&& made) { value.emplace(std::move(made)); });
  } else if constexpr (std::is_same_v<T, bool>) {  // after reset(), g++ warns that the bool may be uninitialized
    bool made = false;
    reader.read<value_depth::outermost>(made);
    return reader.complete() ? std::optional<T>(made) : std::nullopt;
  } else {
    reader.read<value_depth::outermost>(value.emplace());
  }
  if (!reader.complete()) value.reset();
  return value;
}

}  // namespace detail

template <class T>
void write_value(byte_buffer& output, const T& value) {
  detail::value_writer(output).write<detail::value_depth::outermost>(value);
}

template <class T>
std::optional<T> read_value(bytes_view input) {
  return detail::read_within<T>(input, detail::any_levels);
}

}  // namespace lockstep
