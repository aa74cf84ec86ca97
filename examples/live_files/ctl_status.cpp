// live_ctl status, verify and wait.
#include "kit/progress.hpp"
#include "kit/values.hpp"
#include "live_files/ctl.hpp"

#include <lockstep/env/sleep.hpp>

#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <set>

namespace lockstep::live_files {
namespace {

using namespace examples;
using namespace std::chrono_literals;
using json = nlohmann::ordered_json;

/// Returns each node's answer in the order of the endpoints, with "error" for an unreachable node.
awaitable<json> ask_all(real::env& env, const ctl_command& command, method what, duration limit) {
  json all = json::array();
  for (const address& where : command.endpoints) {
    rpc_client_options options = command.connection_to({where});
    options.connect_timeout = limit;  // no other node can answer for a busy one
    rpc_client client(env, std::move(options));
    byte_buffer result;
    const rpc_status status = co_await client.call(what, {}, result, limit, rpc_repeat::always);
    json one;
    one["endpoint"] = where.to_string();
    if (status.ok()) {
      one.update(json::parse(as_text(result.view())));
    } else {
      one["error"] = status.message();
    }
    all.push_back(std::move(one));
  }
  co_return all;
}

std::string items(const json& count) { return count.dump() + (count == 1 ? " item" : " items"); }

std::string summary(const json& one) {
  const auto where = one["endpoint"].get<std::string>();
  if (one.contains("error")) return where + ": " + one["error"].get<std::string>();
  const char* const role = one["leader"].is_null() ? "has no leader" : one["leader"] == one["id"] ? "leads" : "follows";
  return fmt::format("node {} at {}: {}, {}, {} to send, {} to place", one["id"].dump(), where, role,
                     items(one["files"]), one["to_send"].dump(), one["to_place"].dump());
}

std::string describe(const json& one) {
  std::string text = summary(one) + "\n";
  if (!one.contains("skipped")) return text;
  for (const char* const key : {"trouble", "notice"}) {
    if (const std::string said = one.value(key, ""); !said.empty()) text += "  " + said + "\n";
  }
  if (const std::string why = one.value("not_ready", ""); !why.empty() && why != one.value("trouble", "")) {
    text += "  not ready: " + why + "\n";
  }
  for (const json& each : one.value("transfers", json::array())) {
    const auto done = each["done"].get<double>();
    const auto size = each["size"].get<double>();
    text += fmt::format("  {}: copying, {:.0f}% of {}\n", each["path"].get<std::string>(), 100 * done / size,
                        format_size(size));
  }
  for (const auto& [path, why] : one["skipped"].items()) {
    text += fmt::format("  {}: skipped, {}\n", path, why.get<std::string>());
  }
  const std::size_t listed = one["skipped"].size();
  if (const std::size_t more = one.value("skipped_count", listed) - listed)
    text += fmt::format("  and {} more\n", more);
  return text;
}

/// All nodes have the same conflicts and deletions, so those of the most current one are listed.
std::string describe_tree(const json& all) {
  const json& newest =
      *std::ranges::max_element(all, {}, [](const json& each) { return each.value("applied", index_t{0}); });
  const json listed = newest.value("conflicts", json::array());
  std::string text;
  for (const json& line : newest.value("mass_deletions", json::array())) text += line.get<std::string>() + "\n";
  for (const json& path : listed) text += "conflict: " + path.get<std::string>() + "\n";
  if (const std::size_t more = newest.value("conflict_count", listed.size()) - listed.size())
    text += fmt::format("and {} more conflicts\n", more);
  return text;
}

/// Empty if there is none.
std::string first_unreadable(const json& one) {
  const json skipped = one.value("skipped", json::object());
  for (const auto& [path, why] : skipped.items()) {
    if (why.get<std::string>().starts_with(unreadable)) return path + " " + why.get<std::string>();
  }
  return "";
}

/// The members that any node knows of, and that have not answered.
std::set<node_id> members_left_out(const json& all) {
  std::set<node_id> members;
  for (const json& each : all) members.merge(each.value("peers", std::set<node_id>()));
  for (const json& each : all) members.erase(each.value("id", node_id{0}));
  return members;
}

/// Whether every node has placed every change that any node knows of.
bool are_equal(const json& all) {
  for (const json& each : all) {
    if (each.contains("error") || each["leader"].is_null() || !each.value("trouble", "").empty()) return false;
    if (each["to_send"] != 0 || each["to_place"] != 0) return false;
    if (each["applied"] != all.front()["applied"] || !first_unreadable(each).empty()) return false;
  }
  return true;
}

/// One bar for all transfers, on a terminal.
void show_progress(const json& all, std::optional<progress>& bar) {
  progress_options now;
  now.label = "copying";
  now.unit = progress_unit::bytes;
  for (const json& node : all) {
    for (const json& each : node.value("transfers", json::array())) {
      now.done += each["done"].get<std::uint64_t>();
      now.total += each["size"].get<std::uint64_t>();
    }
  }
  if (now.total == 0) return bar.reset();
  if (!bar) bar.emplace(now);
  bar->update(now.done, now.total);
}

}  // namespace

awaitable<void> show_status(real::env& env, const ctl_command& command, exit_code& code) {
  const json all = co_await ask_all(env, command, status_method, 5s);
  const bool is_any = std::any_of(all.begin(), all.end(), [](const json& each) { return !each.contains("error"); });
  code = is_any ? exit_code::ok : exit_code::unreachable;
  if (command.format == output_format::json) co_return write_out(all.dump(2) + "\n");
  for (const json& each : all) write_out(describe(each));
  write_out(describe_tree(all));
}

/// Every node reads its whole folder.
awaitable<void> verify(real::env& env, const ctl_command& command, exit_code& code) {
  const json all = co_await ask_all(env, command, verify_method, command.timeout);
  for (const json& each : all) {
    const bool is_there = !each.contains("error");
    if (!is_there || each["sum"] != all.front()["sum"]) code = exit_code::negative;
    write_out(is_there ? fmt::format("node {}: {}, {}\n", each["id"].dump(), items(each["items"]),
                                     each["sum"].get<std::string>())
                       : summary(each) + "\n");
    if (const auto unread = each.value("unread", std::uint64_t{0})) {
      code = exit_code::negative;
      write_out(fmt::format("  and {} that it may not read, such as {}\n", unread, each.value("first_unread", "")));
    }
  }
  const std::set<node_id> others = members_left_out(all);
  if (code == exit_code::ok && !others.empty()) {
    co_return write_out(fmt::format("the folders are equal on {} of {} members; not asked: node {}\n", all.size(),
                                    all.size() + others.size(), fmt::join(others, ", ")));
  }
  write_out(code == exit_code::ok ? "the folders are equal\n" : "the folders differ, or a node is missing\n");
}

awaitable<void> wait_until_equal(real::env& env, const ctl_command& command, exit_code&) {
  std::optional<progress> bar;
  const time_point deadline = env.now() + command.timeout;
  for (int times = 0; times < 2;) {  // nodes are asked in turn, so a second round catches changes that were in flight
    const json all = co_await ask_all(env, command, status_method, 5s);
    show_progress(all, bar);
    times = are_equal(all) ? times + 1 : 0;
    if (times == 0 && env.now() >= deadline) {
      std::string text = "the folders are not equal yet";
      for (const json& each : all) {
        std::string stuck = each.value("trouble", "");
        if (stuck.empty()) stuck = first_unreadable(each);
        text += "; " + summary(each) + (stuck.empty() ? "" : ", " + stuck);
      }
      throw exit_error(exit_code::negative, text);
    }
    co_await sleep_for(env, 20ms);
  }
}

}  // namespace lockstep::live_files
