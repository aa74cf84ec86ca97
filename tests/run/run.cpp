#include "lockstep/run.hpp"

#include "lockstep/tls.hpp"  // gives run() the TLS flags

#include <gtest/gtest.h>

#include <stdexcept>

namespace lockstep {
namespace {

awaitable<void> end_well(real::env&) { co_return; }
awaitable<void> fail(real::env&) {
  throw std::runtime_error("no such\nkey");
  co_return;
}
awaitable<void> wait_for_ever(real::env& env) {
  real::timer never(env);
  never.expires_at(time_point::max());
  std::raise(SIGTERM);
  if (const error_code ec = co_await never.wait()) throw system_error(ec);
}

TEST(run, an_error_is_a_line_and_the_exit_code_1) {
  EXPECT_EQ(run(end_well), 0);
  testing::internal::CaptureStderr();
  EXPECT_EQ(run(fail), 1);
  const std::string line = testing::internal::GetCapturedStderr();
  EXPECT_TRUE(line.ends_with(": no such key\n")) << line;
}

TEST(run, a_signal_cancels_the_program_which_is_no_error) { EXPECT_EQ(run(wait_for_ever), 0); }

TEST(run, a_server_takes_the_signal_itself) {
  std::string steps;
  const auto serve = [&steps](real::env& env, stop_signal& signal) -> awaitable<void> {
    std::raise(SIGTERM);
    real::timer pause(env);
    while (!signal.has_come()) {
      pause.expires_after(std::chrono::milliseconds(1));
      const error_code ec = co_await pause.wait();
      if (ec) steps += "cancelled ";
    }
    steps += "closed";
  };
  EXPECT_EQ(run(serve), 0);
  EXPECT_EQ(steps, "closed");
}

/// Returns the output of a program that expects a number, for these arguments.
std::string complaint_about(std::vector<const char*> words) {
  words.insert(words.begin(), "program");
  testing::internal::CaptureStderr();
  const int code = run(static_cast<int>(words.size()), words.data(), [](real::env& env, const auto& given) {
    EXPECT_EQ(given.number(0), 7U);
    return end_well(env);
  });
  const std::string line = testing::internal::GetCapturedStderr();
  EXPECT_EQ(code, line.empty() ? 0 : 1);
  return line.substr(line.find(' ') + 1);
}

TEST(run, names_the_argument_that_is_wrong) {
  EXPECT_EQ(complaint_about({"7"}), "");
  EXPECT_EQ(complaint_about({}), "argument 1 must be a number, and is missing\n");
  EXPECT_EQ(complaint_about({"7x"}), "argument 1 must be a number, not '7x'\n");
  EXPECT_EQ(complaint_about({"-7"}), "argument 1 must be a number, not '-7'\n");
}

TEST(run, does_not_start_unencrypted_when_tls_flags_are_incomplete) {
  EXPECT_EQ(complaint_about({"7", "--tls-key"}), "--tls-key needs a file\n");
  EXPECT_EQ(complaint_about({"--tls-cert=", "7"}), "--tls-cert needs a file\n");
  EXPECT_EQ(complaint_about({"--tls-ca=ca.pem", "7"}),
            "--tls-cert, --tls-key and --tls-ca belong together: one is missing\n");
}

TEST(run, a_program_without_tls_refuses_the_flags) {
  const auto linked = std::exchange(real::detail::take_encryption, nullptr);
  EXPECT_TRUE(complaint_about({"7", "--tls-ca", "ca.pem"}).starts_with("--tls-ca: this program cannot encrypt"));
  real::detail::take_encryption = linked;
}

TEST(run_or_throw, throws_what_the_program_throws_and_drops_what_still_waits) {
  const auto leave = [](real::env& env) -> awaitable<void> {
    asio::co_spawn(env.get_executor(), end_well(env), [](std::exception_ptr) {});
    real::timer forgotten(env);
    throw std::out_of_range("here");
    co_return;
  };
  EXPECT_THROW(run_or_throw(leave), std::out_of_range);
}

}  // namespace
}  // namespace lockstep
