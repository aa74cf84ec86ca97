// The member functions of basic_journal. log/journal.hpp has the contract.
#pragma once

#include "lockstep/log/journal.hpp"

namespace lockstep {

// --- opening and closing

template <environment Env>
auto basic_journal<Env>::open(Env& env, std::string root, journal_options options)
    -> awaitable<std::unique_ptr<basic_journal>> {
  root = absolute_path(env, std::move(root));
  while (root.size() > 1 && root.ends_with('/')) root.pop_back();
  std::error_code ec;
  env.create_directory(root, ec);
  const std::string parent = file_paths::parent(root);
  if (!ec) ec = co_await env.sync_directory(parent, sync_on::disk_thread);  // D2
  if (ec) throw std::system_error(ec, "cannot make directory " + root);

  options.log.sync = sync_policy::always;
  options.log.journal = nullptr;
  const std::string directory = file_paths::join(root, "journal");
  auto opened = co_await basic_append_log<Env>::open(env, directory, options.log);
  if (!opened.log) throw std::system_error(errc::corrupt, directory + ": " + opened.report.reason);
  std::unique_ptr<basic_journal> made(new basic_journal(env, root, options));
  made->log_ = std::move(opened.log);
  basic_append_log<Env>& log = *made->log_;
  if (log.last() == log.base()) co_return made;

  first_failure steps;
  co_await steps.of(detail::replay_journal(env, root, log));
  if (!steps.has_failed()) co_await steps.of(log.reset(log.last()));
  if (steps.has_failed()) co_await steps.of(log.close());
  steps.rethrow();
  co_return made;
}

template <environment Env>
awaitable<void> basic_journal<Env>::close_parts() {
  first_failure steps;
  co_await steps.of(checkpoint_.join());
  co_await steps.of(sync_all());
  if (!failure() && log_->last() != log_->base()) co_await steps.of(log_->reset(log_->last()));
  co_await steps.of(log_->close());
  steps.rethrow();
  if (failure_) throw std::system_error(failure_, "cannot sync the logs in " + root_);
}

// --- a log's writes

// Returns an empty path if `path` is not below the root.
template <environment Env>
std::string_view basic_journal<Env>::relative(const std::string& path) const noexcept {
  const bool is_below = path.size() > root_.size() && path.starts_with(root_) && path[root_.size()] == '/';
  return is_below ? std::string_view(path).substr(root_.size() + 1) : std::string_view();
}

template <environment Env>
awaitable<std::error_code> basic_journal<Env>::copy_or_sync(const std::string& path, std::uint64_t offset,
                                                            std::span<const bytes_view> written) {
  if (failure()) co_return failure();
  const std::string_view name = relative(path);
  auto known = segments_.find(detail::directory_of(name));
  if (known == segments_.end()) {
    known = segments_.emplace(detail::directory_of(name), std::make_shared<segment>()).first;
    known->second->path = path;
  }
  const std::shared_ptr<segment> file = known->second;
  (void)hold_open(*file);  // sync() tries again, and reports a failure
  file->dirty = true;
  const index_t copy = try_copy(name, offset, written);
  if (copy == 0) co_return co_await sync(file);

  file->last_copy = copy;
  if (copied_bytes_ >= options_.checkpoint_bytes && checkpoint_.idle()) checkpoint_.spawn(checkpoint());
  try {
    co_await log_->durable(copy);
  } catch (const std::system_error& error) {
    co_return failure() ? failure() : error.code();
  }
  co_return std::error_code();
}

// Returns 0 if the write is too large, or the journal or its disk has no room.
template <environment Env>
index_t basic_journal<Env>::try_copy(std::string_view path, std::uint64_t offset, std::span<const bytes_view> written) {
  head_.clear();
  field_writer(head_).text(path).number(offset);
  parts_.assign(1, head_.view());
  parts_.insert(parts_.end(), written.begin(), written.end());
  std::size_t bytes = 0;
  for (const bytes_view part : parts_) bytes += part.size();
  if (bytes > options_.direct_bytes || !log_->has_room_for(log_format::record_bytes(bytes))) return 0;
  try {
    const position added = log_->append(0, parts_, detail::journal_copy);
    copied_bytes_ += bytes;
    return added.index;
  } catch (const std::system_error&) {
    return 0;
  }
}

template <environment Env>
awaitable<std::error_code> basic_journal<Env>::sync_and_void(const std::string& directory) {
  const std::string_view name = relative(directory);
  if (name.empty()) co_return std::make_error_code(std::errc::invalid_argument);
  const auto known = segments_.find(name);
  if (known == segments_.end()) co_return failure();
  const std::shared_ptr<segment> file = known->second;
  const std::error_code ec = co_await sync(file);
  if (ec) co_return ec;
  try {
    if (file->last_copy != 0) {
      while (!log_->has_room_for(log_format::record_bytes(name.size()))) co_await log_->make_room();
      const position voided = log_->append(0, as_bytes(name), detail::journal_release);
      co_await log_->durable(voided.index);
    }
  } catch (const std::system_error& error) {
    co_return failure() ? failure() : error.code();
  }
  segments_.erase(std::string(name));
  co_return std::error_code();
}

// --- syncing the segments

template <environment Env>
std::error_code basic_journal<Env>::hold_open(segment& file) {
  std::error_code ec;
  if (!file.opened) file.opened.emplace(env_.open(file.path, open_mode::read_write, ec));
  if (ec) file.opened.reset();
  return ec;
}

// F1: only one of two concurrent syncs might report a lost write, so a file has one sync at a time.
template <environment Env>
awaitable<std::error_code> basic_journal<Env>::sync(std::shared_ptr<segment> file) {
  while (file->syncing) (void)co_await sync_ended_.wait_uncancellable();
  if (failure() || !std::exchange(file->dirty, false)) co_return failure();
  std::error_code ec = hold_open(*file);
  if (ec == std::errc::no_such_file_or_directory) co_return std::error_code();  // its log reports the loss
  file->syncing = true;
  if (!ec) ec = co_await file->opened->datasync(options_.log.sync_where);
  file->syncing = false;
  if (ec && !failure_) failure_ = ec;
  sync_ended_.notify_all();
  co_return failure();
}

template <environment Env>
awaitable<void> basic_journal<Env>::sync_all() {
  std::vector<std::shared_ptr<segment>> files;
  files.reserve(segments_.size());
  for (const auto& each : segments_) files.push_back(each.second);
  for (const std::shared_ptr<segment>& each : files) (void)co_await sync(each);
}

// Compaction removes a prefix, so a release stays in the journal for as long as the copies that it voids.
template <environment Env>
awaitable<void> basic_journal<Env>::checkpoint() {
  copied_bytes_ = 0;
  const index_t covered = log_->last().index;
  co_await sync_all();
  if (failure()) co_return;
  try {
    (void)co_await log_->compact_prefix(covered + 1);
  } catch (const std::system_error& error) {
    failure_ = error.code();
  }
}

}  // namespace lockstep
