#include "lockstep/driver/driver.hpp"

#include "manual_time_env.hpp"
#include "run.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace lockstep {
namespace {

using namespace std::chrono_literals;
using testing::ElementsAre;

/// A host whose effects are a word. A word that ends in `!` must be persisted, and the test plays the disk.
struct core_driver : testing::Test, detail::core_host<std::string> {
  [[nodiscard]] instant deadline() const override { return due; }
  const std::string& tick() override {
    due = instant::max();
    return word = "tick";
  }
  [[nodiscard]] bool must_persist(const std::string& decided) const override { return decided.ends_with('!'); }
  awaitable<void> persist(const std::string&) override { return wait_for_disk(); }
  void perform(const std::string& decided) override {
    if (decided == "bad") throw system_error(errc::diverged);
    done.push_back(decided);
  }
  awaitable<void> release() override {
    done.emplace_back("release");
    co_return;
  }

  awaitable<void> wait_for_disk() {
    const error_code ec = co_await disk.wait();
    if (ec) throw system_error(ec);
  }
  void finish_write(error_code result = {}) {
    test::poll(io);
    EXPECT_TRUE(disk.notify_one(result));
    test::poll(io);
  }
  std::function<void()> input(const char* next) {
    return [this, next] { driver.step([&]() -> const std::string& { return word = next; }); };
  }
  awaitable<void> step_when_ready(const char* next) {
    const error_code ec = co_await driver.wait_until_ready();
    if (ec) throw system_error(ec);
    input(next)();
  }
  void advance(duration by) {
    test::poll(io);
    env.advance(by);
    test::poll(io);
  }
  void SetUp() override { test::poll(io); }
  void TearDown() override { test::run(io, driver.close()); }

  asio::io_context io;
  test::manual_time_env env{io.get_executor()};
  wait_list disk{io.get_executor()};
  instant due = instant::max();
  std::string word;
  std::vector<std::string> done;
  detail::driver<test::manual_time_env, std::string> driver{env, *this};
  test::started<void> running = test::start(io, driver.run());
};

TEST_F(core_driver, effects_that_need_no_disk_are_performed_inside_the_call) {
  driver.post(input("a"));
  EXPECT_THAT(done, ElementsAre("a"));
  EXPECT_TRUE(driver.ready());
}

TEST_F(core_driver, effects_and_later_inputs_wait_for_the_disk) {
  for (const char* each : {"a!", "b", "c!", "d"}) driver.post(input(each));
  test::poll(io);
  EXPECT_THAT(done, ElementsAre());
  finish_write();
  EXPECT_THAT(done, ElementsAre("a!", "b"));
  finish_write();
  EXPECT_THAT(done, ElementsAre("a!", "b", "c!", "d"));
}

TEST_F(core_driver, posted_inputs_run_before_waiting_coroutines) {
  driver.post(input("a!"));
  const auto waiting = test::start(io, step_when_ready("waited"));
  test::poll(io);
  driver.post(input("posted"));
  driver.post_first(input("urgent"));
  finish_write();
  EXPECT_THAT(done, ElementsAre("a!", "urgent", "posted", "waited"));
}

TEST_F(core_driver, an_input_posted_for_later_keeps_its_place) {
  driver.post_later(input("a"));
  driver.post(input("b"));
  EXPECT_TRUE(done.empty());
  test::poll(io);
  EXPECT_THAT(done, ElementsAre("a", "b"));
}

TEST_F(core_driver, a_long_queue_does_not_overflow_the_stack) {
  driver.exclusively(wait_for_disk());
  for (int i = 0; i < 200'000; ++i) driver.post(input("a"));
  EXPECT_TRUE(done.empty());
  finish_write();
  EXPECT_EQ(done.size(), 200'000u);
}

TEST_F(core_driver, a_failed_write_performs_nothing_and_ends_the_run_and_its_waiters) {
  driver.post(input("a!"));
  driver.post(input("b"));
  const auto waiting = test::start(io, step_when_ready("c"));
  finish_write(errc::log_failed);
  EXPECT_THAT(done, ElementsAre());
  EXPECT_EQ(running.error(), errc::log_failed);
  EXPECT_EQ(waiting.error(), errc::closed);
}

TEST_F(core_driver, run_throws_the_first_failure) {
  driver.post(input("bad"));
  driver.fail(std::make_exception_ptr(system_error(errc::corrupt)));
  test::poll(io);
  EXPECT_EQ(running.error(), errc::diverged);
}

TEST_F(core_driver, a_step_can_bring_the_tick_forward) {
  due = driver.now() + 1h;
  driver.post(input("a"));
  advance(1s);
  due = driver.now() + 2s;
  driver.post(input("b"));
  advance(1s);
  EXPECT_THAT(done, ElementsAre("a", "b"));
  advance(1s);
  EXPECT_THAT(done, ElementsAre("a", "b", "tick"));
}

TEST_F(core_driver, a_tick_that_falls_due_during_a_write_comes_after_it) {
  due = driver.now() + 1s;
  driver.post(input("a"));
  driver.post(input("b!"));
  advance(2s);
  finish_write();
  EXPECT_THAT(done, ElementsAre("a", "b!", "tick"));
}

TEST_F(core_driver, cancelling_the_run_stops_the_tasks_without_a_failure) {
  driver.spawn(wait_for_disk());
  test::poll(io);
  running.cancel();
  test::poll(io);
  EXPECT_TRUE(running.done() && !running.failed());
  EXPECT_TRUE(disk.empty());
}

TEST_F(core_driver, close_waits_for_callers_even_when_cancelled_and_releases_once) {
  std::optional<gate::holder> caller(driver.callers());
  auto first = test::start(io, driver.close());
  const auto second = test::start(io, driver.close());
  test::poll(io);
  first.cancel();
  test::poll(io);
  EXPECT_FALSE(first.done() || second.done());
  caller.reset();
  test::poll(io);
  EXPECT_TRUE(first.done() && !first.failed() && second.done());
  EXPECT_THAT(done, ElementsAre("release"));
}

}  // namespace
}  // namespace lockstep
