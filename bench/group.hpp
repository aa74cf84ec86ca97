// Shared helpers for cluster benchmarks: nodes in child processes, latencies, and the disk's sync rate.
#pragma once

#include <signal.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>

#include <array>
#include <cstdio>
#include <functional>
#include <numeric>
#include <string>
#include <thread>
#include <vector>

#include "common.hpp"

namespace lockstep::bench {

inline constexpr std::size_t group_size = 3;

/// Runs a node in a child process. The child is killed when this object is destroyed or the parent exits.
class other_process {
 public:
  /// @param name  labels the child's error messages.
  /// @param work  runs in the child until it is killed.
  other_process(const std::string& name, const std::function<awaitable<void>(node& on)>& work) : child_(::fork()) {
    if (child_ < 0) throw_errno("fork");
    if (child_ != 0) return;
    (void)::prctl(PR_SET_PDEATHSIG, SIGKILL);
    try {
      node on;
      on.run(work(on));
    } catch (const std::exception& error) {
      std::fprintf(stderr, "%s: %s\n", name.c_str(), error.what());
    }
    ::_exit(1);
  }
  other_process(const other_process&) = delete;
  ~other_process() {
    send(SIGKILL);
    ::waitpid(child_, nullptr, 0);
  }

  void send(int signal) const { ::kill(child_, signal); }
  /// Returns the CPU time that the child has used.
  [[nodiscard]] double processor_seconds() const {
    clockid_t clock{};
    if (::clock_getcpuclockid(child_, &clock) != 0) throw std::runtime_error("cannot get the child's CPU clock");
    return seconds_of(clock);
  }
  /// Returns the CPU time that this process has used.
  static double own_processor_seconds() { return seconds_of(CLOCK_PROCESS_CPUTIME_ID); }

 private:
  static double seconds_of(clockid_t clock) {
    timespec now{};
    if (::clock_gettime(clock, &now) != 0) throw_errno("clock_gettime");
    return static_cast<double>(now.tv_sec) + 1e-9 * static_cast<double>(now.tv_nsec);
  }

  pid_t child_;
};

/// Calls `run`. If that throws, prints the error and returns 1.
inline int run_program(const char* name, int (*run)(int, char**), int argc, char** argv) {
  try {
    return run(argc, argv);
  } catch (const std::exception& error) {
    std::fprintf(stderr, "%s: %s\n", name, error.what());
    return 1;
  }
}

/// @param sorted  must not be empty.
inline double percentile(const std::vector<float>& sorted, double part) {
  const auto at = static_cast<std::size_t>(static_cast<double>(sorted.size()) * part);
  return sorted[std::min(sorted.size() - 1, at)];
}

/// Measures back-to-back syncs of one batch each: the limit for a leader whose clients all wait for the same sync.
inline double datasyncs_per_second(std::size_t batch_bytes, double seconds, const std::string& file_name = "datasync") {
  const temporary file(file_name);
  const descriptor to(file.path(), O_CREAT | O_RDWR);
  const std::size_t length = std::max(std::size_t{4} << 20, 4 * batch_bytes);
  const std::vector<char> zeros(length, 0);
  write_all(to.get(), zeros.data(), length);
  if (::fsync(to.get()) != 0) throw_errno("fsync");
  const std::vector<char> batch(batch_bytes, 'x');
  std::uint64_t syncs = 0;
  off_t at = 0;
  const stopwatch watch;
  while (watch.seconds() < seconds) {
    if (::pwrite(to.get(), batch.data(), batch.size(), at) < 0 || ::fdatasync(to.get()) != 0) throw_errno("datasync");
    at = (at + static_cast<off_t>(batch.size())) % static_cast<off_t>(length - batch.size());
    ++syncs;
  }
  return static_cast<double>(syncs) / watch.seconds();
}

/// Measures the sync rate per log when three logs sync concurrently.
inline double datasyncs_of_three(std::size_t batch_bytes, double seconds) {
  std::array<double, group_size> rates{};
  {
    std::vector<std::jthread> writers;
    for (std::size_t i = 0; i < group_size; ++i) {
      writers.emplace_back([&rates, i, batch_bytes, seconds] {
        rates[i] = datasyncs_per_second(batch_bytes, seconds, "datasync" + std::to_string(i));
      });
    }
  }
  return std::accumulate(rates.begin(), rates.end(), 0.0) / group_size;
}

}  // namespace lockstep::bench
