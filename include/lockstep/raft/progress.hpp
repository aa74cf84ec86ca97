// A Raft leader's flow control for each follower.
#pragma once

#include "lockstep/base/ids.hpp"

#include <algorithm>
#include <cassert>
#include <concepts>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <vector>

namespace lockstep::raft {

/// How much a leader may send to one follower before it needs an acknowledgement.
struct inflights_limits {
  std::size_t messages = 256;                                       ///< at least 1
  std::uint64_t bytes = std::numeric_limits<std::uint64_t>::max();  ///< the last message may overshoot this limit
};

/// The unacknowledged messages, oldest first. The ring grows on demand up to its limit, and never frees memory.
class inflights {
 public:
  /// Starts empty, and allocates nothing yet.
  explicit inflights(inflights_limits limits) noexcept : limits_(limits) { assert(limits.messages > 0); }

  /// Whether either limit is reached, so that no message may be added.
  [[nodiscard]] bool full() const noexcept { return count_ >= limits_.messages || bytes_ >= limits_.bytes; }
  /// The number of unacknowledged messages.
  [[nodiscard]] std::size_t messages() const noexcept { return count_; }
  /// The total size of the unacknowledged messages.
  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }

  /// Records a sent message of size `bytes` that ends at `last`. Requires !full(), and that `last` increases.
  void add(index_t last, std::uint64_t bytes) {
    assert(!full());
    assert(count_ == 0 || last > at(count_ - 1).last);
    if (count_ == ring_.size()) grow();
    at(count_++) = {last, bytes};
    bytes_ += bytes;
  }

  /// Removes the messages that end at or before `acked`.
  void release(index_t acked) noexcept {
    while (count_ != 0 && at(0).last <= acked) {
      bytes_ -= at(0).bytes;
      first_ = (first_ + 1) % ring_.size();
      --count_;
    }
  }

  /// Forgets all messages, as when they are presumed lost.
  void clear() noexcept {
    count_ = 0;
    bytes_ = 0;
  }

 private:
  struct message {
    index_t last = 0;
    std::uint64_t bytes = 0;
  };

  message& at(std::size_t i) noexcept { return ring_[(first_ + i) % ring_.size()]; }

  void grow() {
    std::rotate(ring_.begin(), ring_.begin() + static_cast<std::ptrdiff_t>(first_), ring_.end());
    first_ = 0;
    constexpr std::size_t at_first = 8;
    ring_.resize(std::min(std::max(at_first, 2 * ring_.size()), limits_.messages));
  }

  inflights_limits limits_;
  std::vector<message> ring_;
  std::size_t first_ = 0;
  std::size_t count_ = 0;
  std::uint64_t bytes_ = 0;  // sum over the messages
};

/// A leader's view of one follower, which decides what the leader may send next.
///
/// @code{.unparsed}
///   probe       The end of the follower's log is unknown. The leader sends one message at a time, until an ack.
///   replicate   The leader pipelines as many messages as the window holds, until a nack.
///   snapshot    The follower needs compacted records. The leader sends only a snapshot, until its ack.
/// @endcode
///
/// Flow control follows Ongaro, "Consensus: Bridging Theory and Practice", section 10.2.1. After a nack both sides skip
/// whole epochs, as in section 5.3 of the Raft paper.
class progress {
 public:
  /// The three states in the description of this class.
  enum class state_t : std::uint8_t { probe, replicate, snapshot };

  /// Starts by probing at `next`, which must be at least 1.
  explicit progress(index_t next, inflights_limits limits = {}, bool is_learner = false) noexcept
      : learner(is_learner), next_(next), inflights_(limits) {
    assert(next > 0);
  }

  /// Whether the follower has no vote. The leader updates this from the configuration.
  bool learner;

  /// Whether the leader probes, pipelines records, or sends a snapshot.
  [[nodiscard]] state_t state() const noexcept { return state_; }

  /// The last index at which the follower is known to match the leader. Only on_loss() lowers it.
  [[nodiscard]] index_t match() const noexcept { return match_; }

  /// The first index of the next message; greater than match().
  [[nodiscard]] index_t next() const noexcept { return next_; }

  /// In state snapshot: the index of the snapshot that the follower is being sent. 0 otherwise.
  [[nodiscard]] index_t pending_snapshot() const noexcept { return pending_snapshot_; }

  /// Empty unless in state replicate.
  [[nodiscard]] const inflights& in_flight() const noexcept { return inflights_; }

  /// Whether records must wait. An empty message is still allowed, and should be sent periodically: its nack reveals
  /// that a whole window was lost.
  [[nodiscard]] bool is_paused() const noexcept {
    switch (state_) {
      case state_t::probe: return probe_sent_;
      case state_t::replicate: return inflights_.full();
      case state_t::snapshot: return true;
    }
    return true;
  }

  /// Records a sent message of size `bytes` with the records [next(), last]. For an empty message, `last` is next() -
  /// 1. Only empty messages may be sent while paused.
  void on_sent(index_t last, std::uint64_t bytes) {
    assert(last + 1 >= next_);
    const bool empty = last + 1 == next_;
    assert(empty || !is_paused());
    if (state_ == state_t::probe) probe_sent_ = true;
    if (state_ != state_t::replicate || empty) return;
    inflights_.add(last, bytes);
    next_ = last + 1;
  }

  /// Handles an ack up to `index`. Replication starts if the ack is not stale (in state probe) or covers the snapshot
  /// (in state snapshot).
  /// @return whether match() advanced, so that more may be committed.
  bool on_ack(index_t index) noexcept;

  /// Handles a nack.
  /// @param rejected  the index before the message's first record. The follower lacks it, or has it in another epoch.
  /// @param hint  the greatest index at which the logs may match, see last_possible_match().
  /// @return true if the leader should resend from next(); false if the nack is stale and was ignored.
  bool on_reject(index_t rejected, index_t hint) noexcept;

  /// Handles a follower whose disk has lost acknowledged records. Everything after `hint` may be missing.
  void on_loss(index_t hint) noexcept {
    if (state_ == state_t::snapshot) return;
    match_ = std::min(match_, hint);
    enter(state_t::probe, match_ + 1);
  }

  /// Handles a heartbeat response, which repeats the ack up to `index` in case that was lost. A pending probe may be
  /// lost too, so another one is allowed.
  /// @return whether match() advanced.
  bool on_heartbeat(index_t index) noexcept;

  /// Assumes that the messages in flight are lost, and probes after match() or after the pending snapshot. A running
  /// probe keeps its position.
  void become_probe() noexcept {
    const index_t known = std::max(match_, pending_snapshot_);
    enter(state_t::probe, state_ == state_t::probe ? next_ : known + 1);
  }

  /// Starts to pipeline the records after match(), with an empty window.
  void become_replicate() noexcept { enter(state_t::replicate, match_ + 1); }

  /// Records that the follower is being sent a snapshot of the records up to `index`.
  void become_snapshot(index_t index) noexcept {
    enter(state_t::snapshot, std::max(match_, index) + 1);
    pending_snapshot_ = index;
  }

  /// Returns to probing after a failed snapshot transfer.
  void abort_snapshot() noexcept {
    if (state_ == state_t::snapshot) enter(state_t::probe, match_ + 1);
  }

 private:
  void enter(state_t state, index_t next) noexcept {
    state_ = state;
    next_ = next;
    probe_sent_ = false;
    pending_snapshot_ = 0;
    inflights_.clear();
  }

  state_t state_ = state_t::probe;
  bool probe_sent_ = false;  // in state probe: a probe waits for its answer
  index_t match_ = 0;
  index_t next_;
  index_t pending_snapshot_ = 0;
  inflights inflights_;
};

/// Returns the greatest index in [base, last] whose epoch is at most `epoch`. Returns `base` if there is none, and
/// `last` if that is below `base`.
///
/// A local record of a later epoch cannot match the other log, so a nack skips whole epochs. The follower calls this
/// with the epoch of the rejected position, and sends the result with its own epoch there. The leader calls it with
/// that answer to get the hint for on_reject().
/// @param base      the index before the first local record.
/// @param last      at most the last local index.
/// @param epoch     the other log's epoch.
/// @param epoch_at  returns the local epoch at an index in (base, last]; called O(log(last - base)) times.
template <std::invocable<index_t> EpochAt>
[[nodiscard]] index_t last_possible_match(index_t base, index_t last, epoch_t epoch, EpochAt&& epoch_at) {
  if (last <= base) return last;
  index_t not_above = base;  // epochs never decrease along a log, so the result is in [not_above, above)
  index_t above = last + 1;
  while (above - not_above > 1) {
    const index_t middle = not_above + (above - not_above) / 2;
    (epoch_at(middle) <= epoch ? not_above : above) = middle;
  }
  return not_above;
}

// --- implementation

inline bool progress::on_ack(index_t index) noexcept {
  if (index < match_) return false;
  const bool advanced = index > match_;
  match_ = index;
  next_ = std::max(next_, match_ + 1);
  switch (state_) {
    case state_t::probe: become_replicate(); break;
    case state_t::replicate: inflights_.release(match_); break;
    case state_t::snapshot:
      if (match_ >= pending_snapshot_) become_replicate();
      break;
  }
  return advanced;
}

inline bool progress::on_heartbeat(index_t index) noexcept {
  probe_sent_ = false;
  if (state_ != state_t::probe) return on_ack(index);
  // The follower may have far more than it acknowledges here, so the probe continues.
  const bool advanced = index > match_;
  match_ = std::max(match_, index);
  next_ = std::max(next_, match_ + 1);
  return advanced;
}

inline bool progress::on_reject(index_t rejected, index_t hint) noexcept {
  if (rejected <= match_ || state_ == state_t::snapshot) return false;
  // Only the last probe's answer counts. In a window, any message may be the first one rejected.
  const bool sent = state_ == state_t::probe ? rejected + 1 == next_ : rejected < next_;
  if (!sent) return false;
  enter(state_t::probe, std::max(std::min(rejected - 1, hint), match_) + 1);
  return true;
}

}  // namespace lockstep::raft
