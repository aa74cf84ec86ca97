// How a Raft node makes its checkpoints, and what it does about a difference. divergence.hpp has the rules.
#pragma once

#include "lockstep/raft/detail/node/applier.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

namespace lockstep::raft::detail {

template <environment Env>
class node_applier<Env>::hashing_sink final : public snapshot_sink {
 public:
  explicit hashing_sink(std::uint64_t most_bytes) : most_bytes_(most_bytes) {}

  awaitable<void> write(bytes_view bytes) override {
    constexpr std::uint64_t bytes_per_turn = 64 << 10;
    count += bytes.size();
    if (count > most_bytes_) throw system_error(errc::record_too_large);
    hash.add(bytes);
    if (count - yielded_at_ < bytes_per_turn) co_return;
    yielded_at_ = count;
    const auto executor = co_await this_coro::executor;
    co_await asio::post(executor, use_awaitable);
  }

  xxh3_stream hash;
  std::uint64_t count = 0;

 private:
  const std::uint64_t most_bytes_;
  std::uint64_t yielded_at_ = 0;
};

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
  const time_point until = node_.deadline_after(std::chrono::milliseconds(200));
  while (applied_.index == at && !node_.checks().is_judged_at(at) && !node_.expired(until)) {
    (void)co_await node_.wait_for_change(until);
  }
}

template <environment Env>
awaitable<void> node_applier<Env>::hash_state(gate::holder locked, std::uint64_t most_bytes) {
  const gate::holder inside(std::move(locked));
  const index_t at = applied_.index;
  hashing_sink sink(most_bytes);
  is_held_ = false;
  node_.notify_changed();
  try {
    co_await machine_->digest(sink);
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
