#include "lockstep/catchup/mirror.hpp"

#include "lockstep/catchup/source.hpp"
#include "lockstep/rpc/serve.hpp"

#include "sim_trio.hpp"

namespace lockstep::mirror_tests {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;
using log_type = basic_append_log<sim::env>;

struct logs {
  std::weak_ptr<log_type> original, copy;
  catchup::mirror_options options;
};

struct catchup_mirror : test::sim_trio<logs> {
  static awaitable<std::shared_ptr<log_type>> open(sim::env& env) {
    log_options small;
    small.segment_bytes = small.reserve_bytes = 16 << 10;
    small.prewrite_bytes = 0;
    auto opened = co_await log_type::open(env, "/log", small);
    co_return std::move(opened.log);
  }
  // Each start appends 100 records.
  awaitable<void> write(sim::env& env) {
    const auto log = co_await open(env);
    for (int i = 0; i != 100; ++i) log->append(1, as_bytes(std::to_string(env.random()) + std::string(1000, '.')));
    original = log;
    basic_source<sim::env> source(env, *log);
    co_await serve(env, members.at(1), served_as("log", source));
  }
  awaitable<void> follow(sim::env& env) {
    const auto log = co_await open(env);
    copy = log;
    options.on_event = note_events();
    co_await catchup::mirror(env, *log, members.at(1), options);
  }
  void start() {
    machine(2).start([this](sim::env& env) { return follow(env); });
    world.run_for(20s);
    machine(1).start([this](sim::env& env) { return write(env); });
  }
  bool becomes_equal() {
    return comes_true(
        [this] { return original.lock() && copy.lock() && original.lock()->last() == copy.lock()->acked(); });
  }
  void restart_original_on(sim::disk other) {
    machine(1).crash();
    machine(1).storage = std::move(other);
    machine(1).start();
  }
  void make_histories_differ() {
    start();
    ASSERT_TRUE(becomes_equal());
    const sim::disk backup = machine(1).storage.process_crash();
    restart_original_on(backup.process_crash());
    ASSERT_TRUE(becomes_equal());
    restart_original_on(backup.process_crash());
    world.run_for(20s);
  }
};

TEST_F(catchup_mirror, waits_out_an_absent_source_a_silent_one_and_a_full_disk) {
  start();
  ASSERT_TRUE(becomes_equal());
  world.run_for(1s);
  EXPECT_THAT(events, testing::MatchesRegex("cannot connect[^\n]*\ncaught up at record [0-9]*\n"));
  machine(2).storage.set_capacity(machine(2).storage.used());
  machine(1).lose_power(sim::power_cut::seeded(1));
  machine(1).start();
  world.run_for(30s);
  EXPECT_THAT(events, HasSubstr("No space left"));
  machine(2).storage.set_capacity(UINT64_MAX);
  ASSERT_TRUE(becomes_equal());
  EXPECT_EQ(copy.lock()->last().index, 200U);
}

TEST_F(catchup_mirror, throws_if_the_histories_differ) {
  make_histories_differ();
  EXPECT_THAT(machine(2).failure_text(), HasSubstr(make_error_code(errc::diverged).message()));
}

TEST_F(catchup_mirror, sets_records_aside_if_it_may) {
  options.on_divergence = repair::save_and_truncate;
  make_histories_differ();
  EXPECT_TRUE(becomes_equal());
  EXPECT_THAT(events, HasSubstr("records 101 to 200 are saved in"));
}

TEST_F(catchup_mirror, throws_if_the_address_serves_no_such_log) {
  options.purpose = "other";
  start();
  world.run_for(20s);
  EXPECT_THAT(machine(2).failure_text(), HasSubstr("serves 'log', not 'other'"));
}

}  // namespace
}  // namespace lockstep::mirror_tests
