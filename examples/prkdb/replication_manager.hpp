// replication_manager: runs a database as a leader, a follower or a member of a cluster.
#pragma once

#include "prkdb/core/settings.hpp"
#include "prkdb/core/status.hpp"
#include "prkdb/database.hpp"

#include <lockstep/async/task_group.hpp>

namespace lockstep::prkdb {

/// One for each database. Its destructor begins what close() does.
/// Thread safety: none; everything on the environment's executor.
class replication_manager {
 public:
  replication_manager(const database& of, replication_config config);

  /// Recovers the storage, listens, and replicates in the background. Once.
  /// @throws error: invalid, which names the setting; system_error: address_in_use, corrupt, and others.
  awaitable<void> start();
  /// Waits until the node has stopped. @throws the failure of its disk, if that was why.
  /// Cancellation: closes the node.
  awaitable<void> run();
  /// Stops the node. A cluster's leader hands over first, and another leader lets its followers finish. Idempotent.
  /// @throws as run().
  awaitable<void> close();

  /// Makes a follower, or a fenced leader, the leader of a new epoch. If the former leader answers, it is fenced, and
  /// no write is lost. @throws error: invalid; unavailable or refused, if it answers and that cannot be done.
  awaitable<void> promote();
  /// Like promote(), but goes on where that would refuse to lose writes.
  awaitable<void> force_promotion();

  /// At the leader, sets the strategies and regions that `changes` names. @return all settings. @throws error.
  awaitable<database_settings> configure(const database_settings& changes);

  [[nodiscard]] bool is_leader() const;
  [[nodiscard]] replication_state get_state() const { return get_status().state; }
  [[nodiscard]] replication_health get_health() const { return get_status().health; }
  [[nodiscard]] node_status get_status() const;
  /// The address with the actual port. Valid after start().
  [[nodiscard]] const replica_node& self() const;

 private:
  friend class metrics_server;

  const std::shared_ptr<node> node_;
  task_group running_;
};

}  // namespace lockstep::prkdb
