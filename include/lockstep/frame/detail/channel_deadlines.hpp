// A channel's deadlines: the handshake and close limits, those of sends and receives, the idle timeout and keepalives.
// One alarm serves all of them.
#pragma once

#include "lockstep/frame/detail/channel_state.hpp"

namespace lockstep::detail {

template <class Env, class Stream>
inline void channel_state<Env, Stream>::set_limit(time_point when, error_code ec, std::string text) {
  limit_.deadline = when;
  limit_.error = ec;
  limit_.text = std::move(text);
  alarm_.at(when);
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::watch_silence() {
  liveness_.interval = std::max(options.idle_timeout / 4, duration(0));
  if (options.keepalive.count() != 0 &&
      (liveness_.interval.count() == 0 || options.keepalive / 2 < liveness_.interval)) {
    liveness_.interval = options.keepalive / 2;
  }
  liveness_.next_check = never;
  if (liveness_.interval.count() == 0) return;
  liveness_.reads.idle_since = liveness_.writes.idle_since = env.now();
  liveness_.next_check = saturating_add(liveness_.reads.idle_since, liveness_.interval);
  alarm_.at(liveness_.next_check);
}

template <class Env, class Stream>
inline time_point channel_state<Env, Stream>::sweep(time_point now) {
  if (now >= limit_.deadline) {
    fail(limit_.error, std::move(limit_.text));
    return never;
  }
  if (now >= liveness_.next_check) {
    // Time in which this process was stopped or its executor blocked does not count as the peer's silence.
    liveness_.reads.idle_since += now - liveness_.next_check;
    liveness_.next_check = saturating_add(now, liveness_.interval);
    if (!check_silence(now)) return never;
  }
  if (now >= wakes_receiver_at_) {
    wakes_receiver_at_ = never;
    release_receiver({});
  }
  return std::min({limit_.deadline, wakes_receiver_at_, liveness_.next_check, sweep_senders(now)});
}

template <class Env, class Stream>
inline time_point channel_state<Env, Stream>::sweep_senders(time_point now) {
  time_point earliest = never;
  parked::batch late;
  queue_.for_each_reference([&](send_queue::reference& each) {
    auto& frame = static_cast<waiting_frame&>(each);
    if (now < frame.deadline) {
      earliest = std::min(earliest, frame.deadline);
    } else if (frame.sender) {
      late.add(frame.sender, errc::timed_out);
    }
  });
  resume_later(std::move(late));
  return earliest;
}

template <class Env, class Stream>
inline bool channel_state<Env, Stream>::check_silence(time_point now) {
  if (liveness_.reads.count != liveness_.reads.checked || !receiver) {
    liveness_.reads.checked = liveness_.reads.count;
    liveness_.reads.idle_since = now;
  } else if (options.idle_timeout.count() != 0 && now - liveness_.reads.idle_since >= options.idle_timeout) {
    fail(errc::idle_timeout);
    return false;
  }
  if (liveness_.writes.count != liveness_.writes.checked || !queue_.empty()) {
    liveness_.writes.checked = liveness_.writes.count;
    liveness_.writes.idle_since = now;
  } else if (options.keepalive.count() != 0 && now - liveness_.writes.idle_since >= options.keepalive && !closing &&
             !errors_.send) {
    queue_.copy_frame({frame_kind::keepalive, frame_flag::none, 0}, {}, 0);
    write();
  }
  return true;
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::note_partial_frame() {
  flowed_at = env.now();
  if (liveness_.receipt_at == time_point()) liveness_.receipt_at = flowed_at;
  // With bytes in the queue, the peer hears from this side anyway.
  if (flowed_at - liveness_.receipt_at < receipt_interval || !queue_.empty() || closing || errors_.send) return;
  liveness_.receipt_at = flowed_at;
  if (on_receipt) on_receipt(peer);
  send_receipt();
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::send_receipt() {
  if (!queue_.empty() || closing || errors_.send) return;
  liveness_.reads.idle_since = env.now();  // a peer that gets receipts sends no probes
  queue_.copy_frame({frame_kind::keepalive, frame_flag::none, frame_receipt_id}, {}, 0);
  write();
}

// A closing channel decodes nothing. But a receipt is written alone, so it usually ends a read.
template <class Env, class Stream>
inline bool channel_state<Env, Stream>::ends_with_receipt(bytes_view read) noexcept {
  frame_view last;
  return read.size() >= frame_header_bytes && take_whole_frame(read.last(frame_header_bytes), 0, last) &&
         last.kind == frame_kind::keepalive && last.id == frame_receipt_id;
}

}  // namespace lockstep::detail
