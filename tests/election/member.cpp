#include "lockstep/election/member.hpp"

#include "../../examples/small/blocks/elected_job.hpp"
#include "sim_trio.hpp"

#include <sstream>

namespace lockstep::election::member_tests {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

struct workers {
  std::map<node_id, basic_member<sim::env>*> running;
  std::map<node_id, task_group*> serving;
  std::set<node_id> working;
  std::vector<epoch_t> tokens;
  duration clean_up{0};
  duration third_timeout = 1s;
  bool throws = false;
  std::ostringstream out;
};

struct election_member : lockstep::test::sim_trio<workers> {
  awaitable<void> work(sim::env& env, node_id id) {
    if (throws) throw system_error(errc::malformed, "bad invoice");
    EXPECT_THAT(working, testing::IsEmpty());
    working.insert(id);
    first_failure cancelled;
    co_await cancelled.of(sleep_for(env, 24h));
    co_await this_coro::reset_cancellation_state();
    co_await sleep_for(env, clean_up);
    working.erase(id);
  }
  awaitable<void> take_part(sim::env& env, node_id id) {
    election::member_options options("job", id, members);
    options.on_event = note_events();
    if (id == 3) options.leader_timeout = third_timeout;
    const auto self = co_await basic_member<sim::env>::open(env, options);
    self->while_leading([&](epoch_t) { return work(env, id); });
    task_group tasks(env.get_executor());
    running[id] = self.get();
    serving[id] = &tasks;
    tasks.spawn(serve(env, *self, members.at(id)));
    co_await tasks.join();
  }
  void start() {
    start_members([this](sim::env& env, node_id id) { return take_part(env, id); });
    world.run_for(5s);
  }
  bool comes_to_work(node_id id, duration limit) {
    return comes_true([&] { return working.contains(id); }, limit);
  }
};

TEST_F(election_member, the_work_of_an_isolated_leader_ends_before_the_next_begins) {
  start();
  ASSERT_TRUE(working.contains(3));
  EXPECT_THAT(running[3]->metrics_text(), HasSubstr(R"(lockstep_is_leader{cluster="job",node="3"} 1)"));
  isolate(3);
  EXPECT_TRUE(comes_to_work(2, 3s));
  EXPECT_FALSE(running[3]->leads());
  EXPECT_THAT(running[3]->not_ready(), HasSubstr("no leader"));
  EXPECT_EQ(running[2]->not_ready(), "");
  EXPECT_THAT(events, HasSubstr("node 2 leads in epoch 2"));
}

TEST_F(election_member, a_leader_that_resigns_ends_its_work_and_then_votes_for_another) {
  clean_up = 5s;
  start();
  machine(2).crash();
  running[3]->resign();
  EXPECT_FALSE(running[3]->leads());
  ASSERT_TRUE(comes_to_work(1, 5100ms));
  running[3]->resign();
  running[1]->resign();
  EXPECT_TRUE(comes_to_work(3, 5100ms));
}

TEST_F(election_member, a_leader_that_is_stopped_keeps_its_lease_until_its_work_has_ended) {
  clean_up = 5s;
  start();
  serving[3]->cancel();
  EXPECT_TRUE(comes_to_work(2, 5500ms));
  EXPECT_FALSE(machine(3).running());
  EXPECT_EQ(machine(3).failure_text(), "");
}

TEST_F(election_member, an_exception_of_the_work_stops_its_member) {
  throws = true;
  start();
  EXPECT_THAT(machine(3).failure_text(), HasSubstr("bad invoice"));
}

TEST_F(election_member, a_member_with_another_timeout_is_refused) {
  third_timeout = 10s;
  start();
  EXPECT_TRUE(working.contains(2));
  EXPECT_THAT(running[3]->not_ready(), HasSubstr("leader_timeout 10000 ms"));
}

// docs/election.md, "Changing the members": the new members are a majority, and start first.
TEST_F(election_member, tokens_keep_rising_after_a_change_of_ids_with_known_epoch) {
  const auto take_tokens = [this](sim::env& env, election::member_options options) -> awaitable<void> {
    const auto self = co_await basic_member<sim::env>::open(env, options);
    self->while_leading([this](epoch_t token) -> awaitable<void> { co_return tokens.push_back(token); });
    co_await serve(env, *self, options.members.at(options.id));
  };
  const auto elect = [&](std::initializer_list<node_id> ids, election::member_options options) {
    const std::size_t before = tokens.size();
    for (const node_id id : ids) {
      options.id = id;
      machine(id).start([=](sim::env& env) { return take_tokens(env, options); });
    }
    EXPECT_TRUE(comes_true([&] { return tokens.size() > before; }));
    for (const node_id id : ids) machine(id).crash();
  };
  for (int starts = 0; starts < 5; ++starts) elect({1}, {"job", 0, {{1, members.at(1)}}});
  election::member_options grown("job", 0, members);
  grown.known_epoch = tokens.back();
  elect({2, 3}, grown);
  elect({1, 2}, grown);
  EXPECT_EQ(std::adjacent_find(tokens.begin(), tokens.end(), std::greater_equal()), tokens.end())
      << testing::PrintToString(tokens);
}

TEST_F(election_member, the_example_takes_turns) {
  start_members([this](sim::env& env, node_id id) { return elected_job(env, id, members, out); });
  world.run_for(5s);
  EXPECT_THAT(out.str(), HasSubstr("invoice 10 with token 1\ninvoice 1 with token 2\n"));
}

}  // namespace
}  // namespace lockstep::election::member_tests
