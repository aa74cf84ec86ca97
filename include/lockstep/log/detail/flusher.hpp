// log_flusher: writes staged records to the active segment, syncs them as the policy asks, and acknowledges them.
//
//   notify_staged() wakes run() -> flush() writes and syncs one group -> acknowledge() resumes the callers of durable()
//
// It owns the log's coroutines, and lets only one of them change files at a time. The first I/O error fails the log.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/log/detail/segment_set.hpp"
#include "lockstep/log/detail/staging.hpp"

#include <deque>
#include <exception>
#include <memory>
#include <optional>

namespace lockstep::detail {

/// The callers that wait in a log.
struct log_waiters {
  explicit log_waiters(const asio::any_io_executor& executor)
      : index_acked(executor), more_staged(executor), more_acked(executor), stopped(executor), inside(executor) {}

  void notify_readers(error_code ec = {}) {
    more_staged.notify_all(ec);
    more_acked.notify_all(ec);
  }

  wait_list index_acked;  ///< durable()
  wait_list more_staged;  ///< readable() with visibility::staged
  wait_list more_acked;   ///< readable() with visibility::durable
  wait_list stopped;      ///< failed()
  gate inside;            ///< held by every waiting caller; closed when close() begins
};

template <environment Env>
class log_flusher {
 public:
  log_flusher(Env& env, const log_options& options, locked_directory<Env>& directory, segment_set<Env>& segments,
              log_staging& staging, log_waiters& waiters)
      : env_(env),
        options_(options),
        directory_(directory),
        segments_(segments),
        staging_(staging),
        waiters_(waiters),
        tasks_(env.get_executor()),
        has_work_(env.get_executor()),
        task_ended_(env.get_executor()),
        full_segment_synced_(env.get_executor()),
        watermark_moved_(env.get_executor()),
        sync_timer_(env),
        watermark_timer_(env),
        check_timer_(env),
        files_(env.get_executor()) {}

  /// Spawns the coroutines, once the log is recovered.
  void start();
  /// Implements basic_append_log::close().
  awaitable<void> close();

  /// The last record that a completed datasync covers.
  [[nodiscard]] const position& synced() const noexcept { return synced_; }
  [[nodiscard]] bool is_running() const noexcept { return !failure_ && !waiters_.inside.is_closed(); }
  /// Whether close() has released the files.
  [[nodiscard]] bool is_closed() const noexcept { return files_.is_closed(); }

  void notify_staged() {
    if (!has_work_.empty()) has_work_.notify_one();  // the test spares an append the making of an error_code
    if (!waiters_.more_staged.empty()) waiters_.more_staged.notify_all();
  }
  /// Writes a full chunk at once, while it is in the processor's cache, if the policy acknowledges without a sync.
  /// @throws system_error: log_failed.
  void write_early(tail_chunk& full);

  /// Runs `change` as a task of the log, when no other task changes files. If `change` returns an error, the log fails
  /// and the error is thrown. If it throws, the log continues. A cancelled caller stops waiting, but `change` goes on.
  awaitable<void> run_exclusive(awaitable<error_code> change) { return run_task(std::move(change), access::exclusive); }
  /// The same for a read, which waits for no other task.
  awaitable<void> run_beside(awaitable<error_code> read) { return run_task(std::move(read), access::shared); }

  /// Waits until the caller may repair a segment, which it must do before it suspends again. A write through the page
  /// cache could undo a direct write in progress.
  awaitable<void> before_repair() {
    co_await files_.join();
    segments_.forget_last_page();
  }

  // --- only inside run_exclusive(), or before start()

  /// Makes all staged records durable, whatever the policy.
  awaitable<error_code> flush_and_sync();
  /// Activates the only prepared file, although no record is staged for it. Appends go on meanwhile.
  awaitable<error_code> roll_over_early();
  /// Hides the records after `last` from readers. `still_synced` becomes synced().
  void rewind_to(const position& last, const position& still_synced);
  /// Continues after `last`, which is durable and ends the active segment.
  void resume_after(const position& last);

  // --- failure

  /// F1: after a failed write or sync the disk's content is unknown, and a retry would prove nothing.
  void fail(error_code ec);
  [[nodiscard]] const error_code& failure() const noexcept { return failure_; }
  [[nodiscard]] std::string failure_text() const {
    return failure_ ? directory_.path() + " (" + failure_.message() + ")" : directory_.path();
  }
  void throw_unless_running() const;

 private:
  using file = typename Env::file;

  struct full_segment {
    std::shared_ptr<file> opened;
    position last;
  };
  // Each keeps a file open until it is synced, so a slow disk must slow the writer down.
  static constexpr std::size_t max_full_segments = 8;

  using task_result = std::optional<std::exception_ptr>;  // set when the task has ended
  enum class access { exclusive, shared };
  awaitable<void> run_task(awaitable<error_code> change, access to_files);

  // Tasks, joined by close().
  awaitable<void> run();
  awaitable<void> sync_periodically();
  awaitable<void> sync_full_segments();
  awaitable<void> sync_watermark_after_writes();
  awaitable<void> check_periodically();
  awaitable<void> run_change(awaitable<error_code> change, access to_files, std::shared_ptr<task_result> result);
  awaitable<void> final_flush();

  // The caller holds files_.
  awaitable<error_code> flush();
  awaitable<error_code> roll_over(hot_tail::chunk_ptr first);
  awaitable<error_code> sync_active();

  [[nodiscard]] bool uses_journal() const noexcept { return segments_.uses_journal(); }
  void acknowledge(std::uint64_t bytes);
  void mark_synced(const position& upto);
  void move_watermark();
  void notify_stopped();
  [[noreturn]] void fail_and_throw(error_code ec);

  Env& env_;
  const log_options& options_;
  locked_directory<Env>& directory_;
  segment_set<Env>& segments_;
  log_staging& staging_;
  log_waiters& waiters_;

  position synced_;
  std::uint64_t dirty_bytes_ = 0;           // sync_policy::interval: written but not yet synced
  std::deque<full_segment> full_segments_;  // sync_policy::never: not yet synced
  error_code failure_;

  task_group tasks_;
  wait_list has_work_;
  wait_list task_ended_;
  wait_list full_segment_synced_;
  wait_list watermark_moved_;
  typename Env::timer sync_timer_;
  typename Env::timer watermark_timer_;
  typename Env::timer check_timer_;
  gate files_;  // a lock: held by the task that changes files
};

// --- from staged to acknowledged

template <environment Env>
awaitable<void> log_flusher<Env>::run() {
  for (;;) {
    while (!staging_.has_unwritten() && is_running()) (void)co_await has_work_.wait_uncancellable();
    if (!is_running()) co_return;
    {
      if (!files_.empty()) co_await files_.join();
      const gate::holder exclusive(files_);
      const error_code ec = co_await flush();
      if (ec) fail(ec);
    }
    // The callers that were just acknowledged may append again first, which makes the next group larger.
    co_await asio::post(env_.get_executor(), use_awaitable);
  }
}

// Writes the records that are staged now, as one group for each segment.
template <environment Env>
awaitable<error_code> log_flusher<Env>::flush() {
  if (failure_) co_return failure_;
  error_code ec;
  const index_t upto = staging_.last().index;
  while (staging_.written().index < upto) {
    if (staging_.first_unwritten()->opens_segment) ec = co_await roll_over(staging_.first_unwritten());
    if (ec) co_return ec;

    const std::shared_ptr<file> target = segments_.active();
    write_group group = staging_.next_group();
    const std::uint64_t bytes = group.end - group.begin;
    const auto write = segments_.begin_write(group.begin, group.end, group.buffers);
    if (uses_journal()) {
      target->pwrite(group.begin, group.buffers, ec);
      if (!ec) ec = co_await options_.journal->make_durable(segments_.active_path(), group.begin, group.buffers);
    } else if (options_.sync == sync_policy::always) {
      ec = co_await directory_.sync_and_mark(*target, write.begin, group.buffers, group.last);
    } else {
      target->pwrite(group.begin, group.buffers, ec);
    }
    segments_.end_write();
    if (!ec) ec = segments_.check_in_place();
    if (ec) co_return ec;

    segments_.mark_written(group.last.index, group.end, write.end);
    staging_.mark_written(std::move(group));
    acknowledge(bytes);
  }
  if (dirty_bytes_ > options_.max_unsynced_bytes / 2) ec = co_await sync_active();
  co_return ec;
}

// Acknowledges all written records, after a write of `bytes`.
template <environment Env>
void log_flusher<Env>::acknowledge(std::uint64_t bytes) {
  if (options_.sync == sync_policy::interval) {
    dirty_bytes_ += bytes;
  } else {
    staging_.release(bytes);
  }
  if (options_.sync == sync_policy::always) mark_synced(staging_.written());
  staging_.mark_acked();
  waiters_.index_acked.notify_up_to(staging_.acked().index);
  waiters_.more_acked.notify_all();
}

template <environment Env>
void log_flusher<Env>::mark_synced(const position& upto) {
  if (upto.index <= synced_.index) return;
  synced_ = upto;
  move_watermark();
}

template <environment Env>
void log_flusher<Env>::move_watermark() {
  directory_.write_watermark(synced_);
  if (!watermark_moved_.empty()) watermark_moved_.notify_one();
}

template <environment Env>
void log_flusher<Env>::write_early(tail_chunk& full) {
  if (options_.sync == sync_policy::always || !files_.empty()) return;
  const bool is_next = staging_.written().index == full.before.index || full.written != 0;
  const bytes_view bytes = full.unwritten();
  if (!is_next || full.opens_segment || bytes.empty()) return;
  error_code ec;
  segments_.active()->pwrite(full.offset + full.written, {&bytes, 1}, ec);
  if (!ec) ec = segments_.check_in_place();
  if (ec) {
    fail(ec);
    throw_unless_running();
  }
  const std::uint64_t end = full.offset + full.used;
  segments_.mark_written(full.last.index, end, end);
  staging_.mark_written(full);
  acknowledge(bytes.size());
}

// Activates the segment that begins with the chunk `first`. All earlier records are written.
template <environment Env>
awaitable<error_code> log_flusher<Env>::roll_over(hot_tail::chunk_ptr first) {
  error_code ec;
  if (uses_journal()) ec = co_await options_.journal->seal(directory_.path());
  if (options_.sync == sync_policy::interval) ec = co_await sync_active();
  if (ec) co_return ec;
  while (full_segments_.size() >= max_full_segments && !failure_) {
    (void)co_await full_segment_synced_.wait_uncancellable();
  }
  if (failure_) co_return failure_;

  const segment_header header = segments_.next_header(first->before);
  ec = co_await segments_.publish_next(header);
  if (ec) co_return ec;
  if (options_.sync == sync_policy::never) {
    full_segments_.push_back({segments_.active(), staging_.written()});
    if (full_segments_.size() == 1) tasks_.spawn(sync_full_segments());
  }
  segments_.activate_next(header);
  first->opens_segment = false;
  co_return ec;
}

template <environment Env>
awaitable<error_code> log_flusher<Env>::roll_over_early() {
  staging_.begin_segment(log_format::record_header_bytes);
  const hot_tail::chunk_ptr first = staging_.tail().chunks().back();
  error_code ec = co_await flush_and_sync();
  if (!ec) ec = co_await roll_over(first);
  co_return ec;
}

// --- syncing later

template <environment Env>
awaitable<error_code> log_flusher<Env>::sync_active() {
  const position upto = staging_.written();
  if (synced_.index == upto.index) co_return error_code();
  const std::shared_ptr<file> target = segments_.active();
  const std::uint64_t bytes = std::exchange(dirty_bytes_, 0);
  const error_code ec = co_await target->datasync(options_.sync_where);
  if (ec) co_return ec;
  staging_.release(bytes);
  mark_synced(upto);
  co_return ec;
}

template <environment Env>
awaitable<void> log_flusher<Env>::sync_periodically() {
  while (is_running()) {
    sync_timer_.expires_after(options_.sync_interval);
    (void)co_await sync_timer_.wait();
    co_await files_.join();
    if (!is_running()) co_return;
    const gate::holder exclusive(files_);
    const error_code ec = co_await sync_active();
    if (ec) fail(ec);
  }
}

// Even sync_policy::never syncs full segments, oldest first, so that the next open() has little to scan.
template <environment Env>
awaitable<void> log_flusher<Env>::sync_full_segments() {
  while (!full_segments_.empty() && !failure_) {
    const full_segment oldest = full_segments_.front();
    error_code ec = co_await oldest.opened->datasync(sync_on::disk_thread);
    if (!ec) ec = co_await env_.sync_directory(directory_.path(), sync_on::disk_thread);
    if (ec) {
      fail(ec);
    } else {
      mark_synced(oldest.last);
      full_segments_.pop_front();
    }
    full_segment_synced_.notify_all();
  }
}

// It does not hold files_, so no append waits for it.
template <environment Env>
awaitable<void> log_flusher<Env>::sync_watermark_after_writes() {
  for (;;) {
    while (directory_.is_watermark_synced() && is_running()) (void)co_await watermark_moved_.wait_uncancellable();
    if (!is_running()) co_return;
    watermark_timer_.expires_after(watermark_delay);
    (void)co_await watermark_timer_.wait();
    if (!is_running()) co_return;
    const error_code ec = co_await directory_.sync_watermark();
    if (ec) fail(ec);
  }
}

template <environment Env>
awaitable<error_code> log_flusher<Env>::flush_and_sync() {
  error_code ec = co_await flush();
  if (!ec && uses_journal()) ec = co_await directory_.sync_watermark();  // it takes over from the journal's copies
  if (!ec && uses_journal()) ec = co_await options_.journal->release(directory_.path());
  if (!ec && options_.sync == sync_policy::never) {
    while (!full_segments_.empty() && !failure_) (void)co_await full_segment_synced_.wait_uncancellable();
    if (failure_) co_return failure_;
    ec = co_await directory_.sync();
  }
  if (!ec) ec = co_await sync_active();
  co_return ec;
}

// --- other changes of files

template <environment Env>
awaitable<void> log_flusher<Env>::run_task(awaitable<error_code> change, access to_files) {
  throw_unless_running();
  const gate::holder inside(waiters_.inside);
  const auto result = std::make_shared<task_result>();
  tasks_.spawn(run_change(std::move(change), to_files, result));
  const auto has_ended = [&result] { return result->has_value(); };
  const error_code ec = co_await task_ended_.wait_until(has_ended);
  if (ec) throw system_error(ec);
  if (**result) std::rethrow_exception(**result);
}

template <environment Env>
awaitable<void> log_flusher<Env>::run_change(awaitable<error_code> change, access to_files,
                                             std::shared_ptr<task_result> result) {
  try {
    std::optional<gate::holder> exclusive;
    if (to_files == access::exclusive) {
      co_await files_.join();
      exclusive.emplace(files_);
    }
    const error_code ec = co_await std::move(change);
    if (ec) fail_and_throw(ec);
    result->emplace();
  } catch (...) {
    result->emplace(std::current_exception());
  }
  task_ended_.notify_all();
}

template <environment Env>
void log_flusher<Env>::rewind_to(const position& last, const position& still_synced) {
  staging_.rewind_to(last);
  synced_ = still_synced;
  dirty_bytes_ = 0;
  waiters_.notify_readers();
}

template <environment Env>
void log_flusher<Env>::resume_after(const position& last) {
  staging_.resume_at(last, segments_.back().end);
  synced_ = last;
  move_watermark();
}

// --- failure

// Notices a lost directory while nothing is written, and frees the memory of an idle log.
template <environment Env>
awaitable<void> log_flusher<Env>::check_periodically() {
  while (is_running()) {
    const position before = staging_.last();
    check_timer_.expires_after(options_.check_interval);
    (void)co_await check_timer_.wait();
    co_await files_.join();
    if (!is_running()) co_return;
    if (const error_code ec = segments_.check_in_place()) fail(ec);
    if (options_.shrinks_when_idle && staging_.last() == before) {
      staging_.free_memory();
      segments_.free_memory();
    }
  }
}

template <environment Env>
void log_flusher<Env>::fail(error_code ec) {
  if (failure_) return;
  failure_ = segments_.directory_is_lost() ? make_error_code(errc::directory_lost) : ec;
  waiters_.index_acked.notify_all(errc::log_failed);
  waiters_.notify_readers(errc::log_failed);
  notify_stopped();
}

template <environment Env>
void log_flusher<Env>::fail_and_throw(error_code ec) {
  fail(ec);
  throw system_error(failure_ == errc::directory_lost ? failure_ : ec, directory_.path());
}

template <environment Env>
void log_flusher<Env>::throw_unless_running() const {
  if (failure_) throw system_error(errc::log_failed, failure_text());
  if (waiters_.inside.is_closed()) throw system_error(errc::closed, directory_.path());
}

// --- starting and closing

template <environment Env>
void log_flusher<Env>::start() {
  tasks_.spawn(run());
  if constexpr (checks_file_names<Env>) {
    segments_.enable_checks();
    tasks_.spawn(check_periodically());
  }
  if (options_.sync == sync_policy::interval) tasks_.spawn(sync_periodically());
  if (!uses_journal()) tasks_.spawn(sync_watermark_after_writes());  // see hosted_watermarks
}

template <environment Env>
void log_flusher<Env>::notify_stopped() {
  staging_.close_room();
  has_work_.notify_all();
  waiters_.stopped.notify_all();
  watermark_moved_.notify_all();
  sync_timer_.cancel();
  watermark_timer_.cancel();
  check_timer_.cancel();
}

template <environment Env>
awaitable<void> log_flusher<Env>::final_flush() {
  co_await files_.join();
  const gate::holder exclusive(files_);
  if (failure_ && staging_.acked().index == staging_.last().index) co_return;
  error_code ec = co_await flush_and_sync();
  if (!ec) ec = co_await directory_.sync_watermark();
  if (ec) fail_and_throw(ec);
}

template <environment Env>
awaitable<void> log_flusher<Env>::close() {
  if (is_closed()) co_return;
  const bool was_open = waiters_.inside.close();
  notify_stopped();
  if (was_open) tasks_.spawn(final_flush());
  std::exception_ptr thrown;
  try {
    co_await tasks_.join();
  } catch (...) {
    thrown = std::current_exception();  // rethrown when everything is released
  }
  files_.close();
  waiters_.index_acked.notify_all(errc::closed);
  waiters_.notify_readers(errc::closed);
  segments_.release();
  directory_.release();
  if (!waiters_.inside.empty()) co_await waiters_.inside.join();
  if (thrown) std::rethrow_exception(thrown);
}

}  // namespace lockstep::detail
