// A service with typed requests: its state machine alone, and whole groups with clients in a simulated world.
#include "lockstep/raft/service.hpp"

#include "lockstep/sim/simulation.hpp"

#include "snapshot_streams.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::raft::test {
namespace {

using namespace std::chrono_literals;

struct take {
  std::string lock;
  duration lease{};
};
struct drop {
  std::string lock;
};
struct holder_of {
  std::string lock;
};

struct lock_state {
  struct holder {
    session_id session = 0;
    log_time until{};
  };
  std::map<std::string, holder> all;

  bool apply(const take& wanted, const context& now) {
    holder& at = all[wanted.lock];
    if (at.session != 0 && at.session != now.session && at.until > now.time) return false;
    at = {now.session, now.time + wanted.lease};
    return true;
  }
  void apply(const drop& freed, const context&) { all.erase(freed.lock); }
  session_id read(const holder_of& asked) const {
    const auto found = all.find(asked.lock);
    return found == all.end() ? 0 : found->second.session;
  }
  void session_ended(session_id gone, const context&) {
    std::erase_if(all, [gone](const auto& each) { return each.second.session == gone; });
  }
};
using lock_service = service<lock_state, take, drop, holder_of>;

// --- the state machine

struct log_of_one {
  lock_service::machine machine;
  sessions<lock_service::machine> with_sessions{machine};
  index_t index = 0;
  std::uint64_t time_ns = 1000;

  byte_buffer apply(const session_request& request) {
    byte_buffer bytes;
    byte_buffer result;
    encode_session_request(bytes, request);
    with_sessions.apply(entry{{1, ++index, 0}, time_ns, bytes.view()}, result);
    return result;
  }
  session_id open(const session_limits& limits = session_limits()) {
    open_session wanted;
    wanted.limits = limits;
    const byte_buffer result = apply(wanted);
    return *decode_opened_session(*decode_session_response(result.view()));
  }
  bool take_lock(session_id session, std::uint64_t sequence, const std::string& lock) {
    byte_buffer payload;
    write_value(payload, std::uint8_t{0});
    write_value(payload, take{lock, 1h});
    session_command command;
    command.session = session;
    command.sequence = sequence;
    command.acknowledged = sequence - 1;
    command.payload = payload.view();
    const byte_buffer result = apply(command);
    return as_text(decode_session_response(result.view())->body) == std::string("\0\1", 2);
  }
  [[nodiscard]] session_id holder(const std::string& lock) const { return machine.state().read(holder_of{lock}); }
};

TEST(raft_service_machine, a_session_releases_its_resources_however_it_ends) {
  session_limits limits;
  limits.max_sessions = 2;
  limits.expiry_ns = 100;
  log_of_one log;
  const session_id closed = log.open(limits);
  ASSERT_TRUE(log.take_lock(closed, 1, "a"));
  close_session over;
  over.session = closed;
  (void)log.apply(over);
  EXPECT_EQ(log.holder("a"), 0U);

  const session_id evicted = log.open(limits);
  ASSERT_TRUE(log.take_lock(evicted, 1, "b"));
  const session_id expiring = log.open(limits);
  ASSERT_TRUE(log.take_lock(expiring, 1, "c"));
  const session_id last = log.open(limits);
  EXPECT_EQ(log.holder("b"), 0U);
  EXPECT_EQ(log.holder("c"), expiring);
  log.time_ns += 101;
  (void)log.open(limits);
  EXPECT_EQ(log.holder("c"), 0U);
  EXPECT_NE(last, expiring);
}

TEST(raft_service_machine, a_session_that_has_ended_is_gone_before_the_next_command_is_applied) {
  session_limits limits;
  limits.expiry_ns = 100;
  log_of_one log;
  const session_id first = log.open(limits);
  log.time_ns += 60;
  const session_id second = log.open(limits);
  ASSERT_TRUE(log.take_lock(first, 1, "a"));
  EXPECT_FALSE(log.take_lock(second, 1, "a"));
  log.time_ns += 80;
  keep_session_alive kept;
  kept.session = second;
  (void)log.apply(kept);
  log.time_ns += 30;  // the first session has expired, and this command detects it
  EXPECT_TRUE(log.take_lock(second, 2, "a"));
}

TEST(raft_service_machine, its_whole_state_is_the_snapshot) {
  log_of_one log;
  const session_id mine = log.open();
  for (int i = 0; i < 3000; ++i) ASSERT_TRUE(log.take_lock(mine, static_cast<std::uint64_t>(i) + 1, std::to_string(i)));
  lockstep::test::memory_sink written([&] { (void)log.open(); });  // the snapshot excludes this later command
  lockstep::test::run_in_memory(log.with_sessions.snapshot(written));
  const byte_buffer bytes = written.take();
  ASSERT_GT(bytes.size(), 64U << 10);
  log_of_one again;
  lockstep::test::memory_source from(bytes.view(), 1000);
  lockstep::test::run_in_memory(again.with_sessions.restore(from));
  EXPECT_EQ(again.machine.state().all.size(), 3000U);
  EXPECT_EQ(again.holder("2999"), mine);
  EXPECT_EQ(again.with_sessions.table().size(), 1U);

  lockstep::test::memory_source cut(bytes.view().first(bytes.size() - 1), 1000);
  EXPECT_THROW(lockstep::test::run_in_memory(again.with_sessions.restore(cut)), system_error);
}

TEST(raft_service_machine, an_unknown_request_changes_nothing) {
  lock_service::machine machine;
  for (const std::string& payload :
       {std::string(), std::string("\3"), std::string("\0", 1) + "cut", std::string("\2")}) {
    byte_buffer result;
    EXPECT_THROW(machine.apply(entry{{1, 1, 0}, 0, as_bytes(payload)}, result), apply_failed) << payload.size();
  }
  EXPECT_TRUE(machine.state().all.empty());
}

// --- a group

class raft_service_group : public testing::Test {
 protected:
  raft_service_group() {
    for (const auto& [id, where] : of.members) {
      run.add("n" + std::to_string(id), [this, id = id](sim::env& on) {
        node_options times;
        times.core.election_timeout = 500ms;
        times.core.heartbeat_interval = 50ms;
        return lock_service::member(on, of, id, "/locks", times);
      });
    }
  }

  // Runs `work` to completion on a machine of its own.
  void visit(const std::function<awaitable<void>(sim::env&)>& work) {
    sim::node& visitor = run.in().add_node("visitor" + std::to_string(++visitors));
    bool ended = false;
    visitor.on_end = [&ended](sim::node&) { ended = true; };
    visitor.start(work);
    ASSERT_TRUE(run.in().run_until([&] { return ended; }, 60s));
    if (visitor.failure()) std::rethrow_exception(visitor.failure());
  }

  sim::run_options options = seeded(1);
  sim::simulation run{options};
  cluster of{"locks", {{1, "n1:7000"}, {2, "n2:7000"}, {3, "n3:7000"}}};
  int visitors = 0;

 private:
  static sim::run_options seeded(std::uint64_t seed) {
    sim::run_options made;
    made.seed = seed;
    return made;
  }
};

TEST_F(raft_service_group, answers_what_the_state_returns) {
  visit([this](sim::env& on) -> awaitable<void> {
    lock_service::client client(on, of);
    const take wanted{"file", 1h};
    const bool taken = co_await client.apply(wanted);
    EXPECT_TRUE(taken);
    const holder_of asked{"file"};
    const session_id holder = co_await client.read(asked);
    EXPECT_EQ(holder, client.session());
    const drop freed{"file"};
    co_await client.apply(freed);
    const session_id no_holder = co_await client.read(asked);
    EXPECT_EQ(no_holder, 0U);
  });
}

TEST_F(raft_service_group, members_that_have_moved_give_the_group_their_addresses) {
  run.in().run_for(5s);
  for (const node_id moved : {2U, 3U}) {  // first two of them, then all
    for (node_id id = 1; id <= moved; ++id) of.members[id] = "n" + std::to_string(id) + ":700" + std::to_string(moved);
    for (std::size_t i = 0; i < 3; ++i) run.in().nodes()[i]->crash();
    for (std::size_t i = 0; i < 3; ++i) run.in().nodes()[i]->start();
    run.in().run_for(10s);
    visit([this](sim::env& on) -> awaitable<void> {
      lock_service::client client(on, of);
      const group_view seen = co_await client.untyped().group(5s);
      EXPECT_EQ(seen.members, of.members);
    });
  }
}

TEST_F(raft_service_group, a_request_need_not_live_until_its_call_begins) {
  visit([this](sim::env& on) -> awaitable<void> {
    lock_service::client client(on, of);
    take wanted{"file", 1h};
    holder_of asked{"file"};
    awaitable<bool> taking = client.apply(wanted);
    awaitable<session_id> reading = client.read(asked);
    awaitable<answer_at<session_id>> reading_at = client.read_at(asked);
    wanted.lock = "another";
    asked.lock = "a third";
    (void)co_await std::move(taking);
    const session_id holder = co_await std::move(reading);
    const answer_at<session_id> found = co_await std::move(reading_at);
    EXPECT_EQ(holder, client.session());
    EXPECT_EQ(found.answer, client.session());
  });
}

TEST_F(raft_service_group, a_client_that_closes_leaves_no_state) {
  visit([this](sim::env& on) -> awaitable<void> {
    lock_service::client first(on, of);
    lock_service::client second(on, of);
    const take wanted{"file", 1h};
    const bool taken = co_await first.apply(wanted);
    const bool refused = co_await second.apply(wanted);
    EXPECT_TRUE(taken && !refused);
    co_await first.close();
    const bool taken_after = co_await second.apply(wanted);
    EXPECT_TRUE(taken_after);
  });
}

TEST_F(raft_service_group, an_idle_client_keeps_its_session) {
  visit([this](sim::env& on) -> awaitable<void> {
    client_options brief;
    brief.session.expiry_ns = 3'000'000'000;
    lock_service::client first(on, of, brief);
    const take wanted{"file", 1h};
    (void)co_await first.apply(wanted);
    const session_id mine = first.session();
    sim::env::timer timer(on);
    timer.expires_after(30s);
    (void)co_await timer.wait();
    const holder_of asked{"file"};
    const session_id holder = co_await first.read(asked);
    EXPECT_EQ(holder, mine);
  });
}

TEST_F(raft_service_group, reports_when_no_leader_is_found_in_time) {
  for (const std::size_t each : {0U, 1U}) run.in().nodes()[each]->pause();
  visit([this](sim::env& on) -> awaitable<void> {
    lock_service::client client(on, of);
    const take wanted{"file", 1h};
    error_code told;
    try {
      (void)co_await client.apply(wanted, 3s);
    } catch (const system_error& error) {
      told = error.code();
    }
    EXPECT_EQ(told, errc::not_leader);
  });
}

TEST_F(raft_service_group, a_new_machine_replaces_a_lost_one) {
  const cluster later("locks", {{4, "n4:7000"}});
  run.add("n4", [&later](sim::env& on) { return lock_service::join(on, later, 4, "/locks"); });
  const auto change = [](change_type type, node_id id, std::string where = {}) {
    raft::change made;
    made.type = type;
    made.node = id;
    made.address = std::move(where);
    return made;
  };
  visit([&](sim::env& on) -> awaitable<void> {
    lock_service::client client(on, of);
    const take wanted{"file", 1h};
    (void)co_await client.apply(wanted);
    run.in().nodes()[2]->crash();
    for (const raft::change& each : {change(change_type::add_learner, 4, "n4:7000"), change(change_type::add_voter, 4),
                                     change(change_type::remove, 3)}) {
      const group_answer done = co_await client.untyped().change(each, 20s);
      done.throw_if_failed();
    }
    const group_answer led = co_await client.untyped().transfer(4, 5s);
    EXPECT_TRUE(led.ok()) << led.message();
    const holder_of asked{"file"};
    session_id holder = 0;
    node_id leader = 0;
    while (leader != 4) {
      holder = co_await client.read(asked);
      const group_view now = co_await client.untyped().group(5s);
      EXPECT_EQ(now.members, (std::map<node_id, std::string>{{1, "n1:7000"}, {2, "n2:7000"}, {4, "n4:7000"}}));
      leader = now.leader;
    }
    EXPECT_EQ(holder, client.session());
  });
}

// Members of two groups in one process, with one port.
awaitable<void> serve_two_groups(sim::env& on, node_id id, const std::vector<cluster>& groups) {
  const std::string where = groups.front().members.at(id);
  std::vector<std::unique_ptr<lock_service::machine>> machines;
  std::vector<std::unique_ptr<basic_member<sim::env, lock_service::machine>>> members;
  basic_server<sim::env> server(on, address(where), server_options());
  task_group running(on.get_executor());
  for (const cluster& each : groups) {
    node_options with;
    with.core.id = id;
    with.core.election_timeout = 500ms;
    with.core.heartbeat_interval = 50ms;
    with.cluster = each.name;
    with.directory = "/" + each.name;
    with.members = each.members;
    machines.push_back(std::make_unique<lock_service::machine>());
    auto opened = co_await basic_member<sim::env, lock_service::machine>::open(on, with, *machines.back());
    members.push_back(std::move(opened));
    server.as(members.back()->hello());
    members.back()->serve_on(server);
    running.spawn(members.back()->run());
  }
  running.spawn(server.run());
  co_await running.join();
}

TEST(raft_service_groups, share_a_port) {
  sim::run_options options;
  sim::simulation run(options);
  const std::map<node_id, std::string> members = {{1, "n1:7000"}, {2, "n2:7000"}, {3, "n3:7000"}};
  const std::vector<cluster> groups = {{"left", members}, {"right", members}};
  for (const auto& [id, where] : members) {
    run.add("n" + std::to_string(id), [&groups, id = id](sim::env& on) { return serve_two_groups(on, id, groups); });
  }
  std::vector<session_id> holders;
  run.add("visitor", [&](sim::env& on) -> awaitable<void> {
    lock_service::client left(on, groups[0]);
    lock_service::client right(on, groups[1]);
    const take wanted{"file", 1h};
    const bool first = co_await left.apply(wanted);
    const bool second = co_await right.apply(wanted);
    EXPECT_TRUE(first && second) << "each group has locks of its own";
    const holder_of asked{"file"};
    const session_id holder = co_await right.read(asked);
    holders.push_back(holder);
    sim::env::timer timer(on);
    timer.expires_after(1h);
    (void)co_await timer.wait();
  });
  ASSERT_TRUE(run.in().run_until([&] { return !holders.empty(); }, 60s));
  EXPECT_NE(holders.front(), 0U);
}

TEST_F(raft_service_group, a_member_that_is_cancelled_lets_another_one_lead_and_ends) {
  visit([this](sim::env& on) -> awaitable<void> {
    lock_service::client client(on, of);
    const take wanted{"file", 1h};
    (void)co_await client.apply(wanted);
  });
  std::vector<std::string> ended;
  const cluster alone("alone", {{1, "solo:7000"}});
  sim::node& solo = run.in().add_node("solo");
  bool has_ended = false;
  solo.on_end = [&](sim::node&) { has_ended = true; };
  solo.start([&alone](sim::env& on) -> awaitable<void> {
    task_group running(on.get_executor());
    running.spawn(lock_service::member(on, alone, 1, "/locks"));
    lock_service::client client(on, alone);
    const take wanted{"file", 1h};
    (void)co_await client.apply(wanted);
    running.cancel();
    co_await running.join();
  });
  ASSERT_TRUE(run.in().run_until([&] { return has_ended; }, 30s));
  EXPECT_EQ(solo.failure(), nullptr) << solo.failure_text();
}

}  // namespace
}  // namespace lockstep::raft::test
