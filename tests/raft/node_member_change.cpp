// apply_change() refuses a wrong newcomer, and a leader tells the nodes that it has removed.
#include "raft/node_group.hpp"

#include <gmock/gmock.h>

namespace lockstep::raft::test {
namespace {

using testing::HasSubstr;

change_outcome ask_for(group& of, change_type type, node_id id, const std::string& address = "") {
  change_outcome done;
  const change wanted{type, id, address};
  std::size_t leader = 0;
  while (!of.nodes[leader] || of.nodes[leader]->core().role() != role::leader) ++leader;
  of.run_on(leader, [&](sim::env&, node_type& node) -> awaitable<void> {
    auto changing = node.apply_change(wanted, 5s);
    done = co_await std::move(changing);
  });
  return done;
}

TEST(raft_member_change, a_node_with_another_id_or_of_another_group_is_refused) {
  group of(31, node_options(), 5);
  of.founders = 3;
  of.named[4] = {{5, "n5:7000"}};
  of.world.run_for(5s);
  const change_outcome wrong_id = ask_for(of, change_type::add_learner, 6, "n4:7000");
  EXPECT_TRUE(wrong_id.is_refused());
  EXPECT_THAT(wrong_id.text, HasSubstr("is node 4, not 6"));
  const change_outcome foreign = ask_for(of, change_type::add_learner, 5, "n5:7000");
  EXPECT_TRUE(foreign.is_refused());
  EXPECT_THAT(foreign.text, HasSubstr("has data of another group"));
  EXPECT_TRUE(of.nodes[0]->core().members().learners.empty());

  EXPECT_FALSE(ask_for(of, change_type::add_learner, 4, "n4:7000").error);
  EXPECT_FALSE(ask_for(of, change_type::add_learner, 4, "n4:7000").error) << "a retry";
  EXPECT_FALSE(ask_for(of, change_type::add_voter, 4).error);
  EXPECT_FALSE(ask_for(of, change_type::add_learner, 7, "n4:7001").error) << "it is not running yet";
  EXPECT_EQ(ask_for(of, change_type::add_voter, 7).why, change_error::not_caught_up);
}

TEST(raft_member_change, a_removed_learner_finds_out_even_if_it_was_down) {
  for (const bool is_down : {false, true}) {
    group of(32, node_options(), 4);
    of.founders = 3;
    ASSERT_TRUE(of.goes_on(5));
    ASSERT_FALSE(ask_for(of, change_type::add_learner, 4, "n4:7000").error);
    ASSERT_TRUE(of.goes_on(5));
    EXPECT_FALSE(of.nodes[3]->is_removed());
    if (is_down) of.world.nodes()[3]->crash();
    ASSERT_FALSE(ask_for(of, change_type::remove, 4).error);
    if (is_down) of.start(3);
    of.world.run_for(500ms);
    EXPECT_THAT(of.nodes[3]->status().not_ready, HasSubstr("removed"));
    ASSERT_FALSE(ask_for(of, change_type::add_learner, 4, "n4:7000").error);
    of.world.run_for(2s);
    EXPECT_EQ(of.nodes[3]->status().not_ready, "");
  }
}

TEST(raft_member_change, an_operator_hears_of_a_repeated_change_and_a_taken_address) {
  configuration now;
  now.voters.incoming.insert(1);
  now.addresses[1] = "a:1";
  EXPECT_EQ(objection_to(now, {change_type::add_learner, 1, "a:1"}), "node 1 is a member already, at a:1");
  EXPECT_EQ(objection_to(now, {change_type::add_learner, 2, "a:1"}), "node 1 has the address a:1");
  EXPECT_EQ(objection_to(now, {change_type::remove, 2, ""}), "node 2 is not a member");
  EXPECT_EQ(objection_to(now, {change_type::add_learner, 1, "b:1"}), "");
}

}  // namespace
}  // namespace lockstep::raft::test
