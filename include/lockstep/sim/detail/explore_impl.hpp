// Runs seeds, and shrinks and explains failures. See sim/explore.hpp.
#pragma once

#include "lockstep/base/detail/os/thread.hpp"
#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/explore.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL run_result run_seed(const scenario& subject, const run_options& options) {
  run_result result;
  result.seed = options.seed;
  simulation run(options);
  try {
    subject.run(run);
  } catch (const std::exception& wrong) {
    result.failure = wrong.what();
  } catch (...) {
    result.failure = "an exception that is not a std::exception";
  }
  if (result.failure) {
    timeline_entry last;
    last.kind = "failure";
    last.text = *result.failure;
    run.in().note(std::move(last));
  }
  result.trace_hash = run.in().trace_hash();
  result.events = run.in().events();
  result.virtual_time = run.in().elapsed();
  result.plan = run.plan();
  result.story = run.story();
  result.covered = run.covered();
  result.timeline = run.in().timeline();
  for (const auto& each : run.in().nodes()) result.nodes.push_back(each->name);
  return result;
}

LOCKSTEP_SIM_DECL std::string failure_class(std::string_view failure) {
  const auto in_word = [](char c) {
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_';
  };
  std::string kept;
  for (std::size_t at = 0; at < failure.size();) {
    std::size_t end = at;
    while (end < failure.size() && in_word(failure[end])) ++end;
    const std::string_view word = failure.substr(at, end - at);
    if (word.find_first_of("0123456789") == word.npos) kept += word;
    if (end < failure.size()) kept += failure[end];
    at = end + 1;
  }
  return kept;
}

namespace detail {

/// Leaves out faults as long as the failure stays.
class fault_shrinker {
 public:
  using numbers = std::vector<std::uint32_t>;

  fault_shrinker(const scenario& of, const run_options& options, const run_result& failed, const shrink_limits& limits)
      : of_(of),
        options_(options),
        plan_(failed.plan),
        class_(failure_class(failed.failure.value_or(std::string()))),
        limits_(limits),
        began_(std::chrono::steady_clock::now()) {
    const auto& only = options.only;
    std::erase_if(plan_, [&only](const fault_event& each) {
      return only && std::find(only->begin(), only->end(), each.number) == only->end();
    });
    for (const fault_event& each : plan_) kept_.push_back(each.number);
    leave_out_after(failed);
  }

  [[nodiscard]] const numbers& kept() const noexcept { return kept_; }
  [[nodiscard]] std::size_t runs() const noexcept { return runs_; }

  void shrink() {
    if (kept_.empty() || try_with({})) return;
    keep_last_ones();
    leave_out_families();
    leave_out_parts();
    // Dropping a fault changes the rest of the run. A fault that was needed may no longer be, and a different small
    // subset may fail too.
    const std::size_t goal = std::max<std::size_t>(1, plan_.size() / 10);
    random_stream random = random_stream::of(options_.seed, "shrink");
    while (kept_.size() > goal && !exhausted()) {
      if (try_with(random.chance(0.3) ? part_of_kept(random) : part_of_plan(random, goal))) leave_out_parts();
    }
  }

 private:
  [[nodiscard]] bool exhausted() const {
    return runs_ >= limits_.runs || std::chrono::steady_clock::now() - began_ >= limits_.time;
  }

  // Keeps `fewer` when it fails in the same way.
  bool try_with(numbers fewer) {
    if (exhausted()) return false;
    ++runs_;
    run_options trying = options_;
    trying.only = fewer;
    const run_result result = run_seed(of_, trying);
    if (!result.failure || failure_class(*result.failure) != class_) return false;
    kept_ = std::move(fewer);
    leave_out_after(result);
    return true;
  }

  // Faults planned for after the failure never happened, so dropping them changes nothing. The times of a burst
  // depend on the run.
  void leave_out_after(const run_result& failed) {
    std::erase_if(kept_, [&](std::uint32_t number) {
      return std::none_of(failed.plan.begin(), failed.plan.end(), [&](const fault_event& each) {
        return each.number == number && each.at <= failed.virtual_time;
      });
    });
  }

  [[nodiscard]] const fault_event& event(std::uint32_t number) const {
    return *std::find_if(plan_.begin(), plan_.end(), [&](const fault_event& each) { return each.number == number; });
  }

  void keep_last_ones() {
    for (std::size_t last = 1; last < kept_.size(); last *= 2) {
      if (try_with(numbers(kept_.end() - static_cast<std::ptrdiff_t>(last), kept_.end()))) return;
    }
  }

  void leave_out_families() {
    for (std::size_t i = 0; i < fault_families; ++i) {
      numbers fewer = kept_;
      std::erase_if(fewer, [&](std::uint32_t number) { return event(number).family == static_cast<fault_family>(i); });
      if (fewer.size() < kept_.size()) try_with(std::move(fewer));
    }
  }

  void leave_out_parts() {
    std::size_t parts = 2;
    while (kept_.size() > 1 && !exhausted()) {
      const std::size_t size = (kept_.size() + parts - 1) / parts;
      if (leave_out_one_part(size)) {
        parts = std::max<std::size_t>(2, parts - 1);
      } else if (size == 1) {
        return;
      } else {
        parts = std::min(kept_.size(), parts * 2);
      }
    }
  }

  bool leave_out_one_part(std::size_t size) {
    for (std::size_t at = 0; at < kept_.size(); at += size) {
      numbers rest = kept_;
      const auto first = rest.begin() + static_cast<std::ptrdiff_t>(at);
      rest.erase(first, first + static_cast<std::ptrdiff_t>(std::min(size, rest.size() - at)));
      if (try_with(std::move(rest))) return true;
    }
    return false;
  }

  [[nodiscard]] numbers part_of_kept(random_stream& random) const {
    numbers part;
    for (const std::uint32_t each : kept_) {
      if (random.chance(0.7)) part.push_back(each);
    }
    if (part.size() == kept_.size()) part.erase(part.begin() + static_cast<std::ptrdiff_t>(random.below(part.size())));
    return part;
  }

  [[nodiscard]] numbers part_of_plan(random_stream& random, std::size_t most) const {
    std::size_t wanted = most, left = plan_.size();
    numbers part;
    for (const fault_event& each : plan_) {
      if (random.below(left--) >= wanted) continue;
      part.push_back(each.number);
      --wanted;
    }
    return part;
  }

  const scenario& of_;
  const run_options options_;
  std::vector<fault_event> plan_;  // the faults to choose from
  const std::string class_;
  const shrink_limits limits_;
  const std::chrono::steady_clock::time_point began_;
  numbers kept_;
  std::size_t runs_ = 0;
};

/// Takes the results of the threads and adds them up in the order of the seeds.
class seeds_in_order {
 public:
  struct finished {
    run_result first;
    bool rerun = false;
    bool different = false;
  };

  explicit seeds_in_order(const explore_options& options) : options_(options), next_(options.first_seed) {}

  /// @return false when no more seeds are needed.
  bool take(finished&& one) {
    const std::lock_guard lock(mutex_);
    const std::uint64_t seed = one.first.seed;
    waiting_.emplace(seed, std::move(one));
    while (!done_ && !waiting_.empty() && waiting_.begin()->first == next_) {
      add(waiting_.begin()->second);
      waiting_.erase(waiting_.begin());
      ++next_;
    }
    report_progress();
    return !done_;
  }

  [[nodiscard]] double seconds() const {
    return std::chrono::duration<double>(std::chrono::steady_clock::now() - began_).count();
  }

  exploration all;
  std::optional<run_result> failed;  ///< the first one

 private:
  void add(finished& one) {
    const run_result& run = one.first;
    ++all.seeds;
    all.events += run.events;
    all.virtual_time += run.virtual_time;
    all.trace_hash = (all.trace_hash ^ run.trace_hash) * 0x9e3779b97f4a7c15u;
    all.trace_hash ^= all.trace_hash >> 29;
    for (const std::string& first : run.covered) {
      for (const std::string& second : run.covered) ++all.met[first][second];
    }
    if (one.rerun) ++all.reruns;
    if (one.different) all.different.push_back(run.seed);
    if (!run.failure) return;
    ++all.failures;
    if (options_.stop_at_failure) done_ = true;
    if (all.first_failing_seed) return;
    all.first_failing_seed = run.seed;
    failed = std::move(one.first);
  }

  void report_progress() {
    const auto now = std::chrono::steady_clock::now();
    if (!options_.progress || now - reported_at_ < std::chrono::seconds(1)) return;
    reported_at_ = now;
    options_.progress(all.seeds, static_cast<double>(all.seeds) * 60 / seconds());
  }

  const explore_options& options_;
  const std::chrono::steady_clock::time_point began_ = std::chrono::steady_clock::now();
  std::chrono::steady_clock::time_point reported_at_ = began_;
  std::mutex mutex_;
  std::map<std::uint64_t, finished> waiting_;  // results that arrived before that of next_
  std::uint64_t next_;
  bool done_ = false;
};

}  // namespace detail

LOCKSTEP_SIM_DECL shrunk_failure shrink(const scenario& subject, const run_options& options, const run_result& failed,
                                        const shrink_limits& limits) {
  detail::fault_shrinker shrinker(subject, options, failed, limits);
  shrinker.shrink();
  shrunk_failure found;
  found.full = failed;
  found.only = shrinker.kept();
  std::sort(found.only.begin(), found.only.end());
  found.runs = shrinker.runs();
  run_options last = options;
  last.only = found.only;
  last.keep_timeline = true;
  found.small = run_seed(subject, last);
  return found;
}

LOCKSTEP_SIM_DECL exploration explore(const scenario& subject, const explore_options& options) {
  detail::seeds_in_order results(options);
  std::atomic<std::uint64_t> next = options.first_seed;
  std::atomic<bool> stop = false;
  const auto options_of = [&](std::uint64_t seed) {
    run_options one;
    one.seed = seed;
    one.without = options.without;
    one.only = options.only;
    return one;
  };
  const auto work = [&] {
    if (options.on_thread) options.on_thread();
    while (!stop) {
      const std::uint64_t seed = next++;
      if (seed - options.first_seed >= options.seeds) return;
      detail::seeds_in_order::finished one;
      one.first = run_seed(subject, options_of(seed));
      one.rerun = random_stream::of(seed, "run twice").chance(options.run_twice);
      if (one.rerun) {
        const run_result again = run_seed(subject, options_of(seed));
        one.different = again.trace_hash != one.first.trace_hash || again.failure != one.first.failure;
      }
      if (!results.take(std::move(one))) stop = true;
    }
  };

  const std::size_t jobs = options.jobs != 0 ? options.jobs : std::max(1u, std::thread::hardware_concurrency());
  std::vector<lockstep::detail::os::thread> threads;
  for (std::size_t i = 1; i < jobs; ++i) threads.emplace_back(work);
  work();
  for (auto& each : threads) each.join();
  exploration all = std::move(results.all);
  all.seconds = results.seconds();
  if (results.failed) {
    shrink_limits limits = options.limits;
    if (!options.shrink) limits.runs = 0;
    all.failure = shrink(subject, options_of(*all.first_failing_seed), *results.failed, limits);
  }
  return all;
}

LOCKSTEP_SIM_DECL fault_set families_of(const shrunk_failure& failure) {
  fault_set found;
  for (const fault_event& each : failure.full.plan) {
    if (std::find(failure.only.begin(), failure.only.end(), each.number) != failure.only.end()) {
      found = found.with(each.family);
    }
  }
  return found;
}

namespace detail {

/// Whether a fault of this family lasts until it is undone or its node restarts.
LOCKSTEP_SIM_DECL bool has_duration(fault_family family) noexcept {
  switch (family) {
    case fault_family::reset:
    case fault_family::partial_io:
    case fault_family::clock:
    case fault_family::sync_failure:
    case fault_family::bit_rot:
    case fault_family::misdirected: return false;
    default: return true;
  }
}

/// "fault 5: office, power loss at 1.591825 s, for 0.008406 s"
LOCKSTEP_SIM_DECL std::string fault_words(const fault_event& fault, const std::vector<std::string>& nodes) {
  std::string family(to_string(fault.family));
  std::replace(family.begin(), family.end(), '_', ' ');
  const std::string node = fault.target < nodes.size() ? nodes[fault.target] : std::to_string(fault.target);
  std::string words =
      "fault " + std::to_string(fault.number) + ": " + node + ", " + family + " at " + trace_time(fault.at);
  if (has_duration(fault.family)) words += ", for " + trace_time(fault.lasts);
  return words;
}

}  // namespace detail

LOCKSTEP_SIM_DECL std::string explain(const shrunk_failure& failure, std::size_t most_lines) {
  text_trace_options shown;
  shown.most_lines = most_lines;
  return explain(failure, shown);
}

LOCKSTEP_SIM_DECL std::string explain(const shrunk_failure& failure, const text_trace_options& shown) {
  std::ostringstream text;
  const run_result& small = failure.small;
  text << "seed " << small.seed << " failed at " << detail::trace_time(small.virtual_time) << ": "
       << small.failure.value_or(
              failure.full.failure.value_or("the failure did not recur: the run is not deterministic"))
       << "\n\n";
  for (const timeline_entry& each : small.story) text << detail::trace_time(each.at) << "  " << each.text << "\n";
  if (!small.story.empty()) text << "\n";
  write_text_trace(text, small.timeline, shown);
  text << "\n" << failure.only.size() << " of " << failure.full.plan.size() << " faults";
  for (std::size_t i = 0; i < failure.only.size(); ++i) text << (i == 0 ? ": " : ", ") << failure.only[i];
  text << "\n";
  for (const fault_event& each : small.plan.empty() ? failure.full.plan : small.plan) {
    const bool is_needed = std::find(failure.only.begin(), failure.only.end(), each.number) != failure.only.end();
    if (is_needed) text << "  " << detail::fault_words(each, small.nodes) << "\n";
  }
  return text.str();
}

}  // namespace lockstep::sim
