// The limits of shipping: plain loops around system calls, whose receiver verifies each record.
#pragma once

#include <sys/sendfile.h>

#include <thread>

#include "workloads.hpp"

namespace lockstep::bench {

/// Like a log without sync, it syncs each full segment in the background.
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

/// Verifies `count` records, which the sender repeats `times` times. Stores them if `into` is set.
inline void verify_records(int from, index_t count, std::size_t times, segment_files* into) {
  byte_buffer buffer(2 * chunk_bytes);
  write_all(from, "r", 1);
  for (position last; times != 0;) {
    const std::size_t kept = buffer.size();
    const ssize_t got = ::recv(from, buffer.extend(chunk_bytes), chunk_bytes, 0);
    if (got <= 0) throw_errno("recv");
    buffer.resize(kept + static_cast<std::size_t>(got));
    std::size_t whole = 0;
    for (record next;
         log_codec::decode_record(buffer.view().subspan(whole), last, next) == log_codec::record_verdict::ok;) {
      last = next.position();
      whole += log_format::record_bytes(next.payload.size());
      if (last.index != count) continue;
      last = {};
      --times;
    }
    if (into) into->write(buffer.view().first(whole));
    buffer.consume(whole);
  }
  write_all(from, "d", 1);
}

/// Runs each function with its end of a connection, on a processor of its own.
/// @return the seconds from the receiver's first byte to the one that follows `send`.
template <class Send, class Receive>
double time_transfer(Send send, Receive receive) {
  std::pair<descriptor, descriptor> ends = tcp_pair();
  const other_side receiving(1, [&] {
    ends.first.reset();
    receive(ends.second.get());
  });
  ends.second.reset();
  const descriptor here = std::move(ends.first);  // closes first, so that the receiver ends after a failure too
  const pinned to_first(0);
  wait_for_answer(here.get());
  const stopwatch watch;
  send(here.get());
  wait_for_answer(here.get());
  return watch.seconds();
}

/// What a log with the default options still has in memory.
inline std::size_t tail_bytes() { return log_options().hot_tail_bytes * 3 / 4; }

inline measurement ship_memory_limit(std::size_t payload_bytes) {
  const std::size_t each = log_format::record_bytes(payload_bytes);
  const std::size_t times = shipped_bytes / tail_bytes();
  payloads source(payload_bytes);
  byte_buffer tail;
  position last;
  while (tail.size() + each <= tail_bytes()) last = encode_record(tail.extend(each), last, source.next());
  const auto send = [&](int to) {
    for (std::size_t i = 0; i < times; ++i) write_all(to, as_chars(tail.data()), tail.size());
  };
  const auto receive = [&](int from) { verify_records(from, last.index, times, nullptr); };
  return {time_transfer(send, receive), 0, times * tail.size()};
}

enum class receiver_does { verify, store };

inline measurement ship_file_limit(const record_size& size, receiver_does what) {
  const std::size_t count = shipped_bytes / log_format::record_bytes(size.bytes);
  const std::size_t bytes = count * log_format::record_bytes(size.bytes);
  const auto fill = [&](const std::string& unfinished) {
    const descriptor made(unfinished, O_WRONLY | O_CREAT | O_TRUNC);
    payloads source(size.bytes);
    write_records(made.get(), source, size.bytes, count);
    if (::fdatasync(made.get()) != 0) throw_errno("fdatasync");
  };
  const descriptor file(fixture(std::string("records-") + size.name, fill), O_RDONLY);
  const temporary copy("records-copy");
  const auto send = [&](int to) {
    for (off_t at = 0; static_cast<std::size_t>(at) < bytes;) {
      if (::sendfile(to, file.get(), &at, chunk_bytes) <= 0) throw_errno("sendfile");
    }
  };
  const auto receive = [&](int from) {
    segment_files files(copy.path());
    verify_records(from, count, 1, what == receiver_does::store ? &files : nullptr);
  };
  return {time_transfer(send, receive), 0, bytes};
}

inline constexpr std::size_t live_records = 3'000;

/// Writes and sends one record at a time. The receiver verifies it, writes it, and answers.
inline measurement ship_live_limit(std::size_t payload_bytes) {
  const temporary original("live-original"), copy("live-copy");
  payloads source(payload_bytes);
  std::vector<std::byte> bytes(log_format::record_bytes(payload_bytes));
  const auto send = [&](int to) {
    segment_files files(original.path());
    for (position last; last.index < live_records;) {
      if (last.index != 0) wait_for_answer(to);
      last = encode_record(bytes.data(), last, source.next());
      files.write(bytes);
      write_all(to, as_chars(bytes.data()), bytes.size());
    }
  };
  const auto receive = [&](int from) {
    segment_files files(copy.path());
    write_all(from, "r", 1);
    record next;
    for (position last; ::recv(from, bytes.data(), bytes.size(), MSG_WAITALL) > 0; last = next.position()) {
      if (log_codec::decode_record(bytes, last, next) != log_codec::record_verdict::ok) return;
      files.write(bytes);
      write_all(from, "d", 1);
    }
  };
  return {time_transfer(send, receive), live_records, 0};
}

}  // namespace lockstep::bench
