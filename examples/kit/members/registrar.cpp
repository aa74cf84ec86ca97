#include "kit/members/registrar.hpp"

#include "kit/peers.hpp"

#include <lockstep/base/values.hpp>

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::members {

using namespace std::chrono_literals;

namespace {

replicated::change change_of(const request& asked) {
  replicated::change one;
  one.type = asked.what == verb::add       ? replicated::change_type::add_learner
             : asked.what == verb::promote ? replicated::change_type::add_voter
                                           : replicated::change_type::remove;
  one.node = asked.node;
  if (asked.what == verb::add) one.address = asked.address;
  return one;
}

}  // namespace

registrar::registrar(real::env& env, any_node& node, service_name name, std::shared_ptr<spdlog::logger> log)
    : env_(env), node_(node), name_(std::move(name)), log_(std::move(log)) {}

// --- requests

void registrar::serve_on(rpc_service& service, replicated::operator_rule operators) {
  operators_ = std::move(operators);
  service.on(members_method, [this](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
    std::optional<request> asked = read_value<request>(in.arguments);
    if (!asked || asked->what > verb::note_removal) throw rpc_error(1, "malformed request");
    asked->limit = std::clamp<duration>(asked->limit, 1ms, 24h);
    const answer done = co_await carry_out(*asked, *in.peer);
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

awaitable<answer> registrar::carry_out(request asked, const peer_info& caller) {
  if (asked.what != verb::list) {
    std::string objection = operators_.check(caller, change_of(asked));
    if (!objection.empty()) co_return answer_with(verdict::refused, std::move(objection));
  }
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
  // The leader trusts a member to have checked the client, which a node without names has not done.
  const channel_options own = node_.hello();
  const channel_options* const as_member = operators_.names.empty() ? nullptr : &own;
  answer told = co_await ask(env_, name_, where, asked, as_member);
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
  const replicated::change one = change_of(asked);
  if (asked.what == verb::add && (asked.node == 0 || !address::parse(asked.address))) {
    co_return answer_with(verdict::refused, "expected an id of 1 or greater, and HOST:PORT");
  }
  std::string objection = raft::objection_to(config(), one);
  if (objection.empty() && asked.what == verb::add) objection = co_await examine(one);
  if (objection.empty() && asked.what == verb::promote && why_not_promote && !config().voters.contains(asked.node)) {
    objection = co_await why_not_promote(asked.node, deadline - asked.limit / 10);  // the rest is for the commit
  }
  if (!objection.empty()) co_return answer_with(verdict::refused, objection);

  auto changing = node_.apply_change(one, std::max<duration>(deadline - env_.now(), 1ms));
  const raft::change_outcome done = co_await std::move(changing);
  if (done.is_refused()) co_return answer_with(verdict::refused, done.text);
  if (done.error == errc::not_leader) co_return answer_with(verdict::no_leader, "no leader");
  if (done.error == errc::overloaded) {
    co_return answer_with(verdict::no_leader, "an earlier change is not committed yet, or the leader's disk is full");
  }
  co_return done.error ? answer_with(verdict::outcome_unknown, done.error.message()) : answer_with(verdict::ok);
}

/// The library cannot look at a chat node, whose members connect through a mesh.
awaitable<std::string> registrar::examine(const replicated::change& wanted) {
  request listing;
  listing.is_direct = true;
  const answer there = co_await ask(env_, name_, wanted.address, listing);
  if (there.is == verdict::unsupported && !config().is_member(wanted.node)) {
    co_return fmt::format("the node at {} was not started with --join; nothing was changed", wanted.address);
  }
  co_return raft::objection_to_newcomer(wanted, there.seen.node, static_cast<replicated::group_id>(there.seen.group),
                                        node_.status().group);
}

// --- this node's membership

bool registrar::is_removed() const { return removed_at_ > node_.core().members_index() || node_.is_removed(); }

std::string registrar::why_outside() const {
  if (is_removed()) return "this node was removed from its group; add it again, or stop it";
  if (config().voters.incoming.empty()) return "this node belongs to no group yet";
  return config().is_member(id()) ? "" : "this node catches up with its group";
}

awaitable<void> registrar::run() {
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
  // The first record holds the founders.
  if (has_new_members && node_.core().members_index() > 1) log_->info("{}", examples::members_text(config()));
  if (removed && !was_removed_) log_->warn("{}", why_outside());
  reported_ = config();
  was_removed_ = removed;
  on_change();
}

}  // namespace lockstep::members
