// lockstep_bench_groups: what many Raft groups on one host cost while they are idle, and what they order when they are
// busy. docs/groups.md has the method.
#include <CLI/CLI.hpp>

#include <atomic>
#include <cstdio>
#include <fstream>
#include <list>

#include "common.hpp"
#include "group.hpp"
#include "lockstep/env/env_threads.hpp"
#include "lockstep/raft/host.hpp"
#include "raft_member.hpp"

#include <lockstep/env/sleep.hpp>

namespace lockstep::bench {
namespace {

using namespace std::chrono_literals;
using host = raft::host<no_machine>;
using group_work = std::function<awaitable<void>(host::node_type&, no_machine&)>;

struct layout {
  const char* name;
  std::size_t machines;
  std::size_t in_this_process;  // these share its threads
};
constexpr layout layouts[] = {{"three processes", 3, 1}, {"three hosts, one process", 3, 3}, {"one member", 1, 1}};

enum class syncing : std::uint8_t { off, shared, separate };

struct shape {
  layout on = layouts[0];
  std::uint32_t groups = 1;
  std::size_t threads = 1;
  syncing sync = syncing::shared;
  bool plain_sizes = false;  // those of a raft::node, which suit a busy group
};

/// A host with its server.
struct machine {
  explicit machine(real::env& env) : running(env.get_executor()) {}

  awaitable<void> open(real::env& env, raft::host_options options, std::vector<real::env*> threads) {
    groups = co_await host::open(env, options, std::move(threads));
    server_options serving;
    serving.channel = groups->hello();
    listening.emplace(env, options.machines.at(options.id), serving);
    groups->serve_on(*listening);
    running.spawn(listening->run());
    running.spawn(groups->run());
    for (const auto& each : options.machines) founders.push_back(each.first);
  }
  awaitable<void> add(std::uint32_t count) {
    for (std::uint32_t group = 0; group < count; ++group) co_await groups->add(group, founders);
  }
  awaitable<void> close() {
    co_await groups->close();
    co_await listening->close();
    co_await running.join();
  }

  std::unique_ptr<host> groups;
  std::optional<server> listening;
  std::vector<node_id> founders;
  task_group running;
};

awaitable<void> run_other_machine(node& on, raft::host_options options, shape of) {
  const real::env_threads threads(on.env, of.threads);
  machine here(on.env);
  co_await here.open(on.env, options, threads.all());
  co_await here.add(of.groups);
  co_await here.running.join();
}

/// The machines of one measurement. The first one leads every group.
struct cluster {
  explicit cluster(const shape& wanted) : of(wanted) {
    std::filesystem::create_directories(directory.path());
    for (const std::string& each : free_addresses(of.on.machines))
      addresses.emplace(addresses.size() + 1, address(each));
    for (node_id id = of.on.in_this_process + 1; id <= of.on.machines; ++id) {
      others.emplace_back("machine " + std::to_string(id),
                          [&](node& on) { return run_other_machine(on, options_of(id), of); });
    }
  }

  [[nodiscard]] raft::host_options options_of(node_id id) const {
    raft::host_options options;
    options.id = id;
    options.cluster = "bench";
    options.directory = directory.path() + "/" + std::to_string(id);
    options.machines = addresses;
    if (of.plain_sizes) options.group = raft::node_options();
    options.group.core.priority = id == 1 ? 100 : 0;
    options.group.log.sync = of.sync == syncing::off ? sync_policy::never : sync_policy::always;
    if (of.sync == syncing::separate) options.journal.direct_bytes = 0;
    return options;
  }

  awaitable<void> open(real::env& env, std::vector<real::env*> threads) {
    for (node_id id = 1; id <= of.on.in_this_process; ++id)
      co_await here.emplace_back(env).open(env, options_of(id), threads);
  }
  /// Adds the groups, and commits one command in each.
  awaitable<void> start(real::env& env) {
    for (machine& each : here) co_await each.add(of.groups);
    const time_point deadline = env.now() + 120s;
    for (std::uint32_t group = 0; group < of.groups;) {
      const raft::outcome done = co_await leader().propose(group, as_bytes("first"), 10s);
      if (done.ok()) ++group;
      if (env.now() > deadline) throw std::system_error(done.error, "group " + std::to_string(group));
      if (!done.ok()) co_await sleep_for(env, 10ms);
    }
  }
  awaitable<void> close() {
    for (machine& each : here) co_await each.close();
  }
  [[nodiscard]] double processor_seconds() const {
    double sum = other_process::own_processor_seconds();
    for (const other_process& each : others) sum += each.processor_seconds();
    return sum;
  }
  [[nodiscard]] host& leader() const { return *here.front().groups; }

  const shape of;
  const temporary directory{"groups"};
  std::map<node_id, address> addresses;
  std::list<other_process> others;
  std::list<machine> here;
};

// --- idle

double anonymous_kib() {
  std::ifstream status("/proc/self/status");
  std::string word;
  while (status >> word && word != "RssAnon:") continue;
  double kib = 0;
  status >> kib;
  return kib;
}

awaitable<void> print_idle_cost(real::env& env, const cluster& all, const char* when, double seconds) {
  co_await sleep_for(env, 4s);  // longer than a group takes to go quiet
  const double leader = other_process::own_processor_seconds(), follower = all.others.front().processor_seconds();
  co_await sleep_for(env, std::chrono::duration_cast<duration>(std::chrono::duration<double>(seconds)));
  std::printf("%s: the leaders' host takes %.2f %% of a core, a followers' host %.2f %%\n", when,
              100 * (other_process::own_processor_seconds() - leader) / seconds,
              100 * (all.others.front().processor_seconds() - follower) / seconds);
}

awaitable<void> measure_idle(node& on, cluster& all, double seconds) {
  co_await all.open(on.env, {});
  const double before = anonymous_kib();
  const stopwatch watch;
  co_await all.start(on.env);
  std::printf("%u groups were founded and took a command each in %.1f s\n", all.of.groups, watch.seconds());
  co_await print_idle_cost(on.env, all, "idle", seconds);
  std::printf("memory: %.1f KiB for each group\n", (anonymous_kib() - before) / all.of.groups);
  all.others.pop_back();
  co_await print_idle_cost(on.env, all, "idle, one machine down", seconds);
  co_await all.close();
}

// --- busy

struct load {
  std::size_t clients_per_group = 0;
  std::atomic<bool> ended = false;
};

awaitable<void> client(host::node_type& node, bytes_view command, const load& under) {
  while (!under.ended.load(std::memory_order_relaxed)) {
    const raft::outcome done = co_await node.propose(command, 10s);
    if (!done.ok()) throw std::system_error(done.error, "a proposal");
  }
}

// The clients run on their group's thread.
awaitable<void> load_group(host& on, std::uint32_t group, const load& under) {
  const group_work propose = [&under](host::node_type& node, no_machine&) -> awaitable<void> {
    const std::vector<std::byte> command(256, std::byte{'x'});
    const asio::any_io_executor executor = co_await this_coro::executor;
    task_group clients(executor);
    for (std::size_t i = 0; i < under.clients_per_group; ++i) clients.spawn(client(node, command, under));
    co_await clients.join();
  };
  (void)co_await on.with(group, propose);
}

awaitable<double> count_applied(const cluster& all) {
  index_t sum = 0;
  const group_work add = [&sum](host::node_type& node, no_machine&) -> awaitable<void> {
    sum += node.applied();
    co_return;
  };
  for (std::uint32_t group = 0; group < all.of.groups; ++group) (void)co_await all.leader().with(group, add);
  co_return static_cast<double>(sum);
}

/// One value for each round.
struct rounds_of {
  std::vector<double> per_second, cores;
};

awaitable<void> measure_busy(node& on, cluster& all, std::size_t clients, double seconds, rounds_of& into) {
  const real::env_threads threads(on.env, all.of.threads);
  co_await all.open(on.env, threads.all());
  co_await all.start(on.env);
  load under;
  under.clients_per_group = std::max<std::size_t>(clients / all.of.groups, 1);
  task_group loads(on.env.get_executor());
  for (std::uint32_t group = 0; group < all.of.groups; ++group) loads.spawn(load_group(all.leader(), group, under));
  const auto lasts = std::chrono::duration_cast<duration>(std::chrono::duration<double>(seconds));
  co_await sleep_for(on.env, lasts / 2);
  const stopwatch watch;
  const double used = all.processor_seconds();
  const double before = co_await count_applied(all);
  co_await sleep_for(on.env, lasts);
  const double after = co_await count_applied(all);
  into.per_second.push_back((after - before) / watch.seconds());
  into.cores.push_back((all.processor_seconds() - used) / watch.seconds());
  under.ended = true;
  first_failure steps;
  co_await steps.of(loads.join());
  co_await all.close();
  steps.rethrow();
}

struct run_options {
  std::uint32_t groups = 0;
  std::size_t threads = 2;
  std::size_t clients = 1024;
  syncing sync = syncing::off;
  double seconds = 0;
  std::size_t rounds = 3;
  std::string layout;
  bool plain_sizes = false;
};

double median(std::vector<double> of) {
  std::sort(of.begin(), of.end());
  return of[of.size() / 2];
}

void print_busy(const run_options& with) {
  std::printf("%-26s %16s %16s %16s  %s\n", "commands a second (cores)", "one group", "groups, 1 thread",
              "groups, threads", "ratio (range)");
  for (const layout& each : layouts) {
    if (!with.layout.empty() && with.layout != each.name) continue;
    const shape shapes[] = {{each, 1, 1, with.sync, true},
                            {each, with.groups, 1, with.sync, with.plain_sizes},
                            {each, with.groups, with.threads, with.sync, with.plain_sizes}};
    rounds_of measured[3];
    std::vector<double> ratios;
    for (std::size_t round = 0; round < with.rounds; ++round) {
      for (std::size_t i = 0; i < 3; ++i) {
        cluster all(shapes[i]);  // forks before this process has threads
        node on(each.in_this_process);
        on.run(measure_busy(on, all, with.clients, with.seconds, measured[i]));
        all.here.clear();
      }
      ratios.push_back(measured[2].per_second.back() / measured[0].per_second.back());
    }
    std::printf("%-26s", each.name);
    for (const rounds_of& column : measured)
      std::printf(" %9.0f (%.2f)", median(column.per_second), median(column.cores));
    std::sort(ratios.begin(), ratios.end());
    std::printf("  %.2f (%.2f-%.2f)\n", median(ratios), ratios.front(), ratios.back());
  }
}

int run(int argc, char** argv) {
  run_options with;
  CLI::App app("Measures many Raft groups on each of three machines, over loopback TCP");
  app.require_subcommand(1);
  CLI::App* const idle = app.add_subcommand("idle", "processor time and memory of idle groups")->fallthrough();
  CLI::App* const busy = app.add_subcommand("busy", "throughput of many groups, against one group")->fallthrough();
  app.add_option("--groups", with.groups, "number of groups (idle: 1000, busy: 16)")->check(CLI::PositiveNumber);
  app.add_option("--seconds", with.seconds, "of each measurement (idle: 30, busy: 1)")->check(CLI::PositiveNumber);
  busy->add_option("--threads", with.threads, "threads of each host")->check(CLI::PositiveNumber);
  busy->add_option("--clients", with.clients, "proposals in flight, in all groups together")
      ->check(CLI::PositiveNumber);
  busy->add_flag_callback(
      "--sync", [&] { with.sync = syncing::shared; }, "sync each proposal on a quorum first");
  busy->add_flag_callback(
      "--separate-syncs", [&] { with.sync = syncing::separate; }, "the same without the journal");
  busy->add_flag("--plain-sizes", with.plain_sizes, "give each of the many groups the buffers of a plain raft::node");
  std::vector<std::string> names;
  for (const layout& each : layouts) names.emplace_back(each.name);
  busy->add_option("--layout", with.layout, "measure only this row")->check(CLI::IsMember(names));
  busy->add_option("--rounds", with.rounds, "number of rounds; medians are printed")->check(CLI::PositiveNumber);
  CLI11_PARSE(app, argc, argv);
  if (with.groups == 0) with.groups = *idle ? 1000 : 16;
  if (with.seconds == 0) with.seconds = *idle ? 30 : 1;
  real::raise_descriptor_limit();
  if (*busy) {
    print_busy(with);
  } else {
    cluster all({layouts[0], with.groups, 1, syncing::shared});
    node on;
    on.run(measure_idle(on, all, with.seconds));
    all.here.clear();
  }
  return 0;
}

}  // namespace
}  // namespace lockstep::bench

int main(int argc, char** argv) {
  return lockstep::bench::run_program("lockstep_bench_groups", lockstep::bench::run, argc, argv);
}
