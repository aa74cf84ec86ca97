// The function bodies of lockstep/state/detail/member_parts.hpp.
#pragma once

#include "lockstep/state/detail/member_parts.hpp"

namespace lockstep::detail {

// --- running

template <environment Env>
awaitable<void> member_parts<Env>::open() {
  struct copying_sink final : replicated::snapshot_sink {
    explicit copying_sink(byte_buffer& copy) : to(copy) {}
    awaitable<void> write(bytes_view bytes) override { co_return to.append(bytes); }
    byte_buffer& to;
  };
  if (std::exchange(is_open_, true)) co_return;
  if (state_.machine().stored()) throw std::invalid_argument("a state machine with its own disk needs Raft");
  markers_.load_for_start();
  open_clock_file();
  if (clock_file_) clock_.offer(id_, clock_file_->last(), clock_file_->log_time());
  copying_sink to(initial_);
  co_await state_.machine().snapshot(to);
}

template <environment Env>
awaitable<void> member_parts<Env>::run() {
  take_clock_offers();
  tasks_.spawn(keep_clock_file());
  tasks_.spawn(keep_comparing());
  tasks_.spawn(room_.run());
  exchange_.start(tasks_);
  first_failure failure;
  co_await failure.of(tasks_.join_passing_cancellation());
  stop();
  failure.rethrow();
}

template <environment Env>
void member_parts<Env>::stop() {
  has_stopped_ = true;
  room_.stop();
  exchange_.stop();
  changed_.notify_all();
}

template <environment Env>
awaitable<void> member_parts<Env>::keep_comparing() {
  for (std::string reported; !has_stopped_;) {
    state_.look();
    if (const std::string advice = state_.take_advice(); !advice.empty()) warn(about::snapshot, advice);
    if (reported != state_.difference()) {
      reported = state_.difference();
      if (!reported.empty()) warn(about::divergence, reported);
    }
    (void)co_await changed_.wait(state_.idle_at());
  }
}

// --- the other members

template <environment Env>
void member_parts<Env>::on_facts_of(node_id id) {
  if (const replicated::detail::member_facts* const theirs = facts_.of(id)) {
    clock_.offer(id, theirs->clock.last, theirs->clock.time_ns);
    take_clock_offers();
    room_.on_wanted(theirs->room.wanted);
  }
  changed_.notify_all();
  if (on_facts) on_facts();
}

template <environment Env>
std::vector<replicated::detail::announcement> member_parts<Env>::announcements() const {
  std::vector<replicated::detail::announcement> all;
  members_.for_each_member([&](node_id id) {
    if (id != id_) all.push_back({id, facts_.announcement_of(id), facts_.of(id) != nullptr});
  });
  return all;
}

template <environment Env>
awaitable<void> member_parts<Env>::ask_others(time_point deadline) {
  const duration patience = is_new() ? duration(std::chrono::milliseconds(250)) : duration(std::chrono::seconds(1));
  const time_point until = env_.now() + std::min<duration>((deadline - env_.now()) / 2, patience);
  if (must_ask_others()) exchange_.hurry();
  while (must_ask_others() && exchange_.is_trying() && env_.now() < until && !has_stopped_) {
    const error_code ended = co_await changed_.wait(until);
    if (is_cancelled(ended)) throw system_error(ended);
  }
  has_asked_ = true;
}

template <environment Env>
awaitable<void> member_parts<Env>::ask_all(time_point until) {
  exchange_.hurry();
  while (exchange_.is_trying() && env_.now() < until && !has_stopped_) (void)co_await changed_.wait(until);
}

// --- log time

template <environment Env>
void member_parts<Env>::take_clock_offers() {
  if (clock_.has_offers() && !state_.is_torn() && !has_stopped_) clock_.take_offers(snapshots_.log(), followed());
}

// Without the file, log time only loses the time since the last command. So no error of it stops the member.
template <environment Env>
void member_parts<Env>::open_clock_file() {
  const std::string path = file_paths::join(directory_, "clock");
  try {
    clock_file_.emplace(env_, path);
  } catch (const system_error& error) {
    if (needs_other_copy(error)) (void)remove_if_present(env_, path);
  }
}

template <environment Env>
awaitable<void> member_parts<Env>::keep_clock_file() {
  for (;;) {
    co_await sleep_for(env_, std::chrono::seconds(1));
    const replicated::detail::clock_reading now = own_clock();
    // A member that still replays its log has not taken the stored reading yet.
    if (has_stopped_ || now.time_ns == 0 || now.last.index < last_index()) continue;
    if (!clock_file_) open_clock_file();
    try {
      if (clock_file_) co_await clock_file_->note_aside(now.last, now.time_ns);
    } catch (const system_error&) {
      clock_file_.reset();
    }
  }
}

// --- records

template <environment Env>
record_kind member_parts<Env>::kind_of_next(std::optional<record_kind> last) const {
  using replicated::detail::support;
  const history all = last ? std::max(history_, history_of(*last)) : history_;
  if (all == history::with_sessions) return session_record;
  const support least = all == history::empty ? support::unheard : support::whole;
  return support_for(announcements(), senders_feature) >= least ? session_record : data_record;
}

template <environment Env>
void member_parts<Env>::apply(replicated::entry next, record_kind kind) {
  if (kind != session_record) next.session = 0;
  history_ = std::max(history_, history_of(kind));
  clock_.follow_applied(next.at, next.time_ns, /*is_replayed=*/next.at.index <= last_old_);
  result_.clear();
  try {
    state_.apply(next, result_);
  } catch (const std::exception& error) {  // the engines would take a system_error for their disk's, and try again
    throw replicated::apply_failed(failure_.emplace(next.at.index, error.what()));
  }
  state_.pass(next.at);
  room_.on_applied(next.payload.size());
  results_.add(next.at, result_);
}

template <environment Env>
void member_parts<Env>::end_batch() {
  take_clock_offers();
  if (state_.end_batch(env_.now())) changed_.notify_all();
}

// --- snapshots

template <environment Env>
awaitable<void> member_parts<Env>::snapshot(snapshot_writer& to, bytes_view head) {
  if (history_ == history::with_sessions) field_writer(to.pending()).text("");
  field_writer(to.pending()).text(as_text(head));
  return write_state(to);
}

template <environment Env>
awaitable<void> member_parts<Env>::write_state(snapshot_writer& to) {
  try {
    co_await state_.save(to, &room_);
  } catch (const replicated::unrestorable_state& why) {  // the older snapshot and the log stay
    throw system_error(errc::malformed, why.what());
  }
}

template <environment Env>
auto member_parts<Env>::split(bytes_view snapshot) -> snapshot_parts {
  field_reader from(snapshot);
  const bytes_view first = as_bytes(from.text());
  const bytes_view head = first.empty() ? as_bytes(from.text()) : first;
  return {first.empty(), head, from.rest()};
}

template <environment Env>
awaitable<void> member_parts<Env>::restore(snapshot_parts parts, position upto, std::uint64_t time_ns) {
  results_.clear();
  snapshot_reader from(parts.machine);
  co_await state_.restore(&from, upto, parts.machine.size());
  clock_.set(upto.index, time_ns);
  const history older = time_ns == 0 ? history::empty : history::without_sessions;
  history_ = parts.has_sessions ? history::with_sessions : older;
  notify_changed();
}

}  // namespace lockstep::detail
