#include "lockstep_ctl/route.hpp"

#include <lockstep/env/sleep.hpp>
#include <lockstep/rpc/server.hpp>

#include "kit/exit_codes.hpp"

#include <algorithm>

namespace lockstep::ctl {

namespace {

bool has_answered(const reply& got) {
  return got.status.ok() || got.status.code() == errc::unknown_method || got.status.code() == errc::remote_failure;
}

/// 0 unless the reply is a member_view that names a group.
raft::group_id group_in(const reply& got) {
  return read_value<raft::member_view>(got.result.view()).value_or(raft::member_view()).group;
}

}  // namespace

rpc_client_options route::connection_to(std::vector<address> nodes) const {
  rpc_client_options options(std::move(nodes), raft::client_purpose, given_.cluster);
  options.channel.expects_node_certificate = !given_.token.empty();
  options.channel.settings = operator_settings;
  options.channel.keepalive = member_limit;  // a server may close a silent connection during a long call
  options.connect_timeout = member_limit;
  return options;
}

byte_buffer route::wrapped(std::uint32_t method, bytes_view arguments) const {
  byte_buffer bytes;
  write_value(bytes, raft::operator_request{method, std::string(as_text(arguments)), given_.group, given_.token});
  return bytes;
}

awaitable<reply> route::inquire(address at, std::uint32_t method, duration connect_timeout) {
  return call(std::move(at), method, {}, duration(0), connect_timeout);
}

awaitable<reply> route::call(address at, std::uint32_t method, bytes_view arguments, duration limit,
                             duration connect_timeout) {
  rpc_client_options options = connection_to({at});
  options.connect_timeout = connect_timeout;
  options.waits_for_server = false;
  rpc_client& member = connections_.try_emplace(at.to_string(), env(), std::move(options)).first->second;
  const byte_buffer request = wrapped(method, arguments);
  if (wraps_) {
    method = raft::operator_method;
    arguments = request.view();
  }
  reply made;
  made.status = co_await member.call(method, arguments, made.result, limit);
  if (made.status.code() == errc::unknown_method) {
    made.trouble = at.to_string() + " is of an older version, or no " + (given_.group ? "host" : "member") + " of Raft";
  } else if (!made.status.ok()) {
    const bool was_asked = member.is_connected() || made.status.outcome_unknown();
    made.trouble = was_asked ? at.to_string() + ": " + made.status.message() : member.why_down();
  }
  if (!has_answered(made)) connections_.erase(at.to_string());
  co_return made;
}

awaitable<reply> route::call_member(address at, std::uint32_t method, bytes_view arguments, duration limit) {
  reply got =
      co_await inquire(at, raft::member_view_method, std::clamp<duration>(limit, member_limit / 4, member_limit));
  const bool is_foreign = is_other(group_in(got));
  if (is_foreign) got.trouble = at.to_string() + " belongs to another group of this name";
  if (is_foreign || !has_answered(got)) {
    got.status = rpc_status(errc::closed, 0, got.trouble);
    co_return got;
  }
  got = co_await call(at, method, arguments, limit, member_limit);
  co_return got;
}

// --- finding the group

awaitable<reply> route::ask_for_group(address at, duration limit) {
  reply got = co_await inquire(at, raft::find_leader_method, limit);
  if (wraps_ || got.status.code() != errc::unknown_method) co_return got;
  wraps_ = true;
  got = co_await inquire(at, raft::find_leader_method, limit);
  wraps_ = got.status.code() != errc::unknown_method;
  co_return got;
}

// Sets seen_, if any node has a group. Returns what is wrong with those that were asked in vain.
awaitable<std::string> route::look_for_group(std::vector<address> at, duration limit) {
  std::string troubles;
  for (const address& each : at) {
    const reply got = co_await ask_for_group(each, std::min(limit, member_limit));
    if (got.is_refused(raft::refused_request)) {
      throw examples::exit_error(examples::exit_code::negative, got.trouble);
    }
    std::optional<raft::group_view> seen = read_value<raft::group_view>(got.result.view());
    const bool has_group = got.status.ok() && seen && !seen->members.empty();
    if (has_group) {
      const reply view = co_await inquire(each, raft::member_view_method);
      // The group is settled once it has shown a leader: an earlier group's node may still run at an endpoint.
      const bool may_decide =
          !has_seen_leader_ && std::count(given_.endpoints.begin(), given_.endpoints.end(), each) != 0;
      if (is_other(group_in(view)) && !may_decide) continue;
      if (group_in(view) != 0) group_ = group_in(view);
      seen_ = std::move(*seen);
      seen_at_ = each.to_string();
      has_seen_leader_ = has_seen_leader_ || seen_.leader != 0;
    }
    if (has_group && seen_.leader != 0) break;
    troubles += (troubles.empty() ? "" : "; ") + (got.status.ok() ? each.to_string() + " has no group" : got.trouble);
    if (has_group || !got.status.ok()) continue;
    const reply view = co_await inquire(each, raft::member_view_method, std::min(limit, member_limit));
    if (const auto own = read_value<raft::member_view>(view.result.view())) troubles += ": " + own->not_ready;
  }
  co_return troubles;
}

awaitable<raft::group_view> route::find_group(duration limit) {
  const time_point deadline = saturating_add(env().now(), limit);
  std::string troubles = co_await look_for_group(given_.endpoints, limit);
  while (seen_.members.empty() && awaits_name_server(troubles) && env().now() < deadline) {
    troubles = co_await look_for_group(given_.endpoints, limit);
  }
  if (seen_.members.empty()) throw examples::exit_error(examples::exit_code::unreachable, troubles);
  co_return seen_;
}

// --- requests to the leader

awaitable<raft::group_answer> route::ask_once(std::uint32_t method, bytes_view arguments, duration limit) {
  const auto listed = seen_.members.find(seen_.leader);
  const std::optional<address> leader = listed == seen_.members.end() ? std::nullopt : address::parse(listed->second);
  reply got;
  got.status = rpc_status(errc::closed, 0, "no leader");
  if (leader) got = co_await call_member(*leader, method, arguments, limit);
  co_return raft::detail::answer_of(method, got.status, got.result.view());
}

awaitable<bool> route::find_leader(time_point deadline) {
  co_await sleep_for(env(), std::min<duration>(deadline - env().now(), std::chrono::milliseconds(50)));
  (void)co_await look_for_group(raft::detail::known_members(given_.endpoints, seen_), member_limit);
  co_return true;
}

awaitable<raft::snapshot_info> route::back_up(std::string directory, time_point deadline) {
  const duration limit = deadline - env().now();
  byte_buffer request;
  if (wraps_) request = wrapped(raft::backup_method, {});
  const std::uint32_t method = wraps_ ? raft::operator_backup_method : raft::backup_method;
  std::optional<raft::detail::backup_taker<real::env>> taker;
  // One attempt on the open connection saves several round trips for each member.
  if (const auto open = connections_.find(seen_at_); open != connections_.end()) {
    try {
      taker.emplace(env(), open->second, directory);
      const raft::snapshot_info stored = co_await taker->run(env().now(), method, request.view());
      co_return stored;
    } catch (const system_error& error) {
      if (error.code() != errc::timed_out) throw;
    }
  }
  const std::vector<address> known = raft::detail::known_members(given_.endpoints, seen_);
  std::vector<address> sources;
  for (const address& each : known) {
    const reply view = co_await inquire(each, raft::member_view_method);
    if (!is_other(group_in(view))) sources.insert(each.to_string() == seen_at_ ? sources.begin() : sources.end(), each);
  }
  rpc_client members(env(), connection_to(std::move(sources)));
  if (!taker) taker.emplace(env(), members, directory);
  taker->turn_to(members);
  const raft::snapshot_info stored = co_await taker->run(saturating_add(env().now(), limit), method, request.view());
  co_return stored;
}

}  // namespace lockstep::ctl
