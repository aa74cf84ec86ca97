// Without min_followers two leaders may both take writes. A promotion chooses one, and names the other.
#include "state/members.hpp"

#include <random>

namespace lockstep::scenarios::state_group {
namespace {

using testing::HasSubstr;

struct shipping_conflict : shipping_member {
  /// The first leader goes on while its successors are down, and they return. Leader `id` ends with 1 + `id` writes.
  /// @param followed  by member 3, if that one is no leader; 0: by neither.
  void diverge(node_id leaders, node_id followed) {
    for (const auto& [id, where] : options.members) start(id);
    ASSERT_TRUE(comes_true([this] { return is_ready(1) && is_ready(2); }));
    write_at(1);
    world.run_for(3s);
    for (node_id id = 1; id <= 3; ++id) machine(id).crash();
    for (node_id id = leaders; id != 0; --id) {
      restart(id);
      if (id != 1) {
        ASSERT_THAT(promote(id), HasSubstr("did not answer"));
      }
      ASSERT_TRUE(comes_true([&] { return is_ready(id); }));
      write_at(id, static_cast<int>(id));
      if (id == followed) {
        restart(3);
        ASSERT_TRUE(comes_true([&] { return writes_at(3) == writes_at(id); }));
        machine(3).crash();
      }
      if (id != 1) machine(id).crash();
    }
    restart(2);
    ASSERT_TRUE(comes_to_say(2, "two histories"));
    start_the_rest();
  }

  /// Members 2 and 3 lead in one epoch, with 2 and 3 writes, and meet. Member 1 has followed member 2.
  void diverge_in_one_epoch() {
    start_all();
    machine(1).crash();
    world.net().isolate(machine(3));
    for (const node_id id : {2U, 3U}) {
      ASSERT_THAT(promote(id), HasSubstr("did not answer"));
      write_at(id, static_cast<int>(id));
    }
    restart(1);
    ASSERT_TRUE(comes_true([this] { return is_ready(1) && writes_at(1) == 2; }));
    world.net().rejoin(machine(3));
    ASSERT_TRUE(comes_to_say(2, "two histories") && comes_to_say(3, "two histories"));
    world.run_for(10s);
  }

  /// Member 2 leads alone, takes a write, and crashes. Member 1 goes on with two writes, and member 3 returns.
  void diverge_unseen() {
    start_all();
    for (const node_id id : {1U, 3U}) machine(id).crash();
    ASSERT_THAT(promote(2), HasSubstr("did not answer"));
    write_at(2);
    machine(2).crash();
    restart(1);
    ASSERT_TRUE(comes_true([this] { return is_ready(1); }));
    write_at(1, 2);
    restart(3);
    ASSERT_TRUE(comes_true([this] { return writes_at(3) == 2; }));
  }

  /// Stops some members, and starts some, in any order.
  void shuffle(std::mt19937& random) {
    for (int left = static_cast<int>(random() % 6); left != 0; --left) {
      const node_id id = 1 + random() % options.members.size();
      random() % 3 == 0 ? machine(id).crash() : restart(id);
      if (random() % 2 == 0) world.run_for(7s);
    }
  }
  void start_the_rest() {
    for (const auto& [id, where] : options.members) {
      if (!machine(id).running()) restart(id);
    }
    world.run_for(20s);
  }
  std::size_t writes_at(node_id id) { return at(id)->machine.all.size(); }
};

struct random_conflict : shipping_conflict, testing::WithParamInterface<unsigned> {};

TEST_P(random_conflict, outlasts_restarts_and_so_does_the_promotion_that_ends_it) {
  std::mt19937 random(GetParam());
  const node_id members = random() % 4 == 0 ? 2 : 3, leaders = random() % 4 == 0 ? members : 2;
  if (members == 2) options.members.erase(3);
  ASSERT_NO_FATAL_FAILURE(diverge(leaders, leaders == members ? 0 : random() % 3));
  shuffle(random);
  start_the_rest();
  for (node_id id = 1; id <= leaders; ++id) ASSERT_EQ(writes_at(id), 1 + id) << events(id);

  node_id chosen = 1 + random() % members;
  if (writes_at(chosen) == 1) chosen = 1;  // it is on neither side
  const std::size_t kept = writes_at(chosen);
  for (node_id id = 1; id <= members; ++id) {
    if (id != chosen && random() % 2 == 0) machine(id).crash();
  }
  if (random() % 2 == 0) restart(chosen);
  const std::string answer = promote(chosen, true);
  for (node_id id = 1; id <= leaders; ++id) {
    const bool is_named = answer.find("node " + std::to_string(id) + " has other writes") != std::string::npos;
    EXPECT_EQ(is_named, 1 + id != kept) << answer;
  }

  shuffle(random);
  start_the_rest();
  for (node_id id = 1; id <= members; ++id) {
    EXPECT_EQ(writes_at(id), kept) << events(id);
    EXPECT_TRUE(is_ready(id)) << events(id);
  }
  EXPECT_EQ(promote(chosen), answer);
}

INSTANTIATE_TEST_SUITE_P(seeds, random_conflict, testing::Range(1U, 61U));

TEST_F(shipping_conflict, a_follower_of_the_earlier_side_needs_force_while_the_other_side_runs) {
  ASSERT_NO_FATAL_FAILURE(diverge(2, 1));
  machine(1).crash();
  world.run_for(10s);
  EXPECT_THAT(promote(3), HasSubstr("was not promoted"));
  EXPECT_EQ(writes_at(3), 2U);
}

TEST_F(shipping_conflict, a_follower_of_the_later_side_needs_force_too) {
  ASSERT_NO_FATAL_FAILURE(diverge(2, 2));
  EXPECT_THAT(promote(3), HasSubstr("was not promoted"));
  EXPECT_EQ(writes_at(1), 2U);
}

TEST_F(shipping_conflict, a_follower_that_has_missed_the_decision_does_not_call_the_winner_given_up) {
  ASSERT_NO_FATAL_FAILURE(diverge(2, 1));
  machine(3).crash();
  ASSERT_THAT(promote(2, true), HasSubstr("node 1 has other writes"));
  ASSERT_TRUE(comes_true([this] { return is_ready(1) && writes_at(1) == 3; }));
  machine(2).crash();
  restart(3);
  EXPECT_THAT(promote(3), testing::Not(HasSubstr("node 2 has other writes")));
  EXPECT_EQ(writes_at(3), 3U);
}

TEST_F(shipping_conflict, a_handover_ends_it_while_the_other_side_is_down) {
  ASSERT_NO_FATAL_FAILURE(diverge(2, 1));
  machine(2).crash();
  EXPECT_THAT(promote(3), HasSubstr("node 2 has other writes"));
  restart(3);
  start_the_rest();
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(writes_at(id), 2U) << events(id);
}

struct conflict_in_one_epoch : shipping_conflict, testing::WithParamInterface<unsigned> {};

TEST_P(conflict_in_one_epoch, a_follower_keeps_its_side_whichever_leaders_are_down) {
  ASSERT_NO_FATAL_FAILURE(diverge_in_one_epoch());
  if (GetParam() == 0) {
    EXPECT_THAT(promote(1), HasSubstr("was not promoted"));
  }
  if (GetParam() % 2 == 1) machine(2).crash();
  if (GetParam() / 2 == 1) machine(3).crash();
  const std::string answer = promote(1, true);
  EXPECT_THAT(answer, HasSubstr("node 3 has other writes"));
  EXPECT_THAT(answer, testing::Not(HasSubstr("node 2 has other writes")));
  start_the_rest();
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(writes_at(id), 2U) << events(id);
  EXPECT_EQ(promote(1), answer);
}

INSTANTIATE_TEST_SUITE_P(down, conflict_in_one_epoch, testing::Range(0U, 4U));

TEST_F(shipping_conflict, a_follower_that_has_just_returned_learns_of_it) {
  ASSERT_NO_FATAL_FAILURE(diverge_unseen());
  restart(2);
  ASSERT_TRUE(comes_to_say(2, "two histories"));
  world.run_for(3s);
  for (const node_id id : {1U, 2U}) machine(id).crash();
  EXPECT_THAT(promote(3), HasSubstr("node 2 has other writes"));
  start_the_rest();
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(writes_at(id), 2U) << events(id);
}

TEST_F(shipping_conflict, the_followers_of_the_promoted_member_know_how_it_was_decided) {
  ASSERT_NO_FATAL_FAILURE(diverge(2, 1));
  machine(2).crash();
  ASSERT_THAT(promote(1, true), HasSubstr("node 2 has other writes"));
  world.run_for(3s);
  machine(1).crash();
  restart(2);
  (void)promote(3);
  start_the_rest();
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(writes_at(id), 2U) << events(id);
}

/// An operator who promotes whichever member runs, while the members crash and start.
struct random_promotions : shipping_conflict, testing::WithParamInterface<unsigned> {
  using writes = std::vector<std::uint64_t>;

  std::mt19937 random{GetParam()};
  std::string story;
  epoch_t newest = 0;                // that any member has begun
  std::map<node_id, writes> chosen;  // of the members that were promoted to that epoch

  node_id any_member() { return 1 + random() % 3; }
  epoch_t epoch_at(node_id id) { return at(id)->member->node().latest().epoch; }
  void note_epochs() {
    for (node_id id = 1; id <= 3; ++id) newest = at(id) ? std::max(newest, epoch_at(id)) : newest;
  }
  void write_where_possible(node_id id) {
    if (!is_ready(id) || !at(id)->member->leads() || !write_at(id).ok()) return;
    story += " write " + std::to_string(id) + ",";
    if (chosen.contains(id)) chosen[id] = at(id)->machine.all;
  }
  void try_promotion(node_id id) {
    const epoch_t before = epoch_at(id);
    const bool forces = random() % 4 == 0;
    const std::string answer = promote(id, forces);
    story += (forces ? " force " : " promote ") + std::to_string(id) + " (" + answer + "),";
    if (answer.find("was not promoted") != std::string::npos || epoch_at(id) == before) return;
    if (epoch_at(id) > newest) chosen.clear();
    chosen.erase(id);
    if (epoch_at(id) >= newest) chosen[id] = at(id)->machine.all;
    note_epochs();
  }
  void pass_time() {
    if (random() % 4 != 0) wait();
  }
  void wait() {
    story += " wait,";
    const epoch_t before = newest;
    world.run_for(7s);
    note_epochs();
    // The manual's limit: a leader has begun a later epoch by itself, and has not met this member.
    if (newest > before) std::erase_if(chosen, [this](const auto& each) { return !at(each.first); });
  }
  /// Histories diverge only if members run alone.
  void take_step() {
    const node_id first = any_member(), second = any_member();
    const bool is_alone = random() % 2 == 0, crashes_others = random() % 4 != 0;
    for (node_id id = 1; id <= 3; ++id) {
      if (!at(id) || !crashes_others || id == first || (id == second && !is_alone)) continue;
      story += " crash " + std::to_string(id) + ",";
      machine(id).crash();
    }
    for (const node_id id : {first, is_alone ? first : second}) {
      if (at(id)) continue;
      story += " start " + std::to_string(id) + ",";
      restart(id);
      pass_time();
    }
    if (random() % 2 == 0) try_promotion(first);
    pass_time();
    if (random() % 2 == 0) write_where_possible(first);
    pass_time();
  }
};

TEST_P(random_promotions, a_promoted_history_loses_no_write_until_the_next_promotion) {
  start_all();
  for (int left = 3 + static_cast<int>(random() % 8); left != 0; --left) take_step();
  for (node_id id = 1; id <= 3; ++id) {
    wait();
    if (!at(id)) restart(id);
  }
  world.run_for(20s);
  for (const auto& [id, kept] : chosen) {
    const writes& now = at(id)->machine.all;
    EXPECT_TRUE(now.size() >= kept.size() && std::equal(kept.begin(), kept.end(), now.begin()))
        << "member " << id << " after" << story << "\n"
        << events(id);
  }
  const node_id last = any_member();
  const std::string answer = promote(last, true);
  start_the_rest();
  for (node_id id = 1; id <= 3; ++id) {
    EXPECT_TRUE(is_ready(id) && at(id)->machine.all == at(last)->machine.all)
        << "member " << id << " after" << story << " force " << last << " (" << answer << ")\n"
        << events(id);
  }
}

INSTANTIATE_TEST_SUITE_P(seeds, random_promotions, testing::Range(1U, 101U));

// --- the manual's limits

struct unknown_leader : shipping_conflict {
  void SetUp() override {
    ASSERT_NO_FATAL_FAILURE(diverge_unseen());
    ASSERT_EQ(promote(3), "");
  }
};

TEST_F(unknown_leader, is_in_conflict_with_a_successor_of_its_epoch_that_has_taken_no_write) {
  start_the_rest();
  EXPECT_TRUE(comes_to_say(2, "two histories") && comes_to_say(3, "two histories"));
  EXPECT_EQ(writes_at(2), 1U);
  EXPECT_EQ(writes_at(3), 2U);
}

TEST_F(unknown_leader, saves_its_writes_and_follows_after_a_second_promotion) {
  ASSERT_EQ(promote(1), "");
  start_the_rest();
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(writes_at(id), 2U) << events(id);
  EXPECT_THAT(events(2), HasSubstr("they are saved in"));
}

TEST_F(shipping_conflict, the_later_side_goes_on_alone_and_wins_the_follower_but_not_the_leader_of_the_other) {
  ASSERT_NO_FATAL_FAILURE(diverge(2, 1));
  for (const node_id id : {1U, 3U}) machine(id).crash();
  ASSERT_TRUE(comes_true([this] { return is_ready(2); }));
  ASSERT_TRUE(write_at(2).ok());
  restart(3);
  EXPECT_TRUE(comes_true([this] { return is_ready(3) && writes_at(3) == 4; })) << events(3);
  start_the_rest();
  EXPECT_EQ(writes_at(1), 2U) << events(1);
  EXPECT_THAT(at(1)->member->not_ready(), HasSubstr("two histories"));
}

}  // namespace
}  // namespace lockstep::scenarios::state_group
