// disk_reserve: keeps room on one disk for elections and for the next snapshot, which is the only way to free it.
//
// A node's *slack* is its free space, less the last snapshot and the log after it: the next snapshot may be that large.
// So a command costs twice its size. As the slack nears a *margin*, the node takes snapshots early, and then drops old
// records. Commands wait for that. If it does not help, they are refused.
//
// The library cannot tell which commands delete data, so a part of the margin goes to small ones.
#pragma once

#include "lockstep/base/detail/wire_texts.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/state/detail/room_rule.hpp"

#include <algorithm>
#include <optional>

namespace lockstep::detail {

inline constexpr const char* no_room_text = wire_text::no_room;

/// Whether an option of this size means "never" or "all". Even a full disk then drops no record.
constexpr bool is_endless(std::uint64_t bytes) noexcept { return bytes >= std::uint64_t{1} << 60; }

/// Ends the active segment. @return the record that a snapshot must cover to replace whole segments.
template <environment Env>
awaitable<index_t> seal_log(basic_append_log<Env>& log) {
  co_await log.sync();
  co_await log.begin_segment();
  const index_t boundary = log.active_base().index;
  co_return boundary > log.base().index ? boundary : log.last().index;
}

/// The base of raft::detail::node_space and of room_keeper, which free the disk. room_rule.hpp judges commands.
template <environment Env>
class disk_reserve {
 public:
  /// Whether the largest command would reach the margin, or the log is about to.
  [[nodiscard]] bool is_short() const noexcept { return is_short_; }
  /// Whether a snapshot alone would not end the shortage, so that the records behind it must go.
  [[nodiscard]] bool must_drop_log() const noexcept { return is_short_ && (is_tight_ || has_failed_); }
  /// Whether this node's disk makes it refuse commands, or would if it led.
  [[nodiscard]] bool is_full() const { return is_short_ && spare_after(wanted_) < 0 && !can_make_room(); }

  /// @param bytes  of the state in it.
  void on_snapshot(index_t index, std::uint64_t bytes) noexcept {
    snapshot_index_ = index;
    snapshot_bytes_ = static_cast<std::int64_t>(bytes);
  }
  /// @throws system_error: no_space_on_device, before a snapshot takes the last bytes from the log.
  void before_snapshot_write(std::size_t bytes) {
    const auto more = static_cast<std::int64_t>(bytes);
    if (is_short_ && free_ - appended_ - more < for_elections()) {
      throw system_error(generic_error(std::errc::no_space_on_device), "cannot take a snapshot");
    }
    written_ += more;
    free_ -= more;
  }
  void after_snapshot_writes() noexcept { written_ = 0; }

  [[nodiscard]] bool must_make_room() const {
    return is_short_ && can_make_room() && headroom_ >= spare_after(wanted_);
  }
  void on_room_made(bool has_succeeded, duration took) {
    has_failed_ = !has_succeeded;
    tried_at_ = env_.now();
    try_took_ = took;
  }
  /// More small commands may pass.
  void renew_allowance() noexcept { allowance_.reset(); }

 protected:
  using verdict = replicated::detail::room_verdict;

  static constexpr duration period = std::chrono::milliseconds(250);
  static constexpr std::int64_t small_bytes = 1024;

  disk_reserve(Env& env, bool compacts) : env_(env), may_compact_(compacts) {}

  [[nodiscard]] bool may_compact() const noexcept { return may_compact_; }
  void measure_disk(basic_append_log<Env>& log);
  [[nodiscard]] bool is_stale(time_point now) const { return now >= measured_at_ + period; }
  /// @return whether to measure again, because other groups may fill the same disk.
  [[nodiscard]] bool count_appended(std::uint64_t bytes) {
    appended_ += static_cast<std::int64_t>(bytes);
    return appended_ > slack_ / 256;
  }

  [[nodiscard]] std::int64_t margin() const { return std::max(least_margin_, snapshot_bytes_ / 8); }
  [[nodiscard]] std::int64_t spare_after(std::int64_t bytes) const {
    return slack_ - 2 * (appended_ + bytes) - margin();
  }
  [[nodiscard]] bool can_make_room() const { return may_compact_ && !has_failed_ && log_bytes_ >= margin() / 8; }
  [[nodiscard]] std::int64_t possible_slack() const { return slack_ + freeable(); }
  [[nodiscard]] replicated::detail::disk_room own_disk() const { return {spare_after(0), freeable(), 0, margin()}; }
  /// Only a snapshot shows whether the commands since the last one have deleted data.
  [[nodiscard]] bool should_try_snapshot_at(index_t last) const {
    if (!is_short_ || !may_compact_ || last <= snapshot_index_) return false;
    const bool is_urgent = spare_after(wanted_) < margin() && !has_failed_;
    return measured_at_ - tried_at_ >= (is_urgent ? 1 : 5) * (std::chrono::seconds(1) + 10 * try_took_);
  }

  /// A command does not fit.
  void want(std::int64_t bytes) {
    if (bytes < wanted_) return;
    wanted_ = bytes;
    wanted_until_ = env_.now() + std::chrono::seconds(10);
  }
  [[nodiscard]] std::int64_t free_for_records() const { return free_ - appended_ - for_elections(); }
  [[nodiscard]] bool has_allowance() const noexcept { return allowance_.has_value(); }
  /// Lets a small command pass that does not fit. @param sharers  how many members do that.
  [[nodiscard]] bool spend_allowance(std::int64_t bytes, std::int64_t left, std::int64_t sharers = 1) {
    // Each allowance is a share of what remains, so there is always room for another.
    if (!allowance_) allowance_ = std::max(std::min(slack_, margin()), std::min(left, margin()) / 8) / 4 / sharers;
    if (bytes > std::min({small_bytes, *allowance_, left})) return false;
    *allowance_ -= bytes;
    return true;
  }

 private:
  static constexpr std::int64_t unlimited = std::int64_t{1} << 60;

  [[nodiscard]] std::int64_t freeable() const { return can_make_room() ? log_bytes_ : 0; }
  [[nodiscard]] std::int64_t for_elections() const { return least_margin_ / 16; }
  void read_disk(const basic_append_log<Env>& log);

  Env& env_;
  const bool may_compact_;
  index_t snapshot_index_ = 0;
  std::int64_t snapshot_bytes_ = 0;
  std::int64_t written_ = 0;  // of the snapshot that is being taken

  time_point measured_at_ = time_point::min();
  std::int64_t least_margin_ = 2 << 20;
  std::int64_t free_ = unlimited;
  std::int64_t slack_ = unlimited;
  std::int64_t log_bytes_ = 0;
  std::int64_t headroom_ = 0;  // for the commands that arrive while room is being made
  std::int64_t appended_ = 0;  // since then
  bool is_short_ = false;
  bool is_tight_ = false;

  bool has_failed_ = false;  // to make room, at the last attempt
  time_point tried_at_{};
  duration try_took_{};
  std::int64_t wanted_ = 0;  // the largest command that has not fitted lately
  time_point wanted_until_{};
  std::optional<std::int64_t> allowance_;  // what is left for small commands; empty: not granted yet
};

template <environment Env>
void disk_reserve<Env>::read_disk(const basic_append_log<Env>& log) {
  std::optional<std::uint64_t> found;
  if constexpr (requires { env_.free_space(log.directory()); }) found = env_.free_space(log.directory());
  free_ = static_cast<std::int64_t>(std::min<std::uint64_t>(found.value_or(unlimited), unlimited));
  // Without compaction, a truncation or a recovery still copies the last segment.
  const auto recent = static_cast<std::int64_t>(log.bytes_from(may_compact_ ? snapshot_index_ + 1 : log.last().index));
  slack_ = free_ - std::max<std::int64_t>(snapshot_bytes_ + recent - written_, 0);
  log_bytes_ = may_compact_ ? static_cast<std::int64_t>(log.bytes_from(0)) : 0;
  appended_ = 0;
  least_margin_ =
      static_cast<std::int64_t>(std::clamp<std::uint64_t>(log.options().segment_bytes / 2, 128 << 10, 2 << 20));
  const auto largest = static_cast<std::int64_t>(log.options().max_payload_bytes);
  const std::int64_t for_one_command = 2 * std::max(largest, wanted_) + margin() / 2;
  headroom_ = std::min(log_bytes_, recent + 8 * margin());
  is_short_ = spare_after(0) < std::max(for_one_command, headroom_);
  is_tight_ = spare_after(0) < std::max(for_one_command, 16 * margin() - recent);
}

template <environment Env>
void disk_reserve<Env>::measure_disk(basic_append_log<Env>& log) {
  measured_at_ = env_.now();
  const bool was_short = is_short_;
  read_disk(log);
  if (is_short_ && !was_short) {
    log.save_space(true);
    read_disk(log);
    tried_at_ = measured_at_;
  }
  log.save_space(is_short_);
  if (!is_short_) has_failed_ = false;
  if (measured_at_ >= wanted_until_) wanted_ = 0;
}

}  // namespace lockstep::detail
