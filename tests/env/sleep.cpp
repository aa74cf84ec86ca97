#include "lockstep/env/sleep.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

namespace lockstep {
namespace {

using namespace std::chrono_literals;

struct sleeping : testing::Test {
  asio::io_context io{1};
  test::manual_time_env env{io.get_executor()};
};

TEST_F(sleeping, ends_when_the_time_has_passed_on_the_environments_clock) {
  auto slept = test::start(io, sleep_for(env, 1h));
  test::poll(io);
  env.advance(1h - 1ns);
  test::poll(io);
  EXPECT_FALSE(slept.done());
  env.advance(1ns);
  ASSERT_TRUE(test::run_until(io, [&] { return slept.done(); }));
  EXPECT_NO_THROW(slept.result());
}

TEST_F(sleeping, without_a_limit_ends_only_by_cancellation) {
  auto slept = test::start(io, sleep_for(env, duration::max()));
  test::poll(io);
  env.advance(24h);
  test::poll(io);
  EXPECT_FALSE(slept.done());
  slept.cancel();
  ASSERT_TRUE(test::run_until(io, [&] { return slept.done(); }));
  EXPECT_THROW(slept.result(), system_error);
}

}  // namespace
}  // namespace lockstep
