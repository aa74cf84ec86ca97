#include "lockstep/stop_signal.hpp"

#include "lockstep/async/wait_list.hpp"

#include "run.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <optional>
#include <stdexcept>
#include <string>
#include <vector>

namespace lockstep {
namespace {

/// A block that serves until it is closed.
struct fake_server {
  fake_server(asio::io_context& io, std::string& told) : closed(io.get_executor()), steps(told) {}

  awaitable<void> run() {
    steps += "run ";
    (void)co_await closed.wait();
    steps += "ended ";
    if (fails) throw std::runtime_error("the log failed");
  }
  awaitable<void> close() {
    steps += "close ";
    closed.notify_all();
    co_return;
  }

  wait_list closed;
  std::string& steps;
  bool fails = false;
};

struct stop_signal_test : testing::Test {
  asio::io_context io{1};
  std::string steps;
  fake_server server{io, steps};
};

TEST_F(stop_signal_test, closes_what_is_served_once_and_leaves_no_work) {
  for (const int number : {SIGINT, SIGTERM}) {
    steps.clear();
    std::vector<int> told;
    stop_signal signal(io.get_executor());
    signal.on_signal = [&told](int received) { told.push_back(received); };
    auto serving = test::start(io, signal.serve(server));
    test::poll(io);
    EXPECT_EQ(steps, "run ");
    std::raise(number);
    io.restart();
    io.run();  // returns: nothing is outstanding
    serving.result();
    EXPECT_EQ(steps, "run close ended ");
    EXPECT_EQ(told, std::vector<int>{number});
    EXPECT_TRUE(signal.has_come());
  }
}

TEST_F(stop_signal_test, one_that_came_before_lets_nothing_begin) {
  stop_signal signal(io.get_executor());
  std::raise(SIGTERM);
  ASSERT_TRUE(test::run_until(io, [&] { return signal.has_come(); }));
  test::run(io, signal.serve(server));
  EXPECT_EQ(steps, "");
}

TEST_F(stop_signal_test, a_program_may_stop_itself_and_learns_why_its_server_ended) {
  stop_signal signal(io.get_executor());
  server.fails = true;
  auto serving = test::start(io, signal.serve(server));
  test::poll(io);
  signal.stop();
  signal.stop();
  ASSERT_TRUE(test::run_until(io, [&] { return serving.done(); }));
  EXPECT_THROW(serving.result(), std::runtime_error);
  EXPECT_EQ(steps, "run close ended ");
}

TEST_F(stop_signal_test, cancelled_serving_still_waits_for_close) {
  for (int events = 0; events < 8; ++events) {
    stop_signal signal(io.get_executor());
    std::string unused;
    fake_server drain(io, unused);
    task_group serving(io.get_executor());
    serving.spawn(signal.run_until(server.run(), [&drain] { return drain.run(); }));
    auto joined = test::start(io, serving.join());
    test::poll(io);
    signal.stop();
    if (events > 0) server.closed.notify_all();
    for (int i = 1; i < events; ++i) io.poll_one();
    serving.cancel();
    test::poll(io);
    EXPECT_FALSE(joined.done()) << "cancelled after " << events << " events";
    drain.closed.notify_all();
    ASSERT_TRUE(test::run_until(io, [&] { return joined.done(); }));
  }
}

TEST_F(stop_signal_test, may_go_at_every_moment_of_a_signals_way) {
  for (int turns = 0; turns < 4; ++turns) {
    int told = 0;
    std::optional<stop_signal> signal;
    signal.emplace(io.get_executor());
    signal->on_signal = [&told](int) { ++told; };
    std::raise(SIGTERM);
    io.restart();
    for (int i = 0; i < turns; ++i) io.poll_one();  // the reactor notices it, queues the handler, calls it
    const int told_before = told;
    signal.reset();
    io.restart();
    io.run();
    EXPECT_EQ(told, told_before) << "after " << turns << " turns";
  }
}

TEST_F(stop_signal_test, restores_the_default_actions) {
  for (const bool had_one : {false, true}) {
    std::optional<stop_signal> signal;
    signal.emplace(io.get_executor());
    if (had_one) {
      std::raise(SIGTERM);
      ASSERT_TRUE(test::run_until(io, [&] { return signal->has_come(); }));
    }
    signal.reset();
    struct sigaction now {};
    ASSERT_EQ(::sigaction(SIGTERM, nullptr, &now), 0);
    EXPECT_EQ(now.sa_handler, SIG_DFL);
  }
}

void raise_again_while_it_closes() {
  asio::io_context io;
  stop_signal signal(io.get_executor());
  signal.on_signal = [](int) {
    std::raise(SIGINT);  // nothing runs the executor meanwhile: it must not be needed
    ::_exit(1);
  };
  std::raise(SIGTERM);
  io.run();
}

TEST(stop_signal, a_second_one_ends_the_process_at_once_with_130) {
  EXPECT_EXIT(raise_again_while_it_closes(), testing::ExitedWithCode(130), "");
}

}  // namespace
}  // namespace lockstep
