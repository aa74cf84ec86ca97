#include "lockstep/catchup/mirror.hpp"

#include "lockstep/catchup/mend.hpp"
#include "lockstep/log/scrubber.hpp"

#include "mirrored_log.hpp"

namespace lockstep::mirror_tests {
namespace {

using namespace std::chrono_literals;
using testing::HasSubstr;

struct catchup_mirror : test::mirrored_log {
  catchup_mirror() : mirrored_log(16 << 10) {}
  void append_at_start(sim::env& env, log_type& log) override {
    for (int i = 0; i != 100; ++i) log.append(1, as_bytes(std::to_string(env.random()) + std::string(1000, '.')));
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
  awaitable<void> follow_and_scrub(sim::env& env) {
    auto opened = co_await log_type::open(env, "/log", of_copy);
    const std::shared_ptr<log_type> log = std::move(opened.log);
    copy = log;
    basic_scrubber<sim::env> scrubs(env, *log);
    options.scrubber = &scrubs;
    task_group running(env.get_executor());
    running.spawn(scrubs.run());
    running.spawn(catchup::mirror(env, *log, members.at(1), options));
    co_await running.join();
  }
  awaitable<void> follow_for(sim::env& env, duration time) {
    task_group running(env.get_executor());
    running.spawn(follow(env));
    co_await sleep_for(env, time);
    running.cancel();
    co_await running.join();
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

TEST_F(catchup_mirror, does_not_report_its_cancellation) {
  machine(1).start([this](sim::env& env) { return write(env); });
  world.run_for(1s);
  machine(2).start([this](sim::env& env) { return follow_for(env, 5s); });
  ASSERT_TRUE(becomes_equal());
  ASSERT_TRUE(comes_true([this] { return copy.expired(); }));
  EXPECT_EQ(events, "");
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

TEST_F(catchup_mirror, repairs_a_damaged_record_that_hides_where_the_histories_differ) {
  make_histories_differ();
  std::string last_common;
  for (const std::string& path : machine(2).storage.files()) {
    if (path <= "/log/" + log_files::segment_name(100)) last_common = std::max(last_common, path);
  }
  machine(2).storage.flip_bit(last_common, log_format::segment_header_bytes + 8);
  options.on_divergence = repair::save_and_truncate;
  machine(2).start([this](sim::env& env) { return follow_and_scrub(env); });
  EXPECT_TRUE(becomes_equal());
  EXPECT_THAT(events, HasSubstr("records 101 to 200 are saved in"));
}

TEST_F(catchup_mirror, is_mended_if_the_last_header_in_a_recycled_file_is_damaged) {
  start();
  ASSERT_TRUE(becomes_equal());
  const auto damage_and_mend = [this](sim::env& env) -> awaitable<void> {
    auto opened = co_await log_type::open(env, "/log", of_copy);
    for (log_type::read_place place; place.next <= 100;) {
      const record_batch one = original.lock()->read(place, 1);
      bytes_view encoded = one.bytes();
      (void)opened.log->append_encoded(encoded);
      co_await opened.log->sync();
      (void)co_await opened.log->compact_prefix(place.next);
    }
    EXPECT_TRUE(opened.log->segment_with(100).value().header.has(log_format::recycled));
    co_await opened.log->close();
    const lockstep::detail::segment_files<sim::env> files(env, "/log");
    const auto last = files.locate(position{1, 99, 0}).value();
    machine(user).storage.flip_bit(files.path_of(last.segment), last.offset + 8);

    mend_options<sim::env> mending("/");
    mending.hello.purpose = "log";
    mending.sources["original"] = [&] { return dial_channel(env, members.at(1), mending.hello, 1s); };
    const open_attempt attempt = [&]() -> awaitable<std::exception_ptr> {
      opened = co_await log_type::open(env, "/log", of_copy);
      if (opened.log) co_return nullptr;
      co_return std::make_exception_ptr(system_error(errc::corrupt));
    };
    (void)co_await open_or_mend(env, mending, attempt);
    EXPECT_EQ(opened.log->last().index, 100U);
    co_await opened.log->close();
  };
  EXPECT_EQ(as_user(damage_and_mend), "");
}

TEST_F(catchup_mirror, throws_if_the_address_serves_no_such_log) {
  options.purpose = "other";
  start();
  world.run_for(20s);
  EXPECT_THAT(machine(2).failure_text(), HasSubstr("serves 'log', not 'other'"));
}

}  // namespace
}  // namespace lockstep::mirror_tests
