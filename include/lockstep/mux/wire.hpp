// [building material] wire: the part of a shared connection that all threads use. Lanes append segments, and the
// multiplexer takes them.
#pragma once

#include "lockstep/async/mailbox.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/mux/format.hpp"

#include <memory>
#include <mutex>
#include <utility>

namespace lockstep::mux {

/// Thread safety: full.
class wire {
 public:
  /// Large segments wait while this many bytes are queued, so that they delay the others only briefly.
  static constexpr std::size_t large_queue_bytes = std::size_t{1} << 20;
  static constexpr std::size_t small_queue_bytes = std::size_t{4} << 20;
  static constexpr std::size_t small_segment_bytes = std::size_t{16} << 10;

  /// @param has_output  receives the peer's id whenever the queue stops being empty.
  wire(peer_info to, std::size_t frame_limit, std::shared_ptr<detail::mailbox<node_id>> has_output)
      : peer(std::move(to)), max_segment_bytes(frame_limit), has_output_(std::move(has_output)) {}

  const peer_info peer;
  const std::size_t max_segment_bytes;

  /// Queues a segment. @return false for data that finds no room; take() then reports that a sender waits.
  bool try_append(const segment_header& header, std::span<const bytes_view> payload) {
    const std::size_t limit = segment_bytes(payload) > small_segment_bytes ? large_queue_bytes : small_queue_bytes;
    {
      const std::lock_guard lock(mutex_);
      if (closed_) return true;  // lost with the connection
      if (header.op == operation::data && queued_.size() >= limit) {
        sender_waits_ = true;
        return false;
      }
      const bool was_empty = queued_.empty();
      append_segment(queued_, header, payload);
      if (!was_empty) return true;
    }
    has_output_->push(peer.node);
    return true;
  }

  /// Replaces the content of `into` by the queued segments. @return whether a sender waits for room.
  bool take(byte_buffer& into) {
    into.clear();
    const std::lock_guard lock(mutex_);
    std::swap(into, queued_);
    return std::exchange(sender_waits_, false);
  }

  void close() {
    const std::lock_guard lock(mutex_);
    closed_ = true;
    queued_ = byte_buffer();
  }

 private:
  const std::shared_ptr<detail::mailbox<node_id>> has_output_;
  std::mutex mutex_;
  byte_buffer queued_;
  bool sender_waits_ = false;
  bool closed_ = false;
};

/// What the multiplexer reports to a lane.
struct wire_event {
  enum class what : std::uint8_t { connected, received, has_room, lost, refused };

  what is = what::connected;
  std::shared_ptr<wire> on;
  byte_buffer segments;  ///< received: whole, valid segments
  error_code error;      ///< lost: why
};

}  // namespace lockstep::mux
