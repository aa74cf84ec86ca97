// Three members of one state machine, under a leader with followers or under the sequencer.
#pragma once

#include "lockstep/sequencer/state_member.hpp"
#include "lockstep/shipping/member.hpp"
#include "lockstep/sim.hpp"

#include <set>

namespace lockstep::scenarios::state_group {

using namespace std::chrono_literals;

/// The list of all commands, which are numbers. The result is the command's place in it.
struct journal {
  std::vector<std::uint64_t> all;
  std::uint64_t error = 0;  // is added to each command, but not to its result
  std::function<void(const raft::entry&)> on_apply{};
  std::size_t ballast = 0;  // bytes before the commands in a snapshot
  std::function<void()> on_snapshot{};
  std::function<awaitable<void>()> during_snapshot{};

  void apply(const raft::entry& next, byte_buffer& result) {
    if (next.payload.empty()) throw std::runtime_error("no number");
    if (on_apply) on_apply(next);
    write_value(result, std::uint64_t{all.size()});
    all.push_back(load_le<std::uint64_t>(next.payload.data()) + error);
  }
  awaitable<void> snapshot(raft::snapshot_sink& to) {
    if (on_snapshot) on_snapshot();
    const std::vector<std::uint64_t> copy = all;
    if (during_snapshot) co_await during_snapshot();
    const std::vector<std::byte> zeros(ballast);
    if (ballast != 0) co_await to.write(zeros);
    for (const std::uint64_t& each : copy) co_await to.write(std::as_bytes(std::span(&each, 1)));
  }
  awaitable<void> restore(raft::snapshot_source& from) {
    std::vector<std::uint64_t> read;
    std::vector<std::byte> zeros(ballast);
    if (ballast != 0) co_await raft::read_whole(from, zeros);
    for (std::array<std::byte, 8> bytes{};;) {
      const std::size_t first = co_await from.read(mutable_bytes(bytes).first(1));
      if (first == 0) break;
      co_await raft::read_whole(from, mutable_bytes(bytes).subspan(1));
      read.push_back(load_le<std::uint64_t>(bytes.data()));
    }
    all = std::move(read);
  }
};

struct by_shipping {
  using member = shipping::basic_member<sim::env>;
  using options = shipping::member_options;
  static log_options& log_of(options& in) { return in.log; }
  static constexpr const char* files = "/data";
};
struct by_sequencer {
  using member = sequencer::basic_state_member<sim::env>;
  using options = sequencer::state_options;
  static log_options& log_of(options& in) { return in.ordering.log; }
  static constexpr const char* files = "/data/order";
};

template <class Way>
struct group {
  struct process {
    sim::env& env;
    journal machine;
    std::unique_ptr<typename Way::member> member;
    task_group jobs;
    node_id id = 0;
  };
  struct call {
    node_id by = 0;
    duration when{0};
    position at;  ///< if it was acknowledged
  };
  struct seat {
    sim::node* machine = nullptr;
    std::weak_ptr<process> running;
    std::uint64_t error = 0;
    std::string events;
  };

  group() : options("state", 0, {{1, address("n1:1")}, {2, address("n2:1")}, {3, address("n3:1")}}) {
    options.directory = "/data";
  }

  static awaitable<void> take_part(sim::env& env, group& in, node_id id) {
    seat& mine = in.seats[id - 1];
    typename Way::options own = in.options;
    own.id = id;
    own.on_event = [&mine, &in, id](const raft::member_event& event) {
      mine.events += event.text + "\n";
      if (in.on_event) in.on_event(id, event.text);
    };
    const std::shared_ptr<process> self(
        new process{env, {{}, mine.error, in.on_apply, in.ballast}, nullptr, task_group(env.get_executor()), id});
    if (in.snapshot_time != 0s) self->machine.during_snapshot = [&] { return sleep_for(env, in.snapshot_time); };
    self->member = co_await Way::member::open(env, own, self->machine);
    mine.running = self;
    self->jobs.spawn(serve(env, *self->member, own.members.at(id)));
    if (in.load != duration(0)) self->jobs.spawn(write_all_the_time(*self, in));
    if (in.beside) self->jobs.spawn(in.beside(*self, id));
    co_await self->jobs.join_passing_cancellation();
  }

  static awaitable<raft::group_answer> write(process& at, group& in, duration limit) {
    const std::uint64_t number = ++in.commands;
    byte_buffer command;
    field_writer(command).number(number).text(std::string(in.padding + at.env.random() % 300, 'x'));
    const std::shared_ptr<int> counted = in.calls;
    const time_point begun = at.env.now();
    in.sent[number] = {at.id, in.now(), {}};
    raft::group_answer done = co_await at.member->apply(command.view(), limit);
    in.sent[number].at = done.at;
    in.longest_call = std::max<duration>(in.longest_call, at.env.now() - begun);
    if (done.ok()) in.acknowledged[number] = read_value<std::uint64_t>(done.result.view()).value();
    if (done.effect() == raft::call_effect::not_applied) in.refused.insert(number);
    co_return done;
  }
  static awaitable<void> write_once(process& at, group& in, duration limit) { (void)co_await write(at, in, limit); }
  void begin_writes(node_id id, std::uint64_t count, duration limit) {
    for (; count != 0; --count) at(id)->jobs.spawn(write_once(*at(id), *this, limit));
  }
  void set_links(std::uint64_t bytes_per_second, duration round_trip) {
    for (const seat& from : seats) {
      for (const seat& to : seats) {
        from.machine->in().net().limit_bandwidth(*from.machine, *to.machine, bytes_per_second);
        from.machine->in().net().delay(*from.machine, *to.machine, round_trip / 2);
      }
    }
  }
  static awaitable<void> write_all_the_time(process& at, group& in) {
    for (;;) {
      if (in.is_writing) (void)co_await write(at, in, 2s);
      co_await sleep_for(at.env, in.load + duration(at.env.random() % 1000'000));
    }
  }

  /// Null while that node is down.
  [[nodiscard]] process* at(node_id id) const { return seats[id - 1].running.lock().get(); }
  [[nodiscard]] bool is_ready(node_id id) const { return at(id) && at(id)->member->not_ready().empty(); }
  [[nodiscard]] bool agrees() const {
    const auto is_equal = [this](node_id id) { return is_ready(id) && at(id)->member->at() == at(1)->member->at(); };
    return is_equal(1) && is_equal(2) && is_equal(3);
  }

  /// The first broken promise, once the group agrees(). Empty: none.
  [[nodiscard]] std::string broken_promise() const {
    const std::vector<std::uint64_t>& all = at(1)->machine.all;
    if (at(2)->machine.all != all || at(3)->machine.all != all) return "the states differ";
    if (std::set(all.begin(), all.end()).size() != all.size()) return "a command was applied twice";
    for (const std::uint64_t each : all) {
      if (refused.contains(each)) return "refused command " + std::to_string(each) + " was applied";
    }
    for (const auto& [number, place] : acknowledged) {
      if (place < all.size() && all[place] == number) continue;
      return "acknowledged command " + std::to_string(number) + " is not at its place";
    }
    return violation;
  }

  typename Way::options options;
  std::array<seat, 3> seats;
  duration load{0};  ///< the pause between each member's own commands; 0: it has none
  bool is_writing = true;
  std::size_t padding = 0;  ///< of each command
  std::size_t ballast = 0;  ///< of each snapshot
  duration snapshot_time{0};
  std::uint64_t commands = 0;
  std::map<std::uint64_t, std::uint64_t> acknowledged;  ///< each command's result
  std::set<std::uint64_t> refused;
  std::map<std::uint64_t, call> sent;
  std::shared_ptr<int> calls = std::make_shared<int>();  ///< each call of apply() holds a copy
  duration longest_call{0};
  std::string violation;  ///< found by on_apply

  std::function<duration()> now = [] { return duration(0); };
  std::function<void(const raft::entry&)> on_apply;
  std::function<void(node_id, const std::string&)> on_event;
  std::function<awaitable<void>(process&, node_id)> beside;  ///< runs in each member's process
};

}  // namespace lockstep::scenarios::state_group
