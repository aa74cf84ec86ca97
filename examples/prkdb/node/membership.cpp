#include "prkdb/node/membership.hpp"

#include "prkdb/core/keys.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {
namespace {

std::string name_key(node_id number) { return "member " + std::to_string(number); }

}  // namespace

// --- names and addresses

const replica_node* membership::configured(node_id number) const {
  for (const replica_node& each : node_.config.members) {
    if (member_number(each.id) == number) return &each;
  }
  return nullptr;
}

std::optional<membership::stored_name> membership::stored(node_id number) {
  const std::string_view bytes = node_.data.find(internal_collection, name_key(number)).value;
  return bytes.empty() ? std::nullopt : read_value<stored_name>(as_bytes(bytes));
}

awaitable<void> membership::store(node_id number, const stored_name& entry) {
  try {
    co_await node_.write_internal(name_key(number), to_bytes(entry));
  } catch (const error& why) {
    if (why.kind() != fault::outcome_unknown) throw;
    throw error(fault::unavailable, no_leader);  // a name alone changes no member
  }
}

std::string membership::name_of(node_id number) {
  if (const std::optional<stored_name> found = stored(number)) return found->name;
  if (number == raft_.core().id()) return node_.config.self_node.id;
  const replica_node* const founder = configured(number);
  return founder != nullptr ? founder->id : std::to_string(number);
}

std::string membership::address_of(node_id number) const {
  const auto found = group().addresses.find(number);
  return found == group().addresses.end() ? "" : found->second;
}

// A founder may have moved: it then connects to the others, and only their configuration has its address.
std::string membership::address_for_clients(node_id number) {
  const replica_node* const founder = configured(number);
  const std::optional<stored_name> found = stored(number);
  return founder != nullptr && !(found && found->was_added) ? founder->address : address_of(number);
}

bool membership::is_called(node_id number, const std::string& name) {
  const std::string own = name_of(number);
  return name == own || name == std::to_string(number) || own == std::to_string(number);
}

// --- this node's view

member_role membership::own_role() const {
  const auto& core = raft_.core();
  if (raft_.is_removed()) return member_role::removed;
  if (group().voters.contains(core.id())) return member_role::voter;
  return group().is_member(core.id()) ? member_role::learner : member_role::joining;
}

member_list membership::known() {
  member_list made;
  for (const auto& [number, where] : group().addresses) {
    const bool leads = number == raft_.core().leader();
    made.members.push_back({name_of(number), where, group().voters.contains(number), leads});
  }
  return made;
}

awaitable<member_list> membership::list(const members_request& asked) {
  node_.require_membership();
  if (asked.latest) {
    const std::error_code late = co_await raft_.read_barrier(node_.config.timing.election_timeout);
    if (late) throw error(fault::unavailable, no_leader);
  }
  co_return known();
}

// --- lockstep-ctl

void membership::serve_operators(rpc_service& on) {
  raft::operator_options with;
  with.objection = [this](const replicated::operator_request& asked) { return objection_to(asked); };
  with.not_ready = [this] { return node_.status().health.error.value_or(""); };
  raft::serve_operators(node_.in, on, raft_, std::move(with));
}

std::string membership::objection_to(const replicated::operator_request& asked) {
  const bool only_looks = asked.method == raft::find_leader_method || asked.method == raft::member_view_method ||
                          asked.method == raft::log_writes_method;
  try {
    node_.config.access.require(only_looks ? right::read : right::replicate, asked.token);
  } catch (const error& why) {
    return why.what();
  }
  if (asked.method == raft::transfer_method || asked.method == raft::change_method)
    hands_over_until_ = node_.in.now() + 2 * node_.config.timing.election_timeout;
  return {};
}

// --- the leader's changes

awaitable<void> membership::change(const member_change& wanted) {
  wanted.check();
  node_.require_leader();
  co_await node_.role->barrier();  // for the latest names
  node_.require_leader();
  if (raft_.core().members_index() > raft_.core().commit())
    throw error(fault::unavailable, "another change of the members is not committed yet");
  if (wanted.what == member_change::kind::add) {
    const std::string where = addresses_in("address", wanted.address).front().to_string();
    co_await add(wanted.name, where);
  } else if (wanted.what == member_change::kind::promote) {
    co_await promote(wanted.name, wanted.wait);
  } else {
    co_await remove(wanted.name);
  }
}

awaitable<void> membership::add(const std::string& name, const std::string& address) {
  const node_id number = member_number(name);
  if (address_of(number) == address && is_called(number, name)) co_return;
  require_free(name, address);
  for (const replica_node& each : node_.config.members) {
    const node_id founder = member_number(each.id);
    if (!group().is_member(founder) || stored(founder)) continue;
    const stored_name entry{each.id, false};
    co_await store(founder, entry);
  }
  const stored_name entry{name, true};
  co_await store(number, entry);
  require_free(name, address);  // another request may have come between
  const replicated::change adding{replicated::change_type::add_learner, number, address};
  co_await commit(adding, name, node_.config.timing.request_timeout);
  node_.inform(fmt::format("added {} at {} as a learner", name, address));
}

awaitable<void> membership::promote(const std::string& name, duration wait) {
  require_member(name);
  const replicated::change promoting{replicated::change_type::add_voter, member_number(name), ""};
  co_await commit(promoting, name, wait);
  node_.inform(fmt::format("promoted {} to a voter", name));
}

awaitable<void> membership::remove(const std::string& name) {
  require_member(name);
  const replicated::change removing{replicated::change_type::remove, member_number(name), ""};
  refuse_for(raft_.check_change(removing), name);
  if (removing.node == raft_.core().id()) {  // as a follower it still learns the outcome of its pending writes
    (void)co_await comes_to_apply(raft_.log().last());
    hands_over_until_ = time_point::max();
    (void)co_await raft_.hand_over(node_.config.timing.request_timeout);
    if (node_.role->leads()) hands_over_until_ = time_point();
    throw error(fault::unavailable, name + " leads, and must pass on the lead before it is removed");
  }
  co_await commit(removing, name, node_.config.timing.request_timeout);
  node_.inform("removed " + name);
}

void membership::require_member(const std::string& name) {
  const node_id number = member_number(name);
  if (!group().is_member(number)) throw error(fault::refused, name + " is not a member");
  if (!is_called(number, name))
    throw error(fault::refused, fmt::format("{} is not a member; {} has that number", name, name_of(number)));
}

void membership::require_free(const std::string& name, const std::string& address) {
  for (const auto& [number, where] : group().addresses) {
    if (number != member_number(name) && where != address) continue;
    throw error(fault::refused, fmt::format("the member {} at {} has that {}; remove it first, or choose another",
                                            name_of(number), where, where == address ? "address" : "number"));
  }
}

/// Waits for a record of this leader for as long as it makes progress.
awaitable<bool> membership::comes_to_apply(position at) {
  const auto is_in_its_term = [&] { return node_.role->leads() && raft_.core().term() == at.epoch; };
  std::error_code late = errc::timed_out;
  while (late == errc::timed_out && is_in_its_term() && node_.makes_progress())
    late = co_await raft_.applied(at.index, node_.config.timing.election_timeout);
  co_return !late && is_in_its_term();
}

awaitable<void> membership::commit(const replicated::change& one, const std::string& name, duration limit) {
  auto changing = raft_.apply_change(one, limit);
  const raft::change_outcome done = co_await std::move(changing);
  refuse_for(done.why, name);
  if (done.is_refused()) throw error(fault::refused, name + ": " + done.text);
  if (done.error == errc::not_leader) throw not_leader(node_.config.self_node.id, node_.role->leader_address());
  const bool is_logged = group().is_member(one.node) == (one.type != replicated::change_type::remove) &&
                         group().voters.contains(one.node) == (one.type == replicated::change_type::add_voter);
  if (done.error == errc::timed_out && is_logged) {
    const position at{raft_.core().term(), raft_.core().members_index(), 0};
    const bool is_committed = co_await comes_to_apply(at);
    if (is_committed) co_return;
  }
  if (done.error == errc::timed_out || done.error == errc::closed)
    throw error(fault::outcome_unknown, "no quorum has acknowledged the change; outcome unknown");
  if (done.error) throw error(fault::unavailable, "the leader is busy with another change, or its disk is full");
}

void membership::refuse_for(replicated::change_error why, const std::string& name) const {
  if (why == replicated::change_error::no_voters_left) throw error(fault::refused, name + " is the last voter");
  if (why == replicated::change_error::no_majority_left) {
    throw error(
        fault::refused,
        "without " + name + ", the reachable voters would be no quorum; start or remove the unreachable voters first");
  }
  if (why != replicated::change_error::not_caught_up) return;
  std::string trouble;
  const raft::node_status now = raft_.status();
  for (const raft::member_status& each : now.members) {
    if (each.id != member_number(name)) continue;
    trouble = each.connected ? fmt::format("it is behind by {} changes", each.lag)
                             : "it is not connected" + (each.trouble.empty() ? "" : ": " + each.trouble);
  }
  throw error(fault::refused, name + " has not caught up, and stays a learner; " + trouble);
}

}  // namespace lockstep::prkdb
