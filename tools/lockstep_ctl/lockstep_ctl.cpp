// lockstep-ctl: operates any Raft group: of raft::members, or of nodes that serve raft/operators.hpp.
#include "commands.hpp"
#include "service_commands.hpp"

#include "kit/cli.hpp"
#include "kit/converse.hpp"
#include "kit/data_directory.hpp"
#include "kit/encryption.hpp"

#include <lockstep/async/first_failure.hpp>

#include <array>
#include <limits>

using namespace lockstep;
using namespace lockstep::examples;

namespace {

using command = awaitable<void> (ctl::commands::*)();

awaitable<void> carry_out(real::env& env, const ctl::arguments& given, command which) {
  ctl::commands all(env, given);
  try {
    co_await (all.*which)();
  } catch (const std::system_error& error) {
    if (error.code() != std::errc::invalid_argument) throw;
    const std::string_view text = error.what();  // the library's refusal of a backup or of a directory
    throw exit_error(exit_code::negative, std::string(text.substr(0, text.rfind(": " + error.code().message()))));
  }
}

using service_command = awaitable<void> (ctl::service_commands::*)();

awaitable<void> carry_out(real::env& env, const ctl::arguments& given, service_command which) {
  ctl::service_commands all(env, given);
  first_failure failure;
  co_await failure.of((all.*which)());
  co_await failure.of(all.close());
  failure.rethrow();
}

address parse_member_address(std::string_view text) {
  address found = parse_address(text);
  if (!found.is_unix() && (found.port == 0 || found.is_wildcard())) {
    throw std::invalid_argument("'" + std::string(text) + "': other nodes cannot reach this address");
  }
  return found;
}

class command_line {
 public:
  command_line()
      : program_("lockstep-ctl", "Operate a group: your own service, or one of the example programs.",
                 {{"is every member ready?", "lockstep-ctl --cluster bank --endpoints db1:7101,db2:7101 status"}}) {
    program_.describe_exit_codes(
        {{exit_code::negative, "a member is not ready, a check has failed, or the request was refused or rejected"}});
    CLI::App& root = program_.root();
    add_option(root, "--cluster", given_.cluster, "The group's name")->type_name("NAME");
    add_endpoints(root, given_.endpoints, "Some of its members");
    const auto parse_group = [](std::string_view text) {
      return static_cast<std::uint32_t>(parse_number(text, 0, std::numeric_limits<std::uint32_t>::max()));
    };
    add_parsed(root, "--group", given_.group, parse_group, "NUMBER", "Which group, if the nodes are hosts of many");
    add_option(root, "--bearer", given_.token, "The token, if the nodes require one")
        ->envname("LOCKSTEP_BEARER")
        ->type_name("SECRET");
    add_duration(root, "--timeout", given_.timeout, "How long to try");
    add_output(root, given_.output);
    add_tls_flags(program_);

    add("status", "", "Ask each member whether it is ready. Exits with 1 unless all are, in one group.",
        &ctl::commands::status);
    add("members", "", "List the members.", &ctl::commands::members);
    add("verify", "", "Compare the states of all members. Exits with 1 if they differ.", &ctl::commands::verify);
    add_member_commands();
    add_backup_commands();
    add_service_commands();
  }

  int run(int argc, char** argv) { return program_.run(argc, argv); }

 private:
  void add_member_commands() {
    add_node_at(add("add", " 4 db4:7101", "Add a running node as a learner, or give a member a new address.",
                    &ctl::commands::add));
    add_node(add("promote", " 4", "Let a learner vote, once it has caught up.", &ctl::commands::promote), "ID",
             given_.node);
    add_node(add("remove", " 3", "Remove a member, unless the rest would lack a majority.", &ctl::commands::remove),
             "ID", given_.node);
    CLI::App& replace = add("replace", " 3 4 db4:7101", "Add and promote a running node, then remove the old one.",
                            &ctl::commands::replace);
    add_node(replace, "OLD", given_.old_node);
    add_node_at(replace);
    CLI::App& transfer =
        add("transfer", " 2", "Make a voter the leader, or promote a follower.", &ctl::commands::transfer);
    add_node(transfer, "ID", given_.node);
    add_flag(transfer, "--force", given_.is_forced, "Promote a follower even if acknowledged writes are lost");
  }

  void add_backup_commands() {
    CLI::App& backup = add("backup", " /backups/bank", "Copy the state of the running group.", &ctl::commands::back_up);
    add_path(backup, "BACKUP", given_.backup, "A directory; its last backup stays until this one is complete")
        ->required();
    CLI::App& restore =
        add("restore", " /backups/bank 1 /var/lib/bank",
            "Put a backup into a stopped member. Run it on each. Needs no --endpoints.", &ctl::commands::restore);
    add_restore_source(restore);
    const auto keep = [](std::string_view text) { return std::string(text); };
    add_parsed(restore, "ADDRESS", last_words_[0], keep, "HOST:PORT",
               "Under Raft: found a group of only this node, at this address");
    add_parsed(restore, "DIR", last_words_[1], keep, "PATH", "The member's directory, without data; required");
    add("snapshot", "", "Make each member take a snapshot. Exits with 1 unless all have.", &ctl::commands::snapshot);
    CLI::App& recover =
        add("recover", " 1 db1:7101 /var/lib/bank", "Found a new group from a stopped survivor. Needs no --endpoints.",
            &ctl::commands::recover);
    add_node_at(recover);
    add_path(recover, "DIR", given_.data_dir, "The survivor's data directory")->required();
    CLI::App& whole =
        add("recover-group", " 1 /var/lib/bank", "As recover, on one node only, but the voters stay. Also for a host.",
            &ctl::commands::recover_voters);
    add_node(whole, "ID", given_.node);
    add_path(whole, "DIR", given_.data_dir, "The directory of the stopped node or host")->required();
    CLI::App& hosted = add("restore-group", " --group 7 /backups/bank-7 1 /var/lib/bank",
                           "The earlier name of restore without ADDRESS.", &ctl::commands::restore);
    add_restore_source(hosted);
    add_path(hosted, "DIR", given_.data_dir, "The host's directory, which must lack this group")->required();
  }

  void add_restore_source(CLI::App& to) {
    add_path(to, "BACKUP", given_.backup, "The directory of the backup")->required();
    add_node(to, "ID", given_.node);
    add_flag(to, "--force", given_.is_forced, "Restore it even if it names another cluster or group");
  }

  // CLI11 cannot leave out a positional argument before the last one.
  void parse_restore_target() {
    const bool has_address = last_words_[1].has_value();
    if (!last_words_[0]) throw usage_error("DIR is required");
    try {
      if (has_address) given_.at = parse_member_address(*last_words_[0]);
      given_.data_dir = parse_path(*last_words_[has_address ? 1 : 0]);
    } catch (const std::invalid_argument& error) {
      throw usage_error(error.what());
    }
    const std::string& last = given_.data_dir;
    const bool is_address = last.starts_with("unix:") || (last.find('/') == std::string::npos && address::parse(last));
    if (is_address && !has_address) throw usage_error("DIR is required after the address " + last);
  }

  void add_service_commands() {
    add("shape", "", "Print a service's requests and their types.", &ctl::service_commands::shape);
    add_request(add("apply", R"( deposit '{"who": "ann", "amount": 5}')",
                    "Apply a service's request once, and print its answer. Exits with 1 if it is rejected.",
                    &ctl::service_commands::apply));
    CLI::App& read = add("read", R"( balance '{"who": "ann"}')", "Print a service's answer to a query.",
                         &ctl::service_commands::read);
    add_request(read);
    add_flag(read, "--stale", given_.is_stale, "Ask any member, even without a quorum");
    CLI::App& watch = add("watch", " ann", "Print a service's changes, one a line, until interrupted.",
                          &ctl::service_commands::watch);
    add_option(watch, "TOPIC", given_.topic, "Only the changes of this topic")->type_name("TEXT");
    const auto parse = [](std::string_view text) { return parse_number(text, 0, std::numeric_limits<index_t>::max()); };
    add_parsed(watch, "--after", given_.after, parse, "INDEX",
               "Continue after this record; a restored group gives a gap");
    add_units(watch);
  }

  void add_request(CLI::App& to) {
    add_option(to, "REQUEST", given_.request, "Its name or number")->type_name("NAME")->required();
    const auto keep = [](std::string_view text) { return std::string(text); };
    add_parsed(to, "VALUE", given_.value, keep, "JSON", "Its fields; - reads them from standard input");
    add_units(to);
  }

  void add_units(CLI::App& to) {
    add_flag(to, "--units", given_.shows_units, "Print durations and times with their units, as a request takes them");
  }

  template <class Command>
  CLI::App& add(const std::string& name, const std::string& sample, std::string description, Command which) {
    const bool needs_endpoints = !name.starts_with("restore") && !name.starts_with("recover");
    const auto action = [this, which, needs_endpoints, name] {
      if (name == "restore") parse_restore_target();
      if (given_.cluster.empty()) throw usage_error("--cluster is required");
      if (needs_endpoints && given_.endpoints.empty()) throw usage_error("--endpoints is required");
      run_client([&](real::env& env) { return carry_out(env, given_, which); });
      return exit_code::ok;
    };
    const std::string endpoints = needs_endpoints ? "--endpoints db1:7101 " : "";
    return program_.add_command(program_.root(), name, std::move(description),
                                {{"for the group bank", "lockstep-ctl --cluster bank " + endpoints + name + sample}},
                                action);
  }

  static void add_node(CLI::App& to, const std::string& name, node_id& target) {
    const auto parse = [](std::string_view text) { return parse_number(text, 1, std::numeric_limits<node_id>::max()); };
    add_parsed(to, name, target, parse, "NUMBER", "The node's id")->required();
  }

  void add_node_at(CLI::App& to) {
    add_node(to, "ID", given_.node);
    add_parsed(to, "ADDRESS", given_.at, parse_member_address, "HOST:PORT", "Where the others reach it")->required();
  }

  ctl::arguments given_;
  std::array<std::optional<std::string>, 2> last_words_;  // of restore: [ADDRESS] DIR
  program program_;
};

}  // namespace

int main(int argc, char** argv) { return command_line().run(argc, argv); }
