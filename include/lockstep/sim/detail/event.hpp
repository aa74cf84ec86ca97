// Events of a simulated world, their allocator and their queue.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <new>
#include <type_traits>
#include <utility>
#include <vector>

namespace lockstep::sim {

namespace detail {

/// Recycles blocks of a few sizes, so that events need no allocation in steady state.
class block_pool {
 public:
  block_pool() = default;
  block_pool(const block_pool&) = delete;
  block_pool& operator=(const block_pool&) = delete;
  ~block_pool();

  void* take(std::size_t bytes);
  void give_back(void* block, std::size_t bytes) noexcept;

 private:
  struct free_block {
    free_block* next;
  };
  static constexpr std::size_t granule = 64;
  static constexpr std::size_t classes = 8;
  static constexpr std::size_t class_of(std::size_t bytes) noexcept {
    const std::size_t size_class = (bytes - 1) / granule;
    return size_class < classes ? size_class : classes;
  }
  std::array<free_block*, classes> free_{};
};

class event;

/// The process that an event belongs to. While it is paused, blocked or computing, its events are held. They run
/// afterwards in their order, before any later event.
struct event_owner {
  std::uint32_t number = 0;
  bool paused = false;
  const event* blocked_until = nullptr;  ///< during a blocking call, the only event that may run
  std::int64_t computes_until = 0;       ///< see sim/compute.hpp
  std::deque<event*> held;
  const event* releasing = nullptr;  ///< the queued event that runs the first held one
};

/// The kind of an event is part of the trace hash.
enum class event_kind : std::uint8_t { cancelled, handler, timer, delivery, disk, world };

class event {
 public:
  event(const event&) = delete;
  event& operator=(const event&) = delete;

  /// Runs it, or destroys it unrun; either frees it first.
  void finish(bool run) { finish_(this, run); }

  event_owner* owner = nullptr;  ///< null: it happens to the world itself
  event_kind kind = event_kind::handler;

 protected:
  explicit event(void (*how)(event*, bool)) noexcept : finish_(how) {}
  ~event() = default;

 private:
  void (*finish_)(event*, bool);
};

template <class Function>
class event_of final : public event {
 public:
  template <class From>
  static event* make(block_pool& pool, From&& from) {
    static_assert(alignof(event_of) <= alignof(std::max_align_t));
    return ::new (pool.take(sizeof(event_of))) event_of(pool, std::forward<From>(from));
  }

 private:
  template <class From>
  event_of(block_pool& pool, From&& from) : event(&event_of::end), pool_(pool), function_(std::forward<From>(from)) {}

  static void end(event* of, bool run) {
    auto* const self = static_cast<event_of*>(of);
    block_pool& pool = self->pool_;
    Function function(std::move(self->function_));
    self->~event_of();
    pool.give_back(self, sizeof(event_of));
    if (run) std::move(function)();
  }

  block_pool& pool_;
  Function function_;
};

/// The time of an event. Ties are broken at random, and then by the order of scheduling.
struct event_time {
  std::int64_t at = 0;  ///< virtual nanoseconds
  std::uint32_t tie = 0;
  std::uint32_t sequence = 0;
  friend bool operator<(const event_time& a, const event_time& b) noexcept {
    if (a.at != b.at) return a.at < b.at;
    if (a.tie != b.tie) return a.tie < b.tie;
    return a.sequence < b.sequence;
  }
};

/// A 4-ary min-heap.
class event_queue {
 public:
  struct entry {
    event_time when;
    event* what = nullptr;
  };

  [[nodiscard]] bool empty() const noexcept { return heap_.empty(); }
  [[nodiscard]] std::size_t size() const noexcept { return heap_.size(); }
  [[nodiscard]] const entry& top() const noexcept { return heap_.front(); }

  void push(const entry& added);

  entry pop();

  /// Takes out every event of `owner`, in the order of their times.
  std::vector<event*> take_all_of(const event_owner* owner);

 private:
  void sink(std::size_t at, const entry& moved);

  std::vector<entry> heap_;
};

}  // namespace detail
}  // namespace lockstep::sim

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/event_impl.hpp"
#endif
