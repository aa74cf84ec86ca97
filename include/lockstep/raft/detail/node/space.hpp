// node_space: keeps a disk_reserve on the disks of a Raft group. node_snapshots::make_room() frees a disk, and the
// leader holds commands back, refuses them, or hands over.
#pragma once

#include "lockstep/raft/detail/node/laggards.hpp"
#include "lockstep/state/detail/disk_reserve.hpp"
#include "lockstep/state/detail/member_report.hpp"

#include <algorithm>
#include <optional>
#include <vector>

namespace lockstep::raft::detail {

using lockstep::detail::no_room_text;

inline bool keeps_whole_log(const node_options& by) {
  using lockstep::detail::is_endless;
  return by.snapshot_after_bytes == 0 || is_endless(by.snapshot_after_bytes) || is_endless(by.keep_log_bytes);
}

/// Upkeep is what opens, keeps and ends sessions, and a leader's own records.
enum class record_use : bool { command, upkeep };

template <environment Env>
class node_space : public lockstep::detail::disk_reserve<Env> {
  using reserve = lockstep::detail::disk_reserve<Env>;

 public:
  node_space(node_context<Env>& context, hearing_test hears)
      : reserve(context.env(), !keeps_whole_log(context.options())), node_(context), hears_(std::move(hears)) {}

  // --- measuring

  /// Cheap enough for each step.
  void refresh(time_point now) {
    if (this->is_stale(now)) measure();
  }
  void measure();
  void on_appended(std::uint64_t bytes) {
    if (this->count_appended(bytes)) measure();
  }
  using reserve::is_full, reserve::is_short, reserve::must_make_room;
  [[nodiscard]] bool should_try_snapshot() const {
    return is_short() && this->should_try_snapshot_at(node_.log().last().index);
  }

  // --- the leader's commands, by the size of their records

  [[nodiscard]] bool fits(std::size_t bytes) const {
    return (!is_short() && !node_.facts().is_another_short()) ||
           judge(static_cast<std::int64_t>(bytes)) == verdict::fits;
  }
  /// Waits while room is being made, or while this node hands over to a member that has some.
  awaitable<void> wait_for_room(std::size_t bytes, record_use use, time_point until);
  /// Call it just before the append. @return no error; no_space_on_device; overloaded: it would have to wait longer.
  [[nodiscard]] error_code admit(std::size_t bytes, record_use use);

 private:
  using verdict = typename reserve::verdict;
  using reserve::margin, reserve::period, reserve::spare_after;

  [[nodiscard]] disk_room reported_room() const;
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
  bool is_watching_ = false;
  std::size_t hand_overs_ = 0;  // attempts since this leader is full
  std::optional<time_point> hand_over_at_;
};

// --- measuring

template <environment Env>
void node_space<Env>::measure() {
  if (node_.stopped()) return;
  this->measure_disk(node_.log());
  if (this->has_allowance() && node_.leads() && fits(reserve::small_bytes)) this->renew_allowance();
  if (node_.facts().set_room(reported_room())) node_.notify_changed();
  if (is_short() && !std::exchange(is_watching_, true)) node_.driver().spawn(watch());
}

template <environment Env>
disk_room node_space<Env>::reported_room() const {
  if (!is_short()) return room_at_level(ample_room_level, false, margin());
  const std::int64_t level = std::clamp<std::int64_t>(this->possible_slack() / (margin() / 2), 0, ample_room_level);
  const bool is_making_more = must_make_room() && spare_after(0) < margin() && !node_.is_stalled();
  return room_at_level(static_cast<int>(level), is_making_more, margin());
}

// No step tells an idle node that there is room again.
template <environment Env>
awaitable<void> node_space<Env>::watch() {
  while (is_short() && !node_.stopped()) {
    const time_point until = node_.deadline_after(period);
    while (!node_.expired(until)) (void)co_await node_.wait_for_change(until);
    measure();
    hand_over_if_full();
    node_.notify_changed();
  }
  is_watching_ = false;
}

// --- the leader's commands

template <environment Env>
auto node_space<Env>::judge(std::int64_t bytes) const -> verdict {
  if (!node_.leads()) return verdict::fits;  // the core refuses it
  const room_need need{bytes};
  group_disks disks{node_.id(), this->own_disk(), is_short(), {}, {}};
  constexpr std::size_t most_attempts = 3;
  if (judge_disk(disks.own, need) == verdict::full && hand_overs_ < most_attempts && !successors().empty())
    return verdict::later;
  node_.core().members().voters.for_each([&](node_id id) {
    if (id != node_.id() && hears_(id)) disks.others.emplace(id, node_.facts().room_of(id));
  });
  disks.suffice = [this](const id_set& some) { return is_quorum([&some](node_id id) { return some.contains(id); }); };
  return judge_room(disks, need);
}

template <environment Env>
awaitable<void> node_space<Env>::wait_for_room(std::size_t bytes, record_use use, time_point until) {
  const auto size = static_cast<std::int64_t>(bytes);
  if (use == record_use::upkeep && admit(bytes, use) != errc::overloaded) co_return;
  node_.notify_changed();
  for (;;) {
    this->want(size);
    if (node_.expired(until) || judge(size) != verdict::later) co_return;
    (void)co_await node_.wait_for_change(until);
  }
}

template <environment Env>
error_code node_space<Env>::admit(std::size_t bytes, record_use use) {
  if (node_.stopped() || fits(bytes)) return {};
  const auto size = static_cast<std::int64_t>(bytes);
  const std::int64_t left = this->free_for_records() + static_cast<std::int64_t>(node_.log().reserved_bytes());
  if (use == record_use::upkeep && size <= left) return {};
  if (judge(size) == verdict::later) return errc::overloaded;
  if (!this->spend_allowance(size, left)) return generic_error(std::errc::no_space_on_device);
  return {};
}

// --- handing over

// Empty unless a quorum has clearly more room. Equal disks fill together, and an election would not help.
template <environment Env>
std::vector<node_id> node_space<Env>::successors() const {
  const int own_level = level_of(reported_room());
  const int least = std::min(std::max(own_level, 1) + 3, ample_room_level);
  const auto has_more = [&](node_id id) {
    return id != node_.id() && hears_(id) && level_of(node_.facts().room_of(id)) >= least;
  };
  std::vector<node_id> able;
  if (own_level == ample_room_level || !is_quorum(has_more)) return able;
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
