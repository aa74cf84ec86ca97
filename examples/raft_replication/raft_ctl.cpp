// raft_ctl: a client of a group of raft_nodes, for scripts. Any node answers, and forwards to the leader if necessary.
#include "kit/cli.hpp"
#include "kit/converse.hpp"
#include "kit/encryption.hpp"
#include "kit/kv/kv_codec.hpp"
#include "kit/load/flags.hpp"
#include "kit/peers.hpp"
#include "kit/value_argument.hpp"
#include "raft_replication/ctl.hpp"
#include "raft_replication/tables.hpp"

#include <fmt/format.h>
#include <unistd.h>

#include <csignal>
#include <cstdlib>

using namespace lockstep;
using namespace lockstep::raft_replication;
using namespace lockstep::examples;
using json = nlohmann::ordered_json;

namespace {

/// Earlier releases call the text format `table`.
bool parse_is_json(std::string_view text) {
  return text != "table" && parse_output_format(text) == output_format::json;
}

awaitable<void> carry_out(real::env& env, const ctl_command& command, exit_code& code) {
  const reply answer = co_await ask_any(env, command);
  code = exit_code_of(answer);
  const bool tabular = command.asked.what == verb::members && answer.ok();
  if (command.json) {
    const json out = tabular ? parse_words(answer) : as_json(command, answer);
    write_out(json_text(out, tabular ? 2 : -1) + "\n");
  } else if (tabular) {
    write_out(members_table(parse_words(answer)) + "\n");
  } else if (command.asked.what == verb::get && answer.ok()) {
    write_value(*answer.value, command.file, command.raw);
  } else if (answer.code == reply_code::absent && !command.file.empty()) {
    throw exit_error(code, describe(command.asked, answer));  // keep this text out of the file
  } else if (answer.code == reply_code::absent || answer.code == reply_code::differs || answer.ok()) {
    write_out(describe(command.asked, answer) + "\n");
  } else {
    throw exit_error(code, answer.words);
  }
}

/// Asks each endpoint for its own status.
awaitable<void> show_status(real::env& env, const ctl_command& command, exit_code& code) {
  json all = json::array();
  bool reached = false;
  for (const address& where : command.endpoints) {
    json one;
    one["endpoint"] = where.to_string();
    rpc_client node(env, connection_to(command, {where}));
    try {
      const json status = co_await status_of(node, command.timeout);
      one.update(status);
      reached = true;
    } catch (const exit_error& error) {
      one["error"] = error.what();
    }
    all.push_back(std::move(one));
  }
  code = reached ? exit_code::ok : exit_code::unreachable;
  write_out((command.json ? json_text(all, 2) : endpoints_table(all)) + "\n");
}

using action = awaitable<void> (*)(real::env&, const ctl_command&, exit_code&);

struct cas_values {
  std::optional<std::string> first, second;  // as typed
  std::string old_file, new_file;
};

/// Returns the content of `file` if one is named, and otherwise the next argument.
std::string take_value(program& p, std::vector<std::string>& typed, const std::string& file, const std::string& name) {
  std::string source = file;
  if (file.empty()) {
    if (typed.empty()) throw usage_error(name + " is required, or its file");
    source = std::move(typed.front());
    typed.erase(typed.begin());
    if (source != "-") return source;
  }
  if (source == "-") p.take_standard_input(name);
  try {
    return read_bytes(source, raft::kv::max_value_bytes);
  } catch (const std::invalid_argument& error) {
    throw usage_error(name + ": " + error.what());
  }
}

void take_cas_values(program& p, const cas_values& given, ctl_command& command) {
  std::vector<std::string> typed;
  for (const auto& each : {given.first, given.second}) {
    if (each) typed.push_back(*each);
  }
  if (command.absent && !given.old_file.empty()) throw usage_error("--absent: there is no OLD, and so no --old-file");
  if (!command.absent) command.asked.expected = take_value(p, typed, given.old_file, "old");
  command.asked.value = take_value(p, typed, given.new_file, "new");
  if (!typed.empty()) {
    throw usage_error("cas takes the key, the old value and the new one; with --absent no old one");
  }
}

exit_code run(ctl_command& command, verb what, action doing) {
  if (command.endpoints.empty()) throw usage_error("--endpoints is required");
  command.asked.what = what;
  if (!command.file.empty() && command.json && what == verb::get) {
    throw usage_error("get: --file takes the value as it is, and -o json prints it: name one of them");
  }
  if (what == verb::watch) {
    // Exit at once: every printed line is already flushed.
    for (const int number : {SIGINT, SIGTERM}) std::signal(number, [](int) { std::_Exit(0); });
  }
  exit_code code = exit_code::ok;
  run_client([&](real::env& env) { return doing(env, command, code); });
  return code;
}

/// Declares subcommands and their common arguments. It must exist until the program has run.
struct subcommands {
  program& of;
  ctl_command& command;
  const CLI::Option& timeout;

  CLI::App& add(const char* name, const char* text, verb what, const std::string& arguments,
                action doing = carry_out) const {
    const std::string line = "raft_ctl --endpoints H:P " + std::string(name) + arguments;
    return of.add_command(of.root(), name, text, {{"for example", line}}, [this, what, doing] {
      command.keeps_trying = timeout.count() != 0;
      return run(command, what, doing);
    });
  }
  void add_key(CLI::App& to) const { examples::add_option(to, "key", command.asked.key)->required(); }
  void add_node(CLI::App& to) const {
    examples::add_option(to, "id", command.asked.node)->required()->check(CLI::Range(std::uint64_t{1}, UINT64_MAX));
  }
};

void add_key_commands(const subcommands& all, program& p, ctl_command& command, cas_values& given) {
  CLI::App& get = all.add("get", "Print a key's value.", verb::get, " city");
  all.add_key(get);
  examples::add_flag(get, "--stale", command.asked.stale, "Read the endpoint's own copy, which may lag");
  add_value_file(get, command.file);
  CLI::App& put = all.add("put", "Set a key.", verb::put, " city Nairobi");
  all.add_key(put);
  add_value(p, put, "value", command.asked.value, {.most = raft::kv::max_value_bytes});
  all.add_key(all.add("del", "Remove a key.", verb::del, " city"));
  CLI::App& cas = all.add("cas", "Set a key that has the value OLD.", verb::cas, " city Nairobi Mombasa");
  all.add_key(cas);
  examples::add_option(cas, "old", given.first,
                       "The expected value; with --absent, the new value. - reads standard input");
  examples::add_option(cas, "new", given.second, "The new value");
  examples::add_option(cas, "--old-file", given.old_file, "Take OLD from a file")->type_name("FILE");
  examples::add_option(cas, "--file", given.new_file, "Take NEW from a file")->type_name("FILE");
  examples::add_flag(cas, "--absent", command.absent, "Set the key only if it is absent; takes no OLD");
  p.prepare(cas, [&] { take_cas_values(p, given, command); });
  all.add_key(
      all.add("watch", "Print a key's changes from now on, from any reachable endpoint.", verb::watch, " city", watch));
}

void add_bulk_commands(const subcommands& all, ctl_command& command) {
  const auto add_prefix = [&](CLI::App& to) {
    examples::add_option(to, "prefix", command.asked.key, "Only keys that begin with it");
    examples::add_flag(to, "--stale", command.asked.stale, "Read the endpoint's own copy; works without a majority");
  };
  add_prefix(all.add("keys", "List the keys.", verb::keys, " user/", list_keys));
  CLI::App& exporting = all.add("export", "Write a consistent copy of all pairs, one line of JSON each.", verb::keys,
                                " --file backup.jsonl", export_pairs);
  add_prefix(exporting);
  examples::add_option(exporting, "--file", command.file, "Output file; - is standard output, the default");
  all.add("import", "Put the pairs that export has written.", verb::put, " --file backup.jsonl", import_pairs)
      .add_option("--file", command.file, "Input file; - is standard input, the default");
}

void add_group_commands(const subcommands& all, ctl_command& command) {
  CLI::App& joining = all.add("add", "Add a node as a learner, without a vote.", verb::add, " 4 127.0.0.1:7104");
  all.add_node(joining);
  const auto parse_joining = [](std::string_view text) { return parse_member_address(text).to_string(); };
  add_parsed(joining, "address", command.asked.address, parse_joining, "HOST:PORT", "")->required();
  all.add_node(all.add("promote", "Make a learner a voter, once it has caught up.", verb::promote, " 4"));
  all.add_node(all.add("remove", "Remove a node from the group.", verb::remove, " 4"));
  all.add_node(all.add("transfer", "Transfer leadership to a node.", verb::transfer, " 2"));
  all.add("snapshot", "Take a snapshot on the endpoint, and compact its log.", verb::snapshot, "");
}

void add_bench_command(program& p, ctl_command& command, const CLI::Option& timeout) {
  CLI::App& measuring = p.add_command(
      p.root(), "bench", load::description,
      {{"ten seconds of puts and gets", "raft_ctl --endpoints H:P,H:P,H:P bench"},
       {"only puts, for a script", "raft_ctl --endpoints H:P,H:P,H:P -o json bench --clients 256 --reads 0"}},
      [&] {
        if (command.endpoints.empty()) throw usage_error("--endpoints is required");
        command.keeps_trying = timeout.count() != 0;
        bench(command);
        return exit_code::ok;
      });
  load::add_flags(p, measuring, command.bench, {.most_bytes = raft::kv::max_value_bytes});
  examples::add_flag(measuring, "--stale", command.asked.stale, "Gets read the endpoint's own copy, which may lag");
}

}  // namespace

int main(int argc, char** argv) {
  ctl_command command;
  program p("raft_ctl", "Reads, writes and manages a group of raft_nodes.",
            {{"the status of two nodes", "raft_ctl --endpoints 127.0.0.1:7101,127.0.0.1:7102 status"},
             {"a write", "raft_ctl --endpoints 127.0.0.1:7101,127.0.0.1:7102 put city Nairobi"},
             {"for a script", "raft_ctl --endpoints 127.0.0.1:7101 -o json get city"},
             {"a backup of all keys while the group runs",
              "raft_ctl --endpoints 127.0.0.1:7101 export --file backup.jsonl"}});
  p.describe_exit_codes(
      {{exit_code::ok, "success; for status, at least one node answered, even without a leader"},
       {exit_code::negative, "key not found (also for del), cas found another value, or the request was refused"},
       {exit_code::unreachable, "no node answers, or there is no leader (except for status)"},
       {exit_code::address_in_use, unused_code},
       {exit_code::data_dir_locked, unused_code},
       {exit_code::corruption, unused_code}});
  examples::add_tls_flags(p);
  add_endpoints(p.root(), command.endpoints,
                "Nodes to try; the first that knows the leader is used, and status asks all");
  add_parsed(p.root(), "-o,--output", command.json, parse_is_json, "{text,json}", "How to print the result")
      ->default_str("text");
  CLI::Option* const timeout = add_duration(p.root(), "--timeout", command.timeout,
                                            "How long an answer may take. If given, also how long to retry while no "
                                            "endpoint accepts a connection");
  examples::add_option(p.root(), "--cluster", command.cluster, "Name of the group")->capture_default_str();
  examples::add_flag(p.root(), "--raw", command.raw, "get, keys: print the bytes as they are, on a terminal too");

  const subcommands all{p, command, *timeout};
  all.add("status", "Show each endpoint's status.", verb::status, "", show_status);
  all.add("members", "List the group's members.", verb::members, "");
  cas_values given;
  add_key_commands(all, p, command, given);
  add_bulk_commands(all, command);
  add_group_commands(all, command);
  add_bench_command(p, command, *timeout);
  return p.run(argc, argv);
}
