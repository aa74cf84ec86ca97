// The rows of cancellation.hpp for a Raft service: its members, nodes, clients and watches.
#include "cancellation.hpp"

#include "lockstep/raft.hpp"

namespace lockstep::cancellation::services {
namespace {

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

INSTANTIATE_TEST_SUITE_P(services, cancelled, testing::ValuesIn(rows), testing::PrintToStringParamName());

}  // namespace
}  // namespace lockstep::cancellation::services
