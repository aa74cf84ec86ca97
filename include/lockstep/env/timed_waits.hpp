// timed_waits: coroutines that wait for news, each until a deadline of its own. single_flight: one works, others wait.
#pragma once

#include "lockstep/core/errors.hpp"
#include "lockstep/env/env.hpp"

#include <list>
#include <memory>
#include <system_error>

namespace lockstep {

/// A wait_list whose waits end by themselves. Each wait has a timer: for slow paths.
/// Thread safety: none; everything on the environment's executor.
template <environment Env>
class timed_waits {
 public:
  /// @param env  outlives this.
  explicit timed_waits(Env& env) : env_(env) {}
  timed_waits(const timed_waits&) = delete;

  /// @return nothing when it was notified; timed_out at `deadline`; operation_aborted when cancelled.
  awaitable<std::error_code> wait(time_point deadline) {
    typename Env::timer timer(env_);
    timer.expires_at(deadline);
    const place self(waiting_, timer);
    const std::error_code ended = co_await timer.wait();
    const auto caller = co_await this_coro::cancellation_state;
    if (caller.cancelled() != asio::cancellation_type::none) co_return asio::error::operation_aborted;
    co_return ended ? std::error_code() : make_error_code(errc::timed_out);
  }

  void notify_all() {
    for (typename Env::timer* const each : *waiting_) each->cancel();
  }

 private:
  using list = std::list<typename Env::timer*>;

  // Lies in the frame of the wait, which the end of the executor may destroy after this.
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

/// Work that one coroutine does for all that need it, while the others wait for its end.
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
  /// @param env  outlives this.
  explicit single_flight(Env& env) : ended_(env) {}
  single_flight(const single_flight&) = delete;
  ~single_flight() { *home_ = nullptr; }

  [[nodiscard]] bool is_under_way() const noexcept { return under_way_; }
  /// Until the end of what is under way, however it ends. As timed_waits::wait().
  awaitable<std::error_code> wait(time_point deadline) { return ended_.wait(deadline); }

  /// The work is under way for as long as this lives. Nothing else is.
  class turn {
   public:
    explicit turn(single_flight& of) : of_(of.home_) { of.under_way_ = true; }
    turn(const turn&) = delete;
    ~turn() {
      if (!*of_) return;
      (*of_)->under_way_ = false;
      (*of_)->ended_.notify_all();
    }

   private:
    const std::shared_ptr<single_flight*> of_;
  };

 private:
  // Null when this is gone: the end of the executor may destroy a turn later.
  const std::shared_ptr<single_flight*> home_ = std::make_shared<single_flight*>(this);
  bool under_way_ = false;
  timed_waits<Env> ended_;
};

}  // namespace lockstep
