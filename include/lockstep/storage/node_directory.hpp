// A node's data directory: the identity of its owner, and the lock that keeps a second process out.
#pragma once

#include "lockstep/base/errors.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/base/paths.hpp"
#include "lockstep/env/env.hpp"

#include <cstdint>
#include <string>

namespace lockstep::node_storage {

/// Identifies the node that owns a directory. The state file records it.
struct node_identity {
  std::string cluster;  ///< at most max_cluster_bytes long
  node_id node = 0;     ///< not 0

  /// A Raft node's replicated::group_id; 0 until the node learns it.
  std::uint32_t group = 0;
  /// A hash of the founding members. 0 if there were none, or if an older release created the directory.
  std::uint64_t founders = 0;

  /// For messages: "node 1 of cluster bank".
  [[nodiscard]] std::string text() const { return "node " + std::to_string(node) + " of cluster " + cluster; }

  friend bool operator==(const node_identity&, const node_identity&) = default;
};

/// Locks a node's directory for the lifetime of the result. Call it before reading anything there. Creates a missing
/// directory; the code that creates the first file in it must sync the parent (D2).
/// @throws system_error: log_locked, whose text names the holder's pid, or the file system's error.
template <environment Env>
typename Env::file_lock lock_node_directory(Env& env, const std::string& directory) {
  error_code ec;
  env.create_directory(directory, ec);
  if (ec) throw system_error(ec, "cannot make node directory " + directory);
  auto lock = env.lock(file_paths::join(directory, file_paths::lock), ec);
  if (ec == errc::log_locked) {
    throw system_error(ec, "node directory " + directory + " is locked by pid " + std::to_string(lock.holder_pid()));
  }
  if (ec) throw system_error(ec, "cannot lock node directory " + directory);
  return lock;
}

}  // namespace lockstep::node_storage

namespace lockstep::raft {
using node_storage::lock_node_directory;
using node_storage::node_identity;
}  // namespace lockstep::raft
