// Frames over a channel, against bare sockets.
//
// Echo: both processes share one processor, so the result excludes the time to wake an idle processor.
// Pipelined: each process has its own processor.

#include <sys/epoll.h>
#include <unistd.h>

#include <cstring>
#include <string>
#include <vector>

#include "common.hpp"
#include "lockstep/frame/channel.hpp"
#include "workloads.hpp"

namespace lockstep::bench {
namespace {

void make_non_blocking(int fd) { ::fcntl(fd, F_SETFL, ::fcntl(fd, F_GETFL) | O_NONBLOCK); }

std::size_t encode_frame(std::byte* to, std::uint64_t id, bytes_view payload) {
  encode_frame_header(to, {1, frame_flag::none, id}, payload.size(), xxh3_64(payload));
  std::memcpy(to + frame_header_bytes, payload.data(), payload.size());
  return frame_header_bytes + payload.size();
}

// --- Echo

// One side of a ping-pong with bare system calls: wait for the descriptor, read and verify, encode and write.
class raw_side {
 public:
  raw_side(int fd, std::size_t bytes)
      : fd_(fd), epoll_(::epoll_create1(EPOLL_CLOEXEC)), payload_(bytes), buffer_(frame_header_bytes + bytes) {
    make_non_blocking(fd);
    epoll_event wanted{};
    wanted.events = EPOLLIN;
    if (::epoll_ctl(epoll_.get(), EPOLL_CTL_ADD, fd, &wanted) != 0) throw_errno("epoll_ctl");
  }

  void send() {
    encode_frame(buffer_.data(), 0, payload_);
    if (::send(fd_, buffer_.data(), buffer_.size(), MSG_NOSIGNAL) != static_cast<ssize_t>(buffer_.size())) {
      throw_errno("send");
    }
  }

  /// @return false at the end of the stream.
  bool receive() {
    for (frame_view frame; decoder_.next(frame) != verdict::ok;) {
      epoll_event ready{};
      ::epoll_wait(epoll_.get(), &ready, 1, -1);
      const mutable_bytes room = decoder_.prepare();
      const ssize_t more = ::recv(fd_, room.data(), room.size(), 0);
      if (more == 0) return false;
      if (more > 0) decoder_.commit(static_cast<std::size_t>(more));
    }
    return true;
  }

 private:
  int fd_;
  descriptor epoll_;
  std::vector<std::byte> payload_;
  std::vector<std::byte> buffer_;
  frame_decoder decoder_{1 << 20, chunk_bytes};
};

measurement raw_echo(std::size_t bytes) {
  auto [here, there] = tcp_pair();
  const other_side echoing(0, [&, fd = there.get()] {
    here.reset();
    raw_side side(fd, bytes);
    while (side.receive()) side.send();
  });
  there.reset();
  const pinned to_first(0);
  raw_side side(here.get(), bytes);
  const auto round_trips = [&](std::size_t count) {
    for (std::size_t i = 0; i < count; ++i) {
      side.send();
      side.receive();
    }
  };
  round_trips(echo_warm_up);
  const stopwatch watch;
  round_trips(echo_rounds);
  const double seconds = watch.seconds();
  here.reset();
  return {seconds, echo_rounds, 0};
}

awaitable<void> echo_frames(channel over) {
  const auto echo = [&over](const frame_view& frame) { return over.try_send(frame.kind, frame.id, frame.payload); };
  try {
    co_await over.deliver(echo);
  } catch (const std::system_error&) {
    // The other side is done.
  }
}

awaitable<void> round_trips(channel& over, bytes_view payload, std::size_t count) {
  for (std::size_t i = 0; i < count; ++i) {
    co_await over.send(1, i, payload);
    (void)co_await over.receive();
  }
}

awaitable<void> timed_round_trips(channel& over, std::size_t bytes, double& seconds) {
  const std::vector<std::byte> payload(bytes, std::byte{1});
  co_await round_trips(over, payload, echo_warm_up);
  const stopwatch watch;
  co_await round_trips(over, payload, echo_rounds);
  seconds = watch.seconds();
}

measurement channel_echo(std::size_t bytes) {
  auto [here, there] = tcp_pair();
  const other_side echoing(0, [&] {
    here.reset();
    node alone;
    alone.run(echo_frames(channel(alone.env, stream_of(alone, there), channel_options())));
  });
  there.reset();
  const pinned to_first(0);
  node on;
  channel over(on.env, stream_of(on, here), channel_options());
  double seconds = 0;
  on.run(timed_round_trips(over, bytes, seconds));
  return {seconds, echo_rounds, 0};
}

// --- Pipelined

// The limit: the sender checksums each frame, and the receiver verifies each.
void receive_frames(int from, std::size_t count) {
  frame_decoder decoder(1 << 20, chunk_bytes);
  while (count != 0) {
    const mutable_bytes room = decoder.prepare();
    const ssize_t got = ::recv(from, room.data(), room.size(), 0);
    if (got <= 0) throw_errno("recv");
    decoder.commit(static_cast<std::size_t>(got));
    for (frame_view frame; decoder.next(frame) == verdict::ok;) --count;
  }
  write_all(from, "d", 1);
}

void send_frames(int to, std::size_t count) {
  static payloads source(pipelined_payload);
  static std::vector<std::byte> buffer(chunk_bytes);
  std::size_t used = 0;
  for (std::size_t i = 0; i < count; ++i) {
    if (used + frame_header_bytes + pipelined_payload > buffer.size())
      write_all(to, as_chars(buffer.data()), std::exchange(used, 0));
    used += encode_frame(buffer.data() + used, i, source.next());
  }
  write_all(to, as_chars(buffer.data()), used);
  wait_for_answer(to);
}

measurement raw_pipelined() {
  auto [here, there] = tcp_pair();
  const other_side receiving(1, [&] {
    here.reset();
    for (const std::size_t count : {pipelined_warm_up, pipelined_frames}) receive_frames(there.get(), count);
  });
  there.reset();
  const pinned to_first(0);
  send_frames(here.get(), pipelined_warm_up);
  const stopwatch watch;
  send_frames(here.get(), pipelined_frames);
  return {watch.seconds(), pipelined_frames, 0};
}

awaitable<void> receive_frames(channel& over, std::size_t frames) {
  for (std::size_t got = 0; got < frames;) got += (co_await over.receive_batch()).size();
  co_await over.send(1, 0, bytes_view());
}

awaitable<void> receive_measured(channel over) {
  co_await receive_frames(over, pipelined_warm_up);
  co_await receive_frames(over, pipelined_frames);
  co_await over.close();
}

awaitable<void> send_frames(channel& over, payloads& source, std::size_t frames) {
  for (std::size_t i = 0; i < frames; ++i) {
    const bytes_view payload = source.next();
    if (!over.try_send(1, i, payload)) co_await over.send(1, i, payload);
  }
  co_await over.flush();
  (void)co_await over.receive();
}

awaitable<void> send_measured(channel& over, double& seconds) {
  payloads source(pipelined_payload);
  co_await send_frames(over, source, pipelined_warm_up);
  const stopwatch watch;
  co_await send_frames(over, source, pipelined_frames);
  seconds = watch.seconds();
  co_await over.close();
}

measurement channel_pipelined() {
  auto [here, there] = tcp_pair();
  const other_side receiving(1, [&] {
    here.reset();
    node alone;
    alone.run(receive_measured(channel(alone.env, stream_of(alone, there), channel_options())));
  });
  there.reset();
  const pinned to_first(0);
  node on;
  channel over(on.env, stream_of(on, here), channel_options());
  double seconds = 0;
  on.run(send_measured(over, seconds));
  return {seconds, pipelined_frames, 0};
}

const bool registered = [] {
  for (const auto& [name, bytes] : {std::pair("64B", 64), std::pair("1KiB", 1024)}) {
    const std::string pair = std::string("frame/echo/") + name;
    add(pair + "/limit", 5, [bytes = static_cast<std::size_t>(bytes)] { return raw_echo(bytes); });
    add(pair + "/lockstep", 5, [bytes = static_cast<std::size_t>(bytes)] { return channel_echo(bytes); });
  }
  add("frame/pipelined/100B/limit", 3, raw_pipelined);
  add("frame/pipelined/100B/lockstep", 3, channel_pipelined);
  return true;
}();

}  // namespace
}  // namespace lockstep::bench
