// Which readings of other members a member's log clock takes.
#include "lockstep/state/detail/log_clock.hpp"

#include <gtest/gtest.h>

#include "../support/manual_time_env.hpp"

namespace lockstep::detail::log_clock_test {

struct short_log {
  position end{2, 10, 77};

  [[nodiscard]] position last() const { return end; }
  [[nodiscard]] std::optional<position> position_at(index_t /*index*/) const { return std::nullopt; }
};

/// The clock shows 1000 ns, and the other member 9000 ns.
std::uint64_t time_after_offer_for(const position& theirs, bool has_one_leader_per_epoch = true) {
  asio::io_context io;
  test::manual_time_env env(io.get_executor());
  log_clock<test::manual_time_env> clock(env, false, has_one_leader_per_epoch);
  const short_log log;
  clock.set(log.end.index, 1000);
  clock.offer(2, theirs, 9000);
  clock.take_offers(log, log.end);
  return clock.read(env.now());
}

TEST(log_clock, takes_the_reading_for_each_log_that_is_known_to_contain_its_own) {
  EXPECT_EQ(time_after_offer_for({2, 10, 77}), 9000U);
  EXPECT_EQ(time_after_offer_for({2, 15, 5}), 9000U);
}

TEST(log_clock, ignores_the_reading_for_a_log_that_may_lack_one_of_its_commands) {
  EXPECT_EQ(time_after_offer_for({2, 9, 5}), 1000U);
  EXPECT_EQ(time_after_offer_for({2, 10, 5}), 1000U);
  EXPECT_EQ(time_after_offer_for({3, 15, 5}), 1000U);
  EXPECT_EQ(time_after_offer_for({2, 15, 5}, /*has_one_leader_per_epoch=*/false), 1000U);
}

}  // namespace lockstep::detail::log_clock_test
