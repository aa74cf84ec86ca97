// sim_run's options and reports.
#pragma once

#include "lockstep/sim/explore.hpp"

#include <nlohmann/json.hpp>

#include <chrono>
#include <iosfwd>
#include <mutex>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::scenarios {

/// The scenario, the seeds and the faults to run.
struct request {
  std::string scenario;
  std::uint64_t seeds = 1000;
  std::uint64_t from = 1;
  std::size_t jobs = 0;
  std::string mutant;
  std::vector<sim::fault_family> without;
  std::optional<std::vector<std::uint32_t>> only;
  bool keep_going = false;
  double twice = 1;             ///< how many per cent of the seeds are run a second time
  std::string trace_directory;  ///< empty: no traces
  bool json = false;
};

sim::fault_set families(const std::vector<sim::fault_family>& of);
std::vector<std::string> names(const sim::fault_set& families);
/// "a, b and c"
std::string listed(const std::vector<std::string>& words);

/// The shell command that replays a shrunk failure. `program` is argv[0].
std::string replay_command(const std::string& program, const request& asked, const std::string& scenario,
                           const sim::shrunk_failure& failure);

/// A one-line summary of an exploration.
std::string summary(const std::string& scenario, const sim::exploration& found);

/// A table of how many seeds have covered each pair of features. Empty if the scenario names none.
std::string pairs_table(const sim::exploration& found);
/// In how many seeds each safety rule has decided. Empty if the scenario names none.
std::string rules_table(const sim::exploration& found);

/// The summary as JSON.
nlohmann::ordered_json to_json(const std::string& scenario, const request& asked, const sim::exploration& found);

/// Adds up the summaries of several scenarios, and lists them under "scenarios".
nlohmann::ordered_json together(const nlohmann::ordered_json& objects);

/// DIRECTORY/SCENARIO-SEED.jsonl and .svg. @throws std::runtime_error
void write_traces(const std::string& directory, const std::string& scenario, const sim::run_result& run);

/// Shows progress on standard error: one rewritten line on a terminal, otherwise a new line every 10 seconds.
/// Thread-safe.
class progress_line {
 public:
  progress_line();
  progress_line(const progress_line&) = delete;
  ~progress_line() { clear(); }

  void say(const std::string& text);
  /// Takes the line off the terminal.
  void clear();

 private:
  std::mutex mutex_;
  const bool terminal_;
  bool shown_ = false;
  std::chrono::steady_clock::time_point said_ = std::chrono::steady_clock::now();
};

}  // namespace lockstep::scenarios
