// A divergence is found, reported and, if the follower's options allow it, repaired. It is never hidden.

#include "lockstep/catchup/source.hpp"

#include "lockstep/catchup/follower.hpp"
#include "world.hpp"

#include <gtest/gtest.h>

#include <chrono>
#include <string>

namespace lockstep::test {
namespace {

using namespace std::chrono_literals;

class catchup_divergence : public testing::Test {
 protected:
  world in;
  faulty_disk source_disk;
  faulty_disk follower_disk;

  // Two logs with `common` records in common, and then records of their own.
  void part(leader& source, replica& follower, index_t common, index_t source_last, index_t follower_last) {
    source.at.append(common, 1, "common");
    follower.at.append(common, 1, "common");
    source.at.append(source_last - common, 3, "source's");
    follower.at.append(follower_last - common, 2, "follower's");
  }
};

// The records fill many segments, so that compaction can remove the point of divergence.
void diverge_after_60_of_201(leader& source, replica& follower) {
  const std::string filler(300, 'f');
  for (index_t i = 1; i <= 200; ++i) {
    source.at.append_one(i <= 60 ? 1 : 3, filler);
    follower.at.append_one(i <= 60 ? 1 : 2, filler);
  }
  source.at.append(1, 3);
  follower.at.append(1, 2);
}

TEST_F(catchup_divergence, stops_a_follower_that_may_not_repair_and_changes_nothing) {
  leader source(in, source_disk);
  replica follower(in, follower_disk);
  part(source, follower, 10, 20, 17);
  const auto before = follower.at.records();
  const auto files = follower_disk.files();
  connection link(in, source, follower);
  ASSERT_TRUE(link.ends());
  EXPECT_EQ(link.following.error(), errc::diverged);
  EXPECT_EQ(link.serving.error(), error_code());
  ASSERT_EQ(follower.events.divergences.size(), 1u);
  const auto& events = follower.events.divergences[0];
  EXPECT_EQ(events.common, source.at.at(10));
  EXPECT_EQ(events.first_lost, 11u);
  EXPECT_EQ(events.last_lost, 17u);
  EXPECT_EQ(events.saved_to, "");
  EXPECT_EQ(follower.at.records(), before);
  EXPECT_EQ(follower_disk.files(), files);
}

TEST_F(catchup_divergence, from_a_source_that_shares_nothing_stops_a_follower_that_wants_that) {
  leader source(in, source_disk);
  replica follower(in, follower_disk, repairing());
  follower.events.when_nothing_is_common = repair::stop;
  part(source, follower, 0, 1, 17);  // a new leader with an empty log has written only its first record
  const auto before = follower.at.records();
  const auto files = follower_disk.files();
  {
    connection link(in, source, follower);
    ASSERT_TRUE(link.ends());
    EXPECT_EQ(link.following.error(), errc::diverged);
  }
  EXPECT_EQ(follower.events.unrelated, (std::vector<std::array<index_t, 3>>{{1, 17, 0}}));
  EXPECT_EQ(follower.at.records(), before);
  EXPECT_EQ(follower_disk.files(), files);

  follower.events.when_nothing_is_common = repair::save_and_truncate;
  ASSERT_TRUE(catch_up(in, source, follower));
  expect_equal(source, follower);
}

TEST_F(catchup_divergence, after_a_common_prefix_is_repaired_without_calling_nothing_common) {
  leader source(in, source_disk);
  replica follower(in, follower_disk, repairing());
  follower.events.when_nothing_is_common = repair::stop;
  part(source, follower, 1, 20, 17);
  ASSERT_TRUE(catch_up(in, source, follower));
  expect_equal(source, follower);
  EXPECT_TRUE(follower.events.unrelated.empty());
}

TEST_F(catchup_divergence, is_repaired_for_every_common_length_and_every_pair_of_lengths) {
  for (index_t common = 0; common <= 4; ++common) {
    for (index_t source_last = common; source_last <= 6; ++source_last) {
      for (index_t follower_last = common; follower_last <= 6; ++follower_last) {
        SCOPED_TRACE(std::to_string(common) + " common, " + std::to_string(source_last) + " at the source, " +
                     std::to_string(follower_last) + " at the follower");
        faulty_disk here;
        faulty_disk there;
        leader source(in, here);
        replica follower(in, there, repairing());
        part(source, follower, common, source_last, follower_last);
        // A source without records of its own would have an older epoch than the follower.
        const bool older = source_last == common && follower_last > common;
        ASSERT_EQ(catch_up(in, source, follower), !older);
        if (older) {
          EXPECT_EQ(follower.log().last().index, follower_last);
        } else {
          expect_equal(source, follower);
          EXPECT_EQ(follower.events.divergences.size(), follower_last > common ? 1u : 0u);
        }
        source.at.close();
        follower.at.close();
      }
    }
  }
}

TEST_F(catchup_divergence, saves_the_lost_records_as_a_segment_that_opens_as_a_log) {
  leader source(in, source_disk);
  replica follower(in, follower_disk, repairing());
  part(source, follower, 10, 20, 17);
  const auto lost = follower.at.records();
  const position last_lost = follower.log().last();
  ASSERT_TRUE(catch_up(in, source, follower));
  ASSERT_EQ(follower.events.divergences.size(), 1u);
  const std::string saved = follower.events.divergences[0].saved_to;
  const auto bytes = follower_disk.bytes(saved, view::durable);
  ASSERT_TRUE(bytes.has_value()) << saved << " must be durable";

  faulty_disk rescue;
  rescue.replace("/log/00000000000000000011.seg", *bytes);
  node found(in, rescue);
  EXPECT_EQ(found.log->base(), source.at.at(10));
  EXPECT_EQ(found.log->last(), last_lost);
  EXPECT_EQ(found.records(), std::vector<content>(lost.begin() + 10, lost.end()));
}

TEST_F(catchup_divergence, leaves_saved_records_alone_when_the_follower_reopens_its_log) {
  leader source(in, source_disk);
  std::string saved;
  {
    replica follower(in, follower_disk, repairing());
    part(source, follower, 10, 20, 17);
    ASSERT_TRUE(catch_up(in, source, follower));
    saved = follower.events.divergences.at(0).saved_to;
    follower.at.close();
  }
  replica follower(in, follower_disk);
  EXPECT_TRUE(follower_disk.exists(saved));
  ASSERT_TRUE(catch_up(in, source, follower));
  expect_equal(source, follower);
}

TEST_F(catchup_divergence, of_a_follower_that_is_ahead_removes_its_records_only_when_the_source_has_others) {
  leader source(in, source_disk);
  replica follower(in, follower_disk, repairing());
  part(source, follower, 10, 10, 10);
  follower.at.append(5, 1, "never confirmed");
  {
    connection refused(in, source, follower);
    ASSERT_TRUE(refused.ends());
    EXPECT_EQ(refused.following.error(), errc::diverged);
    EXPECT_EQ(follower.log().last().index, 15u);
  }
  source.at.append(1);
  connection link(in, source, follower);
  ASSERT_TRUE(in.run_until([&] { return follower.caught_up(); }));
  EXPECT_EQ(follower.events.divergences.at(0).common.index, 10u);
  expect_equal(source, follower);
  source.at.append(5);
  ASSERT_TRUE(in.run_until([&] { return follower.has_all_of(source); }));
  expect_equal(source, follower);
}

TEST_F(catchup_divergence, of_a_pulling_follower_is_repaired_too) {
  leader source(in, source_disk);
  follower_options options = pulling(1s);
  options.on_divergence = repair::save_and_truncate;
  replica follower(in, follower_disk, options);
  part(source, follower, 10, 2000, 1500);
  connection link(in, source, follower);
  ASSERT_TRUE(in.run_until([&] { return follower.has_all_of(source); }));
  expect_equal(source, follower);
}

// Fills several segments on both sides. The histories differ after `common`.
void part_over_segments(leader& source, replica& follower, index_t common, index_t last) {
  const std::string filler(300, 'f');
  for (index_t i = 1; i <= last; ++i) {
    source.at.append_one(i <= common ? 1 : 3, filler);
    follower.at.append_one(i <= common ? 1 : 2, filler);
  }
  source.at.append(1, 3);
  follower.at.append(1, 2);
}

TEST_F(catchup_divergence, in_segments_that_only_the_disk_holds_is_found) {
  leader source(in, source_disk, cold_log());
  replica follower(in, follower_disk, repairing(), cold_log());
  part_over_segments(source, follower, 123, 400);
  ASSERT_GT(source.log().segment_count(), 5u);
  ASSERT_TRUE(catch_up(in, source, follower));
  EXPECT_EQ(follower.events.divergences.at(0).common.index, 123u);
  expect_equal(source, follower);
}

TEST_F(catchup_divergence, with_bases_on_both_sides_is_found_between_them) {
  leader source(in, source_disk, cold_log());
  replica follower(in, follower_disk, repairing(), cold_log());
  part_over_segments(source, follower, 323, 600);
  in.run(source.log().compact_prefix(150));
  in.run(follower.log().compact_prefix(300));
  ASSERT_GT(source.log().base().index, 0u);
  ASSERT_GT(follower.log().base().index, source.log().base().index);
  ASSERT_TRUE(catch_up(in, source, follower));
  EXPECT_EQ(follower.events.divergences.at(0).common.index, 323u);
  expect_equal(source, follower);
}

// --- stale and unrelated sources

TEST_F(catchup_divergence, with_a_stale_source_never_truncates_a_follower) {
  leader source(in, source_disk);
  replica follower(in, follower_disk, repairing());
  source.at.append(10, 1, "common");
  follower.at.append(10, 1, "common");
  source.at.append(10, 2, "of an old leader");
  follower.at.append(3, 5, "of the new leader");
  const auto before = follower.at.records();
  connection link(in, source, follower);
  ASSERT_TRUE(link.ends());
  EXPECT_EQ(link.following.error(), errc::stale_epoch);
  EXPECT_EQ(follower.at.records(), before);
  EXPECT_TRUE(follower.events.divergences.empty());
}

TEST_F(catchup_divergence, before_the_followers_base_restarts_it_empty_if_the_source_has_all_records) {
  for (const bool stops : {true, false}) {
    faulty_disk here;
    faulty_disk there;
    leader source(in, here);
    replica follower(in, there, stops ? follower_options() : repairing());
    source.at.append(300, 2, "theirs");
    for (int i = 0; i < 200; ++i) follower.at.append_one(1, std::string(300, 'f'));
    follower.at.append(1);
    in.run(follower.log().compact_prefix(100));
    const position base = follower.log().base();
    ASSERT_GT(base.index, 0u);
    connection link(in, source, follower);
    if (stops) {
      ASSERT_TRUE(in.run_until([&] { return link.following.done(); }));
      EXPECT_EQ(link.following.error(), errc::diverged);
      EXPECT_EQ(follower.log().base(), base);
      EXPECT_EQ(follower.log().last().index, 201u);
    } else {
      ASSERT_TRUE(in.run_until([&] { return follower.has_all_of(source); }));
      EXPECT_EQ(follower.log().base(), position{});
      expect_equal(source, follower);
    }
    ASSERT_EQ(follower.events.divergences.size(), 1u);
    EXPECT_EQ(follower.events.divergences[0].common, position{});
    EXPECT_EQ(follower.events.divergences[0].first_lost, base.index + 1);
    EXPECT_EQ(follower.events.divergences[0].last_lost, 201u);
    EXPECT_EQ(follower.events.divergences[0].saved_to.empty(), stops);
    EXPECT_EQ(follower.events.snapshots_begun, 0u);
    link.end();
    source.at.close();
    follower.at.close();
  }
}

TEST_F(catchup_divergence, with_a_stale_compacted_source_is_not_overwritten_by_its_snapshot) {
  leader source(in, source_disk, cold_log());
  replica follower(in, follower_disk, repairing());
  for (int i = 0; i < 200; ++i) source.at.append_one(2, std::string(300, 'f'));
  source.at.append(1, 2);
  source.snapshots.upto = source.log().last();
  in.run(source.log().compact_prefix(150));
  ASSERT_GT(source.log().base().index, 50u);
  follower.at.append(10, 5, "of the new leader");
  connection link(in, source, follower);
  ASSERT_TRUE(link.ends());
  EXPECT_EQ(link.following.error(), errc::stale_epoch);
  EXPECT_EQ(follower.log().last().index, 10u);
  EXPECT_EQ(follower.events.snapshots_begun, 0u);
}

TEST_F(catchup_divergence, of_one_follower_does_not_affect_another) {
  faulty_disk third_disk;
  leader source(in, source_disk);
  replica follower(in, follower_disk, repairing());
  replica other(in, third_disk, repairing());
  part(source, follower, 10, 100, 60);
  other.at.append(10, 1, "common");
  connection link(in, source, follower);
  connection other_link(in, source, other);
  ASSERT_TRUE(in.run_until([&] { return follower.has_all_of(source) && other.has_all_of(source); }));
  EXPECT_EQ(follower.events.divergences.size(), 1u);
  EXPECT_TRUE(other.events.divergences.empty());
  expect_equal(source, follower);
  expect_equal(source, other);
}

// --- changes during the search

TEST_F(catchup_divergence, that_is_compacted_during_the_search_ends_in_a_snapshot_or_a_repair) {
  bool interfered = true;
  unsigned snapshots = 0;
  unsigned repairs = 0;
  for (unsigned step = 0; interfered; ++step) {
    SCOPED_TRACE("compacted after " + std::to_string(step) + " handlers");
    faulty_disk here;
    faulty_disk there;
    leader source(in, here, cold_log());
    replica follower(in, there, repairing(), cold_log());
    diverge_after_60_of_201(source, follower);
    source.snapshots.upto = source.at.at(190);
    unsigned handlers = 0;
    {
      connection link(in, source, follower);
      ASSERT_TRUE(in.run_until([&] { return handlers++ == step || follower.has_all_of(source); }));
      interfered = !follower.has_all_of(source);
      in.run(source.log().compact_prefix(180));
      ASSERT_GT(source.log().base().index, 100u);
      ASSERT_TRUE(in.run_until([&] { return follower.has_all_of(source) || link.over(); }));
      // A segment cannot be read while its file is removed. The follower then reconnects.
      if (link.over()) {
        ASSERT_EQ(link.serving.error(), std::errc::no_such_file_or_directory);
      }
    }
    ASSERT_TRUE(follower.has_all_of(source) || catch_up(in, source, follower));
    expect_equal(source, follower);
    snapshots += follower.events.snapshots.empty() ? 0 : 1;
    repairs += follower.events.snapshots.empty() && !follower.events.divergences.empty() ? 1 : 0;
    EXPECT_EQ(follower.events.divergences.size(), 1u) << "reported once";
    source.at.close();
    follower.at.close();
  }
  EXPECT_GT(snapshots, 10u);
  EXPECT_GT(repairs, 0u);
}

TEST_F(catchup_divergence, of_a_follower_that_compacts_during_the_search_is_searched_in_the_remaining_records) {
  bool interfered = true;
  unsigned cut = 0;
  unsigned resets = 0;
  for (unsigned step = 0; interfered; ++step) {
    SCOPED_TRACE("compacted after " + std::to_string(step) + " handlers");
    faulty_disk here;
    faulty_disk there;
    leader source(in, here, cold_log());
    replica follower(in, there, repairing(), cold_log());
    diverge_after_60_of_201(source, follower);
    unsigned handlers = 0;
    {
      connection link(in, source, follower);
      ASSERT_TRUE(in.run_until([&] { return handlers++ == step || !follower.events.divergences.empty(); }));
      interfered = follower.events.divergences.empty();
      if (interfered) in.run(follower.log().compact_prefix(180));
      ASSERT_TRUE(in.run_until([&] { return follower.has_all_of(source) || link.over(); }));
      // Compaction may remove the common position while the records are saved, and a segment cannot be read while its
      // file is removed. The follower then reconnects.
      if (link.over()) {
        const error_code ec = link.following.error();
        ASSERT_TRUE(ec == errc::compacted || ec == std::errc::no_such_file_or_directory) << ec.message();
      }
    }
    ASSERT_TRUE(follower.has_all_of(source) || catch_up(in, source, follower));
    expect_equal(source, follower);
    (follower.events.divergences.front().common.index == 60 ? cut : resets) += 1;
    source.at.close();
    follower.at.close();
  }
  EXPECT_GT(cut, 0u);
  EXPECT_GT(resets, 10u);
}

TEST_F(catchup_divergence, is_found_again_when_the_source_truncates_during_the_search) {
  bool interfered = true;
  for (unsigned step = 0; interfered; ++step) {
    SCOPED_TRACE("cut back after " + std::to_string(step) + " handlers");
    faulty_disk here;
    faulty_disk there;
    leader source(in, here);
    replica follower(in, there, repairing());
    part(source, follower, 60, 100, 90);
    unsigned handlers = 0;
    {
      connection link(in, source, follower);
      ASSERT_TRUE(in.run_until([&] { return handlers++ == step || follower.has_all_of(source); }));
      interfered = !follower.has_all_of(source);
      in.run(source.log().truncate_suffix(30));
      source.at.append(50, 4, "again");
      (void)in.run_until([&] { return follower.has_all_of(source) || link.over(); });
    }
    ASSERT_TRUE(follower.has_all_of(source) || catch_up(in, source, follower));
    expect_equal(source, follower);
    source.at.close();
    follower.at.close();
  }
}

}  // namespace
}  // namespace lockstep::test
