// A node's answers to the operators' methods of service/group_calls.hpp. raft/member.hpp and raft/operators.hpp serve
// them.
#pragma once

#include "lockstep/base/values.hpp"
#include "lockstep/raft/detail/backup.hpp"
#include "lockstep/raft/node.hpp"
#include "lockstep/rpc/service.hpp"
#include "lockstep/service/detail/replies.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/service/leader_route.hpp"

#include <algorithm>
#include <memory>
#include <optional>

namespace lockstep::raft::detail {

// --- looking

template <environment Env>
group_view group_view_of(const basic_node_base<Env>& node) {
  return {node.core().leader(), node.core().term(), node.core().members().addresses};
}

inline member_view member_view_of(node_id id, const node_status& now) {
  const bool votes = now.core.members.voters.contains(id) && !now.unfilled;
  return {id, now.group, now.core.leader == id, votes, now.core.term, now.applied, now.not_ready};
}

template <environment Env>
awaitable<void> answer_check_state(basic_node_base<Env>& node, duration limit, rpc_reply& out) {
  const error_code error = co_await node.check_state(limit);
  const node_status now = node.status();
  if (error == errc::diverged) co_return out.fail(refused_diverged, now.divergence);
  if (error == errc::wrong_node) co_return out.fail(refused_request, "this node does not compare states");
  if (error) co_return out.fail(refused_unknown, "not every member has reported its state in time");
  position at;
  at.index = now.equal_at;
  field_writer(out.body()).at(at);
}

/// The snapshot has every command that was acknowledged before the call.
template <environment Env>
awaitable<void> answer_snapshot(basic_node_base<Env>& node, duration limit, rpc_reply& out) {
  error_code error = co_await node.read_barrier(std::min(limit, default_call_limit));
  if (error) co_return out.fail(refused_not_leader, "this node has no leader");
  error = co_await node.snapshot(limit);
  if (error == errc::malformed)
    co_return out.fail(refused_request, "its state could not be restored; see its warnings");
  if (error) co_return out.fail(refused_unknown, error.message());
  position at;
  at.index = node.snapshot_index();
  field_writer(out.body()).at(at);
}

// --- on the leader

template <environment Env>
awaitable<group_answer> execute_change(basic_node_base<Env>& node, bytes_view arguments, duration limit) {
  const std::optional<change_list> list = decode_changes(arguments);
  if (!list || list->changes.size() != 1) co_return answer_of_node(errc::malformed);
  auto changing = node.apply_change(list->changes.front(), limit);
  const change_outcome done = co_await std::move(changing);
  group_answer answer = answer_of_node(done.error);
  answer.at.index = node.core().members_index();
  answer.at.epoch = node.core().term();
  answer.text = done.text;
  co_return answer;
}

template <environment Env>
awaitable<group_answer> execute_transfer(basic_node_base<Env>& node, bytes_view arguments, duration limit) {
  field_reader from(arguments);
  const auto to = from.number<std::uint64_t>();
  if (from.left() == 1) co_return refused_answer("Raft cannot force a transfer: without a majority, recover the group");
  if (!from.complete()) co_return answer_of_node(errc::malformed);
  error_code error;
  if (to != node.core().id()) error = co_await node.transfer_when_ready(to, limit - limit / 8);
  if (error == errc::wrong_node)
    co_return refused_answer("node " + std::to_string(to) + " is not a voter that could lead");
  co_return answer_of_node(error);
}

// --- backups

template <environment Env>
backup_name backup_name_of(const basic_node_base<Env>& node, group_id group) {
  return {lockstep::detail::way::raft, group, node.options().cluster};
}

/// A snapshot on its way to a client. It no longer needs its node.
template <environment Env>
class outgoing_backup {
 public:
  explicit outgoing_backup(bytes_view arguments) : head_(backup_head::of_request(arguments)) {}

  awaitable<void> open(basic_node_base<Env>& node) {
    if (head_.skipped != 0) file_ = node.reopen_snapshot(snapshot_id_of(head_));
    if (!file_) {
      head_.skipped = 0;
      file_ = co_await node.open_snapshot(head_.log_time);
    }
    const snapshot_id id = file_->info().id;
    head_.at = id.at;
    head_.bytes = id.bytes;
    head_.checksum = id.checksum;
    head_.name = backup_name_of(node, file_->info().group);
  }

  awaitable<void> send(rpc_item_writer& out) {
    const byte_buffer first = head_.encode();
    co_await out.write(first.view());
    const asio::any_io_executor executor = co_await this_coro::executor;
    for (std::uint64_t offset = head_.skipped; offset < head_.bytes;) {
      const bytes_view next = file_->chunk(offset);
      offset += next.size();
      co_await out.write(next);
      co_await asio::post(executor, use_awaitable);  // a write to a fast client does not suspend
    }
  }

 private:
  backup_head head_;
  std::unique_ptr<typename basic_snapshot_store<Env>::reader> file_;
};

/// Sends the applied records of a node that keeps its whole log.
template <environment Env>
awaitable<void> send_log_as_backup(basic_node_base<Env>& node, bytes_view arguments, rpc_item_writer& out) {
  constexpr std::size_t item_bytes = std::size_t{64} << 10;
  backup_head head;
  head.at = node.log().position_at(node.applied()).value_or(position());
  head.name = backup_name_of(node, node.core().group());
  const position delivered = backup_head::of_request(arguments).at;
  if (delivered.index <= head.at.index && node.log().position_at(delivered.index) == delivered) {
    head.skipped = delivered.index;
  }
  const byte_buffer first = head.encode();
  co_await out.write(first.view());
  const asio::any_io_executor executor = co_await this_coro::executor;
  typename basic_append_log<Env>::read_place place;
  for (place.next = head.skipped + 1; place.next <= head.at.index;) {
    const record_batch next = node.log().read_unverified(place, item_bytes, visibility::staged).up_to(head.at.index);
    co_await out.write(next.bytes());
    co_await asio::post(executor, use_awaitable);
  }
}

}  // namespace lockstep::raft::detail
