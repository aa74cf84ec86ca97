#include "lockstep/rpc/status.hpp"

#include <gtest/gtest.h>

TEST(rpc_result_text, is_the_one_that_released_clients_look_for) {
  EXPECT_EQ(lockstep::result_too_large_text, "result exceeds the size limit");
}
