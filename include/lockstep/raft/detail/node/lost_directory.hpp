// For a program that keeps a Raft node's directory beside other files, which show that the node has run before.
#pragma once

#include "lockstep/raft/hard_state_file.hpp"
#include "lockstep/raft/node_options.hpp"
#include "lockstep/raft/refill_file.hpp"
#include "lockstep/storage/detail/directory_parts.hpp"

#include <string>

namespace lockstep::raft::detail {

/// Makes the directory of a node that waits for a repair, so that it neither votes nor founds a group.
/// @throws `loss` if the node is the only founder; the file system's error.
template <environment Env>
awaitable<void> await_repair(Env& env, const node_options& of, system_error loss) {
  if (of.members.size() == 1) throw system_error(loss);
  node_identity identity;
  identity.cluster = of.cluster;
  identity.node = of.core.id;
  identity.founders = stands_for(ids_of(of.members));
  const auto lock = lock_node_directory(env, of.directory);
  (void)co_await basic_hard_state_file<Env>::open(env, of.directory, identity);
  const refill_state waiting{1, 0, true};
  co_await write_refill(env, of.directory, waiting);
}

/// A crash inside await_repair() leaves only a hard state.
template <environment Env>
bool lacks_data(Env& env, const std::string& directory) {
  error_code ec;
  for (const std::string& name : env.list(directory, ec)) {
    if (name.starts_with("log") || name.starts_with("snapshots") || name == refill_format::file_name) return false;
  }
  return !ec || ec == std::errc::no_such_file_or_directory;
}

/// Call it before the node opens. Its directory is the folder `raft` of a directory that the caller has locked.
/// @throws as await_repair().
template <environment Env>
awaitable<void> repair_lost_folder(Env& env, const node_options& of) {
  const lockstep::detail::directory_parts<Env> parts(env, file_paths::parent(of.directory));
  if (!parts.lists("raft") || !lacks_data(env, of.directory)) co_return;
  const system_error alone = parts.loss_of("raft", "Put it back, or move the whole directory away to begin again");
  co_await await_repair(env, of, alone);
  if (of.on_damage) of.on_damage(parts.loss_of("raft", "The other members repair this node").what());
}

/// Call it when the node has opened.
template <environment Env>
awaitable<void> list_folder(Env& env, const node_options& of) {
  lockstep::detail::directory_parts<Env> parts(env, file_paths::parent(of.directory));
  co_await parts.add("raft");
}

}  // namespace lockstep::raft::detail
