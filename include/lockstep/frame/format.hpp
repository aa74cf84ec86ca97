// The layout of a frame. Little-endian; no alignment is assumed.
//
//      0        4      5       6          8         16        24
//     +--------+------+-------+----------+---------+---------+---------------
//     | length | kind | flags | reserved |   id    |  check  | payload ...
//     |  u32   |  u8  |  u8   |  u16, 0  |   u64   |   u64   | length bytes
//     +--------+------+-------+----------+---------+---------+---------------
//
//   length    bytes of the payload, without this header
//   kind      the payload's type; 0 is the channel's keepalive, the others belong to the user
//   flags     the low four bits are the frame layer's, unknown ones are refused; the high four belong to the user
//   id        stream or request id
//   check     XXH3-64 over 24 bytes: header bytes [0, 16), then the payload's own XXH3-64 as u64;
//             a self-checked frame has 0 in place of the payload's
//
// Hashing the payload by itself first lets a sender hash it before it knows the id, and lets records that carry their
// own checks (a shipped log) be verified once, where they are used, by setting `frame_flag::self_checked`.
//
// Limits: the check detects accidents, not attackers. Frames are neither authenticated nor encrypted.
#pragma once

#include "lockstep/base/language.hpp"

#include <cstddef>
#include <cstdint>

namespace lockstep {

inline constexpr std::size_t frame_header_bytes = 24;
inline constexpr std::size_t frame_checked_header_bytes = 16;  ///< the part of the header that `check` covers

namespace frame_flag {
inline constexpr std::uint8_t none = 0;
/// The check covers the header only; the payload carries checks of its own, which its receiver verifies.
inline constexpr std::uint8_t self_checked = 0x01;
/// Flags that the frame layer passes through for its user.
inline constexpr std::uint8_t user_mask = 0xf0;
}  // namespace frame_flag

namespace frame_kind {
/// Shows that the sender is alive. It has no payload and is never delivered. All other kinds belong to the user.
inline constexpr std::uint8_t keepalive = 0;
}  // namespace frame_kind

/// A keepalive with this id is a receipt: its sender is receiving a frame, and more of it has just arrived.
inline constexpr std::uint64_t frame_receipt_id = 1;

}  // namespace lockstep
