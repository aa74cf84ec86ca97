#include "live_files/seen_journal.hpp"

#include <lockstep/env/sleep.hpp>
#include <lockstep/log/cursor.hpp>

namespace lockstep::live_files {

awaitable<void> seen_journal::open(std::string directory, std::uint64_t segment_bytes) {
  reserve_ = directory + ".reserve";
  error_code missing;
  in_.remove(reserve_, missing);  // opening may need the room
  log_options options;
  options.sync = sync_policy::never;  // only notes are synced
  options.segment_bytes = segment_bytes;
  auto opened = co_await basic_append_log<examples::env>::open(in_, directory, options);
  if (!opened.log) {
    throw std::system_error(
        errc::corrupt,
        directory + " is damaged. This journal holds no files: move it away, and start the node again. The damage: " +
            opened.report.reason);
  }
  journal_ = std::move(opened.log);
  const index_t last = journal_->last().index;
  basic_cursor<examples::env> reader(*journal_, journal_->first_index());
  for (index_t at = journal_->first_index(); at <= last;) {
    const record_batch batch = co_await reader.next(64 * 1024);
    for (const auto each : batch) {
      known_.load(each.payload);
      at = each.index + 1;
    }
  }
  known_.append = std::bind_front(&seen_journal::append, this);
  keep_reserve();
}

bool seen_journal::append(bytes_view record) try {
  journal_->append(1, record);
  return true;
} catch (const std::system_error& error) {
  // The disk is full or slow; run() reports a failure.
  if (!is_disk_full(error.code()) || !std::exchange(has_reserve_, false)) return false;
  error_code failed;
  in_.remove(reserve_, failed);
  return append(record);
}

void seen_journal::keep_reserve() {
  constexpr std::uint64_t for_names = 16 << 10;
  if (has_reserve_) return;
  error_code failed;
  if (auto file = in_.open(reserve_, open_mode::create, failed); !failed)
    file.allocate(0, journal_->options().segment_bytes + for_names, failed);
  has_reserve_ = !failed;
  if (!has_reserve_) in_.remove(reserve_, failed);
}

awaitable<void> seen_journal::store() {
  try {
    for (known_.retry_refused(); !known_.is_written(); known_.retry_refused()) {
      co_await journal_->durable(journal_->last().index);
      co_await sleep_for(in_, std::chrono::milliseconds(100));
    }
    auto stored = syncs_ ? journal_->sync() : journal_->durable(journal_->last().index);
    co_await std::move(stored);
  } catch (const std::system_error&) {
    throw_if_failed();
    throw;
  }
}

awaitable<void> seen_journal::run() {
  const std::error_code why = co_await journal_->failed();
  throw_if_failed();
  throw system_error(why);
}

void seen_journal::throw_if_failed() const {
  if (journal_->failure()) throw system_error(errc::log_failed, journal_->failure_text());
}

awaitable<void> seen_journal::keep_up(folder& users) {
  known_.retry_refused();
  if (known_.is_written()) keep_reserve();
  if (!known_.doubts().empty()) co_return;
  const index_t next = journal_->last().index + 1;
  if (next < std::max(journal_->first_index(), outdated_before_) + 2 * known_.all().size() + 5000) co_return;
  const std::vector<std::string> paths = known_.paths_to_rewrite();
  for (std::size_t i = 0; i < paths.size() && known_.is_written(); ++i) {
    known_.rewrite(paths[i]);
    if (i % 1000 == 999) co_await journal_->durable(journal_->last().index);
  }
  if (known_.is_written()) co_await known_.checkpoint(users);
  if (!known_.is_written()) co_return;
  outdated_before_ = journal_->last().index - std::min<index_t>(known_.all().size(), paths.size());
  co_await journal_->sync();
  (void)co_await journal_->compact_prefix(next);
}

}  // namespace lockstep::live_files
