// A read() that takes a context.
#include "each_engine.hpp"

namespace lockstep::raft::test::reading {
namespace {

struct mark {};
struct since_mark {};
struct elapsed {
  duration time{};
  index_t records = 0;
  session_id session = 0;
};

struct stopwatch {
  log_time marked;
  index_t marked_in = 0;

  void apply(const mark&, const context& now) {
    marked = now.time;
    marked_in = now.at.index;
  }
  [[nodiscard]] elapsed read(const since_mark&, const context& now) const {
    return {now.time - marked, now.at.index - marked_in, now.session};
  }
};
using timing = service<stopwatch, mark, since_mark>;

class service_read_context : public engine_fixture {};
INSTANTIATE_TEST_SUITE_P(under, service_read_context, all_engines(), engine_name);

TEST_P(service_read_context, has_the_time_of_the_members_clock_and_the_applied_position) {
  start<timing>();
  auto client = client_of<timing>();
  get(client.apply(mark()));
  EXPECT_EQ(get(client.read(since_mark())).records, 0u);
  run.in().run_for(2s);

  const elapsed seen = get(client.read(since_mark()));
  EXPECT_THAT(seen.time, AllOf(testing::Gt(1900ms), testing::Lt(3s)));
  EXPECT_EQ(seen.session, 0u);
  for (const node_id id : {1u, 2u, 3u}) {
    EXPECT_THAT(show<timing>(id, since_mark()).time, AllOf(testing::Gt(2900ms), testing::Lt(7s))) << id;
  }
  expect_no_divergence();
}

}  // namespace
}  // namespace lockstep::raft::test::reading
