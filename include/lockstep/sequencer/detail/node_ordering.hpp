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
awaitable<outcome> basic_node<Env>::submit(submission of, duration limit) {
  typename detail::submissions<Env>::waiter self(submissions_, driver_.callers(), of,
                                                 saturating_add(env_.now(), limit));
  if (!try_submit(of)) self.result.status = driver_.ready() ? submit_status::overloaded : submit_status::not_leader;
  if (!self.result.status && !driver_.stopped() && env_.now() < self.deadline) (void)co_await self.woken.wait();
  co_return self.result;
}

template <environment Env>
bool basic_node<Env>::try_submit(const submission& of) {
  const std::size_t bytes = entry_head_bytes + of.payload.size();
  if (bytes > options_.log.max_payload_bytes) throw system_error(errc::record_too_large, "a message");
  if (of.n == 0) throw system_error(errc::malformed, "a sender's messages are numbered from 1");
  if (!driver_.ready() || !log_->has_room_for(log_format::record_bytes(bytes))) return false;
  driver_.step([&]() -> const effects& { return core_->submit(of, driver_.now()); });
  return true;
}

// --- the leader receives it, the followers its record, and the leader their acknowledgements

template <environment Env>
awaitable<void> basic_node<Env>::hear(node_id from, const frame_view& frame) {
  const std::optional<message> decoded = decode_message(frame.payload);
  if (!decoded || decoded->from != from || decoded->to != options_.core.id) {
    throw system_error(errc::malformed, "from node " + std::to_string(from));
  }
  receive(*decoded);
  co_return;
}

// A message may be dropped here: the protocol requests it again.
template <environment Env>
void basic_node<Env>::receive(const message& of) {
  if (driver_.stopped() || of.to != options_.core.id) return;
  if (driver_.ready()) return step_message(of);
  if (transfer_.copies_from() != 0 && of.type != message_type::ack) return;  // that may show a loss
  const std::size_t bytes = of.records.bytes().size() + of.payload.size();
  constexpr std::size_t max_posted = 10'000;
  if (driver_.posted() >= max_posted || posted_bytes_ + bytes > options_.core.holdback_bytes) return;
  message kept = of;
  if (!of.records.empty()) kept.records = of.records.copy();
  posted_bytes_ += bytes;
  driver_.post([this, bytes, kept, payload = std::vector(of.payload.begin(), of.payload.end())]() mutable {
    posted_bytes_ -= bytes;
    kept.payload = payload;
    step_message(kept);
  });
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
    const effects& decided = core_->receive(of, driver_.now());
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
  outbox_.send(decided);
  deliver_and_answer(decided);
  report_leader();
  // Last, so that the answered senders resume first. Their next records then share a frame with this step's bound.
  outbox_.wake();
}

// The sender verified its records when it wrote them, not when it read them, so they may be damaged.
template <environment Env>
void basic_node<Env>::append(const effects& decided, const std::vector<record_batch>& records) {
  if (records.empty() && !decided.append_own) return;
  if (log_->acked().index == log_->last().index) disk_.log_moved(env_.now());
  for (const record_batch& each : records) {
    bytes_view rest = each.bytes();
    if (const auto verdict = log_->append_encoded(rest); verdict != log_codec::record_verdict::ok) {
      log_lacks_records_ = true;
      program_.lost_records("record " + std::to_string(log_->last().index + 1) + ": " + log_codec::explain(verdict));
      return;
    }
  }
  if (!decided.append_own) return;
  const auto head = encode_head(*decided.append_own);
  const std::array<bytes_view, 2> payload{bytes_view(head), decided.append_own->payload};
  (void)log_->append(core_->epoch(), payload, state_ ? state_->choose_kind() : data_record);
}

// --- the outbox sends

template <environment Env>
void detail::outbox<Env>::send(const effects& decided) {
  bool is_answer = decided.answers_fetch;
  for (const message& each : decided.send) {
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

template <environment Env>
void detail::outbox<Env>::queue_answer(const message& of) {
  std::deque<message>& answers = queues_[of.to].answers;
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
    anything_queued_ = false;
    for (auto& [id, to] : queues_) {
      if (!flush(to)) anything_queued_ = true;
    }
    cancelled = co_await has_work_.wait();
  }
}

// Returns whether everything was sent.
template <environment Env>
bool detail::outbox<Env>::flush(member_queue& to) {
  if (to.not_before > env_.now()) return false;
  for (; !to.answers.empty(); to.answers.pop_front()) {
    if (!send_records(to, to.answers.front())) return false;
  }
  while (to.order) {
    if (!send_records(to, *to.order)) return false;
    if (to.order->at.index >= to.order->index) to.order.reset();
  }
  return true;
}

// Sends one message with as many records as fit, and advances `of` past them. Returns whether there was room.
template <environment Env>
bool detail::outbox<Env>::send_records(member_queue& to, message& of) {
  message made = of;
  if (of.index > of.at.index) {
    if (to.place.next != of.at.index + 1) {
      to.place = {};
      to.place.next = of.at.index + 1;
    }
    try {
      made.records = log_.read_unverified(to.place, options_.max_batch_bytes, visibility::staged).up_to(of.index);
    } catch (const system_error& error) {
      if (error.code() != errc::corrupt && error.code() != errc::compacted) throw;
      if (error.code() == errc::corrupt) scrubber_.suspect(of.at.index + 1);
      of.index = of.at.index;  // the member fetches the rest
      return true;
    }
    if (made.records.last() + 1 != to.place.next) to.place = {};
  }
  if (!program_.post(made)) {
    to.place = {};
    to.not_before = env_.now() + std::chrono::milliseconds(2);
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
void basic_node<Env>::deliver_and_answer(const effects& decided) {
  if (decided.deliver) {
    mark_.advance(*decided.deliver);
    deliverer_.deliver_up_to(*decided.deliver);
    if (checkpoint_.is_due(core_->delivered())) checkpoint_due_.notify_all();
  }
  for (const answer& each : decided.answers) {
    if (!submissions_.complete(each)) program_.answered(each);
  }
}

template <environment Env>
void detail::deliverer<Env>::deliver_up_to(index_t end) {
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
      last_ = next.at;
      program_.deliver(next);
    }
  }
}

}  // namespace lockstep::sequencer
