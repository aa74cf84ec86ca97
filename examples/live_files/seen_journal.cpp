#include "live_files/seen_journal.hpp"

#include <lockstep/log/cursor.hpp>

namespace lockstep::live_files {

awaitable<void> seen_journal::open(examples::env& in, std::string directory) {
  log_options options;
  options.sync = sync_policy::never;  // comparing contents makes up for lost records
  options.segment_bytes = 1 << 20;
  auto opened = co_await basic_append_log<examples::env>::open(in, directory, options);
  if (!opened.log) throw std::system_error(errc::corrupt, directory + ": " + opened.report.reason);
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
  known_.append = [this](bytes_view record) {
    try {
      journal_->append(1, record);
    } catch (const std::system_error&) {
      // The disk is full. After a restart the contents are compared instead.
      ++lost_records_;
    }
  };
}

awaitable<void> seen_journal::compact() {
  const index_t next = journal_->last().index + 1;
  if (next < std::max(journal_->first_index(), outdated_before_) + 2 * known_.all().size() + 5000) co_return;
  const std::uint64_t lost = lost_records_;
  const std::vector<std::string> paths = known_.paths_to_rewrite();
  for (std::size_t i = 0; i < paths.size() && lost_records_ == lost; ++i) {
    known_.rewrite(paths[i]);
    if (i % 1000 == 999) co_await journal_->durable(journal_->last().index);
  }
  if (lost_records_ != lost) co_return;
  outdated_before_ = journal_->last().index - std::min<index_t>(known_.all().size(), paths.size());
  co_await journal_->sync();
  (void)co_await journal_->compact_prefix(next);
}

}  // namespace lockstep::live_files
