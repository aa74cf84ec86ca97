// runner: each client sends its next request when the previous one has ended, or with options::rate when it is due.
//
// Call fill(), measure() and remove_keys() in this order, and remove_keys() even if fill() has failed. Each draws its
// progress if standard error is a terminal.
#pragma once

#include "kit/load/connection.hpp"
#include "kit/load/options.hpp"
#include "kit/load/result.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/stop_signal.hpp>

#include <memory>
#include <optional>
#include <random>
#include <string>
#include <vector>

namespace lockstep::examples {
class progress;
}

namespace lockstep::load {

/// The keys are `options::prefix` and a number below `options::keys`. Thread safety: none.
class runner {
 public:
  /// `env` and `signal` must outlive the runner.
  runner(real::env& env, const stop_signal& signal, options load, std::vector<std::unique_ptr<client>> clients);

  /// Writes each key once, so that reads find a value. The signal ends it early.
  /// @throws exit_error: the first failure, after the requests in flight have ended.
  awaitable<void> fill();

  /// Reads and writes random keys for `options::length`, and counts the failures. On the signal it returns without
  /// waiting for the requests in flight.
  awaitable<result> measure();

  /// Waits for the requests in flight, and removes the keys that may have been written. It ignores the signal.
  /// @throws exit_error: the first failure, after the requests in flight have ended.
  awaitable<void> remove_keys();

 private:
  enum class sweep_kind { fill, remove };

  awaitable<void> sweep(sweep_kind kind, std::uint64_t keys);
  awaitable<void> sweep_with(client& one, sweep_kind kind, std::uint64_t keys, examples::progress& bar);
  awaitable<void> measure_with(client& one, time_point deadline);
  awaitable<void> keep_schedule(time_point deadline);
  [[nodiscard]] time_point planned(std::uint64_t request) const;
  void count_error(const examples::exit_error& error);
  void spell_key(std::string& to, std::uint64_t number) const;
  [[nodiscard]] std::string_view next_value();

  real::env& env_;
  const stop_signal& signal_;
  const options options_;
  const std::vector<std::unique_ptr<client>> clients_;
  std::mt19937_64 random_;
  std::string letters_;  // each value is a window into these

  std::uint64_t written_ = 0;  // no key from this number on has been written
  std::uint64_t next_key_ = 0;
  std::vector<std::uint64_t> refused_keys_;  // by an overloaded server; the remaining clients take them over
  std::size_t sweeping_clients_ = 0;
  std::optional<examples::exit_error> sweep_failure_;

  result result_;
  time_point last_end_{};
  time_point start_{};
  std::uint64_t due_ = 0;    // requests of the schedule whose time has come
  std::uint64_t taken_ = 0;  // those of them that a client has sent
  bool schedule_has_ended_ = false;
  wait_list free_clients_;
  task_group measuring_;
};

}  // namespace lockstep::load
