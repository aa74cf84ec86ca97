// The sharded store of examples/sharded_kv: hosts of many Raft groups that share connections and a journal. Every key
// is linearizable, and all shards serve again with any majority of the machines.
#include "scenarios.hpp"

#include "sharded_kv/client.hpp"
#include "sharded_kv/store.hpp"

#include "lockstep/sim/check/linearizability.hpp"

#include <charconv>
#include <set>

namespace lockstep::scenarios {
namespace sharded_kv_scenario {

namespace kv = raft::kv;
using sharded_kv::verdict;

struct known {
  explicit known(sim::world& in) : world(in) {}
  sim::world& world;
  sharded_kv::store_options options;
  std::size_t keys = 0;
  std::uint64_t longest_pause_ms = 0;
  sim::check::kv_history history;
  sim::check::value_id values = 0;
  std::set<std::string> written;       // the keys of recent puts that succeeded
  std::map<node_id, std::size_t> led;  // by machine; one that has an entry at its start keeps it current

  [[nodiscard]] sim::check::moment now() const { return static_cast<sim::check::moment>(world.elapsed().count()); }
};

std::string key_of(std::size_t number) { return "key" + std::to_string(number); }
std::string directory_of(std::uint32_t shard) { return "/kv/" + raft::hosted_folder(shard); }

awaitable<void> count_leaders(sim::env& on, sharded_kv::store<sim::env>& of, std::size_t& led) {
  for (;;) {
    const raft::host_status now = co_await of.status();
    led = now.led;
    co_await sleep_for(on, 500ms);
  }
}

// The lanes share the simulated thread, and their number changes at each start.
awaitable<void> machine(sim::env& on, known& in, node_id id) {
  sharded_kv::store_options options = in.options;
  options.host.id = id;
  error_code ec;
  auto listening = on.listen(options.host.machines.at(id), ec);
  if (ec) throw system_error(ec);
  std::vector<sim::env*> lanes(1 + on.random() % 3, &on);
  const auto store = co_await sharded_kv::store<sim::env>::open(on, options, std::move(listening), std::move(lanes));
  const std::function<void()> nothing = [] {};
  if (!in.led.contains(id)) co_return co_await store->run(nothing);
  task_group running(on.get_executor());
  running.spawn(store->run(nothing));
  running.spawn(count_leaders(on, *store, in.led[id]));
  co_await running.join();
}

awaitable<void> put(sim::env& on, known& in, sharded_kv::client<sim::env>& store, std::uint64_t number,
                    std::string key) {
  const sim::check::value_id id = ++in.values;
  const std::size_t padding = on.random() % 100 == 0 ? 20'000 : on.random() % 200;
  const std::string value = std::to_string(id) + std::string(padding, ' ');
  const auto op = in.history.put(number, key, id, in.now());
  const kv::command wanted{kv::operation::put, key, value, {}};
  const sharded_kv::answer got = co_await store.ask(wanted, 3s);
  if (got.is == verdict::done) {
    in.history.done(op, in.now());
    in.written.insert(key);
  } else if (got.is != verdict::unknown) {
    in.history.failed(op, in.now());
  }
}

awaitable<void> get(known& in, sharded_kv::client<sim::env>& store, std::uint64_t number, std::string key) {
  const auto op = in.history.get(number, key, in.now());
  const kv::command wanted{kv::operation::get, key, {}, {}};
  const sharded_kv::answer got = co_await store.ask(wanted, 3s);
  if (got.is != verdict::done) co_return in.history.failed(op, in.now());
  sim::check::value_id id = sim::check::absent;
  std::from_chars(got.text.data(), got.text.data() + got.text.size(), id);
  in.history.read(op, id, in.now());
}

awaitable<void> visit(sim::env& on, known& in, std::uint64_t number) {
  sharded_kv::client<sim::env> store(on, in.options.host.cluster, in.options.host.machines);
  for (;;) {
    const std::string key = key_of(on.random() % in.keys);
    if (on.random() % 2 == 0) co_await get(in, store, number, key);
    co_await put(on, in, store, number, key);
    co_await sleep_for(on, std::chrono::milliseconds(on.random() % in.longest_pause_ms));
  }
}

bool serves_all_keys(sim::simulation& of, known& in) {
  in.written.clear();
  in.longest_pause_ms = 100;
  const auto all_written = [&in] { return in.written.size() == in.keys; };
  return of.in().run_until(all_written, 120s);
}

// A founder that has missed the founding of a shard does not vote in it until a leader has filled it.
void require_service_by(sim::simulation& of, known& in, const std::vector<sim::node*>& survivors) {
  if (serves_all_keys(of, in)) return;
  for (std::size_t number = 0; number < in.keys; ++number) {
    const std::string key = key_of(number);
    const std::string marker = directory_of(sharded_kv::shard_of(key, in.options.shards)) + "/unfilled";
    const auto waits = [&marker](const sim::node* it) { return it->storage.exists(marker); };
    sim::simulation::require(in.written.contains(key) || std::any_of(survivors.begin(), survivors.end(), waits),
                             key + " took no put for 120 s with two of three machines");
  }
}

void require_spread_after_restarts(sim::simulation& of, known& in) {
  const auto& nodes = of.in().nodes();
  for (std::size_t client = 3; client < nodes.size(); ++client) nodes[client]->crash();
  for (node_id id = 1; id <= 3; ++id) {
    nodes[id - 1]->crash();
    of.in().run_for(4s);
    in.led[id] = 0;
    nodes[id - 1]->start();
    of.in().run_for(4s);
  }
  const auto is_spread = [&in] {
    const auto [least, most] = std::minmax({in.led[1], in.led[2], in.led[3]});
    return in.led[1] + in.led[2] + in.led[3] == in.options.shards && most <= least + 1;
  };
  sim::simulation::require(of.in().run_until(is_spread, 30s), "the leaders are not spread over the machines");
}

void draw_options(sim::simulation& of, known& in) {
  sim::random_stream random = of.random("shards");
  in.options.shards = static_cast<std::uint32_t>(1 + random.below(6));
  in.keys = in.options.shards + 2;
  in.longest_pause_ms = random.chance(0.5) ? 100 : 3000;  // the latter lets groups go quiet
  raft::host_options& host = in.options.host;
  host.cluster = "kv";
  host.directory = "/kv";
  for (node_id id = 1; id <= 3; ++id) host.machines[id] = address("n" + std::to_string(id), 7000);
  host.group.log = drawn_log_options(of.random("log options"));
  host.group.log.shrinks_when_idle = random.chance(0.7);
  host.group.snapshot_after_bytes = std::uint64_t{2000} << random.below(6);
  host.group.keep_log_bytes = 0;
  host.group.core.election_timeout = std::chrono::milliseconds(300 + random.below(1000));
  host.group.core.heartbeat_interval = host.group.core.election_timeout / 5;
  host.journal.log = drawn_log_options(of.random("journal options"));
  host.journal.checkpoint_bytes = std::uint64_t{4000} << random.below(8);
  host.journal.direct_bytes = std::size_t{256} << random.below(8);
}

void run(sim::simulation& of) {
  const auto owner = std::make_shared<known>(of.in());
  known& in = *owner;
  of.keep(owner);
  draw_options(of, in);
  std::vector<sim::node*> survivors;
  for (const auto& [id, where] : in.options.host.machines) {
    survivors.push_back(&of.add(where.host, [&in, id = id](sim::env& on) { return machine(on, in, id); }));
  }
  survivors.erase(survivors.begin() + static_cast<std::ptrdiff_t>(of.random("survivors").below(3)));
  for (std::uint64_t i = 1; i <= 3; ++i) {
    survivors.push_back(&of.add("client" + std::to_string(i), [&in, i](sim::env& on) { return visit(on, in, i); }));
  }
  // No disk is damaged in this scenario, so every directory must open after every crash.
  of.on_end = [](sim::node& ended) {
    try {
      if (ended.failure()) std::rethrow_exception(ended.failure());
    } catch (const system_error& error) {
      if (error.code() == errc::corrupt || error.code() == errc::diverged) throw;
    }
  };
  sim::fault_plan_options faults;
  faults.lasts = 20s;
  of.chaos(faults);
  of.calm(survivors);
  require_service_by(of, in, survivors);
  of.calm();
  sim::simulation::require(serves_all_keys(of, in), "a shard took no put for 120 s after all faults");
  sim::simulation::require(sim::check::check_linearizable(in.history).broken());
  for (const auto& each : of.in().nodes()) {
    for (std::uint32_t shard = 0; shard < in.options.shards; ++shard) {
      const std::string refill = directory_of(shard) + "/refill";
      sim::simulation::require(!each->storage.exists(refill), each->name + " has lost acknowledged records: " + refill);
    }
  }
  if (of.random("spread").chance(0.25)) require_spread_after_restarts(of, in);
}

}  // namespace sharded_kv_scenario

sim::scenario sharded_store() {
  return {"sharded_kv", "many Raft groups on shared connections and one journal, each key linearizable",
          &sharded_kv_scenario::run};
}

}  // namespace lockstep::scenarios
