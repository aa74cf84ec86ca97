// The members' facts, the gate for features, and the rule for room.
#include "lockstep/quorum/config.hpp"
#include "lockstep/state/detail/member_report.hpp"

#include <gtest/gtest.h>

namespace lockstep::replicated::detail::facts_test {
namespace {

constexpr disk_room ample{}, full{0, 0}, busy{0, 1 << 20}, nearly_full{3000, 0};

room_verdict verdict_for(disk_room own, std::map<node_id, disk_room> others, room_need need = {1000}) {
  const auto two_copies = [](const id_set& some) { return some.size() >= 2; };
  return judge_room({1, own, !own.is_ample(), std::move(others), two_copies}, need);
}

TEST(room_rule, the_own_disk_decides_first) {
  EXPECT_EQ(verdict_for(full, {{2, ample}, {3, ample}}), room_verdict::full);
  EXPECT_EQ(verdict_for(busy, {{2, ample}, {3, ample}}), room_verdict::later);
  EXPECT_EQ(verdict_for(nearly_full, {{2, ample}, {3, ample}}), room_verdict::fits);
}

TEST(room_rule, enough_members_within_reach_must_have_room) {
  EXPECT_EQ(verdict_for(ample, {{2, full}, {3, ample}}), room_verdict::fits);
  EXPECT_EQ(verdict_for(ample, {{2, full}, {3, full}}), room_verdict::full);
  EXPECT_EQ(verdict_for(ample, {{2, full}}), room_verdict::full);
  EXPECT_EQ(verdict_for(ample, {}), room_verdict::fits);
}

TEST(room_rule, a_command_waits_for_a_snapshot_that_it_needs_or_would_overrun) {
  EXPECT_EQ(verdict_for(ample, {{2, busy}, {3, full}}), room_verdict::later);
  EXPECT_EQ(verdict_for(ample, {{2, busy}, {3, ample}}), room_verdict::fits);
  EXPECT_EQ(verdict_for(nearly_full, {{2, busy}, {3, ample}}), room_verdict::later);
}

TEST(room_rule, earlier_claims_only_delay_a_command_and_each_writer_needs_its_share) {
  EXPECT_EQ(judge_disk(nearly_full, {1000, 1000, 1}), room_verdict::later);
  EXPECT_EQ(judge_disk(nearly_full, {1000, 0, 2}), room_verdict::full);
}

TEST(feature_gate, a_connected_member_without_the_word_lacks_it) {
  const std::string newer = "1 history\ngrace", older = "1\n";
  const auto support_among = [](const std::vector<announcement>& all, const char* feature) {
    return support_for(all, feature);
  };
  EXPECT_EQ(support_among({{2, &newer, true}}, "history"), support::whole);
  EXPECT_EQ(support_among({{2, &newer, true}}, "grace"), support::lacking);
  EXPECT_EQ(support_among({{2, &newer, true}, {3, nullptr, false}}, "history"), support::unheard);
  EXPECT_EQ(support_among({{2, &older, true}, {3, nullptr, false}}, "history"), support::lacking);
  EXPECT_EQ(support_among({{2, nullptr, true}}, "1"), support::lacking);
}

TEST(member_reports, keep_their_released_letters) {
  member_facts own;
  own.traits = "rp";
  own.room = room_at_level(2, true, 1 << 20);
  position last;
  last.epoch = 3;
  last.index = 4;
  last.chain = 5;
  const member_report sent = report_of(own, {last, 6});
  EXPECT_EQ(sent.more, "rpCm 3 4 5 6");
  const member_facts got = facts_in(sent, 1 << 20);
  EXPECT_EQ(got.traits, own.traits);
  EXPECT_EQ(got.room, own.room);
  EXPECT_EQ(got.clock.last, last);
  EXPECT_EQ(got.clock.time_ns, 6U);
  for (int level = 0; level <= ample_room_level; ++level) EXPECT_EQ(level_of(room_at_level(level, false, 4096)), level);
}

TEST(member_reports, name_the_record_of_each_checkpoint_unless_the_sender_is_older) {
  member_facts own;
  own.room = room_at_level(ample_room_level, false, 4096);
  own.checkpoints.resize(2);
  own.checkpoints[0].last = {1, 2, 3};
  own.checkpoints[1].last = {4, 5, 6};
  member_report sent = report_of(own, {});
  EXPECT_EQ(sent.more, " 0 0 0 0 1 3 4 6");
  EXPECT_EQ(facts_in(sent, 4096).checkpoints.at(1).last, own.checkpoints[1].last);
  for (const char* const older : {"", "rp", "rp 7 8 9 10"}) {
    sent.more = older;
    EXPECT_EQ(facts_in(sent, 4096).checkpoints.at(1).last, (position{0, 5, 0})) << older;
  }
}

TEST(peer_facts_table, a_row_ends_with_its_connection_and_ignores_overtaken_facts) {
  peer_facts table;
  member_facts theirs;
  theirs.serial = 2;
  theirs.room = nearly_full;
  table.take(2, theirs);
  table.take(2, member_facts());
  EXPECT_TRUE(table.is_another_short());
  table.forget(2);
  EXPECT_FALSE(table.is_another_short());
  table.take(2, member_facts());
  EXPECT_NE(table.of(2), nullptr);
}

}  // namespace
}  // namespace lockstep::replicated::detail::facts_test
