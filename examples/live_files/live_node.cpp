// live_node: keeps a folder equal to those of the other nodes. Files may be edited on any of them.
#include "kit/encryption.hpp"
#include "kit/logging.hpp"
#include "kit/member_flags.hpp"
#include "kit/operators.hpp"
#include "kit/ready.hpp"
#include "kit/run_member.hpp"
#include "kit/text_input.hpp"
#include "live_files/directories.hpp"
#include "live_files/node.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/raft/hard_state_file.hpp>

#include <filesystem>

using namespace lockstep;
using namespace lockstep::examples;
using live_files::node;

namespace {

struct node_command {
  live_files::node_options node;
  member_flags member;
  std::optional<std::uint16_t> http;
  std::string ignore_file;
  std::vector<std::string> patterns;
};

void read_patterns(const std::string& path, live_files::ignore_rules& into) try {
  into.add_lines(read_text(path));
} catch (const std::exception& error) {
  throw usage_error(std::string("--ignore-from: ") + error.what());
}

/// Follows links. The paths need not exist.
bool is_inside(const std::string& path, const std::string& top) {
  const auto resolved = [](const std::string& it) {
    std::error_code unreadable;  // opening the directory reports that
    return std::filesystem::weakly_canonical(std::filesystem::absolute(it), unreadable);
  };
  const std::filesystem::path way = resolved(path).lexically_relative(resolved(top));
  return !way.empty() && *way.begin() != "..";
}

void check(node_command& command) {
  live_files::node_options& with = command.node;
  command.member.require_identity();
  if (with.folder.empty()) throw usage_error("--folder is required");
  with.id = command.member.id;
  with.listen = command.member.listen.value();
  std::filesystem::path folder = std::filesystem::absolute(with.folder).lexically_normal();
  if (!folder.has_filename()) folder = folder.parent_path();  // it was given with a slash at its end
  if (with.state.empty()) with.state = (folder.parent_path() / ".replication" / folder.filename()).string();
  if (is_inside(with.state, with.folder)) throw usage_error("--state " + with.state + ": must be outside of --folder");
  if (!command.ignore_file.empty()) read_patterns(command.ignore_file, with.ignored);
  try {
    for (const std::string& each : command.patterns) with.ignored.add(each);
  } catch (const std::invalid_argument& error) {
    throw usage_error(error.what());
  }
  with.peers = command.member.founders(with.state + "/raft/log");
}

awaitable<void> serve(real::env& env, stop_signal& signal, const node_command& command) {
  live_files::node_options options = command.node;
  const auto log = component_logger("live");
  const data_directory users = open_data_directory(options.folder);
  (void)open_data_directory(options.state);
  const real::file_lock only_process = raft::lock_node_directory(env, options.state);
  live_files::hide_from_other_users(options.state);
  options.store = live_files::open_store_directory(options.folder, options.state);
  if (live_files::is_mount_point(options.folder)) options.ignored.add("/lost+found/");
  const std::unique_ptr<node> self = co_await node::open(env, options, log);
  const auto http =
      announce_ready(env, {{"node", options.listen}}, users, self->monitor(), options.listen.host, command.http);
  first_failure failure;
  co_await failure.of(signal.serve(*self));
  if (http) co_await failure.of(http->close());
  co_await failure.of(self->close());
  failure.rethrow();
}

exit_code run_node(node_command& command) {
  check(command);
  run_member_to_end([&](real::env& env, stop_signal& signal) { return serve(env, signal, command); });
  return exit_code::ok;
}

}  // namespace

int main(int argc, char** argv) {
  node_command command;
  program p("live_node", "Keeps a folder equal to those of the other nodes. Files may be edited on any of them.",
            {{"the first of three",
              "live_node --id 1 --listen 127.0.0.1:8001 --folder data/node1 "
              "--peer 1=127.0.0.1:8001,2=127.0.0.1:8002,3=127.0.0.1:8003"},
             {"a fourth, for `live_ctl add`", "live_node --id 4 --listen 127.0.0.1:8004 --folder data/node4 --join"}},
            [&] { return run_node(command); });
  p.describe_exit_codes({{exit_code::negative, unused_code}});
  add_tls_flags(p);
  CLI::App& root = p.root();
  live_files::node_options& with = command.node;
  command.member.add_to(root);
  add_path(root, "--folder", with.folder, "The folder; created when missing");
  add_path(root, "--state", with.state, "The node's own data directory, outside of the folder")
      ->default_str("FOLDER/../.replication/NAME");
  add_repeated(root, "--ignore", command.patterns, "PATTERN",
               "Neither send these paths nor put them into the folder, as in .gitignore; may be repeated");
  add_path(root, "--ignore-from", command.ignore_file, "A file of such patterns, read at the start");
  add_size(root, "--history", with.history_bytes, "Disk space for old versions");
  add_port(root, "--http", command.http, "Serve a live page, /metrics, /status, /healthz and /readyz on this port");
  add_option(root, "--cluster", with.cluster, "Name of the group; others are refused")->capture_default_str();
  add_operators(root, with.operators);
  add_sync(root, with.sync);
  return p.run(argc, argv);
}
