// Encodes and decodes the election's messages, without I/O. Each is the payload of one frame. The connection identifies
// the sender and the receiver. Little-endian:
//
//      0      1         2       10         18      26       34
//     +------+---------+-------+----------+-------+--------+
//     | type | granted | epoch | priority | round | leader |
//     |  u8  | u8      |  u64  |   u64    |  u64  |  u64   |
//     +------+---------+-------+----------+-------+--------+
//
// election/core.hpp lists the fields that each type uses. The others are zero.
#pragma once

#include "lockstep/base/fields.hpp"
#include "lockstep/election/core.hpp"

#include <optional>

namespace lockstep::election {

/// Appends the encoded message to `buffer`.
void encode_message(byte_buffer& buffer, const message& value);

/// Decodes a message that arrived on the connection between `sender` and `receiver`. Returns nothing if it is
/// malformed.
std::optional<message> decode_message(bytes_view bytes, node_id sender, node_id receiver) noexcept;

// --- implementation

inline void encode_message(byte_buffer& buffer, const message& value) {
  field_writer(buffer)
      .number(static_cast<std::uint8_t>(value.type))
      .number(static_cast<std::uint8_t>(value.granted ? 1 : 0))
      .number(value.epoch)
      .number(value.priority)
      .number(value.round)
      .number(value.leader);
}

inline std::optional<message> decode_message(bytes_view bytes, node_id sender, node_id receiver) noexcept {
  field_reader fields(bytes);
  const auto type = fields.number<std::uint8_t>();
  const auto granted = fields.number<std::uint8_t>();
  message value;
  value.from = sender;
  value.to = receiver;
  value.epoch = fields.number<std::uint64_t>();
  value.priority = fields.number<std::uint64_t>();
  value.round = fields.number<std::uint64_t>();
  value.leader = fields.number<std::uint64_t>();
  const bool is_known = type >= static_cast<std::uint8_t>(message_type::probe) &&
                        type <= static_cast<std::uint8_t>(message_type::heartbeat_reply);
  if (!fields.complete() || !is_known || granted > 1 || value.epoch > max_epoch) return std::nullopt;
  value.type = static_cast<message_type>(type);
  value.granted = granted == 1;
  return value;
}

}  // namespace lockstep::election
