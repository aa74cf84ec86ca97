// Reads and writes the fields of small formats: little-endian integers and length-prefixed strings. No I/O.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/ids.hpp"

#include <concepts>
#include <cstddef>
#include <cstdint>
#include <string_view>
#include <utility>

namespace lockstep {

/// Appends fields to a buffer, which must outlive the writer.
class field_writer {
 public:
  /// Writes after the bytes that `buffer` already has.
  explicit field_writer(byte_buffer& buffer) noexcept : to_(buffer) {}

  /// Appends `sizeof(T)` bytes, little-endian.
  template <std::unsigned_integral T>
  field_writer& number(T value) {
    store_le(to_.extend(sizeof value), value);
    return *this;
  }
  /// Appends a position as three u64: epoch, index and chain.
  field_writer& at(const position& value) { return number(value.epoch).number(value.index).number(value.chain); }
  /// Appends arbitrary bytes, fewer than 4 GiB, after their length.
  field_writer& text(std::string_view bytes) {
    number(static_cast<std::uint32_t>(bytes.size()));
    to_.append(as_bytes(bytes));
    return *this;
  }

 private:
  byte_buffer& to_;
};

/// Reads fields from the front of a byte span. Once a field is missing, all further fields read as 0 or empty and
/// good() is false. So read all fields, then check once.
class field_reader {
 public:
  /// Does not copy `input`, which must outlive the reader and the views that it returns.
  explicit field_reader(bytes_view input) noexcept : rest_(input) {}

  /// Consumes `sizeof(T)` little-endian bytes. Returns 0 if they are missing.
  template <std::unsigned_integral T>
  T number() noexcept {
    return take(sizeof(T)) ? load_le<T>(taken_) : T{0};
  }
  /// Consumes a position that field_writer::at() wrote.
  position at() noexcept {
    position where;
    where.epoch = number<std::uint64_t>();
    where.index = number<std::uint64_t>();
    where.chain = number<std::uint64_t>();
    return where;
  }
  /// Returns a view into the input.
  std::string_view text() noexcept {
    const std::size_t size = number<std::uint32_t>();
    return take(size) ? as_text({taken_, size}) : std::string_view();
  }

  /// Consumes and returns the remaining bytes.
  bytes_view rest() noexcept { return good_ ? std::exchange(rest_, {}) : bytes_view(); }

  /// The number of bytes that are not consumed yet.
  [[nodiscard]] std::size_t left() const noexcept { return rest_.size(); }
  /// Whether every field so far was present.
  [[nodiscard]] bool good() const noexcept { return good_; }
  /// Whether every field was present and no bytes remain.
  [[nodiscard]] bool complete() const noexcept { return good_ && rest_.empty(); }

 private:
  bool take(std::size_t count) noexcept {
    good_ = good_ && count <= rest_.size();
    if (!good_) return false;
    taken_ = rest_.data();
    rest_ = rest_.subspan(count);
    return true;
  }

  bytes_view rest_;
  const std::byte* taken_ = nullptr;
  bool good_ = true;
};

}  // namespace lockstep
