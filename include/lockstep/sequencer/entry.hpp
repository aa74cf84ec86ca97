// entry: a sender's message as the log stores it. Pure.
//
//   payload of a data_record or session_record, little-endian; the record's index is the message's number
//     | sender u64 | n u64 | time_ns u64 | the message's own bytes, up to the end |
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/log/format.hpp"

#include <array>
#include <cstddef>
#include <cstdint>
#include <optional>

namespace lockstep::sequencer {

/// Identifies one incarnation of a client. A client that has lost track of its submissions must take a new id.
using sender_id = std::uint64_t;

/// A sender's message as the log stores it. `sender` and `n` identify it across retries.
struct entry {
  sender_id sender = 0;
  std::uint64_t n = 0;  ///< the sender numbers its messages 1, 2, 3…
  std::uint64_t time_ns =
      0;               ///< the leader's wall clock, but never decreasing. Under a state_member: as replicated::entry
  bytes_view payload;  ///< not owned
};

inline constexpr std::size_t entry_head_bytes = 24;

/// Whether a record of this kind holds an entry.
constexpr bool is_message(record_kind kind) noexcept { return kind == data_record || kind == session_record; }

/// Encodes the fields before the payload.
inline std::array<std::byte, entry_head_bytes> encode_head(const entry& value) noexcept {
  std::array<std::byte, entry_head_bytes> head;
  store_le(head.data(), value.sender);
  store_le(head.data() + 8, value.n);
  store_le(head.data() + 16, value.time_ns);
  return head;
}

/// Returns a view into `bytes`, or nothing if they are malformed.
inline std::optional<entry> decode_entry(bytes_view bytes) noexcept {
  if (bytes.size() < entry_head_bytes) return std::nullopt;
  entry found;
  found.sender = load_le<std::uint64_t>(bytes.data());
  found.n = load_le<std::uint64_t>(bytes.data() + 8);
  found.time_ns = load_le<std::uint64_t>(bytes.data() + 16);
  found.payload = bytes.subspan(entry_head_bytes);
  if (found.n == 0) return std::nullopt;
  return found;
}

}  // namespace lockstep::sequencer
