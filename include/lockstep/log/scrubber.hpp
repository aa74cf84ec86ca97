// scrubber: rereads an open log in the background, and replaces damaged records by other nodes' copies, in place.
#pragma once

#include "lockstep/base/time.hpp"
#include "lockstep/env/timed_waits.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/detail/record_patch.hpp"
#include "lockstep/log/scrub_options.hpp"
#include "lockstep/log/verified_records.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

#include <set>

namespace lockstep {

/// Rereads an open log in the background, and repairs damaged records in place from other nodes' copies.
///
/// @code
/// lockstep::scrubber scrubber(env, log, options);
/// source_options.scrubber = &scrubber;    // or follower_options: the other end of each connection is a copy
/// group.spawn(scrubber.run());
/// @endcode
///
/// Raft nodes and sequencer nodes have one of their own.
///
/// Limits:
/// - It reads 1.3 MB/s, through the page cache.
/// - A fetched range counts only if the damaged file or the next segment still has its chain, or if it ends the log.
/// - After a record that no copy has, it skips the rest of that segment.
///
/// The environment and the log must outlive it. Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_scrubber final : public log_repairs {
 public:
  /// Reads nothing until run() is called.
  basic_scrubber(Env& env, basic_append_log<Env>& log, scrub_options options = {})
      : env_(env), log_(log), options_(std::move(options)), files_(env, log.directory()), changed_(env) {}

  /// Runs until it is cancelled, and then throws operation_aborted. An unreadable page is damage. After any other error
  /// it goes on with the next segment.
  awaitable<void> run();

  /// Makes run() reread the segment of record `index` now, at full speed.
  void suspect(index_t index) {
    if (suspected_.insert(index).second) changed_.notify_all();
  }
  awaitable<bool> repair(index_t index) override;
  void add(std::weak_ptr<log_copy> copy) override {
    std::erase_if(added_, [](const std::weak_ptr<log_copy>& each) { return each.expired(); });
    added_.push_back(std::move(copy));
  }

  /// For scrub_options::after_pass: call it after each piece_bytes.
  awaitable<void> pace() { return rest(std::chrono::milliseconds(100)); }
  static constexpr std::size_t piece_bytes = detail::reread_bytes;

  /// The first record of the log that is damaged and that no copy had; 0: none.
  [[nodiscard]] index_t damaged() const noexcept {
    const auto first = damaged_.upper_bound(log_.base().index);
    return first == damaged_.end() || *first > log_.last().index ? 0 : *first;
  }
  /// The number of repaired ranges and headers.
  [[nodiscard]] std::uint64_t repairs() const noexcept { return repairs_; }

 private:
  enum class speed { bounded, full };

  awaitable<void> rest(duration how_long);
  awaitable<void> tolerate(awaitable<void> step);
  awaitable<void> reread_all();
  awaitable<void> reread_segment(index_t with, speed how);
  awaitable<void> restore_header(segment_header header);
  awaitable<bool> replace(detail::file_place& at, index_t last, position known, index_t needed);

  [[nodiscard]] bool has_dropped(const detail::file_place& at, std::uint64_t rewinds) const noexcept {
    return log_.rewinds() != rewinds || at.before.index < log_.base().index;
  }
  void warn(const std::string& text) const {
    if (options_.on_damage) options_.on_damage(text);
  }
  void note_repair(index_t first, index_t last, const std::string& text) {
    ++repairs_;
    if (options_.on_repaired) options_.on_repaired(first, last);
    warn(text);
  }

  Env& env_;
  basic_append_log<Env>& log_;
  const scrub_options options_;
  detail::segment_files<Env> files_;
  std::vector<std::weak_ptr<log_copy>> added_;
  std::set<index_t> suspected_;
  time_point next_check_{};  // limits the full-speed reads while a record stays damaged
  std::set<index_t> damaged_;
  std::uint64_t repairs_ = 0;
  timed_waits<Env> changed_;  // suspected_ has changed
};

using scrubber = basic_scrubber<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_scrubber<real::env>;
#endif

// --- implementation

template <environment Env>
awaitable<void> basic_scrubber<Env>::run() {
  const duration pause = options_.pause;
  // The logs of one process begin at different times.
  const duration first = pause / 2 + pause / 2000 * static_cast<int>(xxh3_64(as_bytes(log_.directory())) % 1000);
  co_await rest(pause > duration(0) ? first : duration::max());
  for (;;) {
    co_await tolerate(reread_all());
    co_await rest(pause);
  }
}

template <environment Env>
awaitable<bool> basic_scrubber<Env>::repair(index_t index) {
  suspect(index);
  while (suspected_.contains(index)) {
    const error_code ended = co_await changed_.wait(time_point::max());
    if (is_cancelled(ended)) throw system_error(ended);
  }
  co_return detail::is_intact(log_, index);
}

// Checks the suspected records meanwhile.
template <environment Env>
awaitable<void> basic_scrubber<Env>::rest(duration how_long) {
  for (const time_point until = saturating_add(env_.now(), how_long); env_.now() < until;) {
    if (suspected_.empty() || env_.now() < next_check_) {
      const error_code ended = co_await changed_.wait(suspected_.empty() ? until : std::min(until, next_check_));
      if (is_cancelled(ended)) throw system_error(ended);
      continue;
    }
    const index_t index = *suspected_.begin();
    co_await tolerate(reread_segment(index, speed::full));
    if (damaged() != 0) next_check_ = env_.now() + std::chrono::milliseconds(500);
    suspected_.erase(index);
    changed_.notify_all();
  }
}

template <environment Env>
awaitable<void> basic_scrubber<Env>::tolerate(awaitable<void> step) {
  try {
    co_await std::move(step);
  } catch (const system_error& error) {
    if (is_cancelled(error.code())) throw;
    // A lack of memory, descriptors or space is no damage.
    if (error.code() == std::errc::io_error) warn(std::string(error.what()) + ". Check the disk");
  }
}

template <environment Env>
awaitable<void> basic_scrubber<Env>::reread_all() {
  const index_t last = log_.acked().index;
  for (index_t next = log_.first_index(); next <= last;) {
    const std::optional<segment_extent> segment = log_.segment_with(next);
    if (!segment) break;
    co_await tolerate(reread_segment(next, speed::bounded));
    next = std::max(segment->last + 1, log_.first_index());
  }
  if (options_.after_pass) co_await options_.after_pass();
}

template <environment Env>
awaitable<void> basic_scrubber<Env>::reread_segment(index_t with, speed how) {
  const std::optional<segment_extent> segment = log_.segment_with(with);
  if (!segment) co_return;
  const std::uint64_t rewinds = log_.rewinds();
  const position known = log_.acked();
  detail::file_place at{segment->header.first_index(), log_format::segment_header_bytes, segment->header.base};
  co_await restore_header(segment->header);
  for (bool is_intact = true; is_intact && at.before.index < segment->last;) {
    if (how == speed::bounded) co_await pace();
    if (how == speed::full) co_await asio::post(env_.get_executor(), use_awaitable);
    if (log_.writes_directly()) co_await files_.load_ahead(at, piece_bytes);
    if (has_dropped(at, rewinds)) co_return;
    const index_t first = at.before.index + 1;
    is_intact = !files_.read(at, segment->last, piece_bytes).empty();
    if (!is_intact) is_intact = co_await replace(at, segment->last, known, with);
    damaged_.erase(damaged_.lower_bound(first), damaged_.lower_bound(at.before.index + 1));
  }
}

template <environment Env>
awaitable<void> basic_scrubber<Env>::restore_header(segment_header header) {
  const detail::file_place begin{header.first_index(), 0, header.base};
  if (files_.has_whole_header(begin.segment) || !files_.exists(begin.segment)) co_return;
  const std::uint64_t rewinds = log_.rewinds();
  co_await log_.flusher_.before_repair();
  if (has_dropped(begin, rewinds)) co_return;
  byte_buffer page;
  header.encode({page.extend(log_format::segment_header_bytes), log_format::segment_header_bytes});
  co_await files_.overwrite(begin, page.view(), log_.options().sync_where);
  note_repair(header.first_index(), header.base.index,
              files_.path_of(begin.segment) + ": its header is damaged, and is repaired. Check the disk");
}

// Moves `at` past the range if that is repaired.
template <environment Env>
awaitable<bool> basic_scrubber<Env>::replace(detail::file_place& at, index_t last, position known, index_t needed) {
  const std::uint64_t rewinds = log_.rewinds();
  const index_t first = at.before.index + 1;
  log_copies copies;
  if (options_.copies) copies = options_.copies();
  for (const std::weak_ptr<log_copy>& each : added_) {
    if (std::shared_ptr<log_copy> connected = each.lock()) copies.push_back(std::move(connected));
  }
  if (!files_.exists(at.segment)) copies.clear();
  const detail::record_patch found = co_await detail::fetch_patch(copies, files_, at, last, known);
  if (!found.records.empty()) co_await log_.flusher_.before_repair();
  if (has_dropped(at, rewinds)) co_return false;
  if (found.records.empty()) {
    const bool is_new = damaged_.insert(first).second;
    if (is_new) warn(detail::describe_damage(files_, at) + ", and no connected member has it. Check the disk");
    if (options_.on_lost) options_.on_lost(std::max(first, needed));
    co_return false;
  }
  co_await files_.overwrite(at, found.records.view(), log_.options().sync_where);
  note_repair(first, found.end.before.index, detail::describe_repair(files_, at, found));
  at = found.end;
  co_return true;
}

}  // namespace lockstep
