// cursor: reads a log in order and waits for new records.
#pragma once

#include "lockstep/async/detail/cancellation_point.hpp"
#include "lockstep/log/append_log.hpp"

namespace lockstep {

/// Reads a log in order, and waits for new records.
/// Reads recent records from memory and older ones from mapped segments, without copying. It verifies the latter.
/// A log may have any number of cursors, and must outlive them. A cursor does not delay compaction.
/// Thread safety: none.
template <environment Env>
class basic_cursor {
 public:
  /// @param next  the first index to read; may be last() + 1.
  basic_cursor(basic_append_log<Env>& log, index_t next, visibility seen = visibility::durable)
      : log_(&log), seen_(seen), rewinds_(log.rewinds()) {
    place_.next = next;
  }

  /// The index that the next batch begins with.
  [[nodiscard]] index_t next_index() const noexcept { return place_.next; }
  /// Chooses which records the next batches may have.
  void see(visibility seen) noexcept { seen_ = seen; }

  /// Returns the next records. Waits until there is at least one.
  /// @param max_bytes  limits the encoded size, except for the first record.
  /// @return records that stay valid as long as the batch (or a copy of it) lives.
  /// @throws system_error: compacted (continue from a snapshot), diverged (a truncation or reset removed a record that
  ///   this cursor has returned or, if it has returned none, the record before its start), corrupt, log_failed or
  ///   closed (no more records will come), operation_aborted.
  /// Cancellation: nothing was read.
  awaitable<record_batch> next(std::size_t max_bytes);

  /// Like next(), but returns an empty batch instead of waiting.
  record_batch try_next(std::size_t max_bytes) { return log_->read(current_place(), max_bytes, seen_); }
  /// Like try_next(), but checks only the headers. It is for records that their receiver verifies.
  record_batch try_next_unverified(std::size_t max_bytes) {
    return log_->read_unverified(current_place(), max_bytes, seen_);
  }

  /// Where `just_read` stands in its segment, unless it came from memory. Use the result before you suspend.
  [[nodiscard]] place_in_file place_of(const record_batch& just_read) const noexcept {
    return place_.reader && !just_read.empty() ? place_.reader->place_of(just_read.bytes()) : place_in_file();
  }

 private:
  typename basic_append_log<Env>::read_place& current_place() {
    if (rewinds_ != log_->rewinds()) follow_rewind();
    return place_;
  }
  // After a truncation or reset, the cursor continues only if its last record is still in the log.
  void follow_rewind();

  basic_append_log<Env>* log_;
  typename basic_append_log<Env>::read_place place_;
  visibility seen_;
  std::uint64_t rewinds_;
};

template <environment Env>
awaitable<record_batch> basic_cursor<Env>::next(std::size_t max_bytes) {
  co_await detail::yield_to_cancellation();
  for (;;) {
    while (log_->must_load(place_.next, max_bytes)) co_await log_->load(place_.next, max_bytes);
    record_batch batch = try_next(max_bytes);
    if (!batch.empty()) co_return batch;
    const error_code ec = co_await log_->readable(place_.next, seen_);
    if (ec) throw system_error(ec, log_->failure_text());
    co_await detail::cancellation_point();
  }
}

template <environment Env>
void basic_cursor<Env>::follow_rewind() {
  if (place_.chain != 0) {
    if (place_.next - 1 < log_->base().index) throw system_error(errc::compacted, log_->directory());
    const std::optional<position> last = log_->position_at(place_.next - 1);
    if (!last || last->chain != place_.chain) throw system_error(errc::diverged, log_->directory());
  } else if (place_.next > log_->last().index + 1) {
    throw system_error(errc::diverged, log_->directory());
  }
  typename basic_append_log<Env>::read_place fresh;
  fresh.next = place_.next;
  fresh.chain = place_.chain;
  place_ = fresh;
  rewinds_ = log_->rewinds();
}

using cursor = basic_cursor<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_cursor<real::env>;
#endif

}  // namespace lockstep
