// Appending to a log, with and without sync, against bare writes of the same bytes.

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "common.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/directory.hpp"
#include "workloads.hpp"

namespace lockstep::bench {
namespace {

enum class segment_state { fresh, recycled };

// --- Append without sync

measurement append_limit(std::size_t payload_bytes, segment_state state) {
  const temporary file("append-limit");
  const descriptor to(file.path(), O_WRONLY | O_CREAT | O_TRUNC);
  const std::size_t count = timed_records(payload_bytes);
  payloads source(payload_bytes);
  if (state == segment_state::recycled) {
    write_records(to.get(), source, payload_bytes, count);
    if (::fdatasync(to.get()) != 0 || ::lseek(to.get(), 0, SEEK_SET) != 0) throw_errno("rewind");
  }
  const stopwatch watch;
  write_records(to.get(), source, payload_bytes, count);
  return {watch.seconds(), count, 0};
}

// A log that stays open while successive segments are filled.
struct appending_log {
  explicit appending_log(std::size_t payload_bytes, const log_options& options = without_sync())
      : source(payload_bytes), payload(payload_bytes) {
    on.run(open_into(log, on.env, directory.path(), options));
  }
  ~appending_log() { on.run(log->close()); }

  awaitable<void> append_timed(double& seconds) {
    const std::size_t segments = log->segment_count();
    co_await append_records(*log, source, payload, warm_up_records(payload));
    const stopwatch watch;
    co_await append_records(*log, source, payload, timed_records(payload));
    seconds = watch.seconds();
    if (log->segment_count() != segments) throw std::runtime_error("the timed records did not fit into one segment");
  }

  // Moves to the next segment. The file that is compacted now is recycled for the segment after that.
  awaitable<void> roll_and_compact() {
    const std::size_t segments = log->segment_count();
    while (log->segment_count() == segments) co_await append_records(*log, source, payload, 1 + (256 << 10) / payload);
    co_await log->sync();
    co_await log->compact_prefix(log->segment_of(log->last().index));
  }

  [[nodiscard]] bool in_recycled_segment() {
    return log_directory::read(on.env, directory.path()).segments.back().header->has(log_format::recycled);
  }

  temporary directory{"append-log"};
  node on;
  payloads source;
  std::size_t payload;
  std::unique_ptr<append_log> log;
};

measurement append_to_new_segment(std::size_t payload_bytes) {
  appending_log log(payload_bytes);
  double seconds = 0;
  log.on.run(log.append_timed(seconds));
  return {seconds, timed_records(payload_bytes), 0};
}

measurement append_to_recycled_segment(std::size_t payload_bytes) {
  appending_log log(payload_bytes);
  measurement best;
  double seconds = 0;
  for (int recycled = 0; recycled < 4;) {
    const bool counts = log.in_recycled_segment();
    log.on.run(log.append_timed(seconds));
    if (counts && (recycled++ == 0 || seconds < best.seconds)) best = {seconds, timed_records(payload_bytes), 0};
    log.on.run(log.roll_and_compact());
  }
  return best;
}

// --- Durable append

constexpr std::size_t durable_payload = 100;
constexpr std::size_t warm_up_rounds = 50;

// All rounds fit into one segment of the default size.
std::size_t timed_rounds(std::size_t waiters) {
  constexpr std::size_t most = 1500;
  return std::min(most, timed_bytes / log_format::record_bytes(durable_payload) / waiters);
}

std::string file_of_zeros() {
  constexpr std::size_t file_bytes = std::size_t{128} << 20;
  return fixture("zeros", [](const std::string& unfinished) {
    const descriptor made(unfinished, O_WRONLY | O_CREAT | O_TRUNC);
    const std::vector<char> zeros(std::size_t{1} << 20);
    for (std::size_t at = 0; at < file_bytes; at += zeros.size()) write_all(made.get(), zeros.data(), zeros.size());
    if (::fsync(made.get()) != 0) throw_errno("fsync");
  });
}

template <class Write>
measurement time_syncs(const descriptor& file, std::size_t waiters, Write write) {
  const auto round = [&] {
    write();
    if (::fdatasync(file.get()) != 0) throw_errno("fdatasync");
  };
  const std::size_t rounds = timed_rounds(waiters);
  for (std::size_t i = 0; i < warm_up_rounds; ++i) round();
  const stopwatch watch;
  for (std::size_t i = 0; i < rounds; ++i) round();
  return {watch.seconds(), rounds * waiters, 0};
}

// Each round encodes a record for each waiter, and makes one write and one fdatasync, on a file of zeros.
measurement durable_limit(std::size_t waiters) {
  const descriptor file(file_of_zeros(), O_WRONLY);
  payloads source(durable_payload);
  return time_syncs(file, waiters, [&] { write_records(file.get(), source, durable_payload, waiters); });
}

// The same in whole pages, with O_DIRECT.
measurement direct_limit(std::size_t waiters) {
  constexpr std::size_t page = direct_page_bytes;
  alignas(page) static std::array<std::byte, 128 << 10> pages;
  const descriptor file(file_of_zeros(), O_WRONLY | O_DIRECT);
  payloads source(durable_payload);
  std::size_t offset = 0, used = 0;
  position last;
  return time_syncs(file, waiters, [&] {
    for (std::size_t i = 0; i < waiters; ++i, used += log_format::record_bytes(durable_payload))
      last = encode_record(pages.data() + used, last, source.next());
    const std::size_t bytes = (used + page - 1) / page * page;
    if (::pwrite(file.get(), pages.data(), bytes, static_cast<off_t>(offset)) < 0) throw_errno("pwrite");
    const std::size_t full = used - used % page;
    used -= full;
    offset += full;
    std::memmove(pages.data(), pages.data() + full, used);
  });
}

awaitable<void> append_durably(append_log& log, bytes_view payload, std::size_t times) {
  for (std::size_t i = 0; i < times; ++i) {
    const index_t index = log.append(1, payload).index;
    co_await log.durable(index);
  }
}

awaitable<void> time_appends(append_log& log, bytes_view payload, std::size_t times, std::vector<double>& latencies) {
  while (latencies.size() < times) {
    const stopwatch watch;
    co_await append_durably(log, payload, 1);
    latencies.push_back(watch.seconds());
  }
}

// Only one waiter reads the clock, which would cost each as much as its append.
awaitable<void> append_durably_together(appending_log& in, std::size_t waiters, std::size_t times,
                                        measurement& result) {
  result = {0, times * waiters, 0};
  const stopwatch watch;
  task_group tasks(co_await this_coro::executor);
  for (std::size_t i = 1; i < waiters; ++i) tasks.spawn(append_durably(*in.log, in.source.next(), times));
  tasks.spawn(time_appends(*in.log, in.source.next(), times, result.latencies));
  co_await tasks.join();
  result.seconds = watch.seconds();
}

measurement durable_append(std::size_t waiters, sync_on where, segment_state state) {
  log_options options;
  options.sync_where = where;
  appending_log in(durable_payload, options);
  while (state == segment_state::recycled && !in.in_recycled_segment()) in.on.run(in.roll_and_compact());
  measurement result;
  in.on.run(append_durably_together(in, waiters, warm_up_rounds, result));
  in.on.run(append_durably_together(in, waiters, timed_rounds(waiters), result));
  return result;
}

const bool registered = [] {
  for (const record_size& size : record_sizes) {
    const std::string what = std::string("append/") + size.name;
    add(what + "/new/limit", 6, [size] { return append_limit(size.bytes, segment_state::fresh); });
    add(what + "/new/lockstep", 6, [size] { return append_to_new_segment(size.bytes); });
    add(what + "/recycled/limit", 4, [size] { return append_limit(size.bytes, segment_state::recycled); });
    add(what + "/recycled/lockstep", 1, [size] { return append_to_recycled_segment(size.bytes); });
  }
  for (const std::size_t waiters : {1U, 8U, 64U, 512U}) {
    const auto limit = [waiters] { return durable_limit(waiters); };
    const auto add_pair = [&](const std::string& variant, sync_on where, segment_state state) {
      const std::string what = "durable/" + std::to_string(waiters) + "/" + variant;
      add(what + "/limit", 1, limit);
      add(what + "/direct", 1, [waiters] { return direct_limit(waiters); });
      add(what + "/lockstep", 1, [=] { return durable_append(waiters, where, state); });
    };
    add_pair("inline", sync_on::caller, segment_state::recycled);
    add_pair("inline_new", sync_on::caller, segment_state::fresh);
    add_pair("offloaded", sync_on::disk_thread, segment_state::recycled);
    add_pair("offloaded_new", sync_on::disk_thread, segment_state::fresh);
  }
  return true;
}();

}  // namespace
}  // namespace lockstep::bench
