// machine: the tree as a Raft group replicates it. A command is one of
//   | 1 u8 | piece |      part of a larger file; written by older versions only
//   | 2 u8 | change |     the answer is a list of verdicts
// both written as values (base/values.hpp).
#pragma once

#include "live_files/history.hpp"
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
/// Tells the history how far log time is ahead of the author's wall clock. Log time never goes back, so a clock that
/// was wrong once leaves it wrong. Older versions ignore the fields that carry this.
void set_clock_error(change& of, duration ahead);

/// Thread safety: none.
class machine {
 public:
  /// @param contents, recent  outlive it; get the contents that come in the log. @param id  this node's.
  machine(store& contents, recent_contents& recent, node_id id) : contents_(contents), recent_(recent), id_(id) {}

  /// Called with each path whose item has changed. Set it before the node is opened.
  std::function<void(const std::string& path)> on_changed = [](const std::string&) {};
  /// Called before that when another node has renamed a folder.
  std::function<void(const std::string& from, const std::string& to)> on_renamed = [](auto&, auto&) {};
  /// Whether a version from another node is in the folder already, as when the log is replayed or a change is retried.
  std::function<bool(index_t version, const content_hash&)> is_placed = [](index_t, auto&) { return false; };

  void apply(const raft::entry& next, byte_buffer& result);
  awaitable<void> snapshot(raft::snapshot_sink& to);
  awaitable<void> restore(raft::snapshot_source& from);
  /// Only the tree is the same on all nodes. The history may begin at different records.
  awaitable<void> digest(raft::snapshot_sink& to);

  [[nodiscard]] const tree& all() const noexcept { return tree_; }
  [[nodiscard]] const history& past() const noexcept { return history_; }

  /// The log time of the last command.
  [[nodiscard]] std::uint64_t time_ns() const noexcept { return time_ns_; }

  /// Whether this node's edit with that version was replaced by an older edit, which a killed incarnation of this node
  /// still had in flight. Returns true only once.
  bool was_overtaken(const std::string& path, index_t version) { return overtaken_.erase({path, version}) != 0; }

 private:
  void keep_contents(const change& of, index_t session, const std::vector<verdict>& verdicts);

  store& contents_;
  recent_contents& recent_;
  const node_id id_;
  tree tree_;
  history history_;
  std::uint64_t time_ns_ = 0;
  index_t own_session_ = 0;        // the newest; ids grow, but are no log indexes
  index_t own_session_since_ = 0;  // the index of its first change
  std::set<std::pair<std::string, index_t>> overtaken_;
};

}  // namespace lockstep::live_files
