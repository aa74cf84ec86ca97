// node_admission: decides when a Raft node may take part in elections.
//
// An empty node cannot know what it has acknowledged on an earlier disk, and a removed node knows only outdated
// members. Both wait as a node with a damaged log does: they neither vote nor campaign until a leader has filled them
// (core::is_refilled()). A marker keeps that across restarts.
//
// A node is empty until it enters a term, and begins to wait at the first sign that the group has had a leader. The
// founders that elected the first leader were in its term before that, so a majority of them never waits.
//
// A node that waits, or starts as a learner, reports that it catches up. It goes on doing so until it has applied what
// its leader had committed. Until then the leader neither promotes it, nor makes a majority depend on it.
#pragma once

#include "lockstep/raft/detail/node/applier.hpp"

#include <functional>
#include <optional>
#include <utility>

namespace lockstep::raft::detail {

template <environment Env>
class node_admission {
 public:
  node_admission(node_context<Env>& context, const node_applier<Env>& applier) : node_(context), applier_(applier) {}

  /// Call it when the node has opened its files, before the first connection.
  void open() {
    is_removed_ = node_.markers().has(marker::removed);
    const bool is_learner = node_.core().members().learners.contains(node_.id());
    node_.facts().set(trait::catches_up, is_learner || node_.core().must_refill() != 0);
  }
  /// Call it when the node begins to run.
  void start() {
    if (!node_.may(right::be_relied_on) && !std::exchange(is_following_, true)) node_.driver().spawn(follow_progress());
  }

  /// Call these two before the core gets that message or a later one. They may make the driver busy.
  void on_notice(const group_notice& notice);
  void on_message(const message& in);

  /// Whether a rejection may tell the leader to forget what this node has acknowledged. An empty node first waits for a
  /// heartbeat, which shows whether it has lost a disk: an operator must hear of that.
  [[nodiscard]] bool may_report_loss() const { return has_heartbeat_ || node_.condition().has_lost_records(); }
  /// See node_status::removed.
  [[nodiscard]] bool is_removed() const;

 private:
  [[nodiscard]] bool is_empty() const { return node_.core().term() == 0 && !node_.markers().has(marker::unfilled); }
  void wait_if_empty();
  void warn_of_loss(index_t acknowledged);
  void begin_waiting(marker why);
  awaitable<void> store(marker why);
  awaitable<void> follow_progress();
  awaitable<void> end_waiting();

  node_context<Env>& node_;
  const node_applier<Env>& applier_;
  std::optional<index_t> must_apply_;  // the commit index of the first append since the node began to catch up
  bool is_removed_ = false;            // until a leader sends records again
  bool has_heartbeat_ = false;
  bool is_following_ = false;  // follow_progress() runs
};

template <environment Env>
void node_admission<Env>::on_notice(const group_notice& notice) {
  if (notice.group != 0) wait_if_empty();
  if (notice.removed == 0) return;
  node_.driver().post([this, group = notice.group, index = notice.removed] {
    if (group != node_.core().group() || index <= node_.core().members_index()) return;
    if (!std::exchange(is_removed_, true)) begin_waiting(marker::removed);
  });
}

template <environment Env>
void node_admission<Env>::on_message(const message& in) {
  const bool is_of_election = in.type == message_type::vote_request || in.type == message_type::vote_response;
  if (!is_of_election || in.at.epoch != 0) wait_if_empty();
  if (in.type == message_type::heartbeat && !std::exchange(has_heartbeat_, true)) warn_of_loss(in.commit);
  if (in.type != message_type::append || in.term < node_.core().term()) return;
  is_removed_ = false;
  if (!must_apply_) must_apply_ = in.commit;
}

template <environment Env>
void node_admission<Env>::warn_of_loss(index_t acknowledged) {
  const position last = node_.log().last();
  if (last.epoch != 0 || acknowledged <= last.index || node_.condition().has_lost_records()) return;
  node_.note_repair(node_.options().directory + " was empty, and this node has told its leader that it had record " +
                    std::to_string(acknowledged) + "; the group refills this node. Check its disk");
}

template <environment Env>
bool node_admission<Env>::is_removed() const {
  if (is_removed_) return true;
  if (node_.core().must_refill() != 0) return false;  // its configuration may be from before it was added
  const configuration& members = node_.core().members();
  return members != configuration() && node_.members_are_committed() && node_.core().leader() == 0 &&
         !members.is_member(node_.id());
}

template <environment Env>
void node_admission<Env>::wait_if_empty() {
  if (!is_empty()) return;
  node_.driver().post([this] {
    if (is_empty()) begin_waiting(marker::unfilled);
  });
}

template <environment Env>
void node_admission<Env>::begin_waiting(marker why) {
  must_apply_.reset();
  node_.facts().set(trait::catches_up, true);
  node_.driver().step([this, why]() -> const effects& {
    node_.driver().exclusively(store(why));
    return node_.core_for_step().await_refill(node_.now());
  });
  start();
  node_.notify_changed();
}

template <environment Env>
awaitable<void> node_admission<Env>::store(marker why) {
  const std::function<awaitable<void>()> write = [this, why] {
    return uncancellable(node_.markers().set(why, "This node does not vote until a leader has filled it."));
  };
  node_.health().begin_write(node_.env().now());
  co_await node_.retry_while_disk_full(write);
  node_.health().end_write();
}

template <environment Env>
awaitable<void> node_admission<Env>::follow_progress() {
  while (!node_.stopped()) {
    const bool is_filled = node_.core().must_refill() == 0 && node_.driver().ready();
    if (is_filled && !node_.may(right::count)) {
      co_await end_waiting();
    } else if (is_filled && (node_.leads() || (must_apply_ && applier_.has_applied(*must_apply_)))) {
      break;
    } else {
      (void)co_await node_.wait_for_change();
    }
  }
  if (node_.stopped()) co_return;
  is_following_ = false;
  node_.facts().set(trait::catches_up, false);
  node_.notify_changed();
}

template <environment Env>
awaitable<void> node_admission<Env>::end_waiting() {
  if (node_.condition().has_lost_records()) {
    const std::function<awaitable<void>()> write = [this] { return uncancellable(node_.storage().end_repair()); };
    co_await node_.retry_while_disk_full(write);
    node_.note_repair("the log is repaired from the leader");
    co_return;
  }
  const std::function<awaitable<void>()> clear = [this] {
    node_markers<Env>& markers = node_.markers();
    return uncancellable(markers.clear(markers.has(marker::removed) ? marker::removed : marker::unfilled));
  };
  node_.driver().pause();  // a notice could set the same marker
  co_await node_.retry_while_disk_full(clear);
  node_.driver().resume();
}

}  // namespace lockstep::raft::detail
