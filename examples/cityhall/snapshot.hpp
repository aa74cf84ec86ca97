// The snapshot format: a whole state, which replaces all records up to its position. Pure.
//
//   +-----------+----------------------------+------------------------+-----------+---------------------+-----------+
//   | magic u64 | position (3 u64) | totals  | leader's clients (text) | count u64 | count times: k, v   | check u64 |
//   |           | epoch,index,chain| (2 u64) |                         |           | (texts)             |           |
//   +-----------+----------------------------+------------------------+-----------+---------------------+-----------+
//   check: XXH3-64 of everything before it. Equal states have equal bytes.
#pragma once

#include "cityhall/kv_state.hpp"

#include <lockstep/base/checksum.hpp>
#include <lockstep/base/fields.hpp>

#include <algorithm>
#include <cstdint>
#include <optional>

namespace lockstep::cityhall {

inline constexpr std::uint64_t snapshot_magic = 0x31504e53'59544943;  // "CITYSNP1"

/// Writes the fields before the pairs.
inline void write_snapshot_head(byte_buffer& to, const kv_state& state) {
  field_writer fields(to);
  fields.number(snapshot_magic).at(state.at()).number(state.counts().batches).number(state.counts().entries);
  fields.text(state.leader_clients()).number(std::uint64_t{state.pairs().size()});
}

/// The size of encode_snapshot()'s result.
inline std::uint64_t snapshot_bytes(const kv_state& state) noexcept {
  constexpr std::size_t numbers = 8 * sizeof(std::uint64_t) + sizeof(std::uint32_t);
  return numbers + state.leader_clients().size() + state.bytes();
}

inline byte_buffer encode_snapshot(const kv_state& state) {
  byte_buffer bytes(snapshot_bytes(state));
  write_snapshot_head(bytes, state);
  field_writer to(bytes);
  for (const auto& [key, value] : state.pairs()) to.text(key).text(value);
  to.number(xxh3_64(bytes.view()));
  return bytes;
}

/// The fields of a snapshot before its pairs.
struct snapshot_summary {
  position at;
  totals counts;
  std::string leader_clients;
  std::uint64_t keys = 0;
};

namespace detail {

/// Verifies magic and check, and returns the bytes between them.
inline std::optional<bytes_view> checked_snapshot_body(bytes_view bytes) noexcept {
  constexpr std::size_t around = 2 * sizeof(std::uint64_t);
  if (bytes.size() < around || load_le<std::uint64_t>(bytes.data()) != snapshot_magic) return std::nullopt;
  const bytes_view checked = bytes.first(bytes.size() - sizeof(std::uint64_t));
  if (load_le<std::uint64_t>(checked.data() + checked.size()) != xxh3_64(checked)) return std::nullopt;
  return checked.subspan(sizeof(std::uint64_t));
}

inline snapshot_summary take_summary(field_reader& from) {
  snapshot_summary summary;
  summary.at = from.at();
  summary.counts.batches = from.number<std::uint64_t>();
  summary.counts.entries = from.number<std::uint64_t>();
  summary.leader_clients = std::string(from.text());
  summary.keys = from.number<std::uint64_t>();
  return summary;
}

}  // namespace detail

/// Reads the summary without verifying the snapshot. @return nothing if its beginning is malformed.
inline std::optional<snapshot_summary> peek_snapshot_summary(bytes_view bytes) {
  field_reader from(bytes);
  if (from.number<std::uint64_t>() != snapshot_magic) return std::nullopt;
  snapshot_summary summary = detail::take_summary(from);
  if (!from.good()) return std::nullopt;
  return summary;
}

/// Verifies all bytes and reads only the summary. @return nothing if they are malformed, truncated or damaged.
inline std::optional<snapshot_summary> read_snapshot_summary(bytes_view bytes) {
  const auto body = detail::checked_snapshot_body(bytes);
  if (!body) return std::nullopt;
  field_reader from(*body);
  snapshot_summary summary = detail::take_summary(from);
  if (!from.good()) return std::nullopt;
  return summary;
}

/// Verifies a snapshot's check piece by piece.
class snapshot_check {
 public:
  explicit snapshot_check(bytes_view bytes) : bytes_(bytes) {}

  [[nodiscard]] bytes_view rest() const noexcept { return bytes_.subspan(read_); }
  /// Reads up to `count` more bytes.
  void advance(std::size_t count) noexcept {
    const std::size_t end = read_ + std::min(count, rest().size());
    if (read_ < checked()) hash_.add(bytes_.subspan(read_, std::min(end, checked()) - read_));
    read_ = end;
  }
  /// False until all bytes are read.
  [[nodiscard]] bool has_failed() const noexcept {
    return rest().empty() && (checked() == 0 || load_le<std::uint64_t>(bytes_.data() + checked()) != hash_.result());
  }

 private:
  [[nodiscard]] std::size_t checked() const noexcept {
    return bytes_.size() - std::min(bytes_.size(), sizeof(std::uint64_t));
  }

  bytes_view bytes_;
  std::size_t read_ = 0;
  xxh3_stream hash_;
};

/// @return nothing if `bytes` are malformed, truncated or damaged.
inline std::optional<kv_state> decode_snapshot(bytes_view bytes) {
  const auto body = detail::checked_snapshot_body(bytes);
  if (!body) return std::nullopt;
  field_reader from(*body);
  snapshot_summary summary = detail::take_summary(from);
  kv_state::pair_map pairs;
  for (std::uint64_t i = 0; i < summary.keys && from.good(); ++i) {
    const std::string_view key = from.text();
    const std::string_view value = from.text();
    pairs.emplace_hint(pairs.end(), key, value);
  }
  if (!from.complete() || pairs.size() != summary.keys) return std::nullopt;
  return kv_state(summary.at, summary.counts, std::move(summary.leader_clients), std::move(pairs));
}

}  // namespace lockstep::cityhall
