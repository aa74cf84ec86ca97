// node_space: keeps room on the disks of a Raft group for elections and for the next snapshot, which is the only way to
// free a disk.
//
// A node's *slack* is its free space, less the last snapshot and the log after it: the next snapshot may be that large.
// So a command costs twice its size. As the slack nears a *margin*, the node takes snapshots early and keeps no old
// records (node_snapshots::make_room()), and commands wait for that. If it does not help, the leader refuses them.
//
// The library cannot tell which commands delete data, so a part of the margin goes to small ones.
#pragma once

#include "lockstep/raft/detail/node/laggards.hpp"

#include <algorithm>
#include <optional>
#include <vector>

namespace lockstep::raft::detail {

inline constexpr const char* no_room_text = "No space left on device, except for a reserve: delete data, or make room";

/// Upkeep is what opens, keeps and ends sessions, and a leader's own records.
enum class record_use : bool { command, upkeep };

template <environment Env>
class node_space {
 public:
  node_space(node_context<Env>& context, hearing_test hears) : node_(context), hears_(std::move(hears)) {}

  // --- measuring

  /// Cheap enough for each step.
  void refresh(time_point now) {
    if (now >= measured_at_ + period) measure();
  }
  void measure();
  void on_appended(std::uint64_t bytes) {
    appended_ += static_cast<std::int64_t>(bytes);
    if (appended_ > slack_ / 256) measure();  // other groups may fill the same disk
  }
  /// Whether the largest command would reach the margin, or the log is about to.
  [[nodiscard]] bool is_short() const noexcept { return is_short_; }
  /// Whether this node's disk makes it refuse commands, or would if it led.
  [[nodiscard]] bool is_full() const { return is_short_ && spare_after(wanted_) < 0 && !can_make_room(); }

  // --- snapshots

  /// @param bytes  of the state in it.
  void on_snapshot(index_t index, std::uint64_t bytes) noexcept {
    snapshot_index_ = index;
    snapshot_bytes_ = static_cast<std::int64_t>(bytes);
  }
  /// @throws system_error: no_space_on_device, before a snapshot takes the last bytes from the log.
  void before_snapshot_write(std::size_t bytes);
  void after_snapshot_writes() noexcept { written_ = 0; }

  [[nodiscard]] bool must_make_room() const {
    return is_short_ && can_make_room() && log_bytes_ >= spare_after(wanted_);
  }
  /// Only a snapshot shows whether the commands since the last one have deleted data.
  [[nodiscard]] bool should_try_snapshot() const {
    if (!is_short_ || !takes_snapshots() || node_.log().last().index <= snapshot_index_) return false;
    const bool is_urgent = spare_after(wanted_) < margin() && !has_failed_;
    return measured_at_ - tried_at_ >= (is_urgent ? 1 : 5) * (std::chrono::seconds(1) + 10 * try_took_);
  }
  void on_room_made(bool has_succeeded, duration took) {
    has_failed_ = !has_succeeded;
    tried_at_ = node_.env().now();
    try_took_ = took;
  }
  /// An operator has asked for a snapshot: more small commands may pass.
  void renew_allowance() noexcept { allowance_.reset(); }

  // --- the leader's commands, by the size of their records

  [[nodiscard]] bool fits(std::size_t bytes) const {
    return (!is_short_ && !node_.checks().is_another_short()) ||
           judge(static_cast<std::int64_t>(bytes)) == verdict::fits;
  }
  /// Waits while room is being made, or while this node hands over to a member that has some.
  awaitable<void> wait_for_room(std::size_t bytes, record_use use, time_point until);
  /// Call it just before the append. @return no error; no_space_on_device; overloaded: it would have to wait longer.
  [[nodiscard]] error_code admit(std::size_t bytes, record_use use);

 private:
  enum class verdict : std::uint8_t { fits, later, never };

  static constexpr duration period = std::chrono::milliseconds(250);
  static constexpr std::int64_t unlimited = std::int64_t{1} << 60;
  static constexpr std::int64_t small_bytes = 1024;

  [[nodiscard]] std::int64_t least_margin() const {
    return static_cast<std::int64_t>(
        std::clamp<std::uint64_t>(node_.options().log.segment_bytes / 2, 128 << 10, 2 << 20));
  }
  [[nodiscard]] std::int64_t margin() const { return std::max(least_margin(), snapshot_bytes_ / 8); }
  [[nodiscard]] std::int64_t for_elections() const { return least_margin() / 16; }
  [[nodiscard]] std::int64_t spare_after(std::int64_t bytes) const {
    return slack_ - 2 * (appended_ + bytes) - margin();
  }
  [[nodiscard]] bool takes_snapshots() const { return node_.options().snapshot_after_bytes != 0; }
  [[nodiscard]] bool can_make_room() const { return takes_snapshots() && !has_failed_ && log_bytes_ >= margin() / 8; }

  void read_disk();
  [[nodiscard]] room_report own_room() const;
  [[nodiscard]] verdict judge(std::int64_t bytes) const;
  template <class Test>
  [[nodiscard]] bool is_quorum(Test counts) const {
    return node_.core().members().voters.vote([&](node_id id) { return std::optional<bool>(counts(id)); }) ==
           vote_result::won;
  }
  [[nodiscard]] std::vector<node_id> successors() const;
  awaitable<void> watch();
  void hand_over_if_full();

  node_context<Env>& node_;
  const hearing_test hears_;
  index_t snapshot_index_ = 0;
  std::int64_t snapshot_bytes_ = 0;
  std::int64_t written_ = 0;  // of the snapshot that is being taken

  time_point measured_at_ = time_point::min();
  std::int64_t free_ = unlimited;
  std::int64_t slack_ = unlimited;
  std::int64_t log_bytes_ = 0;
  std::int64_t appended_ = 0;  // since then
  bool is_short_ = false;
  bool is_watching_ = false;

  bool has_failed_ = false;  // to make room, at the last attempt
  time_point tried_at_{};
  duration try_took_{};
  std::int64_t wanted_ = 0;  // the largest command that has not fitted lately
  time_point wanted_until_{};
  std::optional<std::int64_t> allowance_;  // what is left for small commands; empty: not granted yet
  std::size_t hand_overs_ = 0;             // attempts since this leader is full
  std::optional<time_point> hand_over_at_;
};

// --- measuring

template <environment Env>
void node_space<Env>::read_disk() {
  std::optional<std::uint64_t> found;
  if constexpr (requires { node_.env().free_space(node_.options().directory); }) {
    found = node_.env().free_space(node_.options().directory);
  }
  free_ = static_cast<std::int64_t>(std::min<std::uint64_t>(found.value_or(unlimited), unlimited));
  // Without snapshots, a truncation or a recovery still copies the last segment.
  const basic_append_log<Env>& log = node_.log();
  const std::uint64_t recent = log.bytes_from(takes_snapshots() ? snapshot_index_ + 1 : log.last().index);
  slack_ = free_ - std::max<std::int64_t>(snapshot_bytes_ + static_cast<std::int64_t>(recent) - written_, 0);
  log_bytes_ = takes_snapshots() ? static_cast<std::int64_t>(log.bytes_from(0)) : 0;
  appended_ = 0;
  const auto largest = static_cast<std::int64_t>(node_.options().log.max_payload_bytes);
  is_short_ = spare_after(0) < std::max(2 * largest + margin() / 2, log_bytes_);
}

template <environment Env>
void node_space<Env>::measure() {
  if (node_.stopped()) return;
  measured_at_ = node_.env().now();
  const bool was_short = is_short_;
  read_disk();
  if (is_short_ && !was_short) {
    node_.log().save_space(true);
    read_disk();
    tried_at_ = measured_at_;
  }
  node_.log().save_space(is_short_);
  if (!is_short_) has_failed_ = false;
  if (measured_at_ >= wanted_until_) wanted_ = 0;
  if (allowance_ && node_.leads() && fits(small_bytes)) allowance_.reset();
  if (node_.checks().set_room(own_room())) node_.notify_changed();
  if (is_short_ && !std::exchange(is_watching_, true)) node_.driver().spawn(watch());
}

template <environment Env>
room_report node_space<Env>::own_room() const {
  room_report own;
  if (!is_short_) return own;
  const std::int64_t possible = slack_ + (can_make_room() ? log_bytes_ : 0);
  own.level = static_cast<int>(std::clamp<std::int64_t>(possible / (margin() / 2), 0, room_report::ample));
  own.is_making_more = must_make_room() && spare_after(0) < margin() && !node_.is_stalled();
  return own;
}

// No step tells an idle node that there is room again.
template <environment Env>
awaitable<void> node_space<Env>::watch() {
  while (is_short_ && !node_.stopped()) {
    const time_point until = node_.deadline_after(period);
    while (!node_.expired(until)) (void)co_await node_.wait_for_change(until);
    measure();
    hand_over_if_full();
    node_.notify_changed();
  }
  is_watching_ = false;
}

template <environment Env>
void node_space<Env>::before_snapshot_write(std::size_t bytes) {
  const auto more = static_cast<std::int64_t>(bytes);
  if (is_short_ && free_ - appended_ - more < for_elections()) {
    throw system_error(generic_error(std::errc::no_space_on_device), "cannot take a snapshot");
  }
  written_ += more;
  free_ -= more;
}

// --- the leader's commands

template <environment Env>
auto node_space<Env>::judge(std::int64_t bytes) const -> verdict {
  if (!node_.leads()) return verdict::fits;  // the core refuses it
  if (spare_after(bytes) < 0) {
    constexpr std::size_t most_attempts = 3;
    return can_make_room() || (hand_overs_ < most_attempts && !successors().empty()) ? verdict::later : verdict::never;
  }
  const auto room_of = [this](node_id id) { return node_.checks().room_of(id); };
  const auto is_there = [this](node_id id) { return id == node_.id() || hears_(id); };
  const auto has_room = [&](node_id id) {
    const int level = room_of(id).level;
    return is_there(id) && (level == room_report::ample || (level - 1) * (margin() / 2) >= 2 * bytes);
  };
  if (!is_quorum(is_there)) return verdict::fits;
  if (is_quorum([&](node_id id) { return has_room(id) && !room_of(id).is_making_more; }) && !is_short_)
    return verdict::fits;
  // Where all disks are short, a follower that is overrun during its snapshot could never free its own.
  bool is_one_busy = false;
  node_.core().members().voters.for_each(
      [&](node_id id) { is_one_busy = is_one_busy || (room_of(id).is_making_more && hears_(id)); });
  if (is_one_busy) return verdict::later;
  return is_quorum(has_room) ? verdict::fits : verdict::never;
}

template <environment Env>
awaitable<void> node_space<Env>::wait_for_room(std::size_t bytes, record_use use, time_point until) {
  const auto size = static_cast<std::int64_t>(bytes);
  if (use == record_use::upkeep && admit(bytes, use) != errc::overloaded) co_return;
  node_.notify_changed();
  for (;;) {
    if (size >= wanted_) {
      wanted_ = size;
      wanted_until_ = node_.deadline_after(std::chrono::seconds(10));
    }
    if (node_.expired(until) || judge(size) != verdict::later) co_return;
    (void)co_await node_.wait_for_change(until);
  }
}

template <environment Env>
error_code node_space<Env>::admit(std::size_t bytes, record_use use) {
  if (node_.stopped() || fits(bytes)) return {};
  const auto size = static_cast<std::int64_t>(bytes);
  const std::int64_t left =
      free_ - appended_ + static_cast<std::int64_t>(node_.log().reserved_bytes()) - for_elections();
  if (use == record_use::upkeep && size <= left) return {};
  if (judge(size) == verdict::later) return errc::overloaded;
  // Each allowance is a share of what remains, so there is always room for another.
  if (!allowance_) allowance_ = std::max(std::min(slack_, margin()), std::min(left, margin()) / 8) / 4;
  if (size > std::min({small_bytes, *allowance_, left})) return generic_error(std::errc::no_space_on_device);
  *allowance_ -= size;
  return {};
}

// --- handing over

// Empty unless a quorum has clearly more room. Equal disks fill together, and an election would not help.
template <environment Env>
std::vector<node_id> node_space<Env>::successors() const {
  const int least = std::min(std::max(own_room().level, 1) + 3, room_report::ample);
  const auto has_more = [&](node_id id) {
    return id != node_.id() && hears_(id) && node_.checks().room_of(id).level >= least;
  };
  std::vector<node_id> able;
  if (own_room().level == room_report::ample || !is_quorum(has_more)) return able;
  const configuration& members = node_.core().members();
  members.voters.for_each([&](node_id id) {
    if (has_more(id) && !members.witnesses.contains(id)) able.push_back(id);
  });
  return able;
}

template <environment Env>
void node_space<Env>::hand_over_if_full() {
  std::vector<node_id> able;
  if (!node_.stopped() && node_.leads() && is_full()) able = successors();
  if (able.empty()) {
    hand_overs_ = 0;
    return hand_over_at_.reset();
  }
  if (!hand_over_at_) hand_over_at_ = node_.deadline_after(period);  // the others may be about to report the same
  if (node_.env().now() < *hand_over_at_) return;
  hand_over_at_ = node_.deadline_after(2 * node_.options().core.election_timeout);
  node_.driver().post([this, to = able[hand_overs_++ % able.size()]] {
    error_code ignored;
    node_.driver().step([&]() -> const effects& { return node_.core_for_step().transfer(to, node_.now(), ignored); });
  });
}

}  // namespace lockstep::raft::detail
