// proposer: commits this node's changes, and dates them by its wall clock when log time has strayed from it.
#pragma once

#include "live_files/machine.hpp"

#include <lockstep/env/env.hpp>

namespace lockstep::live_files {

/// Thread safety: none.
class proposer {
 public:
  /// The functions of `host` that it calls.
  struct link {
    std::function<time_point()> now;
    std::function<wall_time()> wall_now;
    std::function<awaitable<byte_buffer>(bytes_view)> commit;
  };

  /// @param files  outlives it.
  proposer(const machine& files, link on) : on_(std::move(on)), files_(files) {}

  /// @return a verdict for each edit, when this node has applied them. Nothing: the answer is lost, and the history
  ///   shows whether the change was applied.
  awaitable<std::optional<std::vector<verdict>>> commit(change& made);
  /// When this returns, no change of this node's earlier incarnations can be applied later. Old records lack that.
  awaitable<void> fence(node_id author) { return commit_nothing(author, files_.has_new_records()); }
  /// Call it once all members know them.
  awaitable<void> begin_new_records(node_id author) { return commit_nothing(author, true); }

 private:
  struct reading {
    time_point at;
    duration log_time;
  };

  awaitable<void> commit_nothing(node_id author, bool is_new_record);
  awaitable<std::optional<std::vector<verdict>>> commit_and_read_clock(const byte_buffer& command);
  /// How far log time is ahead of the wall clock; 0 if that is too little to matter, or unknown.
  [[nodiscard]] duration clock_error() const;

  const link on_;
  const machine& files_;
  std::optional<reading> last_;
};

}  // namespace lockstep::live_files
