// world: the event queue, the virtual clock and the trace of a simulation.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/sim/detail/event.hpp"
#include "lockstep/sim/detail/run_scope.hpp"
#include "lockstep/sim/random.hpp"

#include <algorithm>
#include <cassert>
#include <chrono>
#include <functional>
#include <limits>
#include <memory>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::sim {

class node;
class network;

/// The failure of a scenario. Thrown by simulation::require() and by the world itself.
class LOCKSTEP_VISIBLE requirement_failed : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

/// Controls the scheduler's random choices.
struct schedule_options {
  schedule_options() {}

  bool random_ties = true;       ///< simultaneous events run in random order; false: in order of scheduling
  double inline_dispatch = 0.5;  ///< how often dispatch() runs its function at once
  std::uint64_t most_events_at_once = 1'000'000;  ///< more events at one instant count as a busy loop
};

/// One entry of the human-readable timeline.
struct timeline_entry {
  duration at{0};    ///< since the world started
  std::string node;  ///< empty: the world
  std::string kind;  ///< "fault", "message", "node", "note"
  std::string text;
  std::string to;     ///< a message's receiver
  duration until{0};  ///< a message's delivery time
};

/// The event queue, the virtual clock and the trace of a simulation.
///
/// @code
/// sim::world world(seed);
/// sim::node& a = world.add_node("a");             // node.hpp
/// a.start([](sim::env& env) { return program(env); });
/// world.run_until([&] { return done; }, std::chrono::seconds(60));
/// @endcode
///
/// A seed gives the same run on every machine and with every compiler; trace_hash() verifies that. When an instant has
/// no events left, time jumps to the next event. A world runs on one thread. Different worlds may run in parallel.
class world {
 public:
  /// Starts at time 0, with a network and no nodes.
  explicit world(std::uint64_t seed, schedule_options schedule = {});
  world(const world&) = delete;
  world& operator=(const world&) = delete;
  ~world();

  /// The number from which every random choice of this world derives.
  [[nodiscard]] std::uint64_t seed() const noexcept { return seed_; }
  /// Returns this seed's random stream for `domain`, positioned at its start.
  [[nodiscard]] random_stream random(std::string_view domain) const noexcept {
    return random_stream::of(seed_, domain);
  }

  /// Adds a machine with a disk and an address. It lives as long as the world.
  node& add_node(std::string name);
  /// All machines, running or not, in the order in which they were added.
  [[nodiscard]] const std::vector<std::unique_ptr<node>>& nodes() const noexcept { return nodes_; }
  /// The network, through which a scenario sets latencies and partitions.
  [[nodiscard]] network& net() noexcept;

  // --- time

  /// Virtual time since the world started.
  [[nodiscard]] duration elapsed() const noexcept { return duration(now_); }
  /// The number of events that have run so far.
  [[nodiscard]] std::uint64_t events() const noexcept { return events_; }

  /// Runs the next event. Returns false if there is none.
  bool step() {
    const detail::run_scope inside(*this);
    return run_next();
  }

  /// Advances virtual time by `time` and runs all events that become due.
  void run_for(duration time);

  /// Runs until `condition()` holds, checking after each event. Returns false if it does not hold within `limit`.
  template <class Condition>
  bool run_until(Condition condition, duration limit) {
    const detail::run_scope inside(*this);
    const std::int64_t end = now_ + limit.count();
    while (!condition()) {
      if (!is_due_by(end)) {
        advance(end);
        return condition();
      }
      run_next();
    }
    return true;
  }

  // --- events and trace

  /// Schedules `action` at `time`, or now if that time has passed. The event belongs to no node.
  template <class Function>
  void at(duration time, Function action) {
    schedule(time.count(), nullptr, detail::event_kind::world, std::move(action));
  }

  /// A rolling hash of every event and every value passed to traced().
  [[nodiscard]] std::uint64_t trace_hash() const noexcept { return hash_; }
  /// Mixes `value` into trace_hash(), so that a second run of the seed must produce it too.
  void traced(std::uint64_t value) noexcept {
    hash_ = (hash_ ^ value) * 0x9e3779b97f4a7c15u;
    hash_ ^= hash_ >> 29;
  }

  /// Whether a timeline is kept; off by default, since its texts cost time.
  bool keep_timeline = false;
  /// Adds an entry to the timeline if `keep_timeline` is set. A time of 0 stands for now.
  void note(timeline_entry entry);
  /// The entries noted while `keep_timeline` was set; sim/trace.hpp prints them.
  [[nodiscard]] const std::vector<timeline_entry>& timeline() const noexcept { return timeline_; }

  // --- for the simulated environment

  /// @return the event, which the caller may cancel() until it has happened.
  template <class Function>
  detail::event* schedule(std::int64_t time, detail::event_owner* owner, detail::event_kind kind, Function&& action) {
    using kept = detail::event_of<std::decay_t<Function>>;
    detail::event* const made = kept::make(pool_, std::forward<Function>(action));
    made->owner = owner;
    made->kind = kind;
    queue_.push({{time < now_ ? now_ : time, tie(), ++sequence_}, made});
    return made;
  }
  /// Cancels an event. Its function is destroyed when it reaches the front of the queue.
  static void cancel(detail::event*& scheduled) noexcept {
    if (detail::event* const gone = std::exchange(scheduled, nullptr)) gone->kind = detail::event_kind::cancelled;
  }
  /// Draws whether a dispatch() runs its function at once; see schedule_options::inline_dispatch.
  [[nodiscard]] bool dispatch_inline() noexcept { return coins_.chance(schedule_.inline_dispatch); }
  /// The owner of the running event; null outside of events.
  [[nodiscard]] detail::event_owner* current() const noexcept { return current_; }
  /// The node whose program runs now; null outside of its events.
  [[nodiscard]] const node* current_node() const noexcept;
  /// Destroys all events of `owner`, including those that their destructors schedule.
  void drop_events_of(detail::event_owner& owner);
  /// Runs the held events of `owner`, one after another.
  void release_held(detail::event_owner& owner);
  /// Returns a number that no other owner of events has in this world.
  [[nodiscard]] std::uint32_t next_owner_id() noexcept { return ++owner_ids_; }

 private:
  struct in_event {
    world& of;
    in_event(world& entered, detail::event_owner* owner) : of(entered) { of.current_ = owner; }
    in_event(const in_event&) = delete;
    ~in_event() { of.current_ = nullptr; }
  };

  std::uint32_t tie() noexcept { return schedule_.random_ties ? static_cast<std::uint32_t>(ties_() >> 32) : 0; }

  bool run_next();

  // Decides which event of `owner` runs now that `what` is due. May hold `what` back. Returns null if none runs.
  detail::event* turn_of(detail::event_owner& owner, detail::event* what);

  // Whether an event is due at or before `end`.
  bool is_due_by(std::int64_t end) {
    while (!queue_.empty() && queue_.top().what->kind == detail::event_kind::cancelled)
      queue_.pop().what->finish(false);
    return !queue_.empty() && queue_.top().when.at <= end;
  }

  void advance(std::int64_t to) noexcept {
    if (to > now_) {
      now_ = to;
      at_once_ = 0;
    }
  }

  const std::uint64_t seed_;
  const schedule_options schedule_;
  random_stream ties_;
  random_stream coins_;
  detail::block_pool pool_;  // outlives all events
  detail::event_queue queue_;
  std::int64_t now_ = 0;
  std::uint32_t sequence_ = 0;
  std::uint32_t owner_ids_ = 0;
  std::uint64_t events_ = 0;
  std::uint64_t at_once_ = 0;
  std::uint64_t hash_ = 0x6c6f636b73746570;  // "lockstep"
  detail::event_owner* current_ = nullptr;
  std::vector<timeline_entry> timeline_;
  std::unique_ptr<network> network_;
  std::vector<std::unique_ptr<node>> nodes_;
};

}  // namespace lockstep::sim

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/world_impl.hpp"
#endif
