// Gathers overlapping requests into batches, in the format of service/batch_format.hpp.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/env/alarm.hpp"
#include "lockstep/rpc/status.hpp"
#include "lockstep/service/batch_format.hpp"
#include "lockstep/state/group_answer.hpp"

#include <algorithm>
#include <array>
#include <exception>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

namespace lockstep::replicated {

/// Carries out the arguments of a batch, and appends the result to `answers`.
/// @return applied: `answers` is complete. not_applied: no request was taken. unknown: any may have been, and
///   `answers` may have the first bytes of the result.
using batch_call = std::function<awaitable<call_effect>(bytes_view arguments, byte_buffer& answers, duration limit)>;

/// Where the batches go.
enum class batch_target : std::uint8_t { this_node, maybe_remote };

/// Gathers requests that overlap, so that they share one call. Each caller waits once, in its own frame.
///
/// @code
///   typename request_batches<Env>::seat slot(batches, deadline, answer);
///   slot.enter(request);
///   while (slot.must_wait()) co_await slot.wait();
///   if (!slot.is_answered()) answer = co_await send_alone(request, slot.is_doubtful());
/// @endcode
///
/// A batch is one attempt and only a shortcut. A request that it does not answer goes alone, and that path has the
/// retries and the exact errors. So does a request while no other is under way: it waits for nothing. Requests leave in
/// the order in which they enter, in whatever order the executor runs its handlers.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class request_batches {
  struct batch;

 public:
  /// One request, from its start until its answer, also while it goes alone. A local variable of the caller.
  class seat {
   public:
    /// Counts the request as under way. It joins no batch before enter().
    /// @param answer  is filled in if is_answered().
    seat(request_batches& batches, time_point deadline, group_answer& answer) noexcept
        : of_(batches),
          is_first_(batches.seats_.empty()),
          inside_(batches.seats_),
          deadline_(deadline),
          answer_(answer) {}
    seat(const seat&) = delete;
    ~seat() {
      if ((batch_ || is_counted_ || is_next_) && !inside_.owner_is_gone()) of_.leave(*this);
    }

    /// A batch has the latest deadline of its callers. After this call the request joins no batch whose first
    /// deadline is more than `slack` away from its own.
    void keep_deadline(duration slack) noexcept { slack_ = slack; }

    /// Copies the request into the open batch, unless it must go alone.
    void enter(bytes_view request) {
      if (byte_buffer* const to = enter(request.size())) to->append(request);
    }
    /// Saves a copy. @return where to append the request, which has `bytes`. Null: it goes alone.
    byte_buffer* enter(std::size_t bytes) { return of_.enter(*this, bytes); }
    /// For a request that goes alone, but after the earlier ones.
    void enter_alone() { (void)of_.enter(*this, most_bytes + 1); }
    /// Call it until it returns false. @throws system_error: the caller was cancelled; the other requests go on.
    bool must_wait() {
      if (place_.result()) throw system_error(place_.result(), "a request in a batch");
      if (!batch_ && !is_answered_) of_.go_alone(*this);
      return batch_ != nullptr;
    }
    /// Waits until the batch has ended or a deadline in it has passed. @pre must_wait() has just returned true.
    awaitable<void> wait() { return batch_->changed.wait_at(place_); }

    /// Whether the batch has brought the answer. If not, the caller sends the request alone.
    [[nodiscard]] bool is_answered() const noexcept { return is_answered_; }
    /// Whether the request may have taken effect, although it has no answer.
    [[nodiscard]] bool is_doubtful() const noexcept { return is_doubtful_; }

   private:
    friend request_batches;

    request_batches& of_;
    const bool is_first_;
    const gate::holder inside_;
    const time_point deadline_;
    duration slack_ = duration::max();
    group_answer& answer_;
    batch* batch_ = nullptr;
    std::size_t number_ = 0;  // in batch_
    bool is_answered_ = false;
    bool is_doubtful_ = false;
    bool is_counted_ = false;  // in calls_
    bool is_next_ = false;     // in waking_
    wait_list::place place_;
  };

  /// Until send_by(), every request goes alone.
  /// @param env  must outlive this.
  /// @param longest_call  limits a batch, besides its callers' deadlines.
  request_batches(Env& env, std::uint32_t method, duration longest_call = duration::max())
      : env_(env),
        method_(method),
        longest_call_(longest_call),
        deadlines_(env, [this](time_point now) { return expire(now); }),
        senders_(env.get_executor()),
        seats_(env.get_executor()) {}

  /// Starts to gather requests, and sends each batch with `call`.
  /// @param owner  of this object and of what `call` uses. The senders share it until close(). Without an owner, await
  ///   join() before destroying this.
  void send_by(batch_call call, batch_target target, std::weak_ptr<void> owner = {}) {
    call_ = std::move(call);
    target_ = target;
    owner_ = std::move(owner);
  }

  /// From now on every request goes alone. The batches that are sent already complete.
  void close();
  /// Waits for the batches that are under way. Call close() first. Cancellation: not honoured.
  awaitable<void> join() {
    co_await senders_.join();
    co_await deadlines_.join();
  }

 private:
  static constexpr std::size_t most_requests = usual_batch_requests;
  static constexpr std::size_t most_bytes = std::size_t{64} << 10;
  // Requests that come one by one would each cost a call. So from this number of calls on, a batch gathers until it is
  // full, until fewer calls remain, or for longest_hold. That limit keeps a distant server from delaying it.
  static constexpr std::size_t few_calls = 4;
  static constexpr duration longest_hold = std::chrono::milliseconds(1);
  // A server runs rpc_options::max_requests calls of a connection, commands and reads together. From this number on, a
  // batch gathers beyond longest_hold.
  static constexpr std::size_t most_calls = 100;
  // The server may run a release without batches, or the group may be electing a leader.
  static constexpr duration pause_after_failure = std::chrono::milliseconds(250);

  enum class stage : std::uint8_t { idle, held, started, sent };

  // Is reused, together with its sender.
  struct batch {
    explicit batch(Env& env) : is_due(env.get_executor()), changed(env.get_executor()) {}
    [[nodiscard]] std::span<seat*> taken() noexcept { return {seats.data(), count}; }

    stage now = stage::idle;
    bool is_dissolved = false;  // its requests go alone
    std::size_t count = 0;
    std::array<seat*, most_requests> seats{};  // null: its caller has left
    byte_buffer arguments;
    byte_buffer answers;
    wait_list is_due;   // the sender waits here
    wait_list changed;  // the callers wait here
  };

  struct sender_mark {
    sender_mark(std::shared_ptr<void> shared, gate& senders) : owner(std::move(shared)), inside(senders) {}
    std::shared_ptr<void> owner;
    gate::holder inside;
  };
  struct rethrow {
    void operator()(const std::exception_ptr& failure) const {
      if (failure) std::rethrow_exception(failure);
    }
  };

  byte_buffer* enter(seat& which, std::size_t bytes);
  void leave(seat& which);
  void go_alone(seat& which) {
    if (!std::exchange(which.is_counted_, true)) ++calls_;
    end_waking(which);
  }
  void end_waking(seat& which) {
    if (std::exchange(which.is_next_, false) && --waking_ == 0) wake_sender();
  }
  void end_gathering() {
    if (open_) start(*std::exchange(open_, nullptr));
  }
  [[nodiscard]] batch* next_to_send() const noexcept {
    return waking_ == 0 && !unsent_.empty() && unsent_.front()->now == stage::started ? unsent_.front() : nullptr;
  }
  void wake_sender() {
    if (batch* const next = next_to_send()) next->is_due.notify_all();
  }
  void end_call();
  [[nodiscard]] bool has_room_for_call() const noexcept {
    return calls_ < (is_overdue_ ? most_calls : few_calls) || target_ == batch_target::this_node;
  }
  void open();
  void start(batch& which);
  awaitable<void> keep_sending(batch& mine, sender_mark mark);
  duration begin_sending(batch& which);
  void hand_out(batch& which, call_effect effect);
  time_point expire(time_point now);

  Env& env_;
  const std::uint32_t method_;
  const duration longest_call_;
  batch_call call_;
  batch_target target_ = batch_target::maybe_remote;
  std::weak_ptr<void> owner_;
  std::list<batch> all_;
  std::vector<batch*> idle_;
  batch* open_ = nullptr;       // takes the next request
  std::vector<batch*> unsent_;  // held or started, the oldest first
  std::size_t waking_ = 0;      // callers of a dissolved batch that have not resumed yet
  std::size_t calls_ = 0;       // batches that are started or sent, and requests that go alone
  time_point held_until_{};     // of open_
  bool is_overdue_ = false;     // that time has passed
  std::optional<time_point> paused_until_;
  lockstep::detail::alarm<Env> deadlines_;
  gate senders_;
  gate seats_;  // last, so that it is gone before the lists destroy their waiters
};

/// The result of a batch_call whose rpc call has ended so.
inline call_effect effect_of_batch(const rpc_status& ended) {
  if (ended.ok()) return call_effect::applied;
  const bool has_thrown = ended.code() == errc::remote_failure && ended.remote_code() == 0;
  return ended.outcome_unknown() || has_thrown ? call_effect::unknown : call_effect::not_applied;
}

/// Calls a group's batch_method on a connection, as a batch_call. It does not wait for one: `connection` may be null.
template <class Peer>
awaitable<call_effect> call_batch(std::shared_ptr<Peer> connection, bytes_view arguments, byte_buffer& answers,
                                  duration limit) {
  if (!connection) co_return call_effect::not_applied;
  constexpr std::size_t window = std::size_t{16} << 20;  // every item is kept anyway
  typename Peer::stream_type items = co_await connection->open_stream(batch_method, arguments, limit, window);
  for (;;) {
    const std::optional<bytes_view> item = co_await items.next();
    if (!item) break;
    answers.append(*item);
  }
  co_return effect_of_batch(items.status());
}

/// The same for a program's own `method`, which answers in one piece.
template <class Peer>
awaitable<call_effect> call_batch(std::shared_ptr<Peer> connection, std::uint32_t method, bytes_view arguments,
                                  byte_buffer& answers, duration limit) {
  if (!connection) co_return call_effect::not_applied;
  const rpc_status ended = co_await connection->call(method, arguments, answers, limit);
  if (!ended.ok()) answers.clear();
  co_return effect_of_batch(ended);
}

// --- gathering

template <environment Env>
byte_buffer* request_batches<Env>::enter(seat& which, std::size_t bytes) {
  if (which.is_first_ || !call_ || senders_.is_closed()) return nullptr;
  if (paused_until_ && env_.now() < *paused_until_) return nullptr;
  paused_until_.reset();
  if (open_ && (open_->count == most_requests || open_->arguments.size() + bytes > most_bytes)) end_gathering();
  if (open_ && std::chrono::abs(which.deadline_ - open_->seats.front()->deadline_) > which.slack_) end_gathering();
  // A large request is not copied. It takes a slot only to go after the earlier ones.
  const bool is_large = bytes > most_bytes;
  if (is_large && unsent_.empty() && waking_ == 0) return nullptr;
  if (!open_) open();
  batch& into = *open_;
  which.batch_ = &into;
  which.number_ = into.count++;
  into.seats[which.number_] = &which;
  deadlines_.at(which.deadline_);
  if (is_large) {
    into.is_dissolved = true;
    end_gathering();
    return nullptr;
  }
  field_writer(into.arguments).number(static_cast<std::uint32_t>(bytes));
  return &into.arguments;
}

template <environment Env>
void request_batches<Env>::open() {
  if (idle_.empty()) {
    batch& added = all_.emplace_back(env_);
    idle_.push_back(&added);
    asio::co_spawn(env_.get_executor(), keep_sending(added, sender_mark(owner_.lock(), senders_)), rethrow());
  }
  open_ = idle_.back();
  idle_.pop_back();
  open_->now = stage::held;
  field_writer(open_->arguments).number(method_);
  unsent_.push_back(open_);
  is_overdue_ = false;
  if (has_room_for_call()) return start(*open_);
  held_until_ = env_.now() + longest_hold;
  deadlines_.at(held_until_);
}

// The sender runs after the handlers that are ready now. Until then the batch may take more requests.
template <environment Env>
void request_batches<Env>::start(batch& which) {
  if (which.now != stage::held) return;
  which.now = stage::started;
  ++calls_;
  wake_sender();
}

template <environment Env>
void request_batches<Env>::end_call() {
  --calls_;
  if (open_ && has_room_for_call()) start(*open_);
}

// If the batch is not sent yet, the empty slot dissolves it, so that the abandoned request is never sent.
template <environment Env>
void request_batches<Env>::leave(seat& which) {
  end_waking(which);
  if (std::exchange(which.is_counted_, false)) end_call();
  batch* const left = std::exchange(which.batch_, nullptr);
  if (!left) return;
  left->seats[which.number_] = nullptr;
  which.is_doubtful_ = left->now == stage::sent;
  if (left == open_) end_gathering();
}

template <environment Env>
time_point request_batches<Env>::expire(time_point now) {
  time_point next = lockstep::detail::never;
  if (open_ && open_->now == stage::held) {
    is_overdue_ = held_until_ <= now;
    if (!is_overdue_) next = held_until_;
    if (has_room_for_call()) start(*open_);
  }
  for (batch& each : all_) {
    for (seat* const waiting : each.taken()) {
      if (!waiting) continue;
      if (waiting->deadline_ > now) {
        next = std::min(next, waiting->deadline_);
        continue;
      }
      leave(*waiting);
      each.changed.notify_all();
    }
  }
  return next;
}

// --- sending

template <environment Env>
awaitable<void> request_batches<Env>::keep_sending(batch& mine, sender_mark mark) {
  const sender_mark kept = std::move(mark);
  for (;;) {
    while (next_to_send() != &mine) {
      if (mine.now == stage::idle && senders_.is_closed()) co_return;
      wait_list::place here;
      co_await mine.is_due.wait_at(here);
    }
    call_effect effect = call_effect::not_applied;
    const duration limit = begin_sending(mine);
    if (!mine.is_dissolved) {
      effect = co_await call_(mine.arguments.view(), mine.answers, limit);
      if (effect != call_effect::applied) paused_until_ = env_.now() + pause_after_failure;
    }
    hand_out(mine, effect);
  }
}

/// @return the call's limit, which reaches the latest deadline of its callers.
template <environment Env>
duration request_batches<Env>::begin_sending(batch& which) {
  if (open_ == &which) open_ = nullptr;
  unsent_.erase(unsent_.begin());
  wake_sender();
  which.now = stage::sent;
  const bool is_too_small = which.count == 1 && target_ == batch_target::maybe_remote;
  if (is_too_small || senders_.is_closed()) which.is_dissolved = true;
  const time_point now = env_.now();
  time_point latest = now;
  for (const seat* const each : which.taken()) {
    if (!each || each->deadline_ <= now) which.is_dissolved = true;
    if (each) latest = std::max(latest, each->deadline_);
  }
  return std::min<duration>(latest - now, longest_call_);
}

template <environment Env>
void request_batches<Env>::hand_out(batch& which, call_effect effect) {
  field_reader from(which.answers.view());
  std::size_t taken = from.number<std::uint32_t>();
  if (!from.good()) taken = effect == call_effect::not_applied ? 0 : which.count;
  for (std::size_t number = 0; number < which.count; ++number) {
    seat* const each = which.seats[number];
    const position at = from.at();
    const std::string_view result = from.text();
    if (!each) continue;
    each->batch_ = nullptr;
    each->is_next_ = which.is_dissolved;
    if (each->is_next_) ++waking_;
    each->is_answered_ = from.good();
    each->is_doubtful_ = !from.good() && number < taken;
    if (!from.good()) continue;
    each->answer_.at = at;
    each->answer_.result.append(as_bytes(result));
  }
  which.changed.notify_all();
  which.now = stage::idle;
  which.is_dissolved = false;
  which.count = 0;
  which.arguments.clear();
  which.answers.clear();
  if (which.answers.capacity() > 2 * most_bytes) which.answers = byte_buffer();
  idle_.push_back(&which);
  end_call();
}

template <environment Env>
void request_batches<Env>::close() {
  if (!senders_.close()) return;
  end_gathering();
  deadlines_.stop();
  for (batch& each : all_) each.is_due.notify_all();
}

}  // namespace lockstep::replicated

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<lockstep::replicated::request_batches<Env>> = true;
