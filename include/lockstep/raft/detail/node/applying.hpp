// A Raft node applies the committed records, a time slice at a time. node/replication.hpp has their path until then.
#pragma once

#include "lockstep/raft/node.hpp"

#include LOCKSTEP_ASIO(asio/post.hpp)

#include <optional>

namespace lockstep::raft::detail {

template <environment Env>
awaitable<void> node_applier<Env>::run() {
  seek(applied().index + 1);
  while (!node_.stopped()) {
    state_.judge();
    if (is_unconfirmed_ && applied().index <= limit_) confirm_stored();
    if (node_.must_store_group()) {
      co_await node_.store_group();
    } else if (applied().index < limit_ && thread_->is_pausing()) {
      (void)co_await thread_->wait_for_turn();
    } else if (applied().index < limit_ && !state_.is_torn() && !state_.is_held()) {
      time_slice slice(node_.env());
      apply_batch(slice);
      if (is_on_disk_) commit_if_due();
      const time_point now = node_.env().now();
      (void)state_.end_batch(now);
      if (node_.leads()) node_.health().on_commit(limit_, now);
      node_.health().on_applied(applied().index, now);
      node_.note_commit(applied());
      node_.notify_changed();
      node_.callers().wake_up_to(applied().index);
      node_.intake().on_applied(applied().index);
      const duration spent = slice.spent();
      if (spent >= node_.options().core.heartbeat_interval) thread_->note_absence(spent);
      if (thread_->spend(spent)) co_await thread_->pause(slice);
      co_await asio::post(node_.env().get_executor(), use_awaitable);  // a long backlog must not delay heartbeats
    } else if (must_note_idle_time()) {
      co_await note_idle_time();
    } else {
      look_while_idle();
      (void)co_await node_.wait_for_change(state_.idle_at());  // woken by the step that commits a record
    }
  }
}

template <environment Env>
void node_applier<Env>::look_while_idle() {
  if (is_unconfirmed_) return;
  const bool has_rested = is_on_disk_ && node_.env().now() >= state_.idle_at();
  if (has_rested && is_usable() && committed_ != applied().index) commit();
  state_.look();
}

// Without this, a restart of the whole group would set log time back to its last command.
template <environment Env>
bool node_applier<Env>::must_note_idle_time() const {
  constexpr std::uint64_t period_ns = 1'000'000'000;
  return applied().index == node_.log().last().index && is_usable() &&
         node_.own_clock().time_ns >= node_.storage().commits().log_time() + period_ns;
}

// The next command must not wait for the disk thread, unless its record does so anyway.
template <environment Env>
awaitable<void> node_applier<Env>::note_idle_time() {
  const log_options& of = node_.log().options();
  if (of.sync == sync_policy::always && of.sync_where == sync_on::disk_thread && !of.journal) {
    co_await node_.storage().commits().note_aside(applied(), node_.own_clock().time_ns);
  } else {
    node_.note_commit(applied());
  }
}

template <environment Env>
void node_applier<Env>::apply_batch(const time_slice<Env>& slice) {
  const record_batch batch = node_.log().read_unverified(place_, std::size_t{64} << 10);
  const index_t last_from_disk = place_.reader ? batch.last() : node_.storage().last_at_open();
  const index_t verify_up_to = node_.options().witness ? 0 : last_from_disk;
  lockstep::detail::record_verifier verifier(batch, applied(), verify_up_to);
  for (const record each : batch) {
    if (each.index > limit_) return unread(each, batch);
    if (each.index != batch.first() && slice.is_over()) return unread(each, batch);
    verifier.verify(each, node_.log().directory());
    const bool is_command = each.kind == data_record && !node_.options().witness;
    const std::optional<std::uint64_t> time_ns = is_command ? timestamp_of(each.payload) : std::nullopt;
    if (time_ns && !state_.may_apply(*time_ns)) return seek(each.index);
    apply(each, time_ns);
  }
}

// Moves place_ back to `next`. Unlike seek(), it spares the log a search from the start of its chunk.
template <environment Env>
void node_applier<Env>::unread(const record& next, const record_batch& in) noexcept {
  const std::byte* const begin = next.payload.data() - log_format::record_header_bytes;
  place_.offset -= static_cast<std::size_t>(in.bytes().data() + in.bytes().size() - begin);
  place_.next = next.index;
  place_.chain = applied().chain;
}

template <environment Env>
void node_applier<Env>::apply_members(configuration next) {
  const bool was_alone = is_only_voter(node_.id(), members_);
  members_ = std::move(next);
  if (is_only_voter(node_.id(), members_)) return node_.markers().clear_at_once(marker::grown);
  if (was_alone) note_growth();
}

template <environment Env>
void node_applier<Env>::note_growth() {
  if (members_ == configuration() || is_only_voter(node_.id(), members_) || node_.markers().has(marker::grown)) return;
  node_.markers().set_at_once(marker::grown, "Other voters can repair this node.");
  node_.notify_changed();
}

template <environment Env>
void node_applier<Env>::apply(const record& next, std::optional<std::uint64_t> time_ns) {
  result_.clear();
  if (time_ns) {
    entry command;
    command.at = next.position();
    command.time_ns = *time_ns;
    command.payload = next.payload.subspan(timestamp_bytes);
    state_.apply(command, result_);
  } else if (next.kind == config_record) {
    if (auto config = decode_configuration(next.payload)) apply_members(std::move(*config));
  }
  applied_bytes_ += next.payload.size();
  state_.pass(next.position());
  proposals_.complete(applied(), result_.view());
}

}  // namespace lockstep::raft::detail
