// append_log on a disk that syncs more slowly than the program writes.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

namespace lockstep::test {
namespace {

TEST(append_log_on_a_slow_disk, policy_never_bounds_the_number_of_unsynced_full_segments) {
  faulty_disk disk;
  log_process process(disk, small_options(sync_policy::never));
  process.opened();
  disk.hold_syncs();
  process.append_up_to(200);  // 20 segments
  poll(process.io);
  EXPECT_LT(process.log->acked().index, 200u);
  EXPECT_LE(process.log->segment_count(), 10u);
  disk.release_syncs();
  process.durable(200);
  EXPECT_EQ(process.contents(), numbered(1, 200));
  process.close();
}

}  // namespace
}  // namespace lockstep::test
