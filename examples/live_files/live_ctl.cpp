// live_ctl: shows what live_nodes do, waits until their folders are equal, brings back old versions, and changes
// the members.
#include "kit/cli.hpp"
#include "kit/converse.hpp"
#include "kit/encryption.hpp"
#include "kit/members/commands.hpp"
#include "live_files/ctl.hpp"

#include <filesystem>

using namespace lockstep;
using namespace lockstep::examples;
using namespace lockstep::live_files;

namespace {

/// "./notes/" is "notes", and "." the whole folder.
std::string parse_inner_path(std::string_view text) {
  std::string path = std::filesystem::path(text).lexically_normal().string();
  if (path.ends_with('/')) path.pop_back();
  if (path == ".") return "";
  if (!is_path(path)) throw std::invalid_argument("'" + escape(text) + "': expected a path relative to the folder");
  return path;
}

moment parse_at(std::string_view text) {
  const duration now = std::chrono::system_clock::now().time_since_epoch();
  return parse_moment(text, static_cast<std::uint64_t>(now.count()));
}

}  // namespace

int main(int argc, char** argv) {
  ctl_command command;
  program p("live_ctl", "Shows what live_nodes do, brings back old versions of files, and changes the members.",
            {{"the leader, and what is behind or skipped", "live_ctl status"},
             {"whether the folders are equal, byte for byte", "live_ctl verify"},
             {"a file as it was ten minutes ago", "live_ctl restore --at 10m notes.txt"}});
  p.describe_exit_codes(
      {{exit_code::ok, "success; for status, at least one node answered, even without a leader"},
       {exit_code::negative, "wait, verify: folders differ or a node is missing; otherwise refused or incomplete"},
       {exit_code::unreachable, "no node answers (except for wait and verify), or a change finds no leader"},
       {exit_code::address_in_use, unused_code},
       {exit_code::data_dir_locked, unused_code},
       {exit_code::corruption, unused_code}});
  add_tls_flags(p);
  add_endpoints(p.root(), command.endpoints, "All nodes");
  p.root().get_option("--endpoints")->take_first();  // a command from a node's log may be given to an alias
  add_option(p.root(), "--cluster", command.cluster, "Name of the group")->capture_default_str();
  const auto add = [&](const char* name, ctl_action* action, const char* description, example use) -> CLI::App& {
    return p.add_command(p.root(), name, description, {std::move(use)}, [&command, action] {
      exit_code code = exit_code::ok;
      run_client([&](real::env& env) { return action(env, command, code); });
      return code;
    });
  };
  CLI::App& status = add("status", show_status, "Show what each node does, and what it skips.",
                         {"for a script", "live_ctl status -o json"});
  CLI::App& waiting = add("wait", wait_until_equal, "Wait until all folders are equal.",
                          {"for ten seconds", "live_ctl wait --timeout 10s"});
  CLI::App& verifying = add("verify", verify, "Have each node read its folder, and compare the sums.",
                            {"for example", "live_ctl verify"});
  CLI::App& listing =
      add("history", show_history, "List the newest changes.", {"of one file", "live_ctl history notes.txt"});
  CLI::App& restoring =
      add("restore", restore_files, "Bring back an earlier state on all nodes; newer files go to the history.",
          {"a folder as it was at noon", "live_ctl restore --at 12:00 reports"});

  for (CLI::App* const each : {&status, &listing}) add_output(*each, command.format);
  for (CLI::App* const each : {&waiting, &verifying}) add_duration(*each, "--timeout", command.timeout, "How long");
  for (CLI::App* const each : {&listing, &restoring}) {
    add_parsed(*each, "path", command.path, parse_inner_path, "PATH", "Relative to the folder; default: all of it");
  }
  const auto parse_limit = [](std::string_view text) { return parse_number(text, 1, 20'000); };
  add_parsed(listing, "-n,--limit", command.limit, parse_limit, "COUNT", "How many changes")->default_str("50");
  add_parsed(restoring, "--at", command.at, parse_at, "INDEX|TIME",
             "An index of the history, a time (14:30, '2026-03-01 14:30:05') or an age (10m)")
      ->required();
  CLI::Option* const dry_run =
      add_flag(restoring, "--dry-run", command.is_dry_run, "List what would change, and change nothing");
  CLI::Option* const only_deleted = add_flag(restoring, "--only-deleted", command.only_deleted,
                                             "Bring back what is missing, and change nothing else");
  add_path(restoring, "--to", command.to, "Copy that state to a new or empty directory instead")
      ->excludes(dry_run, only_deleted);
  add_duration(restoring, "--timeout", command.restore_timeout, "How long");
  members::add_commands(p, members::placement::beside_members, "", [&command] {
    return members::contacts{
        command.endpoints, {command.cluster, replicated::client_purpose}, "is of an older version"};
  });
  return p.run(argc, argv);
}
