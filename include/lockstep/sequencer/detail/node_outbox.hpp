// outbox: a sequencer node's outgoing messages. It merges the records that a leader announces in one turn of the event
// loop into one message for each member, reads them from the log, and retries when the connection has no room.
#pragma once

#include "lockstep/log/append_log.hpp"
#include "lockstep/sequencer/node_options.hpp"
#include "lockstep/sequencer/program.hpp"

#include <algorithm>
#include <deque>
#include <map>
#include <optional>

namespace lockstep::sequencer::detail {

template <environment Env>
class outbox {
 public:
  outbox(Env& env, const node_options& options, basic_append_log<Env>& log, program& carrier)
      : env_(env), options_(options), log_(log), program_(carrier), has_work_(env.get_executor()) {}

  /// Sends the messages without records at once, and queues the others for run().
  void send(const effects& decided);
  /// Lets run() send the queued messages, including those that had no room before.
  void wake() {
    if (anything_queued_) has_work_.notify_all();
  }
  /// Drops the queued messages.
  void clear() {
    for (auto& [id, to] : queues_) to = member_queue();
  }
  /// Sends queued messages until it is cancelled.
  awaitable<void> run();

 private:
  struct member_queue {
    std::optional<message> order;  // the leader's announcements, merged
    std::deque<message> answers;   // to fetches
    typename basic_append_log<Env>::read_place place;
    time_point not_before{};  // set when the connection had no room
  };

  void queue_answer(const message& of);
  void queue_order(const message& of);
  bool flush(member_queue& to);
  bool send_records(member_queue& to, message& of);

  Env& env_;
  const node_options& options_;
  basic_append_log<Env>& log_;
  program& program_;
  std::map<node_id, member_queue> queues_;
  bool anything_queued_ = false;
  wait_list has_work_;
};

template <environment Env>
void outbox<Env>::send(const effects& decided) {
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
void outbox<Env>::queue_answer(const message& of) {
  std::deque<message>& answers = queues_[of.to].answers;
  if (answers.size() == options_.core.fetches_in_flight) answers.pop_front();  // the member has asked again
  answers.push_back(of);
}

template <environment Env>
void outbox<Env>::queue_order(const message& of) {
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
awaitable<void> outbox<Env>::run() {
  for (std::error_code cancelled; !cancelled;) {
    anything_queued_ = false;
    for (auto& [id, to] : queues_) {
      if (!flush(to)) anything_queued_ = true;
    }
    cancelled = co_await has_work_.wait();
  }
}

// Returns whether everything was sent.
template <environment Env>
bool outbox<Env>::flush(member_queue& to) {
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
bool outbox<Env>::send_records(member_queue& to, message& of) {
  message made = of;
  if (of.index > of.at.index) {
    if (to.place.next != of.at.index + 1) {
      to.place = {};
      to.place.next = of.at.index + 1;
    }
    made.records = log_.read(to.place, options_.max_batch_bytes, visibility::staged).up_to(of.index);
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

}  // namespace lockstep::sequencer::detail
