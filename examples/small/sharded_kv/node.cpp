// sharded_kv node: runs one machine of the store.
#include "client.hpp"
#include "kit/doorkeeper.hpp"
#include "kit/http/http_server.hpp"
#include "kit/readiness_log.hpp"
#include "kit/ready.hpp"
#include "kit/run.hpp"
#include "program.hpp"
#include "store.hpp"

#include <lockstep/env/env_threads.hpp>

#include <algorithm>
#include <filesystem>

namespace lockstep::sharded_kv {
namespace {

void require_descriptors(std::uint32_t shards) {
  const std::size_t needed = std::size_t{8} * shards + 256;
  const std::size_t limit = real::raise_descriptor_limit();
  if (limit >= needed) return;
  throw examples::usage_error(fmt::format("{} shards need {} open files, and ulimit -Hn is {}", shards, needed, limit));
}

/// A directory keeps its number of shards for good, so an empty machine first compares its number with the others'.
/// @return empty if at least one machine has answered, and all that have answered agree; otherwise the reason to wait.
/// @throws system_error: wrong_cluster, if a machine with another number is part of a working store.
awaitable<std::string> compare_shards(client<real::env>& machines, const command_line& given) {
  constexpr duration limit = std::chrono::seconds(2);
  bool is_confirmed = false;
  std::string differences, failures;
  for (const auto& each : given.machines) {
    const node_id id = each.first;
    if (id == given.id) continue;
    std::vector<node_id> leaders;
    try {
      leaders = co_await machines.leaders(id, limit);
    } catch (const std::runtime_error& error) {
      failures += fmt::format("; machine {}: {}", id, error.what());
      continue;
    }
    if (leaders.size() == given.shards) {
      is_confirmed = true;
      continue;
    }
    const std::string difference = fmt::format("machine {} has --shards {}, not {}", id, leaders.size(), given.shards);
    if (std::any_of(leaders.begin(), leaders.end(), [](node_id leader) { return leader != 0; })) {
      throw system_error(errc::wrong_cluster, difference + "; start this machine with that number");
    }
    differences += "; " + difference;
  }
  if (is_confirmed && differences.empty()) co_return std::string();
  co_return "this machine is empty, and waits for the others to confirm its --shards" + differences + failures;
}

awaitable<void> log_readiness(real::env& env, store<real::env>& machine) {
  examples::readiness_log readiness(spdlog::default_logger());
  for (real::timer timer(env);;) {
    const raft::host_status seen = co_await machine.status();
    readiness.look(seen.not_ready, env.now());
    timer.expires_after(examples::readiness_log::period);
    const error_code cancelled = co_await timer.wait();
    if (cancelled) co_return;
  }
}

awaitable<void> look_at(store<real::env>& machine, raft::host_status& seen) { seen = co_await machine.status(); }

examples::monitored monitor(store<real::env>& machine, const store_options& options, raft::host_status& seen) {
  using examples::metric_text;
  examples::monitored made;
  made.refresh = [&] { return look_at(machine, seen); };
  made.not_ready = [&seen] { return seen.not_ready; };
  made.metrics = [&seen] {
    return metric_text("sharded_kv_shards", "The shards that are open on this machine.", seen.groups) +
           metric_text("sharded_kv_shards_ready", "The shards whose member here is ready.", seen.ready) +
           metric_text("sharded_kv_shards_led", "The shards that this machine leads.", seen.led);
  };
  made.directory = [&options] { return options.host.directory; };
  made.repairs = [&seen] { return seen.repairs; };
  return made;
}

awaitable<void> serve(real::env& env, stop_signal& signal, const command_line& given) {
  store_options options;
  options.host.id = given.id;
  options.host.cluster = given.cluster;
  options.host.machines = given.machines;
  options.host.directory = data_directory_of(given);
  options.host.on_damage = [](raft::group_number shard, const std::string& damage) {
    spdlog::warn("shard {}: {}", shard, damage);
  };
  options.shards = given.shards;
  options.operating.operators = given.operators;
  options.on_connection = examples::refusal_logger(spdlog::default_logger());

  const address& where = given.machines.at(given.id);
  real::acceptor listening = examples::listen_on(env, where);
  const examples::data_directory data = examples::open_data_directory(options.host.directory);
  if (std::filesystem::exists(file_paths::join(data.path, unfinished_restore))) {
    throw examples::usage_error(data.path + " has an unfinished restore: remove the directory, and restore it again");
  }
  client<real::env> others(env, given.cluster, given.machines);
  const bool is_empty = !std::filesystem::exists(file_paths::join(options.host.directory, raft::hosted_folder(0)));
  if (is_empty && given.machines.size() > 1) options.reason_to_wait = [&] { return compare_shards(others, given); };

  const real::env_threads threads(env, given.threads);
  const auto machine = co_await store<real::env>::open(env, options, std::move(listening), threads.all());
  raft::host_status seen;
  std::unique_ptr<examples::http_server> http;
  const std::function<void()> on_ready = [&] {
    http = examples::announce_ready(env, {{"listen", where}}, data, monitor(*machine, options, seen), where.host,
                                    given.http);
  };
  const std::function<awaitable<void>()> close = [&] { return machine->close(); };
  first_failure steps;
  task_group logging(env.get_executor());
  logging.spawn(log_readiness(env, *machine));
  co_await steps.of(signal.run_until(machine->run(on_ready), close));
  logging.cancel();
  co_await steps.of(logging.join());
  co_await steps.of(others.close());
  if (http) co_await steps.of(http->close());
  co_await steps.of(machine->close());  // run() is skipped after an early signal
  steps.rethrow();
}

}  // namespace

examples::exit_code run_node(const command_line& given) {
  if (!given.machines.contains(given.id))
    throw examples::usage_error(fmt::format("--id {} is not in --endpoints", given.id));
  require_descriptors(given.shards);
  examples::run_to_end([&](real::env& env, stop_signal& signal) { return serve(env, signal, given); });
  return examples::exit_code::ok;
}

}  // namespace lockstep::sharded_kv
