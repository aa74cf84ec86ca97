// Encodes and decodes the membership messages, without I/O. Each is the payload of one frame.
// Little-endian:
//
//   message = type u8 | joined u8 | why u8 | cluster text | from member | life u64
//             | leader u64 | epoch u64 | version u64 | members: member*, up to the end
//   member  = id u64 | life u64 | where text, as address::to_string() writes it
//   text    = u32 length, then that many bytes
//
// membership/core.hpp lists the fields that each type uses. The others are zero or empty.
#pragma once

#include "lockstep/base/fields.hpp"
#include "lockstep/membership/core.hpp"

#include <optional>
#include <string_view>

namespace lockstep::membership {

/// Appends the encoded message to `buffer`. The destination, `value.to`, is not encoded.
void encode_message(byte_buffer& buffer, const message& value);

/// Decodes the payload of one frame. Returns nothing if the message is malformed.
std::optional<message> decode_message(bytes_view bytes);

// --- implementation

namespace detail {

inline void encode_member(field_writer& to, const member& value) {
  to.number(value.id).number(value.life).text(value.where.to_string());
}

/// Returns false if the member is malformed.
inline bool decode_member(field_reader& from, member& to) {
  to.id = from.number<std::uint64_t>();
  to.life = from.number<std::uint64_t>();
  const std::string_view text = from.text();
  const std::optional<address> where = address::parse(text);
  if (!from.good() || to.id == 0 || !where || where->to_string() != text) return false;
  to.where = *where;
  return true;
}

}  // namespace detail

inline void encode_message(byte_buffer& buffer, const message& value) {
  field_writer fields(buffer);
  fields.number(static_cast<std::uint8_t>(value.type))
      .number(static_cast<std::uint8_t>(value.joined ? 1 : 0))
      .number(static_cast<std::uint8_t>(value.why))
      .text(value.cluster);
  detail::encode_member(fields, value.from);
  fields.number(value.life).number(value.leader).number(value.epoch).number(value.version);
  for (const member& each : value.members) detail::encode_member(fields, each);
}

inline std::optional<message> decode_message(bytes_view bytes) {
  field_reader fields(bytes);
  const auto type = fields.number<std::uint8_t>();
  const auto joined = fields.number<std::uint8_t>();
  const auto why = fields.number<std::uint8_t>();
  message value;
  value.cluster = fields.text();
  if (!detail::decode_member(fields, value.from)) return std::nullopt;
  value.life = fields.number<std::uint64_t>();
  value.leader = fields.number<std::uint64_t>();
  value.epoch = fields.number<std::uint64_t>();
  value.version = fields.number<std::uint64_t>();
  const bool is_known = type >= static_cast<std::uint8_t>(message_type::join) &&
                        type <= static_cast<std::uint8_t>(message_type::members) && joined <= 1 &&
                        why <= static_cast<std::uint8_t>(refusal::not_admitted);
  if (!fields.good() || !is_known || value.epoch > max_epoch) return std::nullopt;
  value.type = static_cast<message_type>(type);
  value.joined = joined == 1;
  value.why = static_cast<refusal>(why);
  while (fields.left() != 0) {
    member next;
    const node_id last = value.members.empty() ? 0 : value.members.back().id;
    if (!detail::decode_member(fields, next) || next.id <= last) return std::nullopt;
    value.members.push_back(std::move(next));
  }
  return value;
}

}  // namespace lockstep::membership
