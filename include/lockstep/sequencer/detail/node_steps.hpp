// The steps of a sequencer node around a change of leader: the election's results, persisting an epoch or a truncation,
// and replacing the core. The path of a message is in node_ordering.hpp.
#pragma once

#include "lockstep/catchup/detail/diverged_records.hpp"
#include "lockstep/sequencer/node.hpp"

#include <utility>

namespace lockstep::sequencer {

// --- results of the election

template <environment Env>
error_code basic_node<Env>::lead(epoch_t epoch) {
  return on_election({options_.core.id, epoch});
}

template <environment Env>
error_code basic_node<Env>::follow(node_id leader, epoch_t epoch) {
  const bool is_other = leader != options_.core.id && options_.core.members.contains(leader);
  if (leader != 0 && !is_other) return errc::wrong_node;
  return on_election({leader, epoch});
}

// While the driver is busy, only the latest result is kept.
template <environment Env>
error_code basic_node<Env>::on_election(leader_epoch next) {
  if (driver_.stopped()) return errc::closed;
  if (driver_.ready()) return step_leader(next);
  if (const std::optional<leader_epoch>& last = leaders_.pending ? leaders_.pending : leaders_.elected) {
    const bool contradicts = next.leader != last->leader && next.leader != 0 && last->leader != 0;
    if (next.epoch < last->epoch || (next.epoch == last->epoch && contradicts)) return errc::stale_epoch;
  }
  if (!std::exchange(leaders_.pending, next)) driver_.post_first([this] { step_pending_leader(); });
  return {};
}

template <environment Env>
void basic_node<Env>::step_pending_leader() {
  const leader_epoch next = *std::exchange(leaders_.pending, std::nullopt);
  if (const error_code refused = step_leader(next)) program_.refused_leader(next.leader, next.epoch, refused);
}

template <environment Env>
error_code basic_node<Env>::step_leader(leader_epoch next) {
  error_code refused;
  driver_.step([&]() -> const effects& {
    const auto wall = static_cast<std::uint64_t>(env_.wall_now().time_since_epoch().count());
    const effects& decided = next.leader == options_.core.id
                                 ? core_->lead(next.epoch, driver_.now(), wall, refused)
                                 : core_->follow(next.leader, next.epoch, driver_.now(), refused);
    if (!refused) leaders_.elected = next;
    return decided;
  });
  return refused;
}

template <environment Env>
void basic_node<Env>::report_leader() {
  turns_.set_bypassed(!core_->numbers_messages());
  intake_.set_bypassed(core_->leader() == 0 || (leaders_.elected && leaders_.elected->leader == 0));
  const leader_epoch now{core_->leader(), core_->epoch()};
  if (std::exchange(leaders_.reported, now) == now) return;
  intake_.on_leader_change(now.leader == options_.core.id);
  turns_.on_leader_change(now.leader == options_.core.id);
  lag_ = lockstep::detail::lag_watch();  // the new leader may have another order
  lag_.on_commit(0, env_.now());
  if (state_ && now.leader == options_.core.id) state_->begin_leading();
  program_.led_by(now.leader, now.epoch);
  // The old leader will not answer. The new leader recognizes the messages that are ordered already.
  if (now.leader != 0) submissions_.resubmit();
}

template <environment Env>
void basic_node<Env>::reconnected(node_id other) {
  driver_.post([this, other] {
    core_->note_reconnection(other);
    tick_soon();
    if (other == core_->leader()) submissions_.resubmit();
  });
}

template <environment Env>
detail::traffic basic_node<Env>::traffic_since(time_point then) {
  const bool has_delivered = std::exchange(delivered_at_last_look_, delivered().index) != delivered().index;
  const node_id leader = core_->leader();
  const mesh_link link = program_.link_to(leader);
  const bool can_send = driver_.ready() && (link.connected || leader == options_.core.id) && !outbox_.holds_for(leader);
  if (!can_send || link.sent_at >= then) return detail::traffic::explains_wait;
  if (link.received_at < then && core_->undelivered_bytes() == 0 && !has_delivered) return detail::traffic::none;
  return has_delivered ? detail::traffic::passes_it : detail::traffic::explains_wait;
}

template <environment Env>
const effects& basic_node<Env>::tick() {
  for (const node_id id : options_.core.members) {
    const time_point flowed_at = program_.link_to(id).flowed_at();
    if (flowed_at != time_point()) core_->note_transfer(id, flowed_at.time_since_epoch());
  }
  return core_->tick(driver_.now());
}

template <environment Env>
void basic_node<Env>::tick_soon() {
  driver_.post([this] { driver_.step([this]() -> const effects& { return tick(); }); });
}

// The oldest first, because the leader takes a sender's messages only in their order. Copies that it
// refuses would fill the link that its takeover needs.
template <environment Env>
void basic_node<Env>::retry_submissions() {
  for (auto* each = submissions_.oldest(); each; each = each->newer) {
    if (!std::exchange(each->needs_retry, false) || each->result.status) continue;
    if (core_->awaits_takeover() || !submit_in_turn(each->what)) submissions_.retry_later(*each);
  }
}

// --- persisting

template <environment Env>
bool basic_node<Env>::must_persist(const effects& decided) const {
  return (decided.truncate || decided.persist) && decided.broken.empty();
}

// Copies the records, which are views of a frame that ends with the step.
template <environment Env>
awaitable<void> basic_node<Env>::persist(const effects& decided) {
  disk_.begin_write(env_.now());
  std::vector<record_batch> records;
  records.reserve(decided.append.size());
  for (const record_batch& each : decided.append) records.push_back(each.copy());
  return persist_copies(decided, std::move(records));
}

template <environment Env>
awaitable<void> basic_node<Env>::persist_copies(const effects& decided, std::vector<record_batch> records) {
  // Queued messages would describe records that are gone, or come from a deposed leader.
  if (decided.truncate || decided.persist->epoch != hard_->state().epoch) outbox_.clear();
  if (decided.truncate) {
    std::optional<gate::holder> frozen;
    if (state_) {
      gate::holder held = co_await state_->freeze();
      frozen.emplace(std::move(held));
    }
    deliverer_.announce_truncation(*decided.truncate);
    co_await save_records_after(*decided.truncate);
    if (state_ && !state_->can_rewind_to(*decided.truncate)) {
      if (decided.persist) co_await hard_->write(*decided.persist);
      co_await start_over();
      co_return;
    }
    if (state_) co_await state_->truncate(*decided.truncate);
    if (!state_) co_await log_->truncate_suffix(*decided.truncate);
  }
  append(decided, records);
  const bool was_lost = hard_->state().lost;
  if (decided.persist) co_await hard_->write(*decided.persist);
  if (hard_->state().lost != was_lost) report_refill(!was_lost);
}

// This node cannot know whether another one has delivered them.
template <environment Env>
awaitable<void> basic_node<Env>::save_records_after(index_t keep) {
  const position kept = *log_->position_at(std::max(keep, log_->base().index));
  if (kept == log_->last()) co_return;
  const std::string path = co_await lockstep::detail::save_diverged_records(env_, *log_, kept);
  program_.saved_records(kept.index + 1, log_->last().index, path);
}

// The snapshot holds messages that have left the order. No takeover may adopt the empty log that replaces it.
template <environment Env>
awaitable<void> basic_node<Env>::start_over() {
  const hard_state lost{hard_->state().epoch, hard_->state().leader, 0, true};
  if (hard_->state() != lost) co_await hard_->write(lost);
  co_await state_->truncate(0);
}

template <environment Env>
void basic_node<Env>::report_refill(bool lost) {
  if (!lost) ++repairs_;
  if (!options_.on_damage) return;
  const bool may_lack = core_->role() == role::leader && core_->may_lack_records();
  const std::string caveat = may_lack ? ", but may lack acknowledged records that only the lost logs had" : "";
  options_.on_damage(lost ? detail::loss_text(options_) : "the log is repaired from the group" + caveat);
}

// --- replacing the core

// The core no longer matches the log: delivered messages were truncated, the node must catch up, or records arrived
// damaged or found no space. A new core is made from the log.
template <environment Env>
awaitable<void> basic_node<Env>::replace_core(const effects& last) {
  log_lacks_records_ = false;
  if (!options_.core.quorum_acks) submissions_.forget_numbers();
  stored_state stored;
  if (last.taken_back) {
    stored = checkpoint_.read();
  } else {
    if (last.catch_up != 0) {
      const bool is_related = co_await transfer_.catch_up(last.catch_up);
      disk_.log_moved(env_.now());
      if (!is_related) {
        co_await save_records_after(0);
        co_await start_over();
      }
    } else {
      pass_answers(last);
      co_await transfer_.back_off_after_damage();
    }
    stored.delivered = core_->delivered();
    stored.senders = core_->senders();
  }
  if (state_) co_await reload_state(stored);
  co_await start_core(std::move(stored));
  if (state_) co_await deliver_all_old();
  if (state_) submissions_.on_restored(core_->senders());
  report_leader();
  // The new core refuses this if the group has a later leader by now.
  if (leaders_.elected) driver_.post_first([this] { (void)step_leader(*leaders_.elected); });
}

}  // namespace lockstep::sequencer
