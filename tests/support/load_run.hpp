// A service with default options under load, on slow links, disks or processors in the simulator.
// Beside the load, one client writes a little, one reads, and one only keeps a session of 5 s.
#pragma once

#include "lockstep/service.hpp"
#include "lockstep/sim.hpp"
#include "lockstep/sim/service.hpp"

#include <algorithm>
#include <string>

namespace lockstep::load_test {

using namespace std::chrono_literals;

struct job {
  std::string payload;
  duration cost{};
};
struct fetch {
  std::uint64_t bytes = 0;
};
struct jobs {
  std::uint64_t done = 0;
  std::uint64_t apply(const job& it, const raft::context&) {
    sim::compute(it.cost);
    return ++done;
  }
  [[nodiscard]] std::string read(const fetch& it) const { return std::string(it.bytes, 'x'); }
};
using service = raft::service<jobs, job, fetch>;
using client = service::client<sim::env>;

enum class calls_are : std::uint8_t { writes, reads, resent_after_two_seconds };

enum class engine : std::uint8_t { raft, sequencer, shipping };

struct plan {
  std::uint64_t mbit = 0;  ///< between the members; 0: unlimited
  duration round_trip = 2ms;
  std::uint64_t client_mbit = 0;  ///< between the loading clients and the members
  duration client_round_trip{};
  duration sync{};
  std::uint64_t disk_mbit = 0;
  duration cost{};  ///< of each apply()
  std::size_t bytes = 0;
  std::int64_t calls = 1;
  duration pause{};  ///< between two calls; 0: all at once
  duration limit = duration::max();
  std::int64_t clients = 1;
  calls_are kind = calls_are::writes;
  node_id stopped = 0;              ///< so many members are down
  duration leader_dies_after{};     ///< 0: never
  duration transfer_after{};        ///< of the leadership; 0: never
  duration links_stall_for{};       ///< 3 s after the load begins
  duration members_pause_for{};     ///< as the load begins
  bool acknowledges_alone = false;  ///< outside Raft
};

struct tally {
  std::int64_t ok = 0, overloaded = 0, not_leader = 0, unknown = 0;
  duration slowest{};   ///< of the successes
  duration last_end{};  ///< of a success, since the load began
  [[nodiscard]] std::int64_t failed() const { return overloaded + not_leader + unknown; }
};

struct result {
  tally load, writer, reader;
  duration latency_afterwards{};  ///< of the writer, 2 s after the last call
  std::uint64_t elections = 0;
  std::uint64_t most_between_members = 0;  ///< bytes in one direction
  std::uint64_t from_clients = 0;
  bool has_lost_session = false;
  bool has_transferred = false;
};

class run {
 public:
  explicit run(const plan& given, std::uint64_t seed = 1, engine under = engine::raft)
      : plan_(given), simulation_(seeded(seed)), group_(add_group(under)) {
    net().options = sim::network_options();
    net().options.buffer_bytes = 4 << 20;  // the most that Linux takes by default
    for (std::int64_t number = 0; number < plan_.clients; ++number) {
      callers_.push_back(&simulation_.add("caller" + std::to_string(number),
                                          [this, number](sim::env& on) { return offer(on, number); }));
    }
    simulation_.add("writer", [this](sim::env& on) { return stand_by(on, calls_are::writes, seen_.writer); });
    simulation_.add("reader", [this](sim::env& on) { return stand_by(on, calls_are::reads, seen_.reader); });
    simulation_.add("holder", [this](sim::env& on) { return hold(on); });
    if (plan_.transfer_after != 0s) simulation_.add("operator", [this](sim::env& on) { return transfer(on); });
    for (node_id id = 1; id <= 3; ++id) slow_down(group_.member(id));
  }

  /// Ends when all calls have, or after five minutes.
  result finish() {
    sim::world& world = simulation_.in();
    world.run_for(begins - 4s);
    for (node_id id = 1; id <= plan_.stopped; ++id) group_.member(id).crash();
    world.run_for(4s - 1ms);
    seen_ = {};
    const raft::term_t term = term_;
    if (plan_.leader_dies_after != 0s)
      world.at(begins + plan_.leader_dies_after, [this] { group_.member(leader_).crash(); });
    if (plan_.links_stall_for != 0s) {
      world.at(begins + 3s, [this, &leader = group_.member(leader_)] { net().isolate(leader); });
      world.at(begins + 3s + plan_.links_stall_for, [this, &leader = group_.member(leader_)] { net().rejoin(leader); });
    }
    for (node_id id = 1; id <= 3 && plan_.members_pause_for != 0s; ++id) {
      group_.member(id).pause();
      world.at(begins + plan_.members_pause_for, [this, id] { group_.member(id).resume(); });
    }
    (void)world.run_until([this] { return seen_.load.ok + seen_.load.failed() == plan_.calls && !awaits_transfer_; },
                          5min);
    world.run_for(2s);
    result all = seen_;
    seen_.writer = {};
    (void)world.run_until([this] { return seen_.writer.ok != 0; }, 5s);
    all.latency_afterwards = seen_.writer.ok == 0 ? 5s : seen_.writer.slowest;
    all.elections = term_ - term;
    for (node_id to = 1; to <= 3; ++to) {
      for (node_id from = 1; from <= 3; ++from) {
        all.most_between_members =
            std::max(all.most_between_members, net().bytes_sent(group_.member(from), group_.member(to)));
      }
      for (const sim::node* each : callers_) all.from_clients += net().bytes_sent(*each, group_.member(to));
    }
    return all;
  }

 private:
  static constexpr duration begins = 16s;

  static sim::run_options seeded(std::uint64_t seed) {
    sim::run_options options;
    options.seed = seed;
    return options;
  }
  template <template <class...> class Engine, class Options>
  sim::service_group add_group(const Options& options) {
    sim::service_group made = sim::add_service<Engine<jobs, job, fetch>>(simulation_);
    made.options<Engine<jobs, job, fetch>>() = options;
    return made;
  }
  sim::service_group add_group(engine under) {
    if (under == engine::raft) return add_group<raft::service>(raft::node_options());
    if (under == engine::sequencer) {
      sequencer::state_options options;
      options.quorum_acks = !plan_.acknowledges_alone;
      return add_group<sequencer::service>(options);
    }
    shipping::member_options options;
    options.min_followers = plan_.acknowledges_alone ? 0 : 1;
    return add_group<shipping::service>(options);
  }
  sim::network& net() { return simulation_.in().net(); }
  duration elapsed() { return simulation_.in().elapsed(); }

  void slow_down(sim::node& member) {
    const auto link = [this](const sim::node& from, const sim::node& to, std::uint64_t mbit, duration round_trip) {
      net().limit_bandwidth(from, to, mbit * 125'000);
      net().delay(from, to, round_trip / 2);
    };
    for (node_id id = 1; id <= 3; ++id) link(member, group_.member(id), plan_.mbit, plan_.round_trip);
    for (const sim::node* each : callers_) {
      link(member, *each, plan_.client_mbit, plan_.client_round_trip);
      link(*each, member, plan_.client_mbit, plan_.client_round_trip);
    }
    member.disk_time.extra = plan_.sync;
    simulation_.in().at(begins - 1s,
                        [this, &member] { member.disk_time.bytes_per_second = plan_.disk_mbit * 125'000; });
  }

  awaitable<void> call(client& by, calls_are kind, const job& what, duration limit, tally& into) {
    const duration began = elapsed();
    const fetch wanted{what.payload.size()};
    try {
      if (kind == calls_are::reads) (void)co_await by.read(wanted, limit);
      if (kind == calls_are::writes) (void)co_await by.apply(what, limit);
      if (kind == calls_are::resent_after_two_seconds) co_await keep_resending(by, what);
      ++into.ok;
      into.slowest = std::max(into.slowest, elapsed() - began);
      into.last_end = elapsed() - begins;
    } catch (const raft::call_error& error) {
      const bool is_unknown = error.effect() == raft::call_effect::unknown;
      ++(is_unknown ? into.unknown : error.code() == errc::overloaded ? into.overloaded : into.not_leader);
    }
  }

  // As the clients of 0.3.0 do, which also hold nothing back.
  awaitable<void> keep_resending(client& by, const job& what) {
    byte_buffer command, request;
    field_writer(command).number(std::uint8_t{0});
    write_value(command, what);
    raft::encode_session_request(request, raft::session_command{plain_session_, ++sequence_, 0, command.view()});
    for (raft::group_answer got; got.result.empty();)
      got = co_await by.untyped().ask(raft::propose_method, request.view(), 2s);
  }

  awaitable<void> open_plain_session(client& by) {
    byte_buffer request;
    raft::encode_session_request(request, raft::open_session{raft::client_options().session});
    const raft::group_answer got = co_await by.untyped().ask(raft::propose_method, request.view(), duration::max());
    plain_session_ = raft::decode_opened_session(raft::decode_session_response(got.result.view()).value()).value();
  }

  static raft::client_options with_short_session() {
    raft::client_options options;
    options.session.expiry_ns = 5'000'000'000;
    return options;
  }

  awaitable<void> offer(sim::env& on, std::int64_t number) {
    client by(on, group_.cluster(), with_short_session());
    const job first;
    const job each{std::string(plan_.bytes, 'x'), plan_.cost};
    task_group calls(on.get_executor());
    (void)co_await by.apply(first);
    if (plan_.kind == calls_are::resent_after_two_seconds) co_await open_plain_session(by);
    for (; number < plan_.calls; number += plan_.clients) {
      if (const duration early = begins + number * plan_.pause - elapsed(); early > 0s) co_await sleep_for(on, early);
      calls.spawn(call(by, plan_.kind, each, plan_.limit, seen_.load));
    }
    co_await sleep_for(on, 24h);
  }

  awaitable<void> stand_by(sim::env& on, calls_are kind, tally& into) {
    client by(on, group_.cluster());
    for (const job little;;) {
      co_await call(by, kind, little, 5s, into);
      const raft::group_view seen = co_await by.untyped().group(5s);
      term_ = std::max(term_, seen.term);
      if (seen.leader != 0) leader_ = seen.leader;
      co_await sleep_for(on, 500ms);
    }
  }

  awaitable<void> hold(sim::env& on) {
    client by(on, group_.cluster(), with_short_session());
    for (const job little;; seen_.has_lost_session = true) {
      (void)co_await by.apply(little);
      co_await by.session_lost();
    }
  }

  awaitable<void> transfer(sim::env& on) {
    co_await sleep_for(on, begins + plan_.transfer_after - elapsed());
    const node_id successor = leader_ % 3 + 1;
    raft::client_options options;
    options.members.emplace_back(group_.cluster().members.at(successor));  // as lockstep-ctl does
    client by(on, group_.cluster(), options);
    (void)co_await by.untyped().transfer(successor, 1min);
    co_await sleep_for(on, 1500ms);
    seen_.has_transferred = leader_ == successor;
    awaits_transfer_ = false;
    co_await sleep_for(on, 24h);
  }

  const plan plan_;
  result seen_;
  bool awaits_transfer_ = plan_.transfer_after != 0s;
  raft::term_t term_ = 0;
  node_id leader_ = 0;
  raft::session_id plain_session_ = 0;
  std::uint64_t sequence_ = 0;
  std::vector<sim::node*> callers_;
  sim::simulation simulation_;
  const sim::service_group group_;
};

}  // namespace lockstep::load_test
