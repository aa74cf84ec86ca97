#include "lockstep/env/detail/no_listener.hpp"

#include "lockstep/env/real.hpp"
#include "temporary_directory.hpp"

#include <gtest/gtest.h>

namespace lockstep::detail {
namespace {

awaitable<void> note_failure_to_connect(real::env& env, address where, error_code& found) {
  try {
    (void)co_await env.connect(where, std::chrono::seconds(10));
  } catch (const system_error& error) {
    found = error.code();
  }
}

TEST(no_listener, is_shown_by_a_socket_file_that_is_gone) {
  const test::temporary_directory directory;
  const address where("unix:" + directory.file("gone"));
  asio::io_context context;
  real::env env(context.get_executor());
  error_code found;
  asio::co_spawn(context, note_failure_to_connect(env, where, found), asio::detached);
  context.run();
  EXPECT_TRUE(shows_no_listener(found, where)) << found.message();
  EXPECT_FALSE(shows_no_listener(found, address("127.0.0.1:1")));
  EXPECT_TRUE(shows_no_listener(asio::error::connection_refused, address("127.0.0.1:1")));
  EXPECT_FALSE(shows_no_listener(errc::timed_out, where));
}

}  // namespace
}  // namespace lockstep::detail
