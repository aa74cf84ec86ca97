// outbox: a sequencer node's outgoing messages. It merges the records that a leader announces in one turn of the event
// loop into one message for each member, reads them from the log, and retries when the connection has no room.
// Its functions are in node_ordering.hpp.
#pragma once

#include "lockstep/env/sleep.hpp"
#include "lockstep/log/scrubber.hpp"
#include "lockstep/sequencer/node_options.hpp"
#include "lockstep/sequencer/program.hpp"

#include <deque>
#include <map>
#include <optional>

namespace lockstep::sequencer::detail {

/// A message without records that owns its payload.
struct held_message {
  explicit held_message(const message& of) : head(of), payload(of.payload.begin(), of.payload.end()) {}
  [[nodiscard]] message view() const {
    message whole = head;
    whole.payload = payload;
    return whole;
  }

  message head;
  std::vector<std::byte> payload;
};

template <environment Env>
class outbox {
 public:
  outbox(Env& env, const node_options& options, basic_append_log<Env>& log, program& carrier,
         basic_scrubber<Env>& scrubber)
      : env_(env),
        options_(options),
        log_(log),
        program_(carrier),
        scrubber_(scrubber),
        has_work_(env.get_executor()),
        is_full_(env.get_executor()) {}

  /// Sends the messages without records at once, and queues the others for run().
  void send(const effects& decided);
  /// Lets run() send the queued messages, including those that had no room before.
  void wake() {
    if (anything_queued_) has_work_.notify_all();
  }
  /// The same, inside this call.
  void send_queued();
  /// Drops the queued messages.
  void clear() {
    for (auto& [id, to] : queues_) to = member_queue();
  }
  /// Sends queued messages until it is cancelled.
  awaitable<void> run();
  /// Wakes run() while a connection has no room, until it is cancelled.
  awaitable<void> retry_full_connections();

  /// Whether submissions or their answers wait for room.
  [[nodiscard]] bool holds_for(node_id member) const {
    const auto found = queues_.find(member);
    return found != queues_.end() && !found->second.held.empty();
  }

 private:
  struct member_queue {
    std::deque<held_message> held;  // submit and submitted
    std::size_t held_bytes = 0;
    index_t answered = 0;          // the last record of the last answer
    std::size_t answer_bytes = 0;  // the limit for a fetch that continues there
    std::optional<message> order;  // the leader's announcements, merged
    std::deque<message> answers;   // to fetches
    typename basic_append_log<Env>::read_place place;
    time_point not_before{};  // set when the connection had no room
    duration pause{};         // grows until there is room again
  };

  enum class pieces : bool { one, joined };  // of the log, in one message

  void queue_answer(const message& of);
  void queue_order(const message& of);
  bool flush(member_queue& to);
  bool send_records(member_queue& to, message& of, std::size_t max_bytes, pieces taken);
  record_batch join_following(const record_batch& first, member_queue& to, index_t wanted, std::size_t max_bytes);
  bool send_answer(member_queue& to, message& of);
  void send_or_hold(const message& of);
  bool offer(member_queue& to, const message& of);

  Env& env_;
  const node_options& options_;
  basic_append_log<Env>& log_;
  program& program_;
  basic_scrubber<Env>& scrubber_;
  std::map<node_id, member_queue> queues_;
  bool anything_queued_ = false;
  wait_list has_work_;
  time_point retry_at_ = time_point::max();
  wait_list is_full_;
};

}  // namespace lockstep::sequencer::detail
