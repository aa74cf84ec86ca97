// Where a consumer resumes a watch.
#include "each_engine.hpp"

namespace lockstep::raft::test::resuming {
namespace {

using testing::ElementsAre;

struct announce {
  std::string letters;
};
struct crier {
  using change = std::string;
  int calls = 0;

  void apply(const announce& it, const context&, publisher<std::string>& out) {
    for (const char each : it.letters) out.publish(std::string(1, each), std::string(1, each));
  }
};
using crying = service<crier, announce>;

class service_resuming : public engine_fixture {
 protected:
  /// For each of the next events, by how much its resume_after is before its index.
  template <class Watch>
  std::vector<index_t> lags_of(Watch& watch, int count) {
    std::vector<index_t> lags;
    while (count-- != 0) {
      const auto next = get(watch.next());
      lags.push_back(next.index - next.resume_after);
    }
    return lags;
  }
};
INSTANTIATE_TEST_SUITE_P(under, service_resuming, all_engines(), engine_name);

TEST_P(service_resuming, a_consumer_that_stops_within_a_record_misses_no_change) {
  start<crying>();
  auto client = client_of<crying>();
  auto first = client.watch();
  const watched<std::string> gap = get(first.next());
  EXPECT_EQ(gap.resume_after, gap.index);
  get(client.apply(announce{"abc"}));
  get(client.apply(announce{"d"}));

  auto second = client.watch("", get(first.next()).resume_after);
  EXPECT_EQ(get(second.next()).change, "a");
  EXPECT_EQ(get(second.next()).change, "b");
  auto third = client.watch("", get(second.next()).resume_after);
  EXPECT_EQ(get(third.next()).change, "d");
}

TEST_P(service_resuming, the_last_change_of_a_record_is_that_of_the_watched_topic) {
  start<crying>();
  auto client = client_of<crying>();
  auto all = client.watch();
  const index_t before = get(all.next()).index;
  get(client.apply(announce{"abab"}));
  get(client.apply(announce{"ab"}));
  auto some = client.watch("a", before);
  EXPECT_THAT(lags_of(some, 3), ElementsAre(1, 0, 0));
  EXPECT_THAT(lags_of(all, 6), ElementsAre(1, 1, 1, 0, 1, 0));
}

TEST_P(service_resuming, a_local_watch_knows_the_last_change_too) {
  change_feed feed;
  basic_feed_watch<sim::env> some(visitor(), feed, "a", 0);
  for (const char* topic : {"a", "b", "a", "b"}) feed.publish(topic, "body");
  feed.applied(1);
  EXPECT_THAT(lags_of(some, 2), ElementsAre(1, 0));
  feed.restored(9);
  EXPECT_EQ(get(some.next()).resume_after, 9u);
}

TEST(service_watched, is_still_initialized_bound_and_encoded_as_two_fields) {
  watched<std::string> event{7, "x"};
  EXPECT_EQ(event.resume_after, 7u);
  auto& [index, change] = event;
  index = 8;
  const auto [copied_index, copied] = event;
  auto [moved_index, moved] = watched<std::string>(event);
  EXPECT_EQ(copied_index + moved_index, 16u);
  EXPECT_EQ(*change + *copied + *moved, "xxx");

  const byte_buffer released = value_bytes(std::pair(event.index, event.change));
  EXPECT_EQ(as_text(value_bytes(event).view()), as_text(released.view()));
  EXPECT_EQ(read_value<watched<std::string>>(released.view()).value().change, "x");
}

}  // namespace
}  // namespace lockstep::raft::test::resuming
