// A channel's write path: queues frames, coalesces them, writes them to the stream and wakes their senders.
#pragma once

#include "lockstep/frame/detail/channel_state.hpp"

namespace lockstep::detail {

template <class Env, class Stream>
inline bool channel_state<Env, Stream>::try_copy(const frame_header& header, std::span<const bytes_view> parts,
                                                 std::size_t payload_bytes, std::size_t longest) {
  const std::size_t bytes = frame_header_bytes + payload_bytes;
  const std::size_t queued = queue_.owned_bytes();
  if (payload_bytes > longest) return false;
  if (queue_.has_references()) return false;
  if (queued != 0 && queued + bytes > options.send_queue_bytes) return false;
  queue_.copy_frame(header, parts, payload_bytes);
  write_soon();
  return true;
}

template <class Env, class Stream>
inline bool channel_state<Env, Stream>::submit(waiting_frame& frame, time_point deadline) {
  if (errors_.send) {
    frame.result = errors_.send;
    return false;
  }
  queue_.push(frame);
  if (!writing_) write();
  if (frame.queued && deadline != never) {
    frame.deadline = deadline;
    alarm_.at(deadline);
  }
  return frame.queued;
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::write() {
  if (writing_) return;
  parked::batch woken;
  write_and_collect(woken);
  resume_later(std::move(woken));
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::finish_write(error_code ec, std::size_t bytes) {
  writing_ = false;
  coalescing_.wrote_this_turn = false;
  parked::batch woken;
  queue_.sent(bytes, [&woken](send_queue::reference& sent) { wake(sent, {}, woken); });
  if (ec) end_sending(ec, woken);
  // A stream may take a probe in pieces without any help from its peer.
  constexpr std::size_t probe_bytes = 64;
  if (!ec && (queue_.has_references() || queue_.owned_bytes() > probe_bytes)) ++liveness_.resumed_writes;
  if (!ec && closing) renew_limit(options.close_timeout);
  write_and_collect(woken);
  {
    const corked scope(*this);  // coalesces the next sends of the woken senders
    woken();
  }
  notify_ended();
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::write_and_collect(parked::batch& woken) {
  const auto done = [&woken](send_queue::reference& sent) { wake(sent, {}, woken); };
  coalescing_.flush_on_uncork = false;
  while (!errors_.send) {
    queue_.copy_references(options.copy_bytes, options.send_queue_bytes, done);
    queue_.sent(0, done);
    if (queue_.empty()) break;
    ++liveness_.writes.count;
    if constexpr (writes_now<Stream>) {
      std::size_t total = 0;
      error_code ec;
      const std::size_t taken = write_now(total, ec);
      if (ec && ec != asio::error::would_block) {
        end_sending(ec, woken);
        break;
      }
      queue_.sent(taken, done);
      if (taken == total) continue;
    }
    start_write();
    break;
  }
}

// Offers the stream the first bytes of the queue. @return how many it has taken.
template <class Env, class Stream>
inline std::size_t channel_state<Env, Stream>::write_now(std::size_t& offered,
                                                         error_code& ec) requires writes_now<Stream> {
  if constexpr (sends_files<Stream>) {
    if (send_queue::reference* const next = queue_.next_from_file()) {
      offered = next->bytes;
      const std::size_t taken = stream.send_file_now(next->file, next->file_offset + next->offset, offered, ec);
      if (taken != 0 || ec == asio::error::would_block) return taken;
      next->file = -1;  // the file may be at fault; if the socket is, the write below fails too
    }
  }
  std::array<bytes_view, most_in_write> pieces;
  const std::size_t count = queue_.gather(pieces, offered);
  return stream.write_now(std::span<const bytes_view>(pieces.data(), count), ec);
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::start_write() {
  // With write_now(), this write only detects that the stream is writable again, so a few bytes are enough.
  const std::size_t most_of_reference = can_write_now(stream) ? 4096 : 65536;
  const bytes_view first = queue_.pin(most_of_reference);
  writing_ = true;
  stream.async_write_some(asio::const_buffer(first.data(), first.size()), write_handler(this->shared_from_this()));
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::write_soon() {
  if (writing_) return;
  if (queue_.owned_bytes() >= options.coalesce_bytes) return write();
  if (coalescing_.corks != 0) {
    coalescing_.flush_on_uncork = true;
  } else if (coalescing_.flush_posted) {
    ++coalescing_.frames_collected;
  } else if (!coalescing_.collecting && !coalescing_.wrote_this_turn) {
    coalescing_.wrote_this_turn = true;
    write();
  } else {
    coalescing_.collecting = coalescing_.flush_posted = true;
    coalescing_.frames_collected = 1;
    asio::post(executor, [self = this->shared_from_this()] { self->end_turn(); });
  }
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::end_turn() {
  coalescing_.flush_posted = coalescing_.wrote_this_turn = false;
  coalescing_.collecting = coalescing_.frames_collected > 1;
  write();
}

template <class Env, class Stream>
inline void channel_state<Env, Stream>::end_sending(error_code ec, parked::batch& woken) {
  if (!errors_.send) errors_.send = ec;
  queue_.clear([&](send_queue::reference& unsent) { wake(unsent, errors_.send, woken); });
}

}  // namespace lockstep::detail
