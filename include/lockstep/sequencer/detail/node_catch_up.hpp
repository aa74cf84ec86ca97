// log_transfer: copies another member's log when this node is far behind, and serves this node's log to others.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/gate.hpp"
#include "lockstep/catchup/follower.hpp"
#include "lockstep/catchup/source.hpp"
#include "lockstep/rpc/backoff.hpp"
#include "lockstep/sequencer/detail/node_copies.hpp"
#include "lockstep/sequencer/detail/node_state.hpp"
#include "lockstep/sequencer/program.hpp"

#include <string>
#include <vector>

namespace lockstep::sequencer::detail {

/// Ends the connection when this log has everything that the source had at its last heartbeat.
template <environment Env>
class until_caught_up : public follower_events {
 public:
  explicit until_caught_up(basic_channel<Env>& over) : over_(over) {}

  awaitable<void> follow(Env& env, basic_append_log<Env>& log, const follower_options& options) {
    basic_follower<Env> follower(env, log, *this, options);
    try {
      co_await follower.run(over_);
    } catch (const system_error&) {
      if (!is_done_) throw;
    }
  }

 private:
  void caught_up(const position&) override {
    is_done_ = true;
    over_.abort();
  }

  basic_channel<Env>& over_;
  bool is_done_ = false;
};

template <environment Env>
class log_transfer {
 public:
  using channel_type = basic_channel<Env>;

  log_transfer(Env& env, const node_options& options, basic_append_log<Env>& log, program& events,
               log_repairs& scrubber, kept_state<Env>* state, std::function<bool()> is_complete)
      : env_(env),
        options_(options),
        log_(log),
        program_(events),
        state_(state),
        source_(env, log, shipping(options, scrubber, std::move(is_complete)), state ? &state->snapshots() : nullptr) {}

  /// The node whose log is being copied; 0: none.
  [[nodiscard]] node_id copies_from() const noexcept { return from_; }
  /// Makes one attempt, and backs off if it fails. The next core decides whether another attempt is needed.
  /// @return false if this log must be emptied first.
  awaitable<bool> catch_up(node_id from);
  /// Backs off, for longer each time that the same record arrives damaged.
  awaitable<void> back_off_after_damage();

  awaitable<void> serve(channel_type& to, gate& callers);
  void abort_served() {
    for (channel_type* const each : served_) each->abort();
  }

 private:
  static source_options shipping(const node_options& options, log_repairs& scrubber,
                                 std::function<bool()> is_complete) {
    source_options made;
    made.ship = visibility::staged;  // as the leader's messages do
    made.max_batch_bytes = options.max_batch_bytes;
    made.heartbeat_interval = options.core.heartbeat_interval;
    made.scrubber = &scrubber;
    made.is_complete = std::move(is_complete);
    return made;
  }
  awaitable<bool> copy_log_of(node_id from);
  awaitable<void> back_off();

  Env& env_;
  const node_options& options_;
  basic_append_log<Env>& log_;
  program& program_;
  kept_state<Env>* const state_;
  basic_source<Env> source_;
  std::vector<channel_type*> served_;
  node_id from_ = 0;
  index_t damaged_after_ = 0;  // the log's end when damaged records last arrived
  backoff waits_{std::chrono::milliseconds(20), std::chrono::seconds(1)};
};

template <environment Env>
awaitable<bool> log_transfer<Env>::catch_up(node_id from) {
  const asio::cancellation_state caller = co_await this_coro::cancellation_state;
  from_ = from;
  program_.catching_up(from);
  std::string trouble;
  bool is_related = true;
  try {
    is_related = co_await copy_log_of(from);
    waits_.reset();
  } catch (const lost_delivery&) {
    throw;
  } catch (const system_error& error) {
    if (caller.cancelled() != asio::cancellation_type::none || log_.failure()) throw;
    trouble = error.what();
  }
  if (!trouble.empty()) co_await back_off();
  from_ = 0;
  program_.caught_up(trouble);
  co_return is_related;
}

template <environment Env>
awaitable<bool> log_transfer<Env>::copy_log_of(node_id from) {
  const std::unique_ptr<channel_type> over = co_await dial_member(env_, options_, from);
  if (state_) co_return co_await state_->copy(*over);
  until_caught_up<Env> copying(*over);
  const follower_options options;
  co_await copying.follow(env_, log_, options);
  co_return true;
}

template <environment Env>
awaitable<void> log_transfer<Env>::back_off_after_damage() {
  if (std::exchange(damaged_after_, log_.last().index) != log_.last().index) waits_.reset();
  return back_off();
}

template <environment Env>
awaitable<void> log_transfer<Env>::back_off() {
  typename Env::timer timer(env_);
  timer.expires_after(waits_.next(env_.random()));
  (void)co_await timer.wait();
}

template <environment Env>
awaitable<void> log_transfer<Env>::serve(channel_type& to, gate& callers) {
  const gate::holder inside(callers);
  served_.push_back(&to);
  first_failure failure;
  co_await failure.of(source_.serve(to));
  if (inside.owner_is_gone()) co_return;
  std::erase(served_, &to);
  failure.rethrow();
}

}  // namespace lockstep::sequencer::detail
