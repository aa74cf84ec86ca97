#include "lockstep/state/detail/kept_results.hpp"

#include <gtest/gtest.h>

namespace lockstep::detail::kept_results_test {

TEST(kept_results, a_record_whose_index_is_forgotten_has_lost_its_answer) {
  kept_results results;
  const kept_results::claim own = results.claim_after(0);
  byte_buffer result;
  result.append(as_bytes("of another command"));
  results.add(position{1, 1, 0}, result);
  EXPECT_EQ(results.take(own, 0).error, errc::answer_lost);
  EXPECT_TRUE(results.take(own, 1).ok());
}

}  // namespace lockstep::detail::kept_results_test
