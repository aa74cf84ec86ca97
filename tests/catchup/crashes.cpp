// Either side crashes at each of its disk operations, with every outcome of a power loss. After a restart the logs
// become equal, and the follower still has every record that it acknowledged.

#include "lockstep/catchup/source.hpp"

#include "lockstep/catchup/follower.hpp"
#include "world.hpp"

#include <gtest/gtest.h>

#include <optional>
#include <string>

namespace lockstep::test {
namespace {

// One process. Its segments are so small that a few records fill one.
log_options tiny_log() {
  log_options options = small_log();
  options.segment_bytes = 8 << 10;
  options.reserve_bytes = 8 << 10;
  return options;
}

const std::string filler(500, 'f');

void write(node& to, index_t upto, epoch_t epoch, const std::string& by) {
  while (to.log->last().index < upto) to.append_one(epoch, by + std::to_string(to.log->last().index) + filler);
  to.append(1, epoch, by);
}

// The follower's progress as the source saw it.
struct story {
  position acked;  // the last acknowledgement received
};

// --- the follower crashes

// The initial contents of both logs.
struct plot {
  const char* name;
  void (*source)(world&, leader&);
  void (*follower)(node&);
};

void twenty_records(world&, leader& source) { write(source.at, 19, 1, "r"); }
void two_epochs(world&, leader& source) {
  write(source.at, 9, 1, "r");
  write(source.at, 19, 4, "new ");
}
void compacted(world& in, leader& source) {
  write(source.at, 79, 4, "new ");
  source.snapshots.upto = source.at.at(70);
  in.run(source.log().compact_prefix(60));
}
void nothing(node&) {}
void a_foreign_suffix(node& follower) {
  write(follower, 9, 1, "r");
  write(follower, 29, 2, "old ");
}

class catchup_crash_of_the_follower : public testing::TestWithParam<plot> {};

TEST_P(catchup_crash_of_the_follower, at_any_operation_loses_no_acknowledged_record_and_duplicates_none) {
  const plot& of = GetParam();
  faulty_disk source_disk;
  faulty_disk before;
  {
    world in;
    leader source(in, source_disk, tiny_log());
    of.source(in, source);
    source.at.close();
    node follower(in, before, tiny_log());
    of.follower(follower);
    follower.close();
  }
  const auto find_snapshot = [](leader& source) {
    source.snapshots.upto = source.log().base().index == 0 ? std::optional<position>() : source.at.at(70);
  };

  const auto live = [&](faulty_disk& disk) {
    story events;
    faulty_disk there = source_disk.process_crash();
    world in;
    leader source(in, there, tiny_log());
    find_snapshot(source);
    try {
      replica follower(in, disk, repairing(), tiny_log());
      connection link(in, source, follower);
      (void)in.run_until([&] {
        const position acked = source.follower().acked;
        // After a truncation or a snapshot, the follower subscribes with its new durable position.
        if (acked != position{}) events.acked = acked;
        return follower.has_all_of(source) || link.over();
      });
      (void)in.run_until([&] {
        const position acked = source.follower().acked;
        if (acked != position{}) events.acked = acked;
        return acked == source.log().last() || link.over();
      });
    } catch (const system_error&) {  // the crash came while the log was being opened
    }
    return events;
  };

  const auto check = [&](faulty_disk& image, const story& events, const std::string& which) {
    SCOPED_TRACE(which);
    if (testing::Test::HasFatalFailure()) return;
    world in;
    faulty_disk there = source_disk.process_crash();
    leader source(in, there, tiny_log());
    find_snapshot(source);
    replica follower(in, image, repairing(), tiny_log());
    // Only what the source holds can have been acknowledged since.
    if (events.acked.index != 0 && source.log().position_at(events.acked.index) == events.acked) {
      ASSERT_GE(follower.log().last().index, events.acked.index);
      if (events.acked.index > follower.log().base().index) {
        ASSERT_EQ(follower.at.at(events.acked.index), events.acked);
      }
    }
    ASSERT_TRUE(catch_up(in, source, follower));
    expect_equal(source, follower);
    for (const auto& each : follower.events.divergences) {
      if (!each.saved_to.empty()) {
        EXPECT_TRUE(image.exists(each.saved_to, view::durable));
      }
    }
    source.at.close();
    follower.at.close();
  };

  // Like for_each_crash(), for a disk that is not empty.
  unsigned operations = 0;
  for (;; ++operations) {
    faulty_disk disk = before.power_loss({survives::everything, survives::everything, survives::everything, 0});
    disk.crash_at(operations);
    const story events = live(disk);
    for_each_crash_image(disk, 6, [&](faulty_disk& image, const std::string& which) {
      check(image, events, "crash at operation " + std::to_string(operations) + ", " + which + "\n" + disk.story());
    });
    ASSERT_FALSE(HasFailure());
    if (!disk.crashed()) break;
  }
  EXPECT_GT(operations, 25u);
}

INSTANTIATE_TEST_SUITE_P(of, catchup_crash_of_the_follower,
                         testing::Values(plot{"plain", twenty_records, nothing},
                                         plot{"diverged", two_epochs, a_foreign_suffix},
                                         plot{"compacted", compacted, nothing},
                                         plot{"diverged_and_compacted", compacted, a_foreign_suffix}),
                         [](const auto& each) { return std::string(each.param.name); });

// --- the source crashes

struct source_story {
  faulty_disk follower_disk;
  position acked_at_source;  // the last record that the source's own log acknowledged
};

TEST(catchup_crash_of_the_source, at_any_operation_leaves_no_follower_ahead_of_what_it_recovers) {
  const auto live = [](faulty_disk& disk) {
    source_story events;
    world in;
    try {
      leader source(in, disk, tiny_log());
      replica follower(in, events.follower_disk, {}, tiny_log());
      connection link(in, source, follower);
      for (int i = 0; i < 10 && !disk.crashed(); ++i) {
        for (int n = 0; n < 4; ++n) source.at.append_one(1, "r" + filler);
        (void)in.run_until([&] {
          events.acked_at_source = source.log().acked();
          return follower.has_all_of(source) || link.over() || disk.crashed();
        });
        in.settle();
        events.acked_at_source = source.log().acked();
      }
    } catch (const system_error&) {
    }
    return events;
  };
  const auto check = [](faulty_disk& image, const source_story& events, const std::string& which) {
    SCOPED_TRACE(which);
    if (testing::Test::HasFatalFailure()) return;
    world in;
    leader source(in, image, tiny_log());
    faulty_disk there = events.follower_disk.process_crash();
    replica follower(in, there, {}, tiny_log());
    ASSERT_GE(source.log().last().index, events.acked_at_source.index);
    const position theirs = follower.log().last();
    ASSERT_GE(source.log().last().index, theirs.index) << "the follower got what was not durable";
    ASSERT_EQ(source.at.at(theirs.index), theirs);
    source.at.append(3, 2, "after the crash");
    ASSERT_TRUE(catch_up(in, source, follower));
    EXPECT_TRUE(follower.events.divergences.empty());
    expect_equal(source, follower);
    source.at.close();
    follower.at.close();
  };
  EXPECT_GT(for_each_crash(6, live, check), 25u);
}

TEST(catchup_crash_of_the_source, that_ships_staged_records_is_repaired_if_the_follower_allows_it) {
  source_options staged;
  staged.ship = visibility::staged;
  unsigned repaired = 0;
  const auto live = [&](faulty_disk& disk) {
    source_story events;
    world in;
    try {
      leader source(in, disk, tiny_log(), staged);
      replica follower(in, events.follower_disk, {}, tiny_log());
      connection link(in, source, follower);
      for (int i = 0; i < 10 && !disk.crashed(); ++i) {
        for (int n = 0; n < 4; ++n) source.at.append_one(1, "r" + filler);
        (void)in.run_until([&] { return follower.has_all_of(source) || link.over(); });
        events.acked_at_source = source.log().acked();
      }
    } catch (const system_error&) {
    }
    return events;
  };
  const auto check = [&](faulty_disk& image, const source_story& events, const std::string& which) {
    SCOPED_TRACE(which);
    if (testing::Test::HasFatalFailure()) return;
    world in;
    leader source(in, image, tiny_log());
    faulty_disk there = events.follower_disk.process_crash();
    replica follower(in, there, repairing(), tiny_log());
    const index_t theirs = follower.log().last().index;
    const index_t ours = source.log().last().index;
    source.at.append(3, 2, "after the crash");
    ASSERT_TRUE(catch_up(in, source, follower));
    EXPECT_EQ(follower.events.divergences.size(), theirs > ours ? 1u : 0u);
    repaired += theirs > ours ? 1 : 0;
    expect_equal(source, follower);
    source.at.close();
    follower.at.close();
  };
  (void)for_each_crash(4, live, check);
  EXPECT_GT(repaired, 0u);
}

}  // namespace
}  // namespace lockstep::test
