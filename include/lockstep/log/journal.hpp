// [building material] journal: makes the appends of many logs durable with one write and one sync.
//
//   const auto shared = co_await journal::open(env, "/var/lib/me");   // before any of the logs
//   log_options options;
//   options.journal = shared.get();
//   auto opened = co_await append_log::open(env, "/var/lib/me/orders", options);
//   ...
//   co_await opened.log->close();
//   co_await shared->close();
//
// A log writes its records to its own segment without a sync, and the journal appends a copy to a log of its own.
// Checkpoints sync the segments in the background and compact the journal. open() writes the copies back, so every log
// keeps its format and its guarantees. detail/journal_replay.hpp has the records.
//
// Limits:
// - After a power loss, a log may lack acknowledged records until open() has run. After close() no log needs the
// journal.
// - Records reach the disk twice, except in writes above journal_options::direct_bytes.
// - A failed write or sync fails the journal, and each log with its next write. Damage to the journal keeps it closed.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/run_on.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/detail/journal_replay.hpp"
#include "lockstep/log/shared_sync.hpp"

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep {

struct journal_options {
  journal_options() { log.segment_bytes = 16 << 20; }

  log_options log;                            ///< for the journal's own log, which always syncs
  std::uint64_t checkpoint_bytes = 64 << 20;  ///< a checkpoint begins after this many bytes
  std::size_t direct_bytes = 256 << 10;       ///< a larger write is not copied: its segment is synced instead
};

/// See the top of this file.
/// Thread safety: its logs may run on any threads. Use the other calls on the environment's executor only.
template <environment Env>
class basic_journal final : public shared_sync {
 public:
  /// Locks `root`/journal, and restores the logs below `root` from it.
  /// @param root  is created if it is missing; its parent must exist. The paths of the logs must begin with it.
  /// @throws system_error: log_locked, corrupt, or the file system's error.
  static awaitable<std::unique_ptr<basic_journal>> open(Env& env, std::string root, journal_options options = {});
  basic_journal(const basic_journal&) = delete;

  /// Call it after closing the logs. Empties the journal, unless it has failed. Idempotent.
  /// @throws system_error: the file system's error. The next open() then restores the logs.
  awaitable<void> close() { return closing_.run(close_parts()); }

  awaitable<std::error_code> make_durable(const std::string& path, std::uint64_t offset,
                                          std::span<const bytes_view> written) override {
    return run_on(env_.get_executor(), copy_or_sync(path, offset, written));
  }
  awaitable<std::error_code> release(const std::string& directory) override {
    return run_on(env_.get_executor(), sync_and_void(directory));
  }

  /// The absolute form of open()'s `root`.
  [[nodiscard]] const std::string& root() const noexcept { return root_; }
  [[nodiscard]] const basic_append_log<Env>& log() const noexcept { return *log_; }

 private:
  // The active segment of a log.
  struct segment {
    std::string path;
    // F1: a descriptor that is opened later misses a failed write-back that another program has already seen.
    std::optional<typename Env::file> opened;
    index_t last_copy = 0;  // the journal's last record about it
    bool dirty = false;     // it has writes that none of its own syncs has begun to cover
    bool syncing = false;
  };

  basic_journal(Env& env, std::string root, const journal_options& options)
      : env_(env),
        root_(std::move(root)),
        options_(options),
        sync_ended_(env.get_executor()),
        checkpoint_(env.get_executor()) {}

  [[nodiscard]] std::string_view relative(const std::string& path) const noexcept;
  awaitable<std::error_code> copy_or_sync(const std::string& path, std::uint64_t offset,
                                          std::span<const bytes_view> written);
  index_t try_copy(std::string_view path, std::uint64_t offset, std::span<const bytes_view> written);
  awaitable<std::error_code> sync_and_void(const std::string& directory);
  std::error_code hold_open(segment& file);
  awaitable<std::error_code> sync(std::shared_ptr<segment> file);
  awaitable<void> sync_all();
  awaitable<void> checkpoint();
  [[nodiscard]] std::error_code failure() const noexcept { return failure_ ? failure_ : log_->failure(); }
  awaitable<void> close_parts();

  Env& env_;
  const std::string root_;
  const journal_options options_;
  std::unique_ptr<basic_append_log<Env>> log_;
  std::map<std::string, std::shared_ptr<segment>, std::less<>> segments_;  // by their directories, relative to root_
  std::uint64_t copied_bytes_ = 0;                                         // since the last checkpoint began
  std::error_code failure_;
  byte_buffer head_;               // reused by try_copy()
  std::vector<bytes_view> parts_;  // likewise
  wait_list sync_ended_;
  task_group checkpoint_;
  close_once closing_{env_.get_executor()};
};

using journal = basic_journal<real::env>;

}  // namespace lockstep

#include "lockstep/log/detail/journal_impl.hpp"
