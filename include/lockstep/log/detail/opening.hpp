// The members of basic_append_log that open and close it. log/recovery.hpp decides what the files mean, and
// segment_set::recover() sets a torn tail aside.
#pragma once

#include "lockstep/async/detail/cancellation_point.hpp"
#include "lockstep/log/append_log.hpp"

namespace lockstep {

template <environment Env>
basic_append_log<Env>::basic_append_log(passkey, Env& env, std::string directory, const log_options& options)
    : env_(env),
      options_(options),
      directory_(env, std::move(directory), options_),
      segments_(env, directory_, options_),
      staging_(options.chunk_bytes, options.hot_tail_bytes, options.shrinks_when_idle),
      waiters_(env.get_executor()),
      flusher_(env, options_, directory_, segments_, staging_, waiters_),
      rewinding_(env.get_executor()) {}

template <environment Env>
basic_append_log<Env>::~basic_append_log() {
  waiters_.inside.abandon();
}

template <environment Env>
auto basic_append_log<Env>::open(Env& env, std::string directory, log_options options) -> awaitable<open_result> {
  directory = absolute_path(env, std::move(directory));
  auto log = std::make_unique<basic_append_log>(passkey(), env, directory, options);
  log->directory_.lock();
  if (options.journal) {  // it may hold writes of an earlier log in this directory, which has failed
    const error_code kept = co_await options.journal->release(directory);
    if (kept) log->throw_error(kept, "cannot recover");
  }

  open_result result;
  log_directory found = log_directory::read(env, directory);
  if (found.reset_intent) {
    result.report.last_good = *found.reset_intent;
  } else if (found.segments.empty()) {
    result.report =
        found.recover(env, directory, options.start.index >= options.known_durable ? 0 : options.known_durable);
    if (result.report.verdict != log_verdict::corrupt) result.report.last_good = options.start;
  } else {
    result.report = found.recover(env, directory, options.known_durable);
  }
  if (result.report.verdict == log_verdict::corrupt) co_return result;

  const error_code ec = co_await log->recover(found, result.report);
  log->throw_if_disk_full(ec, "cannot recover");
  if (ec) log->throw_error(ec, "cannot recover");
  co_await detail::cancellation_point();  // a log that runs must be closed
  log->flusher_.start();
  result.log = std::move(log);
  co_return result;
}

// Makes the files end with report.last_good, durably.
template <environment Env>
awaitable<error_code> basic_append_log<Env>::recover(const log_directory& found, recovery_report& report) {
  error_code ec;
  // D2. The directory may exist already, if the process that created it crashed before this sync.
  if (found.segments.empty()) ec = co_await env_.sync_directory(file_paths::parent(directory()), options_.sync_where);
  if (!ec) directory_.open_watermark(ec);
  if (ec) co_return ec;

  if (found.reset_intent || found.segments.empty()) {
    ec = co_await start_empty(report.last_good);
    if (!ec && found.reset_intent) ec = co_await directory_.remove_and_sync(std::string(log_files::reset_intent));
  } else {
    ec = co_await segments_.recover(found, report);
    if (!ec) flusher_.resume_after(report.last_good);
  }
  if (!ec) ec = co_await directory_.sync_watermark();
  co_return ec;
}

template <environment Env>
awaitable<error_code> basic_append_log<Env>::failed() {
  const gate::holder inside(waiters_.inside);
  const auto has_stopped = [this] { return !flusher_.is_running(); };
  const error_code ec = co_await waiters_.stopped.wait_until(has_stopped);
  if (ec) co_return ec;
  co_return failure() ? failure() : make_error_code(errc::closed);
}

template <environment Env>
awaitable<void> basic_append_log<Env>::close() {
  return closing_.run(flusher_.close());
}

}  // namespace lockstep
