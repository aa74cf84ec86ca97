// send_queue: a channel's unsent bytes, in order. No I/O.
//
//   [ pinned ][ copied ][ reference ][ reference ] ...
//
// The pinned bytes keep their address while an asynchronous write reads them. Small frames are appended to the copied
// bytes. A reference is a frame whose suspended sender still owns the payload. While references exist, only the first
// of them may be copied, so frames go out in the order of the calls.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/frame/codec.hpp"

#include <algorithm>
#include <array>
#include <cassert>
#include <span>
#include <utility>

namespace lockstep::detail {

class send_queue {
 public:
  /// A frame that is sent from its sender's memory, or an empty flush mark. Stored in the sender's coroutine.
  struct reference {
    std::array<std::byte, frame_header_bytes> header;
    std::size_t header_sent = 0;
    std::span<const bytes_view> parts;
    std::size_t part = 0;    ///< the first of `parts` that is not wholly sent
    std::size_t offset = 0;  ///< the first unsent byte of that part
    std::size_t bytes = 0;   ///< unsent, header included
    std::size_t bytes_in_all = 0;
    reference* previous = nullptr;
    reference* next = nullptr;
    bool queued = false;
    int file = -1;  ///< if not -1: the only part is sent from this descriptor, where it begins at file_offset
    std::uint64_t file_offset = 0;

    void take(std::size_t count) noexcept {
      bytes -= count;
      const std::size_t of_header = std::min(count, header.size() - header_sent);
      header_sent += of_header;
      count -= of_header;
      while (count != 0 || (part < parts.size() && offset == parts[part].size())) {
        const std::size_t of_part = std::min(count, parts[part].size() - offset);
        offset += of_part;
        count -= of_part;
        if (offset == parts[part].size()) {
          ++part;
          offset = 0;
        }
      }
    }

    /// Calls `use` with each unsent piece until it returns false.
    template <class Use>
    void for_each_piece(Use use) const {
      if (header_sent < header.size() && !use(bytes_view(header).subspan(header_sent))) return;
      std::size_t from = offset;
      for (std::size_t i = part; i < parts.size(); ++i, from = 0) {
        if (from < parts[i].size() && !use(parts[i].subspan(from))) return;
      }
    }
  };

  /// Bytes that this queue owns and that count against the limit.
  [[nodiscard]] std::size_t owned_bytes() const noexcept { return pinned_.size() - pinned_sent_ + copied_.size(); }
  [[nodiscard]] bool empty() const noexcept { return owned_bytes() == 0 && !first_; }
  [[nodiscard]] bool has_references() const noexcept { return first_ != nullptr; }

  /// Appends a copy of one frame. @pre The queue has no references.
  void copy_frame(const frame_header& header, std::span<const bytes_view> parts, std::size_t payload_bytes) {
    assert(!first_);
    std::byte* const to = copied_.extend(frame_header_bytes + payload_bytes);
    const bool unhashed = (header.flags & frame_flag::self_checked) != 0;
    std::uint64_t hash = 0;
    if (parts.size() == 1) {
      // Hash the source, because bytes that were just written are slow to read.
      if (!unhashed) hash = xxh3_64(parts.front());
      if (payload_bytes != 0) std::memcpy(to + frame_header_bytes, parts.front().data(), payload_bytes);
    } else {
      std::byte* payload = to + frame_header_bytes;
      for (const bytes_view part : parts) {
        if (!part.empty()) std::memcpy(payload, part.data(), part.size());
        payload += part.size();
      }
      if (!unhashed) hash = xxh3_64({to + frame_header_bytes, payload_bytes});
    }
    encode_frame_header(to, header, payload_bytes, hash);
  }

  /// Returns the buffer for bytes that are not a frame, such as a hello. @pre The queue has no references.
  [[nodiscard]] byte_buffer& copied() noexcept {
    assert(!first_);
    return copied_;
  }

  void push(reference& added) noexcept {
    added.previous = last_;
    added.next = nullptr;
    added.queued = true;
    (last_ ? last_->next : first_) = &added;
    last_ = &added;
  }

  /// Removes a reference before its payload becomes invalid. If the frame is partly sent, copies the rest, so that the
  /// peer still receives whole frames.
  void withdraw(reference& gone) {
    if (!gone.queued) return;
    if (gone.bytes != gone.bytes_in_all) {
      gone.for_each_piece([this](bytes_view piece) {
        copied_.append(piece);
        return true;
      });
    }
    unlink(gone);
  }

  /// Copies references from the front while each has at most `longest` bytes and the owned bytes stay within `limit`.
  /// Calls `done` for each.
  template <class Done>
  void copy_references(std::size_t longest, std::size_t limit, Done done) {
    while (first_ && first_->bytes_in_all != 0 && first_->bytes == first_->bytes_in_all && first_->bytes <= longest &&
           owned_bytes() + first_->bytes <= limit) {
      first_->for_each_piece([this](bytes_view piece) {
        copied_.append(piece);
        return true;
      });
      finish_first(done);
    }
  }

  /// Returns the frame whose payload is next, if that is sent from a file.
  [[nodiscard]] reference* next_from_file() const noexcept {
    return first_ && first_->file >= 0 && first_->header_sent == frame_header_bytes && owned_bytes() == 0 ? first_
                                                                                                          : nullptr;
  }

  /// Fills `into` with the first unsent pieces, up to a payload in a file, and sets `total` to their size.
  /// @return the number of pieces.
  std::size_t gather(std::span<bytes_view> into, std::size_t& total) const noexcept {
    std::size_t count = 0;
    total = 0;
    const auto add = [&](bytes_view piece) {
      into[count++] = piece;
      total += piece.size();
      return count < into.size();
    };
    if (pinned_sent_ < pinned_.size() && !add(pinned_.view().subspan(pinned_sent_))) return count;
    if (!copied_.empty() && !add(copied_.view())) return count;
    const reference* each = first_;
    for (; each && each->file < 0 && count < into.size(); each = each->next) each->for_each_piece(add);
    if (each && count < into.size() && each->header_sent < frame_header_bytes) {
      add(bytes_view(each->header).subspan(each->header_sent));
    }
    return count;
  }

  /// Returns the first unsent bytes, which keep their address until sent() consumes them. They are never in a sender's
  /// memory, since a sender may be cancelled at any time. The result is empty only if the queue is.
  bytes_view pin(std::size_t most_of_reference) {
    if (pinned_sent_ == pinned_.size()) {
      pinned_.clear();
      pinned_sent_ = 0;
      std::swap(pinned_, copied_);
      if (pinned_.empty() && first_ && first_->bytes != 0) {
        std::size_t room = most_of_reference;
        first_->for_each_piece([&](bytes_view piece) {
          const bytes_view taken = piece.first(std::min(piece.size(), room));
          pinned_.append(taken);
          room -= taken.size();
          return room != 0;
        });
        first_->take(pinned_.size());
      }
    }
    return pinned_.view().subspan(pinned_sent_);
  }

  /// Consumes `count` written bytes from the front. Calls `done` for each reference that this completes.
  template <class Done>
  void sent(std::size_t count, Done done) {
    const std::size_t of_pinned = std::min(count, pinned_.size() - pinned_sent_);
    pinned_sent_ += of_pinned;
    count -= of_pinned;
    if (pinned_sent_ != pinned_.size()) return;
    pinned_.clear();
    pinned_sent_ = 0;
    if (count < copied_.size()) {
      if (count == 0) return;
      std::swap(pinned_, copied_);
      pinned_sent_ = count;
      return;
    }
    count -= copied_.size();
    copied_.clear();
    while (first_) {
      const std::size_t of_reference = std::min(count, first_->bytes);
      first_->take(of_reference);
      count -= of_reference;
      if (first_->bytes != 0) return;
      finish_first(done);
    }
  }

  template <class Use>
  void for_each_reference(Use use) {
    for (reference* each = first_; each; each = each->next) use(*each);
  }

  /// Drops all unsent frames, and calls `done` for each reference.
  template <class Done>
  void clear(Done done) {
    // An asynchronous write may still read the pinned bytes.
    copied_.clear();
    while (first_) finish_first(done);
  }

 private:
  template <class Done>
  void finish_first(Done& done) {
    reference& finished = *first_;
    unlink(finished);
    done(finished);
  }

  void unlink(reference& gone) noexcept {
    (gone.previous ? gone.previous->next : first_) = gone.next;
    (gone.next ? gone.next->previous : last_) = gone.previous;
    gone.queued = false;
  }

  byte_buffer pinned_;
  std::size_t pinned_sent_ = 0;  // bytes of pinned_ that were sent
  byte_buffer copied_;
  reference* first_ = nullptr;
  reference* last_ = nullptr;
};

}  // namespace lockstep::detail
