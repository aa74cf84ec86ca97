#include "lockstep/sim/explore.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace lockstep::sim {
namespace {

using namespace std::chrono_literals;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

awaitable<void> waits(env& on, duration how_long) {
  env::timer timer(on);
  timer.expires_after(how_long);
  (void)co_await timer.wait();
}

// Acknowledges a count before syncing it, which a power loss exposes.
awaitable<void> careless(env& on, std::uint64_t& promised) {
  error_code ec;
  env::file file = on.open("/count", open_mode::create, ec);
  std::uint64_t count = 0;
  (void)file.pread(0, std::as_writable_bytes(std::span(&count, 1)), ec);
  if (count < promised) throw std::logic_error("kept " + std::to_string(count) + " of " + std::to_string(promised));
  for (;;) {
    ++count;
    const bytes_view view = std::as_bytes(std::span(&count, 1));
    file.pwrite(0, {&view, 1}, ec);
    promised = count;
    co_await waits(on, 100ms);
    (void)co_await file.datasync(sync_on::disk_thread);
    (void)co_await on.sync_directory("/", sync_on::disk_thread);
  }
}

void count_carelessly(simulation& run) {
  std::uint64_t promised = 0;
  run.on_end = [](node& ended) {
    if (ended.failure()) std::rethrow_exception(ended.failure());
  };
  run.add("idle", [](env& on) { return waits(on, 1h); });
  run.add("counter", [&promised](env& on) { return careless(on, promised); });
  fault_plan_options faults;
  faults.lasts = 10s;
  faults.families = fault_set().with(fault_family::crash).with(fault_family::power_loss).with(fault_family::pause);
  faults.often = 8;
  run.chaos(faults);
}

scenario careless_counter() { return {"careless", "loses its count when the power fails", &count_carelessly}; }

// Fails for seeds 7 and above, with a different message for each.
scenario fails_from_seed_7() {
  return {"from_7", "", [](simulation& run) {
            run.add("a", [](env& on) { return waits(on, 1h); });
            run.in().run_for(1s);
            simulation::require(run.seed() < 7, "seed " + std::to_string(run.seed()) + " is too much");
          }};
}

explore_options few(std::uint64_t seeds, std::size_t jobs) {
  explore_options options;
  options.seeds = seeds;
  options.jobs = jobs;
  return options;
}

run_result run_again(const scenario& of, const shrunk_failure& failure) {
  run_options options;
  options.seed = failure.small.seed;
  options.only = failure.only;
  return run_seed(of, options);
}

awaitable<void> ends_by(env& on, std::exception_ptr why) {
  co_await waits(on, 1s);
  std::rethrow_exception(why);
}

scenario program_ends_by(const std::exception_ptr& why) {
  return {"ends", "", [why](simulation& run) {
            node& ends = run.add("a", [why](env& on) { return ends_by(on, why); });
            run.in().run_for(10s);
            simulation::require(ends.lives() > 1, "it was not started again");
          }};
}

TEST(sim_explore, what_a_program_throws_is_a_failure) {
  run_options options;
  options.keep_timeline = true;
  const auto result = run_seed(program_ends_by(std::make_exception_ptr(std::logic_error("1 is not 2"))), options);
  EXPECT_EQ(result.failure, "1 is not 2");
  EXPECT_TRUE(std::any_of(result.timeline.begin(), result.timeline.end(), [](const timeline_entry& each) {
    return each.node == "a" && each.text == "its program ends: 1 is not 2";
  }));
}

TEST(sim_explore, a_program_that_throws_a_system_error_is_started_again) {
  const auto why = std::make_exception_ptr(system_error(generic_error(std::errc::io_error)));
  EXPECT_EQ(run_seed(program_ends_by(why), run_options()).failure, std::nullopt);
}

TEST(sim_explore, a_failure_is_shrunk_to_the_fault_that_it_takes) {
  const exploration found = explore(careless_counter(), few(100, 2));
  ASSERT_TRUE(found.failure);
  const shrunk_failure& failure = *found.failure;
  EXPECT_EQ(failure.only.size(), 1u);
  EXPECT_LE(failure.only.size() * 10, failure.full.plan.size());
  EXPECT_TRUE(families_of(failure).has(fault_family::power_loss));
  EXPECT_FALSE(families_of(failure).has(fault_family::crash));
  EXPECT_EQ(failure_class(*failure.small.failure), failure_class(*failure.full.failure));
}

TEST(sim_explore, a_shrunk_failure_replays_as_the_same_run) {
  const exploration found = explore(careless_counter(), few(100, 2));
  ASSERT_TRUE(found.failure);
  const run_result again = run_again(careless_counter(), *found.failure);
  EXPECT_EQ(again.failure, found.failure->small.failure);
  EXPECT_EQ(again.trace_hash, found.failure->small.trace_hash);

  explore_options replay = few(1, 1);
  replay.first_seed = *found.first_failing_seed;
  replay.only = found.failure->only;
  const exploration second = explore(careless_counter(), replay);
  ASSERT_TRUE(second.failure);
  EXPECT_EQ(second.failure->only, found.failure->only);
  EXPECT_EQ(second.failure->small.trace_hash, found.failure->small.trace_hash);
}

TEST(sim_explore, without_shrinking_a_failure_keeps_the_faults_before_it) {
  explore_options options = few(100, 1);
  options.shrink = false;
  const exploration found = explore(careless_counter(), options);
  ASSERT_TRUE(found.failure);
  EXPECT_EQ(found.failure->runs, 0u);
  // Faults planned for after the failure change nothing.
  EXPECT_LT(found.failure->only.size(), found.failure->full.plan.size());
  EXPECT_EQ(found.failure->small.failure, found.failure->full.failure);
  EXPECT_EQ(found.failure->small.trace_hash, found.failure->full.trace_hash);
}

TEST(sim_explore, a_failure_for_another_reason_is_not_the_same_failure) {
  // Fails in one way with a pause or a crash, and in another way always.
  const scenario of{"two", "", [](simulation& run) {
                      node& a = run.add("a", [](env& on) { return waits(on, 1h); });
                      fault_plan_options faults;
                      faults.families = fault_set().with(fault_family::crash);
                      faults.often = 8;
                      run.chaos(faults);
                      simulation::require(a.lives() < 3, "lived " + std::to_string(a.lives()) + " times");
                      simulation::require(false, "anything else");
                    }};
  run_options options;
  for (options.seed = 1;; ++options.seed) {
    const run_result failed = run_seed(of, options);
    if (failed.failure == "anything else") continue;
    const shrunk_failure found = shrink(of, options, failed);
    EXPECT_EQ(found.small.failure, "lived 3 times");
    EXPECT_EQ(found.only.size(), 2u);
    return;
  }
}

TEST(sim_explore, shrinking_stops_at_its_limits) {
  explore_options options = few(100, 1);
  options.limits.runs = 1;
  const exploration found = explore(careless_counter(), options);
  ASSERT_TRUE(found.failure);
  EXPECT_EQ(found.failure->runs, 1u);
  EXPECT_TRUE(found.failure->small.failure);
}

TEST(sim_explore, the_class_of_a_failure_leaves_out_what_differs_from_run_to_run) {
  EXPECT_EQ(failure_class("kept 12 of 13"), failure_class("kept 7 of 120"));
  EXPECT_EQ(failure_class("chain 0x3fa9 is wrong"), failure_class("chain 0x77 is wrong"));
  EXPECT_NE(failure_class("kept 12 of 13"), failure_class("lost 12 of 13"));
  EXPECT_EQ(failure_class(""), "");
  EXPECT_EQ(failure_class("a, b"), "a, b");
}

TEST(sim_explore, no_run_differs_the_second_time) {
  explore_options options = few(60, 2);
  options.run_twice = 1;
  options.stop_at_failure = false;
  const exploration found = explore(careless_counter(), options);
  EXPECT_EQ(found.reruns, 60u);
  EXPECT_THAT(found.different, ElementsAre());
}

TEST(sim_explore, a_run_that_differs_the_second_time_is_reported) {
  std::uint64_t runs = 0;
  explore_options options = few(3, 1);
  options.run_twice = 1;
  const exploration found = explore({"drifts", "", [&runs](simulation& run) { run.in().traced(++runs); }}, options);
  EXPECT_THAT(found.different, ElementsAre(1, 2, 3));
}

TEST(sim_explore, one_thread_and_two_find_the_same) {
  for (const bool stop : {false, true}) {
    explore_options one = few(60, 1), two = few(60, 2);
    one.stop_at_failure = two.stop_at_failure = stop;
    const exploration a = explore(careless_counter(), one), b = explore(careless_counter(), two);
    EXPECT_EQ(a.trace_hash, b.trace_hash);
    EXPECT_EQ(a.seeds, b.seeds);
    EXPECT_EQ(a.events, b.events);
    EXPECT_EQ(a.failures, b.failures);
    EXPECT_EQ(a.reruns, b.reruns);
    EXPECT_EQ(a.first_failing_seed, b.first_failing_seed);
  }
}

TEST(sim_explore, stops_at_the_lowest_failing_seed) {
  for (const std::size_t jobs : {1u, 2u, 5u}) {
    const exploration found = explore(fails_from_seed_7(), few(1000, jobs));
    EXPECT_EQ(found.first_failing_seed, 7u);
    EXPECT_EQ(found.failures, 1u);
    EXPECT_EQ(found.seeds, 7u);
    ASSERT_TRUE(found.failure);
    EXPECT_EQ(found.failure->small.failure, "seed 7 is too much");
  }
}

TEST(sim_explore, continues_after_a_failure_when_asked) {
  explore_options options = few(20, 2);
  options.stop_at_failure = false;
  const exploration found = explore(fails_from_seed_7(), options);
  EXPECT_EQ(found.seeds, 20u);
  EXPECT_EQ(found.failures, 14u);
  EXPECT_EQ(found.first_failing_seed, 7u);
}

TEST(sim_explore, calls_its_hook_on_each_thread) {
  std::mutex mutex;
  std::vector<std::thread::id> threads;
  explore_options options = few(20, 3);
  options.on_thread = [&] {
    const std::lock_guard lock(mutex);
    threads.push_back(std::this_thread::get_id());
  };
  (void)explore({"nothing", "", [](simulation&) {}}, options);
  EXPECT_EQ(threads.size(), 3u);
  EXPECT_THAT(threads, ::testing::Contains(std::this_thread::get_id()));
}

TEST(sim_explore, any_exception_fails_the_scenario) {
  const auto failure_of = [](std::function<void(simulation&)> run) {
    return run_seed({"throws", "", std::move(run)}, {}).failure.value_or("none");
  };
  EXPECT_EQ(failure_of([](simulation&) {}), "none");
  EXPECT_EQ(failure_of([](simulation&) { throw requirement_failed("not so"); }), "not so");
  EXPECT_THAT(failure_of([](simulation&) { throw system_error(asio::error::eof, "reading"); }), HasSubstr("reading: "));
  EXPECT_EQ(failure_of([](simulation&) { throw 7; }), "an exception that is not a std::exception");
}

TEST(sim_explore, the_families_that_are_switched_off_do_not_move_the_others) {
  const auto of = careless_counter();
  run_options all, some;
  all.seed = some.seed = 1;
  some.without = fault_set().with(fault_family::pause);
  const run_result with = run_seed(of, all), without = run_seed(of, some);
  std::vector<std::uint32_t> kept, there;
  for (const fault_event& each : with.plan) {
    if (each.family != fault_family::pause) kept.push_back(each.number);
  }
  for (const fault_event& each : without.plan) there.push_back(each.number);
  EXPECT_EQ(there, kept);
  // Leaving them out by number is the same run.
  all.only = kept;
  EXPECT_EQ(run_seed(of, all).trace_hash, without.trace_hash);
}

TEST(sim_explore, an_explanation_names_the_failure_its_time_and_its_faults) {
  const exploration found = explore(careless_counter(), few(100, 2));
  ASSERT_TRUE(found.failure);
  const std::string text = explain(*found.failure);
  EXPECT_THAT(text, HasSubstr("seed " + std::to_string(*found.first_failing_seed) + " failed at "));
  EXPECT_THAT(text, HasSubstr("power loss (fault " + std::to_string(found.failure->only.front()) + ")"));
  EXPECT_THAT(text, HasSubstr("FAILED: kept "));
  EXPECT_THAT(text, HasSubstr("\n1 of " + std::to_string(found.failure->full.plan.size()) +
                              " faults: " + std::to_string(found.failure->only.front()) + "\n"));
  const std::vector<fault_event>& plan = found.failure->full.plan;
  const auto needed = std::find_if(plan.begin(), plan.end(),
                                   [&](const fault_event& each) { return each.number == found.failure->only.front(); });
  ASSERT_NE(needed, plan.end());
  EXPECT_THAT(text, HasSubstr("\n  fault " + std::to_string(needed->number) + ": counter, power loss at " +
                              detail::trace_time(needed->at) + ", for "));
}

TEST(sim_explore, an_explanation_can_leave_the_messages_out) {
  const auto talks = [](simulation& run) {
    run.add("server", [](env& on) -> awaitable<void> {
      error_code ec;
      env::acceptor listening = on.listen(address("server", 80), ec);
      env::stream peer = co_await listening.accept();
      std::array<std::byte, 16> bytes;
      (void)co_await peer.async_read_some(asio::buffer(bytes), use_awaitable);
    });
    run.add("client", [](env& on) -> awaitable<void> {
      env::stream peer = co_await on.connect(address("server", 80), std::chrono::seconds(1));
      error_code ec;
      const bytes_view hello = as_bytes("hello");
      (void)peer.write_now({&hello, 1}, ec);
      co_await waits(on, 100ms);
      throw std::logic_error("enough");
    });
    run.in().run_for(std::chrono::seconds(5));
  };
  const exploration found = explore({"talks", "", talks}, few(1, 1));
  ASSERT_TRUE(found.failure);
  EXPECT_THAT(explain(*found.failure), HasSubstr("-> server"));
  text_trace_options brief;
  brief.messages = false;
  EXPECT_THAT(explain(*found.failure, brief), Not(HasSubstr("-> server")));
  EXPECT_THAT(explain(*found.failure, brief), HasSubstr("enough"));
}

TEST(sim_explore, counts_the_seeds_in_which_two_features_met) {
  explore_options options;
  options.seeds = 12;
  const auto cover = [](simulation& run) {
    if (run.seed() % 2 == 0) run.cover("two");
    if (run.seed() % 3 == 0) run.cover("three");
  };
  const exploration found = explore({"divisors", "", cover}, options);
  EXPECT_EQ(found.met.at("two").at("two"), 6U);
  EXPECT_EQ(found.met.at("two").at("three"), 2U);
}

TEST(sim_explore, calm_ends_only_the_earlier_bursts_and_the_report_has_the_story) {
  const auto disturb_twice = [](simulation& run) {
    node& target = run.add("a", [](env& on) { return waits(on, 1h); });
    const auto faults = std::make_shared<int>(0);
    run.on_fault = [faults](const fault_event&, node&) { ++*faults; };
    run.disturb({&target});
    run.calm();
    run.in().run_for(5min);
    run.tell("the first burst had " + std::to_string(*faults));
    run.disturb({&target});
    run.in().run_for(5min);
    simulation::require(*faults == 0, "a fault has struck");
  };
  const exploration found = explore({"bursts", "", disturb_twice}, explore_options());
  ASSERT_TRUE(found.failure);
  EXPECT_THAT(explain(*found.failure, 1), HasSubstr("the first burst had 0"));
}

}  // namespace
}  // namespace lockstep::sim
