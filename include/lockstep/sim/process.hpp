// process: one incarnation of a node's program. It is an asio::execution_context whose executor puts work into the
// world's queue.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/sim/world.hpp"

#include LOCKSTEP_ASIO(asio/execution.hpp)
#include LOCKSTEP_ASIO(asio/execution_context.hpp)

#include <cstdint>
#include <memory>
#include <type_traits>
#include <utility>

namespace lockstep::sim {

/// One incarnation of a node's program: an execution context whose executor puts work into the world's queue.
///
/// Asio's own timers, sockets and resolvers must not be used on it: they would start threads.
class process : public asio::execution_context, public detail::event_owner {
 public:
  /// An Asio executor. `post` runs at the same virtual time. `dispatch` runs inline or posts, at random.
  class LOCKSTEP_VISIBLE executor_type {
   public:
    /// With `may_run_now`, execute() may call its function inline.
    executor_type(process& owner, bool may_run_now) noexcept : of_(&owner), may_run_now_(may_run_now) {}

    /// The process that owns this executor's work.
    [[nodiscard]] process& query(asio::execution::context_t) const noexcept { return *of_; }
    /// Tells Asio whether execute() may call its function inline.
    [[nodiscard]] asio::execution::blocking_t query(asio::execution::blocking_t) const noexcept;
    /// Returns an executor that always queues its work.
    [[nodiscard]] executor_type require(asio::execution::blocking_t::never_t) const noexcept { return {*of_, false}; }
    /// Returns an executor that may run its work inline.
    [[nodiscard]] executor_type require(asio::execution::blocking_t::possibly_t) const noexcept { return {*of_, true}; }
    // Whether work is outstanding decides nothing here: a world ends when its scenario does.
    /// Accepts this property and ignores it.
    [[nodiscard]] executor_type require(asio::execution::outstanding_work_t::tracked_t) const noexcept { return *this; }
    /// Accepts this property and ignores it.
    [[nodiscard]] executor_type require(asio::execution::outstanding_work_t::untracked_t) const noexcept {
      return *this;
    }
    /// Accepts this property and ignores it.
    [[nodiscard]] executor_type require(asio::execution::relationship_t::fork_t) const noexcept { return *this; }
    /// Accepts this property and ignores it.
    [[nodiscard]] executor_type require(asio::execution::relationship_t::continuation_t) const noexcept {
      return *this;
    }

    /// Queues `function` at the current virtual time, or calls it inline if that is allowed and the seed says so.
    template <class Function>
    void execute(Function&& function) const {
      world& in = of_->in_;
      if (may_run_now_ && in.current() == of_ && !of_->dead_ && in.dispatch_inline()) {
        std::decay_t<Function> now(std::forward<Function>(function));
        std::move(now)();
      } else {
        in.schedule(in.elapsed().count(), of_, detail::event_kind::handler, std::forward<Function>(function));
      }
    }

    friend bool operator==(const executor_type& a, const executor_type& b) noexcept {
      return a.of_ == b.of_ && a.may_run_now_ == b.may_run_now_;
    }
    friend bool operator!=(const executor_type& a, const executor_type& b) noexcept { return !(a == b); }

   private:
    process* of_;
    bool may_run_now_;
  };

  /// node::start() makes one for each incarnation.
  explicit process(world& owner);
  process(const process&) = delete;
  process& operator=(const process&) = delete;
  ~process();

  /// The world whose queue holds this process's events.
  [[nodiscard]] world& in() const noexcept { return in_; }
  /// Returns an executor that may run work inline, as that of an io_context does.
  [[nodiscard]] executor_type get_executor() noexcept { return {*this, true}; }

  /// From now on none of its events run, and the disk and the network reject its calls.
  void mark_dead() noexcept { dead_ = true; }
  /// Whether the process has been killed; see mark_dead().
  [[nodiscard]] bool dead() const noexcept { return dead_; }

  /// The limit on open files plus connections, like `ulimit -n`; see node::descriptor_limit.
  std::size_t descriptor_limit = SIZE_MAX;
  /// Each open file holds a copy, so the use count gives their number.
  const std::shared_ptr<const char> open_file = std::make_shared<const char>('f');
  /// The files that count against `descriptor_limit`. The network counts the connections.
  [[nodiscard]] std::size_t open_files() const noexcept { return static_cast<std::size_t>(open_file.use_count() - 1); }

  /// Destroys its queued events, its waiting handlers and its coroutine frames, which post their own destruction. Must
  /// not be called from one of its events.
  void die();

 private:
  world& in_;
  bool dead_ = false;
};

}  // namespace lockstep::sim
