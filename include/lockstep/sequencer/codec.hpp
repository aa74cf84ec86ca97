// Encodes and decodes the sequencer's messages, without I/O. The transport chooses the framing.
//
// u64 words, little-endian. `head` holds the message_type in its lowest byte, then the status of `submitted`, then 1
// for a `records` message that wants an ack, or 2 for the `takeover_answer` of a node that has lost records. Each type
// has the fields in its row, in this order:
//
//   type               head, from, to, epoch | at (epoch, index, chain) | index | start, bound | accepted | leader | …
//   1 takeover                   x
//   2 takeover_answer            x                       x                                          x
//   3 records                    x                       x                  x           x                      records
//   4 fetch                      x                       x                  x
//   5 compacted                  x
//   6 ack                        x                                          x
//   7 refused                    x                                                                            x
//   8 submit                     x               sender | n | since_ns | the message's own bytes, up to the end
//   9 submitted                  x                                          x           sender | n
//
//   start     a position, as `at`
//   records   whole log records, up to the end, encoded exactly as in every node's log
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/sequencer/message.hpp"

#include <array>
#include <cassert>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <span>
#include <utility>

namespace lockstep::sequencer {

/// A message encoded for a gather write. parts() points into this object and into the message's payload or records.
class encoded_message {
 public:
  /// Encodes the fixed fields, and copies neither the payload nor the records.
  explicit encoded_message(const message& value) noexcept;
  encoded_message(const encoded_message&) = delete;

  /// The buffers to send as one frame. Valid as long as this and the message's payload or records are.
  [[nodiscard]] std::span<const bytes_view> parts() const noexcept { return parts_; }

 private:
  std::array<std::byte, 12 * sizeof(std::uint64_t)> words_;
  std::array<bytes_view, 2> parts_;
};

/// Decodes a message. For records it verifies the headers, and that the indexes follow `at`.
/// @param bytes   the encoded message; the result has views into it.
/// @param owner  keeps the bytes alive, if they must outlive the call that handles the message.
/// @return nothing if the message is malformed.
std::optional<message> decode_message(bytes_view bytes, std::shared_ptr<const void> owner = {});

// --- implementation

namespace detail {

/// Calls `visit` with each field after `head` that is a word, in order.
template <class Message, class Visit>
void for_each_word(Message& value, Visit visit) {
  const auto visit_position = [&visit](auto& at) {
    visit(at.epoch);
    visit(at.index);
    visit(at.chain);
  };
  visit(value.from);
  visit(value.to);
  visit(value.epoch);
  const message_type type = value.type;
  if (type == message_type::takeover_answer || type == message_type::records || type == message_type::fetch) {
    visit_position(value.at);
  }
  if (type == message_type::records || type == message_type::fetch || type == message_type::ack ||
      type == message_type::submitted) {
    visit(value.index);
  }
  if (type == message_type::records) {
    visit_position(value.start);
    visit(value.bound);
  }
  if (type == message_type::takeover_answer) visit(value.accepted);
  if (type == message_type::refused) visit(value.leader);
  if (type == message_type::submit || type == message_type::submitted) {
    visit(value.sender);
    visit(value.n);
  }
  if (type == message_type::submit) visit(value.since_ns);
}

/// Whether a correct node could send this: its positions are possible, and none is later than the sender's epoch.
inline bool is_valid(const message& value) noexcept {
  const auto good = [&value](const position& at) {
    return at.epoch <= value.epoch && (at.index != 0 || at == position());
  };
  return value.from != 0 && value.to != 0 && value.epoch <= max_epoch && good(value.at) && good(value.start) &&
         value.accepted <= value.epoch && (value.type != message_type::submit || value.n != 0);
}

}  // namespace detail

inline encoded_message::encoded_message(const message& value) noexcept {
  std::size_t size = 0;
  const auto add = [this, &size](std::uint64_t word) {
    assert(size + sizeof word <= words_.size());
    store_le(words_.data() + size, word);
    size += sizeof word;
  };
  add(static_cast<std::uint64_t>(value.type) | static_cast<std::uint64_t>(value.status) << 8 |
      (value.wants_ack ? 1u << 16 : 0u) | (value.lost ? 1u << 17 : 0u));
  detail::for_each_word(value, add);
  parts_ = {bytes_view(words_.data(), size),
            value.type == message_type::submit ? value.payload : value.records.bytes()};
}

inline std::optional<message> decode_message(bytes_view bytes, std::shared_ptr<const void> owner) {
  bool good = true;
  const auto take = [&](std::uint64_t& word) {
    good = good && bytes.size() >= sizeof word;
    if (!good) return;
    word = load_le<std::uint64_t>(bytes.data());
    bytes = bytes.subspan(sizeof word);
  };
  std::uint64_t head = 0;
  take(head);
  message value;
  value.type = static_cast<message_type>(head & 0xff);
  value.status = static_cast<submit_status>(head >> 8 & 0xff);
  value.wants_ack = (head >> 16 & 1) != 0;
  value.lost = (head >> 17 & 1) != 0;
  const bool known = value.type >= message_type::takeover && value.type <= message_type::submitted &&
                     value.status <= submit_status::not_leader && head >> 18 == 0 &&
                     (value.type == message_type::submitted || value.status == submit_status::ordered) &&
                     (value.type == message_type::records || !value.wants_ack) &&
                     (value.type == message_type::takeover_answer || !value.lost);
  if (!known) return std::nullopt;
  detail::for_each_word(value, take);
  if (!good || !detail::is_valid(value)) return std::nullopt;
  if (value.type == message_type::submit) {
    value.payload = bytes;
  } else if (!bytes.empty()) {
    if (value.type != message_type::records) return std::nullopt;
    constexpr auto all = std::numeric_limits<std::size_t>::max();
    const record_walk walk = walk_records(bytes, value.at.index + 1, std::numeric_limits<index_t>::max(), all);
    if (walk.bytes != bytes.size()) return std::nullopt;
    value.records = record_batch(bytes, value.at.index + 1, walk.next - 1, std::move(owner));
  }
  return value;
}

}  // namespace lockstep::sequencer
