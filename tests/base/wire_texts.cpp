#include "lockstep/base/detail/wire_texts.hpp"

#include <gtest/gtest.h>

namespace lockstep::detail {
namespace {

// Released peers send and match exactly these words. Do not edit them here.
TEST(wire_texts, are_those_of_the_released_versions) {
  EXPECT_STREQ(wire_text::overloaded,
               "overloaded: the request could not have finished within its limit; nothing was changed");
  EXPECT_STREQ(wire_text::no_room, "No space left on device, except for a reserve: delete data, or make room");
  EXPECT_STREQ(wire_text::disk_full, "No space left on device");
  EXPECT_STREQ(wire_text::result_too_large, "result exceeds the size limit");
  EXPECT_STREQ(wire_text::record_too_large, "record exceeds the size limit");
  EXPECT_STREQ(wire_text::not_caught_up, "The node has not caught up, or cannot be reached: it gets no vote yet.");
  EXPECT_STREQ(wire_text::two_histories, "two histories have writes that the other lacks");
  EXPECT_EQ(wire_text::learner_refused(12), "node 12 gets no vote");
}

TEST(wire_texts, are_decoded_with_the_details_around_them) {
  EXPECT_EQ(cause_in(std::string("db1: ") + wire_text::overloaded), refusal_cause::overloaded);
  EXPECT_EQ(cause_in(wire_text::no_room), refusal_cause::no_room);
  EXPECT_EQ(cause_in("cannot write: No space left on device; outcome unknown"), refusal_cause::disk_full);
  EXPECT_EQ(cause_in("result exceeds the size limit of a frame: 9 bytes, of 8"), refusal_cause::result_too_large);
  EXPECT_EQ(cause_in("record exceeds the size limit: 9 bytes, of 8 allowed"), refusal_cause::record_too_large);
  EXPECT_EQ(cause_in(wire_text::not_caught_up), refusal_cause::not_caught_up);
  EXPECT_EQ(cause_in("node 12 gets no vote: it is of group 7"), refusal_cause::learner_refused);
  EXPECT_EQ(cause_in("not promoted: two histories have writes that the other lacks, one of them at 2"),
            refusal_cause::two_histories);
}

TEST(wire_texts, other_texts_have_no_cause) {
  for (const char* each : {"", "7", "overloaded", "node 12 is not a member", "its result exceeds the size limit"}) {
    EXPECT_EQ(cause_in(each), refusal_cause::other) << each;
  }
}

}  // namespace
}  // namespace lockstep::detail
