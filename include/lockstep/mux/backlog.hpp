// backlog: the data segments that wait for a connection. Their subchannels take turns, and a long segment leaves in
// parts. No I/O.
#pragma once

#include "lockstep/mux/format.hpp"

#include <algorithm>
#include <map>
#include <utility>

namespace lockstep::mux {

/// The data segments that wait for a connection. Their subchannels take turns, and a long segment leaves in parts.
class backlog {
 public:
  /// A segment of this size, such as a heartbeat or a vote, is never split.
  static constexpr std::size_t brief_bytes = 512;

  /// Whether no subchannel has a segment waiting.
  [[nodiscard]] bool empty() const noexcept { return queues_.empty(); }
  /// Whether the subchannel that `header` names has a segment waiting.
  [[nodiscard]] bool has_segments_of(const segment_header& header) const {
    return queues_.contains({header.key, header.stream});
  }

  /// @return false if that subchannel has enough waiting.
  bool try_append(const segment_header& header, std::span<const bytes_view> payload) {
    queue& own = queues_[{header.key, header.stream}];
    own.has_refused = own.is_full();
    if (own.has_refused) return false;
    if (own.begin >= own.segments.size() / 2) own.segments.consume(std::exchange(own.begin, 0));
    append_segment(own.segments, header, payload);
    return true;
  }
  /// Discards the waiting segments of the subchannel that `header` names.
  void drop(const segment_header& header) { queues_.erase({header.key, header.stream}); }

  /// Appends about so many bytes. @return whether a subchannel that was refused has room again.
  bool take(std::size_t bytes, byte_buffer& output) {
    bool made_room = false;
    for (const std::size_t end = output.size() + bytes; output.size() < end && !queues_.empty();) {
      auto next = queues_.upper_bound(last_served_);
      if (next == queues_.end()) next = queues_.begin();
      last_served_ = next->first;
      queue& own = next->second;
      own.take(std::max(bytes / queues_.size(), brief_bytes), output);
      if (!own.is_full() && std::exchange(own.has_refused, false)) made_room = true;
      if (own.empty()) queues_.erase(next);
    }
    return made_room;
  }

 private:
  using subchannel_id = std::pair<std::uint32_t, std::uint32_t>;

  struct queue {
    [[nodiscard]] bool empty() const noexcept { return begin == segments.size(); }
    [[nodiscard]] bool is_full() const noexcept { return segments.size() - begin - taken >= window_bytes / 4; }

    void take(std::size_t share, byte_buffer& into) {
      for (const std::size_t end = into.size() + share; into.size() < end && !empty();) {
        bytes_view waiting = segments.view().subspan(begin);
        segment next = *take_segment(waiting);
        const bytes_view rest = next.payload().subspan(taken);
        const bytes_view piece = rest.first(std::min(rest.size(), std::max(end - into.size(), brief_bytes)));
        if (piece.size() < rest.size()) {
          next.header.op = operation::part;
          taken += piece.size();
        } else {
          begin += next.encoded.size();
          taken = 0;
        }
        append_segment(into, next.header, {&piece, 1});
      }
    }

    byte_buffer segments;
    std::size_t begin = 0;  // of the first segment that has not left entirely
    std::size_t taken = 0;  // of its payload
    bool has_refused = false;
  };

  std::map<subchannel_id, queue> queues_;  // none is empty
  subchannel_id last_served_;
};

}  // namespace lockstep::mux
