// sharded_kv: a key-value store whose shards are Raft groups on shared machines. store.hpp assembles it.
#include "kit/encryption.hpp"
#include "kit/http/http_server.hpp"
#include "kit/load/bench.hpp"
#include "kit/load/flags.hpp"
#include "kit/operators.hpp"
#include "kit/peers.hpp"
#include "kit/value_argument.hpp"
#include "program.hpp"

#include <thread>

namespace lockstep::sharded_kv {
namespace {

std::map<node_id, address> parse_machines(std::string_view list) {
  std::map<node_id, address> machines;
  if (list.find('=') == std::string_view::npos) {
    for (const address& where : examples::parse_addresses(list)) machines.emplace(machines.size() + 1, where);
    return machines;
  }
  for (const auto& [id, where] : examples::parse_peers({std::string(list)})) machines.emplace(id, address(where));
  return machines;
}

void add_node_command(examples::program& to, command_line& given) {
  CLI::App& node = to.add_command(to.root(), "node", "Run one machine of the store.",
                                  {{"the first machine", "sharded_kv node --id 1"}}, [&] { return run_node(given); });
  examples::add_option(node, "--id", given.id, "This machine's id in --endpoints")->required();
  examples::add_path(node, "--data-dir", given.data_dir, "Directory of the shards; created when missing")
      ->default_str("sharded_kv-ID");
  examples::add_option(node, "--shards", given.shards, "Number of shards; the same on every machine and at every start")
      ->capture_default_str()
      ->check(CLI::Range(1, 100'000));
  given.threads = std::max(1U, std::thread::hardware_concurrency());
  examples::add_option(node, "--threads", given.threads, "Threads for the shards")
      ->capture_default_str()
      ->check(CLI::Range(1, 1024));
  examples::add_port(node, "--http", given.http, examples::probes_help);
  examples::add_operators(node, given.operators);
}

void add_backup_commands(examples::program& to, command_line& given) {
  CLI::App& backup =
      to.add_command(to.root(), "backup", "Copy all shards of the running store.",
                     {{"into a directory", "sharded_kv backup /backups/store"}}, [&] { return back_up(given); });
  examples::add_path(backup, "BACKUP", given.backup, "A directory; a shard's last backup stays until it is replaced")
      ->required();
  CLI::App& restoring = to.add_command(to.root(), "restore", "Restore all shards for one machine. Run it on each.",
                                       {{"the first machine", "sharded_kv restore /backups/store --id 1"}},
                                       [&] { return restore(given); });
  examples::add_path(restoring, "BACKUP", given.backup, "The directory of the backup")->required();
  examples::add_option(restoring, "--id", given.id, "This machine's id")->required();
  examples::add_path(restoring, "--data-dir", given.data_dir, "Directory of the shards; must be empty or missing")
      ->default_str("sharded_kv-ID");
}

void add_client_commands(examples::program& to, command_line& given) {
  const auto with_key = [&](const char* name, const char* what, const char* example,
                            raft::kv::operation op) -> CLI::App& {
    CLI::App& added =
        to.add_command(to.root(), name, what, {{"one key", example}}, [&given, op] { return ask(given, op); });
    examples::add_option(added, "key", given.key, "The key")->required();
    return added;
  };
  CLI::App& put = with_key("put", "Store a value.", "sharded_kv put city Nairobi", raft::kv::operation::put);
  examples::add_value(to, put, "value", given.value, {.most = raft::kv::max_value_bytes});
  examples::add_value_file(with_key("get", "Print a value.", "sharded_kv get city", raft::kv::operation::get),
                           given.file);
  with_key("del", "Delete a key.", "sharded_kv del city", raft::kv::operation::del);

  CLI::App& status = to.add_command(to.root(), "status", "Show how many shards each machine leads.",
                                    {{"exits with 1 unless all machines and shards are up", "sharded_kv status"}},
                                    [&] { return print_status(given); });
  examples::add_output(status, given.format);
  CLI::App& measuring =
      to.add_command(to.root(), "bench", load::description, {{"only puts", "sharded_kv bench --clients 256 --reads 0"}},
                     [&] { return bench(given); });
  examples::add_output(measuring, given.format);
  load::add_flags(to, measuring, given.bench, {.most_bytes = raft::kv::max_value_bytes});
}

}  // namespace
}  // namespace lockstep::sharded_kv

int main(int argc, char** argv) {
  using namespace lockstep;
  constexpr const char* on_this_machine = "1=127.0.0.1:7301,2=127.0.0.1:7302,3=127.0.0.1:7303";
  sharded_kv::command_line given;
  given.machines = sharded_kv::parse_machines(on_this_machine);
  examples::program p("sharded_kv", "A key-value store whose shards are Raft groups on shared machines.",
                      {{"three machines on this one", "for id in 1 2 3; do sharded_kv node --id $id & done"},
                       {"store a value", "sharded_kv put city Nairobi"}});
  p.describe_exit_codes(
      {{examples::exit_code::negative,
        "key not found (also for del); a refused backup or restore; for status, any machine or shard is down"},
       {examples::exit_code::unreachable, "cannot connect, no leader, or overloaded (except for status)"}});
  examples::add_tls_flags(p);
  examples::add_parsed(p.root(), "--endpoints,--machines", given.machines, sharded_kv::parse_machines,
                       "[ID=]HOST:PORT[,...]", "All machines of the store; without ids, they are numbered from 1")
      ->default_str(on_this_machine);
  examples::add_option(p.root(), "--cluster", given.cluster, "Name of the store; other names are refused")
      ->capture_default_str();
  examples::add_duration(p.root(), "--timeout", given.timeout, "How long a client's request may take");
  sharded_kv::add_node_command(p, given);
  sharded_kv::add_client_commands(p, given);
  sharded_kv::add_backup_commands(p, given);
  return p.run(argc, argv);
}
