// The segments in which many subchannels share one connection (mux/multiplexer.hpp). Little-endian. No I/O.
//
// Each frame of the connection has the kind 1, and carries whole segments. An empty frame is a keepalive.
//
//      0       4        8        12     13     14      15     16
//     +-------+--------+--------+------+------+-------+------+---------------
//     |  key  | stream | length |  op  | kind | flags | zero | payload ...
//     |  u32  |  u32   |  u32   |  u8  |  u8  |  u8   |  u8  | length bytes
//     +-------+--------+--------+------+------+-------+------+---------------
//
//   key            selects the user of the subchannel at both ends, such as a Raft group
//   stream         distinguishes the subchannels of one key; odd if the machine with the lower id opened it
//   op             1 open; 2 data: one frame, with its kind and flags; 3 credit: a u32 of bytes; 4 close
//
// A sender may begin a data segment while fewer than window_bytes of its earlier ones, with headers, lack credit.
//
// A machine whose frames have the id 1 is paced. Only such a peer gets the following operations. Its window is wider by
// up to most_link_bytes and one segment.
//
//   5 part         the next bytes of a payload, which a data segment completes; credit counts them as one segment
//   6 receipt      a part has arrived
//   7 mark         requests an echo; key and stream are 0
//   8 echo         answers the oldest mark with its time of arrival: a u32 of microseconds, on any steady clock
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>

namespace lockstep::mux {

inline constexpr std::uint8_t segments_kind = 1;
inline constexpr std::size_t header_bytes = 16;
inline constexpr std::size_t window_bytes = std::size_t{512} << 10;
inline constexpr std::size_t most_link_bytes = std::size_t{64} << 20;
inline constexpr std::uint64_t paced_frame_id = 1;

enum class operation : std::uint8_t { open = 1, data, credit, close, part, receipt, mark, echo };

/// Names a segment's subchannel and operation. mux/format.hpp has the layout.
struct segment_header {
  std::uint32_t key = 0;
  std::uint32_t stream = 0;
  operation op = operation::data;
  std::uint8_t kind = 0;
  std::uint8_t flags = 0;
};

/// A view into the decoded bytes.
struct segment {
  segment_header header;
  bytes_view encoded;

  /// The bytes after the header, as a view into `encoded`.
  [[nodiscard]] bytes_view payload() const noexcept { return encoded.subspan(header_bytes); }
};

/// The encoded size of a segment with this payload, including its header.
inline std::size_t segment_bytes(std::span<const bytes_view> payload) noexcept {
  std::size_t bytes = header_bytes;
  for (const bytes_view part : payload) bytes += part.size();
  return bytes;
}

/// Encodes one segment at the end of `output`, with the parts of `payload` concatenated.
inline void append_segment(byte_buffer& output, const segment_header& header, std::span<const bytes_view> payload) {
  std::byte* const at = output.extend(header_bytes);
  store_le(at, header.key);
  store_le(at + 4, header.stream);
  store_le(at + 8, static_cast<std::uint32_t>(segment_bytes(payload) - header_bytes));
  store_le(at + 12, static_cast<std::uint8_t>(header.op));
  store_le(at + 13, header.kind);
  store_le(at + 14, header.flags);
  store_le(at + 15, std::uint8_t{0});
  for (const bytes_view part : payload) output.append(part);
}

/// Takes the first segment off `input`. @return nothing, with `input` unchanged, unless it begins with a valid segment.
inline std::optional<segment> take_segment(bytes_view& input) noexcept {
  if (input.size() < header_bytes) return std::nullopt;
  const std::byte* const at = input.data();
  const std::size_t length = load_le<std::uint32_t>(at + 8);
  const auto op = static_cast<operation>(load_le<std::uint8_t>(at + 12));
  if (length > input.size() - header_bytes || at[15] != std::byte{0}) return std::nullopt;
  if (op < operation::open || op > operation::echo) return std::nullopt;
  const std::size_t fixed_length = op == operation::credit || op == operation::echo ? sizeof(std::uint32_t) : 0;
  if (op != operation::data && op != operation::part && length != fixed_length) return std::nullopt;
  const segment found{{load_le<std::uint32_t>(at), load_le<std::uint32_t>(at + 4), op, load_le<std::uint8_t>(at + 13),
                       load_le<std::uint8_t>(at + 14)},
                      input.first(header_bytes + length)};
  input = input.subspan(found.encoded.size());
  return found;
}

}  // namespace lockstep::mux
