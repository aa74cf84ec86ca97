// hosted_watermarks: syncs the watermarks of a journal's logs.
//
// A sync each second for each of thousands of logs would undo what the journal saves. It is not needed either: while
// the journal has a record's copy, a replay repairs damage to that record. So a log's watermark is synced only before
// a checkpoint drops copies, and a second after a write that has no copy.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/log/detail/locked_directory.hpp"

#include <deque>
#include <memory>
#include <string>
#include <utility>

namespace lockstep::detail {

struct hosted_watermark {
  std::string path;
  index_t first_uncovered = 0;  ///< the oldest copy whose records the synced file may not cover; 0: none
  bool is_queued = false;
  bool is_asked_again = false;  ///< since it was queued
  bool is_syncing = false;
  bool is_released = false;
};

template <environment Env>
class hosted_watermarks {
 public:
  using watermark_ptr = std::shared_ptr<hosted_watermark>;

  /// @param failure  the journal's; a failed sync sets it.
  hosted_watermarks(Env& env, sync_on where, error_code& failure)
      : env_(env),
        where_(where),
        failure_(failure),
        sync_ended_(env.get_executor()),
        timer_(env),
        tasks_(env.get_executor()) {}

  /// Syncs it after watermark_delay. By then its log, which may run on another thread, has noted the current write.
  void sync_later(const watermark_ptr& file) {
    file->is_asked_again = std::exchange(file->is_queued, true);
    if (file->is_asked_again || is_closing_) return;
    queue_.emplace_back(env_.now() + watermark_delay, file);
    if (!std::exchange(is_running_, true)) tasks_.spawn(run());
  }

  awaitable<void> sync(watermark_ptr file) {
    while (file->is_syncing) (void)co_await sync_ended_.wait_uncancellable();
    if (file->is_released || failure_) co_return;
    error_code ec;
    auto opened = env_.open(file->path, open_mode::read_write, ec);
    if (ec && ec != std::errc::no_such_file_or_directory) sync_later(file);
    if (ec) co_return;
    file->is_syncing = true;
    ec = co_await opened.datasync(where_);
    file->is_syncing = false;
    if (ec && !is_disk_full(ec) && !failure_) failure_ = ec;
    sync_ended_.notify_all();
  }

  /// Leaves the file to its log, which may lower it. A sync from here could hide the failure of that write (F1).
  awaitable<void> release(watermark_ptr file) {
    file->is_released = true;
    while (file->is_syncing) (void)co_await sync_ended_.wait_uncancellable();
  }

  awaitable<void> close() {
    is_closing_ = true;
    timer_.cancel();
    return tasks_.join();
  }

 private:
  awaitable<void> run() {
    while (!queue_.empty()) {
      if (!is_closing_ && env_.now() < queue_.front().first) {
        timer_.expires_at(queue_.front().first);
        (void)co_await timer_.wait();
      }
      const watermark_ptr file = std::move(queue_.front().second);
      queue_.pop_front();
      file->is_queued = false;
      if (file->is_asked_again) sync_later(file);
      co_await sync(file);
    }
    is_running_ = false;
  }

  Env& env_;
  const sync_on where_;
  error_code& failure_;
  std::deque<std::pair<time_point, watermark_ptr>> queue_;  // by the time at which each is due
  bool is_running_ = false;
  bool is_closing_ = false;
  wait_list sync_ended_;
  typename Env::timer timer_;
  task_group tasks_;
};

}  // namespace lockstep::detail
