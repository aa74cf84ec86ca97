// The change feed, with fast and slow readers.
#include "lockstep/state/change_feed.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::raft::change_feed_test {
namespace {

using testing::ElementsAre;
using testing::IsEmpty;

class raft_change_feed : public testing::Test {
 protected:
  struct reader {
    reader(change_feed& of, const std::string& topic, index_t after) : reads(of, topic, after, [this] { ++woken; }) {}
    int woken = 0;
    change_reader reads;
  };

  // A record that publishes `bodies` under a topic.
  void apply(const std::string& topic, const std::vector<std::string>& bodies) {
    for (const std::string& each : bodies) feed.publish(topic, each);
    feed.applied(++index);
  }
  // Reads everything available, as "3: a b" or "gap 5".
  static std::vector<std::string> read_all(reader& by) {
    std::vector<std::string> all;
    while (const auto batch = by.reads.read()) {
      std::string text = batch->is_gap() ? "gap " + std::to_string(batch->index) : std::to_string(batch->index) + ":";
      for (const published_change& each : batch->changes) {
        if (by.reads.wants(each)) text += " " + each.body;
      }
      all.push_back(text);
    }
    return all;
  }

  change_feed feed;
  index_t index = 0;
};

TEST_F(raft_change_feed, returns_the_changes_of_each_record_together_and_in_order) {
  apply("x", {"a", "b"});
  apply("x", {});
  apply("y", {"c"});
  reader all(feed, "", 0);
  EXPECT_THAT(read_all(all), ElementsAre("1: a b", "3: c"));
  EXPECT_THAT(read_all(all), IsEmpty());
  reader behind(feed, "", 1);
  EXPECT_THAT(read_all(behind), ElementsAre("3: c"));
}

TEST_F(raft_change_feed, wakes_a_reader_for_its_topic_alone_and_once) {
  reader mine(feed, "x", 0);
  reader all(feed, "", 0);
  EXPECT_THAT(read_all(mine), IsEmpty());
  EXPECT_THAT(read_all(all), IsEmpty());
  apply("y", {"a"});
  apply("", {"b"});
  EXPECT_EQ(mine.woken, 0);
  EXPECT_EQ(all.woken, 1);
  feed.publish("y", "c");
  apply("x", {"d"});
  apply("x", {"e"});
  EXPECT_EQ(mine.woken, 1);
  EXPECT_THAT(read_all(mine), ElementsAre("3: d", "4: e")) << "records 1 and 2 had nothing for it";
  EXPECT_THAT(read_all(all), ElementsAre("1: a", "2: b", "3: c d", "4: e")) << "by records";
}

TEST_F(raft_change_feed, a_slow_reader_gets_a_gap_and_others_miss_nothing) {
  feed.keep(4 * (sizeof(published_change) + 101));
  reader slow(feed, "x", 0);
  reader fast(feed, "x", 0);
  reader elsewhere(feed, "y", 0);
  EXPECT_THAT(read_all(elsewhere), IsEmpty());
  for (int i = 0; i < 10; ++i) {
    apply("x", {std::string(100, 'v')});
    EXPECT_EQ(read_all(fast).size(), 1U);
  }
  EXPECT_EQ(feed.complete_after(), 6U);
  const std::vector<std::string> late = read_all(slow);
  ASSERT_EQ(late.size(), 5U);
  EXPECT_EQ(late.front(), "gap 6");
  apply("y", {"a"});
  EXPECT_THAT(read_all(elsewhere), ElementsAre("11: a")) << "nothing of its topic was dropped";
}

TEST_F(raft_change_feed, keeps_records_of_any_size_whole_while_it_drops_older_ones) {
  feed.keep(300'000);
  reader behind(feed, "x", 0);
  std::vector<std::string> expected;
  for (std::size_t round = 1; round <= 600; ++round) {
    std::vector<std::string> bodies;
    std::string text = std::to_string(round) + ":";
    for (std::size_t count = 1 + round % 4; count != 0; --count) {
      text += " " + bodies.emplace_back(round * count * 7919 % (round % 7 == 0 ? 40'000 : 900), 'a' + round % 26);
    }
    apply("x", bodies);
    expected.push_back(text);
    if (round % 5 == 0) {
      ASSERT_TRUE(read_all(behind) == std::exchange(expected, {})) << round;
    }
  }
  EXPECT_GT(feed.complete_after(), 400U);
}

TEST_F(raft_change_feed, changes_too_large_for_a_frame_become_a_gap) {
  reader waiting(feed, "x", 0);
  EXPECT_THAT(read_all(waiting), IsEmpty());
  apply("x", {std::string(change_feed::longest_batch, 'v')});
  apply("x", {"a"});
  EXPECT_THAT(read_all(waiting), ElementsAre("gap 1", "2: a"));
}

TEST_F(raft_change_feed, restarts_after_a_snapshot) {
  apply("x", {"a"});
  reader waiting(feed, "x", 1);
  reader unread(feed, "x", 0);
  EXPECT_THAT(read_all(waiting), IsEmpty());
  feed.publish("x", "of a record that was not applied whole");
  feed.restored(index = 20);
  EXPECT_EQ(waiting.woken, 1);
  apply("x", {"b"});
  EXPECT_THAT(read_all(waiting), ElementsAre("gap 20", "21: b"));
  EXPECT_THAT(read_all(unread), ElementsAre("gap 20", "21: b"));
  reader later(feed, "x", 20);
  EXPECT_THAT(read_all(later), ElementsAre("21: b"));
}

TEST_F(raft_change_feed, a_reader_of_a_longer_history_gets_a_gap) {
  apply("x", {"a"});
  reader foreign(feed, "x", 5);
  EXPECT_THAT(read_all(foreign), ElementsAre("gap 1"));
  apply("x", {"b"});
  EXPECT_THAT(read_all(foreign), ElementsAre("2: b"));
}

}  // namespace
}  // namespace lockstep::raft::change_feed_test
