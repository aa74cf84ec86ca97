// waiting_table: the calls that wait for the answer to a submission, indexed by message, by deadline and by age. Pure.
// Adding or removing a deadline takes O(log n); everything else takes constant time.
#pragma once

#include "lockstep/sequencer/entry.hpp"

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <utility>
#include <vector>

namespace lockstep::sequencer::detail {

/// The base class of a waiter. It is part of the waiting coroutine's frame and never moves.
template <class Waiting, class Time>
struct waiting_place {
  sender_id sender = 0;
  std::uint64_t n = 0;
  Time deadline{};

  Waiting* older = nullptr;             // among all waiters
  Waiting* newer = nullptr;             // among all waiters
  Waiting* previous = nullptr;          // in its bucket, newer ones first
  Waiting* next = nullptr;              // in its bucket
  std::size_t in_deadlines = SIZE_MAX;  // its index in the heap; SIZE_MAX: none
};

/// Thread safety: none. It allocates only when it has more waiters than ever before.
template <class Waiting>
class waiting_table {
 public:
  void add(Waiting& added) {
    if (size_ >= buckets_.size()) grow();
    added.older = newest_;
    (newest_ ? newest_->newer : oldest_) = &added;
    newest_ = &added;
    ++size_;
    put_in_bucket(added);
    deadlines_.push_back(&added);
    rise(deadlines_.size() - 1);
  }

  void remove(Waiting& gone) noexcept {
    (gone.older ? gone.older->newer : oldest_) = gone.newer;
    (gone.newer ? gone.newer->older : newest_) = gone.older;
    (gone.previous ? gone.previous->next : bucket(gone.sender, gone.n)) = gone.next;
    if (gone.next) gone.next->previous = gone.previous;
    --size_;
    forget_deadline(gone);
  }

  [[nodiscard]] std::size_t size() const noexcept { return size_; }
  /// The other waiters follow by its `newer`.
  [[nodiscard]] Waiting* oldest() const noexcept { return oldest_; }
  /// The bucket that holds all waiters for this message, and perhaps others. It is linked by `next`, newest first.
  [[nodiscard]] Waiting* some_of(sender_id sender, std::uint64_t n) noexcept {
    return size_ == 0 ? nullptr : bucket(sender, n);
  }

  /// The waiter with the earliest deadline; null if none has one.
  [[nodiscard]] Waiting* earliest() const noexcept { return deadlines_.empty() ? nullptr : deadlines_.front(); }
  /// Drops the deadline. The waiter stays in the table.
  void forget_deadline(Waiting& of) noexcept {
    const std::size_t at = std::exchange(of.in_deadlines, none);
    if (at == none) return;
    Waiting* const last = deadlines_.back();
    deadlines_.pop_back();
    if (last == &of) return;
    set(at, last);
    rise(at);
    sink(last->in_deadlines);
  }

 private:
  static constexpr std::size_t none = SIZE_MAX;

  [[nodiscard]] Waiting*& bucket(sender_id sender, std::uint64_t n) noexcept {
    const std::uint64_t mixed = (sender * 31 + n) * 0x9e3779b97f4a7c15;
    return buckets_[(mixed >> 32) & (buckets_.size() - 1)];
  }
  void put_in_bucket(Waiting& added) noexcept {
    Waiting*& first = bucket(added.sender, added.n);
    added.previous = nullptr;
    added.next = first;
    if (first) first->previous = &added;
    first = &added;
  }
  void grow() {
    const std::size_t size = std::max<std::size_t>(64, 2 * buckets_.size());
    deadlines_.reserve(size);
    buckets_.assign(size, nullptr);
    for (Waiting* each = oldest_; each; each = each->newer) put_in_bucket(*each);
  }

  // deadlines_ is a binary heap.
  void set(std::size_t at, Waiting* to) noexcept {
    deadlines_[at] = to;
    to->in_deadlines = at;
  }
  void rise(std::size_t at) noexcept {
    Waiting* const rising = deadlines_[at];
    for (; at != 0 && rising->deadline < deadlines_[(at - 1) / 2]->deadline; at = (at - 1) / 2) {
      set(at, deadlines_[(at - 1) / 2]);
    }
    set(at, rising);
  }
  void sink(std::size_t at) noexcept {
    Waiting* const sinking = deadlines_[at];
    for (std::size_t child = 2 * at + 1; child < deadlines_.size(); child = 2 * at + 1) {
      const bool second =
          child + 1 < deadlines_.size() && deadlines_[child + 1]->deadline < deadlines_[child]->deadline;
      child += second ? 1 : 0;
      if (!(deadlines_[child]->deadline < sinking->deadline)) break;
      set(at, deadlines_[child]);
      at = child;
    }
    set(at, sinking);
  }

  std::vector<Waiting*> buckets_;  // a power of two
  std::vector<Waiting*> deadlines_;
  Waiting* oldest_ = nullptr;
  Waiting* newest_ = nullptr;
  std::size_t size_ = 0;
};

}  // namespace lockstep::sequencer::detail
