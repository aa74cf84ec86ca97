// The calls that change the members of a Raft group. Each passes its input to reconfigure(). See raft/node.hpp.
#pragma once

#include "lockstep/raft/node.hpp"

#include <algorithm>
#include <cassert>

namespace lockstep::raft {

template <environment Env>
awaitable<error_code> basic_node_base<Env>::reconfigure(change_input input, duration limit, const change_error& why) {
  const gate::holder inside(node_.driver().callers());
  const time_point until = node_.deadline_after(limit);
  co_await node_.wait_while_busy(until);
  if (node_.driver().busy() && !node_.stopped()) co_return errc::overloaded;
  error_code refused;
  detail::step_result result;
  node_.step(result, [&]() -> const effects& { return input(refused); });
  assert(result.performed || node_.stopped());
  if (!result.performed) co_return errc::closed;
  if (refused || why != change_error::none) co_return refused;
  if (result.append_error && log().failure()) throw system_error(*result.append_error);
  if (result.append_error) co_return errc::overloaded;
  co_return co_await wait_for_configuration(core().members_index(), until);
}

// Waits until the configuration that this leader has just appended is committed. A deposed leader may never learn the
// outcome, and returns timed_out.
template <environment Env>
awaitable<error_code> basic_node_base<Env>::wait_for_configuration(index_t index, time_point until) {
  const term_t term = core().term();
  for (;;) {
    if (const error_code ec = node_.expired(until)) co_return ec;
    const bool is_committed = core().commit() >= index;
    if (index > log().base().index) {
      const std::optional<position> found = log().position_at(index);
      // Another node may still commit a truncated record, unless its replacement is committed.
      if (!found || found->epoch != term) co_return is_committed ? errc::not_leader : errc::timed_out;
    }
    if (is_committed && core().members_index() == index) {
      co_return core().members().auto_leave ? errc::timed_out : error_code();
    }
    if (!node_.leads() || core().term() != term) co_return errc::timed_out;
    if (is_committed) {
      index = core().members_index();  // the configuration that leaves the joint one
    } else {
      (void)co_await node_.wait_for_change(until);
    }
  }
}

// A configuration whose majority needs a node that waits for a leader could never elect that leader.
template <environment Env>
bool basic_node_base<Env>::needs_unfilled_voters(const change_list& changes) const {
  if (!node_.leads() || !node_.members_are_committed()) return false;  // the core refuses the change
  const change_result after = raft::apply(core().members(), changes);
  if (!after || after.config.voters == core().members().voters) return false;
  const auto is_filled = [this](node_id id) -> std::optional<bool> {
    const progress* const known = core().progress_of(id);
    return id == node_.id() || (known && known->match() != 0 && !links_.catches_up(id));
  };
  return after.config.voters.vote(is_filled) != vote_result::won;
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::change_members(change_list changes, duration limit, change_error& reason) {
  const gate::holder inside(node_.driver().callers());
  const time_point until = node_.deadline_after(limit);
  reason = change_error::none;
  co_await node_.wait_while_busy(until);
  while (needs_unfilled_voters(changes)) {
    if (const error_code ec = node_.expired(until)) co_return ec;
    change_list learners;
    for (const change& each : changes.changes) {
      if (each.type == change_type::remove || each.node == 0 || core().members().is_member(each.node)) continue;
      learners.changes.push_back({change_type::add_learner, each.node, each.address});
    }
    if (learners.changes.empty()) {
      (void)co_await node_.wait_for_change(until);
      continue;
    }
    auto adding = change_members(std::move(learners), until - node_.env().now(), reason);
    const error_code failed = co_await std::move(adding);
    if (failed || reason != change_error::none) co_return failed;
  }
  const change_input input = [&](error_code& refused) -> const effects& {
    return node_.core_for_step().change_members(changes, refused, reason);
  };
  auto changing = reconfigure(input, until - node_.env().now(), reason);
  co_return co_await std::move(changing);
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::leave_joint(duration limit, change_error& reason) {
  const auto input = [this, &reason](error_code& refused) -> const effects& {
    return node_.core_for_step().leave_joint(refused, reason);
  };
  return reconfigure(input, limit, reason);
}

// --- single changes

namespace detail {

inline const effects& no_effects() {
  static const effects none;
  return none;
}

/// The caller may know an older configuration. add() must not demote a voter, and promote() must not add a member.
inline change_error check_single_change(const configuration& members, const change& one) {
  if (one.type == change_type::add_learner && members.voters.contains(one.node)) return change_error::votes_already;
  if (one.type == change_type::add_voter && !members.is_member(one.node)) return change_error::not_a_member;
  return change_error::none;
}

}  // namespace detail

// A configuration takes effect when it is appended. Without a majority it could be neither committed nor undone.
template <environment Env>
bool basic_node_base<Env>::keeps_majority(const change_list& changes) const {
  const core_status now = core().status();
  const change_result after = raft::apply(now.members, changes);
  if (!after || after.config.voters == now.members.voters) return true;  // the core refuses what is invalid
  const auto is_reached = [&](node_id id) -> std::optional<bool> {
    const auto peer =
        std::find_if(now.peers.begin(), now.peers.end(), [id](const auto& each) { return each.id == id; });
    return peer == now.peers.end() || (connected(id) && !links_.catches_up(id) && (peer->heard || now.quiet));
  };
  return after.config.voters.vote(is_reached) == vote_result::won;
}

template <environment Env>
change_error basic_node_base<Env>::check_change(const change& request) const {
  if (const change_error why = detail::check_single_change(core().members(), request); why != change_error::none)
    return why;
  if (request.type != change_type::remove) return change_error::none;
  change_list list;
  list.changes.push_back(request);
  if (const change_result after = raft::apply(core().members(), list); !after) return after.error;
  return keeps_majority(list) ? change_error::none : change_error::no_majority_left;
}

template <environment Env>
awaitable<change_outcome> basic_node_base<Env>::apply_change(change request, duration limit) {
  const gate::holder inside(node_.driver().callers());
  const time_point until = node_.deadline_after(limit);
  change_outcome done;
  if (node_.leads() && !request.address.empty()) {
    auto examining = links_.examine(request, std::min<duration>(limit / 2, node_.options().connect_timeout));
    done.text = co_await std::move(examining);
  }
  limit = until - node_.env().now();
  if (!done.text.empty()) {
    done.error = generic_error(std::errc::invalid_argument);
  } else if (!request.address.empty() && core().members().is_member(request.node)) {
    done.error = co_await change_address(request.node, request.address, limit, done.why);
  } else if (request.type == change_type::add_learner) {
    done.error = co_await add(request.node, request.address, limit, done.why);
  } else if (request.type == change_type::add_voter) {
    done.error = co_await promote(request.node, limit, done.why);
  } else if (request.type == change_type::remove) {
    done.error = co_await remove(request.node, limit, done.why);
  } else {
    done.error = generic_error(std::errc::invalid_argument);
    done.text = "a witness is added by change_members()";
  }
  if (done.error == errc::change_pending) done.text = done.error.message();
  if (done.why != change_error::none) {
    done.error = generic_error(std::errc::invalid_argument);
    done.text = describe(done.why);
  }
  if (done.why == change_error::not_caught_up && !connected(request.node) && !links_.refusal_of(request.node).empty()) {
    done.text = lockstep::detail::wire_text::learner_refused(request.node) + ": " + links_.refusal_of(request.node);
  }
  co_return done;
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::change_one(change wanted, duration limit, change_error& why) {
  auto input = [this, &why, one = std::move(wanted)](error_code& refused) -> const effects& {
    why = node_.leads() ? check_change(one) : change_error::none;
    if (why != change_error::none) return detail::no_effects();
    change_list list;
    list.changes.push_back(one);
    return node_.core_for_step().change_members(list, refused, why);
  };
  return reconfigure(std::move(input), limit, why);
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::add(node_id id, std::string address, duration limit, change_error& reason) {
  return change_one({change_type::add_learner, id, std::move(address)}, limit, reason);
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::remove(node_id id, duration limit, change_error& reason) {
  return change_one({change_type::remove, id, ""}, limit, reason);
}

template <environment Env>
awaitable<error_code> basic_node_base<Env>::promote(node_id id, duration limit, change_error& reason) {
  const gate::holder inside(node_.driver().callers());
  const time_point until = node_.deadline_after(limit);
  const index_t wanted = core().commit();
  while (!node_.stopped() && is_lagging(id, wanted)) {
    if (node_.env().now() >= until) {
      reason = change_error::not_caught_up;
      co_return error_code();
    }
    (void)co_await node_.wait_for_change(until);
  }
  auto promoting = change_one({change_type::add_voter, id, ""}, until - node_.env().now(), reason);
  co_return co_await std::move(promoting);
}

// Only the leader knows a learner's progress. Other nodes return false.
template <environment Env>
bool basic_node_base<Env>::is_lagging(node_id learner, index_t wanted) const {
  const progress* const known = core().progress_of(learner);
  if (!known || core().members().voters.contains(learner)) return false;
  return known->match() < wanted || !connected(learner) || links_.catches_up(learner);
}

// recover_group() founds a group with one voter. The others get their votes together, once a majority is filled.
template <environment Env>
awaitable<void> basic_node_base<Env>::promote_founders() {
  const id_set listed = core().members().learners;
  while (!node_.stopped()) {
    change_list all;
    all.how = transition::joint_auto_leave;
    for (const node_id id : listed) {
      if (core().members().learners.contains(id)) all.changes.push_back({change_type::add_voter, id, ""});
    }
    if (all.changes.empty() && node_.members_are_committed()) {
      co_await node_.markers().clear(detail::marker::promoting);
      co_return;
    }
    if (!all.changes.empty() && node_.leads() && !needs_unfilled_voters(all)) {
      change_error why{};
      auto promoting = change_members(all, node_.options().core.election_timeout, why);
      (void)co_await std::move(promoting);
    }
    (void)co_await node_.wait_for_change();
  }
}

// --- addresses

template <environment Env>
awaitable<error_code> basic_node_base<Env>::change_address(node_id id, std::string address, duration limit,
                                                           change_error& reason) {
  auto input = [this, &reason, id, where = std::move(address)](error_code& refused) -> const effects& {
    reason = node_.leads() && !core().members().is_member(id) ? change_error::not_a_member : change_error::none;
    if (reason != change_error::none) return detail::no_effects();
    change_list list;
    list.changes.push_back(moved_to(core().members(), id, where));
    return node_.core_for_step().change_members(list, refused, reason);
  };
  return reconfigure(std::move(input), limit, reason);
}

// Returns the addresses from move_members() that the configuration does not have yet.
template <environment Env>
change_list basic_node_base<Env>::unpublished_moves() const {
  const configuration& members = core().members();
  change_list list;
  for (const auto& [id, where] : node_.storage().moves()) {
    const auto known = members.addresses.find(id);
    const bool is_published = known != members.addresses.end() && known->second == where;
    if (!is_published && members.is_member(id)) list.changes.push_back(moved_to(members, id, where));
  }
  return list;
}

// The leader proposes those addresses. Every node deletes its file of moves once they are committed.
template <environment Env>
awaitable<void> basic_node_base<Env>::publish_moves() {
  while (!node_.stopped() && !node_.storage().moves().empty()) {
    const change_list moves = unpublished_moves();
    if (moves.changes.empty() && node_.members_are_committed() && core().commit() != 0) {
      co_await node_.storage().forget_moves();
    } else if (!moves.changes.empty() && node_.leads()) {
      change_error why{};
      auto publishing = change_members(moves, node_.options().core.election_timeout, why);
      (void)co_await std::move(publishing);
      (void)co_await node_.wait_for_change(node_.deadline_after(node_.options().core.heartbeat_interval));
    } else {
      (void)co_await node_.wait_for_change();
    }
  }
}

// The members for which node_options::members has another address than the configuration, and that address.
template <environment Env>
std::map<node_id, std::string> basic_node_base<Env>::listed_elsewhere() const {
  const std::map<node_id, std::string>& known = core().members().addresses;
  std::map<node_id, std::string> listed = node_.options().members;
  std::erase_if(listed, [&known](const auto& each) {
    const std::optional<address> where = address::parse(each.second);
    const auto found = known.find(each.first);
    return !where || where->is_wildcard() || found == known.end() || found->second == each.second;
  });
  return listed;
}

// The list may be older than the configuration. So the leader takes an address from it only if the member answers
// there, and not at the group's address.
template <environment Env>
awaitable<void> basic_node_base<Env>::follow_listed_moves() {
  for (typename Env::timer pause(node_.env());;) {
    pause.expires_after(3 * node_.options().core.election_timeout);
    if (const error_code cancelled = co_await pause.wait()) co_return;
    const std::map<node_id, std::string> listed = listed_elsewhere();
    if (node_.stopped() || listed.empty()) co_return;
    const index_t examined = core().members_index();
    const configuration members = core().members();
    change_list moves;
    for (const auto& each : listed) {
      if (!node_.leads() || node_.stopped()) break;
      bool has_moved = co_await links_.answers_at(each.first, each.second);
      if (has_moved) has_moved = !co_await links_.answers_at(each.first, members.addresses.at(each.first));
      if (has_moved) moves.changes.push_back(moved_to(members, each.first, each.second));
    }
    if (moves.changes.empty() || core().members_index() != examined) continue;
    change_error why{};
    auto publishing = change_members(moves, node_.options().core.election_timeout, why);
    (void)co_await std::move(publishing);
  }
}

}  // namespace lockstep::raft
