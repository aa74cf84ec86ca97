#include "commands.hpp"

#include "kit/data_directory.hpp"
#include "kit/log_writes.hpp"

#include <lockstep/env/sleep.hpp>
#include <lockstep/log/directory.hpp>
#include <lockstep/log/journal.hpp>
#include <lockstep/raft/host_options.hpp>
#include <lockstep/raft/recover.hpp>

#include <fmt/format.h>
#include <fmt/ranges.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <charconv>
#include <map>

namespace lockstep::ctl {

using namespace std::chrono_literals;
using examples::escape;
using examples::exit_code;
using examples::exit_error;
using lockstep::detail::refusal_cause;
using json = nlohmann::ordered_json;

void refuse(const std::string& why) { throw exit_error(exit_code::negative, why + "; nothing was changed"); }

void require_ok(const replicated::group_answer& answer) {
  if (answer.ok()) return;
  if (answer.error == std::errc::invalid_argument) refuse(answer.message());
  const exit_code code = answer.outcome_unknown             ? exit_code::outcome_unknown
                         : answer.error == errc::not_leader ? exit_code::unreachable
                                                            : exit_code::failure;
  const char* const advice =
      "; no leader was found. See `status`: an election needs a majority, and shipping needs `transfer`";
  throw exit_error(code, answer.message() + (code == exit_code::unreachable ? advice : ""));
}

void print_json(const json& of) { examples::write_out(examples::json_text(of, 2) + "\n"); }

namespace {

std::string other_group(const sighting& found, replicated::group_id wanted) {
  if (wanted == 0) return lockstep::detail::foreign_group_text(found.at, false);
  return fmt::format("belongs to group {}, not {}", raft::name_of(found.view.group), raft::name_of(wanted));
}

std::string version_text(const std::optional<replicated::member_versions>& versions) {
  if (!versions) return "-";
  if (versions->own == versions->effective) return std::to_string(versions->own);
  return fmt::format("{}->{}", versions->effective, versions->own);
}

/// The Raft directories in a host's directory, by their cluster names. Empty if it is no host's.
std::map<std::string, std::string> hosted_groups(real::env& env, const arguments& given) {
  std::map<std::string, std::string> found;
  error_code ignored;  // the recovery reports it
  for (const std::string& name : env.list(given.data_dir, ignored)) {
    raft::group_number number = 0;
    (void)std::from_chars(name.data() + (name.rfind('-') + 1), name.data() + name.size(), number);
    if (name != raft::hosted_folder(number) || given.group.value_or(number) != number) continue;
    found[raft::hosted_cluster(given.cluster, number)] = file_paths::join(given.data_dir, name);
  }
  if (given.group && found.empty()) refuse(fmt::format("{} has no group {}", given.data_dir, *given.group));
  return found;
}

constexpr const char* was_waiting_text = "this node was removed or not yet filled, so another one may have more";

// A shipping leader that has lost its data waits for a follower, which still waits for that leader. An emptied node of
// Raft does not vote.
std::string advice_on_leader(const std::vector<replicated::member_view>& members) {
  const auto is_emptied = [](const replicated::member_view& it) { return it.votes && it.applied == 0; };
  const auto emptied = std::ranges::find_if(members, is_emptied);
  const bool has_data = std::ranges::any_of(members, [](const replicated::member_view& it) { return it.applied != 0; });
  if (emptied == members.end() || !has_data || std::ranges::any_of(members, &replicated::member_view::leads)) return {};
  return fmt::format(
      "no member leads, and node {} is empty. If it was a shipping leader, use `transfer ID` to promote a member "
      "that has its data",
      emptied->id);
}

void require_member(const replicated::group_view& group, node_id id) {
  if (!group.members.contains(id)) refuse(fmt::format("node {} is not a member", id));
}

}  // namespace

// --- asking

duration time_left(const real::env& env, time_point deadline) { return std::max<duration>(deadline - env.now(), 1ms); }

awaitable<std::optional<replicated::member_versions>> commands::versions_at(address at) {
  const reply got = co_await route_.inquire(at, raft::versions_method);
  co_return read_value<replicated::member_versions>(got.result.view());
}

// Describes the endpoints that belong to another group, except those that the table has shown.
awaitable<std::string> commands::foreign_endpoints(const std::vector<address>& shown) {
  std::string text;
  for (const address& at : given_.endpoints) {
    if (std::find(shown.begin(), shown.end(), at) != shown.end()) continue;
    const sighting there = co_await route_.look_at(at);
    if (!route_.is_other(there)) continue;
    text += fmt::format("{}{} {}", text.empty() ? "" : "; ", at.to_string(), other_group(there, route_.group()));
  }
  co_return text;
}

void commands::print_done(const std::string& text) const {
  if (given_.output == examples::output_format::json) return print_json({{"text", text}});
  examples::write_out(escape(text) + "\n");
}

// --- looking

awaitable<void> commands::status() {
  const replicated::group_view group = co_await find_group();
  static constexpr const char* line = "{:<5} {:<22} {:<9} {:>6} {:>10}  {:<8}  {:<7}  {}\n";
  std::string table = fmt::format(line, "node", "address", "role", "term", "applied", "group", "version", "state");
  json rows = json::array();
  std::vector<address> shown;
  std::vector<replicated::member_view> answered;
  bool are_ready = true;
  for (const auto& each : group.members) {
    sighting found = co_await route_.find_member(each.first);
    while (found.awaits_name_server && env_.now() < deadline_) found = co_await route_.find_member(each.first);
    shown.push_back(found.at);
    replicated::member_view& seen = found.view;
    if (seen.id != 0 && seen.id != each.first) seen.not_ready = fmt::format("node {} is at this address", seen.id);
    if (route_.is_other(found)) seen.not_ready = other_group(found, route_.group());
    std::optional<replicated::member_versions> versions;
    if (seen.id != 0) versions = co_await versions_at(found.at);
    reply writes;
    if (seen.id != 0 && given_.output == examples::output_format::json)
      writes = co_await route_.inquire(found.at, raft::log_writes_method);
    const std::optional<bool> is_direct = read_value<bool>(writes.result.view());
    const char* const role = seen.id != each.first ? "unknown"
                             : seen.leads          ? "leader"
                             : seen.votes          ? "voter"
                                                   : "learner";
    const bool is_ready = seen.not_ready.empty();
    are_ready = are_ready && is_ready;
    if (seen.id == each.first) answered.push_back(seen);
    table += fmt::format(line, each.first, escape(each.second), role, seen.term, seen.applied,
                         seen.group == 0 ? "-" : raft::name_of(seen.group), version_text(versions),
                         is_ready ? "ready" : escape(seen.not_ready));
    json& row = rows.emplace_back();
    row["id"] = each.first;
    row["address"] = each.second;
    row["role"] = role;
    row["term"] = seen.term;
    row["applied"] = seen.applied;
    row["not_ready"] = is_ready ? json() : json(seen.not_ready);
    row["group"] = seen.group == 0 ? json() : json(raft::name_of(seen.group));
    row["version"] = versions ? json(versions->effective) : json();
    row["program_version"] = versions ? json(versions->own) : json();
    row["log_writes"] = is_direct ? json(examples::way_of_writing(*is_direct)) : json();
  }
  if (given_.output == examples::output_format::json) {
    print_json(rows);
  } else {
    examples::write_out(table);
  }
  std::string remark = co_await foreign_endpoints(shown);
  if (remark.empty() && !are_ready) remark = advice_on_leader(answered);
  if (!are_ready || !remark.empty()) throw exit_error(exit_code::negative, remark);
}

awaitable<void> commands::members() {
  const replicated::group_view group = co_await find_group();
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
  const replicated::group_view group = co_await find_group();
  if (!group.members.contains(group.leader)) throw exit_error(exit_code::unreachable, "no leader");
  const reply got = co_await route_.call_member(group.leader, raft::check_state_method, {}, left());
  if (!got.status.ok()) {
    const bool is_negative = got.is_refused(raft::refused_diverged) || got.is_refused(raft::refused_request);
    throw exit_error(is_negative ? exit_code::negative : exit_code::unreachable, got.trouble);
  }
  const index_t equal_at = field_reader(got.result.view()).at().index;
  print_done(fmt::format("all members have the same state after record {}", equal_at));
}

// --- changing members

awaitable<replicated::group_answer> commands::try_change(replicated::change_type type, node_id node, std::string at) {
  replicated::change one;
  one.type = type;
  one.node = node;
  one.address = std::move(at);
  replicated::group_answer answer;
  do {  // the leader waits only briefly for a learner
    answer = co_await route_.change(one, left());
  } while (answer.cause == refusal_cause::not_caught_up && env_.now() < deadline_);
  co_return answer;
}

awaitable<void> commands::change(replicated::change_type type, node_id node, std::string at) {
  const replicated::group_answer answer = co_await try_change(type, node, std::move(at));
  require_ok(answer);
}

// No member carries out an empty request. One that would refuse any change says so before it reads the request.
awaitable<void> commands::require_changeable() {
  const reply got = co_await route_.inquire(route_.informant(), raft::change_method);
  if (got.is_refused(raft::refused_request)) refuse(got.status.text());
}

// The leader accepts an address at which no node answers. So where this machine can try the address, it must answer.
awaitable<void> commands::check_newcomer() {
  const bool can_try = co_await route_.shares_addresses();
  const time_point until = env_.now() + std::min<duration>(left() / 2, 5s);  // a script may just have started it
  for (bool is_first = true;; is_first = false) {
    sighting newcomer;
    if (can_try) newcomer = co_await route_.look_at(given_.at);
    if (!can_try) newcomer = co_await route_.find_node(given_.node, given_.at);
    if (newcomer.view.id != 0 && newcomer.at != given_.at) {
      spdlog::warn("{} was not tried, since the members' addresses do not work here; check it on a member's machine",
                   given_.at.to_string());
    }
    if (newcomer.view.id != 0) co_return;
    if (is_first) co_await require_changeable();
    if (env_.now() >= until) {
      const char* const advice = can_try ? "" : ", and add an address that reaches it to --endpoints";
      refuse(fmt::format("start the new node first{}: {}", advice, newcomer.view.not_ready));
    }
    co_await sleep_for(env_, 50ms);
    route_.forget_failures();
  }
}

awaitable<void> commands::add() {
  const replicated::group_view group = co_await find_group();
  co_await check_newcomer();
  const std::string at = given_.at.to_string();
  co_await change(replicated::change_type::add_learner, given_.node, at);
  const bool is_new = !group.members.contains(given_.node);
  print_done(fmt::format("node {} is {}at {}", given_.node, is_new ? "a learner " : "", at));
}

awaitable<void> commands::promote() {
  const replicated::group_view group = co_await find_group();
  require_member(group, given_.node);
  co_await change(replicated::change_type::add_voter, given_.node, std::string());
  print_done(fmt::format("node {} votes", given_.node));
}

awaitable<void> commands::remove() {
  const replicated::group_view group = co_await find_group();
  require_member(group, given_.node);
  co_await change(replicated::change_type::remove, given_.node, std::string());
  print_done(fmt::format("node {} is removed", given_.node));
}

// The new node votes before the old one goes, so the group never has fewer spares than now.
awaitable<void> commands::replace() {
  if (given_.node == given_.old_node)
    throw examples::usage_error("the new node needs an id of its own; to keep the id, use remove, add and promote");
  const replicated::group_view group = co_await find_group();
  const std::string at = given_.at.to_string();
  const auto listed = group.members.find(given_.node);
  if (!group.members.contains(given_.old_node) && listed != group.members.end() && listed->second == at) {
    const sighting found = co_await route_.find_member(given_.node);
    if (found.trouble.empty() && found.view.votes) {  // repeated after an unknown outcome
      co_return print_done(
          fmt::format("node {} votes already, and node {} is not a member", given_.node, given_.old_node));
    }
  }
  require_member(group, given_.old_node);
  co_await check_newcomer();
  co_await change(replicated::change_type::add_learner, given_.node, at);
  const replicated::group_answer promoted =
      co_await try_change(replicated::change_type::add_voter, given_.node, std::string());
  if (promoted.cause == refusal_cause::learner_refused) {
    throw exit_error(
        exit_code::negative,
        fmt::format("{}; it stays a learner, and node {} is not removed. Fix that, and repeat this command",
                    promoted.text, given_.old_node));
  }
  if (!promoted.ok()) {
    throw exit_error(
        exit_code::outcome_unknown,
        fmt::format(
            "node {} is added, and node {} is not removed; repeat this command to finish. The promotion said: {}",
            given_.node, given_.old_node, promoted.message()));
  }
  try {
    co_await change(replicated::change_type::remove, given_.old_node, std::string());
  } catch (const exit_error& error) {
    throw exit_error(exit_code::outcome_unknown,
                     fmt::format("node {} is added; repeat this command to finish. The next step said: {}", given_.node,
                                 error.what()));
  }
  print_done(fmt::format("node {} votes, and node {} is removed", given_.node, given_.old_node));
}

awaitable<void> commands::transfer() {
  replicated::group_view group = co_await find_group();
  require_member(group, given_.node);
  byte_buffer request;
  field_writer(request).number(given_.node);
  if (given_.is_forced) field_writer(request).number(std::uint8_t{1});
  // A follower of a leader with followers promotes itself, also if there is no leader. Raft's refers to its leader.
  const reply got = co_await route_.call_member(given_.node, raft::transfer_method, request.view(), left());
  replicated::group_answer begun = raft::detail::answer_of(raft::transfer_method, got.status, got.result.view());
  if (begun.error == errc::not_leader) begun = co_await route_.ask(raft::transfer_method, request.view(), deadline_);
  require_ok(begun);
  if (got.status.ok() || !begun.result.empty()) {
    const sighting successor = co_await route_.find_member(given_.node);
    std::string text = fmt::format("node {} leads term {}", given_.node, successor.view.term);
    if (given_.is_forced || !begun.result.empty()) text += "; all sessions have ended";
    if (!begun.result.empty()) text += fmt::format("; {}", as_text(begun.result.view()));
    co_return print_done(text);
  }
  for (const time_point until = std::min(deadline_, env_.now() + 5s); group.leader != given_.node;) {
    if (env_.now() >= until)
      throw exit_error(exit_code::negative, fmt::format("node {} did not take over", given_.node));
    co_await sleep_for(env_, 20ms);
    group = co_await find_group();
  }
  print_done(fmt::format("node {} leads term {}", given_.node, group.term));
}

// --- backups

awaitable<void> commands::snapshot() {
  const replicated::group_view group = co_await find_group();
  json rows = json::array();
  std::string lines;
  bool have_all = true;
  for (const auto& each : group.members) {
    const reply got = co_await route_.call_member(each.first, raft::own_snapshot_method, {}, given_.timeout);
    const bool is_taken = got.status.ok();
    const index_t index = field_reader(got.result.view()).at().index;
    have_all = have_all && is_taken;
    json& row = rows.emplace_back();
    row["id"] = each.first;
    row["snapshot"] = is_taken ? json(index) : json();
    row["error"] = is_taken ? json() : json(got.trouble);
    lines += is_taken ? fmt::format("node {} has a snapshot after record {}\n", each.first, index)
                      : fmt::format("node {} has confirmed no snapshot: {}\n", each.first, escape(got.trouble));
  }
  if (given_.output == examples::output_format::json) {
    print_json(rows);
  } else {
    examples::write_out(lines);
  }
  if (!have_all) throw exit_error(exit_code::negative, "");
}

awaitable<void> commands::recover() {
  if (given_.group) throw examples::usage_error("for a group of a host, use recover-group");
  raft::recovery_options options;
  options.cluster = given_.cluster;
  options.id = given_.node;
  options.directory = given_.data_dir;
  options.members[given_.node] = given_.at.to_string();
  const raft::recovered made = co_await raft::recover_group(env_, options);
  std::string text = fmt::format("node {} is the only member of the new group {}, with the records up to {}",
                                 given_.node, raft::name_of(made.group), made.last);
  if (made.lacking != 0) text += fmt::format("; it was being repaired, and lacks the records up to {}", made.lacking);
  if (made.was_waiting) text += fmt::format("; {}", was_waiting_text);
  text += fmt::format("; the old files are kept: {}", fmt::join(made.left, ", "));
  if (given_.output != examples::output_format::json) co_return print_done(text);
  json report;
  report["text"] = text;
  report["group"] = raft::name_of(made.group);
  report["last"] = made.last;
  report["lacking"] = made.lacking;
  report["left"] = made.left;
  print_json(report);
}

awaitable<void> commands::recover_voters() {
  std::map<std::string, std::string> groups = hosted_groups(env_, given_);
  if (groups.empty()) {
    groups[given_.cluster] = given_.data_dir;
  } else {  // after a crash, only the journal has the last records
    const auto unfinished = co_await journal::open(env_, given_.data_dir);
    co_await unfinished->close();
  }
  std::string text;
  for (const auto& each : groups) {
    raft::recovery_options options;
    options.cluster = each.first;
    options.id = given_.node;
    options.directory = each.second;
    const raft::recovered made = co_await raft::recover_group(env_, options);
    text += fmt::format("{} is founded anew, with the records up to {}", each.first, made.last);
    text += made.lacking == 0 ? "; " : fmt::format(" of the {} that this node once had; ", made.lacking);
    if (made.was_waiting) text += fmt::format("{}; ", was_waiting_text);
  }
  print_done(fmt::format("{}start node {}, then the other voters without their data", text, given_.node));
}

awaitable<void> commands::back_up() {
  (void)co_await find_group();
  const raft::snapshot_info stored = co_await route_.back_up(given_.backup, deadline_);
  print_done(fmt::format("{} has the complete state after record {}", given_.backup, stored.id.at.index));
}

awaitable<void> commands::restore() {
  const bool is_alone = given_.at != address();
  if (is_alone && given_.group) throw examples::usage_error("a group of a host keeps its voters: leave ADDRESS out");
  raft::recovery_options options;
  options.cluster = given_.cluster;
  options.id = given_.node;
  options.directory = examples::open_data_directory(given_.data_dir).path;
  options.renames = given_.is_forced;
  if (is_alone) options.members[given_.node] = given_.at.to_string();
  if (given_.group) {
    // After a crash the journal has records of the group's former log, which a start would write into the new one.
    const auto unfinished = co_await journal::open(env_, options.directory);
    co_await unfinished->close();
    options.cluster = raft::hosted_cluster(given_.cluster, *given_.group);
    options.directory = file_paths::join(options.directory, raft::hosted_folder(*given_.group));
  }
  const raft::recovered made = co_await raft::restore_group(env_, given_.backup, options);
  const std::string who = is_alone       ? fmt::format("node {} is the only member of a new group", given_.node)
                          : given_.group ? fmt::format("machine {} has group {}", given_.node, *given_.group)
                                         : fmt::format("node {} is restored", given_.node);
  print_done(fmt::format("{}, with the state after record {}", who, made.last));
}

}  // namespace lockstep::ctl
