// The member functions of basic_journal. log/journal.hpp has the contract.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/log/journal.hpp"

namespace lockstep {

// --- opening and closing

template <environment Env>
auto basic_journal<Env>::open(Env& env, std::string root, journal_options options)
    -> awaitable<std::unique_ptr<basic_journal>> {
  root = absolute_path(env, std::move(root));
  while (root.size() > 1 && root.ends_with('/')) root.pop_back();
  error_code ec;
  env.create_directory(root, ec);
  const std::string parent = file_paths::parent(root);
  if (!ec) ec = co_await env.sync_directory(parent, sync_on::disk_thread);  // D2
  if (ec) throw system_error(ec, "cannot make directory " + root);

  options.log.sync = sync_policy::always;
  options.log.journal = nullptr;
  const std::string directory = file_paths::join(root, "journal");
  auto opened = co_await basic_append_log<Env>::open(env, directory, options.log);
  if (!opened.log) throw system_error(errc::corrupt, directory + ": " + opened.report.reason);
  std::unique_ptr<basic_journal> made(new basic_journal(env, root, options));
  made->log_ = std::move(opened.log);
  made->recovery_ = std::move(opened.report);
  basic_append_log<Env>& log = *made->log_;
  if (log.last() == log.base()) co_return made;

  co_await detail::close_on_failure(detail::replay_journal(env, root, log), log.close());
  co_await detail::close_on_failure(log.reset(log.last()), log.close());
  co_return made;
}

template <environment Env>
awaitable<void> basic_journal<Env>::close_parts() {
  first_failure steps;
  is_closing_ = true;
  checkpoint_timer_.cancel();
  co_await steps.of(checkpoints_.join());
  co_await steps.of(watermarks_.close());
  (void)co_await sync_each(needing(log_->last().index));
  (void)co_await sync_watermarks(log_->last().index);
  if (!failure() && log_->last() != log_->base()) co_await steps.of(log_->reset(log_->last()));
  co_await steps.of(log_->close());
  steps.rethrow();
  if (failure_) throw system_error(failure_, "cannot sync the logs in " + root_);
}

// --- a log's writes

// Returns an empty path if `path` is not below the root.
template <environment Env>
std::string_view basic_journal<Env>::relative(const std::string& path) const noexcept {
  const bool is_below = path.size() > root_.size() && path.starts_with(root_) && path[root_.size()] == '/';
  return is_below ? std::string_view(path).substr(root_.size() + 1) : std::string_view();
}

template <environment Env>
awaitable<error_code> basic_journal<Env>::copy_or_sync(const std::string& path, std::uint64_t offset,
                                                       std::span<const bytes_view> written) {
  if (failure()) co_return failure();
  measure_space();
  const std::string_view name = relative(path);
  auto known = logs_.find(detail::directory_of(name));
  if (known == logs_.end()) known = logs_.emplace(detail::directory_of(name), served_log()).first;
  const auto watermark = known->second.watermark;
  if (watermark->path.empty()) watermark->path = file_paths::join(file_paths::parent(path), log_files::watermark);
  std::vector<segment_ptr>& files = known->second.segments;
  if (files.empty() || files.back()->is_sealed) files.emplace_back(std::make_shared<segment>())->path = path;
  const segment_ptr file = files.back();
  (void)hold_open(*file);  // sync() tries again, and reports a failure
  file->end = offset;
  for (const bytes_view part : written) file->end += part.size();
  const std::uint64_t bytes = file->end - offset;
  file->dirty_bytes += bytes;
  const bool is_direct = bytes > options_.direct_bytes && 2 * bytes >= file->dirty_bytes;
  const index_t copy = is_direct ? 0 : try_copy(name, offset, written);
  if (copy == 0) {
    const error_code ec = co_await sync(file);
    if (!ec) watermarks_.sync_later(watermark);
    co_return ec;
  }

  known->second.last_copy = file->last_copy = copy;
  if (file->first_needed == 0) file->first_needed = copy;
  if (watermark->first_uncovered == 0) watermark->first_uncovered = copy;
  if (copied_bytes_ >= stretch_bytes()) {
    copied_bytes_ = 0;
    measure_at_ = env_.now();
    stretches_.push_back({copy, env_.now() + longest_copy});
    wake_checkpoints();
  }
  try {
    co_await log_->durable(copy);
  } catch (const system_error& error) {
    co_return failure() ? failure() : error.code();
  }
  co_return error_code();
}

// Returns 0 if the journal or its disk has too little room for the write.
template <environment Env>
index_t basic_journal<Env>::try_copy(std::string_view path, std::uint64_t offset, std::span<const bytes_view> written) {
  if (is_short_) return 0;
  head_.clear();
  field_writer(head_).text(path).number(offset);
  parts_.assign(1, head_.view());
  parts_.insert(parts_.end(), written.begin(), written.end());
  std::size_t bytes = 0;
  for (const bytes_view part : parts_) bytes += part.size();
  if (!log_->has_room_for(log_format::record_bytes(bytes))) return 0;
  try {
    const position added = log_->append(0, parts_, detail::journal_copy);
    copied_bytes_ += bytes;
    return added.index;
  } catch (const system_error& error) {
    if (is_disk_full(error.code())) {
      for (stretch& each : stretches_) each.due = env_.now();
      wake_checkpoints();
    }
    return 0;
  }
}

template <environment Env>
awaitable<error_code> basic_journal<Env>::sync_and_void(const std::string& directory) {
  const std::string_view name = relative(directory);
  if (name.empty()) co_return generic_error(std::errc::invalid_argument);
  const auto known = logs_.find(name);
  if (known == logs_.end()) co_return failure();
  const index_t last_copy = known->second.last_copy;
  co_await watermarks_.release(known->second.watermark);
  const error_code ec = co_await sync_each(known->second.segments);
  if (ec) co_return ec;
  try {
    if (last_copy > dropped_) {
      while (!log_->has_room_for(log_format::record_bytes(name.size()))) co_await log_->make_room();
      const position voided = log_->append(0, as_bytes(name), detail::journal_release);
      co_await log_->durable(voided.index);
    }
  } catch (const system_error& error) {
    co_return failure() ? failure() : error.code();
  }
  logs_.erase(std::string(name));
  wake_checkpoints();
  co_return error_code();
}

// --- sealed segments

// The copies of a sealed segment need no release: its bytes never change, and its name returns only after one.
template <environment Env>
awaitable<error_code> basic_journal<Env>::keep_or_sync(const std::string& directory) {
  const auto known = logs_.find(relative(directory));
  if (known == logs_.end() || known->second.segments.empty()) co_return failure();
  std::vector<segment_ptr>& files = known->second.segments;
  const segment_ptr full = files.back();
  full->is_sealed = true;
  std::erase_if(files, [](const segment_ptr& each) { return each->first_needed == 0; });
  std::vector<segment_ptr> due;
  // One that is mostly on the disk is worth more as a recycled file.
  if (!full->opened || 4 * full->dirty_bytes < full->end - log_format::segment_header_bytes) due.push_back(full);
  if (files.size() > most_sealed) due.push_back(files.front());
  co_return co_await sync_each(std::move(due));
}

template <environment Env>
auto basic_journal<Env>::find(const std::string& path) const -> segment_ptr {
  const auto known = logs_.find(detail::directory_of(relative(path)));
  if (known == logs_.end()) return nullptr;
  for (const segment_ptr& each : known->second.segments) {
    if (each->path == path) return each;
  }
  return nullptr;
}

template <environment Env>
awaitable<bool> basic_journal<Env>::is_unsynced(const std::string& path) {
  const segment_ptr file = find(path);
  co_return file != nullptr && file->first_needed != 0;
}

template <environment Env>
awaitable<void> basic_journal<Env>::drop(const std::string& path) {
  const segment_ptr file = find(path);
  if (!file) co_return;
  file->dirty_bytes = 0;  // a checkpoint may have chosen it already
  std::erase(logs_.find(detail::directory_of(relative(path)))->second.segments, file);
  wake_checkpoints();
}

// --- syncing the segments

template <environment Env>
error_code basic_journal<Env>::hold_open(segment& file) {
  error_code ec;
  if (!file.opened) file.opened.emplace(env_.open(file.path, open_mode::read_write, ec));
  if (ec) file.opened.reset();
  return ec;
}

// F1: only one of two concurrent syncs might report a lost write, so a file has one sync at a time.
template <environment Env>
awaitable<error_code> basic_journal<Env>::sync(segment_ptr file) {
  while (file->syncing) (void)co_await sync_ended_.wait_uncancellable();
  if (failure() || std::exchange(file->dirty_bytes, 0) == 0) co_return failure();
  const index_t covered = log_->last().index;
  error_code ec = hold_open(*file);
  file->syncing = true;
  if (!ec) ec = co_await file->opened->datasync(options_.log.sync_where);
  file->syncing = false;
  if (ec == std::errc::no_such_file_or_directory && !file->opened) ec.clear();  // its log reports the loss
  if (ec && !failure_) failure_ = ec;
  if (!ec) file->first_needed = file->last_copy > covered ? covered + 1 : 0;
  if (file->is_sealed && file->first_needed == 0) file->opened.reset();
  sync_ended_.notify_all();
  co_return failure();
}

template <environment Env>
awaitable<error_code> basic_journal<Env>::sync_each(std::vector<segment_ptr> files) {
  for (const segment_ptr& each : files) (void)co_await sync(each);
  co_return failure();
}

// --- checkpoints

// Returns the segments that need one of the copies up to `last_copy`.
template <environment Env>
auto basic_journal<Env>::needing(index_t last_copy) const -> std::vector<segment_ptr> {
  std::vector<segment_ptr> found;
  for (const auto& [directory, served] : logs_) {
    for (const segment_ptr& each : served.segments) {
      if (each->first_needed != 0 && each->first_needed <= last_copy) found.push_back(each);
    }
  }
  return found;
}

// Makes the logs' watermarks cover the copies up to `last_copy`, which are about to be dropped. A log has one write in
// progress, so its watermark may lack only its last copy.
template <environment Env>
awaitable<error_code> basic_journal<Env>::sync_watermarks(index_t last_copy) {
  std::vector<std::shared_ptr<detail::hosted_watermark>> due;
  for (const auto& [directory, served] : logs_) {
    index_t& first_uncovered = served.watermark->first_uncovered;
    if (first_uncovered == 0 || first_uncovered > last_copy) continue;
    first_uncovered = served.last_copy > last_copy ? served.last_copy : 0;
    if (first_uncovered == 0) watermarks_.sync_later(served.watermark);
    due.push_back(served.watermark);
  }
  for (const auto& each : due) co_await watermarks_.sync(each);
  co_return failure();
}

template <environment Env>
void basic_journal<Env>::measure_space() {
  const time_point now = env_.now();
  if (now < measure_at_) return;
  measure_at_ = now + space_period;
  std::optional<std::uint64_t> free;
  if constexpr (requires { env_.free_space(root_); }) free = env_.free_space(root_);
  const bool was_short = std::exchange(is_short_, free && *free / least_free_segments < options_.log.segment_bytes);
  if (is_short_ != was_short) log_->save_space(is_short_);
  if (!is_short_ || log_->last() == log_->base()) return;
  const index_t last = log_->last().index;
  if (stretches_.empty() || stretches_.back().last != last) stretches_.push_back({last, now});
  copied_bytes_ = 0;
  wake_checkpoints();
}

template <environment Env>
void basic_journal<Env>::wake_checkpoints() {
  checkpoint_timer_.cancel();
  if (!stretches_.empty() && !is_closing_ && checkpoints_.idle()) checkpoints_.spawn(run_checkpoints());
}

// Waits as long as it may, because the logs may remove the segments that it would have to sync.
// Compaction removes a prefix, so a release stays in the journal for as long as the copies that it voids.
template <environment Env>
awaitable<void> basic_journal<Env>::run_checkpoints() {
  while (!stretches_.empty() && !is_closing_ && !failure()) {
    const stretch oldest = stretches_.front();
    std::vector<segment_ptr> files = needing(oldest.last);
    const bool has_room = !is_short_ && stretches_.size() * stretch_bytes() < options_.checkpoint_bytes;
    if (!files.empty() && has_room && env_.now() < oldest.due) {
      files.clear();  // each keeps its file's space
      checkpoint_timer_.expires_at(oldest.due);
      (void)co_await checkpoint_timer_.wait();
      continue;
    }
    error_code ec = co_await sync_each(std::move(files));
    if (!ec) ec = co_await sync_watermarks(oldest.last);
    if (ec) co_return;
    stretches_.pop_front();
    try {
      (void)co_await log_->compact_prefix(oldest.last + 1);
      if (is_short_ && stretches_.empty()) co_await drop_active_segment(oldest.last);
    } catch (const system_error& error) {
      failure_ = error.code();
    }
  }
}

// No log may need a copy up to `last_copy`. Without room for a new segment, the next measure_space() tries again.
template <environment Env>
awaitable<void> basic_journal<Env>::drop_active_segment(index_t last_copy) {
  co_await log_->sync();
  co_await log_->begin_segment();
  const index_t first = co_await log_->compact_prefix(last_copy + 1);
  dropped_ = first - 1;
}

}  // namespace lockstep
