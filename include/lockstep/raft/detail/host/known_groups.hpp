// The list of a host's groups, by which it notices that a group's folder is gone: an empty file DIR/known/N for each.
//
// A file is made after its group's files are durable, and is not synced: a missing one is made at the next start.
#pragma once

#include "lockstep/raft/detail/node/lost_directory.hpp"
#include "lockstep/raft/host_options.hpp"
#include "lockstep/raft/node_status.hpp"

#include <string>

namespace lockstep::raft::detail {

template <environment Env>
class known_groups {
 public:
  known_groups(Env& env, const std::string& host_directory)
      : env_(env), directory_(file_paths::join(host_directory, "known")) {}

  /// Never fails: a full disk must not keep a group from opening.
  void add(group_number number) {
    error_code ignored;
    if (contains(number)) return;
    env_.create_directory(directory_, ignored);
    (void)env_.open(path_of(number), open_mode::create, ignored);
  }

  /// @throws system_error: the file system's error.
  awaitable<void> remove(group_number number) {
    if (!contains(number)) co_return;
    error_code ec;
    env_.remove(path_of(number), ec);
    if (!ec) ec = co_await env_.sync_directory(directory_, sync_on::disk_thread);
    if (ec) throw system_error(ec, "cannot remove " + path_of(number));
  }

  /// If the group is known and its folder is missing or empty, makes a folder that waits for a repair.
  /// @throws refill_begun in that case; corrupt if this machine is the only founder; the file system's error.
  awaitable<void> check(group_number number, node_options of) {
    if (!contains(number) || !lacks_data(env_, of.directory)) co_return;
    const system_error loss(errc::corrupt, of.directory + " is gone, and " + path_of(number) + " lists it");
    co_await await_repair(env_, of, loss);
    throw refill_begun(loss);
  }

 private:
  [[nodiscard]] std::string path_of(group_number number) const {
    return file_paths::join(directory_, std::to_string(number));
  }
  [[nodiscard]] bool contains(group_number number) const {
    error_code ec;
    (void)env_.open(path_of(number), open_mode::read, ec);
    return !ec;
  }

  Env& env_;
  std::string directory_;
};

}  // namespace lockstep::raft::detail
