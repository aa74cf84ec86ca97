#include "kit/load/runner.hpp"

#include "kit/progress.hpp"

#include <lockstep/env/sleep.hpp>

#include <fmt/format.h>

#include <algorithm>
#include <utility>

namespace lockstep::load {

using examples::exit_code;
using examples::exit_error;

namespace {

constexpr std::size_t distinct_values = 4096;
constexpr duration tick = std::chrono::milliseconds(100);
// Without it, a client whose requests fail at once would take the processor from a recovering server.
constexpr duration pause_after_error = std::chrono::milliseconds(50);

bool had_no_effect(const exit_error& error) {
  const exit_code code = error.code();
  return code == exit_code::negative || code == exit_code::usage || code == exit_code::unreachable;
}

// Overload shares its exit code with a missing connection or leader. Those fail the last client too.
bool may_be_overload(const exit_error& error) { return error.code() == exit_code::unreachable; }

/// "measuring  40% [########............] 4 / 10 s  52000 ops/s  0 errors"
std::string measuring_line(duration elapsed, duration length, double per_second, std::uint64_t errors,
                           std::size_t width) {
  examples::progress_view seconds;
  seconds.total = static_cast<std::uint64_t>(std::chrono::ceil<std::chrono::seconds>(length).count());
  seconds.done = std::min(static_cast<std::uint64_t>(elapsed / std::chrono::seconds(1)), seconds.total);
  const std::string tail = fmt::format(" s  {:.0f} ops/s  {} error{}", per_second, errors, errors == 1 ? "" : "s");
  const std::string bar = examples::format_progress_bar("measuring", examples::progress_unit::records, seconds,
                                                        width > 2 * tail.size() ? width - tail.size() : width);
  return (bar + tail).substr(0, width);
}

}  // namespace

runner::runner(real::env& env, const stop_signal& signal, options load, std::vector<std::unique_ptr<client>> clients)
    : env_(env),
      signal_(signal),
      options_(std::move(load)),
      clients_(std::move(clients)),
      letters_(options_.value_bytes + distinct_values, 'a'),
      free_clients_(env.get_executor()),
      measuring_(env.get_executor()) {
  for (char& each : letters_) each = static_cast<char>('a' + random_() % 26);
}

void runner::spell_key(std::string& to, std::uint64_t number) const {
  const fmt::format_int digits(number);
  to.assign(options_.prefix).append(digits.data(), digits.size());
}

std::string_view runner::next_value() {
  return std::string_view(letters_).substr(random_() % distinct_values, options_.value_bytes);
}

awaitable<void> runner::fill() { return sweep(sweep_kind::fill, options_.keys); }

awaitable<void> runner::remove_keys() {
  co_await measuring_.join();  // a put in flight could otherwise bring its key back
  co_await sweep(sweep_kind::remove, written_);
}

awaitable<void> runner::sweep(sweep_kind kind, std::uint64_t keys) {
  examples::progress_options shown;
  shown.label = kind == sweep_kind::fill ? "writing keys" : "removing keys";
  shown.total = keys;
  examples::progress bar(std::move(shown));
  next_key_ = 0;
  refused_keys_.clear();
  sweeping_clients_ = clients_.size();
  sweep_failure_.reset();
  task_group sweeping(env_.get_executor());
  for (const auto& each : clients_) sweeping.spawn(sweep_with(*each, kind, keys, bar));
  co_await sweeping.join();
  if (sweep_failure_) throw exit_error(*sweep_failure_);
}

awaitable<void> runner::sweep_with(client& one, sweep_kind kind, std::uint64_t keys, examples::progress& bar) {
  const bool fills = kind == sweep_kind::fill;
  std::string key;
  while ((next_key_ < keys || !refused_keys_.empty()) && !sweep_failure_ && !(fills && signal_.has_come())) {
    const std::uint64_t number = refused_keys_.empty() ? next_key_++ : refused_keys_.back();
    if (!refused_keys_.empty()) refused_keys_.pop_back();
    spell_key(key, number);
    try {
      if (fills) {
        co_await one.put(key, next_value());
      } else {
        co_await one.remove(key);
      }
    } catch (const exit_error& error) {
      if (may_be_overload(error) && sweeping_clients_ > 1) {
        refused_keys_.push_back(number);
        break;
      }
      if (!sweep_failure_) sweep_failure_.emplace(error);
      if (had_no_effect(error)) break;
    }
    written_ = std::max(written_, number + 1);
    bar.update(next_key_);
  }
  --sweeping_clients_;
}

awaitable<result> runner::measure() {
  result_.interrupted = signal_.has_come();
  if (result_.interrupted) co_return result_;

  const time_point start = start_ = env_.now();
  for (const auto& each : clients_) measuring_.spawn(measure_with(*each, start + options_.length));
  if (options_.rate != 0) measuring_.spawn(keep_schedule(start + options_.length));

  examples::status_line& line = examples::status_line::standard_error();
  examples::progress_meter meter(0, 0, start);
  while (!measuring_.idle() && !signal_.has_come()) {
    const time_point now = env_.now();
    meter.update(result_.succeeded(), 0, now);
    if (line.interactive()) {
      line.show(
          measuring_line(now - start, options_.length, meter.view().per_second, result_.failed(), line.width() - 1));
    }
    co_await sleep_for(env_, tick);
  }
  line.clear();

  if (measuring_.cancelled()) co_await measuring_.join();  // rethrows what was not an exit_error
  result_.elapsed = (measuring_.idle() ? last_end_ : env_.now()) - start;
  result_.unsent = due_ - taken_;
  result_.interrupted = signal_.has_come();
  co_return result_;
}

awaitable<void> runner::measure_with(client& one, time_point deadline) {
  std::string key;
  last_end_ = env_.now();
  while (last_end_ < deadline && !signal_.has_come()) {
    time_point began = last_end_;  // this client has just set it; saves a reading of the clock
    if (options_.rate != 0) {
      while (taken_ == due_ && !schedule_has_ended_) (void)co_await free_clients_.wait();
      if (taken_ == due_) break;
      began = planned(taken_++);
    }
    spell_key(key, random_() % options_.keys);
    const bool reads = random_() % 100 < options_.read_percent;
    try {
      if (reads) {
        const bool found = co_await one.get(key);
        if (!found) ++result_.misses;
      } else {
        co_await one.put(key, next_value());
      }
      last_end_ = env_.now();
      (reads ? result_.gets : result_.puts).record(last_end_ - began);
      continue;
    } catch (const exit_error& error) {
      count_error(error);
    }
    co_await sleep_for(env_, pause_after_error);
    last_end_ = env_.now();
  }
}

time_point runner::planned(std::uint64_t request) const {
  const std::uint64_t rate = options_.rate;
  return start_ + std::chrono::seconds(request / rate) +
         std::chrono::nanoseconds(request % rate * 1'000'000'000 / rate);
}

// A request that finds no free client is sent late, and that time counts towards its latency.
awaitable<void> runner::keep_schedule(time_point deadline) {
  for (time_point now = env_.now(); !signal_.has_come(); now = env_.now()) {
    for (; planned(due_) <= now && planned(due_) < deadline; ++due_) free_clients_.notify_one();
    if (now >= deadline) break;
    co_await sleep_for(env_, std::min<duration>(std::min(planned(due_), deadline) - now, tick));
  }
  last_end_ = env_.now();
  schedule_has_ended_ = true;
  free_clients_.notify_all();
}

void runner::count_error(const exit_error& error) {
  result::errors_of_a_kind& kind = result_.errors[error.code()];
  if (kind.count++ == 0) kind.first = error.what();
}

}  // namespace lockstep::load
