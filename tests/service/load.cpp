// Slow links, bursts and overload; see docs/load.md. The times are simulated, and so exact.
#include "load_run.hpp"

#include <gtest/gtest.h>

namespace lockstep::load_test {
namespace {

constexpr std::size_t kib = 1024;

duration time_at(std::uint64_t mbit, const plan& of) {
  return 8us * static_cast<std::int64_t>(of.bytes) * of.calls / static_cast<std::int64_t>(mbit);
}
std::uint64_t most_bytes(const plan& of) { return of.bytes * static_cast<std::uint64_t>(of.calls) * 11 / 10; }

class under_load : public testing::TestWithParam<engine> {
 protected:
  static result play(const plan& given, std::uint64_t seed = 1) { return run(given, seed, GetParam()).finish(); }
  static result expect_calm(const plan& given, std::uint64_t seed = 1) {
    const result seen = play(given, seed);
    EXPECT_EQ(seen.elections, 0U);
    EXPECT_FALSE(seen.has_lost_session);
    // The measured write may be the one that prewrites zeros, which takes an exact time on a slow disk.
    const duration zeros =
        given.disk_mbit == 0 ? 0s : time_at(given.disk_mbit, {.bytes = log_options().prewrite_bytes});
    const duration latency = seen.latency_afterwards;
    EXPECT_LT(latency < zeros ? latency : latency - zeros, given.round_trip + 50ms);
    return seen;
  }
};
using slow_links = under_load;
using slow_apply = under_load;
using overload = under_load;
using no_leader = under_load;

const auto engines = testing::Values(engine::raft, engine::sequencer, engine::shipping);
std::string name_of(const testing::TestParamInfo<engine>& each) {
  return std::array{"raft", "sequencer", "shipping"}.at(each.index);
}
INSTANTIATE_TEST_SUITE_P(, slow_links, engines, name_of);
INSTANTIATE_TEST_SUITE_P(, slow_apply, engines, name_of);
INSTANTIATE_TEST_SUITE_P(, overload, engines, name_of);
INSTANTIATE_TEST_SUITE_P(, no_leader, engines, name_of);

TEST_P(slow_links, a_burst_or_a_long_command_takes_the_time_of_its_bytes) {
  for (const plan& each : {plan{.mbit = 8, .bytes = 64 * kib, .calls = 64},
                           plan{.mbit = 1, .round_trip = 50ms, .bytes = 250 * kib, .calls = 12},
                           plan{.mbit = 100, .round_trip = 150ms, .bytes = 256 * kib, .calls = 40},
                           plan{.mbit = 1, .round_trip = 300ms, .bytes = 64 * kib, .calls = 16},
                           plan{.mbit = 1, .round_trip = 300ms, .bytes = 2048 * kib},
                           plan{.mbit = 1000, .round_trip = 300ms, .bytes = 8191 * kib}}) {
    SCOPED_TRACE(each.bytes);
    const result seen = expect_calm(each);
    EXPECT_EQ(seen.load.ok, each.calls);
    EXPECT_LT(seen.load.last_end, time_at(each.mbit, each) * 5 / 4 + 5 * each.round_trip);
    EXPECT_LT(seen.most_between_members, most_bytes(each));
    EXPECT_LT(seen.from_clients, most_bytes(each));
    EXPECT_LT(seen.reader.slowest, 2 * each.round_trip + 50ms);
    EXPECT_EQ(seen.reader.failed(), 0);
  }
}

TEST_P(slow_links, a_request_or_an_answer_may_take_longer_than_its_session_lasts) {
  for (const calls_are kind : {calls_are::writes, calls_are::reads}) {
    const plan given{.client_mbit = 1, .bytes = 1536 * kib, .kind = kind};
    const result seen = expect_calm(given);
    EXPECT_EQ(seen.load.ok, 1);
    EXPECT_LT(seen.load.last_end, time_at(1, given) + 1s);
  }
}

TEST_P(slow_links, a_successor_honours_the_keepalives_that_waited_behind_a_long_record) {
  const duration promotion = GetParam() == engine::shipping ? 9100ms : 0ms;
  const result seen = play({.mbit = 1, .bytes = 2048 * kib, .leader_dies_after = 9s, .transfer_after = promotion});
  EXPECT_GE(seen.elections, 1U);
  EXPECT_FALSE(seen.has_lost_session);
  EXPECT_EQ(seen.load.ok, 1);
}

TEST_P(slow_links, after_a_failover_a_long_command_goes_to_no_follower) {
  const duration promotion = GetParam() == engine::shipping ? 1100ms : 0ms;
  const result seen =
      play({.client_mbit = 1, .bytes = 1024 * kib, .leader_dies_after = 1s, .transfer_after = promotion});
  EXPECT_EQ(seen.load.ok, 1);
  EXPECT_LT(seen.load.last_end, 13s);
}

TEST_P(slow_links, a_long_link_may_stall_for_some_round_trips_during_a_transfer) {
  plan given{.mbit = 1, .round_trip = 300ms, .bytes = 1024 * kib, .links_stall_for = 1500ms};
  EXPECT_EQ(play(given).elections, 0U);
  given.round_trip = 20ms;
  EXPECT_EQ(play(given).elections == 0, GetParam() == engine::shipping);
}

TEST_P(slow_links, a_transfer_of_leadership_waits_for_the_records_on_their_way) {
  // A promotion takes about twelve round trips, which the session of 5 s must outlast.
  const duration far = GetParam() == engine::shipping ? 150ms : 300ms;
  for (const plan& each : {plan{.mbit = 1, .bytes = 1024 * kib, .transfer_after = 1s},
                           plan{.mbit = 1, .bytes = 1024 * kib, .transfer_after = 1s, .acknowledges_alone = true},
                           plan{.mbit = 1, .round_trip = far, .bytes = 512 * kib, .calls = 8, .transfer_after = 6s}}) {
    const result seen = play(each);
    EXPECT_EQ(seen.has_transferred, GetParam() != engine::sequencer);
    EXPECT_EQ(seen.elections, seen.has_transferred ? 1U : 0U);
    EXPECT_FALSE(seen.has_lost_session);
    EXPECT_EQ(seen.load.ok, each.calls);
  }
}

TEST_P(slow_links, clients_that_resend_after_two_seconds_finish_without_copies_in_the_log) {
  for (const std::int64_t calls : {2, 64}) {
    const plan given{.mbit = 4,
                     .bytes = 4096 * kib / static_cast<std::size_t>(calls),
                     .calls = calls,
                     .kind = calls_are::resent_after_two_seconds};
    const result seen = expect_calm(given);
    EXPECT_EQ(seen.load.ok, calls);
    EXPECT_LT(seen.most_between_members, most_bytes(given));
  }
}

TEST_P(slow_apply, takes_its_time_and_costs_no_leader_and_no_session) {
  const duration longest = GetParam() == engine::sequencer ? 490ms : 600ms;
  for (const plan& each : {plan{.cost = 8ms, .calls = 1000, .clients = 4}, plan{.cost = longest, .calls = 20},
                           plan{.cost = longest, .calls = 20, .acknowledges_alone = true}}) {
    for (std::uint64_t seed = 1; seed <= 4; ++seed) {  // the members' calls overlap differently in each
      const result seen = expect_calm(each, seed);
      EXPECT_EQ(seen.load.ok, each.calls);
      EXPECT_LT(seen.load.last_end, each.cost * each.calls * 5 / 4);
    }
  }
}

TEST_P(overload, is_refused_and_leaves_the_useful_work_at_the_capacity) {
  constexpr duration each_takes = 32768us;
  for (plan given : {plan{.mbit = 4, .bytes = 16 * kib}, plan{.client_mbit = 4, .bytes = 16 * kib},
                     plan{.disk_mbit = 16, .bytes = 64 * kib}, plan{.cost = each_takes, .clients = 3}}) {
    for (const std::int64_t percent : {130, 200, 1000}) {
      SCOPED_TRACE(testing::Message() << given.mbit << " " << given.disk_mbit << " " << given.clients << " "
                                      << percent);
      given.calls = 4 * percent;
      given.pause = each_takes * 100 / percent;
      given.limit = 3s;
      const result seen = expect_calm(given);
      EXPECT_GT(seen.load.ok * each_takes, seen.load.last_end * 90 / 100);
      EXPECT_GT(seen.load.ok, 4 * 90);
      EXPECT_LT(seen.load.unknown * 100, given.calls);
      EXPECT_EQ(seen.load.not_leader, 0);
      EXPECT_EQ(seen.writer.failed() + seen.reader.failed(), 0);
    }
  }
}

TEST_P(overload, a_long_burst_keeps_the_queue_before_other_clients_short) {
  for (const plan& each :
       {plan{.mbit = 1, .bytes = 4 * kib, .calls = 2000}, plan{.disk_mbit = 16, .bytes = 32 * kib, .calls = 1500}}) {
    const result seen = expect_calm(each);
    EXPECT_EQ(seen.load.ok, each.calls);
    EXPECT_LT(seen.writer.slowest, 1500ms);
  }
}

TEST_P(overload, a_burst_that_fits_its_limit_is_none) {
  for (const plan& each : {plan{.round_trip = 100ms, .client_round_trip = 100ms, .calls = 1000, .limit = 1s},
                           plan{.mbit = 8, .bytes = 64 * kib, .calls = 12, .limit = 1s}}) {
    EXPECT_EQ(expect_calm(each).load.ok, each.calls);
  }
}

TEST_P(overload, a_pause_during_the_first_calls_is_none) {
  const auto longest = GetParam() == engine::sequencer ? 650ms : 800ms;  // its leader steps down after 800 ms
  for (const duration length : {300ms, 600ms, longest}) {
    EXPECT_EQ(expect_calm({.calls = 400, .pause = 5ms, .limit = 1s, .members_pause_for = length}).load.ok, 400);
  }
}

TEST_P(no_leader, calls_end_as_not_applied) {
  for (const duration pause : {100ms, 0ms}) {
    const plan given{.client_round_trip = 2ms, .calls = 100, .pause = pause, .limit = 3s, .stopped = 2};
    const tally seen = play(given).load;
    EXPECT_EQ(seen.not_leader + seen.unknown, 100);
    EXPECT_LE(seen.unknown, 1) << "only an attempt that is under way at its deadline has no answer";
  }
}

}  // namespace
}  // namespace lockstep::load_test
