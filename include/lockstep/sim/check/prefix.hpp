// log_history and delivered_prefix: check that a log or a connection loses, invents and reorders nothing. Pure.
#pragma once

#include "lockstep/sim/check/violation.hpp"

#include <concepts>
#include <cstddef>
#include <deque>
#include <span>
#include <string>
#include <utility>

namespace lockstep::sim::check {

/// A record's position and any hash of its payload.
struct logged_record {
  lockstep::position position;
  std::uint64_t payload_hash = 0;

  friend bool operator==(const logged_record&, const logged_record&) = default;
};

/// Tracks the appends and acknowledgements of one log across restarts. A recovered log must be a prefix of the appended
/// records, with the same positions and payloads and without gaps. It must hold every acknowledged record. An
/// unacknowledged suffix may be missing.
///
/// @code
/// check::log_history history("log of node 1");
/// history.appended(log.last(), xxh3_64(payload));       // each record, in order
/// history.acknowledged(index);                          // durable() returned
/// … crash, open again …
/// auto broken = history.recovered(log.base(), [&](auto&& sink) { for (each record) sink(position, hash); });
/// @endcode
class log_history {
 public:
  /// @param name  begins every message.
  explicit log_history(std::string name = "log", const position& base = {});

  /// Reports an appended record. Call it in log order.
  violation appended(const position& place, std::uint64_t payload_hash);

  /// The log promised that everything up to `index` survives.
  violation acknowledged(index_t index);

  /// Allows the records after `keep` to be missing from now on: a truncation has started, or they were lost
  /// legitimately (in a power loss before any sync).
  void truncating(index_t keep);

  /// Reports a durable truncation. The records after `keep` must not come back.
  violation truncated(index_t keep);

  /// The records below `first_kept` may be dropped from now on; a recovered log may begin anywhere up to there.
  void compacting(index_t first_kept);

  /// Reports that the log was durably reset to start after `base`, because a snapshot was installed.
  void reset(const position& base);

  /// Checks a log that was opened after a crash. The recovered records become the history and count as acknowledged,
  /// because opening makes them durable. A violation leaves the history unchanged.
  /// @param base  the position before the first record found.
  /// @param producer  called once with a sink(const position&, std::uint64_t payload_hash), which it calls in order.
  template <class Each>
  requires(!std::convertible_to<Each, std::span<const logged_record>>) violation
      recovered(const position& base, Each&& producer) {
    if (violation begin = check_base(base)) return begin;
    violation found;
    index_t end = base.index;
    std::forward<Each>(producer)([&](const position& at, std::uint64_t payload_hash) {
      if (!found) found = check_record(end, {at, payload_hash});
      if (!found) ++end;
    });
    if (!found && end < acknowledged_) {
      found = broken("record " + detail::text(end + 1) + " was acknowledged (up to record " +
                     detail::text(acknowledged_) + "), but the recovered log ends at record " + detail::text(end));
    }
    if (!found) adopt(base, end);
    return found;
  }
  /// Like the other recovered(), for records that are already collected in log order.
  violation recovered(const position& base, std::span<const logged_record> records);
  /// The position before the first record that the history tracks.
  [[nodiscard]] const position& base() const noexcept { return base_; }
  /// The newest record, acknowledged or not; base() if there is none.
  [[nodiscard]] const position& last() const noexcept { return records_.empty() ? base_ : records_.back().position; }
  /// The index up to which a recovered log must have every record.
  [[nodiscard]] index_t last_acknowledged() const noexcept { return acknowledged_; }

 private:
  [[nodiscard]] violation broken(const std::string& what) const { return name_ + ": " + what; }

  // `index` must be in records_.
  [[nodiscard]] const logged_record& at(index_t index) const { return records_[index - base_.index - 1]; }

  [[nodiscard]] violation check_base(const position& base) const;
  [[nodiscard]] violation check_record(index_t previous, const logged_record& found) const;
  void adopt(const position& base, index_t end);

  std::string name_;
  position base_;                      // before the first of records_
  std::deque<logged_record> records_;  // without gaps
  index_t acknowledged_;               // base_.index <= acknowledged_ <= last().index
  index_t compactable_;                // the highest base that a recovered log may have
};

/// Checks one direction of a connection: the delivered frames are a prefix of the sent frames, in order, unchanged and
/// without duplicates. Stores only the frames in flight.
class delivered_prefix {
 public:
  /// @param name   begins every message.
  /// @param first  the number of the first frame.
  explicit delivered_prefix(std::string name = "connection", std::uint64_t first = 1);

  /// Frame `number` was given to the connection.
  violation sent(std::uint64_t number, std::uint64_t hash);

  /// Frame `number` came out at the other end.
  violation delivered(std::uint64_t number, std::uint64_t hash);

  /// Checks that every frame has arrived. Call it after a graceful close, or when enough time has passed.
  [[nodiscard]] violation all_delivered() const;

 private:
  [[nodiscard]] violation broken(const std::string& what) const { return name_ + ": " + what; }

  std::string name_;
  std::uint64_t next_sent_;
  std::uint64_t next_delivered_;
  std::deque<std::uint64_t> in_flight_;  // hashes of the frames [next_delivered_, next_sent_)
};

}  // namespace lockstep::sim::check

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/check/detail/prefix_impl.hpp"
#endif
