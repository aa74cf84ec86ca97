// Without min_followers two leaders may both take writes. Only a promotion decides between them, and says so.
#include "state/members.hpp"

#include <random>

namespace lockstep::scenarios::state_group {
namespace {

using testing::HasSubstr;

struct shipping_conflict : shipping_member {
  void restart(node_id id) {
    machine(id).crash();
    start(id);
    ASSERT_TRUE(comes_true([&] { return at(id) != nullptr; })) << machine(id).failure_text();
  }

  /// Member `id` ends with 1 + `id` writes. The first leader goes on while its successors are down, and they return.
  void diverge(node_id members) {
    if (members == 2) options.members.erase(3);
    for (node_id id = 1; id <= members; ++id) start(id);
    ASSERT_TRUE(comes_true([this] { return is_ready(1) && is_ready(2); }));
    write_at(1);
    world.run_for(3s);
    for (node_id id = 1; id <= members; ++id) machine(id).crash();
    for (node_id id = members; id != 0; --id) {
      restart(id);
      if (id != 1) {
        ASSERT_THAT(promote(id), HasSubstr("did not answer"));
      }
      ASSERT_TRUE(comes_true([&] { return is_ready(id); }));
      write_at(id, static_cast<int>(id));
      if (id != 1) machine(id).crash();
    }
    for (node_id id = 2; id <= members; ++id) restart(id);
    ASSERT_TRUE(comes_to_say(2, "two histories"));
    world.run_for(3s);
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
  const node_id members = 2 + random() % 2, kept = 1 + random() % members;
  ASSERT_NO_FATAL_FAILURE(diverge(members));
  shuffle(random);
  start_the_rest();
  for (node_id id = 1; id <= members; ++id) ASSERT_EQ(writes_at(id), 1 + id) << events(id);

  for (node_id id = 1; id <= members; ++id) {
    if (id != kept && random() % 2 == 0) machine(id).crash();
  }
  if (random() % 2 == 0) restart(kept);
  const std::string answer = promote(kept, true);
  for (node_id id = 1; id <= members; ++id) {
    EXPECT_EQ(answer.find("node " + std::to_string(id) + " has other writes") != std::string::npos, id != kept)
        << answer;
  }

  shuffle(random);
  start_the_rest();
  for (node_id id = 1; id <= members; ++id) {
    EXPECT_EQ(writes_at(id), 1 + kept) << events(id);
    EXPECT_TRUE(is_ready(id)) << events(id);
  }
  EXPECT_EQ(promote(kept), answer);
}

INSTANTIATE_TEST_SUITE_P(seeds, random_conflict, testing::Range(1U, 61U));

}  // namespace
}  // namespace lockstep::scenarios::state_group
