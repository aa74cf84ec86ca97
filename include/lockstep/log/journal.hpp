// journal: makes the appends of many logs durable with one write and one sync.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/run_on.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/detail/hosted_watermarks.hpp"
#include "lockstep/log/detail/journal_replay.hpp"
#include "lockstep/log/shared_sync.hpp"

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep {

/// Limits a journal's size, and the writes that it copies.
struct journal_options {
  /// Gives the journal's own log segments of 16 MiB.
  journal_options() { log.segment_bytes = 16 << 20; }

  log_options log;  ///< for the journal's own log, which always syncs
  /// A checkpoint begins when the journal has this many bytes. After a crash, open() writes about as many back.
  std::uint64_t checkpoint_bytes = 1 << 30;
  /// A larger write is not copied, and its segment is synced instead, unless that would sync more of earlier writes.
  std::size_t direct_bytes = 256 << 10;
};

/// Makes the appends of many logs durable with one write and one sync.
///
/// @code
/// const auto shared = co_await journal::open(env, "/var/lib/me");   // before any of the logs
/// log_options options;
/// options.journal = shared.get();
/// auto opened = co_await append_log::open(env, "/var/lib/me/orders", options);
/// ...
/// co_await opened.log->close();
/// co_await shared->close();
/// @endcode
///
/// A log writes its records to its segments' page cache, and the journal writes and syncs a copy. A segment that its
/// log compacts soon enough is never synced, so its records reach the disk once. Checkpoints sync the other segments in
/// the background, and compact the journal. open() writes the copies back, so every log keeps its format and its
/// guarantees. detail/journal_replay.hpp has the records.
///
/// Limits:
/// - After a power loss, a log may lack acknowledged records until open() has run. After close() no log needs the
///   journal.
/// - A record reaches the disk twice if its log keeps it for more than 30 s, journal_options::checkpoint_bytes, or four
///   full segments.
/// - While the disk has room for fewer than four of the journal's segments, the journal empties itself, and each log
///   syncs its own writes. It looks at the disk only when a log writes.
/// - A failed write or sync fails the journal, and each log with its next write. Damage to the journal keeps it closed.
/// - As in any log, damage to the last second before a power loss can pass for a torn tail. See recovery().
///
/// Thread safety: its logs may run on any threads. Use the other calls on the environment's executor only.
template <environment Env>
class basic_journal final : public shared_sync {
 public:
  /// Locks `root`/journal, and recovers the logs below `root` from it.
  /// @param root  is created if it is missing; its parent must exist. The paths of the logs must begin with it.
  /// @throws system_error: log_locked, corrupt, or the file system's error.
  /// Cancellation: closes what it has opened, and throws operation_aborted.
  static awaitable<std::unique_ptr<basic_journal>> open(Env& env, std::string root, journal_options options = {});
  basic_journal(const basic_journal&) = delete;

  /// Call it after closing the logs. Empties the journal, unless it has failed. Idempotent.
  /// @throws system_error: the file system's error. The next open() then recovers the logs.
  awaitable<void> close() { return closing_.run(close_parts()); }

  awaitable<error_code> make_durable(const std::string& path, std::uint64_t offset,
                                     std::span<const bytes_view> written) override {
    return run_on(env_.get_executor(), copy_or_sync(path, offset, written));
  }
  awaitable<error_code> release(const std::string& directory) override {
    return run_on(env_.get_executor(), sync_and_void(directory));
  }
  awaitable<error_code> seal(const std::string& directory) override {
    return run_on(env_.get_executor(), keep_or_sync(directory));
  }
  awaitable<bool> covers(const std::string& path) override { return run_on(env_.get_executor(), is_unsynced(path)); }
  awaitable<void> forget(const std::string& path) override { return run_on(env_.get_executor(), drop(path)); }

  /// The absolute form of open()'s `root`.
  [[nodiscard]] const std::string& root() const noexcept { return root_; }
  /// The journal's own log, which holds the copies. Use it to watch the size or a failure.
  [[nodiscard]] const basic_append_log<Env>& log() const noexcept { return *log_; }
  /// What open() found in that log. Show its `warning`, if it has one.
  [[nodiscard]] const recovery_report& recovery() const noexcept { return recovery_; }

 private:
  // Linux writes a page back at this age anyway.
  static constexpr duration longest_copy = std::chrono::seconds(30);
  // For each log. They keep a descriptor each.
  static constexpr std::size_t most_sealed = 4;
  // The journal may keep this many of its segments after a checkpoint: a partly needed one, the active one, and two for
  // reuse. With less free space, it leaves the disk to the logs.
  static constexpr std::uint64_t least_free_segments = 4;
  static constexpr duration space_period = std::chrono::milliseconds(250);

  struct segment {
    std::string path;
    // F1: a descriptor that is opened later misses a failed write-back that another program has already seen.
    std::optional<typename Env::file> opened;
    std::uint64_t end = 0;          // of its last write
    std::uint64_t dirty_bytes = 0;  // of the writes that none of its own syncs has begun to cover
    index_t first_needed = 0;       // it needs no copy before this one; 0: none at all
    index_t last_copy = 0;
    bool is_sealed = false;
    bool syncing = false;
  };
  using segment_ptr = std::shared_ptr<segment>;

  struct served_log {
    std::vector<segment_ptr> segments;  // the oldest first; only the last one may be unsealed
    index_t last_copy = 0;              // the journal's last record about it
    std::shared_ptr<detail::hosted_watermark> watermark = std::make_shared<detail::hosted_watermark>();
  };

  // About one segment of the journal. A checkpoint drops the oldest.
  struct stretch {
    index_t last;
    time_point due;
  };

  basic_journal(Env& env, std::string root, const journal_options& options)
      : env_(env),
        root_(std::move(root)),
        options_(options),
        sync_ended_(env.get_executor()),
        checkpoint_timer_(env),
        checkpoints_(env.get_executor()),
        watermarks_(env, options.log.sync_where, failure_) {}

  [[nodiscard]] std::string_view relative(const std::string& path) const noexcept;
  awaitable<error_code> copy_or_sync(const std::string& path, std::uint64_t offset,
                                     std::span<const bytes_view> written);
  index_t try_copy(std::string_view path, std::uint64_t offset, std::span<const bytes_view> written);
  awaitable<error_code> sync_and_void(const std::string& directory);
  awaitable<error_code> keep_or_sync(const std::string& directory);
  [[nodiscard]] segment_ptr find(const std::string& path) const;
  awaitable<bool> is_unsynced(const std::string& path);
  awaitable<void> drop(const std::string& path);
  error_code hold_open(segment& file);
  awaitable<error_code> sync(segment_ptr file);
  awaitable<error_code> sync_each(std::vector<segment_ptr> files);
  [[nodiscard]] std::vector<segment_ptr> needing(index_t last_copy) const;
  awaitable<error_code> sync_watermarks(index_t last_copy);
  [[nodiscard]] std::uint64_t stretch_bytes() const noexcept {
    return std::min(options_.log.segment_bytes, options_.checkpoint_bytes);
  }
  void measure_space();
  void wake_checkpoints();
  awaitable<void> drop_active_segment(index_t last_copy);
  awaitable<void> run_checkpoints();
  [[nodiscard]] error_code failure() const noexcept { return failure_ ? failure_ : log_->failure(); }
  awaitable<void> close_parts();

  Env& env_;
  const std::string root_;
  const journal_options options_;
  std::unique_ptr<basic_append_log<Env>> log_;
  recovery_report recovery_;
  std::map<std::string, served_log, std::less<>> logs_;  // by their directories, relative to root_
  std::deque<stretch> stretches_;
  std::uint64_t copied_bytes_ = 0;  // since the last stretch
  time_point measure_at_{};
  bool is_short_ = false;  // of space; no write is copied
  index_t dropped_ = 0;    // drop_active_segment() has durably removed the copies up to this one
  bool is_closing_ = false;
  error_code failure_;
  byte_buffer head_;               // reused by try_copy()
  std::vector<bytes_view> parts_;  // likewise
  wait_list sync_ended_;
  typename Env::timer checkpoint_timer_;
  task_group checkpoints_;
  detail::hosted_watermarks<Env> watermarks_;
  close_once closing_{env_.get_executor()};
};

using journal = basic_journal<real::env>;

}  // namespace lockstep

#include "lockstep/log/detail/journal_impl.hpp"
