#include "lockstep/sequencer/member.hpp"

#include "lockstep/sim.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include LOCKSTEP_ASIO(asio/co_spawn.hpp)
#include LOCKSTEP_ASIO(asio/detached.hpp)

#include <algorithm>
#include <map>
#include <memory>
#include <set>
#include <string>
#include <vector>

namespace lockstep::sequencer::members {

using namespace std::chrono_literals;
using member_type = basic_member<sim::env>;
using testing::ElementsAre;
using testing::HasSubstr;

/// Machines n1, n2 and n3 with a member each.
struct group {
  struct machine final : receiver {
    std::vector<std::string> texts;
    std::vector<std::string> said;  // by this member, in all its incarnations
    std::vector<node_id> leaders;   // the results of the elections
    member_type* self = nullptr;    // while it takes part
    sim::env* env = nullptr;

    void deliver(const delivered& next) override { texts.emplace_back(as_text(next.message.payload)); }
    void elected(const election::leadership& now) override { leaders.push_back(now.leader); }
  };
  using said = std::shared_ptr<std::optional<outcome>>;

  std::map<node_id, machine> machines;
  std::function<void(member_options&)> change;
  sim::world in{1};  // last, because its destructor uses the other members

  explicit group(std::set<node_id> started = {1, 2, 3}, std::function<void(member_options&)> changes = {})
      : change(std::move(changes)) {
    for (const node_id id : std::set<node_id>{1, 2, 3}) (void)machines[id], in.add_node("n" + std::to_string(id));
    for (const node_id id : started) start(id);
  }

  sim::node& node(node_id id) { return *in.nodes()[id - 1]; }
  void start(node_id id) {
    node(id).start([this, id](sim::env& on) { return live(on, id); });
  }

  static awaitable<void> take_part(member_type& self, basic_server<sim::env>& served) {
    co_await self.run();
    co_await served.close();
  }
  awaitable<void> live(sim::env& on, node_id id) {
    machine& here = machines[id];
    here.texts.clear();
    here.leaders.clear();
    member_options options("group", id, {{1, {"n1", 5001}}, {2, {"n2", 5001}}, {3, {"n3", 5001}}});
    options.directory = "/data";
    if (change) change(options);
    const std::unique_ptr<member_type> self = co_await member_type::open(on, options, here);
    struct shown {
      machine& of;
      ~shown() { of.self = nullptr; }
    } const seen{here};
    here.self = self.get();
    here.env = &on;
    server_options serving;
    serving.channel = self->hello();
    serving.max_connections = 40;
    basic_server<sim::env> served(on, options.members.at(id), serving);
    served.on("client", [&on](basic_channel<sim::env>&) { return sleep_for(on, duration::max()); });
    self->serve_on(served);
    task_group running(on.get_executor());
    running.spawn(served.run());
    running.spawn(take_part(*self, served));
    first_failure failure;
    co_await failure.of(running.join());
    co_await self->close();
    failure.rethrow();
  }

  static awaitable<void> say_one(machine& by, std::string text, duration limit, said result) {
    by.said.push_back(text);
    const outcome done = co_await by.self->say(as_bytes(text), limit);
    *result = done;
  }
  said say(node_id at, const std::string& text, duration limit = duration::max()) {
    const said result = std::make_shared<std::optional<outcome>>();
    machine& by = machines.at(at);
    asio::co_spawn(by.env->get_executor(), say_one(by, text, limit, result), asio::detached);
    return result;
  }
  [[nodiscard]] bool run_until(const std::function<bool()>& condition, duration limit = 60s) {
    return in.run_until(condition, limit);
  }
  [[nodiscard]] bool follow(node_id leader, const std::set<node_id>& those) {
    return run_until([&] {
      return std::all_of(those.begin(), those.end(), [&](node_id id) {
        const member_type* const self = machines.at(id).self;
        return self && self->elector().leader() == leader && self->node().core().leader() == leader;
      });
    });
  }
  [[nodiscard]] bool orders(node_id at, const std::string& text, duration limit = 30s) {
    if (!run_until([&] { return machines.at(at).self != nullptr; })) return false;
    const said done = say(at, text, limit);
    const bool is_ordered = run_until([&] { return done->has_value(); }) && (*done)->ordered();
    in.run_for(1s);
    return is_ordered;
  }
  void restart(node_id id) {
    node(id).crash();
    start(id);
  }
  void cut_off(node_id id, bool is_cut) {
    for (const node_id other : std::set<node_id>{1, 2, 3}) {
      if (other == id) continue;
      for (const auto& [from, to] : {std::pair(id, other), std::pair(other, id)}) {
        if (is_cut)
          in.net().block(node(from), node(to));
        else
          in.net().unblock(node(from), node(to));
      }
    }
  }
};

/// "3.0", "3.1", …
std::vector<std::string> of_member(const std::vector<std::string>& texts, node_id id) {
  std::vector<std::string> found;
  for (const std::string& each : texts) {
    if (each.starts_with(std::to_string(id) + ".")) found.push_back(each);
  }
  return found;
}

TEST(sequencer_member, each_message_is_ordered_once_though_a_member_is_killed_and_another_is_cut_off) {
  group g;
  ASSERT_TRUE(g.follow(3, {1, 2, 3}));
  std::vector<group::said> all;
  int count = 0;
  const auto talk = [&] {
    for (int i = 0; i != 10; ++i, ++count) {
      for (const node_id id : std::set<node_id>{1, 2})
        all.push_back(g.say(id, std::to_string(id) + "." + std::to_string(count)));
    }
  };
  const auto are_done = [&] {
    return std::all_of(all.begin(), all.end(), [](const group::said& each) { return each->has_value(); });
  };
  talk();
  g.in.run_for(2ms);  // they are on their way
  g.node(3).crash();
  talk();
  ASSERT_TRUE(g.run_until(are_done));
  g.start(3);
  ASSERT_TRUE(g.follow(2, {1, 2, 3}));
  talk();
  g.in.run_for(2ms);
  g.cut_off(2, true);
  talk();
  ASSERT_TRUE(g.follow(3, {1, 3}));
  talk();
  g.in.run_for(5s);
  EXPECT_FALSE(are_done()) << "no majority has what the member said that is cut off";
  g.cut_off(2, false);
  ASSERT_TRUE(g.run_until(are_done));
  for (const group::said& each : all) EXPECT_TRUE((*each)->ordered());
  ASSERT_TRUE(g.run_until([&] {
    return std::all_of(g.machines.begin(), g.machines.end(),
                       [&](const auto& each) { return each.second.texts.size() == all.size(); });
  }));
  const std::vector<std::string>& order = g.machines[1].texts;
  for (const node_id id : std::set<node_id>{1, 2}) EXPECT_EQ(of_member(order, id), g.machines[id].said);
  for (const node_id id : std::set<node_id>{2, 3}) EXPECT_EQ(g.machines[id].texts, order);
  EXPECT_EQ(order.at((*all.front())->index - 1), std::string("1.0"));
}

TEST(sequencer_member, waits_for_the_highest_member_before_the_first_election) {
  std::vector<std::vector<node_id>> told;
  group g({1, 2}, [&](member_options& options) {
    if (options.id == 1) {
      options.on_missing = [&told](const std::vector<node_id>& missing, duration) { told.push_back(missing); };
    }
  });
  g.in.run_for(5s);
  EXPECT_EQ(told.back(), std::vector<node_id>{3});
  EXPECT_EQ(g.machines[1].self->waits_for(), std::vector<node_id>{3});
  EXPECT_EQ(g.machines[1].self->elector().leader(), 0u);
  g.start(3);
  ASSERT_TRUE(g.follow(3, {1, 2, 3}));
  EXPECT_THAT(g.machines[1].self->waits_for(), ElementsAre());
}

TEST(sequencer_member, the_highest_member_leads_the_first_epoch_at_once_however_they_start_and_on_a_slow_disk) {
  for (std::uint64_t seed = 1; seed <= 40; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    std::uint64_t state = seed;
    const auto below = [&state](std::uint64_t ms) { return std::chrono::milliseconds(splitmix64(state) % ms); };
    group g({}, [seed](member_options& options) {
      options.majority_gate = options.quorum_acks = seed % 2 == 0;
      if (seed % 8 >= 2) options.belonging.emplace();
    });
    for (node_id turn = 0; turn != 3; ++turn) {
      g.in.run_for(below(turn == 1 ? 6000 : 300));
      const node_id id = 1 + (seed + turn) % 3;
      g.start(id);
      ASSERT_TRUE(g.run_until([&] { return g.machines[id].self != nullptr; }));
    }
    const duration sync = g.node(3).disk_time.extra = below(700);  // the others wait 250 ms for an answer
    const auto& elector = g.machines[1].self->elector();
    EXPECT_TRUE(g.run_until([&] { return elector.leader() != 0; }, sync + 500ms));
    g.in.run_for(3s);
    EXPECT_EQ(std::pair(elector.leader(), elector.epoch()), std::pair(node_id{3}, epoch_t{1}));
  }
}

TEST(sequencer_member, elects_without_a_missing_member_when_its_patience_ends_unless_it_must_wait) {
  bool must_wait = true;
  group g({1, 2}, [&](member_options& options) {
    options.patience = 2s;
    options.must_wait = [&must_wait] { return must_wait; };
  });
  g.in.run_for(10s);
  EXPECT_EQ(g.machines[2].self->elector().leader(), 0u);
  must_wait = false;
  EXPECT_TRUE(g.follow(2, {1, 2}));
}

TEST(sequencer_member, that_comes_back_follows_the_leader_at_once_although_another_member_is_missing) {
  group g({1, 2, 3}, [](member_options& options) { options.patience = 30s; });
  ASSERT_TRUE(g.follow(3, {1, 2, 3}));
  g.node(1).crash();
  g.node(2).crash();
  g.start(2);
  const duration before = g.in.elapsed();
  ASSERT_TRUE(g.follow(3, {2, 3}));
  EXPECT_LT(g.in.elapsed() - before, 5s);
}

TEST(sequencer_member, say_ends_in_time_without_a_leader_and_its_message_is_not_ordered_later) {
  group g;
  ASSERT_TRUE(g.follow(3, {1, 2, 3}));
  g.node(2).crash();
  g.node(3).crash();
  ASSERT_TRUE(g.run_until([&] { return g.machines[1].self->elector().leader() == 0; }));
  const group::said late = g.say(1, "late", 2s);
  ASSERT_TRUE(g.run_until([&] { return late->has_value(); }, 3s));
  EXPECT_EQ((*late)->status, submit_status::not_leader);
  g.start(2);
  g.start(3);
  const group::said next = g.say(1, "next");
  ASSERT_TRUE(g.run_until([&] { return next->has_value(); }));
  EXPECT_TRUE(g.run_until([&] { return g.machines[1].texts.size() == 1; }));
  EXPECT_THAT(g.machines[1].texts, ElementsAre("next"));
}

TEST(sequencer_member, refuses_a_message_that_no_member_can_take_and_takes_the_next) {
  group g({1, 2, 3}, [](member_options& options) { options.ordering.log.max_payload_bytes = 1000; });
  ASSERT_TRUE(g.follow(3, {1, 2, 3}));
  error_code refused;
  const auto too_large = [](member_type& by, error_code& into) -> awaitable<void> {
    const std::string text(1000, 'x');
    try {
      (void)co_await by.say(as_bytes(text));
    } catch (const system_error& error) {
      into = error.code();
    }
  };
  asio::co_spawn(g.machines[1].env->get_executor(), too_large(*g.machines[1].self, refused), asio::detached);
  EXPECT_TRUE(g.run_until([&] { return refused == errc::record_too_large; }));
  const group::said next = g.say(1, "next");
  ASSERT_TRUE(g.run_until([&] { return next->has_value(); }));
  EXPECT_TRUE((*next)->ordered());
}

TEST(sequencer_member, say_ends_when_the_member_is_closed) {
  group g;
  ASSERT_TRUE(g.follow(3, {1, 2, 3}));
  g.cut_off(1, true);
  const group::said sent = g.say(1, "sent");
  g.in.run_for(10ms);
  group::machine& here = g.machines[1];
  asio::co_spawn(here.env->get_executor(), here.self->close(), asio::detached);
  ASSERT_TRUE(g.run_until([&] { return !g.node(1).running(); }));
  EXPECT_TRUE(sent->has_value());
  EXPECT_EQ(g.node(1).failure_text(), "");
}

TEST(sequencer_member, closes_all_its_parts_whenever_the_caller_is_cancelled) {
  for (int events = 0; events != 20; ++events) {
    group g({1});
    group::machine& here = g.machines[1];
    ASSERT_TRUE(g.run_until([&] { return here.self != nullptr; }));
    asio::cancellation_signal stop;
    bool is_cut_short = false;
    bool has_begun = false;
    const auto close = [&] {
      has_begun = true;
      return here.self->close();
    };
    asio::co_spawn(here.env->get_executor(), close,
                   asio::bind_cancellation_slot(
                       stop.slot(), [&](std::exception_ptr failure) { is_cut_short = failure != nullptr; }));
    ASSERT_TRUE(g.run_until([&] { return has_begun; }));
    int passed = 0;
    (void)g.run_until([&] { return passed++ == events; });
    stop.emit(asio::cancellation_type::terminal);
    ASSERT_TRUE(g.run_until([&] { return !g.node(1).running(); })) << "cancelled after " << events << " events";
    EXPECT_FALSE(is_cut_short) << "cancelled after " << events << " events";
  }
}

TEST(sequencer_member, a_leader_on_an_empty_or_older_disk_adopts_the_order_of_a_slow_member) {
  for (const bool is_empty : {true, false}) {
    group g;
    ASSERT_TRUE(g.orders(2, "a"));
    sim::disk other = is_empty ? sim::disk() : g.node(3).storage.process_crash();
    g.node(1).crash();
    ASSERT_TRUE(g.orders(2, "b"));
    g.node(3).crash();
    g.node(3).storage = std::move(other);
    g.node(2).disk_time.stalled_until = g.in.elapsed() + 4s;
    g.start(1);
    g.start(3);
    ASSERT_TRUE(g.orders(1, "c"));
    for (const auto& [id, each] : g.machines) EXPECT_THAT(each.texts, ElementsAre("a", "b", "c"));
  }
}

TEST(sequencer_member, keeps_what_it_has_delivered_when_the_others_have_founded_another_order) {
  group g;
  ASSERT_TRUE(g.orders(1, "only copy"));
  for (const node_id id : {1U, 2U, 3U}) g.node(id).crash();
  for (const node_id id : {2U, 3U}) {
    g.node(id).storage = sim::disk();
    g.start(id);
  }
  ASSERT_TRUE(g.orders(2, "other"));
  for (int starts = 0; starts < 2; ++starts) {
    g.start(1);
    ASSERT_TRUE(g.run_until([&] { return !g.node(1).running(); }));
    EXPECT_THAT(g.node(1).failure_text(), HasSubstr("record 1 was delivered"));
  }
}

TEST(sequencer_member, a_leader_with_a_stalled_disk_steps_down_and_follows_later) {
  group g;
  ASSERT_TRUE(g.orders(1, "a"));
  g.node(3).disk_time.stalled_until = g.in.elapsed() + 30s;
  ASSERT_TRUE(g.orders(1, "b", 10s));
  EXPECT_FALSE(g.machines[3].self->elector().leads());
  EXPECT_TRUE(g.follow(2, {1, 2, 3}));
}

TEST(sequencer_member, a_leader_stays_while_all_disks_stall_briefly) {
  group g;
  ASSERT_TRUE(g.orders(1, "a"));
  for (const node_id id : {1U, 2U, 3U}) g.node(id).disk_time.stalled_until = g.in.elapsed() + 6s;
  ASSERT_TRUE(g.orders(1, "b"));
  EXPECT_EQ(g.machines[1].self->elector().epoch(), 1u);
}

TEST(sequencer_member, nodes_that_are_added_to_a_group_of_one_wait_until_it_is_changed_on_purpose) {
  group g({1}, [](member_options& options) {
    if (options.id == 1) options.members = {{1, options.members.at(1)}};
  });
  ASSERT_TRUE(g.orders(1, "a"));
  g.start(2);
  g.start(3);
  EXPECT_FALSE(g.orders(2, "in a second group"));
  EXPECT_THAT(g.machines[2].self->node().status().not_ready,
              HasSubstr("node 1 has [members 1; majority_gate on; quorum_acks on], but node 2 has [members 1,2,3;"));
  g.change = {};
  g.restart(1);
  EXPECT_FALSE(g.orders(2, "in a second group"));
  EXPECT_THAT(g.node(1).failure_text(), HasSubstr("/data was written with [members 1;"));
  g.node(1).storage.lose("/data/order/guarantees");
  g.start(1);
  ASSERT_TRUE(g.orders(2, "b"));
  EXPECT_THAT(g.machines[3].texts, ElementsAre("a", "b"));
}

TEST(sequencer_member, guarantees_can_be_strengthened_by_a_restart_but_not_weakened) {
  bool is_safe = false;
  group g({1, 2, 3}, [&](member_options& options) { options.majority_gate = options.quorum_acks = is_safe; });
  ASSERT_TRUE(g.orders(1, "a"));
  is_safe = true;
  for (const node_id id : {1U, 2U, 3U}) {
    g.restart(id);
    g.in.run_for(5s);
  }
  ASSERT_TRUE(g.orders(1, "b"));
  EXPECT_THAT(g.machines[2].texts, ElementsAre("a", "b"));
  is_safe = false;
  g.restart(1);
  g.in.run_for(1s);
  EXPECT_THAT(g.node(1).failure_text(),
              HasSubstr("quorum_acks on], and this node has [members 1,2,3; majority_gate off"));
}

TEST(sequencer_member, damaged_guarantees_are_rewritten) {
  const std::string path = "/data/order/guarantees";
  group g;
  ASSERT_TRUE(g.orders(1, "a"));
  const auto intact = g.node(1).storage.bytes(path);
  g.node(1).storage.flip_bit(path, 8);
  g.restart(1);
  ASSERT_TRUE(g.orders(1, "b"));
  EXPECT_EQ(g.node(1).storage.bytes(path), intact);
}

awaitable<void> crowd_the_ports(sim::env& on, int& refused) {
  channel_options hello;
  hello.cluster = "group";
  hello.purpose = "client";
  std::vector<std::unique_ptr<basic_channel<sim::env>>> held;
  for (int i = 0;; ++i) {
    const address where(i % 2 == 0 ? "n1" : "n3", 5001);
    try {
      auto next = co_await dial_channel(on, where, hello, 1s);
      held.push_back(std::move(next));
    } catch (const system_error& error) {
      if (error.code() == errc::overloaded) ++refused;
    }
    co_await sleep_for(on, 20ms);
  }
}

TEST(sequencer_member, clients_leave_room_on_the_port_for_a_late_member) {
  int refused = 0;
  group all({1, 3});
  all.in.add_node("crowd").start([&refused](sim::env& on) { return crowd_the_ports(on, refused); });
  ASSERT_TRUE(all.run_until([&] { return refused > 10; }));
  all.start(2);
  ASSERT_TRUE(all.follow(3, {1, 2, 3}));
  const group::said done = all.say(2, "hello");
  EXPECT_TRUE(all.run_until([&] { return done->has_value(); }));
}

}  // namespace lockstep::sequencer::members
