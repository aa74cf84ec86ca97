// node_markers: facts about a node that its log cannot show. Each is a file in the node's directory, and only its
// presence counts, so damage cannot change it. Its content is a line for the operator. Only `diverged` is used outside
// Raft.
#pragma once

#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/env/replace_file.hpp"
#include "lockstep/state/detail/condition.hpp"
#include "lockstep/state/reports.hpp"
#include "lockstep/storage/detail/directory_parts.hpp"

#include <algorithm>
#include <array>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::replicated::detail {

enum class marker : std::uint8_t {
  unfilled,   ///< the node was empty when it met a group, and no leader has filled it yet
  removed,    ///< a leader has reported its removal, and none has filled it since
  diverged,   ///< its state has differed from that of a majority
  promoting,  ///< recover_group() was given more voters, which are still learners
  upgraded,   ///< it has had a snapshot of a service above version 0, whose program may lack the code to replay the log
  grown,      ///< it was the only voter, and no longer is; a damaged log may show only the former
};

template <environment Env>
class node_markers {
 public:
  node_markers(Env& env, const std::string& directory) : env_(env), directory_(directory) {}

  /// Call it once the directory is locked.
  void load() {
    error_code ec;
    const std::vector<std::string> found = env_.list(directory_, ec);
    if (ec) throw system_error(ec, "cannot list " + directory_);
    const parts listed(env_, directory_);
    for (std::size_t i = 0; i < names.size(); ++i) {
      present_[i] = std::find(found.begin(), found.end(), names[i]) != found.end() || listed.lists(names[i]);
    }
  }

  [[nodiscard]] bool has(marker which) const noexcept { return present_[place_of(which)]; }
  [[nodiscard]] because why_waiting() const noexcept {
    return has(marker::removed) ? because::removed : has(marker::unfilled) ? because::empty : because::nothing;
  }
  [[nodiscard]] std::string path_of(marker which) const { return file_paths::join(directory_, names[place_of(which)]); }

  awaitable<void> set(marker which, std::string_view line) {
    const std::string content = std::string(line) + "\n";
    const std::string path = path_of(which);
    const error_code ec = co_await replace_file(env_, path, as_bytes(content));
    if (ec) throw system_error(ec, "cannot write " + path);
    present_[place_of(which)] = true;
    if (which != marker::unfilled && which != marker::removed) co_return;
    parts listed(env_, directory_);  // without that marker, the node would vote too early
    co_await listed.add(std::string(names[place_of(which)]));
  }

  /// For a caller that can neither wait nor fail. The marker is durable after sync().
  void set_at_once(marker which, const std::string& line) {
    present_[place_of(which)] = needs_sync_ = true;
    unwritten_[place_of(which)] = line + "\n";
    (void)create_unwritten();
  }
  void clear_at_once(marker which) {
    const bool has_file = has(which) && std::exchange(unwritten_[place_of(which)], {}).empty();
    const error_code ec = has_file ? lockstep::detail::remove_if_present(env_, path_of(which)) : error_code();
    if (!ec) present_[place_of(which)] = false;
  }
  [[nodiscard]] bool needs_sync() const noexcept { return needs_sync_; }
  awaitable<error_code> sync() {
    needs_sync_ = false;
    error_code ec = create_unwritten();
    if (!ec) ec = co_await env_.sync_directory(directory_, sync_on::disk_thread);
    if (ec) needs_sync_ = true;
    co_return ec;
  }

  awaitable<void> clear(marker which) {
    if (!has(which)) co_return;
    parts listed(env_, directory_);
    if (listed.lists(names[place_of(which)])) co_await listed.forget(std::string(names[place_of(which)]));
    error_code ec = lockstep::detail::remove_if_present(env_, path_of(which));
    if (!ec) ec = co_await sync();
    if (ec) throw system_error(ec, "cannot remove " + path_of(which));
    present_[place_of(which)] = false;
  }

  [[nodiscard]] std::string divergence_verdict() const {
    return "divergence: this node has been in the minority, and must be replaced; see " + path_of(marker::diverged);
  }
  /// Loads the markers of a node that is about to start. @throws state_diverged.
  void load_for_start() {
    load();
    if (has(marker::diverged)) throw state_diverged(divergence_verdict());
  }
  /// Call it when the node stops.
  awaitable<void> keep_verdict() {
    if (has(marker::diverged)) (void)co_await sync();
  }

  /// Whether the log may stand in for a missing snapshot.
  [[nodiscard]] bool allows_replay(bool takes_snapshots) const noexcept {
    return !has(marker::upgraded) || !takes_snapshots;
  }
  /// Call it if the log has records and there is no snapshot. @throws system_error: corrupt.
  void check_replay(bool takes_snapshots) const {
    if (allows_replay(takes_snapshots)) return;
    throw system_error(errc::corrupt, directory_ +
                                          " has lost its snapshot. If this program still has the code of all "
                                          "earlier versions, or an intact database, removing " +
                                          path_of(marker::upgraded) + " replays the log");
  }

 private:
  using parts = lockstep::detail::directory_parts<Env>;

  static constexpr std::array<std::string_view, 6> names{"unfilled",  "removed",  "diverged",
                                                         "promoting", "upgraded", "grown"};
  static constexpr std::size_t place_of(marker which) noexcept { return static_cast<std::size_t>(which); }

  error_code create_unwritten() {
    for (std::size_t i = 0; i < names.size(); ++i) {
      if (unwritten_[i].empty()) continue;
      error_code ec;
      auto file = env_.open(file_paths::join(directory_, names[i]), open_mode::create, ec);
      if (ec) return ec;
      const std::array<bytes_view, 1> content{as_bytes(unwritten_[i])};
      file.pwrite(0, content, ec);  // an empty marker counts too
      unwritten_[i].clear();
    }
    return {};
  }

  Env& env_;
  const std::string& directory_;
  std::array<bool, names.size()> present_{};
  std::array<std::string, names.size()> unwritten_;  // the content of present markers that have no file yet
  bool needs_sync_ = false;
};

}  // namespace lockstep::replicated::detail
