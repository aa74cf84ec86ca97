// Clients of one sequencer node, each with one message in flight.
#pragma once

#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

#include "lockstep/sequencer/session.hpp"
#include "sequencer_member.hpp"

namespace lockstep::bench {

/// A node and its clients. Each client has its own session, and sends its next message when the last one is ordered.
class clients final : public sequencer_member {
 public:
  using sequencer_member::sequencer_member;

  /// The result of talk().
  struct measured {
    std::vector<float> microseconds;  ///< of each message, from its first submission until it was answered
    std::uint64_t writes = 0;         ///< of the log here; with sync_policy::always also syncs
    double seconds = 0;
  };

  /// Runs `count` clients, and waits for the answers to their last messages.
  /// @param most  how long they send, unless stop() is called earlier.
  /// @throws runtime_error if nothing is ordered for 30 s.
  awaitable<measured> talk(std::size_t count, std::size_t bytes, duration most) {
    payload_.assign(bytes, std::byte{'x'});
    while (all_.size() < count) all_.emplace_back(sequencer::session(all_.size() + 1, node().log_time_ns()));
    measured_ = measured();
    measured_.microseconds.reserve(1 << 20);
    heard_at_ = env_.now();
    ends_ = heard_at_ + most;
    task_group beside(env_.get_executor());
    beside.spawn(tick());
    beside.spawn(count_writes());
    const stopwatch watch;
    for (std::size_t i = 0; i != count; ++i) say(all_[i], env_.now());
    for (under_way_ = count; under_way_ != 0;) {
      if (std::exchange(asks_again_, false)) ask_again();
      if (answers_.empty()) (void)co_await progress_.wait();
      heard_.swap(answers_);
      for (const sequencer::answer& each : heard_) hear(each);
      heard_.clear();
    }
    measured_.seconds = watch.seconds();
    beside.cancel();
    co_await beside.join();
    co_return std::move(measured_);
  }
  void stop() { ends_ = env_.now(); }

  /// Waits until this node leads, or follows another one. @return the leader.
  awaitable<node_id> led() {
    while (leader_ == 0) (void)co_await progress_.wait();
    co_return leader_;
  }
  /// Waits for the first message of a later epoch than `before`. @return when it was delivered here.
  awaitable<time_point> ordered(epoch_t before) {
    while (delivered_epoch_ <= before) (void)co_await progress_.wait();
    co_return delivered_since_;
  }

  void deliver(const sequencer::delivered& next) override {
    if (next.at.epoch == delivered_epoch_) return;
    delivered_epoch_ = next.at.epoch;
    delivered_since_ = env_.now();
    progress_.notify_all();
  }
  void answered(const sequencer::answer& of) override {
    answers_.push_back(of);
    progress_.notify_all();
  }
  void led_by(node_id leader, epoch_t) override {
    leader_ = leader;
    asks_again_ = true;  // messages sent to the previous leader may be lost
    for (client& each : all_) each.session.reconnected();
    progress_.notify_all();
  }

 private:
  struct client {
    explicit client(sequencer::session of) : session(std::move(of)) {}
    sequencer::session session;
    time_point since{};
  };

  static sequencer::instant moment(time_point at) { return at.time_since_epoch(); }

  void say(client& by, time_point now) {
    by.since = now;
    by.session.say(payload_);
    submit(by, now);
  }

  void submit(client& by, time_point now) {
    while (const auto next = by.session.next(moment(now))) {
      if (node().try_submit(*next)) continue;
      const sequencer::answer refused{next->sender, next->n, sequencer::submit_status::overloaded, 0};
      (void)by.session.heard(refused, moment(now));
    }
  }

  void hear(const sequencer::answer& of) {
    const time_point now = env_.now();
    client& by = all_[(of.sender - 1) % most_clients];
    const bool is_ordered = by.session.heard(of, moment(now)).has_value();
    if (by.session.has_ended()) {
      // The session began before anything was ordered, and therefore before log time started.
      (void)by.session.begin_again(by.session.sender() + most_clients, node().log_time_ns());
      if (by.session.pending() == 0) by.session.say(payload_);
      submit(by, now);
    }
    if (!is_ordered) return;
    heard_at_ = now;
    measured_.microseconds.push_back(std::chrono::duration<float, std::micro>(now - by.since).count());
    if (now < ends_)
      say(by, now);
    else
      --under_way_;
  }

  void ask_again() {
    const time_point now = env_.now();
    if (now - heard_at_ > std::chrono::seconds(30)) throw std::runtime_error("no message was ordered for 30 s");
    for (client& each : all_) submit(each, now);
  }

  awaitable<void> tick() {
    real::timer timer(env_);
    for (;;) {
      timer.expires_after(std::chrono::milliseconds(20));
      if (const std::error_code ec = co_await timer.wait()) co_return;
      asks_again_ = true;
      progress_.notify_all();
    }
  }

  awaitable<void> count_writes() {
    for (;;) {
      const index_t next = node().log().acked().index + 1;
      if (const std::error_code ec = co_await node().log().readable(next, visibility::durable)) co_return;
      ++measured_.writes;
    }
  }

  static constexpr std::size_t most_clients = 1024;  // the number of senders that the nodes remember
  std::vector<client> all_;
  std::vector<std::byte> payload_;
  std::vector<sequencer::answer> answers_;
  std::vector<sequencer::answer> heard_;
  measured measured_;
  time_point ends_{};
  time_point heard_at_{};
  std::size_t under_way_ = 0;
  bool asks_again_ = false;
  node_id leader_ = 0;
  epoch_t delivered_epoch_ = 0;
  time_point delivered_since_{};
  wait_list progress_{env_.get_executor()};
};

}  // namespace lockstep::bench
