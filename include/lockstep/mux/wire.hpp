// wire: the part of a shared connection that all threads use. Lanes append segments, and the multiplexer takes them.
#pragma once

#include "lockstep/async/mailbox.hpp"
#include "lockstep/frame/channel_options.hpp"
#include "lockstep/mux/backlog.hpp"
#include "lockstep/mux/link_window.hpp"

#include <array>
#include <atomic>
#include <memory>
#include <mutex>
#include <utility>

namespace lockstep::mux {

/// The part of a shared connection that all threads use. Lanes append segments, and the multiplexer takes them.
///
/// Thread safety: full.
class wire {
 public:
  /// Unless the peer is paced, large segments wait while this many bytes are queued, and small ones pass them.
  static constexpr std::size_t large_queue_bytes = std::size_t{1} << 20;
  static constexpr std::size_t small_queue_bytes = std::size_t{4} << 20;
  static constexpr std::size_t small_segment_bytes = std::size_t{16} << 10;

  /// @param has_output  receives the peer's id at the first segment after each take().
  wire(peer_info remote, std::size_t frame_limit, std::shared_ptr<detail::mailbox<node_id>> has_output)
      : peer(std::move(remote)), max_segment_bytes(frame_limit), has_output_(std::move(has_output)) {}

  const peer_info peer;
  const std::size_t max_segment_bytes;

  // The multiplexer sets these.
  std::atomic<bool> is_paced = false;             ///< see mux/format.hpp; never reset
  std::atomic<std::size_t> round_trip_bytes = 0;  ///< see link_window
  /// While the connection is much slower than it just was: when its bytes last flowed. Otherwise 0.
  std::atomic<instant::rep> held_up_at = 0;

  /// Queues a segment. @return false for data that finds no room; take() reports when to try again.
  bool try_append(const segment_header& header, std::span<const bytes_view> payload) {
    {
      const std::lock_guard lock(mutex_);
      if (closed_) return true;  // lost with the connection
      if (header.op == operation::close) backlog_.drop(header);
      if (header.op != operation::data || goes_at_once(header, segment_bytes(payload))) {
        append_segment(queued_, header, payload);
      } else if (!is_paced) {
        sender_waits_ = true;
        return false;
      } else if (!backlog_.try_append(header, payload)) {
        return false;
      }
      if (std::exchange(has_told_, true)) return true;
    }
    has_output_->push(peer.node);
    return true;
  }
  /// Queues a credit or an echo.
  void append_number(const segment_header& header, std::uint32_t number) {
    std::array<std::byte, sizeof number> encoded;
    store_le(encoded.data(), number);
    const bytes_view payload = encoded;
    (void)try_append(header, {&payload, 1});
  }

  /// Replaces the content of `output` by the segments that may leave now. @return whether waiting senders have room.
  bool take(byte_buffer& output, const link_window& link = link_window()) {
    output.clear();
    const std::lock_guard lock(mutex_);
    std::swap(output, queued_);
    has_told_ = false;
    room_ = link.is_full() ? 0 : link.step();
    brief_room_ = link.takes_brief_segments() ? link.step() : 0;
    const bool made_room = backlog_.take(room_, output);
    return std::exchange(sender_waits_, false) || made_room;
  }

  /// Discards the queued segments, and all that are appended later.
  void close() {
    const std::lock_guard lock(mutex_);
    closed_ = true;
    queued_ = byte_buffer();
    backlog_ = backlog();
  }

 private:
  [[nodiscard]] bool goes_at_once(const segment_header& header, std::size_t bytes) const {
    if (!is_paced) return queued_.size() < (bytes > small_segment_bytes ? large_queue_bytes : small_queue_bytes);
    if (bytes <= backlog::brief_bytes) return queued_.size() < brief_room_ && !backlog_.has_segments_of(header);
    return backlog_.empty() && queued_.size() + bytes <= room_;
  }

  const std::shared_ptr<detail::mailbox<node_id>> has_output_;
  std::mutex mutex_;
  byte_buffer queued_;  // leaves with the next take(), before the backlog
  backlog backlog_;
  std::size_t room_ = 0;  // in queued_
  std::size_t brief_room_ = 0;
  bool has_told_ = false;  // has_output_, since the last take()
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
  time_point at{};       ///< received: when
};

}  // namespace lockstep::mux
