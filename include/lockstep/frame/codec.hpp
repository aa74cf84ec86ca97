// Encodes frame headers, and decodes frames from bytes that arrive in arbitrary chunks. No I/O.
//
// frame/format.hpp describes the format.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/base/endian.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/frame/format.hpp"

#include <algorithm>
#include <cassert>
#include <cstdint>
#include <span>

namespace lockstep {

/// The fields of a frame other than its payload.
struct frame_header {
  std::uint8_t kind = 0;
  std::uint8_t flags = frame_flag::none;
  std::uint64_t id = 0;
};

/// A received frame. The payload points into the read buffer; the function that returns it documents its lifetime.
struct frame_view {
  std::uint8_t kind = 0;
  std::uint8_t flags = frame_flag::none;
  std::uint64_t id = 0;
  bytes_view payload;
};

enum class verdict : std::uint8_t { ok, need_more, corrupt };

/// The result of decode_frame().
struct decoded_frame {
  verdict is = verdict::need_more;
  errc reason{};          ///< when corrupt: frame_too_large, malformed or bad_checksum
  std::size_t bytes = 0;  ///< ok: the frame's size; need_more: the input size needed to continue
  frame_view frame;       ///< when ok
};

/// Writes the 24 bytes of a header to `output`.
/// `payload_hash` is the XXH3-64 of the payload; it is ignored for self-checked frames.
void encode_frame_header(std::byte* output, const frame_header& header, std::size_t payload_bytes,
                         std::uint64_t payload_hash) noexcept;

/// Decodes the frame at the start of `input`, which may hold less or more than one frame. A length above
/// `max_payload_bytes` is corrupt as soon as the length field is present. Reads nothing outside `input`.
/// The returned payload is a view into `input`.
decoded_frame decode_frame(bytes_view input, std::size_t max_payload_bytes) noexcept;

/// A read buffer that yields frames. Read from the stream into prepare(), call commit(), and take frames with next():
/// @code
///   const mutable_bytes room = decoder.prepare();
///   decoder.commit(read(room));
///   for (frame_view frame; decoder.next(frame) == verdict::ok;) use(frame);
/// @endcode
/// A corrupt verdict is final, because the following frame boundaries are unknown.
/// Memory: `buffer_bytes`, or the size of a longer frame while it arrives. That memory is allocated only after the
/// frame's header has arrived and its length is within the limit.
/// Thread safety: none.
class frame_decoder {
 public:
  /// Allocates nothing until prepare(). A `buffer_bytes` below 4096 counts as 4096.
  frame_decoder(std::size_t max_payload_bytes, std::size_t buffer_bytes)
      : max_payload_(max_payload_bytes), buffer_bytes_(std::max(buffer_bytes, std::size_t{4096})) {}

  /// Returns space for more bytes, which is never empty and fits the rest of the current frame. Invalidates earlier
  /// views.
  /// @pre next() returned need_more for the unread bytes.
  [[nodiscard]] mutable_bytes prepare();

  /// Records that `count` bytes were written to the start of prepare()'s space.
  void commit(std::size_t count) noexcept {
    if (discarding_) return;
    assert(count <= buffer_.size() - end_);
    end_ += count;
  }

  /// Takes the next frame, in order; its payload is valid until prepare(), or until this decoder is destroyed.
  /// @return ok if `frame` is set; need_more; or corrupt, see reason().
  verdict next(frame_view& frame) noexcept;

  /// Returns the cause of a corrupt verdict.
  [[nodiscard]] errc reason() const noexcept { return reason_; }

  /// Returns the bytes not yet consumed. If any remain at the end of the stream, it ended inside a frame.
  [[nodiscard]] bytes_view unread() const noexcept { return {buffer_.data() + begin_, end_ - begin_}; }

  /// Consumes `count` unread bytes that are not a frame, such as a hello.
  void skip(std::size_t count) noexcept {
    assert(count <= end_ - begin_);
    begin_ += count;
  }

  /// Discards all unread and future bytes. Earlier views stay valid until this decoder is destroyed.
  void discard() noexcept {
    begin_ = end_;
    discarding_ = true;
  }

  /// See buffer_donor. The buffer is on offer while few bytes are unread, because exchange() copies those.
  [[nodiscard]] std::size_t offered_bytes() const noexcept {
    return 8 * unread().size() <= buffer_.size() ? buffer_.size() : 0;
  }
  /// Swaps the buffer with `spare`, which must have room for the unread bytes. Earlier views then point into `spare`.
  void exchange(byte_buffer& spare) noexcept;

  /// The limit above which next() reports a frame as corrupt, with errc::frame_too_large.
  [[nodiscard]] std::size_t max_payload_bytes() const noexcept { return max_payload_; }

 private:
  // A grown buffer shrinks after this many consecutive calls of prepare() that needed at most buffer_bytes_.
  static constexpr unsigned shrink_after = 256;
  static constexpr std::size_t most_discarded_at_once = std::size_t{16} << 10;

  void reallocate(std::size_t capacity);
  verdict examine() noexcept;

  std::size_t max_payload_;
  std::size_t buffer_bytes_;
  byte_buffer buffer_;  // its size is its capacity; [begin_, end_) is unread
  std::size_t begin_ = 0;
  std::size_t end_ = 0;
  std::size_t wanted_ = frame_header_bytes;  // bytes of the frame at begin_, as far as known
  unsigned small_reads_ = 0;
  bool discarding_ = false;
  byte_buffer discarded_;
  errc reason_{};
};

// --- implementation

namespace detail {

/// The first 16 bytes of a header as two little-endian words: the whole header is made and checked in registers, since
/// reading back bytes that were just written piece by piece stalls the processor.
struct header_words {
  std::uint64_t first;  ///< length, kind, flags, reserved
  std::uint64_t id;

  header_words(const frame_header& header, std::size_t payload_bytes) noexcept
      : first(payload_bytes | std::uint64_t{header.kind} << 32 | std::uint64_t{header.flags} << 40), id(header.id) {}
  explicit header_words(const std::byte* from) noexcept
      : first(load_le<std::uint64_t>(from)), id(load_le<std::uint64_t>(from + 8)) {}

  [[nodiscard]] std::size_t length() const noexcept { return static_cast<std::uint32_t>(first); }
  [[nodiscard]] std::uint8_t kind() const noexcept { return static_cast<std::uint8_t>(first >> 32); }
  [[nodiscard]] std::uint8_t flags() const noexcept { return static_cast<std::uint8_t>(first >> 40); }
  [[nodiscard]] bool self_checked() const noexcept { return (flags() & frame_flag::self_checked) != 0; }
  [[nodiscard]] bool well_formed() const noexcept {
    constexpr std::uint64_t known_flags = frame_flag::self_checked | frame_flag::user_mask;
    constexpr std::uint64_t known = 0xff'ffff'ffff | known_flags << 40;
    return (first & ~known) == 0;
  }

  [[nodiscard]] std::uint64_t check(std::uint64_t payload_hash) const noexcept {
    std::byte checked[frame_header_bytes];
    store_le(checked, first);
    store_le(checked + 8, id);
    store_le(checked + 16, self_checked() ? std::uint64_t{0} : payload_hash);
    return xxh3_64_of<sizeof checked>(checked);
  }
};

/// If `input` starts with a complete and valid frame, sets `frame` and returns true.
inline bool take_whole_frame(bytes_view input, std::size_t max_payload_bytes, frame_view& frame) noexcept {
  if (input.size() < frame_header_bytes) return false;
  const header_words words(input.data());
  const std::size_t length = words.length();
  if (length > max_payload_bytes) return false;
  if (input.size() - frame_header_bytes < length || !words.well_formed()) return false;
  const bytes_view payload(input.data() + frame_header_bytes, length);
  const std::uint64_t payload_hash = words.self_checked() ? 0 : xxh3_64(payload);
  if (load_le<std::uint64_t>(input.data() + 16) != words.check(payload_hash)) return false;
  frame = {words.kind(), words.flags(), words.id, payload};
  return true;
}

}  // namespace detail

inline void encode_frame_header(std::byte* output, const frame_header& header, std::size_t payload_bytes,
                                std::uint64_t payload_hash) noexcept {
  assert(payload_bytes <= UINT32_MAX);
  const detail::header_words words(header, payload_bytes);
  store_le(output, words.first);
  store_le(output + 8, words.id);
  store_le(output + 16, words.check(payload_hash));
}

inline decoded_frame decode_frame(bytes_view input, std::size_t max_payload_bytes) noexcept {
  decoded_frame result;
  if (detail::take_whole_frame(input, max_payload_bytes, result.frame)) {
    result.is = verdict::ok;
    result.bytes = frame_header_bytes + result.frame.payload.size();
    return result;
  }
  const auto corrupt = [&result](errc reason) {
    result.is = verdict::corrupt;
    result.reason = reason;
    return result;
  };
  result.bytes = frame_header_bytes;
  if (input.size() < sizeof(std::uint32_t)) return result;
  const std::size_t length = load_le<std::uint32_t>(input.data());
  if (length > max_payload_bytes) return corrupt(errc::frame_too_large);
  if (input.size() < frame_header_bytes) return result;
  if (!detail::header_words(input.data()).well_formed()) return corrupt(errc::malformed);
  result.bytes = frame_header_bytes + length;
  return input.size() < result.bytes ? result : corrupt(errc::bad_checksum);
}

inline mutable_bytes frame_decoder::prepare() {
  if (discarding_) {
    discarded_.resize(std::min(buffer_bytes_, most_discarded_at_once));
    return {discarded_.data(), discarded_.size()};
  }
  if (begin_ == end_) begin_ = end_ = 0;
  if (wanted_ > buffer_bytes_) {
    small_reads_ = 0;
    if (wanted_ > buffer_.size()) reallocate(wanted_);
  } else if (buffer_.size() < buffer_bytes_ ||
             (buffer_.size() > buffer_bytes_ && end_ - begin_ < buffer_bytes_ && ++small_reads_ > shrink_after)) {
    reallocate(buffer_bytes_);
  }
  // Moving a partial frame to the front is cheaper than a short read.
  if (begin_ != 0 && (begin_ + wanted_ > buffer_.size() || buffer_.size() - end_ < buffer_.size() / 2)) {
    std::memmove(buffer_.data(), buffer_.data() + begin_, end_ - begin_);
    end_ -= begin_;
    begin_ = 0;
  }
  return {buffer_.data() + end_, buffer_.size() - end_};
}

inline verdict frame_decoder::next(frame_view& frame) noexcept {
  if (!detail::take_whole_frame(unread(), max_payload_, frame)) return examine();
  begin_ += frame_header_bytes + frame.payload.size();
  wanted_ = frame_header_bytes;
  return verdict::ok;
}

// Finds out why no frame could be taken.
inline verdict frame_decoder::examine() noexcept {
  const decoded_frame found = decode_frame(unread(), max_payload_);
  assert(found.is != verdict::ok);
  wanted_ = found.bytes;
  reason_ = found.reason;
  return found.is;
}

inline void frame_decoder::reallocate(std::size_t capacity) {
  byte_buffer other;
  other.resize(capacity);
  exchange(other);
}

inline void frame_decoder::exchange(byte_buffer& spare) noexcept {
  assert(spare.size() >= end_ - begin_);
  if (end_ != begin_) std::memcpy(spare.data(), buffer_.data() + begin_, end_ - begin_);
  std::swap(buffer_, spare);
  end_ -= begin_;
  begin_ = 0;
  small_reads_ = 0;
}

}  // namespace lockstep
