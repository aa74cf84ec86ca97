// A client finds the members and the leader, also where its calls give it no occasion or no time for that.
#include "banks.hpp"
#include "each_engine.hpp"

namespace lockstep::raft::test::finding {
namespace {

class finding_members : public engine_fixture {
 protected:
  node_id start_bank() {
    start<v1::service>();
    auto client = client_of<v1::service>();
    (void)get(client.apply(one));
    return get(client.untyped().group(1s)).leader;
  }

  const v1::deposit one{"ann", 1};
};
INSTANTIATE_TEST_SUITE_P(, finding_members, all_engines(), engine_name);

TEST_P(finding_members, a_client_outlives_the_only_member_that_it_was_given) {
  const node_id follower = start_bank() % 3 + 1;
  auto client = client_of<v1::service>(at(follower));
  (void)get(client.read_stale(v1::show{"ann"}, 1s));
  run.in().net().isolate(group.member(follower));
  EXPECT_EQ(get(client.apply(one, 10s)).balance, 2);
}

TEST_P(finding_members, calls_with_time_for_one_round_trip_reach_the_leader) {
  const node_id follower = start_bank() % 3 + 1;
  for (const node_id id : {1U, 2U, 3U}) run.in().net().delay(*visitors_machine, group.member(id), 200ms);
  auto client = client_of<v1::service>(at(follower));
  int failures = 0;
  for (int i = 0; i < 40; ++i) {
    const auto call = begin(client.apply(one, 300ms));
    wait_until([&] { return call->ended; });
    if (i >= 30 && call->failure) ++failures;
  }
  EXPECT_EQ(failures, 0);
}

TEST_P(finding_members, a_closed_client_does_not_search) {
  (void)start_bank();
  for (const bool was_used : {false, true}) {
    auto client = client_of<v1::service>();
    if (was_used) (void)get(client.untyped().group(1s));
    auto changes = client.watch();
    get(client.close());
    EXPECT_EQ(failure_of<system_error>(changes.next()).code(), errc::closed);
    EXPECT_EQ(failure_of(client.apply(one)).effect(), call_effect::not_applied);
  }
}

}  // namespace
}  // namespace lockstep::raft::test::finding
