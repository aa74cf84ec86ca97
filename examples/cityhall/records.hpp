// The records of CityHall's log. Pure.
//
//   data record    a batch: the 1..N entries of one group commit
//     +-----------+----------------------------------------------------------+
//     | count u32 | count times: | op u8 | key (u32, bytes) | value (likewise) |
//     +-----------+----------------------------------------------------------+
//   epoch record   a leader has started
//     +-----------+------------------------+
//     | nonce u64 | clients (u32, bytes)   |
//     +-----------+------------------------+
//
// Batches are numbered 1, 2, 3… from the beginning of the history. The program's output calls a batch a "segment". In
// the code that word always means a file of the log.
#pragma once

#include "kit/flat.hpp"

#include <cassert>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace lockstep::cityhall {

using examples::flat_bytes, examples::from_flat, examples::read_flat, examples::write_flat;

inline constexpr std::size_t max_key_bytes = std::size_t{64} << 10;
inline constexpr std::size_t max_value_bytes = std::size_t{4} << 20;
/// A batch accepts no further entry once it is this large.
inline constexpr std::size_t full_batch_bytes = std::size_t{1} << 20;

enum class operation : std::uint8_t { put = 1, del = 2 };

/// One change. It does not own its key and value. A del has no value.
struct entry {
  operation op = operation::put;
  std::string_view key;
  std::string_view value;

  friend bool operator==(const entry&, const entry&) = default;
};

/// Encodes the entries of one batch. clear() keeps the memory.
class write_batch {
 public:
  write_batch() { clear(); }

  /// Copies `added`, whose key and value must be within their limits.
  void add(const entry& added) {
    assert(added.key.size() <= max_key_bytes && added.value.size() <= max_value_bytes);
    write_flat(bytes_, added);
    store_le(bytes_.data(), ++count_);
  }

  [[nodiscard]] std::uint32_t count() const noexcept { return count_; }
  [[nodiscard]] bool full() const noexcept { return bytes_.size() >= full_batch_bytes; }
  /// Valid until the next add() or clear().
  [[nodiscard]] bytes_view payload() const noexcept { return bytes_.view(); }

  void clear() {
    bytes_.clear();
    field_writer(bytes_).number(count_ = 0);
  }

 private:
  byte_buffer bytes_;
  std::uint32_t count_ = 0;
};

/// The entries of a batch, in order. A view into its payload.
class write_batch_view {
 public:
  /// @return nothing if any part of `payload` is malformed.
  static std::optional<write_batch_view> parse(bytes_view payload) noexcept {
    const write_batch_view found(payload);
    field_reader from(payload);
    (void)from.number<std::uint32_t>();
    for (std::uint32_t i = 0; i < found.count_ && from.good(); ++i) {
      const entry next = take(from);
      const bool known = next.op == operation::put || (next.op == operation::del && next.value.empty());
      if (!known || next.key.size() > max_key_bytes || next.value.size() > max_value_bytes) return std::nullopt;
    }
    if (!from.complete() || found.count_ == 0) return std::nullopt;
    return found;
  }

  [[nodiscard]] std::uint32_t count() const noexcept { return count_; }

  /// Calls `visit(const entry&)` for each.
  template <class Visit>
  void for_each(Visit&& visit) const {
    field_reader from(payload_);
    (void)from.number<std::uint32_t>();
    for (std::uint32_t i = 0; i < count_; ++i) visit(static_cast<const entry&>(take(from)));
  }

 private:
  explicit write_batch_view(bytes_view payload) noexcept
      : payload_(payload), count_(field_reader(payload).number<std::uint32_t>()) {}

  static entry take(field_reader& from) noexcept {
    entry next;
    read_flat(from, next);
    return next;
  }

  bytes_view payload_;
  std::uint32_t count_ = 0;
};

/// The payload of an epoch record, which a leader appends at each start.
struct epoch_start {
  std::uint64_t nonce = 0;  ///< random, so that two leaders of the same epoch have different chains
  std::string clients;      ///< the address to which replicas redirect writes
};

}  // namespace lockstep::cityhall
