// cityhall client bench against real nodes.
#include "support/cityhall_nodes.hpp"

namespace lockstep::e2e::city {
namespace {

TEST(cityhall_bench, measures_a_leader_and_leaves_the_keys_as_they_were) {
  const temp_dir dir;
  const node leader(leader_on(dir / "leader"));
  put(leader.clients(), "bench/0", "mine");

  const run_result ran = client(leader.clients(), {"bench", "--duration", "300ms", "--keys", "20", "-o", "json"});
  ASSERT_EQ(ran.code, 0) << ran.err;
  const json result = json::parse(ran.out);
  EXPECT_GT(result["put"]["count"], 0);
  EXPECT_GT(result["get"]["count"], 0);
  EXPECT_EQ(result["misses"], 0);
  EXPECT_EQ(client(leader.clients(), {"scan"}).out, "bench/0 = mine\n");
  const json status = json::parse(client(leader.clients(), {"status", "-o", "json"}).out);
  EXPECT_EQ(status["total_entries"], 1 + 20 + result["put"]["count"].get<int>() + 20) << "each counted put is logged";

  const node replica(replica_of(leader, dir / "replica", {"--port", "0"}));
  const run_result refused = client(replica.clients(), {"bench"});
  EXPECT_EQ(refused.code, 3) << refused.err;
  EXPECT_EQ(refused.out, "");
}

}  // namespace
}  // namespace lockstep::e2e::city
