#include "route.hpp"

#include <lockstep/env/sleep.hpp>
#include <lockstep/rpc/server.hpp>

#include "kit/exit_codes.hpp"

#include <algorithm>

namespace lockstep::ctl {

namespace {

bool has_answered(const reply& got) {
  return got.status.ok() || got.status.code() == errc::unknown_method || got.status.code() == errc::remote_failure;
}

}  // namespace

rpc_client_options route::connection_to(std::vector<address> nodes) const {
  rpc_client_options options(std::move(nodes), replicated::client_purpose, given_.cluster);
  options.channel.expects_node_certificate = !given_.token.empty();
  options.channel.settings = operator_settings;
  options.channel.keepalive = member_limit;  // a server may close a silent connection during a long call
  options.connect_timeout = member_limit;
  return options;
}

byte_buffer route::wrapped(std::uint32_t method, bytes_view arguments) const {
  byte_buffer bytes;
  write_value(bytes, replicated::operator_request{method, std::string(as_text(arguments)), given_.group, given_.token});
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
    made.awaits_name_server = !was_asked && member.report().error == errc::slow_lookup;
  }
  if (!has_answered(made)) {
    connections_.erase(at.to_string());
    servers_.fail(at, made.trouble);
    if (!made.awaits_name_server) failures_[at.to_string()] = made.trouble;
  }
  co_return made;
}

// --- finding a member

address route::address_of(node_id member) const {
  const auto listed = seen_.members.find(member);
  return listed == seen_.members.end() ? address() : address::parse(listed->second).value_or(address());
}

// An endpoint that no member advertises may be a forwarded port of the missing member.
std::string route::failures_of_other_endpoints() const {
  std::string text;
  for (const address& each : given_.endpoints) {
    const auto is_there = [&](const auto& member) { return address_of(member.first) == each; };
    const auto failure = failures_.find(each.to_string());
    if (failure != failures_.end() && std::ranges::none_of(seen_.members, is_there)) text += "; " + failure->second;
  }
  return text;
}

awaitable<sighting> route::look_at(address at, duration connect_timeout) {
  sighting found;
  found.at = at;
  if (const auto failure = failures_.find(at.to_string()); failure != failures_.end()) {
    found.view.not_ready = failure->second;
    co_return found;
  }
  const reply got = co_await inquire(at, raft::member_view_method, connect_timeout);
  found.view.not_ready = got.status.ok() ? at.to_string() + ": malformed answer" : got.trouble;
  found.awaits_name_server = got.awaits_name_server;
  if (got.status.ok()) found.view = read_value<replicated::member_view>(got.result.view()).value_or(found.view);
  if (has_answered(got)) {
    servers_.meet(at, found.view.id != 0 ? found.view.id : connections_.at(at.to_string()).report().peer.node);
  }
  if (is_other(found)) servers_.disown(at);
  co_return found;
}

awaitable<sighting> route::find_node(node_id node, address advertised, duration connect_timeout) {
  servers_.add(advertised);
  servers_.advertise(node, advertised);
  const std::vector<address> ways = servers_.ways_to(node);
  std::optional<sighting> doubtful;  // a former member may still run with that id
  sighting instead;
  for (const address& each : ways) {
    const sighting found = co_await look_at(each, connect_timeout);
    if (each == advertised) instead = found;
    if (!servers_.reaches(each, node)) continue;
    const bool fits = found.view.group == group_ && (found.view.leads || node != seen_.leader);
    if (fits || each == advertised || !seen_.members.contains(node)) co_return found;
    if (!doubtful) doubtful = found;
  }
  if (doubtful) co_return *doubtful;
  if (instead.view.id == 0 && !instead.view.not_ready.empty()) instead.view.not_ready += failures_of_other_endpoints();
  instead.trouble = instead.view.not_ready;
  if (instead.view.id != 0) instead.trouble = advertised.to_string() + " is node " + std::to_string(instead.view.id);
  if (is_other(instead)) instead.trouble = lockstep::detail::foreign_group_text(advertised, group_ != 0);
  if (instead.trouble.empty()) instead.trouble = advertised.to_string() + " is another node";
  co_return instead;
}

awaitable<sighting> route::find_member(node_id member, duration connect_timeout) {
  return find_node(member, address_of(member), connect_timeout);
}

awaitable<bool> route::shares_addresses() {
  if (!seen_.members.contains(seen_by_)) co_return true;
  const sighting found = co_await look_at(address_of(seen_by_));
  co_return found.view.id == seen_by_ && !is_other(found);
}

awaitable<reply> route::call_member(node_id member, std::uint32_t method, bytes_view arguments, duration limit) {
  const sighting found = co_await find_member(member, std::clamp<duration>(limit, member_limit / 4, member_limit));
  reply got;
  if (found.trouble.empty()) {
    got = co_await call(found.at, method, arguments, limit, member_limit);
    co_return got;
  }
  got.trouble = found.trouble;
  if (member == seen_.leader && member != seen_by_) got.trouble += "; " + raft::detail::unreached_leader_text(seen_);
  got.status = rpc_status(errc::closed, 0, got.trouble);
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
  awaits_name_server_ = false;
  forget_failures();
  for (const address& each : at) {
    if (servers_.is_needless(each)) continue;
    const reply got = co_await ask_for_group(each, std::min(limit, member_limit));
    awaits_name_server_ = awaits_name_server_ || got.awaits_name_server;
    if (got.is_refused(raft::refused_request)) {
      throw examples::exit_error(examples::exit_code::negative, got.trouble);
    }
    std::optional<replicated::group_view> seen = read_value<replicated::group_view>(got.result.view());
    const bool has_group = got.status.ok() && seen && !seen->members.empty();
    if (has_group) {
      const sighting there = co_await look_at(each);
      // The group is settled once it has shown a leader: an earlier group's node may still run at an endpoint.
      const bool may_decide =
          !has_seen_leader_ && std::count(given_.endpoints.begin(), given_.endpoints.end(), each) != 0;
      if (is_other(there) && !may_decide) continue;
      if (there.view.group != 0) group_ = there.view.group;
      seen_ = std::move(*seen);
      seen_at_ = each.to_string();
      seen_by_ = there.view.id;
      servers_.replace(raft::detail::known_members(given_.endpoints, seen_));
      raft::detail::advertise_members(servers_, seen_);
      has_seen_leader_ = has_seen_leader_ || seen_.leader != 0;
    }
    if (has_group && seen_.leader != 0) break;
    troubles += (troubles.empty() ? "" : "; ") + (got.status.ok() ? each.to_string() + " has no group" : got.trouble);
    if (has_group || !got.status.ok()) continue;
    const sighting there = co_await look_at(each, std::min(limit, member_limit));
    if (there.view.id != 0) troubles += ": " + there.view.not_ready;
  }
  co_return troubles;
}

awaitable<replicated::group_view> route::find_group(duration limit) {
  const time_point deadline = saturating_add(env().now(), limit);
  std::string troubles = co_await look_for_group(given_.endpoints, limit);
  while (seen_.members.empty() && awaits_name_server_ && env().now() < deadline) {
    troubles = co_await look_for_group(given_.endpoints, limit);
  }
  if (seen_.members.empty()) throw examples::exit_error(examples::exit_code::unreachable, troubles);
  co_return seen_;
}

// --- requests to the leader

awaitable<replicated::group_answer> route::ask_once(std::uint32_t method, bytes_view arguments, duration limit) {
  reply got;
  got.status = rpc_status(errc::closed, 0, "no leader");
  if (seen_.members.contains(seen_.leader)) got = co_await call_member(seen_.leader, method, arguments, limit);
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
    if (servers_.is_needless(each)) continue;
    const sighting there = co_await look_at(each);
    if (is_other(there)) continue;
    sources.insert(each.to_string() == seen_at_ ? sources.begin() : sources.end(), each);
  }
  rpc_client members(env(), connection_to(std::move(sources)));
  if (!taker) taker.emplace(env(), members, directory);
  taker->turn_to(members);
  const raft::snapshot_info stored = co_await taker->run(saturating_add(env().now(), limit), method, request.view());
  co_return stored;
}

}  // namespace lockstep::ctl
