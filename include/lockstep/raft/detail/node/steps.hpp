// The effects that a Raft node seldom has to carry out: stopping, a failed append, a new configuration, and persisting
// a term, a vote or a truncation. perform() is in node/replication.hpp.
#pragma once

#include "lockstep/raft/node.hpp"

namespace lockstep::raft {

// --- performing

template <environment Env>
void basic_node_base<Env>::stop_if_broken(const effects& decided) {
  if (!decided.broken.empty()) throw system_error(errc::diverged, decided.broken);
  if (decided.lost == 0) return;
  node_.storage().note_lost(decided.lost);
  throw system_error(errc::corrupt, "the log ends at record " + std::to_string(log().last().index) +
                                        ", and this node has told its leader that it had record " +
                                        std::to_string(decided.lost));
}

// A failed log stops the node. After a temporary error, such as a full disk, a follower drops the connection, and a
// leader resigns because another node may have room.
template <environment Env>
void basic_node_base<Env>::on_append_error(const effects& decided, const detail::step_result& result) {
  const system_error& error = *result.append_error;
  const bool must_resign = !decided.append_own.empty();
  node_.note_if_disk_full(error);
  if (!decided.append.empty()) adopt(decided.append);  // the records before the error are in the log
  if (log().failure() || error.code() == errc::corrupt) throw system_error(error);
  if (!must_resign) return;
  node_.driver().post_first([this, why = std::string(error.what())] {
    node_.driver().step([&]() -> const effects& { return node_.core_for_step().resign(why); });
  });
}

// Takes the configurations and the group's id from a leader's records. The core gets only records that
// the log has verified and accepted. Call it last: core::adopt() is an input, so it clears the current effects.
template <environment Env>
void basic_node_base<Env>::adopt(const record_batch& records) {
  for (const record each : records) {
    if (each.kind == data_record || each.index > log().last().index) continue;
    if (each.kind == epoch_record && core().group() == 0) {
      node_.core_for_step().adopt_group(each.index, decode_group(each.payload));
    } else if (each.kind == config_record && each.index > core().members_index()) {
      auto config = decode_configuration(each.payload);
      // This is not damage, because the chain is intact. The leader may run another version.
      if (!config) throw system_error(errc::malformed, "the leader has sent an unreadable configuration");
      detail::check_witness_option(node_.options(), *config);
      (void)node_.core_for_step().adopt(each.index, std::move(*config));
    }
  }
}

template <environment Env>
void basic_node_base<Env>::follow_time(const record_batch& records) {
  std::optional<record> last_command;
  const index_t accepted = log().last().index;
  for (const record each : records) {
    if (each.kind == data_record && each.index <= accepted) last_command = each;
  }
  if (last_command) node_.clock().follow(last_command->index, detail::timestamp_of(last_command->payload).value_or(0));
  node_.clock().take_offers(log(), log().last());
}

// --- persisting

template <environment Env>
bool basic_node_base<Env>::must_persist(const effects& decided) const {
  return decided.persist || decided.truncate;
}

template <environment Env>
awaitable<void> basic_node_base<Env>::persist(const effects& decided) {
  node_.follow_role();
  node_.notify_changed();  // a deposed leader ends its work without waiting for the disk
  return uncancellable(write_and_truncate(decided));
}

template <environment Env>
awaitable<void> basic_node_base<Env>::write_and_truncate(const effects& decided) {
  node_.health().begin_write(node_.env().now());
  if (decided.persist) {
    const std::function<awaitable<void>()> write = [&] { return node_.storage().hard().write(*decided.persist); };
    co_await node_.retry_while_disk_full(write);
  }
  if (decided.truncate) {
    applier_.abandon_proposals_after(*decided.truncate);
    const std::function<awaitable<void>()> truncate = [&] { return log().truncate_suffix(*decided.truncate); };
    co_await node_.retry_while_disk_full(truncate);
    node_.clock().truncate_after(*decided.truncate);
  }
  node_.health().end_write();
}

// --- ticking

template <environment Env>
instant basic_node_base<Env>::deadline() const {
  return core().deadline();
}

template <environment Env>
const effects& basic_node_base<Env>::tick() {
  links_.report_transfers();
  if (node_.leads()) hand_over_if_slow();
  return node_.core_for_step().tick(node_.now());
}

// The others commit without this leader, which answers a client only after its own sync.
template <environment Env>
void basic_node_base<Env>::hand_over_if_slow() {
  const bool is_slow = node_.health().trails_quorum(core().commit(), log().acked().index, node_.env().now());
  const bool is_stalled = core().commit() > log().acked().index && node_.is_stalled();
  if (!(is_slow || is_stalled) || node_.env().now() < next_hand_over_) return;
  next_hand_over_ = node_.deadline_after(node_.health().patience());
  node_.driver().post([this] {
    error_code ignored;
    node_.driver().step(
        [&]() -> const effects& { return node_.core_for_step().transfer(successor(0), node_.now(), ignored); });
  });
}

}  // namespace lockstep::raft
