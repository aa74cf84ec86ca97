// Submits and retries one sender's messages.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/sequencer/message.hpp"
#include "lockstep/sequencer/session.hpp"

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sequencer {

/// The final outcome of a message.
struct fate {
  /// Whether the message is in the order.
  enum class what : std::uint8_t {
    ordered,
    not_ordered,  ///< it was abandoned before it was sent
    unknown,      ///< it may be in the order or not
    refused,      ///< it is not in the order: nodes reject such a message
  };
  what is = what::ordered;
  index_t index = 0;  ///< ordered: its number; 0 when no node remembers it
  std::string why{};  ///< refused: the node's reason
};

/// Thrown by order_route::submit(): this message will never be accepted.
class LOCKSTEP_VISIBLE message_refused : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

/// A route to one node, in this process or over a connection. Any exception except message_refused ends
/// basic_submitter::run().
class order_route {
 public:
  virtual ~order_route() = default;

  /// Submits a message. @param request  its payload must stay valid until this completes.
  /// @return without a status: no answer came in time.
  virtual awaitable<outcome> submit(submission request, duration limit) = 0;
  /// The node's log time, see submission::since_ns.
  virtual awaitable<std::uint64_t> log_time_ns() = 0;
  /// False while messages cannot be ordered there. Unsent messages then wait, and can be withdrawn.
  [[nodiscard]] virtual bool takes_messages() const { return true; }
  /// True if submit() ends by itself when its connection falls silent or is lost, as an rpc call does. It then gets no
  /// limit, so a slow message is sent only once. Otherwise the limit is session_options::resend_after.
  [[nodiscard]] virtual bool reports_loss() const { return false; }
  /// How many messages may be under way just now, within session_options::most_in_flight.
  [[nodiscard]] virtual std::size_t window() const { return SIZE_MAX; }
};

/// Gets one sender's messages into the order, each exactly once and in sequence, through any node that is reachable at
/// the time.
///
/// @code
///   sequencer::submitter mine(env);
///   mine.say(as_bytes("hello"), [](const sequencer::fate& result) { … }); // reports the outcome
///   co_await mine.run(route);           // until this route breaks; the next run() resumes there
/// @endcode
///
/// It numbers the messages in a session (sequencer/session.hpp) and retries them until they are answered. If the nodes
/// have forgotten the session, it starts a new one.
///
/// Limits: it stores nothing durably. If an answer is lost together with its session, that message's outcome is
/// unknown.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_submitter {
 public:
  /// Called once with a message's outcome. It must not throw, and may call say().
  using listener = std::function<void(const fate& result)>;

  /// Starts without a session. Messages wait until run() has a route.
  /// @param env  outlives this.
  explicit basic_submitter(Env& env, session_options options = {})
      : env_(env), options_(options), session_(0, 0, options), pause_(env) {}
  basic_submitter(const basic_submitter&) = delete;

  /// Queues a copy of `payload`; after close(), abandons it at once. @return its local number, starting at 1.
  std::uint64_t say(bytes_view payload, listener on_outcome = {});

  /// Abandons a message that is unsent or was refused, without calling its listener. @return false if it is too late.
  bool withdraw(std::uint64_t number);

  /// Submits messages over `route` until it is cancelled, close() was called, or the route throws. One at a time.
  /// @param route  outlives this coroutine.
  awaitable<void> run(order_route& route);

  /// Call this when order_route::takes_messages() may have changed.
  void wake() {
    woken_ = true;
    pause_.cancel();
  }

  /// Ends run(), and abandons the pending messages. Idempotent.
  void close();

  /// The number of messages without an outcome.
  [[nodiscard]] std::size_t pending() const noexcept { return unsent_.size() + sent_.size(); }
  /// The number of pending messages that were never sent. They are the newest ones.
  [[nodiscard]] std::size_t unsent() const noexcept { return unsent_.size(); }

 private:
  struct unsent_message {
    std::uint64_t number = 0;
    std::vector<std::byte> payload;
    listener on_outcome;
  };

  struct sent_message {
    std::uint64_t number = 0;
    listener on_outcome;
  };

  awaitable<void> send_all(order_route& over, task_group& asking);
  awaitable<void> submit_next(order_route& over);
  void begin_session(sender_id as, std::uint64_t since_ns);
  void hand_over(std::size_t window);
  void report(std::uint64_t n, const fate& of);
  [[nodiscard]] bool needs_session() const { return session_.sender() == 0 || session_.has_ended() || has_gap_; }
  [[nodiscard]] instant now() const { return env_.now().time_since_epoch(); }

  Env& env_;
  const session_options options_;
  std::uint64_t last_number_ = 0;
  std::deque<unsent_message> unsent_;
  session session_;                             // of sender 0 until a node has reported its log time
  std::map<std::uint64_t, sent_message> sent_;  // by their numbers in the session
  // Spawned coroutines may start in any order, and a message that overtakes another is refused.
  std::deque<std::pair<submission, std::vector<std::byte>>> due_;
  std::size_t asked_ = 0;  // submissions under way
  bool has_gap_ = false;   // a refused message blocks the session's later messages
  bool closed_ = false;
  bool woken_ = false;  // keeps a wake() that comes while run() is not waiting
  typename Env::timer pause_;
};

using submitter = basic_submitter<real::env>;
#ifdef LOCKSTEP_SEPARATE_SEQUENCER  // see lockstep/compiled.hpp
extern template class basic_submitter<real::env>;
#endif

// --- implementation

template <environment Env>
std::uint64_t basic_submitter<Env>::say(bytes_view payload, listener on_outcome) {
  const std::uint64_t number = ++last_number_;
  if (closed_) {
    if (on_outcome) on_outcome({fate::what::not_ordered});
    return number;
  }
  unsent_.push_back({number, std::vector<std::byte>(payload.begin(), payload.end()), std::move(on_outcome)});
  wake();
  return number;
}

template <environment Env>
bool basic_submitter<Env>::withdraw(std::uint64_t number) {
  if (std::erase_if(unsent_, [number](const unsent_message& each) { return each.number == number; }) != 0) return true;
  auto at =
      std::find_if(sent_.begin(), sent_.end(), [number](const auto& each) { return each.second.number == number; });
  if (at == sent_.end() || needs_session() || !session_.withdraw(at->first)) return false;
  for (; std::next(at) != sent_.end(); ++at) at->second = std::move(std::next(at)->second);
  sent_.erase(at);
  wake();
  return true;
}

template <environment Env>
void basic_submitter<Env>::close() {
  closed_ = true;
  wake();
  const auto unsent = std::exchange(unsent_, {});
  const auto sent = std::exchange(sent_, {});
  for (const auto& [n, each] : sent) {
    if (each.on_outcome) each.on_outcome({fate::what::unknown});
  }
  for (const unsent_message& each : unsent) {
    if (each.on_outcome) each.on_outcome({fate::what::not_ordered});
  }
}

template <environment Env>
awaitable<void> basic_submitter<Env>::run(order_route& route) {
  session_.set_transport_reports_loss(route.reports_loss());
  session_.reconnected();
  due_.clear();
  asked_ = 0;
  task_group asking(env_.get_executor());
  asking.spawn(send_all(route, asking));
  co_await asking.join_passing_cancellation();
}

template <environment Env>
awaitable<void> basic_submitter<Env>::send_all(order_route& over, task_group& asking) {
  while (!closed_ && !asking.cancelled()) {
    woken_ = false;
    // The last answers show which messages are certainly not ordered. Those move to the next session.
    if (needs_session() && asked_ == 0 && pending() != 0) {
      const sender_id drawn = env_.random();
      const std::uint64_t since_ns = co_await over.log_time_ns();
      begin_session(drawn, since_ns);
    }
    if (!needs_session()) {
      if (over.takes_messages()) hand_over(std::min(over.window(), options_.most_in_flight));
      while (const std::optional<submission> next = session_.next(now())) {
        ++asked_;
        due_.emplace_back(*next, std::vector<std::byte>(next->payload.begin(), next->payload.end()));
        asking.spawn(submit_next(over));
      }
    }
    if (woken_) continue;  // a route may answer at once
    pause_.expires_at(needs_session() ? time_point::max() : time_point(session_.deadline()));
    (void)co_await pause_.wait();
  }
  asking.cancel();
}

template <environment Env>
void basic_submitter<Env>::hand_over(std::size_t window) {
  while (!unsent_.empty() && sent_.size() < window) {
    unsent_message& next = unsent_.front();
    sent_[session_.say(next.payload)] = {next.number, std::move(next.on_outcome)};
    unsent_.pop_front();
  }
}

template <environment Env>
awaitable<void> basic_submitter<Env>::submit_next(order_route& over) {
  submission of = due_.front().first;
  const std::vector<std::byte> payload = std::move(due_.front().second);
  due_.pop_front();
  of.payload = payload;
  outcome done;
  std::optional<fate> refused;
  const duration limit = over.reports_loss() ? duration::max() : options_.resend_after;
  try {
    done = co_await over.submit(of, limit);
  } catch (const message_refused& why) {
    refused = fate{fate::what::refused, 0, why.what()};
  }
  --asked_;
  has_gap_ = has_gap_ || refused;
  std::optional<session::ordered> ordered;
  if (done.status) ordered = session_.heard({of.sender, of.n, *done.status, done.index}, now());
  if (!done.status && !refused) session_.unanswered(of, now());
  wake();
  if (refused) report(of.n, *refused);
  if (ordered) report(ordered->n, {fate::what::ordered, ordered->index});
}

template <environment Env>
void basic_submitter<Env>::report(std::uint64_t n, const fate& of) {
  const auto found = sent_.find(n);
  if (found == sent_.end()) return;
  const listener on_outcome = std::move(found->second.on_outcome);
  sent_.erase(found);
  if (on_outcome) on_outcome(of);
}

template <environment Env>
void basic_submitter<Env>::begin_session(sender_id as, std::uint64_t since_ns) {
  has_gap_ = false;
  const std::vector<std::uint64_t> given_up = session_.begin_again(as, since_ns);
  std::vector<listener> unknown;
  for (auto& [n, each] : std::exchange(sent_, {})) {
    if (std::binary_search(given_up.begin(), given_up.end(), n)) {
      unknown.push_back(std::move(each.on_outcome));
    } else {
      sent_[sent_.size() + 1] = std::move(each);
    }
  }
  for (const listener& each : unknown) {
    if (each) each({fate::what::unknown});
  }
}

}  // namespace lockstep::sequencer
