// machine: the tree as a Raft group replicates it. A command is one of
//   | 1 u8 | piece |      part of a larger file; written by older versions only
//   | 2 u8 | old_change | the answer is a list of verdicts
//   | 3 u8 | change |     likewise
// all written as values (base/values.hpp).
//
// A change of kind 3 fences its author's earlier sessions. Their changes then do nothing, and get an empty answer. So a
// node that has restarted can be sure of what became of its last edits.
#pragma once

#include "live_files/deletions.hpp"
#include "live_files/history.hpp"
#include "live_files/old_records.hpp"
#include "live_files/recent_contents.hpp"
#include "live_files/store.hpp"
#include "live_files/tree.hpp"

#include <lockstep/state/state_machine.hpp>

#include <functional>
#include <string>

namespace lockstep::live_files {

struct piece {
  std::uint64_t upload = 0;  ///< a random id, chosen by the sender
  std::uint64_t offset = 0;
  std::string bytes;
};

byte_buffer to_command(const change& of);
byte_buffer to_command(const old_change& of);

/// Thread safety: none.
class machine {
 public:
  /// @param contents, recent  outlive it; get the contents that come in the log. @param id  this node's.
  machine(store& contents, recent_contents& recent, node_id id) : contents_(contents), recent_(recent), id_(id) {}

  /// Called with each path whose item has changed. Set it before the node is opened.
  std::function<void(const std::string& path)> on_changed = [](const std::string&) {};
  /// Called before that when another node has renamed a folder.
  std::function<void(const std::string& from, const std::string& to)> on_renamed = [](auto&, auto&) {};
  /// Called when a merge has given more rights than a user had.
  std::function<void(const std::string& path, index_t at)> on_widened = [](auto&, index_t) {};
  /// Whether a version from another node is in the folder already, as when the log is replayed or a change is retried.
  std::function<bool(index_t version, const content_hash&)> is_placed = [](index_t, auto&) { return false; };

  void apply(const replicated::entry& next, byte_buffer& result);
  awaitable<void> snapshot(replicated::snapshot_sink& to);
  awaitable<void> restore(replicated::snapshot_source& from);
  /// Only the tree is the same on all nodes. The history may begin at different records.
  awaitable<void> digest(replicated::snapshot_sink& to);

  [[nodiscard]] const tree& all() const noexcept { return tree_; }
  [[nodiscard]] const history& past() const noexcept { return history_; }

  /// The log time of the last command.
  [[nodiscard]] std::uint64_t time_ns() const noexcept { return time_ns_; }

  [[nodiscard]] const std::vector<deletion_run>& deleted() const noexcept { return deletions_.runs(); }
  /// Whether the group has begun the changes of kind 3.
  [[nodiscard]] bool has_new_records() const noexcept { return !sessions_.empty(); }

 private:
  /// @param old  the same change, if it came as one.
  void apply_change(const replicated::entry& next, const change& all, const old_change* old, byte_buffer& result);
  void keep_contents(const change& of, const old_change* old, index_t session, const std::vector<verdict>& verdicts);

  store& contents_;
  recent_contents& recent_;
  const node_id id_;
  tree tree_;
  history history_;
  std::uint64_t time_ns_ = 0;
  deletions deletions_;
  std::map<node_id, index_t> sessions_;  // each author's newest; ids grow
};

}  // namespace lockstep::live_files
