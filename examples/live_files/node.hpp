// node: a replica on a real folder, with inotify and a server.
#pragma once

#include "kit/http/http_server.hpp"
#include "kit/members/registrar.hpp"
#include "live_files/posix_folder.hpp"
#include "live_files/replica.hpp"
#include "live_files/watcher.hpp"

#include <spdlog/spdlog.h>

namespace lockstep::live_files {

struct node_options : replica_options {
  node_options() {}

  address listen;
  std::map<node_id, std::string> peers;  ///< the founders, this node too; empty: it waits to be added
  std::string folder;                    ///< the user's
  std::string state;                     ///< outside of it; has raft/ and seen/
  std::string store;                     ///< in the folder's mount; has stage/ and history/
  std::string cluster = default_cluster;
  sync_policy sync = sync_policy::always;
  replicated::operator_rule operators;
};

/// Thread safety: none.
class node {
 public:
  /// @param env  outlives it. @throws exit_error, system_error.
  static awaitable<std::unique_ptr<node>> open(real::env& env, node_options options,
                                               std::shared_ptr<spdlog::logger> log);

  /// Runs until close(). Call it once. @throws the error that stopped it.
  awaitable<void> run();
  /// Call it once.
  awaitable<void> close();

  /// Returns the callbacks for an HTTP server. The node must outlive that server.
  examples::monitored monitor();

 private:
  using json = nlohmann::ordered_json;

  node(real::env& env, node_options options, std::shared_ptr<spdlog::logger> log);

  void serve_members();
  awaitable<void> log_leaders();
  awaitable<void> keep_looking();
  void log_conflicts();
  void log_lagging_journal();
  void log_deletions();

  // --- defined in promotion.cpp
  awaitable<std::string> why_not_promote(node_id learner, time_point deadline);

  // --- defined in status.cpp
  void serve_status();
  json status();
  awaitable<json> group_status();
  std::string metrics();
  /// Returns the problem that keeps the whole node from working, or an empty string.
  std::string trouble();
  /// Returns what an operator should know, although the node works; empty if there is nothing.
  std::string notice();
  /// Says how many files were deleted, and how to bring them back.
  std::string describe(const deletion_run& run);
  /// Like trouble(), but being outside the group does not count.
  std::string fault();
  /// Empty if it is ready.
  std::string not_ready();

  real::env& env_;
  const time_point started_ = env_.now();
  const node_options options_;
  const std::shared_ptr<spdlog::logger> log_;
  asio::thread_pool syncing_{6};
  const std::unique_ptr<folder> users_;
  const std::unique_ptr<folder> store_;
  replica self_;
  watcher watcher_;
  std::optional<members::registrar> registrar_;  // set by open()
  std::unique_ptr<server> server_;
  std::set<std::string> logged_conflicts_;
  index_t logged_deletions_ = 0;  // up to this record
  bool has_logged_lag_ = false;   // of the journal, since it was last complete
  task_group looking_;
};

}  // namespace lockstep::live_files
