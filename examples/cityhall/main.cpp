// cityhall: a key-value store that ships its log. This file has the flags; node.hpp assembles a node.
#include "cityhall/commands.hpp"
#include "cityhall/positions.hpp"
#include "kit/encryption.hpp"
#include "kit/http/http_server.hpp"
#include "kit/load/flags.hpp"
#include "kit/operators.hpp"
#include "kit/value_argument.hpp"

namespace lockstep::cityhall {

using namespace examples;

namespace {

void add_server_options(CLI::App& to, node_command& options) {
  add_path(to, "--data-dir", options.data_dir, "Directory of log and snapshot; created when missing");
  add_host(to, "--host", options.host, "Address to listen on");
  add_port(to, "--http", options.http, probes_help);
  add_operators(to, options.operators, "promote a replica");
  add_sync(to, options.sync);
  add_option(to, "--snapshot-every", options.snapshot_every,
             "Records after which a snapshot is written, also earlier when the log grows large; 0: never")
      ->capture_default_str();
  add_size(to, "--retain-bytes", options.retain_bytes, "Log to keep after a snapshot, for replicas that lag; 0: all");
  add_size(to, "--log-segment-bytes", options.segment_bytes, "Size of a log file");
}

/// Adds a client command that takes no value.
CLI::App& add_question(program& to, CLI::App& client, const char* name, const char* text, const char* command_line,
                       client_command& command, method which) {
  return to.add_command(client, name, text, {{"for example", command_line}},
                        [&command, which] { return run_client(command, which); });
}

void add_leader(program& to, node_command& command) {
  CLI::App& leader = to.add_command(
      to.root(), "leader", "Accept writes and ship the log.",
      {{"on the usual ports", "cityhall leader --port 7878 --replication-port 7879 --data-dir /tmp/leader"},
       {"on free ports, which the ready: line names", "cityhall leader --port 0 --replication-port 0 --data-dir D"}},
      [&] { return run_node(command); });
  command.port = 7878;
  command.replication_port = 7879;
  add_port(leader, "--port", command.port, "Port for clients")->default_str("7878");
  add_port(leader, "--replication-port", command.replication_port, "Port for replicas")->default_str("7879");
  add_server_options(leader, command);
}

void add_replica(program& to, node_command& command) {
  CLI::App& replica = to.add_command(
      to.root(), "replica", "Follow a leader.",
      {{"follow", "cityhall replica --leader 127.0.0.1:7879 --data-dir /tmp/replica1"},
       {"and serve reads", "cityhall replica --leader 127.0.0.1:7879 --data-dir /tmp/replica1 --port 7880"},
       {"its status, running or not", "cityhall replica status --data-dir /tmp/replica1"}},
      [&] {
        if (command.leaders.empty()) throw usage_error("--leader is required");
        return run_node(command);
      });
  add_parsed(replica, "--leader", command.leaders, parse_addresses, "HOST:PORT,...",
             "The leader's replication address, and those of the nodes that may succeed it");
  add_port(replica, "--replication-port", command.replication_port, "Port for replicas, once this one is promoted");
  add_port(replica, "--port", command.port, "Port that serves reads; none by default");
  add_option(replica, "--id", command.id, "This replica's number, not the leader's 1")
      ->check(CLI::Range(std::uint64_t{2}, UINT64_MAX))
      ->capture_default_str();
  add_option(
      replica, "--on-divergence", command.on_divergence,
      "What to do with records that the leader lacks. repair: save and truncate them, unless the leader's history "
      "is older or unrelated. replace: follow such a leader too, after setting all data aside. stop: exit")
      ->check(CLI::IsMember({"repair", "replace", "stop"}))
      ->capture_default_str();
  add_server_options(replica, command);
  CLI::App& status = to.add_command(replica, "status", "Show what a replica's directory holds; takes no lock.",
                                    {{"as a table", "cityhall replica status --data-dir /tmp/replica1"},
                                     {"for a script", "cityhall replica status --data-dir /tmp/replica1 -o json"}},
                                    [&] { return show_status(command); });
  add_output(status, command.status_format);
}

void add_client(program& to, client_command& command) {
  CLI::App& client = to.add_command(to.root(), "client", "Ask a leader or a replica.",
                                    {{"write", "cityhall client --endpoints 127.0.0.1:7878 put city Nairobi"},
                                     {"read", "cityhall client --endpoints 127.0.0.1:7878 get city"}});
  add_one_endpoint(client, command.addr, "The node to call");
  add_duration(client, "--timeout", command.timeout,
               "How long to wait while nothing arrives, for the connection, the answer, or more of it; 0: for ever");
  add_output(client, command.format);
  add_flag(client, "--raw", command.raw, "Print bytes as they are: get without a newline, scan and watch not escaped");
  CLI::App& put =
      to.add_command(client, "put", "Set a key.",
                     {{"for example", "cityhall client --endpoints H:P put city Nairobi"},
                      {"the exact bytes of a file", "cityhall client --endpoints H:P put photo --file city.jpg"},
                      {"a value that begins with a dash", "cityhall client --endpoints H:P put low -- -5.5C"}},
                     [&] { return run_client(command, put_method); });
  add_option(put, "key", command.key)->required();
  value_rules rules;
  rules.most = max_value_bytes;
  add_value(to, put, "value", command.value, rules);
  CLI::App& get =
      to.add_command(client, "get", "Print a key's value.",
                     {{"for example", "cityhall client --endpoints H:P get city"},
                      {"the exact bytes into a file", "cityhall client --endpoints H:P get photo --file city.jpg"}},
                     [&] { return run_client(command, get_method); });
  add_option(get, "key", command.key)->required();
  add_value_file(get, command.file);
  add_parsed(get, "--min-position", command.min_position, parse_position, "POSITION",
             "Wait until the node has applied this write: the output of put, in quotes");
  CLI::App& del =
      add_question(to, client, "del", "Remove a key.", "cityhall client --endpoints H:P del city", command, del_method);
  add_option(del, "key", command.key)->required();
  CLI::App& scan = add_question(to, client, "scan", "Print the pairs whose key begins with PREFIX.",
                                "cityhall client --endpoints H:P scan user: --limit 10", command, scan_method);
  add_option(scan, "prefix", command.key);
  add_option(scan, "--limit", command.limit, "Print at most this many; 0: all");
  CLI::App& watch = add_question(to, client, "watch", "Print changes of keys that begin with PREFIX, from now on.",
                                 "cityhall client --endpoints H:P watch user:", command, watch_method);
  add_option(watch, "prefix", command.key);
  add_question(to, client, "status", "Show the status of a running node.", "cityhall client --endpoints H:P status",
               command, status_method);
  CLI::App& promote = add_question(to, client, "promote", "Make this replica the leader; the old one hands over.",
                                   "cityhall client --endpoints H:P promote", command, promote_method);
  add_flag(promote, "--force", command.forces, "Go on if the leader answers, but its last writes cannot be fetched");
  CLI::App& bench = to.add_command(
      client, "bench", load::description,
      {{"ten seconds of puts and gets, at the leader", "cityhall client --endpoints H:P bench"},
       {"only puts, for a script", "cityhall client --endpoints H:P -o json bench --clients 256 --reads 0"}},
      [&] { return run_bench(command); });
  load::add_flags(to, bench, command.bench, {.most_bytes = max_value_bytes});
}

void add_verify(program& to, verify_command& command) {
  CLI::App& verify = to.add_command(to.root(), "verify", "Prove by their chains that two data directories are equal.",
                                    {{"leader and replica", "cityhall verify /tmp/leader /tmp/replica1"}},
                                    [&] { return verify_directories(command); });
  add_option(verify, "first", command.first)->required();
  add_option(verify, "second", command.second)->required();
}

}  // namespace
}  // namespace lockstep::cityhall

int main(int argc, char** argv) {
  using namespace lockstep::cityhall;
  program all("cityhall", "A key-value store whose leader ships its log to replicas.",
              {{"a leader", "cityhall leader --port 7878 --replication-port 7879 --data-dir /tmp/leader"},
               {"a replica", "cityhall replica --leader 127.0.0.1:7879 --data-dir /tmp/replica1"},
               {"a write", "cityhall client --endpoints 127.0.0.1:7878 put city Nairobi"},
               {"the status of a replica", "cityhall replica status --data-dir /tmp/replica1"}});
  all.describe_exit_codes(
      {{exit_code::ok, "success, also for del of a missing key"},
       {exit_code::negative, "key not found, node unhealthy, histories differ, write lost, or promotion refused"},
       {exit_code::unreachable, "cannot connect, or the node is not the leader, is overloaded or has no copy yet"},
       {exit_code::outcome_unknown,
        "timed out, or the leader's disk is full or has failed: a write may have been applied"}});
  add_tls_flags(all);
  node_command leader, replica;
  client_command client;
  verify_command verify;
  add_leader(all, leader);
  add_replica(all, replica);
  add_client(all, client);
  add_verify(all, verify);
  return all.run(argc, argv);
}
