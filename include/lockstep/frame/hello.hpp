// Encodes and decodes the handshake message. No I/O.
//
// Each side sends an offer, reads the peer's, and answers with an acceptance or a refusal. A side may send frames once
// both have accepted. The first twelve bytes have the same layout in every protocol version, so any two versions can
// recognise each other. Integers are little-endian:
//
//      0          8         10      12     13      14         16     24         32
//     +----------+---------+-------+------+-------+----------+------+----------+---------+---------+--------+-------+
//     | lockstep | version | bytes | step | cause | reserved | node | features | cluster | purpose | reason | check |
//     | 8 chars  |   u16   |  u16  |  u8  |  u8   |  u16, 0  | u64  |   u64    |  text   |  text   |  text  |  u64  |
//     +----------+---------+-------+------+-------+----------+------+----------+---------+---------+--------+-------+
//
//   bytes     the size of the whole message, check included; at most 512
//   step      1 offer, 2 acceptance, 3 refusal
//   cause     a refusal's cause, see wire_cause(); 0 otherwise
//   text      u8 length, then that many bytes
//   check     XXH3-64 of everything before it
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/frame/codec.hpp"

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>

namespace lockstep {

inline constexpr std::uint16_t protocol_version = 1;
inline constexpr std::size_t max_hello_bytes = 512;
inline constexpr std::size_t max_cluster_bytes = 64;
inline constexpr std::size_t max_purpose_bytes = 32;
inline constexpr std::size_t max_reason_bytes = 255;

/// One message of the handshake: an offer, an acceptance or a refusal. frame/hello.hpp has its layout.
struct hello {
  enum class step_t : std::uint8_t { offer = 1, acceptance = 2, refusal = 3 };

  hello() = default;

  step_t step = step_t::offer;
  std::uint16_t version = protocol_version;
  node_id node = 0;            ///< 0: a client that is not a member
  std::uint64_t features = 0;  ///< bits that the program defines
  std::string cluster;
  std::string purpose;  ///< the requested service; empty on the accepting side
  errc cause{};         ///< set in a refusal
  std::string reason;   ///< in a refusal: human-readable. In an offer: channel_options::settings
};

/// The result of decode_hello(). `is` says which other fields are valid.
struct decoded_hello {
  verdict is = verdict::need_more;
  errc reason{};          ///< when corrupt: not_lockstep, wrong_version, malformed or bad_checksum
  std::size_t bytes = 0;  ///< when ok: the message's size
  hello message;          ///< when ok; when wrong_version, its version
};

/// Appends `message` to `output`. Texts longer than their limits are truncated.
void encode_hello(byte_buffer& output, const hello& message);

/// Decodes the hello at the start of `input`. Reports not_lockstep as soon as one byte of the magic differs.
decoded_hello decode_hello(bytes_view input);

// --- implementation

namespace detail {

inline constexpr std::string_view hello_magic = "lockstep";
inline constexpr std::size_t hello_fixed_bytes = 32;

/// Returns the wire number of `cause`. These numbers are fixed, even if the enumerators change.
inline std::uint8_t wire_cause(errc cause) noexcept {
  switch (cause) {
    case errc::wrong_version: return 1;
    case errc::wrong_cluster: return 2;
    case errc::wrong_node: return 3;
    case errc::overloaded: return 4;
    case errc::unknown_method: return 5;
    case errc::closed: return 6;
    default: return 255;
  }
}

inline errc cause_from_wire(std::uint8_t number) noexcept {
  switch (number) {
    case 1: return errc::wrong_version;
    case 2: return errc::wrong_cluster;
    case 3: return errc::wrong_node;
    case 4: return errc::overloaded;
    case 5: return errc::unknown_method;
    case 6: return errc::closed;
    default: return errc::remote_failure;
  }
}

inline void append_text(byte_buffer& to, std::string_view text, std::size_t limit) {
  text = text.substr(0, limit);
  store_le<std::uint8_t>(to.extend(1), static_cast<std::uint8_t>(text.size()));
  to.append(as_bytes(text));
}

/// Consumes a text from the front of `from`. @return false if it is truncated or longer than `limit`.
inline bool take_text(bytes_view& from, std::size_t limit, std::string& to) {
  if (from.empty()) return false;
  const std::size_t size = load_le<std::uint8_t>(from.data());
  if (size > limit || size + 1 > from.size()) return false;
  to = as_text(from.subspan(1, size));
  from = from.subspan(size + 1);
  return true;
}

}  // namespace detail

inline void encode_hello(byte_buffer& output, const hello& message) {
  const std::size_t start = output.size();
  std::byte* const fixed = output.extend(detail::hello_fixed_bytes);
  std::memcpy(fixed, detail::hello_magic.data(), detail::hello_magic.size());
  store_le<std::uint16_t>(fixed + 8, message.version);
  store_le<std::uint8_t>(fixed + 12, static_cast<std::uint8_t>(message.step));
  store_le<std::uint8_t>(fixed + 13,
                         message.step == hello::step_t::refusal ? detail::wire_cause(message.cause) : std::uint8_t{0});
  store_le<std::uint16_t>(fixed + 14, 0);
  store_le<std::uint64_t>(fixed + 16, message.node);
  store_le<std::uint64_t>(fixed + 24, message.features);
  detail::append_text(output, message.cluster, max_cluster_bytes);
  detail::append_text(output, message.purpose, max_purpose_bytes);
  const std::size_t room = max_hello_bytes - (output.size() - start) - 1 - sizeof(std::uint64_t);
  detail::append_text(output, message.reason, std::min(room, max_reason_bytes));
  const std::size_t bytes = output.size() - start + sizeof(std::uint64_t);
  store_le<std::uint16_t>(output.data() + start + 10, static_cast<std::uint16_t>(bytes));
  const std::uint64_t check = xxh3_64(output.view().subspan(start));
  store_le<std::uint64_t>(output.extend(sizeof check), check);
}

inline decoded_hello decode_hello(bytes_view input) {
  decoded_hello result;
  const auto corrupt = [&result](errc reason) {
    result.is = verdict::corrupt;
    result.reason = reason;
    return result;
  };
  const std::size_t named = std::min(input.size(), detail::hello_magic.size());
  if (!equal(input.first(named), as_bytes(detail::hello_magic).first(named))) return corrupt(errc::not_lockstep);
  constexpr std::size_t same_in_every_version = 12;
  if (input.size() < same_in_every_version) return result;

  hello& message = result.message;
  message.version = load_le<std::uint16_t>(input.data() + 8);
  const std::size_t bytes = load_le<std::uint16_t>(input.data() + 10);
  if (message.version != protocol_version) return corrupt(errc::wrong_version);
  if (bytes < detail::hello_fixed_bytes + 3 + sizeof(std::uint64_t) || bytes > max_hello_bytes) {
    return corrupt(errc::malformed);
  }
  if (input.size() < bytes) return result;

  const bytes_view checked = input.first(bytes - sizeof(std::uint64_t));
  if (load_le<std::uint64_t>(checked.data() + checked.size()) != xxh3_64(checked)) return corrupt(errc::bad_checksum);
  const auto step = load_le<std::uint8_t>(input.data() + 12);
  bytes_view texts = checked.subspan(detail::hello_fixed_bytes);
  if (step < 1 || step > 3 || load_le<std::uint16_t>(input.data() + 14) != 0 ||
      !detail::take_text(texts, max_cluster_bytes, message.cluster) ||
      !detail::take_text(texts, max_purpose_bytes, message.purpose) ||
      !detail::take_text(texts, max_reason_bytes, message.reason) || !texts.empty()) {
    return corrupt(errc::malformed);
  }
  message.step = static_cast<hello::step_t>(step);
  if (message.step == hello::step_t::refusal) {
    message.cause = detail::cause_from_wire(load_le<std::uint8_t>(input.data() + 13));
  }
  message.node = load_le<std::uint64_t>(input.data() + 16);
  message.features = load_le<std::uint64_t>(input.data() + 24);
  result.is = verdict::ok;
  result.bytes = bytes;
  return result;
}

}  // namespace lockstep
