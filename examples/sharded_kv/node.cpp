// sharded_kv node: runs one machine of the store.
#include "kit/http/http_server.hpp"
#include "kit/ready.hpp"
#include "kit/run.hpp"
#include "sharded_kv/program.hpp"
#include "sharded_kv/store.hpp"

#include <lockstep/env/env_threads.hpp>

namespace lockstep::sharded_kv {
namespace {

void require_descriptors(std::uint32_t shards) {
  const std::size_t needed = std::size_t{8} * shards + 256;
  const std::size_t limit = real::raise_descriptor_limit();
  if (limit >= needed) return;
  throw examples::usage_error(fmt::format("{} shards need {} open files, and ulimit -Hn is {}", shards, needed, limit));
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
  options.host.directory = given.data_dir.empty() ? fmt::format("sharded_kv-{}", given.id) : given.data_dir;
  options.host.on_damage = [](raft::group_number shard, const std::string& damage) {
    spdlog::warn("shard {}: {}", shard, damage);
  };
  options.shards = given.shards;
  options.operating.operators = given.operators;

  const address& where = given.machines.at(given.id);
  real::acceptor listening = examples::listen_on(env, where);
  const examples::data_directory data = examples::open_data_directory(options.host.directory);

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
  co_await steps.of(signal.run_until(machine->run(on_ready), close));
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
