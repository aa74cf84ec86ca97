#include "kit/load/runner.hpp"

#include <lockstep/env/sleep.hpp>
#include <lockstep/run.hpp>

#include <gtest/gtest.h>
#include <asio/post.hpp>

#include <functional>
#include <map>

namespace lockstep::load {
namespace {

using examples::exit_code;
using examples::exit_error;

/// Runs four clients on ten keys against a map. The signal comes with request number `last_request`.
struct load_runner : testing::Test {
  class map_client final : public client {
   public:
    map_client(load_runner& of, real::env& env, stop_signal& signal) : of_(of), env_(env), signal_(signal) {}

    awaitable<void> put(std::string_view key, std::string_view value) override {
      co_await travel();
      of_.pairs[std::string(key)] = value;
    }
    awaitable<bool> get(std::string_view key) override {
      co_await travel();
      co_return of_.pairs.contains(std::string(key));
    }
    awaitable<void> remove(std::string_view key) override {
      co_await travel();
      of_.pairs.erase(std::string(key));
    }

   private:
    awaitable<void> travel() {
      const int number = ++of_.requests;
      if (number == of_.last_request) signal_.stop();
      of_.most_in_flight = std::max(of_.most_in_flight, ++of_.in_flight);
      if (number > 10 && number <= 14 && of_.stall != duration(0)) co_await sleep_for(env_, of_.stall);
      do {
        co_await asio::post(env_.get_executor(), asio::use_awaitable);
      } while (number == of_.slow_request && (!of_.measured || of_.in_flight > 1));
      --of_.in_flight;
      of_.on_request(number);
    }

    load_runner& of_;
    real::env& env_;
    stop_signal& signal_;
  };

  awaitable<void> all_phases(real::env& env, stop_signal& signal) {
    std::vector<std::unique_ptr<client>> clients(4);
    for (auto& each : clients) each = std::make_unique<map_client>(*this, env, signal);
    runner phases(env, signal, load, std::move(clients));
    try {
      co_await phases.fill();
      filled = pairs;
      measured = co_await phases.measure();
      ended = static_cast<std::uint64_t>(requests - in_flight) - filled.size() + users_pairs.size();
    } catch (const exit_error& error) {
      fill_failure = error.code();
    }
    co_await phases.remove_keys();
  }

  void run() {
    run_or_throw([this](real::env& env, stop_signal& signal) { return all_phases(env, signal); });
  }

  using map = std::map<std::string, std::string>;
  const map users_pairs{{"city", "Nairobi"}};

  options load{.keys = 10, .value_bytes = 7, .length = std::chrono::hours(1)};
  int last_request = 1010;
  int slow_request = 0;  // ends after measure() and after all other requests
  duration stall{};      // of the first four requests of measure()
  std::function<void(int number)> on_request = [](int) {};

  map pairs = users_pairs;
  map filled;
  int requests = 0;
  int in_flight = 0;
  int most_in_flight = 0;
  std::optional<result> measured;
  std::uint64_t ended = 0;  // requests during measure()
  std::optional<exit_code> fill_failure;
};

TEST_F(load_runner, with_a_rate_it_sends_no_request_early_and_accounts_for_each) {
  load.rate = 1000;
  load.length = std::chrono::milliseconds(200);
  time_point last_sent{};
  on_request = [&](int) {
    if (!measured) last_sent = std::chrono::steady_clock::now();
  };
  const time_point began = std::chrono::steady_clock::now();
  run();
  EXPECT_EQ(measured->succeeded() + measured->unsent, 200U);
  EXPECT_GE(last_sent - began, std::chrono::milliseconds(measured->succeeded() - 1));
}

TEST_F(load_runner, with_a_rate_a_stall_counts_for_every_request_that_it_delays) {
  load.rate = 1000;
  load.read_percent = 0;
  stall = std::chrono::milliseconds(200);
  last_request = 110;
  run();
  EXPECT_GE(measured->puts.quantile(500), std::chrono::milliseconds(100));
}

TEST_F(load_runner, writes_and_removes_its_keys_with_fewer_clients_when_the_server_is_overloaded) {
  on_request = [&](int) {
    if ((filled.empty() || measured) && in_flight > 1) throw exit_error(exit_code::unreachable, "busy");
  };
  run();
  EXPECT_EQ(filled.size(), 11U);
  EXPECT_EQ(pairs, users_pairs);
}

TEST_F(load_runner, writes_its_keys_counts_each_request_and_removes_the_keys) {
  load.read_percent = 80;
  run();
  EXPECT_EQ(filled.size(), 11U);
  EXPECT_EQ(filled["bench/9"].size(), 7U);
  EXPECT_EQ(most_in_flight, 4);
  EXPECT_TRUE(measured->interrupted);
  EXPECT_EQ(measured->succeeded(), ended);
  EXPECT_NEAR(static_cast<double>(measured->gets.count()), 800, 50);
  EXPECT_EQ(measured->misses, 0U);
  EXPECT_EQ(pairs, users_pairs);
}

TEST_F(load_runner, ends_after_its_length) {
  load.length = std::chrono::milliseconds(5);
  load.read_percent = 0;
  last_request = 0;
  run();
  EXPECT_FALSE(measured->interrupted);
  EXPECT_GE(measured->elapsed, load.length);
  EXPECT_EQ(measured->gets.count(), 0U);
}

TEST_F(load_runner, counts_errors_by_their_code_and_continues) {
  on_request = [](int number) {
    if (number == 20 || number == 21) throw exit_error(exit_code::unreachable, "at " + std::to_string(number));
    if (number == 30) throw exit_error(exit_code::outcome_unknown, "late");
  };
  run();
  EXPECT_EQ(measured->succeeded(), ended - 3);
  EXPECT_EQ(measured->failed(), 3U);
  EXPECT_EQ(measured->errors[exit_code::unreachable].count, 2U);
  EXPECT_EQ(measured->errors[exit_code::unreachable].first, "at 20");
}

TEST_F(load_runner, counts_gets_that_find_nothing) {
  load.read_percent = 100;
  on_request = [this](int number) {
    if (number > 10) pairs.clear();
  };
  run();
  EXPECT_EQ(measured->misses, ended);
}

TEST_F(load_runner, the_result_does_not_wait_for_a_put_in_flight_but_the_removal_does) {
  load.read_percent = 0;
  slow_request = last_request;
  run();
  EXPECT_LT(measured->succeeded(), 1000U);
  EXPECT_EQ(in_flight, 0);
  EXPECT_EQ(pairs, users_pairs);
}

TEST_F(load_runner, a_signal_during_the_fill_leaves_no_keys) {
  last_request = 6;
  run();
  EXPECT_EQ(filled.size(), 7U);
  EXPECT_TRUE(measured->interrupted);
  EXPECT_EQ(measured->succeeded(), 0U);
  EXPECT_EQ(pairs, users_pairs);
}

TEST_F(load_runner, a_key_whose_put_had_an_unknown_outcome_is_removed) {
  on_request = [this](int number) {
    if (number != 10) return;
    pairs["bench/9"] = "written all the same";
    throw exit_error(exit_code::outcome_unknown, "late");
  };
  run();
  EXPECT_EQ(fill_failure, exit_code::outcome_unknown);
  EXPECT_EQ(pairs, users_pairs);
}

TEST_F(load_runner, nothing_is_removed_if_every_put_was_refused) {
  on_request = [](int) { throw exit_error(exit_code::unreachable, "not the leader"); };
  run();
  EXPECT_EQ(fill_failure, exit_code::unreachable);
  EXPECT_EQ(requests, 4);
}

TEST_F(load_runner, a_failed_removal_is_reported) {
  on_request = [this](int number) {
    if (number >= last_request + 3) throw exit_error(exit_code::unreachable, "gone");
  };
  EXPECT_THROW(run(), exit_error);
}

}  // namespace
}  // namespace lockstep::load
