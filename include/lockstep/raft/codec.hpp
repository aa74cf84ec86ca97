// Encodes and decodes Raft's messages and the snapshot stream, without I/O. Each message is one frame.
//
// The frame's kind is the message_type. The payload consists of little-endian u64 words: the fields marked in the
// type's row, in this order:
//
//   kind                   from, to, term | at (epoch, index, chain) | commit | index | round | flags | check | records
//    1 vote_request              x                    x                                           x
//    2 vote_response             x                                                                x
//    3 append                    x                    x                  x                                x        x
//    4 append_response           x                    x                           x               x
//    5 heartbeat                 x                                       x                x       x
//    6 heartbeat_response        x                                                x       x
//    7 read_request              x                                                        x
//    8 read_response             x                                                x       x
//    9 timeout_now               x
//
//   flags     1 pre, 2 transfer, 4 granted, 8 rejected, 16 quiet, 32 lost; raft/message.hpp lists those of each type
//   check     XXH3-64 of the words before it. The frame is self-checked, so that records, which carry their own checks,
//             are not hashed twice
//   records   encoded log records, whole
//
// A snapshot is streamed as its file's bytes (raft/snapshot_format.hpp). It is named by its checksum:
//
//   kind                   from       payload
//   10 snapshot_offer      leader     from, to, term, at | bytes | checksum | configuration, up to the end
//   32 snapshot_accepted   follower   checksum | offset at which the chunks should begin
//   33 snapshot_chunk      leader     checksum | offset | check of these two | bytes of the file; self-checked
//   34 snapshot_done       follower   checksum: verified and durable
//   35 snapshot_refused    both       checksum | code, a lockstep::errc or 0 | human-readable text
//
// A member announces its group before any other message, and again when the group changes:
//
//   36 group_notice        both       group | code | removed | with a code, human-readable text; otherwise a report
//
//   code      0, or why the sender ends the connection, a lockstep::errc
//   removed   0, or the index of a committed configuration that excludes the receiver
//   report    a member_report (state/detail/member_report.hpp), or nothing. Releases up to 0.2.0 ignore it
//
// The notice is sent only to nodes whose handshake indicates support for groups; see process_features().
//
// A node asks for copies of damaged records, if the other node's report announces that it supplies them:
//
//   37 records_request     both       before (epoch, index, chain)
//   38 records_reply       both       before | the encoded records that continue it; none if the sender lacks them
//   39 piece_request       both       0 | a snapshot's index, 0: the newest | offset in its file
//   40 piece_reply         both       those three | epoch, index, chain | bytes | checksum | one chunk; or only those
//   three
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/frame/codec.hpp"
#include "lockstep/quorum/config.hpp"
#include "lockstep/raft/message.hpp"
#include "lockstep/state/group_id.hpp"

#include <array>
#include <cassert>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string_view>
#include <utility>

namespace lockstep::raft {

/// The frame kinds of the snapshot stream, other than message_type::snapshot_offer.
enum class snapshot_frame : std::uint8_t { accepted = 32, chunk = 33, done = 34, refused = 35 };

/// Whether a frame belongs to the snapshot stream, including the offer.
constexpr bool is_of_snapshots(std::uint8_t kind) noexcept {
  return kind == static_cast<std::uint8_t>(message_type::snapshot_offer) ||
         (kind >= static_cast<std::uint8_t>(snapshot_frame::accepted) &&
          kind <= static_cast<std::uint8_t>(snapshot_frame::refused));
}

/// The `features` of a handshake: a mark that the process supports groups, and a random number that identifies this
/// incarnation of the node. In older releases all 64 bits are random.
constexpr std::uint64_t process_features(std::uint64_t random) noexcept {
  constexpr std::uint64_t knows_groups = 0x47524f55;  // "GROU"
  return knows_groups << 32 | (random & 0xffffffff);
}
/// Whether a handshake's `features` carry the mark of process_features().
constexpr bool knows_groups(std::uint64_t features) noexcept { return features >> 32 == process_features(0) >> 32; }

/// A small array of encoded words, which a sender gathers with the bytes that follow.
class encoded_words {
 public:
  /// The words added so far. The view points into this object.
  [[nodiscard]] bytes_view view() const noexcept { return {bytes_.data(), size_}; }

  /// Appends a word in little-endian order. There is room for nine.
  encoded_words& add(std::uint64_t word) noexcept {
    assert(size_ + sizeof word <= bytes_.size());
    store_le(bytes_.data() + size_, word);
    size_ += sizeof word;
    return *this;
  }

 private:
  std::array<std::byte, 9 * sizeof(std::uint64_t)> bytes_;
  std::size_t size_ = 0;
};

/// The frame flags that a message of this type is sent with.
constexpr std::uint8_t frame_flags_of(message_type type) noexcept {
  return type == message_type::append ? frame_flag::self_checked : frame_flag::none;
}

/// Encodes `value` without its records. The whole payload is `{encode_message(value).view(), value.records.bytes()}`.
/// @param value  any type but snapshot_offer.
encoded_words encode_message(const message& value) noexcept;

/// Decodes any message but a snapshot_offer, without copying its records.
/// @param owner  keeps the payload in memory; the message's records share it.
/// @return nothing for a malformed payload or another kind of frame. Verifies the records' headers, and that their
///   indexes follow `at`.
std::optional<message> decode_message(const frame_view& frame, std::shared_ptr<const void> owner = {});

/// A leader's snapshot, as it is offered to a follower.
struct snapshot_offer {
  message announced;  ///< for core::receive(); of type snapshot_offer
  configuration config;
  std::uint64_t bytes = 0;     ///< of the file
  std::uint64_t checksum = 0;  ///< of the file
};

/// Appends the payload of `offer` to `buffer`. Its configuration must be valid.
void encode_snapshot_offer(byte_buffer& buffer, const snapshot_offer& offer);
/// Returns nothing if the frame is malformed or of another kind.
std::optional<snapshot_offer> decode_snapshot_offer(const frame_view& frame);

/// A follower's answer to an offer: the offset from which it needs the snapshot's file.
struct snapshot_accepted {
  std::uint64_t checksum = 0;
  std::uint64_t offset = 0;

  /// Encodes the whole payload of the frame.
  [[nodiscard]] encoded_words encode() const noexcept { return encoded_words().add(checksum).add(offset); }
  /// Returns nothing if the frame is malformed or of another kind.
  static std::optional<snapshot_accepted> decode(const frame_view& frame) noexcept;
};

/// A piece of a snapshot's file. `checksum` names the snapshot.
struct snapshot_chunk {
  static constexpr std::uint8_t frame_flags = frame_flag::self_checked;

  std::uint64_t checksum = 0;
  std::uint64_t offset = 0;
  bytes_view bytes;  ///< sent after the result of encode(); decode() returns a view into the frame

  /// Encodes the part of the payload before `bytes`, with a check of its own.
  [[nodiscard]] encoded_words encode() const noexcept;
  /// Returns nothing if the frame is malformed or of another kind.
  static std::optional<snapshot_chunk> decode(const frame_view& frame) noexcept;
};

/// A follower's report that the snapshot with this checksum is verified and durable.
struct snapshot_done {
  std::uint64_t checksum = 0;

  /// Encodes the whole payload of the frame.
  [[nodiscard]] encoded_words encode() const noexcept { return encoded_words().add(checksum); }
  /// Returns nothing if the frame is malformed or of another kind.
  static std::optional<snapshot_done> decode(const frame_view& frame) noexcept;
};

/// Ends the transfer of a snapshot with a reason. Either side may send it.
struct snapshot_refused {
  std::uint64_t checksum = 0;
  std::uint64_t code = 0;  ///< a lockstep::errc; 0 when it was an error of another kind
  std::string_view why;    ///< sent after the result of encode(); decode() returns a view into the frame

  /// Encodes the part of the payload before `why`.
  [[nodiscard]] encoded_words encode() const noexcept { return encoded_words().add(checksum).add(code); }
  /// Returns nothing if the frame is malformed or of another kind.
  static std::optional<snapshot_refused> decode(const frame_view& frame) noexcept;
};

/// Names the sender's group. A member sends it before any other message, and again when the group changes.
struct group_notice {
  static constexpr std::uint8_t kind = 36;

  group_id group = 0;
  std::uint64_t code = 0;  ///< the lockstep::errc for which the sender closes the connection, or 0
  index_t removed = 0;     ///< the index of a committed configuration that excludes the receiver, or 0
  std::string_view why;    ///< sent after the result of encode(); decode() returns a view into the frame

  /// Encodes the part of the payload before `why`.
  [[nodiscard]] encoded_words encode() const noexcept { return encoded_words().add(group).add(code).add(removed); }
  /// Returns nothing if the frame is malformed or of another kind.
  static std::optional<group_notice> decode(const frame_view& frame) noexcept;
};

/// A request for copies of damaged records or of a piece of a snapshot, or the reply to one.
struct records_frame {
  static constexpr std::uint8_t request = 37;
  static constexpr std::uint8_t reply = 38;
  /// The same for a piece of a snapshot. `before` is then {0, the snapshot's index, the offset}.
  static constexpr std::uint8_t piece_request = 39;
  static constexpr std::uint8_t piece_reply = 40;

  /// Whether `kind` is one of this struct's four frame kinds.
  static constexpr bool has_kind(std::uint8_t kind) noexcept { return kind >= request && kind <= piece_reply; }
  /// Whether a frame of this kind asks for a copy, and so carries no data.
  static constexpr bool is_request(std::uint8_t kind) noexcept { return kind == request || kind == piece_request; }

  position before;
  bytes_view records;  ///< sent after the result of encode(); decode() returns an unverified view into the frame

  /// Encodes the part of the payload before `records`.
  [[nodiscard]] encoded_words encode() const noexcept {
    return encoded_words().add(before.epoch).add(before.index).add(before.chain);
  }
  /// Returns nothing if the frame is malformed or of another kind.
  static std::optional<records_frame> decode(const frame_view& frame) noexcept;
};

// --- implementation

namespace detail {

/// The fields of a message type, besides from, to and term.
struct message_fields {
  bool at = false;
  bool commit = false;
  bool index = false;
  bool round = false;
  std::uint64_t flags = 0;  ///< the flags that it may set; 0: it has no flags word
  bool records = false;     ///< records, preceded by a check
};

inline constexpr std::uint64_t pre_flag = 1;
inline constexpr std::uint64_t transfer_flag = 2;
inline constexpr std::uint64_t granted_flag = 4;
inline constexpr std::uint64_t rejected_flag = 8;
inline constexpr std::uint64_t quiet_flag = 16;
inline constexpr std::uint64_t lost_flag = 32;

constexpr std::optional<message_fields> fields_of(message_type type) noexcept {
  switch (type) {
    case message_type::vote_request: return message_fields{.at = true, .flags = pre_flag | transfer_flag};
    case message_type::vote_response: return message_fields{.flags = pre_flag | granted_flag};
    case message_type::append: return message_fields{.at = true, .commit = true, .records = true};
    case message_type::append_response:
      return message_fields{.at = true, .index = true, .flags = rejected_flag | lost_flag};
    case message_type::heartbeat: return message_fields{.commit = true, .round = true, .flags = quiet_flag};
    case message_type::heartbeat_response: return message_fields{.index = true, .round = true};
    case message_type::read_request: return message_fields{.round = true};
    case message_type::read_response: return message_fields{.index = true, .round = true};
    case message_type::timeout_now: return message_fields{};
    case message_type::snapshot_offer: return message_fields{.at = true};
  }
  return std::nullopt;
}

/// Calls `visit` with each field that is a word, in order.
template <class Message, class Visit>
void for_each_word(const message_fields& has, Message& of, Visit visit) {
  visit(of.from);
  visit(of.to);
  visit(of.term);
  if (has.at) {
    visit(of.at.epoch);
    visit(of.at.index);
    visit(of.at.chain);
  }
  if (has.commit) visit(of.commit);
  if (has.index) visit(of.index);
  if (has.round) visit(of.round);
}

inline encoded_words encode_fields(const message_fields& has, const message& of) noexcept {
  encoded_words to;
  for_each_word(has, of, [&to](std::uint64_t word) { to.add(word); });
  if (has.flags != 0) {
    const std::uint64_t set = (of.pre ? pre_flag : 0) | (of.transfer ? transfer_flag : 0) |
                              (of.granted ? granted_flag : 0) | (of.rejected ? rejected_flag : 0) |
                              (of.quiet ? quiet_flag : 0) | (of.lost ? lost_flag : 0);
    assert((set & ~has.flags) == 0);
    to.add(set);
  }
  if (has.records) to.add(xxh3_64(to.view()));
  return to;
}

/// Takes a word off the front of `from`. @return false when it is cut short.
inline bool take_word(bytes_view& from, std::uint64_t& to) noexcept {
  if (from.size() < sizeof to) return false;
  to = load_le<std::uint64_t>(from.data());
  from = from.subspan(sizeof to);
  return true;
}

/// Takes a check of the bytes from `begin` to `from` off the front of `from`.
inline bool take_check(const std::byte* begin, bytes_view& from) noexcept {
  const bytes_view checked(begin, static_cast<std::size_t>(from.data() - begin));
  std::uint64_t check = 0;
  return take_word(from, check) && check == xxh3_64(checked);
}

/// Takes a message, without its records, off the front of `from`. Returns nothing if it is invalid.
inline std::optional<message> take_fields(message_type type, const message_fields& has, bytes_view& from) noexcept {
  const std::byte* const begin = from.data();
  message of;
  of.type = type;
  bool good = true;
  for_each_word(has, of, [&](std::uint64_t& word) { good = good && take_word(from, word); });
  std::uint64_t flags = 0;
  if (has.flags != 0) good = good && take_word(from, flags);
  if (has.records) good = good && take_check(begin, from);
  if (!good || (flags & ~has.flags) != 0) return std::nullopt;
  of.pre = (flags & pre_flag) != 0;
  of.transfer = (flags & transfer_flag) != 0;
  of.granted = (flags & granted_flag) != 0;
  of.rejected = (flags & rejected_flag) != 0;
  of.quiet = (flags & quiet_flag) != 0;
  of.lost = (flags & lost_flag) != 0;

  const bool from_nowhere = of.at.index == 0 && of.at != position();
  if (of.from == 0 || of.to == 0 || of.term > max_epoch || of.at.epoch > of.term || from_nowhere) return std::nullopt;
  return of;
}

inline bool is_frame(const frame_view& from, std::uint8_t kind, std::uint8_t flags) noexcept {
  return from.kind == kind && (from.flags & ~frame_flag::user_mask) == flags;
}
inline bool is_frame(const frame_view& from, snapshot_frame kind, std::uint8_t flags = frame_flag::none) noexcept {
  return is_frame(from, static_cast<std::uint8_t>(kind), flags);
}

}  // namespace detail

inline encoded_words encode_message(const message& value) noexcept {
  assert(value.type != message_type::snapshot_offer);
  return detail::encode_fields(*detail::fields_of(value.type), value);
}

inline std::optional<message> decode_message(const frame_view& frame, std::shared_ptr<const void> owner) {
  const auto type = static_cast<message_type>(frame.kind);
  const auto has = detail::fields_of(type);
  if (!has || type == message_type::snapshot_offer) return std::nullopt;
  if (!detail::is_frame(frame, frame.kind, frame_flags_of(type))) return std::nullopt;
  bytes_view rest = frame.payload;
  std::optional<message> of = detail::take_fields(type, *has, rest);
  if (!of || rest.empty()) return of;
  if (!has->records) return std::nullopt;
  constexpr auto all = std::numeric_limits<std::size_t>::max();
  const record_walk walk = walk_records(rest, of->at.index + 1, std::numeric_limits<index_t>::max(), all);
  if (walk.bytes != rest.size()) return std::nullopt;
  of->records = record_batch(rest, of->at.index + 1, walk.next - 1, std::move(owner));
  return of;
}

inline void encode_snapshot_offer(byte_buffer& buffer, const snapshot_offer& offer) {
  assert(offer.announced.type == message_type::snapshot_offer);
  encoded_words fixed = detail::encode_fields(*detail::fields_of(offer.announced.type), offer.announced);
  fixed.add(offer.bytes).add(offer.checksum);
  buffer.append(fixed.view());
  encode_configuration(buffer, offer.config);
}

inline std::optional<snapshot_offer> decode_snapshot_offer(const frame_view& frame) {
  constexpr auto type = message_type::snapshot_offer;
  if (!detail::is_frame(frame, static_cast<std::uint8_t>(type), frame_flags_of(type))) return std::nullopt;
  bytes_view rest = frame.payload;
  std::optional<message> announced = detail::take_fields(type, *detail::fields_of(type), rest);
  snapshot_offer offer;
  if (!announced || announced->at.index == 0) return std::nullopt;
  if (!detail::take_word(rest, offer.bytes) || !detail::take_word(rest, offer.checksum)) return std::nullopt;
  std::optional<configuration> config = decode_configuration(rest);
  if (!config) return std::nullopt;
  offer.announced = std::move(*announced);
  offer.config = std::move(*config);
  return offer;
}

inline std::optional<snapshot_accepted> snapshot_accepted::decode(const frame_view& frame) noexcept {
  bytes_view rest = frame.payload;
  snapshot_accepted result;
  const bool good = detail::is_frame(frame, snapshot_frame::accepted) && detail::take_word(rest, result.checksum) &&
                    detail::take_word(rest, result.offset) && rest.empty();
  return good ? std::optional(result) : std::nullopt;
}

inline encoded_words snapshot_chunk::encode() const noexcept {
  encoded_words to;
  to.add(checksum).add(offset);
  return to.add(xxh3_64(to.view()));
}

inline std::optional<snapshot_chunk> snapshot_chunk::decode(const frame_view& frame) noexcept {
  bytes_view rest = frame.payload;
  snapshot_chunk result;
  const bool good = detail::is_frame(frame, snapshot_frame::chunk, frame_flags) &&
                    detail::take_word(rest, result.checksum) && detail::take_word(rest, result.offset) &&
                    detail::take_check(frame.payload.data(), rest) && !rest.empty();
  if (!good) return std::nullopt;
  result.bytes = rest;
  return result;
}

inline std::optional<snapshot_done> snapshot_done::decode(const frame_view& frame) noexcept {
  bytes_view rest = frame.payload;
  snapshot_done result;
  const bool good =
      detail::is_frame(frame, snapshot_frame::done) && detail::take_word(rest, result.checksum) && rest.empty();
  return good ? std::optional(result) : std::nullopt;
}

inline std::optional<snapshot_refused> snapshot_refused::decode(const frame_view& frame) noexcept {
  bytes_view rest = frame.payload;
  snapshot_refused result;
  const bool good = detail::is_frame(frame, snapshot_frame::refused) && detail::take_word(rest, result.checksum) &&
                    detail::take_word(rest, result.code);
  if (!good) return std::nullopt;
  result.why = as_text(rest);
  return result;
}

inline std::optional<group_notice> group_notice::decode(const frame_view& frame) noexcept {
  bytes_view rest = frame.payload;
  group_notice result;
  std::uint64_t group = 0;
  const bool good = detail::is_frame(frame, kind, frame_flag::none) && detail::take_word(rest, group) &&
                    detail::take_word(rest, result.code) && detail::take_word(rest, result.removed) &&
                    group <= ~group_id{0};
  if (!good) return std::nullopt;
  result.group = static_cast<group_id>(group);
  result.why = as_text(rest);
  return result;
}

inline std::optional<records_frame> records_frame::decode(const frame_view& frame) noexcept {
  records_frame result;
  result.records = frame.payload;
  const bool good = has_kind(frame.kind) && detail::is_frame(frame, frame.kind, frame_flag::none) &&
                    detail::take_word(result.records, result.before.epoch) &&
                    detail::take_word(result.records, result.before.index) &&
                    detail::take_word(result.records, result.before.chain) &&
                    (!is_request(frame.kind) || result.records.empty());
  return good ? std::optional(result) : std::nullopt;
}

}  // namespace lockstep::raft
