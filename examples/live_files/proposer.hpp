// proposer: commits this node's changes, and dates them by its calendar when log time has strayed from it.
#pragma once

#include "live_files/host.hpp"
#include "live_files/machine.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class proposer {
 public:
  /// @param on, files  outlive it.
  proposer(host& on, const machine& files) : on_(on), files_(files) {}

  /// @return a verdict for each edit, when this node has applied them.
  awaitable<std::vector<verdict>> commit(change& made);

 private:
  struct reading {
    time_point at;
    duration log_time;
  };

  awaitable<std::vector<verdict>> commit_and_read_clock(const change& made);
  /// How far log time is ahead of the calendar; 0 if that is too little to matter, or unknown.
  [[nodiscard]] duration clock_error() const;

  host& on_;
  const machine& files_;
  std::optional<reading> last_;
};

}  // namespace lockstep::live_files
