// The bodies of flow/admission_queue.hpp.
#pragma once

#include "lockstep/flow/admission_queue.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

namespace lockstep {

// --- work under way

template <environment Env>
bool admission_queue<Env>::admit(pass& which, time_point now) {
  seen_at_ = now;
  const instant at = now.time_since_epoch();
  const duration left = std::max(which.deadline_, now) - now;
  if (!is_bypassed_ &&
      (pauses_ != 0 || !window_.has_room(which.ticket_.own, at, left, is_contended_ || is_overloaded(now))))
    return false;
  which.ticket_ = window_.enter(which.ticket_.own, at);
  which.is_admitted_ = true;
  return true;
}

template <environment Env>
void admission_queue<Env>::finish(const ticket& done) {
  const bool is_one_of_many = done.ahead.calls >= 64 * done.own.calls;  // a few of those spare the others the clock
  if (!is_one_of_many || ++unmeasured_ % 8 == 0) window_.on_finished(done, env_.now().time_since_epoch());
  window_.leave(done);
  wake_usher();
}

// Reads no clock: an executor that ends may destroy a pass after its environment.
template <environment Env>
void admission_queue<Env>::drop(const ticket& gone) {
  window_.on_unfinished(gone, seen_at_.time_since_epoch());
  window_.leave(gone);
  wake_usher();
}

// --- waiting

// A local variable of wait().
template <environment Env>
struct admission_queue<Env>::waiter {
  waiter(pass& its, std::uint64_t of_client, time_point now)
      : call(its), queue(its.of_), inside(its.inside_), own(its.ticket_.own), client(of_client), arrived(now) {}
  waiter(const waiter&) = delete;
  ~waiter() {
    if (!is_queued || inside.owner_is_gone()) return;
    queue.dequeue(*this);
    queue.wake_usher();
  }

  pass& call;
  admission_queue& queue;
  const gate::holder inside;
  const work_load own;
  const std::uint64_t client;
  const time_point arrived;
  bool is_queued = false;
  bool is_reprieved = false;            // it waits beyond its last_chance()
  std::uint64_t admitted_before = 0;    // of its line
  detail::parked* suspended = nullptr;  // null once it is cancelled
  typename std::list<waiter*>::iterator in_line;
  typename std::multimap<time_point, waiter*>::iterator by_time;
};

// If the executor ends and destroys the usher, nothing else would release the waiters.
template <environment Env>
struct admission_queue<Env>::usher_mark {
  explicit usher_mark(admission_queue& in) noexcept : of(in), inside(in.users_) {}
  usher_mark(usher_mark&&) noexcept = default;
  ~usher_mark() {
    if (inside.owner_is_gone()) return;
    of.has_usher_ = false;
    of.usher_timer_ = nullptr;
    (void)of.take_waiters();
  }

  admission_queue& of;
  gate::holder inside;
};

template <environment Env>
admission_queue<Env>::~admission_queue() {
  users_.abandon();
  wake_usher();
  (void)take_waiters();
}

template <environment Env>
detail::parked::batch admission_queue<Env>::take_waiters() {
  detail::parked::batch all;
  while (!last_chances_.empty()) {
    waiter& next = *last_chances_.begin()->second;
    dequeue(next);
    if (next.suspended) all.add(next.suspended, errc::closed);
  }
  return all;
}

template <environment Env>
awaitable<void> admission_queue<Env>::wait(pass& which, std::uint64_t client) {
  waiter self(which, client, env_.now());
  if (is_hopeless(which, client, self.arrived)) {
    co_await sleep_for(env_, std::chrono::milliseconds(5));  // a caller that retries at once must not spin
    co_return;
  }
  enqueue(self);
  if (!std::exchange(has_usher_, true)) {
    asio::co_spawn(executor_, usher(usher_mark(*this)), [](const std::exception_ptr& failure) {
      if (failure) std::rethrow_exception(failure);
    });
  }
  detail::parked suspended;
  co_await suspended.wait(executor_, self.suspended);
  if (suspended.result()) throw system_error(suspended.result(), "a request that waits for admission");
}

// For an overload: a call that enters at the last moment needs an empty window, which would leave a long link idle.
template <environment Env>
time_point admission_queue<Env>::last_chance(const pass& of, time_point arrived) const {
  if (of.deadline_ == time_point::max() || of.deadline_ <= arrived) return of.deadline_;
  const duration needed = window_.time_alone(of.ticket_.own) * 3 / 2 + std::chrono::milliseconds(750);
  return of.deadline_ - std::min(needed, (of.deadline_ - arrived) / 4 * 3);
}

template <environment Env>
bool admission_queue<Env>::is_hopeless(const pass& which, std::uint64_t client, time_point now) const {
  const auto found = lines_.find(client);
  if (found == lines_.end() || !is_overloaded(now) || is_bypassed_) return false;
  const auto ahead = static_cast<duration::rep>(found->second.waiters.size());
  const duration patience = std::max(last_chance(which, now), now) - now;
  return found->second.pace > patience / 2 / ahead;
}

template <environment Env>
void admission_queue<Env>::enqueue(waiter& added) {
  if (!is_overloaded(added.arrived)) overloaded_until_ = {};
  line& its = lines_[added.client];
  added.in_line = its.waiters.insert(its.waiters.end(), &added);
  added.by_time = last_chances_.emplace_hint(last_chances_.end(), last_chance(added.call, added.arrived), &added);
  added.admitted_before = its.admitted;
  added.is_queued = true;
  waiting_ = waiting_ + added.own;
  if (its.waiters.size() == 1) take_turn(added.client, its);
  if (its.waiters.size() == 1 || added.by_time == last_chances_.begin()) wake_usher();
}

template <environment Env>
void admission_queue<Env>::dequeue(waiter& gone) {
  const auto its = lines_.find(gone.client);
  its->second.waiters.erase(gone.in_line);
  last_chances_.erase(gone.by_time);
  gone.is_queued = false;
  dequeued_at_ = seen_at_;
  waiting_ = waiting_ - gone.own;
  if (!its->second.waiters.empty()) return;
  turns_.erase(its->second.turn);
  lines_.erase(its);
}

// A call costs its larger share of the window, in calls or in bytes.
template <environment Env>
void admission_queue<Env>::take_turn(std::uint64_t client, line& of) {
  constexpr std::uint64_t whole = 1 << 20;
  const work_load own = of.waiters.front()->own;
  const work_load size = window_.size();
  const std::uint64_t share = std::max(own.calls * whole / size.calls, own.bytes * whole / size.bytes);
  of.turn = turns_.emplace(virtual_time_ + std::clamp<std::uint64_t>(share, 1, 4 * whole), client);
}

// --- admitting and refusing

// Resumes each waiter inside this coroutine, so that no later call can overtake it.
template <environment Env>
awaitable<void> admission_queue<Env>::usher(usher_mark given) {
  if (given.inside.owner_is_gone()) co_return;
  admission_queue& self = given.of;
  typename Env::timer timer(self.env_);
  const usher_mark mark = std::move(given);
  co_await asio::post(self.executor_, use_awaitable);  // the first waiter has not suspended yet
  while (!mark.inside.owner_is_gone() && !self.turns_.empty()) {
    self.usher_timer_ = nullptr;
    if (waiter* const next = self.next_to_resume(self.env_.now())) {
      if (next->suspended) next->suspended->resume_now({});
      continue;
    }
    self.usher_timer_ = &timer;
    timer.expires_at(self.last_chances_.begin()->first);
    (void)co_await timer.wait();
  }
}

// Whether the line has moved steadily, and yet too slowly for its last call.
template <environment Env>
bool admission_queue<Env>::is_outgrown(const waiter& due, time_point now) const {
  const line& its = lines_.at(due.client);
  const duration left = std::max(its.waiters.back()->call.deadline_, now) - now;
  const bool is_steady = steady_since_ < due.arrived && admitted_at_ > due.arrived;
  return is_steady && its.pace > (left - left / 8) / static_cast<duration::rep>(its.waiters.size());
}

template <environment Env>
void admission_queue<Env>::note_overload(const waiter& shown_by, time_point now) {
  const duration lasts = std::max<duration>(30 * (now - shown_by.arrived), std::chrono::seconds(10));
  overloaded_until_ = std::max(overloaded_until_, now + lasts);
}

// A burst, a pause or an election is no overload, so a call waits through those for as long as it could still finish.
template <environment Env>
auto admission_queue<Env>::next_to_refuse(waiter& first, time_point now) -> waiter* {
  const auto too_late_at = [this](const waiter& of) {
    return of.call.deadline_ - window_.sure_time_alone(of.own) * 9 / 8;
  };
  if (first.is_reprieved && is_overloaded(now)) return &first;
  waiter* late = too_late_at(first) <= now ? &first : nullptr;
  while (!late && last_chances_.begin()->first <= now) {
    waiter& due = *last_chances_.begin()->second;
    if (is_outgrown(due, now)) note_overload(due, now);
    if (is_overloaded(now)) return &due;
    if (too_late_at(due) <= now) late = &due;
    due.is_reprieved = true;
    last_chances_.erase(std::exchange(due.by_time, last_chances_.emplace(too_late_at(due), &due)));
  }
  if (late && admitted_at_ > late->arrived) note_overload(*late, now);
  return late;
}

// Takes a waiter out of the queue, admitted or refused. Null: all go on waiting.
template <environment Env>
auto admission_queue<Env>::next_to_resume(time_point now) -> waiter* {
  const auto [turn, client] = *turns_.begin();
  line& its = lines_.at(client);
  waiter& first = *its.waiters.front();
  seen_at_ = now;
  if (waiter* const refused = is_bypassed_ ? nullptr : next_to_refuse(first, now)) {
    dequeue(*refused);
    return refused;
  }
  if ((!is_bypassed_ && window_.must_drain(now.time_since_epoch())) || !admit(first.call, now)) return nullptr;
  virtual_time_ = turn;
  if (2 * (now - std::exchange(admitted_at_, now)) > now - first.arrived) steady_since_ = now;
  its.pace = (now - first.arrived) / static_cast<duration::rep>(++its.admitted - first.admitted_before);
  const bool has_more = its.waiters.size() > 1;
  dequeue(first);
  if (has_more) {
    turns_.erase(its.turn);
    take_turn(client, its);
  }
  return &first;
}

}  // namespace lockstep
