// The rows of cancellation.hpp for the three kinds of member, and for Raft's backups, hosts, clients and watches.
#include "cancellation.hpp"

#include "lockstep/raft.hpp"
#include "lockstep/raft/host.hpp"
#include "lockstep/raft/operators.hpp"
#include "lockstep/raft/recover.hpp"

#include "scenarios/state_group.hpp"

namespace lockstep::cancellation::members {
namespace {

using scenarios::state_group::by_sequencer;
using scenarios::state_group::by_shipping;

// It suspends while it restores, as a large state does.
struct journal : scenarios::state_group::journal {
  awaitable<void> restore(raft::snapshot_source& from) {
    co_await detail::yield_to_cancellation();
    co_await scenarios::state_group::journal::restore(from);
  }
};

// --- any kind of member

struct by_raft {
  using member = raft::basic_member<sim::env, journal>;
  static constexpr const char* files = "/data";
};

// A group of one member.
template <class Way>
struct alone {
  explicit alone(sim::env& on) : env(on) {}

  static auto options() {
    if constexpr (std::is_same_v<Way, by_raft>) {
      raft::node_options made;
      made.core.id = 1;
      made.members[1] = "n1:1";
      made.snapshot_after_bytes = 1;
      return made;
    } else {
      typename Way::options made;
      made.id = 1;
      made.members[1] = address("n1:1");
      made.snapshots.snapshot_after_bytes = 1;
      made.snapshots.keep_log_bytes = 0;
      return made;
    }
  }
  awaitable<void> open() {
    member.reset();
    machine.all.clear();
    auto with = options();
    with.directory = "/data";
    return store(Way::member::open(env, with, machine), member);
  }
  /// @return how many commands came before it.
  awaitable<std::uint64_t> apply() {
    const raft::group_answer done = co_await member->apply(as_bytes("a command"), 20s);
    if (!done.ok()) throw system_error(done.error);
    ++acknowledged;
    co_return read_value<std::uint64_t>(done.result.view()).value();
  }
  awaitable<void> apply_and_close() {
    co_await until_closed(drop(apply()));
    co_await member->close();
  }
  /// Runs the opened member, and expects that it works and has lost nothing.
  awaitable<void> use_and_close(task_group& beside, duration idle = 200ms) {
    beside.spawn(member->run());
    const std::uint64_t before = co_await apply();
    EXPECT_GE(before + 1, acknowledged);
    co_await sleep_for(env, idle);
    co_await member->close();
    co_await beside.join();
  }

  sim::env& env;
  journal machine;
  std::unique_ptr<typename Way::member> member;
  std::uint64_t acknowledged = 0;
};

template <class Way, bool HasData>
awaitable<void> member_open(trial& in) {
  auto& it = in.make<alone<Way>>(in.env);
  if (HasData) {
    co_await it.open();
    co_await it.use_and_close(in.beside, 2s);  // long enough for a snapshot
  }
  const bool won = co_await in.race(it.open());
  sim::simulation::require((it.member != nullptr) == won, "a discarded member cannot be closed");
  if (!won) co_await it.open();
  co_await it.use_and_close(in.beside);
}

template <class Way>
awaitable<void> member_run(trial& in) {
  auto& it = in.make<alone<Way>>(in.env);
  co_await it.open();
  in.beside.spawn(it.apply_and_close());
  (void)co_await in.race(it.member->run());
  co_await it.member->close();
  co_await in.beside.join();
  co_await it.open();
  co_await it.use_and_close(in.beside);
}

// serve() closes the member, so its log is free at once.
template <class Way>
awaitable<void> member_serve(trial& in) {
  auto& it = in.make<alone<Way>>(in.env);
  co_await it.open();
  in.beside.spawn(it.apply_and_close());
  awaitable<void> serving = serve(in.env, *it.member, address("n1:1"));
  (void)co_await in.race(std::move(serving));
  auto opened = co_await log_type::open(in.env, Way::files + std::string("/log"));
  co_await opened.log->close();
  co_await in.beside.join();
  co_await it.open();
  co_await it.use_and_close(in.beside);
}

template <class Way>
awaitable<void> member_close(trial& in) {
  auto& it = in.make<alone<Way>>(in.env);
  co_await it.open();
  in.beside.spawn(it.member->run());
  (void)co_await it.apply();
  (void)co_await in.race(it.member->close());
  co_await in.beside.join();
  co_await it.open();
  co_await it.use_and_close(in.beside);
}

// The cancelled command is applied at most once, and the next one gets its own result.
template <class Way>
awaitable<void> member_apply(trial& in) {
  auto& it = in.make<alone<Way>>(in.env);
  co_await it.open();
  in.beside.spawn(it.member->run());
  (void)co_await it.apply();
  const bool won = co_await in.race(drop(it.member->apply(as_bytes("cancelled"), 5s)));
  const std::uint64_t before = co_await it.apply();
  EXPECT_THAT(before, testing::AnyOf(2U, won ? 2U : 1U));
  EXPECT_EQ(before, it.machine.all.size() - 1);
}

awaitable<void> raft_recover(trial& in) {
  auto& it = in.make<alone<by_raft>>(in.env);
  co_await it.open();
  co_await it.use_and_close(in.beside);
  it.member.reset();
  raft::recovery_options options;
  options.cluster = alone<by_raft>::options().cluster;
  options.id = 1;
  options.directory = "/data";
  const bool won = co_await in.race(drop(raft::recover_group(in.env, options)));
  if (!won) (void)co_await raft::recover_group(in.env, options);
  co_await it.open();
  co_await it.use_and_close(in.beside);
}

// A program may try another address.
awaitable<void> raft_serve_again(trial& in) {
  auto& it = in.make<alone<by_raft>>(in.env);
  const address taken("n1:2"), vacant("n1:1");
  in.make<basic_server<sim::env>>(in.env, taken, server_options());
  co_await it.open();
  first_failure refused;
  co_await refused.of(serve(in.env, *it.member, taken));
  EXPECT_TRUE(refused.has_failed());
  in.beside.spawn(serve(in.env, *it.member, vacant));
  (void)co_await it.apply();
  (void)co_await in.race(it.member->close());
  co_await in.beside.join();
}

// --- promotion and repair

template <class Way>
struct duo {
  explicit duo(trial& of) : in(of) {}

  awaitable<void> open(node_id id) {
    all[id].reset();
    machines[id].all.clear();
    typename Way::options with("duo", id, {{1, address_of(1)}, {2, address_of(2)}});
    with.directory = id == 2 ? "/data" : "/other";
    return store(Way::member::open(in.env, with, machines[id]), all[id]);
  }
  void run(node_id id) { in.beside.spawn(serve(in.env, *all[id], address_of(id))); }
  awaitable<void> start() {
    for (node_id id = 1; id <= 2; ++id) {
      co_await open(id);
      run(id);
    }
    co_await apply(0);
  }
  /// Expects that so many commands came `before` it.
  awaitable<void> apply(std::uint64_t before) {
    const raft::group_answer done = co_await all[2]->apply(as_bytes("a command"), 20s);
    if (!done.ok()) throw system_error(done.error);
    EXPECT_EQ(read_value<std::uint64_t>(done.result.view()).value(), before);
    while (machines[2].all.size() <= before) co_await sleep_for(in.env, 10ms);
  }

  trial& in;
  std::map<node_id, journal> machines;
  std::map<node_id, std::unique_ptr<typename Way::member>> all;
};

awaitable<void> shipping_applied(trial& in) {
  auto& it = in.make<alone<by_shipping>>(in.env);
  co_await it.open();
  in.beside.spawn(it.member->run());
  (void)co_await it.apply();
  const position written = it.member->at(), never{written.epoch, written.index + 5, 1};
  in.beside.spawn(drop(it.apply()));
  (void)co_await in.race(drop(it.member->applied(never, 100ms)));
  const error_code ended = co_await it.member->applied(written, 1s);
  EXPECT_EQ(ended, error_code());
}

// The promotion goes on, so the fenced leader has a successor.
awaitable<void> shipping_promote(trial& in) {
  auto& group = in.make<duo<by_shipping>>(in);
  co_await group.start();
  (void)co_await in.race(drop(group.all[2]->promote()));
  while (!group.all[2]->leads()) co_await sleep_for(in.env, 10ms);
  co_await group.apply(1);
  EXPECT_FALSE(group.all[1]->leads());
}

template <class Way>
awaitable<void> member_mend(trial& in) {
  auto& group = in.make<duo<Way>>(in);
  co_await group.start();
  co_await group.all[2]->close();
  co_await sleep_for(in.env, 100ms);  // until serve() has returned
  const std::string log = Way::files + std::string("/log");
  error_code ec;
  const std::array damage{as_bytes("damage")};
  in.env.open(log + "/" + log_files::segment_name(1), open_mode::read_write, ec)
      .pwrite(log_format::segment_header_bytes, damage, ec);
  const auto damaged = co_await log_type::open(in.env, log);
  sim::simulation::require(!damaged.log, "the log needs no repair");

  const bool won = co_await in.race(group.open(2));
  sim::simulation::require((group.all[2] != nullptr) == won, "a discarded member cannot be closed");
  if (!won) co_await group.open(2);
  group.run(2);
  co_await group.apply(1);
}

// --- backups

// As lockstep-ctl does.
awaitable<void> take_backup(sim::env& env) {
  raft::detail::backup_taker<sim::env> taker(env, rpc_client_options({address_of(1)}, raft::client_purpose), "/backup");
  byte_buffer request;
  write_value(request, raft::operator_request());
  (void)co_await taker.run(env.now() + 5s, raft::operator_backup_method, request.view());
}

awaitable<void> restore_unless_done(sim::env& env, const raft::recovery_options& options) {
  try {
    (void)co_await raft::restore_group(env, "/backup", options);
  } catch (const system_error& error) {
    EXPECT_THAT(error.what(), testing::HasSubstr("has data already"));
  }
}

enum class backup_of { snapshot, log };
enum class backup_step { take, restore };

// The cancelled step can be repeated, and the restored member has the command.
template <backup_of What, backup_step Cancelled>
awaitable<void> raft_backup(trial& in) {
  auto& it = in.make<alone<by_raft>>(in.env);
  raft::node_options lost = alone<by_raft>::options();
  lost.directory = "/lost";
  if (What == backup_of::log) lost.snapshot_after_bytes = 0;
  co_await store(by_raft::member::open(in.env, lost, it.machine), it.member);
  in.beside.spawn(it.member->run());
  (void)co_await it.apply();

  raft::operator_options rules;
  rules.backs_up_log = What == backup_of::log;
  auto& operators = in.make<rpc_service>();
  raft::serve_operators(in.env, operators, it.member->node(), rules);
  server_options serving;
  serving.channel = it.member->hello();
  auto& server = in.make<basic_server<sim::env>>(in.env, address_of(1), serving);
  in.beside.spawn(server.on(raft::client_purpose, operators).run());
  if (Cancelled == backup_step::take) (void)co_await in.race(take_backup(in.env));
  co_await take_backup(in.env);
  co_await server.close();
  co_await it.member->close();
  co_await in.beside.join();

  raft::recovery_options options;
  options.cluster = lost.cluster;
  options.id = 1;
  options.members = lost.members;
  options.directory = "/data";
  if (Cancelled == backup_step::restore) (void)co_await in.race(drop(raft::restore_group(in.env, "/backup", options)));
  co_await restore_unless_done(in.env, options);
  co_await it.open();
  co_await it.use_and_close(in.beside, 0s);
}

// --- a host of Raft groups

struct hosting {
  using host_type = raft::basic_host<sim::env, journal>;
  explicit hosting(sim::env& on) : env(on) {}

  awaitable<void> open() {
    host.reset();
    raft::host_options options;
    options.id = 1;
    options.directory = "/host";
    return store(host_type::open(env, options), host);
  }
  awaitable<void> add() { return host->add(7, {1}); }
  awaitable<void> remove() { return host->remove(7); }
  awaitable<void> propose() { return drop(host->propose(7, as_bytes("a command"), 5s)); }
  awaitable<void> status() { return drop(host->status()); }
  awaitable<void> close() { return host->close(); }
  awaitable<void> count() {
    return drop(host->with(7, [this](host_type::node_type& node, journal& machine) { return read(node, machine); }));
  }
  awaitable<void> read(host_type::node_type& node, const journal& machine) {
    while (!node.status().not_ready.empty()) co_await sleep_for(env, 50ms);
    (void)co_await node.read_barrier(5s);
    counted = machine.all.size();
  }

  sim::env& env;
  std::unique_ptr<host_type> host;
  std::size_t counted = 0;
};

awaitable<void> host_open(trial& in) {
  auto& it = in.make<hosting>(in.env);
  const bool won = co_await in.race(it.open());
  sim::simulation::require((it.host != nullptr) == won, "a discarded host cannot be closed");
  if (!won) co_await it.open();
  co_await it.close();
}

awaitable<void> host_run(trial& in) {
  auto& it = in.make<hosting>(in.env);
  co_await it.open();
  co_await it.add();
  in.beside.spawn(after(in.env, 1ms, it.close()));
  (void)co_await in.race(it.host->run());
  co_await in.beside.join();
  co_await it.open();
}

// These calls ignore cancellation, so each has its whole effect.
template <awaitable<void> (hosting::*Call)(), std::size_t Groups = 1, std::size_t Commands = 1>
awaitable<void> host_call(trial& in) {
  auto& it = in.make<hosting>(in.env);
  co_await it.open();
  co_await it.add();
  co_await it.count();
  co_await it.propose();
  if (Call == &hosting::add) co_await it.remove();
  (void)co_await in.race((it.*Call)());
  const raft::host_status status = co_await it.host->status();
  EXPECT_EQ(status.groups, Groups);
  co_await it.close();
  co_await it.open();
  co_await it.add();
  co_await it.count();
  EXPECT_EQ(it.counted, Commands);
}

// --- a Raft service

struct increment {};
struct look {};
struct counter {
  using change = std::uint64_t;
  std::uint64_t value = 0;

  std::uint64_t apply(const increment& /*wanted*/, const raft::context& /*now*/, raft::publisher<change>& out) {
    out.publish(++value);
    return value;
  }
  [[nodiscard]] std::uint64_t read(const look& /*wanted*/) const { return value; }
};
using counting = raft::service<counter, increment, look>;

struct service_group {
  using member_type = raft::service_member<sim::env, counting>;

  service_group(sim::env& env, node_id size) : of(cluster_of(size)), client(env, of) {}

  static raft::cluster cluster_of(node_id size) {
    raft::cluster made{"counting", {}};
    for (node_id id = 1; id <= size; ++id) made.members[id] = "n1:" + std::to_string(id);
    return made;
  }
  awaitable<void> start(trial& in) {
    for (node_id id = 1; id <= of.members.size(); ++id) {
      auto opening = counting::open(in.env, of, id, states[id - 1], "/data" + std::to_string(id), options);
      co_await store(std::move(opening), all[id - 1]);
      in.beside.spawn(all[id - 1]->run());
    }
    (void)co_await all[0]->read(look());
    if (all[0]->status().core.leader != 1) std::swap(all[0], all[1]);
  }
  member_type& leader() { return *all[0]; }
  member_type& follower() { return *all[1]; }

  raft::cluster of;
  raft::node_options options;
  std::array<counter, 2> states;
  std::array<std::unique_ptr<member_type>, 2> all;
  counting::client<sim::env> client;
};

raft::change newcomer() { return {raft::change_type::add_learner, 9, "n1:9"}; }

awaitable<void> client_apply(service_group& at) { return drop(at.client.apply(increment())); }
awaitable<void> client_read(service_group& at) { return drop(at.client.read(look())); }
awaitable<void> client_read_stale(service_group& at) { return drop(at.client.read_stale(look())); }
awaitable<void> client_group(service_group& at) { return drop(at.client.untyped().group(5s)); }
awaitable<void> client_snapshot(service_group& at) { return drop(at.client.untyped().snapshot(5s)); }
awaitable<void> client_back_up(service_group& at) { return drop(at.client.untyped().back_up("/backup", 5s)); }
awaitable<void> client_change(service_group& at) { return drop(at.client.untyped().change(newcomer(), 5s)); }
awaitable<void> follower_apply(service_group& at) { return drop(at.follower().apply(increment())); }
awaitable<void> follower_read(service_group& at) { return drop(at.follower().read(look())); }
awaitable<void> node_snapshot(service_group& at) { return drop(at.leader().untyped().node().snapshot(5s)); }
awaitable<void> node_hand_over(service_group& at) { return drop(at.leader().untyped().node().hand_over(5s)); }
awaitable<void> client_transfer(service_group& at) {
  return drop(at.client.untyped().transfer(at.follower().status().core.id, 5s));
}
awaitable<void> node_change(service_group& at) {
  return drop(at.leader().untyped().node().apply_change(newcomer(), 5s));
}

// The call can be repeated. Each adds `Adds` to the counter, a cancelled one at most that.
template <awaitable<void> (*Call)(service_group&), node_id Size = 1, std::uint64_t Adds = 0>
awaitable<void> service_call(trial& in) {
  auto& group = in.make<service_group>(in.env, Size);
  co_await group.start(in);
  const bool won = co_await in.race(Call(group));
  co_await Call(group);
  const std::uint64_t value = co_await group.client.apply(increment());
  EXPECT_THAT(value - 1, testing::AnyOf(2 * Adds, won ? 2 * Adds : Adds));
}

// A concurrent call still gets its answer.
awaitable<void> node_check_state(trial& in) {
  auto& group = in.make<service_group>(in.env, 2U);
  group.options.checks.period = 100ms;
  group.options.checks.max_state_bytes = 0;
  co_await group.start(in);
  auto& other = in.make<task_group>(in.env.get_executor());
  auto& differs = in.make<error_code>();
  other.spawn(store(group.leader().check_state(5s), differs));
  (void)co_await in.race(drop(group.leader().check_state(5s)));
  co_await other.join();
  EXPECT_EQ(differs, error_code());
}

awaitable<void> client_session_lost(trial& in) {
  auto& group = in.make<service_group>(in.env, 1U);
  co_await group.start(in);
  co_await client_apply(group);
  const time_point closes_at = in.env.now() + 1ms;
  in.beside.spawn(after(in.env, 1ms, group.client.close()));
  (void)co_await in.race(group.client.session_lost());
  EXPECT_TRUE(group.client.session() != 0 || in.env.now() >= closes_at);
  co_await group.client.session_lost();
  EXPECT_EQ(group.client.session(), 0U);
}

awaitable<void> client_close(trial& in) {
  auto& group = in.make<service_group>(in.env, 1U);
  co_await group.start(in);
  co_await client_apply(group);
  const bool won = co_await in.race(group.client.close());
  if (!won) co_await group.client.close();
  EXPECT_EQ(group.client.session(), 0U);
}

// It closes the member that it has opened, so the log is free at once.
awaitable<void> service_cannot_listen(trial& in) {
  const raft::cluster of = service_group::cluster_of(1);
  in.make<basic_server<sim::env>>(in.env, address_of(1), server_options());
  awaitable<void> serving = counting::member(in.env, of, 1, "/data");
  (void)co_await in.race(until_closed(std::move(serving)));
  auto opened = co_await log_type::open(in.env, "/data/log");
  co_await opened.log->close();
}

std::uint64_t value_of(std::uint64_t change) { return change; }
std::uint64_t value_of(const raft::published_change& change) {
  return read_value<std::uint64_t>(as_bytes(change.body)).value();
}

// No change is lost or repeated.
template <class Watch>
awaitable<void> watch_next(trial& in, service_group& group, Watch& watch, std::uint64_t earlier) {
  for (std::uint64_t i = 0; i < earlier; ++i) {
    (void)co_await group.leader().apply(increment());
    (void)co_await watch.next();
  }
  in.beside.spawn(drop(group.leader().apply(increment())));
  const bool won = co_await in.race(drop(watch.next()));
  (void)co_await group.leader().apply(increment());
  const auto next = co_await watch.next();
  EXPECT_EQ(value_of(next.change.value()), earlier + (won ? 2 : 1));
}

awaitable<void> member_watch(trial& in) {
  auto& group = in.make<service_group>(in.env, 1U);
  co_await group.start(in);
  auto watch = group.leader().untyped().watch();
  co_await watch_next(in, group, watch, 1);
}

template <std::uint64_t Earlier>
awaitable<void> client_watch(trial& in) {
  auto& group = in.make<service_group>(in.env, 1U);
  co_await group.start(in);
  auto watch = group.client.watch("", group.leader().status().applied);
  co_await watch_next(in, group, watch, Earlier);
}

// --- the table

const row rows[] = {
    {"raft_open", &member_open<by_raft, false>},
    {"raft_reopen", &member_open<by_raft, true>},
    {"raft_run", &member_run<by_raft>},
    {"raft_serve", &member_serve<by_raft>},
    {"raft_close", &member_close<by_raft>},
    {"raft_apply", &member_apply<by_raft>},
    {"raft_recover_group", &raft_recover},
    {"raft_serve_again", &raft_serve_again},
    {"raft_back_up_log", &raft_backup<backup_of::log, backup_step::take>, sweep::shared},
    {"raft_restore_log", &raft_backup<backup_of::log, backup_step::restore>, sweep::shared},
    {"raft_restore_snapshot", &raft_backup<backup_of::snapshot, backup_step::restore>},
    {"host_open", &host_open},
    {"host_run", &host_run},
    {"host_add", &host_call<&hosting::add>},
    {"host_remove", &host_call<&hosting::remove, 0>},
    {"host_propose", &host_call<&hosting::propose, 1, 2>},
    {"host_with", &host_call<&hosting::count>},
    {"host_status", &host_call<&hosting::status>},
    {"host_close", &host_call<&hosting::close, 0>},
    {"shipping_open", &member_open<by_shipping, false>},
    {"shipping_reopen", &member_open<by_shipping, true>},
    {"shipping_run", &member_run<by_shipping>},
    {"shipping_serve", &member_serve<by_shipping>},
    {"shipping_close", &member_close<by_shipping>},
    {"shipping_apply", &member_apply<by_shipping>},
    {"shipping_applied", &shipping_applied},
    {"shipping_promote", &shipping_promote, sweep::shared},
    {"shipping_mend", &member_mend<by_shipping>, sweep::shared},
    {"sequencer_open", &member_open<by_sequencer, false>},
    {"sequencer_reopen", &member_open<by_sequencer, true>},
    {"sequencer_run", &member_run<by_sequencer>},
    {"sequencer_serve", &member_serve<by_sequencer>},
    {"sequencer_close", &member_close<by_sequencer>},
    {"sequencer_apply", &member_apply<by_sequencer>},
    {"sequencer_mend", &member_mend<by_sequencer>, sweep::shared},
    {"service_cannot_listen", &service_cannot_listen},
    {"client_apply", &service_call<client_apply, 1, 1>},
    {"client_read", &service_call<client_read>},
    {"client_read_stale", &service_call<client_read_stale>},
    {"client_group", &service_call<client_group>},
    {"client_snapshot", &service_call<client_snapshot>},
    {"client_back_up", &service_call<client_back_up>},
    {"client_change", &service_call<client_change>},
    {"client_transfer", &service_call<client_transfer, 2>, sweep::shared},
    {"client_session_lost", &client_session_lost},
    {"client_close", &client_close},
    {"follower_apply", &service_call<follower_apply, 2, 1>},
    {"follower_read", &service_call<follower_read, 2>},
    {"node_snapshot", &service_call<node_snapshot>},
    {"node_hand_over", &service_call<node_hand_over, 2>},
    {"node_apply_change", &service_call<node_change>},
    {"node_check_state", &node_check_state, sweep::shared},
    {"member_watch", &member_watch},
    {"client_watch_first", &client_watch<0>},
    {"client_watch_later", &client_watch<1>},
};

INSTANTIATE_TEST_SUITE_P(members, cancelled, testing::ValuesIn(rows), testing::PrintToStringParamName());

}  // namespace
}  // namespace lockstep::cancellation::members
