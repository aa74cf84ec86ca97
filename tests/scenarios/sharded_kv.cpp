// The sharded store of examples/small/sharded_kv: hosts of many Raft groups that share connections and a journal. Every
// key is linearizable, and all shards serve again with any majority of the machines. Some runs have slow links
// throughout, and end with bursts: first beside crashes and changes of members, then alone and without an election.
#include "scenarios.hpp"

#include "small/sharded_kv/client.hpp"
#include "small/sharded_kv/store.hpp"

#include "lockstep/sim/check/linearizability.hpp"

#include <charconv>
#include <set>

namespace lockstep::scenarios {
namespace sharded_kv_scenario {

namespace kv = raft::kv;
using sharded_kv::verdict;

using store_type = sharded_kv::store<sim::env>;
using node_type = store_type::host_type::node_type;
using shard_work = std::function<awaitable<void>(node_type&, kv::machine&)>;

/// Puts at once, each followed by a get of its value.
struct burst {
  std::uint64_t count = 0;
  std::size_t bytes = 0;
  std::uint64_t ended = 0;
  std::uint64_t succeeded = 0;
};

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
  bool is_strained = false;
  burst ordered;
  node_id unwanted = 0;                         // the leaders remove this machine, and add the others back
  std::map<std::uint32_t, raft::term_t> terms;  // by shard
  std::map<std::uint32_t, std::size_t> voters;  // by shard, as its leader last saw them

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

awaitable<void> tend_shard(known& in, node_type& node, node_id id, std::uint32_t shard) {
  in.terms[shard] = std::max(in.terms[shard], node.core().term());
  if (node.core().leader() != id) co_return;
  in.voters[shard] = node.core().members().voters.incoming.size();
  raft::change_error why{};
  for (node_id each = 1; each <= 3; ++each) {
    const bool is_member = node.core().members().addresses.contains(each);
    const std::string where = "hosted";
    if (each == in.unwanted) {
      if (is_member) (void)co_await node.remove(each, 3s, why);
    } else if (!is_member) {
      (void)co_await node.add(each, where, 3s, why);
    } else if (!node.core().members().voters.contains(each)) {
      (void)co_await node.promote(each, 3s, why);
    }
  }
}

awaitable<void> tend_shards(sim::env& on, known& in, store_type& of, node_id id) {
  std::uint32_t shard = 0;
  const shard_work tend = [&](node_type& node, kv::machine&) { return tend_shard(in, node, id, shard); };
  for (;;) {
    co_await sleep_for(on, 500ms);
    for (shard = 0; shard < in.options.shards; ++shard) (void)co_await of.host().with(shard, tend);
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
  if (!in.led.contains(id) && !in.is_strained) co_return co_await store->run(nothing);
  task_group running(on.get_executor());
  running.spawn(store->run(nothing));
  if (in.is_strained) running.spawn(tend_shards(on, in, *store, id));
  if (in.led.contains(id)) running.spawn(count_leaders(on, *store, in.led[id]));
  co_await running.join();
}

awaitable<void> put(sim::env& on, known& in, sharded_kv::client<sim::env>& store, std::uint64_t number,
                    std::string key) {
  const sim::check::value_id id = ++in.values;
  const std::size_t padding = on.random() % 100 == 0 ? 20'000 : on.random() % 200;
  const std::string value = std::to_string(id) + std::string(padding, ' ');
  const auto op = in.history.put(number, key, id, in.now());
  const kv::command wanted{kv::operation::put, key, value, {}};
  const time_point asked = on.now();
  const sharded_kv::answer got = co_await store.ask(wanted, 3s);
  sim::simulation::require(got.is != verdict::not_done || in.is_strained || on.now() - asked > 500ms,
                           "a put was given up at once under a light load: " + got.text);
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

// --- strain

awaitable<void> put_and_get(known& in, sharded_kv::client<sim::env>& store, std::string key) {
  const std::string value = key + std::string(in.ordered.bytes, ' ');
  const kv::command writing{kv::operation::put, key, value, {}}, reading{kv::operation::get, key, {}, {}};
  sharded_kv::answer got = co_await store.ask(writing, 100s);
  if (got.is == verdict::done) got = co_await store.ask(reading, 100s);
  sim::simulation::require(got.is != verdict::done || got.text == value, "the value of " + key + " is lost");
  ++in.ordered.ended;
  if (got.is == verdict::done) ++in.ordered.succeeded;
}

awaitable<void> send_burst(sim::env& on, known& in) {
  sharded_kv::client<sim::env> store(on, in.options.host.cluster, in.options.host.machines);
  task_group calls(on.get_executor());
  for (std::uint64_t i = 0; i < in.ordered.count; ++i)
    calls.spawn(put_and_get(in, store, "burst" + std::to_string(++in.values)));
  co_await calls.join();
  co_await store.close();
  co_await sleep_for(on, 24h);  // a program that ends is started again
}

void begin_burst(sim::simulation& of, known& in, sim::random_stream& random) {
  const std::uint64_t count = std::uint64_t{1} << (random.chance(0.3) ? 0 : random.below(7));
  in.ordered = {count, static_cast<std::size_t>(random.between(200'000, 700'000) / count)};
  of.tell(std::to_string(count) + " puts of " + std::to_string(in.ordered.bytes) + " bytes");
  of.add("burst" + std::to_string(of.in().nodes().size()), [&in](sim::env& on) { return send_burst(on, in); });
}

bool ends_burst(known& in, duration within) {
  return in.world.run_until([&in] { return in.ordered.ended == in.ordered.count; }, within);
}

void draw_slow_links(sim::simulation& of, known& in) {
  sim::random_stream random = of.random("links");
  sim::network_options& links = of.in().net().options;
  links.bytes_per_second = std::uint64_t{125'000} << random.below(random.chance(0.7) ? 3 : 11);
  links.latency = std::chrono::microseconds(random.between(20, random.chance(0.5) ? 150'000 : 5000));
  links.buffer_bytes = std::size_t{1} << random.between(20, 22);
  const raft::host_options usual;
  in.options.host.group.core.election_timeout = usual.group.core.election_timeout;
  in.options.host.group.core.heartbeat_interval = usual.group.core.heartbeat_interval;
  of.tell("links carry " + std::to_string(links.bytes_per_second / 125'000) + " Mbit/s, with a round trip of " +
          std::to_string(2 * links.latency / 1ms) + " ms");
}

void disturb_burst(sim::simulation& of, known& in, sim::random_stream& random) {
  const auto pause = [&] { of.in().run_for(std::chrono::milliseconds(random.below(4000))); };
  begin_burst(of, in, random);
  const node_id leaves = random.below(4);
  for (int round = 0; round < 2; ++round) {
    if (random.chance(0.7)) in.unwanted = leaves;
    pause();
    sim::node& victim = *of.in().nodes()[random.below(3)];
    victim.crash();
    pause();
    victim.start();
  }
  in.unwanted = 0;
  sim::simulation::require(ends_burst(in, 90s), "a burst does not end after its faults");
  // A machine that has returned first catches up, and then takes over its shards.
  for (int rounds = 0;; ++rounds) {
    const auto terms = in.terms;
    const auto is_whole = [](const auto& each) { return each.second == 3; };
    const bool was_whole = std::all_of(in.voters.begin(), in.voters.end(), is_whole);
    of.in().run_for(12s);
    if (was_whole && terms == in.terms) return;
    sim::simulation::require(rounds < 8, "the members or the leaders do not settle");
  }
}

void measure_burst(sim::simulation& of, known& in, sim::random_stream& random) {
  const sim::network_options& links = of.in().net().options;
  const auto terms = in.terms;
  begin_burst(of, in, random);
  // A value goes to some machine, to its leader, to the followers, and back to the client.
  const std::uint64_t bytes = 4 * in.ordered.count * in.ordered.bytes;
  const duration allowed = std::chrono::milliseconds(bytes * 1500 / links.bytes_per_second) + 40 * links.latency + 2s;
  sim::simulation::require(ends_burst(in, allowed), "a burst takes over " + std::to_string(allowed / 1ms) + " ms");
  sim::simulation::require(in.ordered.succeeded == in.ordered.count, "a call of a burst has failed");
  of.in().run_for(3s);
  sim::simulation::require(terms == in.terms, "a burst has caused an election");
}

void strain(sim::simulation& of, known& in) {
  sim::random_stream random = of.random("bursts");
  in.longest_pause_ms = 3000;
  disturb_burst(of, in, random);
  measure_burst(of, in, random);
}

// --- the run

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
  in.is_strained = of.random("strain").chance(0.3);
  if (in.is_strained) draw_slow_links(of, in);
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
  if (in.is_strained) strain(of, in);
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
