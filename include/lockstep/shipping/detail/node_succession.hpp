// How the leader of shipping nodes changes. See shipping/node.hpp.
//
// 1. The promoted node catches up while the leader still takes writes, so that the pause is short.
// 2. The leader fences itself durably, and names its last record.
// 3. The promoted node fetches up to that record, and begins its epoch.
// 4. It meets the other nodes. Of two leaders that meet, the one with the lower claim is fenced.
#pragma once

#include "lockstep/shipping/node.hpp"

namespace lockstep::shipping {

template <environment Env>
standing basic_node<Env>::own_standing() const {
  standing own{latest(), leads()};
  if (is_leader_) own.latest.address = options_.address;
  return own;
}

template <environment Env>
epoch_t basic_node<Env>::next_epoch() const {
  const epoch_t last = std::max(latest().epoch, successor_.epoch);
  return options_.promotion_step * (last / options_.promotion_step + 1);
}

template <environment Env>
template <class Result>
awaitable<Result> basic_node<Env>::answer(awaitable<Result> call) {
  try {
    co_return co_await std::move(call);
  } catch (const error& why) {
    throw rpc_error(static_cast<std::uint32_t>(why.kind()), why.what());
  }
}

// --- the promoted node

template <environment Env>
awaitable<std::string> basic_node<Env>::promote(bool forces) {
  while ((is_succeeding_ || is_yielding_) && !closing_.has_begun()) co_await store_.wait_for_change();
  if (leads()) co_return std::string();
  if (latest().database == 0 || !store_.snapshots().is_in_step()) {
    throw error(fault::unavailable, options_.name + " has no copy of the database yet; promote another follower");
  }
  is_succeeding_ = true;
  succession_ = {};
  const auto result = std::make_shared<promotion>();
  tasks_.spawn(succeed(forces, result));  // not cancelled with the caller: a fenced leader needs its successor
  while (!result->has_ended && !closing_.has_begun()) co_await store_.wait_for_change();
  if (result->refusal) std::rethrow_exception(result->refusal);
  if (closing_.has_begun()) throw error(fault::outcome_unknown, options_.name + " is stopping; outcome unknown");
  if (!leads()) throw not_leader();
  co_return result->loss;
}

template <environment Env>
awaitable<void> basic_node<Env>::succeed(bool forces, std::shared_ptr<promotion> result) {
  try {
    result->loss = co_await fetch_all_writes(forces);
    become_leader();
    while (is_promoted_) co_await store_.wait_for_change();
    if (!result->loss.empty()) program_.report({about::leader, true, "promoted with a possible loss: " + result->loss});
  } catch (const error&) {
    result->refusal = std::current_exception();
  }
  result->has_ended = true;
  is_succeeding_ = false;
  note_change();
}

// @return why writes may be missing.
template <environment Env>
awaitable<std::string> basic_node<Env>::fetch_all_writes(bool forces) {
  try {
    if (is_leader_) {
      co_await require_no_leader_at(successor_.address);
      co_return successor_.leader + " did not answer as the leader, so any writes that it took are missing";
    }
    std::vector<std::string> candidates(1, following_->leader_address());
    for (const address& each : options_.leaders) {
      if (each.to_string() != candidates[0]) candidates.push_back(each.to_string());
    }
    std::erase(candidates, options_.address);
    bool is_done = false;
    for (std::size_t i = 0; i < candidates.size() && !is_done; ++i) is_done = co_await succeed_at(candidates[i]);
    co_return succession_.is_whole ? "" : "the last leader did not answer, so any writes that only it has are missing";
  } catch (const std::runtime_error& why) {
    const std::string reason = why.what();
    if (forces && !closing_.has_begun() && !tasks_.cancelled()) {
      co_return "the promotion was forced, so writes may be missing: " + reason;
    }
    const auto* const known = dynamic_cast<const error*>(&why);
    std::throw_with_nested(error(
        known ? known->kind() : fault::unavailable,
        options_.name + " was not promoted, since writes would be lost: " + reason + "; repeat it, or use --force"));
  }
}

// @return false if the node there has not led.
template <environment Env>
awaitable<bool> basic_node<Env>::succeed_at(std::string where) {
  std::optional<standing> theirs;
  std::optional<position> last;
  for (const time_point deadline = env_.now() + std::chrono::minutes(1); !last;) {
    theirs = co_await standing_at(where);
    if (!theirs) co_return false;
    if (!theirs->leads) break;
    last = co_await program_.last_of(where);
    if (last) co_await fetch_up_to(*last);
    if (!last && env_.now() >= deadline) throw error(fault::unavailable, "the leader does not name its last write");
    if (!last) co_await sleep_for(env_, std::chrono::milliseconds(100));  // it is stopping, and ships them by itself
  }
  const claim wanted{latest().database, 0, options_.name, options_.address};
  const std::optional<handed_over> answered = co_await program_.hand_over(where, wanted);
  if (!answered && theirs->leads) throw error(fault::unavailable, "the leader has not handed over");
  if (!answered && theirs->latest.outranks(latest())) co_await require_no_leader_at(theirs->latest.address);
  if (!answered) co_return false;
  succession_ = *answered;
  co_await fetch_up_to(succession_.last);
  co_return true;
}

// A record that the leader lacks may have the same index, until this node has rewound.
template <environment Env>
awaitable<void> basic_node<Env>::fetch_up_to(position last) {
  const auto is_there = [&] {
    const position at = state_.at();
    return store_.snapshots().is_in_step() && at.epoch >= last.epoch && at.index >= last.index &&
           log().position_at(last.index).value_or(last) == last;
  };
  if (!is_there()) following_->hurry();
  time_point deadline = saturating_add(env_.now(), options_.request_timeout);
  for (std::uint64_t progress = following_->progress(); !is_there();) {
    if (std::exchange(progress, following_->progress()) != following_->progress()) {
      deadline = saturating_add(env_.now(), options_.request_timeout);
    }
    if (env_.now() >= deadline || closing_.has_begun()) {
      const std::string why = following_->is_connected() ? "" : ": " + following_->trouble();
      throw error(fault::unavailable, "cannot fetch the leader's last writes" + why);
    }
    co_await store_.wait_for_change(deadline);
  }
}

// @return nothing if that node is unreachable, or has no record that this one may lack.
template <environment Env>
awaitable<std::optional<standing>> basic_node<Env>::standing_at(std::string where) {
  const standing own{latest(), false};
  std::optional<standing> theirs;
  if (!where.empty()) theirs = co_await program_.meet(where, own);
  if (closing_.has_begun()) throw error(fault::unavailable, options_.name + " is stopping");
  if (theirs && (theirs->latest.database != latest().database || latest().outranks(theirs->latest))) theirs.reset();
  co_return theirs;
}

template <environment Env>
awaitable<void> basic_node<Env>::require_no_leader_at(std::string where) {
  const std::optional<standing> theirs = co_await standing_at(where);
  if (!theirs || !theirs->leads) co_return;
  throw error(fault::refused, "the node at " + where + " leads; only its followers can succeed it");
}

// --- the old leader

template <environment Env>
awaitable<position> basic_node<Env>::tell_last() {
  if (closing_.has_begun()) throw error(fault::unavailable, options_.name + " is stopping");
  co_return state_.at();
}

template <environment Env>
awaitable<handed_over> basic_node<Env>::yield_to(claim successor) {
  if (!is_leader_) throw not_leader();
  if (closing_.has_begun()) throw error(fault::unavailable, options_.name + " is stopping");
  if (successor.database != latest().database || successor.leader == options_.name) {
    throw error(fault::invalid, "the successor is no follower of " + options_.name);
  }
  if (is_yielding_ || is_succeeding_) throw error(fault::refused, "another promotion is under way");
  is_yielding_ = true;
  handed_over made;
  first_failure failure;
  co_await failure.of(fence(successor, made));
  is_yielding_ = false;
  note_change();
  failure.rethrow();
  co_return made;
}

template <environment Env>
awaitable<void> basic_node<Env>::fence(claim& successor, handed_over& made) {
  const bool is_repeated = !leads() && successor_.leader == successor.leader;
  made.is_whole = leads() || is_repeated;
  if (!made.is_whole) co_await require_no_leader_at(successor_.address);
  successor.epoch = made.epoch = is_repeated ? successor_.epoch : next_epoch();
  successor_ = successor;  // it refuses writes from here on
  awaits_successor_ = true;
  successor_leads_ = false;
  made.last = log().last();
  program_.changed();
  program_.report({about::leader, false,
                   "handing over to " + successor.leader + ", which leads in epoch " + std::to_string(made.epoch)});
  const error_code ec = co_await store_successor();
  if (ec) throw error(fault::refused, options_.name + " cannot store that it is fenced: " + ec.message());
  co_await log().durable(made.last.index);
  (void)co_await followers_.acknowledge(made.last.index);  // otherwise the clients of those writes are told
}

template <environment Env>
awaitable<error_code> basic_node<Env>::store_successor() {
  byte_buffer bytes;
  write_value(bytes, successor_);
  co_return co_await replace_file(env_, options_.directory + "/successor", bytes.view());
}

// --- two leaders

template <environment Env>
awaitable<standing> basic_node<Env>::meet(standing other) {
  standing own = own_standing();
  const claim& theirs = other.latest;
  const bool is_later = theirs.outranks(own.latest);
  if (is_succeeding_ && succession_.epoch != 0 && !other.leads && !is_later) {
    own.leads = true;
    co_return own;
  }
  if (own.leads && other.leads && own.latest.outranks(theirs) && deposed_.emplace(theirs.epoch, theirs.leader).second) {
    program_.split_brain(theirs.leader + " was still leading in epoch " + std::to_string(theirs.epoch) +
                         ", and is fenced now");
  }
  if (!is_later) co_return own;
  if (successor_.database != theirs.database || theirs.outranks(successor_)) successor_ = theirs;
  if (other.leads || own.leads) {
    followers_.dismiss_all();
    awaits_successor_ = false;
  }
  if (own.leads) {
    program_.split_brain(why_fenced());
    program_.changed();
    const error_code ec = co_await store_successor();
    if (ec) program_.report({about::own_trouble, true, "cannot store that this node is fenced: " + ec.message()});
  }
  if (is_leader_ && other.leads && !std::exchange(successor_leads_, true)) note_change();
  co_return own;
}

// A node that does not follow may have been promoted, and a former leader may be back.
template <environment Env>
awaitable<void> basic_node<Env>::look_for_rival(std::string name, std::string where) {
  for (bool is_first = true;; is_first = false) {
    if (leads() && !followers_.is_connected(name)) {
      const standing own = own_standing();
      try {
        const std::optional<standing> theirs = co_await program_.meet(where, own);
        if (theirs) (void)co_await meet(*theirs);
      } catch (const std::runtime_error&) {
        // That node does not take part.
      }
    }
    if (is_first && unasked_ != 0 && --unasked_ == 0) note_change();
    (void)co_await role_changed_.wait(env_.now() + std::chrono::seconds(1));
  }
}

}  // namespace lockstep::shipping
