#include "lockstep/election/node.hpp"

#include "sim_member.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <set>
#include <string>
#include <vector>

namespace lockstep::election {
namespace {

using namespace std::chrono_literals;
using lockstep::test::member_options;
using lockstep::test::sim_member;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::Not;

std::string name_of(event::what is) {
  switch (is) {
    case event::what::leader_lost: return "lost";
    case event::what::election_begun: return "stands";
    case event::what::became_leader: return "leads";
    case event::what::leader_known: return "follows";
    case event::what::stepped_down: return "steps down";
  }
  return "";
}

/// Machines n1, n2, … with an elector each.
struct cluster {
  struct machine {
    sim_member* life = nullptr;
    std::vector<std::string> events;
    std::vector<std::string> suspicions;
  };

  explicit cluster(node_id count, core_options core = {}) {
    for (node_id id = 1; id <= count; ++id) all.insert(id);
    for (const node_id id : all) start(id, core);
  }

  void start(node_id id, const core_options& core) {
    machine& here = machines.emplace_back();
    member_options options;
    options.mesh.cluster = "c";
    options.mesh.id = id;
    options.elector.core = core;
    options.elector.directory = "/election";
    options.elector.members = all;
    options.elector.on_event = [&here](const event& what, const std::string&) {
      here.events.push_back(name_of(what.is) + " " + std::to_string(what.node) + " in " + std::to_string(what.epoch));
    };
    options.elector.on_suspicion = [&here](node_id, const suspicion& why) { here.suspicions.push_back(describe(why)); };
    for (const node_id other : all) options.members[other] = {"n" + std::to_string(other), sim_member::port};
    in.add_node("n" + std::to_string(id)).start([options, &here](sim::env& on) {
      return sim_member::live(on, options, here.life);
    });
  }

  sim::node& node(node_id id) { return *in.nodes()[id - 1]; }
  machine& at(node_id id) { return machines[id - 1]; }
  basic_elector<sim::env>& operator[](node_id id) { return *at(id).life->elector; }

  /// The leader that all of `group` follow in one epoch; 0 if they disagree.
  node_id leader_of(const std::set<node_id>& group) {
    std::set<std::pair<node_id, epoch_t>> seen;
    for (const node_id id : group) {
      if (!at(id).life) return 0;
      seen.insert({(*this)[id].leader(), (*this)[id].epoch()});
    }
    const node_id found = seen.size() == 1 ? seen.begin()->first : 0;
    return group.contains(found) && at(found).life && (*this)[found].leads() ? found : 0;
  }
  node_id elect(const std::set<node_id>& group, duration limit = 30s) {
    (void)in.run_until([&] { return leader_of(group) != 0; }, limit);
    return leader_of(group);
  }
  void cut(node_id from, node_id to) {
    in.net().block(node(from), node(to));
    in.net().block(node(to), node(from));
  }
  void heal(node_id from, node_id to) {
    in.net().unblock(node(from), node(to));
    in.net().unblock(node(to), node(from));
  }

  std::deque<machine> machines;
  quorums::majority all;
  sim::world in{1};
};

core_options without_gate() {
  core_options options;
  options.majority_gate = false;
  return options;
}

TEST(elector, the_highest_leads_and_all_follow_it) {
  cluster c(3);
  EXPECT_EQ(c.elect({1, 2, 3}), 3u);
  EXPECT_THAT(c.at(1).events, Contains("follows 3 in " + std::to_string(c[3].epoch())));
  EXPECT_THAT(c.at(3).events, Contains("leads 3 in " + std::to_string(c[3].epoch())));
}

TEST(elector, the_end_of_the_leaders_process_is_noticed_before_its_silence) {
  cluster c(3);
  ASSERT_EQ(c.elect({1, 2, 3}), 3u);
  const epoch_t before = c[3].epoch();
  c.node(3).crash();
  EXPECT_EQ(c.elect({1, 2}, 900ms), 2u);  // suspected by its silence after 1 s
  EXPECT_GT(c[2].epoch(), before);
  EXPECT_THAT(c.at(2).suspicions, ElementsAre());
}

TEST(elector, a_leader_that_falls_silent_is_suspected_with_the_reason) {
  cluster c(3);
  ASSERT_EQ(c.elect({1, 2, 3}), 3u);
  c.in.run_for(1s);
  c.node(3).lose_power(sim::power_cut::seeded(1));
  EXPECT_EQ(c.elect({1, 2}), 2u);
  EXPECT_THAT(c.at(1).suspicions, ElementsAre(HasSubstr("silent for 10")));
  EXPECT_THAT(c.at(1).suspicions, ElementsAre(HasSubstr("heartbeats missed")));
}

TEST(elector, a_returning_higher_node_follows) {
  cluster c(3);
  ASSERT_EQ(c.elect({1, 2, 3}), 3u);
  c.node(3).crash();
  ASSERT_EQ(c.elect({1, 2}), 2u);
  const epoch_t epoch = c[2].epoch();
  c.node(3).start();
  EXPECT_EQ(c.elect({1, 2, 3}), 2u);
  c.in.run_for(30s);
  EXPECT_EQ(c.leader_of({1, 2, 3}), 2u);
  EXPECT_EQ(c[3].epoch(), epoch);
}

TEST(elector, epochs_continue_after_all_have_lost_power) {
  cluster c(3);
  ASSERT_EQ(c.elect({1, 2, 3}), 3u);
  const epoch_t before = c[3].epoch();
  for (node_id id = 1; id <= 3; ++id) c.node(id).lose_power(sim::power_cut::seeded(id));
  for (node_id id = 1; id <= 3; ++id) c.node(id).start();
  ASSERT_NE(c.elect({1, 2, 3}), 0u);
  EXPECT_GT(c[1].epoch(), before);
}

TEST(elector, a_follower_that_was_paused_suspects_no_leader) {
  cluster c(3);
  ASSERT_EQ(c.elect({1, 2, 3}), 3u);
  const epoch_t epoch = c[3].epoch();
  c.node(1).pause();
  c.in.run_for(1500ms);
  c.node(1).resume();
  c.in.run_for(10s);
  EXPECT_THAT(c.at(1).suspicions, ElementsAre());
  EXPECT_EQ(c.leader_of({1, 2, 3}), 3u);
  EXPECT_EQ(c[1].epoch(), epoch);
}

TEST(elector, a_connection_that_breaks_and_comes_back_changes_no_leader) {
  cluster c(2, without_gate());
  ASSERT_EQ(c.elect({1, 2}), 2u);
  const epoch_t epoch = c[1].epoch();
  for (int i = 0; i < 5; ++i) {
    EXPECT_NE(c.in.net().reset(c.node(1), c.node(2)), 0u);
    c.in.run_for(2s);
  }
  EXPECT_EQ(c.leader_of({1, 2}), 2u);
  EXPECT_EQ(c[1].epoch(), epoch);
}

TEST(elector, with_the_gate_a_minority_has_no_leader) {
  cluster c(3);
  ASSERT_EQ(c.elect({1, 2, 3}), 3u);
  c.cut(3, 1);
  c.cut(3, 2);
  EXPECT_EQ(c.elect({1, 2}), 2u);
  c.in.run_for(5s);
  EXPECT_FALSE(c[3].leads());
  EXPECT_EQ(c[3].leader(), 0u);
  c.heal(3, 1);
  c.heal(3, 2);
  EXPECT_EQ(c.elect({1, 2, 3}), 2u);
}

TEST(elector, a_change_of_members_does_not_let_two_lead_at_once) {
  using change = std::pair<quorums::majority, quorums::majority>;
  for (const change& members : {change({2, 3}, {1, 2, 3}), change({1, 2, 3}, {1, 2})}) {
    cluster c(3);
    ASSERT_EQ(c.elect({1, 2, 3}), 3u);
    for (const node_id id : c.all) c[id].set_members(members.first);
    c.in.run_for(5s);
    c.in.net().isolate(c.node(3));
    c.in.run_for(650ms);
    for (const node_id id : members.second) c[id].set_members(members.second);
    ASSERT_TRUE(c.in.run_until([&] { return c[1].leads() || c[2].leads(); }, 30s));
    EXPECT_FALSE(c[3].leads());
  }
}

TEST(elector, without_the_gate_each_side_has_one_until_they_meet_again) {
  cluster c(3, without_gate());
  ASSERT_EQ(c.elect({1, 2, 3}), 3u);
  c.cut(3, 1);
  c.cut(3, 2);
  EXPECT_EQ(c.elect({1, 2}), 2u);
  EXPECT_TRUE(c[3].leads());
  c.in.run_for(5s);
  c.heal(3, 1);
  c.heal(3, 2);
  EXPECT_NE(c.elect({1, 2, 3}), 0u);
}

TEST(elector, the_directory_of_another_node_is_refused) {
  cluster c(1);
  ASSERT_EQ(c.elect({1}), 1u);
  c.node(1).crash();
  member_options other;
  other.mesh.cluster = "c";
  other.mesh.id = 2;
  other.elector.directory = "/election";
  sim_member* life = nullptr;
  c.node(1).start([&](sim::env& on) { return sim_member::live(on, other, life); });
  c.in.run_for(1s);
  EXPECT_THAT(c.node(1).failure_text(), HasSubstr("/election belongs to node 1 of cluster c, not to node 2"));
}

TEST(elector, changed_reports_each_change_and_the_close) {
  cluster c(3);
  ASSERT_EQ(c.elect({1, 2, 3}), 3u);
  std::vector<std::string> told;
  const auto watch = [](basic_elector<sim::env>& of, std::vector<std::string>& to) -> awaitable<void> {
    leadership known;
    error_code ec;
    while (!ec) {
      ec = co_await of.changed(known);
      to.push_back(ec ? ec.message() : std::to_string(known.leader));
    }
  };
  asio::co_spawn(c.at(1).life->env.get_executor(), watch(c[1], told), asio::detached);
  c.in.run_for(1s);
  EXPECT_THAT(told, ElementsAre("3"));
  c.node(3).crash();
  ASSERT_EQ(c.elect({1, 2}), 2u);
  c.in.run_for(0s);
  EXPECT_EQ(told.back(), "2");
  const auto close = [](sim_member& of) -> awaitable<void> { co_await of.close(); };
  asio::co_spawn(c.at(1).life->env.get_executor(), close(*c.at(1).life), asio::detached);
  ASSERT_TRUE(c.in.run_until([&] { return !c.at(1).life; }, 10s));
  EXPECT_EQ(told.back(), "closed");
}

}  // namespace
}  // namespace lockstep::election
