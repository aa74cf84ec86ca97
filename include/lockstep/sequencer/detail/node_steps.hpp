// A sequencer node's inputs, and the effects that they cause. See sequencer/node.hpp and driver/driver.hpp.
//
// A message that is submitted at a follower travels like this. The decisions are in core_numbering.hpp.
//
//   follower  submit()                  this file             step; the outbox forwards it
//   leader    receive()                 this file             step; number() orders it, perform() appends its record
//   leader    outbox::run()             node_outbox.hpp       sends the record
//   follower  receive()                 this file             step; perform() appends the record
//   both      report_durable_records()  driver/log_tasks.hpp  step; the follower acknowledges
//   leader    receive()                 this file             step; update_bound() finds what a majority has
//   both      deliver_and_answer()      this file             delivers up to that bound, and wakes submit()
#pragma once

#include "lockstep/sequencer/node.hpp"

#include <utility>

namespace lockstep::sequencer {

// --- submissions

template <environment Env>
bool basic_node<Env>::try_submit(const submission& of) {
  const std::size_t bytes = entry_head_bytes + of.payload.size();
  if (bytes > options_.log.max_payload_bytes) throw std::system_error(errc::record_too_large, "a message");
  if (of.n == 0) throw std::system_error(errc::malformed, "a sender's messages are numbered from 1");
  if (!driver_.ready() || !log_->has_room_for(log_format::record_bytes(bytes))) return false;
  driver_.step([&]() -> const effects& { return core_->submit(of, driver_.now()); });
  return true;
}

template <environment Env>
awaitable<outcome> basic_node<Env>::submit(submission of, duration limit) {
  typename detail::submissions<Env>::waiter self(submissions_, driver_.callers(), of,
                                                 saturating_add(env_.now(), limit));
  if (!try_submit(of)) self.result.status = driver_.ready() ? submit_status::overloaded : submit_status::not_leader;
  if (!self.result.status && !driver_.stopped() && env_.now() < self.deadline) (void)co_await self.woken.wait();
  co_return self.result;
}

// The old leader will not answer. The new leader recognizes the messages that are ordered already.
template <environment Env>
void basic_node<Env>::resubmit() {
  for (const auto* each = submissions_.oldest(); each; each = each->newer) {
    if (!each->result.status) (void)try_submit(each->what);
  }
}

// --- messages of other nodes

template <environment Env>
awaitable<void> basic_node<Env>::hear(node_id from, const frame_view& frame) {
  const std::optional<message> decoded = decode_message(frame.payload);
  if (!decoded || decoded->from != from || decoded->to != options_.core.id) {
    throw std::system_error(errc::malformed, "from node " + std::to_string(from));
  }
  receive(*decoded);
  co_return;
}

// A message may be dropped here: the protocol requests it again.
template <environment Env>
void basic_node<Env>::receive(const message& of) {
  if (driver_.stopped() || of.to != options_.core.id) return;
  if (driver_.ready()) return step_message(of);
  if (transfer_.copies_from() != 0) return;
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
  const std::uint64_t held = core_->held_bytes();
  if (!log_->has_room_for(of.records.bytes().size() + held + log_format::record_bytes(own))) return;  // a slow disk
  driver_.step([&]() -> const effects& {
    const effects& decided = core_->receive(of, driver_.now());
    if (core_->held_bytes() > held) deliverer_.note_held_back(of.records);
    return decided;
  });
}

// --- results of the election

template <environment Env>
std::error_code basic_node<Env>::lead(epoch_t epoch) {
  return on_election({options_.core.id, epoch});
}

template <environment Env>
std::error_code basic_node<Env>::follow(node_id leader, epoch_t epoch) {
  const bool is_other = leader != options_.core.id && options_.core.members.contains(leader);
  if (leader != 0 && !is_other) return errc::wrong_node;
  return on_election({leader, epoch});
}

// While the driver is busy, only the latest result is kept.
template <environment Env>
std::error_code basic_node<Env>::on_election(leader_epoch next) {
  if (driver_.stopped()) return errc::closed;
  if (driver_.ready()) return step_leader(next);
  if (const std::optional<leader_epoch>& last = leaders_.pending ? leaders_.pending : leaders_.elected) {
    const bool contradicts = next.leader != last->leader && next.leader != 0 && last->leader != 0;
    if (next.epoch < last->epoch || (next.epoch == last->epoch && contradicts)) return errc::stale_epoch;
  }
  if (!std::exchange(leaders_.pending, next)) driver_.post_first([this] { step_pending_leader(); });
  return {};
}

template <environment Env>
void basic_node<Env>::step_pending_leader() {
  const leader_epoch next = *std::exchange(leaders_.pending, std::nullopt);
  if (const std::error_code refused = step_leader(next)) program_.refused_leader(next.leader, next.epoch, refused);
}

template <environment Env>
std::error_code basic_node<Env>::step_leader(leader_epoch next) {
  std::error_code refused;
  driver_.step([&]() -> const effects& {
    const auto wall = static_cast<std::uint64_t>(env_.wall_now().time_since_epoch().count());
    const effects& decided = next.leader == options_.core.id
                                 ? core_->lead(next.epoch, driver_.now(), wall, refused)
                                 : core_->follow(next.leader, next.epoch, driver_.now(), refused);
    if (!refused) leaders_.elected = next;
    return decided;
  });
  return refused;
}

// --- effects

template <environment Env>
bool basic_node<Env>::must_persist(const effects& decided) const {
  return (decided.truncate || decided.persist) && decided.broken.empty();
}

// Copies the records, which are views of a frame that ends with the step.
template <environment Env>
awaitable<void> basic_node<Env>::persist(const effects& decided) {
  std::vector<record_batch> records;
  records.reserve(decided.append.size());
  for (const record_batch& each : decided.append) records.push_back(each.copy());
  return persist_copies(decided, std::move(records));
}

template <environment Env>
awaitable<void> basic_node<Env>::persist_copies(const effects& decided, std::vector<record_batch> records) {
  // Queued messages would describe records that are gone, or come from a deposed leader.
  if (decided.truncate || decided.persist->epoch != hard_->state().epoch) outbox_.clear();
  if (decided.truncate) {
    deliverer_.announce_truncation(*decided.truncate);
    co_await log_->truncate_suffix(*decided.truncate);
  }
  append(decided, records);
  if (decided.persist) co_await hard_->write(*decided.persist);
}

// The sender verified its records when it wrote them, not when it read them, so they may be damaged.
template <environment Env>
void basic_node<Env>::append(const effects& decided, const std::vector<record_batch>& records) {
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
  (void)log_->append(core_->epoch(), payload);
}

template <environment Env>
void basic_node<Env>::perform(const effects& decided) {
  if (!decided.broken.empty()) throw std::system_error(errc::diverged, decided.broken);
  if (!must_persist(decided)) append(decided, decided.append);  // otherwise persist() has appended them
  if (core_->role() == role::retired || log_lacks_records_) return driver_.exclusively(replace_core(decided));
  outbox_.send(decided);
  deliver_and_answer(decided);
  report_leader();
  // Last, so that the answered senders resume first. Their next records then share a frame with this step's bound.
  outbox_.wake();
}

template <environment Env>
void basic_node<Env>::deliver_and_answer(const effects& decided) {
  if (decided.deliver) {
    deliverer_.deliver_up_to(*decided.deliver);
    if (checkpoint_.is_due(core_->delivered())) checkpoint_due_.notify_all();
  }
  for (const answer& each : decided.answers) {
    if (!submissions_.complete(each)) program_.answered(each);
  }
}

template <environment Env>
void basic_node<Env>::report_leader() {
  const leader_epoch now{core_->leader(), core_->epoch()};
  if (std::exchange(leaders_.reported, now) == now) return;
  program_.led_by(now.leader, now.epoch);
  if (now.leader != 0) driver_.post([this] { resubmit(); });
}

// The core no longer matches the log: delivered messages were truncated, the node must catch up, or records arrived
// damaged. A new core is made from the log.
template <environment Env>
awaitable<void> basic_node<Env>::replace_core(const effects& last) {
  log_lacks_records_ = false;
  stored_state stored;
  if (last.taken_back) {
    stored = checkpoint_.read();
  } else {
    if (last.catch_up != 0) {
      co_await transfer_.catch_up(last.catch_up);
    } else {
      deliver_and_answer(last);  // these messages were in the log before the damaged ones arrived
      co_await transfer_.back_off_after_damage();
    }
    stored.delivered = core_->delivered();
    stored.senders = core_->senders();
  }
  co_await start_core(std::move(stored));
  report_leader();
  // The new core refuses this if the group has a later leader by now.
  if (leaders_.elected) driver_.post_first([this] { (void)step_leader(*leaders_.elected); });
}

}  // namespace lockstep::sequencer
