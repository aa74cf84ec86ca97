// How a Raft node makes its checkpoints, and what it does about a difference. divergence.hpp has the rules.
#pragma once

#include "lockstep/raft/detail/node/applier.hpp"

namespace lockstep::raft::detail {

template <environment Env>
class node_applier<Env>::holding final : public state_hold {
 public:
  enum class purpose : bool { snapshot, hash };

  holding(node_applier& of, purpose why) : of_(of), node_(of.node_), pace_(node_.env()), purpose_(why) {}

  awaitable<void> write_state(snapshot_sink& to) {
    to.offered_hold = this;
    std::exception_ptr failure;
    try {
      if (purpose_ == purpose::hash) {
        co_await of_.machine_->digest(to);
      } else {
        co_await of_.machine_->snapshot(to);
      }
    } catch (...) {
      failure = std::current_exception();
    }
    to.offered_hold = nullptr;
    if (of_.is_held_) (void)end();
    if (failure) std::rethrow_exception(failure);
  }

  void begin() override {
    of_.is_held_ = true;
    began_ = node_.env().now();
  }
  awaitable<void> between_pieces() override {
    constexpr std::size_t pieces_of_small_state = 8;
    if (++pieces_ == pieces_of_small_state && purpose_ == purpose::hash) return let_leader_go_first();
    return pace_.yield();
  }
  std::chrono::nanoseconds end() override {
    of_.is_held_ = false;
    node_.notify_changed();
    return node_.env().now() - began_;
  }

 private:
  // All members hash at the same record, and may share processors. Writers wait only for the leader.
  awaitable<void> let_leader_go_first() {
    const time_point from = node_.env().now();
    const time_point until = from + std::chrono::milliseconds(20);
    while (!node_.leads() && of_.reads_.empty() && !node_.expired(until)) (void)co_await node_.wait_for_change(until);
    began_ += node_.env().now() - from;
  }

  node_applier& of_;
  node_context<Env>& node_;
  lockstep::detail::stream_pace<Env> pace_;
  const purpose purpose_;
  time_point began_{};
  std::size_t pieces_ = 0;
};

template <environment Env>
awaitable<void> node_applier<Env>::save(snapshot_sink& to) {
  holding hold(*this, holding::purpose::snapshot);
  co_await hold.write_state(to);
}

// May hold the applier: see is_held_.
template <environment Env>
void node_applier<Env>::make_checkpoint() {
  if (!node_.compares()) return;
  const std::uint64_t serial = node_.checks().serial();
  node_.checks().make_checkpoint(applied_.index, machine_->format());
  if (node_.checks().serial() != serial) node_.notify_changed();
  const std::pair attempt(applied_.index, bytes_to_hash());
  if (attempt.second == 0 || attempt <= hashed_ || !machine_lock_.empty()) return;
  hashed_ = attempt;
  is_held_ = true;
  node_.driver().spawn(hash_state(gate::holder(machine_lock_), attempt.second));
}

// The size at which hashing the state is given up; 0: it is not begun.
template <environment Env>
std::uint64_t node_applier<Env>::bytes_to_hash() const {
  if (node_.checks().is_outdated(node_.clock().last_ns())) return 0;
  if (node_.checks().is_asked()) return ~std::uint64_t{0};
  const std::uint64_t most = node_.options().checks.max_state_bytes;
  return state_bytes_ <= most && node_.options().snapshot_after_bytes != 0 ? most : 0;
}

template <environment Env>
void node_applier<Env>::check_while_idle() {
  if (idle_at_ != time_point::max() && node_.env().now() >= idle_at_) {
    idle_at_ = time_point::max();
    if (is_on_disk_ && is_usable() && committed_ != applied_.index) commit();
  }
  const bool is_due = idle_at_ == time_point::max() || node_.checks().is_expected_at(applied_.index);
  if (is_due && (has_state_ || node_.checks().is_asked()) && is_usable() && !is_held_) make_checkpoint();
  if (node_.checks().must_judge()) judge();
}

template <environment Env>
void node_applier<Env>::ask_for_states() {
  node_.checks().ask_for_states(node_.clock().last_ns());
  if (applied_.index >= node_.log().last().index) idle_at_ = time_point::max();
  node_.notify_changed();
}

template <environment Env>
awaitable<void> node_applier<Env>::compare_if_idle() {
  const index_t at = applied_.index;
  if (!node_.compares() || !has_state_ || at != node_.log().last().index) co_return;
  idle_at_ = node_.env().now();
  node_.notify_changed();
  // The others need as long for their hashes as this node does. After that, a missing report is silence.
  const duration patience = node_.options().core.election_timeout / 2;
  time_point until = node_.deadline_after(patience);
  while (applied_.index == at && !node_.checks().is_judged_at(at) && !node_.expired(until)) {
    const bool is_hashing = !machine_lock_.empty();
    (void)co_await node_.wait_for_change(until);
    if (is_hashing) until = node_.deadline_after(patience);
  }
}

template <environment Env>
awaitable<void> node_applier<Env>::hash_state(gate::holder locked, std::uint64_t most_bytes) {
  const gate::holder inside(std::move(locked));
  const index_t at = applied_.index;
  lockstep::detail::hashing_sink<Env> sink(node_.env(), most_bytes);
  holding hold(*this, holding::purpose::hash);
  is_held_ = false;
  node_.notify_changed();
  try {
    co_await hold.write_state(sink);
    node_.checks().add_state(at, sink.hash.result());
    state_bytes_ = sink.count;
  } catch (...) {  // the results are still compared
    state_bytes_ = std::max(state_bytes_, sink.count);
  }
  node_.notify_changed();
}

template <environment Env>
void node_applier<Env>::judge() {
  const divergence& found = node_.checks().judge(node_.core().members());
  const bool is_strict = node_.options().checks.stops_without_majority.value_or(simulated_environment<Env>);
  if (found.is == divergence::whose::this_node) node_.markers().set_at_once(marker::diverged, found.text);
  if (found.is == divergence::whose::this_node || (is_strict && found.is == divergence::whose::undecided)) {
    throw state_diverged(found.text);
  }
  node_.notify_changed();
}

}  // namespace lockstep::raft::detail
