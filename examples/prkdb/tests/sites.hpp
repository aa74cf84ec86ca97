// PrkDB nodes in the simulator, driven step by step from a test.
#pragma once

#include "prkdb/order.hpp"
#include "prkdb/prkdb.hpp"

#include <lockstep/sim.hpp>

#include <gmock/gmock.h>
#include <spdlog/spdlog.h>

namespace lockstep::prkdb {
using namespace std::chrono_literals;
using ::testing::HasSubstr;
using ::testing::Optional;
using contents = std::map<std::string, std::string>;

/// The kind and the text of what `work` throws.
inline std::pair<std::optional<fault>, std::string> failure_of(const std::function<void()>& work) try {
  work();
  return {};
} catch (const error& why) {
  return {why.kind(), why.what()};
}
#define EXPECT_FAULT(statement, kind, text) \
  EXPECT_THAT(failure_of([&] { (void)(statement); }), ::testing::Pair(fault::kind, HasSubstr(text)))

/// One machine. Changes to its settings count from its next start.
struct site {
  struct process {
    env& in;
    database db;
    replication_manager manager;
    task_group jobs;
  };

  replication_config config;
  storage kept = on_disk("data");
  std::function<void(builder&)> registers = [](builder& with) { with.register_collection<order>(); };
  std::function<awaitable<void>(process&)> background;
  sim::node* machine = nullptr;
  std::weak_ptr<process> running;

  static awaitable<void> program(env& in, site& self) {
    builder parts(in);
    self.registers(parts);
    const database db = parts.with_storage(self.kept).build();
    const std::shared_ptr<process> all(new process{in, db, {db, self.config}, task_group(in.get_executor())});
    co_await all->manager.start();
    self.running = all;
    if (self.background) all->jobs.spawn(self.background(*all));
    co_await all->manager.run();
  }

  [[nodiscard]] bool is_up() const { return !running.expired(); }
  [[nodiscard]] process& live() const {
    sim::simulation::require(is_up(), machine->name + " does not run: " + machine->failure_text());
    return *running.lock();
  }
  void start() {
    machine->start([this](env& in) { return program(in, *this); });
    machine->in().run_until([this] { return is_up() || !machine->running(); }, 1min);
  }
  void restart() {
    machine->crash();
    start();
  }

  /// Runs the world until `work` has ended in this process.
  template <class T>
  T finish(awaitable<T> work) {
    const auto result = std::make_shared<std::optional<T>>();
    finish(keep_result(std::move(work), result));
    return std::move(result->value());
  }
  void finish(awaitable<void> work) {
    const auto ended = begin(std::move(work));
    sim::simulation::require(machine->in().run_until([&] { return ended->has_value(); }, 10min),
                             "a call has not ended");
    if (**ended) std::rethrow_exception(**ended);
  }
  using ending = std::shared_ptr<std::optional<std::exception_ptr>>;
  ending begin(awaitable<void> work) {
    ending ended = std::make_shared<ending::element_type>();
    live().jobs.spawn(keep_ending(std::move(work), ended));
    return ended;
  }

  [[nodiscard]] node_status status() const { return live().manager.get_status(); }
  [[nodiscard]] bool is_healthy() const { return is_up() && status().health.healthy; }
  [[nodiscard]] bool leads() const { return is_up() && live().manager.is_leader(); }
  [[nodiscard]] collection<order> orders() const { return live().db.collection<order>(); }
  void promote() { finish(live().manager.promote()); }

  write_token write(const std::string& name, const std::string& key, std::optional<std::string> value) {
    return finish(live().db.write({{name, key, std::move(value)}}));
  }
  write_token put(const order& one) { return finish(orders().put(one)); }
  write_token put_orders(std::uint64_t first, std::uint64_t last) {
    write_token written;
    for (std::uint64_t id = first; id <= last; ++id) written = put({id, "ann", id});
    return written;
  }
  std::optional<order> get(std::uint64_t id, const read_options& fresh = {}) { return finish(orders().get(id, fresh)); }

  /// By "collection key".
  contents all() {
    contents found;
    const page got = finish(live().db.untyped()->scan({.collection = "", .limit = UINT32_MAX}));
    for (const item& each : got.items) found[each.collection + " " + each.key] = each.value;
    return found;
  }

 private:
  template <class T>
  static awaitable<void> keep_result(awaitable<T> work, std::shared_ptr<std::optional<T>> result) {
    T got = co_await std::move(work);
    result->emplace(std::move(got));
  }
  static awaitable<void> keep_ending(awaitable<void> work, ending ended) {
    try {
      co_await std::move(work);
      ended->emplace();
    } catch (...) {
      ended->emplace(std::current_exception());
    }
  }
};

/// Three machines, which the functions give their roles. It outlives its world.
struct trio {
  std::array<site, 3> sites;
  site& a = sites[0];
  site& b = sites[1];
  site& c = sites[2];

  void place_in(sim::world& in) {
    spdlog::set_level(std::getenv("PRKDB_LOG") != nullptr ? spdlog::level::info : spdlog::level::off);
    for (site& each : sites) {
      const std::string name = "n" + std::to_string(in.nodes().size() + 1);
      each.machine = &in.add_node(name);
      each.config.self_node = {name, name + ":1"};
      each.config.access.insecure = true;
    }
  }
  [[nodiscard]] std::vector<replica_node> others(const site& than) const {
    std::vector<replica_node> all;
    for (const site& each : sites) {
      if (&each != &than) all.push_back(each.config.self_node);
    }
    return all;
  }
  void follow_any(site& who) const {
    who.config.leader_address = others(who)[0].address + "," + others(who)[1].address;
  }
  void as_leader_and_followers() {
    a.config.followers = others(a);
    b.config.leader_address = c.config.leader_address = a.config.self_node.address;
  }
  void as_cluster() {
    for (site& each : sites) each.config.members = {a.config.self_node, b.config.self_node, c.config.self_node};
  }
  void as_regions() {
    for (site& each : sites) each.config.regions = others(each);
  }
  void resolve_by(const strategy& conflicts) {
    for (site& each : sites)
      each.registers = [conflicts](builder& with) { with.register_collection<order>(conflicts); };
  }
  void retain(std::uint64_t bytes) {
    for (site& each : sites) each.kept.retain_bytes = bytes;
  }
};

/// SEEDS=1000 in the environment searches longer; SEED=7 runs one.
template <class Run>
void explore_seeds(void (*scenario)(Run&), std::uint64_t cost = 1) {
  sim::explore_options options;
  const char* const count = std::getenv("SEEDS");
  const char* const only = std::getenv("SEED");
  options.seeds = only != nullptr ? 1 : ((count != nullptr ? std::stoull(count) : 40) + cost - 1) / cost;
  options.first_seed = only != nullptr ? std::stoull(only) : 1;
  options.shrink = false;
  const auto play = [scenario](sim::simulation& run) {
    const auto all = std::make_shared<Run>(run);
    run.keep(all);
    scenario(*all);
  };
  const auto found = sim::explore({"prkdb", "", play}, options);
  EXPECT_EQ(found.failures, 0u) << sim::explain(*found.failure, {});
}

struct simulated_test : ::testing::Test, trio {
  sim::world world{1};

  simulated_test() { place_in(world); }

  bool comes_true(const std::function<bool()>& condition, duration limit = 2min) {
    for (const duration end = world.elapsed() + limit; !condition() && world.elapsed() < end;) world.run_for(10ms);
    return condition();
  }
  void start_all() {
    for (site& each : sites) each.start();
    ASSERT_TRUE(comes_true([&] { return a.is_healthy() && b.is_healthy() && c.is_healthy(); }))
        << a.machine->failure_text();
  }
  site& leader() { return a.leads() ? a : b.leads() ? b : c; }
  bool become_equal(site& one, site& other) {
    return comes_true([&] { return one.is_healthy() && other.is_healthy() && one.all() == other.all(); });
  }
  void isolate(const site& who) { change_paths(who, &sim::network::block); }
  void rejoin(const site& who) { change_paths(who, &sim::network::unblock); }

 private:
  void change_paths(const site& of, void (sim::network::*change)(const sim::machine&, const sim::machine&)) {
    for (const site& other : sites) {
      if (&other == &of) continue;
      (world.net().*change)(*of.machine, *other.machine);
      (world.net().*change)(*other.machine, *of.machine);
    }
  }
};

}  // namespace lockstep::prkdb
