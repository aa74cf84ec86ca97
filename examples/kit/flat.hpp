// The encoding of the protocols that are older than lockstep/base/values.hpp: the fields of a struct, one after
// another. Unlike there, a nested struct has no size, no field may be missing, and a string_view points into the input.
#pragma once

#include <lockstep/base/values.hpp>

#include <vector>

namespace lockstep::examples {

template <class T>
void write_flat(byte_buffer& to, const T& value) {
  if constexpr (std::is_integral_v<T> || std::is_enum_v<T>) {
    write_value(to, value);
  } else if constexpr (std::is_convertible_v<T, std::string_view>) {
    field_writer(to).text(value);
  } else if constexpr (std::is_aggregate_v<T>) {
    std::apply([&to](const auto&... each) { (write_flat(to, each), ...); }, lockstep::detail::tie_fields(value));
  } else {  // a container, after its count
    field_writer(to).number(static_cast<std::uint32_t>(value.size()));
    for (const auto& each : value) write_flat(to, each);
  }
}

template <class T>
void read_flat(field_reader& from, T& value) {
  if constexpr (std::is_same_v<T, bool>) {
    value = from.number<std::uint8_t>() != 0;
  } else if constexpr (std::is_integral_v<T> || std::is_enum_v<T>) {
    value = static_cast<T>(from.number<std::make_unsigned_t<T>>());
  } else if constexpr (std::is_convertible_v<T, std::string_view>) {
    value = from.text();
  } else if constexpr (std::is_aggregate_v<T>) {
    std::apply([&from](auto&... each) { (read_flat(from, each), ...); }, lockstep::detail::tie_fields(value));
  } else {
    for (auto left = from.number<std::uint32_t>(); left != 0 && from.good(); --left)
      read_flat(from, value.emplace_back());
  }
}

template <class T>
byte_buffer flat_bytes(const T& value) {
  byte_buffer bytes;
  write_flat(bytes, value);
  return bytes;
}

/// @return nothing unless `bytes` are exactly a T.
template <class T>
std::optional<T> from_flat(bytes_view bytes) {
  field_reader from(bytes);
  std::optional<T> found(std::in_place);
  read_flat(from, *found);
  if (!from.complete()) found.reset();
  return found;
}

}  // namespace lockstep::examples
