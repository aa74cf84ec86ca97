// A client of a Raft group.
#pragma once

#include "lockstep/raft/detail/backup.hpp"
#include "lockstep/service/client.hpp"

namespace lockstep::raft {

/// A client of a Raft group. It applies each command exactly once, despite leader changes and lost connections.
///
/// @code
///   replicated::client_options options;
///   options.cluster = "orders";
///   options.members = {address("10.0.0.1:7101"), address("10.0.0.2:7101"), address("10.0.0.3:7101")};
///   raft::client client(env, options);
///   const replicated::group_answer done = co_await client.apply(command, 5s);
///   if (done.ok()) use(done.result.view());
/// @endcode
///
/// replicated::basic_group_client has the calls and their limits. This class adds backups.
template <environment Env>
class basic_client : public basic_group_client<Env> {
 public:
  /// Makes a client without waiting for a connection. The first command opens its session.
  /// @param env  must exist for as long as its executor runs.
  /// @throws invalid_argument: no member was given.
  basic_client(Env& env, client_options options) : basic_group_client<Env>(env, std::move(options)) {}

  /// Copies the state from any member into `directory`, on a connection of its own. The copy includes every command
  /// that was acknowledged before the call. It replaces an earlier backup there only once it is complete and durable.
  /// restore_group() of raft/recover.hpp founds a group from it. Both also work for a service under another engine.
  /// @param directory  is created if missing, but its parent must exist.
  /// @param limit  how long to try the members in turn. A member that has begun is not interrupted.
  /// @throws system_error: timed_out, with the last reason; invalid_argument (the directory holds a node, or another
  ///   group's backup); or the file system's error.
  /// Cancellation: throws operation_aborted.
  awaitable<snapshot_info> back_up(std::string directory, duration limit);
};

using client = basic_client<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_client<real::env>;
#endif

template <environment Env>
awaitable<snapshot_info> basic_client<Env>::back_up(std::string directory, duration limit) {
  basic_rpc_client<Env> members(this->env(), detail::connection_options(this->options()));
  detail::backup_taker<Env> taker(this->env(), members, std::move(directory));
  const snapshot_info stored = co_await taker.run(saturating_add(this->env().now(), limit));
  co_return stored;
}

}  // namespace lockstep::raft
