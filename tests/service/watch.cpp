// Clients that watch the changes of a replicated state, in a simulated world.
#include "lockstep/raft/service.hpp"

#include "lockstep/sim/simulation.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::raft::watch_test {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;

struct put {
  std::string key;
  std::string value;
};
struct look {
  std::string key;
};
struct became {
  std::string key;
  std::optional<std::string> value;
};

struct keys {
  using change = became;
  std::map<std::string, std::string> all;
  std::map<session_id, std::string> last;  // each session's last key, which is deleted when it ends

  void apply(const put& wanted, const context& now, publisher<became>& out) {
    all[wanted.key] = wanted.value;
    last[now.session] = wanted.key;
    out.publish({wanted.key, wanted.value}, wanted.key);
  }
  std::string read(const look& at) const {
    const auto found = all.find(at.key);
    return found == all.end() ? "none" : found->second;
  }
  void session_ended(session_id gone, const context&, publisher<became>& out) {
    const auto found = last.find(gone);
    if (found == last.end()) return;
    all.erase(found->second);
    out.publish({found->second, std::nullopt}, found->second);
    last.erase(found);
  }
};
using key_service = service<keys, put, look>;

class raft_watch : public testing::Test {
 protected:
  explicit raft_watch(std::uint64_t snapshot_after = 1U << 20) {
    for (const auto& [id, where] : of.members) {
      run.add("n" + std::to_string(id), [this, snapshot_after, id = id](sim::env& on) {
        node_options with;
        with.core.election_timeout = 500ms;
        with.core.heartbeat_interval = 50ms;
        with.snapshot_after_bytes = snapshot_after;
        with.keep_log_bytes = 0;
        with.log.segment_bytes = 4096;
        return key_service::member(on, of, id, "/keys", with);
      });
    }
  }

  // Runs `work` on a machine of its own; wait_for() waits for its end.
  sim::node& begin(const std::function<awaitable<void>(sim::env&)>& work) {
    sim::node& visitor = run.in().add_node("visitor" + std::to_string(++visitors));
    visitor.start(work);
    return visitor;
  }
  void wait_for(sim::node& visitor) {
    ASSERT_TRUE(run.in().run_until([&] { return !visitor.running(); }, 60s));
    if (visitor.failure()) std::rethrow_exception(visitor.failure());
  }
  void visit(const std::function<awaitable<void>(sim::env&)>& work) { wait_for(begin(work)); }
  void put_all(const std::vector<put>& wanted) {
    visit([&](sim::env& on) -> awaitable<void> {
      key_service::client client(on, of);
      for (const put& each : wanted) co_await client.apply(each);
      co_await client.close();
    });
  }
  // A watch that records its events: "a=1", "a gone", "gap".
  sim::node& watch_from(node_id first, const std::string& topic, std::optional<index_t> after = std::nullopt) {
    return begin([this, first, topic, after](sim::env& on) -> awaitable<void> {
      client_options options;
      options.members = {address(of.members.at(first))};
      options.on_watch_outage = [this](const watch_outage& it) { outages.push_back(it.text); };
      key_service::client client(on, of, options);
      auto watch = client.watch(topic, after);
      for (;;) {
        const watched<became> next = co_await watch.next();
        EXPECT_GE(next.index, events_index);
        events_index = next.index;
        if (!next.change) {
          events.emplace_back("gap");
        } else {
          events.push_back(next.change->key + (next.change->value ? "=" + next.change->value->substr(0, 9) : " gone"));
        }
      }
    });
  }
  void wait_until_events(std::size_t count) {
    ASSERT_TRUE(run.in().run_until([&] { return events.size() >= count; }, 60s)) << testing::PrintToString(events);
  }
  sim::node& member(node_id id) { return *run.in().nodes()[id - 1]; }

  sim::simulation run{sim::run_options()};
  const cluster of{"keys", {{1, "n1:7000"}, {2, "n2:7000"}, {3, "n3:7000"}}};
  std::vector<std::string> events;
  std::vector<std::string> outages;
  index_t events_index = 0;
  int visitors = 0;
};

TEST_F(raft_watch, begins_with_a_gap_and_returns_every_change_of_its_topic) {
  put_all({{"a", "before"}});
  watch_from(1, "a");
  wait_until_events(1);
  put_all({{"a", "1"}, {"b", "2"}, {"a", "3"}});
  wait_until_events(4);
  EXPECT_THAT(events, ElementsAre("gap", "a=1", "a=3", "a gone")) << "the session that had put it has ended";
}

TEST_F(raft_watch, resumes_at_another_member_without_a_gap_or_a_duplicate) {
  watch_from(1, "");
  wait_until_events(1);
  put_all({{"a", "1"}, {"a", "2"}});
  wait_until_events(4);
  member(1).crash();
  put_all({{"b", "3"}});
  wait_until_events(6);
  member(1).start();
  member(2).crash();
  member(3).crash();
  member(2).start();
  member(3).start();
  put_all({{"c", "4"}});
  wait_until_events(8);
  EXPECT_THAT(events, ElementsAre("gap", "a=1", "a=2", "a gone", "b=3", "b gone", "c=4", "c gone"));
}

TEST_F(raft_watch, leaves_a_member_that_is_cut_off_from_the_others) {
  watch_from(1, "a");
  wait_until_events(1);
  for (const node_id other : {2U, 3U}) {
    run.in().net().block(member(1), member(other));
    run.in().net().block(member(other), member(1));
  }
  put_all({{"a", "1"}});
  wait_until_events(3);
  EXPECT_THAT(events, ElementsAre("gap", "a=1", "a gone"));
}

TEST_F(raft_watch, reports_each_outage_and_its_end_once_but_no_failover) {
  const auto next_reports = [this] {
    (void)run.in().run_until([] { return false; }, 20s);
    return std::exchange(outages, {});
  };
  watch_from(1, "");
  wait_until_events(1);
  member(1).crash();
  EXPECT_THAT(next_reports(), ElementsAre());

  member(2).crash();
  EXPECT_THAT(next_reports(), ElementsAre("no member serves the watch: n3:7000: this node has no leader"));
  member(2).start();
  EXPECT_THAT(next_reports(), ElementsAre("the watch has resumed"));

  sim::node& watcher = *run.in().nodes().back();
  for (const node_id each : {2U, 3U}) {
    run.in().net().block(watcher, member(each));
    run.in().net().block(member(each), watcher);
  }
  EXPECT_THAT(next_reports(), ElementsAre(testing::HasSubstr("cannot connect to ")));
  for (const node_id each : {2U, 3U}) {
    run.in().net().unblock(watcher, member(each));
    run.in().net().unblock(member(each), watcher);
  }
  EXPECT_THAT(next_reports(), ElementsAre("the watch has resumed")) << "although the log has not grown";
  EXPECT_THAT(events, ElementsAre("gap"));
}

class raft_watch_of_short_logs : public raft_watch {
 protected:
  raft_watch_of_short_logs() : raft_watch(2000) {}
};

TEST_F(raft_watch_of_short_logs, reports_a_gap_when_a_snapshot_has_replaced_the_changes) {
  std::vector<put> many;
  for (int i = 0; i < 50; ++i) many.push_back({"a", std::string(100, 'v')});
  put_all(many);
  for (const node_id each : {1U, 2U, 3U}) {
    member(each).crash();
    member(each).start();
  }
  watch_from(2, "", 1);
  wait_until_events(1);
  EXPECT_EQ(events.front(), "gap");
}

TEST_F(raft_watch, a_stalled_reader_misses_changes_and_delays_no_other) {
  bool is_slow = true;
  std::vector<bool> gaps;
  begin([&](sim::env& on) -> awaitable<void> {
    key_service::client client(on, of);
    auto watch = client.watch();
    sim::env::timer timer(on);
    for (;;) {
      const watched<became> next = co_await watch.next();
      gaps.push_back(!next.change.has_value());
      while (is_slow) {
        timer.expires_after(10ms);
        (void)co_await timer.wait();
      }
    }
  });
  ASSERT_TRUE(run.in().run_until([&] { return !gaps.empty(); }, 60s));
  watch_from(1, "");
  wait_until_events(1);
  std::vector<put> many;
  for (int i = 0; i < 12; ++i) many.push_back({"a", std::string(500'000, 'v')});  // more than is kept
  put_all(many);
  wait_until_events(14);
  EXPECT_EQ(std::count(events.begin(), events.end(), "gap"), 1) << "at its begin";
  is_slow = false;
  ASSERT_TRUE(run.in().run_until([&] { return std::count(gaps.begin(), gaps.end(), true) == 2; }, 60s));
  EXPECT_LT(gaps.size(), 12U);
}

TEST_F(raft_watch, continues_from_the_index_of_a_read) {
  put_all({{"a", "1"}, {"a", "2"}});
  visit([this](sim::env& on) -> awaitable<void> {
    key_service::client client(on, of);
    const look at{"a"};
    const answer_at<std::string> read = co_await client.read_at(at);
    EXPECT_EQ(read.answer, "none");
    const put wanted{"a", "3"};
    co_await client.apply(wanted);
    auto watch = client.watch("a", read.index);
    const watched<became> next = co_await watch.next();
    EXPECT_TRUE(next.change && next.change->value == "3");
    co_await client.close();
    error_code ended;
    try {
      for (;;) (void)co_await watch.next();
    } catch (const system_error& error) {
      ended = error.code();
    }
    EXPECT_EQ(ended, errc::closed);
  });
}

// One member with a local watch of the records that it applies.
awaitable<void> watch_alone(sim::env& on, std::vector<std::string>& events) {
  using member_type = basic_member<sim::env, key_service::machine>;
  node_options with;
  with.core.id = 1;
  with.cluster = "alone";
  with.directory = "/alone";
  with.members = {{1, "n1:7000"}};
  key_service::machine machine;
  const std::unique_ptr<member_type> member = co_await member_type::open(on, with, machine);
  task_group running(on.get_executor());
  running.spawn(member->run());
  auto watch = member->watch("a");
  for (const char* const key : {"b", "a"}) {
    byte_buffer request;
    write_value(request, std::uint8_t{0});
    const put wanted{key, "1"};
    write_value(request, wanted);
    const group_answer done = co_await member->apply(request.view(), 10s);
    done.throw_if_failed();
  }
  const watched<published_change> next = co_await watch.next();
  events.push_back(next.change ? next.change->topic : "gap");
  co_await member->close();
  co_await running.join();
}

TEST(raft_watch_at_a_member, returns_the_changes_that_the_member_applies) {
  sim::simulation run{sim::run_options()};
  std::vector<std::string> events;
  run.add("n1", [&events](sim::env& on) { return watch_alone(on, events); });
  ASSERT_TRUE(run.in().run_until([&] { return !events.empty(); }, 60s));
  EXPECT_EQ(events.front(), "a");
}

struct silent_state {
  int apply(const put&, const context&) { return 1; }
};

TEST(raft_watch_of_a_silent_state, is_refused) {
  using silence = service<silent_state, put>;
  sim::simulation run{sim::run_options()};
  const cluster of("silence", {{1, "n1:7000"}});
  run.add("n1", [&of](sim::env& on) { return silence::member(on, of, 1, "/silence"); });
  error_code refused;
  run.add("visitor", [&](sim::env& on) -> awaitable<void> {
    client_options options;
    options.members = of.addresses();
    options.cluster = of.name;
    basic_client<sim::env> client(on, options);
    auto watch = client.watch();
    try {
      (void)co_await watch.next();
    } catch (const system_error& error) {
      refused = error.code();
    }
  });
  ASSERT_TRUE(run.in().run_until([&] { return static_cast<bool>(refused); }, 60s));
  EXPECT_EQ(refused, std::errc::invalid_argument);
}

}  // namespace
}  // namespace lockstep::raft::watch_test
