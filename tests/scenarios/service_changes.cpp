// A service is upgraded member by member, back, and again under faults, while old and new clients deposit. Every answer
// must be exact, and no member may stop. Then the seed picks one more trial, such as an edit that must be refused.
#include "scenarios.hpp"

#include "lockstep/sim/service.hpp"

#include <map>
#include <string>

namespace lockstep::scenarios {
namespace service_changes_scenario {

struct overdraw {};
struct drift {
  bool shows = false;  // in the answer, or only in the state
};
struct remind {
  duration after{};
};
struct reminders {};

// The first accounts are large, to make a snapshot take several pieces.
std::string name_of(std::uint64_t account) {
  return std::to_string(account) + std::string(account < 4 ? 40'000 : 0, ' ');
}

namespace v1 {
struct deposit {
  std::uint64_t account = 0;
  std::int64_t amount = 0;
};
struct receipt {
  std::int64_t balance = 0;
};
struct bank {
  raft::cow_map<std::string, std::int64_t> all;
  std::int64_t fees = 0;

  receipt apply(const deposit& it, const raft::context&) { return {all[name_of(it.account)] += it.amount}; }
  void apply(const overdraw&, const raft::context&) { throw raft::rejected("no funds"); }
};
using service = raft::service<bank, deposit, overdraw>;
}  // namespace v1

namespace v2 {
struct deposit {
  std::uint64_t account = 0;
  std::int64_t amount = 0;
  std::int64_t bonus = 0;
};
struct receipt {
  std::int64_t balance = 0;
  std::int64_t deposits = 0;
};
template <int Drift = 0>
struct bank {
  static constexpr unsigned version = 1;
  raft::cow_map<std::string, std::int64_t> all;
  std::int64_t fees = 0;
  std::int64_t deposits = 0;
  std::optional<raft::log_time> reminder;
  std::int64_t reminded = 0;

  receipt apply(const deposit& it, const raft::context& now) {
    if (now.version >= 1) ++fees;
    if (!reminder) reminder = now.time + 300ms;
    return {all[name_of(it.account)] += it.amount + it.bonus, ++deposits};
  }
  void apply(const overdraw&, const raft::context&) { throw raft::rejected("the balance is too low"); }
  std::int64_t apply(const drift& it, const raft::context&) { return it.shows ? Drift : (fees += Drift, 0); }
  void apply(const remind& it, const raft::context& now) { reminder = now.time + it.after; }
  [[nodiscard]] std::int64_t read(const reminders&) const { return reminded; }

  [[nodiscard]] std::optional<raft::log_time> next_deadline() const { return reminder; }
  void on_deadline(const raft::context&) {
    reminder.reset();
    ++reminded;
    ++fees;
  }
};
using service = raft::service<bank<>, deposit, overdraw, drift, remind, reminders>;
using drifting = raft::service<bank<1>, deposit, overdraw, drift, remind, reminders>;
using without_remind = raft::service<bank<>, deposit, overdraw, drift, raft::retired<3>, reminders>;
}  // namespace v2

namespace swapped {  // v2, with two fields of a request that have changed places
struct deposit {
  std::uint64_t account = 0;
  std::int64_t bonus = 0;
  std::int64_t amount = 0;
};
struct bank {
  static constexpr unsigned version = 1;
  v2::receipt apply(const deposit&, const raft::context&) { return {}; }
  [[nodiscard]] std::optional<raft::log_time> next_deadline() const { return std::nullopt; }
  void on_deadline(const raft::context&) {}
  awaitable<void> snapshot(raft::snapshot_sink&) { co_return; }
  awaitable<void> restore(raft::snapshot_source&) { co_return; }
};
using service = raft::service<bank, deposit>;
}  // namespace swapped

struct known {
  explicit known(const sim::service_group& members) : group(members) {}
  sim::service_group group;
  std::uint64_t accounts = 0;
  std::uint64_t answers = 0;
  std::uint64_t bonuses = 0;
  bool is_closed = false;  // the customers stop
  std::string expected;    // the reason for which member 3 must stop
  bool has_stopped = false;
};

template <class Service, class Deposit>
awaitable<void> deposit_forever(sim::env& on, known& in) {
  typename Service::template client<sim::env> client(on, in.group.cluster());
  Deposit next;
  next.account = ++in.accounts;
  next.amount = 1;
  for (std::int64_t balance = 0; !in.is_closed;) {
    co_await sleep_for(on, std::chrono::milliseconds(on.random() % 300));
    std::int64_t bonus = 0;
    if constexpr (requires { next.bonus; }) bonus = next.bonus = on.random() % 3 == 0 ? 100 : 0;
    try {
      if (on.random() % 8 == 0) co_await client.apply(overdraw());
      const auto got = co_await client.apply(next);
      sim::simulation::require(got.balance == (balance += 1 + bonus), "a balance is not what was deposited");
      ++in.answers;
      if (bonus != 0) ++in.bonuses;
    } catch (const raft::rejected&) {
    } catch (const raft::call_error& error) {
      if (error.effect() != raft::call_effect::not_applied) throw;
    }
  }
  co_await sleep_for(on, 1h);
}

// Sends the new field without asking for the group's shape, as a client of an older release does.
awaitable<void> insist(sim::env& on, known& in) {
  v2::service::client client(on, in.group.cluster());
  const v2::deposit with_bonus{++in.accounts, 1, 100};
  byte_buffer command;
  write_value(command, std::uint8_t{0});
  write_value(command, with_bonus);
  while (!in.is_closed) {
    (void)co_await client.untyped().apply(command.view());
    co_await sleep_for(on, 700ms);
  }
  co_await sleep_for(on, 1h);
}

void visit(sim::simulation& of, known& in, awaitable<void> (*work)(sim::env&, known&)) {
  sim::node& visitor = of.in().add_node("visitor");
  visitor.start([&in, work](sim::env& on) { return work(on, in); });
  of.require(of.in().run_until([&] { return !visitor.running(); }, 120s), "a visitor was not served");
  if (visitor.failure()) throw std::runtime_error("a visitor has failed: " + visitor.failure_text());
}

// --- the last trials

awaitable<void> await_reminder(sim::env& on, known& in) {
  v2::service::client client(on, in.group.cluster());
  const remind soon{1s};
  co_await client.apply(soon);
  const std::int64_t before = co_await client.read(reminders());
  co_await sleep_for(on, 5s);
  const std::int64_t after = co_await client.read(reminders());
  sim::simulation::require(after == before + 1, "a deadline has passed unnoticed in an idle group");
}

awaitable<void> outlast_other_sessions(sim::env& on, known& in) {
  v2::service::client holder(on, in.group.cluster());
  const remind late{1h};
  co_await holder.apply(late);
  const raft::session_id mine = holder.session();
  raft::client_options brief;
  for (int count = 0; count < 30; ++count) {
    if (count == 29) brief.session.expiry_ns = 1'000'000'000;
    v2::service::client other(on, in.group.cluster(), brief);
    co_await other.apply(late);
  }
  co_await sleep_for(on, 3s);
  co_await holder.apply(late);
  sim::simulation::require(holder.session() == mine, "other clients have ended a live session");
}

template <bool Shows>
awaitable<void> cause_drift(sim::env& on, known& in) {
  v2::service::client client(on, in.group.cluster());
  co_await sleep_for(on, 3s);  // so that all members apply the whole period
  (void)co_await client.apply(drift{Shows});
}

awaitable<void> send_remind(sim::env& on, known& in) {
  v2::service::client client(on, in.group.cluster());
  const remind late{1h};
  co_await client.apply(late);
}

void try_last(sim::simulation& of, known& in) {
  const sim::service_group& group = in.group;
  switch (of.seed() % 6) {
    case 0: return visit(of, in, &await_reminder);
    case 1: return visit(of, in, &outlast_other_sessions);
    case 2:
      in.expected = " is at position ";
      group.run_version<swapped::service>(3);
      break;
    case 3:
      in.expected = "request 3 is unknown";
      group.options().snapshot_after_bytes = 64U << 20;
      for (node_id id = 1; id <= 3; ++id) group.run_version<v2::service>(id);
      visit(of, in, &send_remind);
      group.run_version<v2::without_remind>(3);
      break;
    default:
      in.expected = "this node is in the minority";
      group.options().checks.stops_without_majority = false;
      for (node_id id = 1; id <= 2; ++id) group.run_version<v2::service>(id);
      group.run_version<v2::drifting>(3);
      visit(of, in, of.seed() % 6 == 4 ? &cause_drift<true> : &cause_drift<false>);
  }
  of.require(of.in().run_until([&] { return in.has_stopped; }, 10s), "member 3 has not stopped with: " + in.expected);
}

void run(sim::simulation& of) {
  const auto owner = std::make_shared<known>(sim::add_service<v1::service>(of));
  of.keep(owner);
  known& in = *owner;
  const sim::service_group& group = in.group;
  if (of.seed() % 5 != 0) in.accounts = 4;  // a small state has many more snapshots
  of.on_end = [&in, forgive = of.on_end](sim::node& ended) {
    const bool is_expected = !in.expected.empty() && ended.failure_text().find(in.expected) != std::string::npos;
    in.has_stopped = in.has_stopped || (is_expected && &ended == &in.group.member(3));
    if (!in.has_stopped) forgive(ended);
  };
  of.add("old", [&in](sim::env& on) { return deposit_forever<v1::service, v1::deposit>(on, in); });
  of.add("new", [&in](sim::env& on) { return deposit_forever<v2::service, v2::deposit>(on, in); });
  of.add("blind", [&in](sim::env& on) { return insist(on, in); });
  of.require(of.in().run_until([&] { return in.answers != 0; }, 60s), "the new group does not answer");

  const auto at = [&of](duration after, auto step) { of.in().at(of.in().elapsed() + after, step); };
  for (const node_id id : {1U, 2U}) {
    at(id * 1s, [group, id] { group.run_version<v2::service>(id); });
    at(5s + id * 1s, [group, id] { group.run_version<v1::service>(id); });
  }
  group.upgrade<v2::service>(6s, 7s);
  sim::fault_plan_options faults;
  faults.lasts = 16s;
  of.chaos(faults);
  of.calm();
  const std::uint64_t before = in.bonuses;
  of.require(of.in().run_until([&] { return in.bonuses > before; }, 60s), "the upgraded group refuses the new field");
  in.is_closed = true;
  group.require_equal_states();
  try_last(of, in);
}

}  // namespace service_changes_scenario

sim::scenario service_changes() {
  return {"service_changes", "a service that is upgraded and rolled back, whose members stay equal or stop",
          &service_changes_scenario::run};
}

}  // namespace lockstep::scenarios
