// Plain structs as strings of bytes, and zstd for large ones.
#pragma once

#include <lockstep/base/errors.hpp>
#include <lockstep/base/values.hpp>

#include <string>
#include <string_view>

namespace lockstep::prkdb {

inline constexpr std::size_t max_record_bytes = std::size_t{32} << 20;
inline constexpr std::size_t max_message_bytes = 2 * max_record_bytes;
inline constexpr std::size_t compress_from_bytes = 4096;

template <class T>
std::string to_bytes(const T& value) {
  byte_buffer bytes(128);
  write_value(bytes, value);
  return std::string(as_text(bytes.view()));
}

/// @throws system_error: malformed.
template <class T>
T from_bytes(std::string_view bytes) {
  std::optional<T> value = read_value<T>(as_bytes(bytes));
  if (!value) throw std::system_error(errc::malformed, "not a message or an entry of this version of PrkDB");
  return std::move(*value);
}

/// One zstd frame. @param has_copies  of long values, as in their histories. Finding those takes longer.
std::string compress(std::string_view bytes, bool has_copies = false);

/// `| 1 | bytes |`, or `| 2 | zstd frame |` from compress_from_bytes on, if that is shorter.
std::string pack(std::string_view bytes, bool has_copies = false);
/// @return a view of `packed` or of `scratch`. @throws system_error: malformed, also beyond max_message_bytes.
std::string_view unpack(std::string_view packed, std::string& scratch);

}  // namespace lockstep::prkdb
