// explore: runs a scenario with many seeds in parallel, and shrinks the first failure to a few faults.
#pragma once

#include "lockstep/sim/simulation.hpp"
#include "lockstep/sim/trace.hpp"

#include <atomic>
#include <map>
#include <mutex>
#include <sstream>
#include <thread>

namespace lockstep::sim {

/// A named test that explore() runs once for each seed, on several threads at once. It fails by throwing.
struct scenario {
  std::string name;
  std::string what;  ///< one sentence
  std::function<void(simulation&)> run;
};

/// The outcome of one seed, with the faults that were planned for it.
struct run_result {
  std::uint64_t seed = 0;
  std::optional<std::string> failure;  ///< the failure's message
  std::uint64_t trace_hash = 0;
  std::uint64_t events = 0;
  duration virtual_time{0};
  std::vector<fault_event> plan;         ///< all planned faults
  std::vector<timeline_entry> timeline;  ///< filled if requested; ends with the failure
  std::vector<std::string> nodes;
  std::vector<timeline_entry> story;  ///< see simulation::tell()
  std::set<std::string> covered;      ///< see simulation::cover()
};

/// Runs one seed. An exception that leaves the scenario is its failure.
run_result run_seed(const scenario& subject, const run_options& options);

/// Removes the words that contain a digit. Two failures with the same result count as the same failure.
std::string failure_class(std::string_view failure);

/// shrink() stops at the first of these limits.
struct shrink_limits {
  shrink_limits() {}

  std::size_t runs = 2000;
  std::chrono::nanoseconds time = std::chrono::seconds(40);  ///< of the real clock
};

/// Selects the seeds and faults that explore() tries, and what it does after a failure.
struct explore_options {
  explore_options() {}

  std::uint64_t first_seed = 1;
  std::uint64_t seeds = 1000;
  std::size_t jobs = 0;                            ///< threads; 0: one per processor
  fault_set without;                               ///< families switched off
  std::optional<std::vector<std::uint32_t>> only;  ///< as in run_options; replays a shrunk failure
  bool stop_at_failure = true;
  double run_twice = 0.01;  ///< the fraction of seeds that is run again to check determinism
  bool shrink = true;
  shrink_limits limits;
  std::function<void()> on_thread;  ///< called on each thread before its first seed; one of them is the caller's
  /// Called at most once a second, on one of the threads.
  std::function<void(std::uint64_t done, double seeds_a_minute)> progress;
};

/// A failing run, and the same failure with as few faults as shrink() could find.
struct shrunk_failure {
  run_result full;                  ///< the failing seed
  std::vector<std::uint32_t> only;  ///< the numbers of the needed faults, ascending
  run_result small;                 ///< the run with these, with a timeline
  std::size_t runs = 0;             ///< the number of runs that shrinking took
};

/// The result of explore(): totals over all seeds, and the lowest seed that failed.
struct exploration {
  std::uint64_t seeds = 0;
  std::uint64_t failures = 0;
  std::optional<std::uint64_t> first_failing_seed;
  std::optional<shrunk_failure> failure;  ///< of that seed
  std::uint64_t events = 0;
  duration virtual_time{0};
  double seconds = 0;            ///< of the real clock, without shrinking
  std::uint64_t trace_hash = 0;  ///< over all seeds in order
  std::uint64_t reruns = 0;
  std::vector<std::uint64_t> different;  ///< seeds whose second run differed, which shows nondeterminism
  /// met[a][b] seeds have covered both features; see simulation::cover(). Pairs that never met are missing.
  std::map<std::string, std::map<std::string, std::uint64_t>> met;
};

/// Finds a small subset of the faults of `failed` that causes the same failure. It drops the faults after the failure,
/// tries the last few alone, drops whole families, and then uses delta debugging (Zeller and Hildebrandt, "Simplifying
/// and Isolating Failure-Inducing Input", TSE 2002).
shrunk_failure shrink(const scenario& subject, const run_options& options, const run_result& failed,
                      const shrink_limits& limits = {});

/// Runs the seeds and reports the lowest one that fails. Only the timings depend on the number of jobs.
///
/// @code
/// const sim::scenario mine{"mine", "what it shows", &my_scenario};
/// const sim::exploration found = sim::explore(mine, options);
/// if (found.failure) std::cout << sim::explain(*found.failure);
/// @endcode
///
/// A failure is replayed by its seed and the numbers of its faults: run_options{.seed, .only}.
exploration explore(const scenario& subject, const explore_options& options);

/// The families of the faults that the failure needs.
fault_set families_of(const shrunk_failure& failure);

/// Returns a human-readable report: the failure, the story, the end of the timeline, and the needed faults.
std::string explain(const shrunk_failure& failure, std::size_t most_lines = 60);
/// Like the other explain(). `shown` selects the entries of the timeline.
std::string explain(const shrunk_failure& failure, const text_trace_options& shown);

}  // namespace lockstep::sim

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/explore_impl.hpp"
#endif
