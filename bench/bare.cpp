// Bare programs: each does the work that lockstep's format requires, in a plain loop around system calls.
//
// A benchmark's limit omits that work, such as a checksum for each record. The ratio to the bare program therefore
// shows what lockstep itself adds, and the rest of the distance to the limit is the format's cost on this machine.

#include <sys/sendfile.h>

#include <array>
#include <cstring>
#include <thread>

#include "common.hpp"
#include "lockstep/frame/codec.hpp"
#include "lockstep/log/codec.hpp"
#include "workloads.hpp"

namespace lockstep::bench {
namespace {

const char* as_chars(const std::byte* bytes) { return reinterpret_cast<const char*>(bytes); }

std::size_t encode_frame(std::byte* to, std::uint64_t id, bytes_view payload) {
  encode_frame_header(to, {1, frame_flag::none, id}, payload.size(), xxh3_64(payload));
  std::memcpy(to + frame_header_bytes, payload.data(), payload.size());
  return frame_header_bytes + payload.size();
}

// --- frame/echo: Asio's own socket and callbacks, without coroutines, queues or timeouts

class asio_echo {
 public:
  asio_echo(descriptor& connected, std::size_t payload_bytes)
      : stream_(stream_of(on_, connected)), payload_(payload_bytes), out_(frame_header_bytes + payload_bytes) {}

  void send() { write_all(stream_.native_handle(), as_chars(out_.data()), encode_frame(out_.data(), 0, payload_)); }
  /// Answers `count` frames, or all until the stream ends.
  void answer(std::size_t count) {
    left_ = count;
    read();
    on_.io.restart();
    on_.io.run();
  }

 private:
  void read() {
    const mutable_bytes room = decoder_.prepare();
    stream_.async_read_some(asio::buffer(room.data(), room.size()), [this](std::error_code ec, std::size_t got) {
      decoder_.commit(got);
      for (frame_view frame; decoder_.next(frame) == verdict::ok; --left_) send();
      if (!ec && left_ != 0) read();
    });
  }

  node on_;
  real::stream stream_;
  std::vector<std::byte> payload_, out_;
  frame_decoder decoder_{1 << 20, chunk_bytes};
  std::size_t left_ = 0;
};

measurement bare_echo(std::size_t bytes) {
  auto [here, there] = tcp_pair();
  const other_side echoing(0, [&] {
    here.reset();
    asio_echo(there, bytes).answer(echo_warm_up + echo_rounds);
  });
  there.reset();
  const pinned to_first(0);
  asio_echo side(here, bytes);
  side.send();
  side.answer(echo_warm_up);
  const stopwatch watch;
  side.answer(echo_rounds);
  return {watch.seconds(), echo_rounds, 0};
}

// --- frame/pipelined: the sender checksums each frame, and the receiver verifies each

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

measurement bare_pipelined() {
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

// --- append: encodes and chains each record into one buffer, and writes that

void write_records(int to, std::size_t payload_bytes, std::size_t count) {
  static std::vector<std::byte> buffer(chunk_bytes);
  payloads source(payload_bytes);
  const std::size_t bytes = log_format::record_bytes(payload_bytes);
  position last;
  std::size_t used = 0;
  for (std::size_t i = 0; i < count; ++i, used += bytes) {
    if (used + bytes > buffer.size()) write_all(to, as_chars(buffer.data()), std::exchange(used, 0));
    const bytes_view payload = source.next();
    last = log_codec::encode_parts(buffer.data() + used, last, 1, data_record,
                                   std::span<const bytes_view, 1>(&payload, 1));
  }
  write_all(to, as_chars(buffer.data()), used);
}

enum class segment { fresh, recycled };

measurement bare_append(std::size_t payload_bytes, segment kind) {
  const temporary file("append-bare");
  const descriptor to(file.path(), O_WRONLY | O_CREAT | O_TRUNC);
  const std::size_t count = timed_records(payload_bytes);
  if (kind == segment::recycled) {
    write_records(to.get(), payload_bytes, count);
    if (::fdatasync(to.get()) != 0 || ::lseek(to.get(), 0, SEEK_SET) != 0) throw_errno("rewind");
  }
  const stopwatch watch;
  write_records(to.get(), payload_bytes, count);
  return {watch.seconds(), count, 0};
}

// --- ship: sends a file of records with sendfile; the receiver verifies each, and may store them

// Like a log without sync, it syncs each full segment in the background.
class segment_files {
 public:
  explicit segment_files(std::string directory) : directory_(std::move(directory)) {
    std::filesystem::create_directory(directory_);
  }
  void write(bytes_view records) {
    if (written_ >= files_.size() * log_options().segment_bytes) {
      if (!files_.empty()) syncs_.emplace_back([full = files_.back().get()] { (void)::fdatasync(full); });
      files_.emplace_back(directory_ + "/" + std::to_string(files_.size()), O_WRONLY | O_CREAT);
    }
    write_all(files_.back().get(), as_chars(records.data()), records.size());
    written_ += records.size();
  }

 private:
  const std::string directory_;
  std::vector<descriptor> files_;
  std::vector<std::jthread> syncs_;
  std::uint64_t written_ = 0;
};

void receive_records(int from, index_t count, segment_files* into) {
  byte_buffer buffer(2 * chunk_bytes);
  write_all(from, "r", 1);
  for (position last; last.index < count;) {
    const std::size_t kept = buffer.size();
    const ssize_t got = ::recv(from, buffer.extend(chunk_bytes), chunk_bytes, 0);
    if (got <= 0) throw_errno("recv");
    buffer.resize(kept + static_cast<std::size_t>(got));
    std::size_t whole = 0;
    for (record next;
         log_codec::decode_record(buffer.view().subspan(whole), last, next) == log_codec::record_verdict::ok;) {
      last = next.position();
      whole += log_format::record_bytes(next.payload.size());
    }
    if (into) into->write(buffer.view().first(whole));
    buffer.consume(whole);
  }
  write_all(from, "d", 1);
}

enum class receiver_does { verify, store };

measurement bare_ship(const record_size& size, receiver_does what) {
  const std::size_t count = shipped_bytes / log_format::record_bytes(size.bytes);
  const std::size_t bytes = count * log_format::record_bytes(size.bytes);
  const descriptor file(fixture(std::string("records-") + size.name,
                                [&](const std::string& unfinished) {
                                  const descriptor made(unfinished, O_WRONLY | O_CREAT | O_TRUNC);
                                  write_records(made.get(), size.bytes, count);
                                  if (::fdatasync(made.get()) != 0) throw_errno("fdatasync");
                                }),
                        O_RDONLY);
  const temporary copy("records-copy");
  auto [here, there] = tcp_pair();
  const other_side receiving(1, [&] {
    here.reset();
    segment_files files(copy.path());
    receive_records(there.get(), count, what == receiver_does::store ? &files : nullptr);
  });
  there.reset();
  const pinned to_first(0);
  wait_for_answer(here.get());
  const stopwatch watch;
  for (off_t at = 0; static_cast<std::size_t>(at) < bytes;) {
    if (::sendfile(here.get(), file.get(), &at, chunk_bytes) <= 0) throw_errno("sendfile");
  }
  wait_for_answer(here.get());
  return {watch.seconds(), 0, bytes};
}

const bool registered = [] {
  add("frame/echo/64B/bare", 5, [] { return bare_echo(64); });
  add("frame/pipelined/100B/bare", 3, bare_pipelined);
  add("append/100B/new/bare", 6, [] { return bare_append(100, segment::fresh); });
  add("append/100B/recycled/bare", 4, [] { return bare_append(100, segment::recycled); });
  for (const record_size& size : std::span(record_sizes).subspan(1)) {
    const std::string name = size.name;
    add("ship/sealed/" + name + "/bare", 3, [size] { return bare_ship(size, receiver_does::verify); });
    add("ship/follower_log/" + name + "/bare", 3, [size] { return bare_ship(size, receiver_does::store); });
  }
  return true;
}();

}  // namespace
}  // namespace lockstep::bench
