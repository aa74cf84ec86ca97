#include "members/registrar.hpp"

#include <lockstep/base/values.hpp>

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::members {

using namespace std::chrono_literals;

registrar::registrar(real::env& env, any_node& node, service_name name, std::shared_ptr<spdlog::logger> log)
    : env_(env), node_(node), name_(std::move(name)), log_(std::move(log)) {}

// --- requests

void registrar::serve_on(rpc_service& service) {
  service.on(members_method, [this](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
    std::optional<request> asked = read_value<request>(in.arguments);
    if (!asked || asked->what > verb::note_removal) throw rpc_error(1, "malformed request");
    asked->limit = std::clamp<duration>(asked->limit, 1ms, 24h);
    const answer done = co_await carry_out(*asked);
    write_value(out.body(), done);
  });
}

answer registrar::answer_with(verdict is, std::string text) const {
  const auto& core = node_.core();
  answer made;
  made.is = is;
  made.text = std::move(text);
  made.seen.node = id();
  made.seen.group = node_.status().group;
  made.seen.leader = core.leader();
  made.seen.term = core.term();
  made.seen.index = core.members_index();
  made.seen.is_committed = core.members_index() <= core.commit();
  made.seen.is_member = why_outside().empty();
  for (const auto& [each, where] : config().addresses) {
    made.seen.all.push_back({each, where, config().voters.contains(each), each == id() || node_.connected(each)});
  }
  return made;
}

awaitable<answer> registrar::carry_out(request asked) {
  if (asked.what == verb::note_removal) {
    if (asked.node == id()) removed_at_ = std::max(removed_at_, asked.index);
    report_changes();
    co_return answer_with(verdict::ok);
  }
  if (node_.core().leader() != id()) co_return co_await forward(std::move(asked));
  if (asked.what == verb::list) co_return answer_with(verdict::ok);
  co_return co_await change(std::move(asked));
}

awaitable<answer> registrar::forward(request asked) {
  if (std::string why = why_outside(); !why.empty()) co_return answer_with(verdict::no_leader, std::move(why));
  const node_id leader = node_.core().leader();
  const auto known = config().addresses.find(leader);
  if (asked.is_direct || known == config().addresses.end()) co_return answer_with(verdict::no_leader, "no leader");
  asked.is_direct = true;
  const std::string where = known->second;
  answer told = co_await ask(env_, name_, where, asked);
  if (told.is == verdict::unsupported) {
    co_return answer_with(verdict::no_leader, fmt::format("node {} leads, and is of an older version", leader));
  }
  if (told.is == verdict::unreachable) {
    co_return answer_with(verdict::no_leader,
                          fmt::format("node {} leads, and this node cannot reach it: {}", leader, told.text));
  }
  co_return told;
}

awaitable<answer> registrar::change(request asked) {
  const time_point deadline = env_.now() + asked.limit;
  std::string objection;
  if (asked.what == verb::add) {
    objection = co_await why_not_add(asked);
  } else if (!config().is_member(asked.node)) {
    objection = fmt::format("node {} is not a member", asked.node);
  } else if (asked.what == verb::promote && why_not_promote && !config().voters.contains(asked.node)) {
    objection = co_await why_not_promote(asked.node, deadline - asked.limit / 10);  // the rest is for the commit
  }
  if (!objection.empty()) co_return answer_with(verdict::refused, objection);

  const duration left = std::max<duration>(deadline - env_.now(), 1ms);
  const auto known = config().addresses.find(asked.node);
  const std::string old_address = known == config().addresses.end() ? std::string() : known->second;
  raft::change_error why{};
  std::error_code failed;
  if (asked.what == verb::promote) {
    failed = co_await node_.promote(asked.node, left, why);
  } else if (asked.what == verb::remove) {
    failed = co_await node_.remove(asked.node, left, why);
  } else if (config().is_member(asked.node)) {
    failed = co_await node_.change_address(asked.node, asked.address, left, why);
  } else {
    failed = co_await node_.add(asked.node, asked.address, left, why);
  }
  if (why != raft::change_error::none) co_return answer_with(verdict::refused, std::string(raft::describe(why)));
  if (failed == errc::not_leader) co_return answer_with(verdict::no_leader, "no leader");
  if (failed == errc::overloaded) {
    co_return answer_with(verdict::no_leader, "an earlier change is not committed yet, or the leader's disk is full");
  }
  if (failed) co_return answer_with(verdict::outcome_unknown, failed.message());
  answer done = answer_with(verdict::ok);
  if (asked.what == verb::remove && asked.node != id()) {
    // Until it notices the leader's silence, a removed node would still forward its users' writes.
    asked.what = verb::note_removal;
    asked.index = done.seen.index;
    asked.limit = 1ms;
    if (node_.connected(asked.node)) (void)co_await ask(env_, name_, old_address, asked);
  }
  co_return done;
}

/// A node that is not running yet may be added.
awaitable<std::string> registrar::why_not_add(const request& asked) {
  if (asked.node == 0 || !address::parse(asked.address)) co_return "expected an id of 1 or greater, and HOST:PORT";
  for (const auto& [each, where] : config().addresses) {
    if (where != asked.address) continue;
    if (each == asked.node) co_return fmt::format("node {} is a member already, at {}", each, where);
    co_return fmt::format("node {} has the address {}", each, where);
  }
  request listing;
  listing.is_direct = true;
  const answer there = co_await ask(env_, name_, asked.address, listing);
  if (there.is == verdict::unsupported && !config().is_member(asked.node)) {
    co_return fmt::format("the node at {} was not started with --join; nothing was changed", asked.address);
  }
  if (there.seen.node != 0 && there.seen.node != asked.node) {
    co_return fmt::format("the node at {} is node {}, not {}; nothing was changed", asked.address, there.seen.node,
                          asked.node);
  }
  const raft::group_id ours = node_.status().group;
  if (ours == 0 || there.seen.group == 0 || there.seen.group == ours) co_return std::string();
  co_return fmt::format(
      "the node at {} has data of another group ({}, and this one is {}); nothing was changed. A new member is started "
      "with --join and an empty directory",
      asked.address, raft::name_of(static_cast<raft::group_id>(there.seen.group)), raft::name_of(ours));
}

// --- this node's membership

bool registrar::is_removed() const {
  return removed_at_ > node_.core().members_index() || (node_.core().leader() == 0 && node_.status().removed);
}

std::string registrar::why_outside() const {
  if (is_removed()) return "this node was removed from its group; add it again, or stop it";
  if (config().voters.incoming.empty()) return "this node belongs to no group yet";
  return config().is_member(id()) ? "" : "this node catches up with its group";
}

awaitable<void> registrar::run() {
  task_group running(env_.get_executor());
  running.spawn(follow_changes());
  running.spawn(look_for_removal());
  co_await running.join_passing_cancellation();
}

awaitable<void> registrar::follow_changes() {
  if (config().voters.incoming.empty()) log_->info("{}", why_outside());
  for (;;) {
    report_changes();
    if (const std::error_code closed = co_await node_.changed(time_point::max())) co_return;
  }
}

void registrar::report_changes() {
  const bool removed = is_removed();
  const bool has_new_members = reported_ != config();
  if (!has_new_members && removed == was_removed_) return;
  if (has_new_members && node_.core().members_index() > 1) {  // the first record holds the founders
    std::string text = "members: voters";
    for (const node_id each : config().voters.incoming) text += " " + std::to_string(each);
    if (!config().learners.empty()) text += ", learners";
    for (const node_id each : config().learners) text += " " + std::to_string(each);
    log_->info("{}", text);
  }
  if (removed && !was_removed_) log_->warn("{}", why_outside());
  reported_ = config();
  was_removed_ = removed;
  on_change();
}

bool registrar::is_forsaken_learner() const {
  if (!config().learners.contains(id()) || is_removed()) return false;
  return node_.status().leader_silent_for.value_or(duration::max()) > 2s;
}

/// A voter that missed its removal learns of it when it campaigns. A learner never campaigns, so it asks.
awaitable<void> registrar::look_for_removal() {
  for (std::size_t turn = 0;; ++turn) {
    if (is_forsaken_learner()) {
      const auto& all = config().addresses;
      const std::string where = std::next(all.begin(), static_cast<std::ptrdiff_t>(turn % all.size()))->second;
      const request listing;
      const answer told = co_await ask(env_, name_, where, listing);
      const roster& seen = told.seen;
      const bool is_certain = told.is == verdict::ok && seen.is_committed && seen.group == node_.status().group;
      const auto is_this_node = [this](const member& each) { return each.id == id(); };
      if (is_certain && std::none_of(seen.all.begin(), seen.all.end(), is_this_node)) removed_at_ = seen.index;
      report_changes();
    }
    for (const time_point until = env_.now() + 1s; env_.now() < until;) {
      if (const std::error_code closed = co_await node_.changed(until)) co_return;
    }
  }
}

}  // namespace lockstep::members
