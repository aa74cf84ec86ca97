// A sequencer node: the path of a message, in order, from submit() at a follower to its delivery.
//
//   node      function here    input to the core  effect
//   follower  submit()         submit()           forward the message
//   leader    receive()        receive()          append its record, and send that
//   follower  receive()        receive()          append the record
//   both      (the log syncs)  persisted()        the follower acknowledges
//   leader    receive()        receive()          deliver; announce the new bound, and answer
//   follower  receive()        receive()          deliver; submit() returns
//
// core_numbering.hpp has the core's side. driver/driver.hpp passes each input to the core and its effects to perform();
// its report_durable_records() is the step after a sync.
#pragma once

#include "lockstep/sequencer/node.hpp"

#include <algorithm>
#include <array>
#include <utility>

namespace lockstep::sequencer {

// --- a node submits the message

template <environment Env>
awaitable<outcome> basic_node<Env>::submit_as(admission is, submission of, duration limit) {
  const gate::holder inside(driver_.callers());
  const time_point now = env_.now();
  const time_point deadline = saturating_add(now, limit);
  typename detail::intake<Env>::pass pass(intake_, {1, of.payload.size()}, intake_.plan(now, limit));
  if (is == admission::needed && !pass.try_enter(now)) {
    co_await detail::intake<Env>::wait_for_turn(pass, of.sender);
    if (!pass.is_admitted()) co_return outcome{submit_status::overloaded, 0};
  }
  constexpr std::size_t short_bytes = 1024;  // a longer message would delay the takeover
  const bool lacks_leader = core_->awaits_takeover() || has_lost_leader();
  if (of.payload.size() > short_bytes && lacks_leader && can_submit(of)) {
    co_return outcome{submit_status::not_leader, 0};
  }
  typename detail::submissions<Env>::waiter self(submissions_, driver_.callers(), of, std::max(now, pass.admitted_at()),
                                                 deadline);
  if (!submit_in_turn(of)) self.result.status = driver_.ready() ? submit_status::overloaded : submit_status::not_leader;
  if (!self.result.status && !driver_.stopped() && env_.now() < self.deadline) (void)co_await self.woken.wait();
  if (pass.is_admitted() && self.result.ordered() && !self.was_resubmitted) {
    intake_.finish_as(self.result.index, pass.release());
  }
  co_return self.result;
}

template <environment Env>
bool basic_node<Env>::can_submit(const submission& of) const {
  const std::size_t bytes = entry_head_bytes + of.payload.size();
  if (bytes > options_.log.max_payload_bytes) throw system_error(errc::record_too_large, "a message");
  if (of.n == 0) throw system_error(errc::malformed, "a sender's messages are numbered from 1");
  return driver_.ready() && log_->has_room_for(log_format::record_bytes(bytes));
}

template <environment Env>
bool basic_node<Env>::submit_in_turn(const submission& of) {
  if (core_->role() != role::leader) return try_submit(of);
  if (!can_submit(of)) return false;
  message own;
  own.type = message_type::submit;
  own.from = options_.core.id;
  own.sender = of.sender;
  own.n = of.n;
  own.since_ns = of.since_ns;
  own.payload = of.payload;
  dispatch(own);
  return true;
}

template <environment Env>
bool basic_node<Env>::try_submit(const submission& request) {
  if (!can_submit(request)) return false;
  driver_.step([&]() -> const effects& { return core_->submit(request, time_of_submission()); });
  return true;
}

// A state's clock may have taken the reading of another member since the takeover.
template <environment Env>
instant basic_node<Env>::time_of_submission() {
  const instant now = driver_.now();
  if (state_ && core_->role() == role::leader) core_->set_log_time(state_->log_time_ns(time_point(now)), now);
  return now;
}

// --- the leader receives it, the followers its record, and the leader their acknowledgements

template <environment Env>
awaitable<void> basic_node<Env>::hear(node_id sender, const frame_view& frame) {
  const std::optional<message> decoded = decode_message(frame.payload);
  if (!decoded || decoded->from != sender || decoded->to != options_.core.id) {
    throw system_error(errc::malformed, "from node " + std::to_string(sender));
  }
  receive(*decoded);
  co_return;
}

// A message may be dropped here: the protocol requests it again.
template <environment Env>
void basic_node<Env>::receive(const message& incoming) {
  if (driver_.stopped() || incoming.to != options_.core.id || incoming.from == incoming.to) return;
  if (driver_.ready()) return dispatch(incoming);
  const bool outlasts_catch_up = incoming.type == message_type::ack || incoming.type == message_type::submitted;
  if (transfer_.copies_from() != 0 && !outlasts_catch_up) return;  // an ack may show a loss
  const std::size_t bytes = incoming.records.bytes().size() + incoming.payload.size();
  constexpr std::size_t max_posted = 10'000;
  if (driver_.posted() >= max_posted || posted_bytes_ + bytes > options_.core.holdback_bytes) return;
  message kept = incoming;
  if (!incoming.records.empty()) kept.records = incoming.records.copy();
  posted_bytes_ += bytes;
  driver_.post([this, bytes, kept, payload = std::vector(incoming.payload.begin(), incoming.payload.end())]() mutable {
    posted_bytes_ -= bytes;
    kept.payload = payload;
    dispatch(kept);
  });
}

template <environment Env>
void basic_node<Env>::dispatch(const message& of) {
  if (of.type != message_type::submit) return step_message(of);
  typename detail::intake<Env>::pass pass(turns_, {1, of.payload.size()}, time_point::max());
  if (arriving_.empty() && pass.try_enter(env_.now())) return take_turn(of, pass.release());
  constexpr std::uint64_t overhead_bytes = 1024;
  const work_load waiting = turns_.waiting();
  if (waiting.bytes + waiting.calls * overhead_bytes >= options_.core.max_undelivered_bytes) {
    return step_message(of);  // the core numbers it within its own limit, or refuses it
  }
  arriving_.emplace_back(of);
  driver_.spawn(await_turn());
}

template <environment Env>
awaitable<void> basic_node<Env>::await_turn() {
  detail::held_message held = std::move(arriving_.front());
  arriving_.pop_front();
  typename detail::intake<Env>::pass pass(turns_, {1, held.payload.size()}, time_point::max());
  co_await pass.wait(held.head.sender);
  driver_.post([this, kept = std::move(held), admitted = pass.release()] { take_turn(kept.view(), admitted); });
}

template <environment Env>
void basic_node<Env>::take_turn(const message& of, const admission_window::ticket& admitted) {
  const index_t before = log_->last().index;
  step_message(of);
  if (log_->last().index <= before || core_->role() != role::leader) return turns_.leave(admitted);
  turns_.finish_at(before + 1, admitted);
  if (const duration gap = turns_.on_numbered(of.from, admitted); gap != duration() && !turns_pause_) {
    turns_pause_.emplace(turns_);
    driver_.spawn(resume_turns(env_.now() + gap));
  }
  // The first message under way measures the base latency, so it must not share its frame with a whole window.
  constexpr std::uint64_t first_frame_bytes = 8 << 10;
  const std::uint64_t ahead = admitted.ahead.bytes;
  if (ahead >= first_frame_bytes || ahead + admitted.own.bytes < first_frame_bytes || !driver_.ready()) return;
  try {
    outbox_.send_queued();
  } catch (...) {
    driver_.fail(std::current_exception());
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::resume_turns(time_point at) {
  co_await sleep_for(env_, at - env_.now());
  turns_pause_.reset();
}

template <environment Env>
void basic_node<Env>::step_message(const message& of) {
  const std::size_t own = of.type == message_type::submit ? entry_head_bytes + of.payload.size() : 0;
  if (own > log_->options().max_payload_bytes) return;
  // A node that has rejected a record fetches it again. A damaged chain here would even look like a conflict.
  if (of.type == message_type::fetch && !lockstep::detail::is_intact(*log_, of.at.index + 1)) {
    return scrubber_.suspect(of.at.index + 1);
  }
  const std::uint64_t held = core_->held_bytes();
  if (!log_->has_room_for(of.records.bytes().size() + held + log_format::record_bytes(own))) return;  // a slow disk
  driver_.step([&]() -> const effects& {
    const instant now = own == 0 ? driver_.now() : time_of_submission();
    if (of.from == options_.core.id) return core_->submit({of.sender, of.n, of.since_ns, of.payload}, now);
    const effects& decided = core_->receive(of, now);
    if (core_->held_bytes() > held) deliverer_.note_held_back(of.records);
    return decided;
  });
}

// --- every step ends here

template <environment Env>
void basic_node<Env>::perform(const effects& decided) {
  disk_.end_write();
  if (!decided.broken.empty()) throw detail::lost_delivery(decided.broken, log_->directory());
  if (!must_persist(decided)) append(decided, decided.append);  // otherwise persist() has appended them
  if (core_->role() == role::retired || log_lacks_records_) return driver_.exclusively(replace_core(decided));
  const effects& possible = decided.append_own && !no_space_.empty() ? core_->refuse_numbered() : decided;
  outbox_.send(possible);
  pass_answers(possible);
  deliver_some();
  report_leader();
  // Last, so that the answered senders resume first. Their next records then share a frame with this step's bound.
  outbox_.wake();
}

// A node with a full disk stays, so that its program can serve reads.
template <environment Env>
void basic_node<Env>::append(const effects& decided, const std::vector<record_batch>& records) {
  if (records.empty() && !decided.append_own) return;
  try {
    stage(decided, records);
    no_space_.clear();
  } catch (const system_error& error) {
    if (!is_disk_full(error.code()) || log_->failure()) throw;
    no_space_ = error.what();
    no_space_in_ = core_->epoch();
    log_lacks_records_ = !records.empty();
  }
}

// The sender verified its records when it wrote them, not when it read them, so they may be damaged.
template <environment Env>
void basic_node<Env>::stage(const effects& decided, const std::vector<record_batch>& records) {
  if (log_->acked().index == log_->last().index) disk_.log_moved(env_.now());
  for (const record_batch& each : records) {
    bytes_view rest = each.bytes();
    if (const auto verdict = log_->append_encoded(rest); verdict != log_codec::record_verdict::ok) {
      log_lacks_records_ = true;
      program_.lost_records("record " + std::to_string(log_->last().index + 1) + ": " + log_codec::explain(verdict));
      return;
    }
  }
  if (state_ && !records.empty()) {
    for (const record each : records.back()) {
      if (each.index == records.back().last()) state_->on_received(each);
    }
  }
  if (!decided.append_own) return;
  const auto head = encode_head(*decided.append_own);
  const std::array<bytes_view, 2> payload{bytes_view(head), decided.append_own->payload};
  const index_t index = log_->last().index + 1;
  (void)log_->append(core_->epoch(), payload,
                     state_ ? state_->on_numbered(index, decided.append_own->time_ns) : data_record);
}

// --- the outbox sends

template <environment Env>
void detail::outbox<Env>::send(const effects& decided) {
  bool is_answer = decided.answers_fetch;
  for (const message& each : decided.send) {
    if (each.type == message_type::submit || each.type == message_type::submitted) {
      send_or_hold(each);
      continue;
    }
    if (each.type != message_type::records) {
      if (each.type == message_type::fetch && each.index > each.at.index)
        program_.asked_for(each.at.index + 1, each.to);
      (void)program_.post(each);
      continue;
    }
    anything_queued_ = true;
    if (std::exchange(is_answer, false)) {
      queue_answer(each);
    } else {
      queue_order(each);
    }
  }
}

// A dropped submission would put all later ones of its sender out of turn.
template <environment Env>
void detail::outbox<Env>::send_or_hold(const message& of) {
  member_queue& to = queues_[of.to];
  if (to.held.empty() && program_.post(of)) return;
  if (!program_.link_to(of.to).connected || to.held_bytes >= options_.core.max_undelivered_bytes) return;
  to.held.emplace_back(of);
  to.held_bytes += sizeof(held_message) + of.payload.size();
  anything_queued_ = true;
}

template <environment Env>
void detail::outbox<Env>::queue_answer(const message& of) {
  std::deque<message>& answers = queues_[of.to].answers;
  std::erase_if(answers, [&of](const message& earlier) { return earlier.at == of.at; });
  if (answers.size() == options_.core.fetches_in_flight) answers.pop_front();  // the member has asked again
  answers.push_back(of);
}

template <environment Env>
void detail::outbox<Env>::queue_order(const message& of) {
  member_queue& to = queues_[of.to];
  if (!to.order) {
    to.order = of;
    return;
  }
  message& all = *to.order;
  if (all.index == all.at.index && all.at.index < of.at.index) all.at = of.at;
  all.index = std::max(all.index, of.index);
  all.bound = std::max(all.bound, of.bound);
  all.wants_ack = all.wants_ack || of.wants_ack;
}

template <environment Env>
awaitable<void> detail::outbox<Env>::run() {
  for (error_code cancelled; !cancelled;) {
    send_queued();
    cancelled = co_await has_work_.wait();
  }
}

template <environment Env>
void detail::outbox<Env>::send_queued() {
  anything_queued_ = false;
  for (auto& [id, to] : queues_) {
    if (flush(to)) continue;
    anything_queued_ = true;
    if (program_.link_to(id).connected) {
      retry_at_ = std::min(retry_at_, to.not_before);
      is_full_.notify_all();
    } else {
      to.held.clear();  // they are submitted again over the next connection
      to.held_bytes = 0;
    }
  }
}

template <environment Env>
awaitable<void> detail::outbox<Env>::retry_full_connections() {
  for (error_code cancelled; !cancelled;) {
    if (retry_at_ == time_point::max()) {
      cancelled = co_await is_full_.wait();
    } else {
      const duration pause = std::exchange(retry_at_, time_point::max()) - env_.now();
      co_await sleep_for(env_, pause);
      wake();
    }
  }
}

// Returns whether there was room.
template <environment Env>
bool detail::outbox<Env>::offer(member_queue& to, const message& of) {
  if (program_.post(of)) {
    to.pause = {};
    return true;
  }
  const duration longer = program_.link_to(of.to).connected ? to.pause + to.pause / 4 : duration(0);
  to.pause = std::clamp<duration>(longer, std::chrono::milliseconds(2), std::chrono::milliseconds(50));
  to.not_before = env_.now() + to.pause;
  return false;
}

// Returns whether everything was sent.
template <environment Env>
bool detail::outbox<Env>::flush(member_queue& to) {
  if (to.not_before > env_.now()) return false;
  for (; !to.held.empty(); to.held.pop_front()) {
    if (!offer(to, to.held.front().view())) return false;
    to.held_bytes -= sizeof(held_message) + to.held.front().payload.size();
  }
  for (; !to.answers.empty(); to.answers.pop_front()) {
    if (!send_answer(to, to.answers.front())) return false;
  }
  while (to.order) {
    if (!send_records(to, *to.order, options_.max_batch_bytes, pieces::one)) return false;
    if (to.order->at.index >= to.order->index) to.order.reset();
  }
  return true;
}

// Each answer costs the member a round trip, so the answers for one gap double in size.
template <environment Env>
bool detail::outbox<Env>::send_answer(member_queue& to, message& of) {
  const std::size_t bytes = std::max(of.at.index == to.answered ? to.answer_bytes : 0, options_.max_batch_bytes);
  if (!send_records(to, of, bytes, pieces::joined)) return false;
  to.answered = of.at.index;
  to.answer_bytes = std::min({2 * bytes, 16 * options_.max_batch_bytes, options_.log.max_payload_bytes});
  return true;
}

// A read ends with its buffer or segment, which may hold only a few records.
template <environment Env>
record_batch detail::outbox<Env>::join_following(const record_batch& first, member_queue& to, index_t wanted,
                                                 std::size_t max_bytes) {
  if (first.empty() || first.last() >= wanted || first.bytes().size() > max_bytes / 2) return first;
  const auto all = std::make_shared<byte_buffer>();
  all->append(first.bytes());
  index_t last = first.last();
  try {
    while (last < wanted && all->size() < max_bytes) {
      const std::size_t left = max_bytes - all->size();
      const record_batch next = log_.read_unverified(to.place, left, visibility::staged).up_to(wanted);
      if (next.empty() || next.bytes().size() > left) break;
      all->append(next.bytes());
      last = next.last();
    }
  } catch (const system_error&) {
    to.place = {};  // the member's next fetch begins at that record, and meets the error again
  }
  return {all->view(), first.first(), last, all};
}

// Sends one message with as many records as fit, and advances `of` past them. Returns whether there was room.
template <environment Env>
bool detail::outbox<Env>::send_records(member_queue& to, message& of, std::size_t max_bytes, pieces taken) {
  message made = of;
  if (of.index > of.at.index) {
    if (to.place.next != of.at.index + 1) {
      to.place = {};
      to.place.next = of.at.index + 1;
    }
    try {
      made.records = log_.read_unverified(to.place, max_bytes, visibility::staged).up_to(of.index);
    } catch (const system_error& error) {
      if (error.code() != errc::corrupt && error.code() != errc::compacted) throw;
      if (error.code() == errc::corrupt) scrubber_.suspect(of.at.index + 1);
      of.index = of.at.index;  // the member fetches the rest
      return true;
    }
    if (taken == pieces::joined) made.records = join_following(made.records, to, of.index, max_bytes);
    if (made.records.last() + 1 != to.place.next) to.place = {};
  }
  if (!offer(to, made)) {
    to.place = {};
    // A member that is this far behind will fetch the missing records, or catch up.
    if (of.index - of.at.index > options_.core.most_behind) of.at = log_.last();
    of.index = std::max(of.index, of.at.index);
    return false;
  }
  for (const record each : made.records) of.at = each.position();
  return true;
}

// --- each node delivers the message

template <environment Env>
void basic_node<Env>::deliver_some() {
  if (const index_t end = core_->deliverable(); end > core_->delivered() && !delivery_pauses_) {
    mark_.advance(end);
    const time_slice<Env> slice(env_);
    delivery_pauses_ = (state_ && state_->is_held()) || deliverer_.deliver_up_to(end, slice, submissions_);
    const effects& answers = core_->confirm_delivery(std::min(end, delivered().index));
    outbox_.send(answers);
    pass_answers(answers);
    if (checkpoint_.is_due(core_->delivered())) checkpoint_due_.notify_all();
    if (delivery_pauses_ && on_long_delivery_) on_long_delivery_(slice.spent());
    if (delivery_pauses_) driver_.spawn(pause_delivery(slice));
  }
  intake_.on_delivered(delivered().index);
  turns_.on_delivered(delivered().index);
  const bool is_behind = delivered().index < core_->bound();
  if (!std::exchange(was_behind_, is_behind) && !is_behind) return;  // spares most steps the clock
  const time_point now = env_.now();
  lag_.on_applied(delivered().index, now);
  lag_.on_commit(core_->bound(), now);
}

template <environment Env>
awaitable<void> basic_node<Env>::pause_delivery(time_slice<Env> after) {
  co_await after.yield();
  if (state_ && state_->is_held()) co_await state_->wait_while_held();
  delivery_pauses_ = false;
  tick_soon();
}

template <environment Env>
void basic_node<Env>::pass_answers(const effects& decided) {
  for (const answer& each : decided.answers) {
    if (!submissions_.complete(each, core_->senders())) program_.answered(each);
  }
}

template <environment Env>
bool detail::deliverer<Env>::deliver_up_to(index_t end, const time_slice<Env>& slice, submissions<Env>& waiting) {
  const bool must_yield = deliver_batches(end, slice, waiting);
  if (state_) state_->end_deliveries();
  return must_yield;
}

template <environment Env>
bool detail::deliverer<Env>::deliver_batches(index_t end, const time_slice<Env>& slice, submissions<Env>& waiting) {
  const duration before = std::exchange(worked_, {});
  while (last_.index < end) {
    if (place_.next != last_.index + 1) {
      place_ = {};
      place_.next = last_.index + 1;
    }
    const record_batch batch = log_.read(place_, std::size_t{64} << 10);
    if (batch.empty()) throw system_error(errc::corrupt, "message " + std::to_string(end) + " is not durable");
    for (const record each : batch) {
      if (each.index > end) break;
      sequencer::delivered next;
      next.at = each.position();
      next.message = *decode_entry(each.payload);
      next.held_back = was_held_back(each.index);
      next.kind = each.kind;
      if (state_ && !state_->may_deliver(next.message.time_ns)) return true;
      last_ = next.at;
      program_.deliver(next);
      waiting.on_delivered(next.message, each.index);
      if (before + slice.spent() >= time_slice<Env>::length) return true;
    }
  }
  worked_ = before + slice.spent();
  return false;
}

}  // namespace lockstep::sequencer
