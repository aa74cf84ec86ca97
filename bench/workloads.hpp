// What the benchmarks and their limits have in common: sizes, a bare writer of records, and a second process.
#pragma once

#include <poll.h>
#include <sys/wait.h>

#include "common.hpp"
#include "lockstep/log/codec.hpp"

namespace lockstep::bench {

inline constexpr std::size_t echo_warm_up = 2'000;
inline constexpr std::size_t echo_rounds = 20'000;
inline constexpr std::size_t pipelined_payload = 100;
inline constexpr std::size_t pipelined_frames = 8'000'000;
inline constexpr std::size_t pipelined_warm_up = 200'000;

// These sizes count encoded bytes. Together they fit into one segment of the default size.
inline constexpr std::size_t warm_up_bytes = 8 << 20;  // exceeds the hot tail, so that its memory is reused afterwards
inline constexpr std::size_t timed_bytes = 48 << 20;

inline std::size_t timed_records(std::size_t payload_bytes) {
  return timed_bytes / log_format::record_bytes(payload_bytes);
}
inline std::size_t warm_up_records(std::size_t payload_bytes) {
  return warm_up_bytes / log_format::record_bytes(payload_bytes);
}

inline constexpr std::size_t chunk_bytes = 256 << 10;
inline constexpr std::uint64_t shipped_bytes = std::uint64_t{256} << 20;

inline log_options without_sync() {
  log_options options;
  options.sync = sync_policy::never;
  return options;
}

inline const char* as_chars(const std::byte* bytes) { return reinterpret_cast<const char*>(bytes); }

inline position encode_record(std::byte* to, const position& last, bytes_view payload) {
  return log_codec::encode_parts(to, last, 1, data_record, std::span<const bytes_view, 1>(&payload, 1));
}

/// Encodes and chains each record into one buffer, and writes that.
inline void write_records(int to, payloads& source, std::size_t payload_bytes, std::size_t count) {
  static std::vector<std::byte> buffer(chunk_bytes);
  const std::size_t bytes = log_format::record_bytes(payload_bytes);
  position last;
  std::size_t used = 0;
  for (std::size_t i = 0; i < count; ++i, used += bytes) {
    if (used + bytes > buffer.size()) write_all(to, as_chars(buffer.data()), std::exchange(used, 0));
    last = encode_record(buffer.data() + used, last, source.next());
  }
  write_all(to, as_chars(buffer.data()), used);
}

/// The other side of a measurement, in a process of its own on `processor`.
class other_side {
 public:
  template <class Work>
  other_side(unsigned processor, Work work) : child_(::fork()) {
    if (child_ < 0) throw_errno("fork");
    if (child_ != 0) return;
    pin_to(processor);
    try {
      work();
    } catch (const std::exception&) {
      ::_exit(1);
    }
    ::_exit(0);
  }
  other_side(const other_side&) = delete;
  ~other_side() { ::waitpid(child_, nullptr, 0); }

 private:
  pid_t child_;
};

/// Waits for one byte.
inline void wait_for_answer(int fd) {
  pollfd waited{fd, POLLIN, 0};
  ::poll(&waited, 1, -1);
  char byte = 0;
  if (::recv(fd, &byte, 1, 0) != 1) throw_errno("recv");
}

}  // namespace lockstep::bench
