#include "lockstep_ctl/commands.hpp"

#include <lockstep/raft/recover.hpp>

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::ctl {

using namespace std::chrono_literals;
using examples::escape;
using examples::exit_code;
using examples::exit_error;
using json = nlohmann::ordered_json;

namespace {

/// For one question to one member, so that a frozen one leaves time for the others.
constexpr duration member_limit = 2s;

[[noreturn]] void refuse(const std::string& why) {
  throw exit_error(exit_code::negative, escape(why) + "; nothing was changed");
}

void require_member(const raft::group_view& group, node_id id) {
  if (!group.members.contains(id)) refuse(fmt::format("node {} is not a member", id));
}

void require_ok(const raft::group_answer& answer) {
  if (answer.ok()) return;
  if (answer.error == std::errc::invalid_argument) refuse(answer.message());
  const exit_code code = answer.outcome_unknown             ? exit_code::outcome_unknown
                         : answer.error == errc::not_leader ? exit_code::unreachable
                                                            : exit_code::failure;
  throw exit_error(code, escape(answer.message()));
}

void print_json(const json& of) { examples::write_out(examples::json_text(of, 2) + "\n"); }

}  // namespace

// --- asking

duration commands::left() const { return std::max<duration>(deadline_ - env_.now(), 1ms); }

raft::client_options commands::client_options() const {
  raft::client_options made;
  made.members = given_.endpoints;
  made.cluster = given_.cluster;
  return made;
}

awaitable<commands::reply> commands::call(address at, std::uint32_t method, duration limit) {
  rpc_client_options options({at}, raft::client_purpose, given_.cluster);
  options.connect_timeout = std::min(limit, member_limit);
  options.waits_for_server = false;
  rpc_client member(env_, std::move(options));
  reply made;
  made.status = co_await member.call(method, bytes_view(), made.result, limit);
  if (made.status.code() == errc::unknown_method) {
    made.trouble = at.to_string() + " is of an older version, or no raft::member";
  } else if (!made.status.ok()) {
    const bool was_asked = member.is_connected() || made.status.outcome_unknown();
    made.trouble = was_asked ? at.to_string() + ": " + made.status.message() : member.why_down();
  }
  co_await member.close();
  co_return made;
}

// Prefers the view of a member that knows a leader.
awaitable<raft::group_view> commands::find_group() {
  if (given_.endpoints.empty()) throw examples::usage_error("--endpoints is required");
  raft::group_view best;
  std::string troubles;
  for (const address& each : given_.endpoints) {
    const reply got = co_await call(each, raft::find_leader_method, std::min(left(), member_limit));
    std::optional<raft::group_view> seen = read_value<raft::group_view>(got.result.view());
    if (got.status.ok() && seen && !seen->members.empty()) best = std::move(*seen);
    if (best.leader != 0) break;
    troubles += (troubles.empty() ? "" : "; ") + (got.status.ok() ? each.to_string() + " has no group" : got.trouble);
  }
  if (best.members.empty()) throw exit_error(exit_code::unreachable, escape(troubles));
  co_return best;
}

// Without an answer the id is 0, and not_ready has the reason.
awaitable<raft::member_view> commands::look_at(address at) {
  const reply got = co_await call(at, raft::member_view_method, member_limit);
  raft::member_view seen;
  seen.not_ready = got.status.ok() ? at.to_string() + ": malformed answer" : got.trouble;
  co_return got.status.ok() ? read_value<raft::member_view>(got.result.view()).value_or(seen) : seen;
}

void commands::print_done(const std::string& text) const {
  if (given_.output == examples::output_format::json) return print_json({{"text", text}});
  examples::write_out(escape(text) + "\n");
}

// --- looking

awaitable<void> commands::status() {
  const raft::group_view group = co_await find_group();
  constexpr const char* line = "{:<5} {:<22} {:<9} {:>6} {:>10}  {}\n";
  std::string table = fmt::format(line, "node", "address", "role", "term", "applied", "state");
  json rows = json::array();
  bool are_ready = true;
  for (const auto& each : group.members) {
    const address at = address::parse(each.second).value_or(address());
    raft::member_view seen = co_await look_at(at);
    if (seen.id != 0 && seen.id != each.first) seen.not_ready = fmt::format("node {} is at this address", seen.id);
    const char* const role = seen.id != each.first ? "unknown"
                             : seen.leads          ? "leader"
                             : seen.votes          ? "voter"
                                                   : "learner";
    const bool is_ready = seen.not_ready.empty();
    are_ready = are_ready && is_ready;
    table += fmt::format(line, each.first, escape(each.second), role, seen.term, seen.applied,
                         is_ready ? "ready" : escape(seen.not_ready));
    json& row = rows.emplace_back();
    row["id"] = each.first;
    row["address"] = each.second;
    row["role"] = role;
    row["term"] = seen.term;
    row["applied"] = seen.applied;
    row["not_ready"] = is_ready ? json() : json(seen.not_ready);
  }
  if (given_.output == examples::output_format::json) {
    print_json(rows);
  } else {
    examples::write_out(table);
  }
  if (!are_ready) throw exit_error(exit_code::negative, "");
}

awaitable<void> commands::members() {
  const raft::group_view group = co_await find_group();
  json rows = json::array();
  std::string lines;
  for (const auto& [id, at] : group.members) {
    json& row = rows.emplace_back();
    row["id"] = id;
    row["address"] = at;
    row["leader"] = id == group.leader;
    lines += fmt::format("{} {}{}\n", id, escape(at), id == group.leader ? " leader" : "");
  }
  if (given_.output == examples::output_format::json) co_return print_json(rows);
  examples::write_out(lines);
}

awaitable<void> commands::verify() {
  const raft::group_view group = co_await find_group();
  if (!group.members.contains(group.leader)) throw exit_error(exit_code::unreachable, "no leader");
  const address leader = address::parse(group.members.at(group.leader)).value_or(address());
  const reply got = co_await call(leader, raft::check_state_method, left());
  if (!got.status.ok()) {
    const bool differs =
        got.status.code() == errc::remote_failure && got.status.remote_code() == raft::refused_diverged;
    throw exit_error(differs ? exit_code::negative : exit_code::unreachable, escape(got.trouble));
  }
  const index_t equal_at = field_reader(got.result.view()).at().index;
  print_done(fmt::format("all members have the same state after record {}", equal_at));
}

// --- changing members

awaitable<void> commands::change(raft::change_type type, node_id node, std::string at) {
  raft::change one;
  one.type = type;
  one.node = node;
  one.address = std::move(at);
  raft::client client(env_, client_options());
  raft::group_answer answer;
  do {  // the leader waits only briefly for a learner
    answer = co_await client.change(one, left());
  } while (answer.text == describe(raft::change_error::not_caught_up) && env_.now() < deadline_);
  co_await client.close();
  require_ok(answer);
}

awaitable<void> commands::check_newcomer() {
  const raft::member_view newcomer = co_await look_at(given_.at);
  if (newcomer.id == 0) refuse("start the new node first: " + newcomer.not_ready);
}

awaitable<void> commands::add() {
  const raft::group_view group = co_await find_group();
  co_await check_newcomer();
  const std::string at = given_.at.to_string();
  co_await change(raft::change_type::add_learner, given_.node, at);
  const bool is_new = !group.members.contains(given_.node);
  print_done(fmt::format("node {} is {}at {}", given_.node, is_new ? "a learner " : "", at));
}

awaitable<void> commands::promote() {
  const raft::group_view group = co_await find_group();
  require_member(group, given_.node);
  co_await change(raft::change_type::add_voter, given_.node, std::string());
  print_done(fmt::format("node {} votes", given_.node));
}

awaitable<void> commands::remove() {
  const raft::group_view group = co_await find_group();
  require_member(group, given_.node);
  co_await change(raft::change_type::remove, given_.node, std::string());
  print_done(fmt::format("node {} is removed", given_.node));
}

// The new node votes before the old one goes, so the group never has fewer spares than now.
awaitable<void> commands::replace() {
  if (given_.node == given_.old_node) throw examples::usage_error("the new node needs an id of its own");
  const raft::group_view group = co_await find_group();
  require_member(group, given_.old_node);
  co_await check_newcomer();
  const std::string at = given_.at.to_string();
  co_await change(raft::change_type::add_learner, given_.node, at);
  try {
    co_await change(raft::change_type::add_voter, given_.node, std::string());
    co_await change(raft::change_type::remove, given_.old_node, std::string());
  } catch (const exit_error& error) {
    throw exit_error(exit_code::outcome_unknown,
                     fmt::format("node {} is added; repeat this command to finish. The next step said: {}", given_.node,
                                 error.what()));
  }
  print_done(fmt::format("node {} votes, and node {} is removed", given_.node, given_.old_node));
}

awaitable<void> commands::transfer() {
  raft::group_view group = co_await find_group();
  require_member(group, given_.node);
  raft::client client(env_, client_options());
  const raft::group_answer begun = co_await client.transfer(given_.node, left());
  co_await client.close();
  require_ok(begun);
  real::env::timer pause(env_);
  for (const time_point until = std::min(deadline_, env_.now() + 5s); group.leader != given_.node;) {
    if (env_.now() >= until)
      throw exit_error(exit_code::negative, fmt::format("node {} did not take over", given_.node));
    pause.expires_after(20ms);
    (void)co_await pause.wait();
    group = co_await find_group();
  }
  print_done(fmt::format("node {} leads term {}", given_.node, group.term));
}

// --- backups

awaitable<void> commands::back_up() {
  const raft::group_view group = co_await find_group();
  raft::client_options options = client_options();
  options.members = raft::detail::known_members(given_.endpoints, group);
  raft::client client(env_, std::move(options));
  const raft::snapshot_info stored = co_await client.back_up(given_.backup, left());
  co_await client.close();
  print_done(fmt::format("{} has the complete state after record {}", given_.backup, stored.id.at.index));
}

awaitable<void> commands::restore() {
  raft::recovery_options options;
  options.cluster = given_.cluster;
  options.id = given_.node;
  options.directory = given_.data_dir;
  options.members[given_.node] = given_.at.to_string();
  const raft::recovered made = co_await raft::restore_group(env_, given_.backup, options);
  print_done(
      fmt::format("node {} is the only member of a new group, with the state after record {}", given_.node, made.last));
}

}  // namespace lockstep::ctl
