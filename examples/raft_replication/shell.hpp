// A node's shell, which reads commands from a terminal or a pipe.
#pragma once

#include "raft_replication/replica.hpp"

#include "kit/line_input.hpp"

#include <lockstep/async/task_group.hpp>

#include <map>
#include <memory>
#include <string>

namespace lockstep::raft_replication {

/// Thread safety: none.
class shell {
 public:
  /// @param timeout  for each command.
  shell(real::env& env, replica& of, duration timeout);
  shell(const shell&) = delete;

  /// Executes lines until EXIT or the end of the input.
  /// @return whether it was EXIT. Cancellation: throws operation_aborted.
  awaitable<bool> run();

 private:
  awaitable<bool> execute(std::string line);
  awaitable<void> send_request(const request& asked);
  void begin_watch(const std::string& key);
  awaitable<void> end_watch(const std::string& key);
  awaitable<void> report_no_leader();
  awaitable<void> watch(std::string key);
  void print(const std::string& lines);

  real::env& env_;
  replica& replica_;
  const duration timeout_;
  examples::line_input input_;
  std::map<std::string, std::unique_ptr<task_group>> watches_;
};

}  // namespace lockstep::raft_replication
