// timed_waits: a wait list with a deadline for each wait. single_flight: one coroutine works while the others wait.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/env/real.hpp"

#include <list>
#include <memory>

namespace lockstep {

/// A wait_list whose waits can time out. Each wait has its own timer, so keep it off hot paths.
/// Thread safety: none; everything on the environment's executor.
template <environment Env>
class timed_waits {
 public:
  /// @param env  must outlive this object.
  explicit timed_waits(Env& env) : env_(env) {}
  timed_waits(const timed_waits&) = delete;

  /// @return no error if notified; timed_out at `deadline`; operation_aborted if cancelled.
  awaitable<error_code> wait(time_point deadline);

  /// Ends every current wait without an error. Later waits are not affected.
  void notify_all() {
    for (typename Env::timer* const each : *waiting_) each->cancel();
  }

 private:
  using list = std::list<typename Env::timer*>;

  // Shares the list, because an executor that shuts down may destroy the waiting frame after this object.
  struct place {
    place(std::shared_ptr<list> in, typename Env::timer& timer)
        : of(std::move(in)), at(of->insert(of->end(), &timer)) {}
    place(const place&) = delete;
    ~place() { of->erase(at); }
    const std::shared_ptr<list> of;
    const typename list::iterator at;
  };

  Env& env_;
  const std::shared_ptr<list> waiting_ = std::make_shared<list>();
};

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class timed_waits<real::env>;
#endif

/// Lets one coroutine do a piece of work for all that need it, while the others wait for it to finish.
///
/// @code
///   if (search_.is_under_way()) co_return co_await search_.wait(deadline);
///   const typename single_flight<Env>::turn mine(search_);
///   co_await search();
/// @endcode
/// Thread safety: none; everything on the environment's executor.
template <environment Env>
class single_flight {
 public:
  /// @param env  must outlive this object.
  explicit single_flight(Env& env) : ended_(env), working_(env.get_executor()) {}
  single_flight(const single_flight&) = delete;

  /// Whether a turn exists, so that the caller should wait() instead of working.
  [[nodiscard]] bool is_under_way() const noexcept { return !working_.empty(); }
  /// Waits until the current work succeeds or fails. Returns the same codes as timed_waits::wait().
  awaitable<error_code> wait(time_point deadline) { return ended_.wait(deadline); }

  /// Marks the work as under way for its lifetime. Only one turn may exist at a time.
  class turn {
   public:
    /// Begins the work. The destructor wakes the coroutines that wait for it.
    explicit turn(single_flight& flight) : of_(flight), inside_(flight.working_) {}
    turn(const turn&) = delete;
    ~turn() {
      if (!inside_.owner_is_gone()) of_.ended_.notify_all();
    }

   private:
    single_flight& of_;
    const gate::holder inside_;
  };

 private:
  timed_waits<Env> ended_;
  gate working_;
};

// --- implementation

template <environment Env>
awaitable<error_code> timed_waits<Env>::wait(time_point deadline) {
  typename Env::timer timer(env_);
  timer.expires_at(deadline);
  const place self(waiting_, timer);
  const error_code ended = co_await timer.wait();
  const auto caller = co_await this_coro::cancellation_state;
  if (caller.cancelled() != asio::cancellation_type::none) co_return asio::error::operation_aborted;
  co_return ended ? error_code() : make_error_code(errc::timed_out);
}

}  // namespace lockstep
