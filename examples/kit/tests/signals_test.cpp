#include "kit/signals.hpp"

#include <cerrno>

#include <gtest/gtest.h>
#include <unistd.h>

namespace lockstep::examples {
namespace {

TEST(ignore_broken_pipes, turns_sigpipe_into_an_error) {
  ignore_broken_pipes();
  int ends[2];
  ASSERT_EQ(::pipe(ends), 0);
  ::close(ends[0]);
  EXPECT_EQ(::write(ends[1], "x", 1), -1);
  EXPECT_EQ(errno, EPIPE);
  ::close(ends[1]);
}

}  // namespace
}  // namespace lockstep::examples
