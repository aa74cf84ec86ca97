#include "lockstep/membership/node.hpp"

#include "sim_member.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <string>
#include <vector>

namespace lockstep::membership {
namespace {

using namespace std::chrono_literals;
using lockstep::test::member_options;
using lockstep::test::sim_member;
using testing::ElementsAre;
using testing::HasSubstr;

using ids = std::vector<node_id>;

/// Machines n1, n2, …, each of which knows its seeds only.
struct members_in_sim {
  explicit members_in_sim(node_id count) {
    for (node_id id = 1; id <= count; ++id) add(id);
  }

  static address where(std::size_t machine) { return {"n" + std::to_string(machine), sim_member::port}; }

  /// @param id  usually the machine's number.
  sim::node& add(node_id id, std::string name = "c") {
    sim_member*& here = lives.emplace_back();
    member_options options;
    options.mesh.cluster = std::move(name);
    options.mesh.id = id;
    options.elector.core.majority_gate = false;
    options.elector.directory = "/election";
    options.membership.emplace();
    options.membership->where = where(lives.size());
    options.membership->seeds = {where(1), where(2)};
    options.membership->admits = admits;
    sim::node& made = in.add_node("n" + std::to_string(lives.size()));
    made.start([options, &here](sim::env& on) { return sim_member::live(on, options, here); });
    return made;
  }

  sim::node& node(std::size_t machine) { return *in.nodes()[machine - 1]; }
  basic_node<sim::env>& operator[](std::size_t machine) { return *lives[machine - 1]->membership; }
  node_id leader(std::size_t machine) { return lives[machine - 1]->elector->leader(); }

  /// A machine's list of members; empty until it has joined.
  ids members(std::size_t machine) {
    const sim_member* const at = lives[machine - 1];
    ids found;
    if (!at || at->membership->state() != state::joined) return found;
    for (const member& each : at->membership->members()) found.push_back(each.id);
    return found;
  }
  bool agree(const std::vector<std::size_t>& on, const ids& members_are, duration limit = 30s) {
    return in.run_until(
        [&] {
          return std::all_of(on.begin(), on.end(), [&](std::size_t each) {
            return members(each) == members_are && leader(each) != 0 && leader(each) == leader(on.front());
          });
        },
        limit);
  }

  std::function<bool(const member&)> admits;  // for the machines that are added from now on
  std::deque<sim_member*> lives;              // null: not up
  sim::world in{1};
};

awaitable<void> leave(basic_node<sim::env>& goes) { co_await goes.leave(); }

TEST(membership_node, nodes_that_know_their_seeds_only_find_each_other_and_elect_a_leader) {
  members_in_sim c(3);
  EXPECT_TRUE(c.agree({1, 2, 3}, {1, 2, 3}));
}

TEST(membership_node, a_node_that_comes_later_joins_and_follows) {
  members_in_sim c(2);
  ASSERT_TRUE(c.agree({1, 2}, {1, 2}));
  c.add(3);
  ASSERT_TRUE(c.agree({1, 2, 3}, {1, 2, 3}));
  EXPECT_EQ(c.leader(3), 2u);
}

TEST(membership_node, a_node_that_was_started_again_is_the_same_member) {
  members_in_sim c(3);
  ASSERT_TRUE(c.agree({1, 2, 3}, {1, 2, 3}));
  c.node(1).lose_power(sim::power_cut::seeded(1));
  c.in.run_for(5s);
  c.node(1).start();
  EXPECT_TRUE(c.agree({1, 2, 3}, {1, 2, 3}));
}

TEST(membership_node, a_node_that_leaves_is_on_no_list) {
  members_in_sim c(3);
  ASSERT_TRUE(c.agree({1, 2, 3}, {1, 2, 3}));
  for (const std::size_t goes : {1u, 3u}) {  // a follower, then the leader
    asio::co_spawn(c.lives[goes - 1]->env.get_executor(), leave(c[goes]), asio::detached);
    ASSERT_TRUE(c.in.run_until([&] { return !c.lives[goes - 1] || c[goes].state() == state::left; }, 10s));
    const ids rest = goes == 1 ? ids{2, 3} : ids{2};
    EXPECT_TRUE(c.agree({2}, rest));
  }
}

TEST(membership_node, a_second_node_with_a_members_id_is_refused_with_the_address) {
  members_in_sim c(3);
  ASSERT_TRUE(c.agree({1, 2, 3}, {1, 2, 3}));
  sim::node& twice = c.add(3);
  c.in.run_for(5s);
  EXPECT_FALSE(twice.running());
  EXPECT_THAT(twice.failure_text(), HasSubstr("another process is connected as node 3, at n3:5001"));
  EXPECT_TRUE(c.agree({1, 2, 3}, {1, 2, 3}));
}

TEST(membership_node, the_id_of_a_member_that_is_down_is_not_free_until_it_is_removed) {
  members_in_sim c(3);
  ASSERT_TRUE(c.agree({1, 2, 3}, {1, 2, 3}));
  c.node(1).crash();
  c.in.run_for(5s);
  sim::node& again = c.add(1);
  c.in.run_for(5s);
  EXPECT_THAT(again.failure_text(), HasSubstr("refused node 1: another node with this id is a member of the cluster"));
  EXPECT_EQ(c[2].remove(1), errc::not_leader);
  EXPECT_EQ(c[3].remove(9), errc::wrong_node);
  EXPECT_EQ(c[3].remove(1), error_code());
  again.start();
  EXPECT_TRUE(c.agree({2, 3, 4}, {1, 2, 3}));
}

TEST(membership_node, a_node_that_is_not_admitted_learns_which_member_refused_it) {
  members_in_sim c(0);
  c.admits = [](const member& who) { return who.id <= 2; };
  c.add(1);
  c.add(2);
  ASSERT_TRUE(c.agree({1, 2}, {1, 2}));
  c.admits = nullptr;
  sim::node& stranger = c.add(3);
  c.in.run_for(5s);
  EXPECT_THAT(stranger.failure_text(), HasSubstr("refused node 3: one of the two is not admitted by the other"));
  EXPECT_TRUE(c.agree({1, 2}, {1, 2}));
}

TEST(membership_node, a_node_of_another_cluster_is_refused) {
  members_in_sim c(2);
  ASSERT_TRUE(c.agree({1, 2}, {1, 2}));
  sim::node& stranger = c.add(3, "other");
  c.in.run_for(5s);
  EXPECT_THAT(stranger.failure_text(), HasSubstr("belongs to cluster 'c', this node to 'other'"));
  EXPECT_TRUE(c.agree({1, 2}, {1, 2}));
}

}  // namespace
}  // namespace lockstep::membership
