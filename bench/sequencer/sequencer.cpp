// lockstep_bench_sequencer: three nodes order messages over loopback TCP, each with its log on disk. The clients run at
// the leader, each with one message in flight. Prints throughput and latencies against the limits of the same run. With
// --failover, prints the time from the leader's failure to the next ordered message. docs/benchmarks.md defines the
// limits.
#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>

#include <cstdio>
#include <iostream>
#include <memory>

#include "clients.hpp"
#include "common.hpp"
#include "group.hpp"
#include "lockstep/frame/channel.hpp"

namespace lockstep::bench {
namespace {

using json = nlohmann::ordered_json;
using namespace std::chrono_literals;

struct run_options {
  std::vector<std::size_t> clients = {1, 16, 64, 1000};
  std::size_t bytes = 100;
  bool sync = false;
  std::string failover;
  std::int64_t heartbeat_ms = 100;
  std::int64_t leader_timeout_ms = 1000;
  double seconds = 2;
  std::size_t rounds = 3;
  std::string as = "table";
};

// --- The group

awaitable<void> run_member(node& on, sequencer_options options) {
  sequencer_member here(on.env, std::move(options));
  co_await here.open();
  co_await here.run();
}

/// Three nodes, of which one runs in this process, with the clients.
class group {
 public:
  /// @param here  the local node's id; the highest node leads.
  group(const run_options& with, node_id here) : directory_("sequencer") {
    std::filesystem::create_directories(directory_.path());
    sequencer_options options;
    const std::vector<std::string> names = free_addresses(group_size);
    for (std::size_t i = 0; i != group_size; ++i) options.members[i + 1] = *address::parse(names[i]);
    options.heartbeat_interval = std::chrono::milliseconds(with.heartbeat_ms);
    options.leader_timeout = std::chrono::milliseconds(with.leader_timeout_ms);
    options.sync = with.sync ? sync_policy::always : sync_policy::never;
    for (const auto& [id, where] : options.members) {
      options.id = id;
      options.directory = directory_.path() + "/" + std::to_string(id);
      if (id == here) {
        here_ = options;
      } else {
        const auto run = [&options](node& on) { return run_member(on, options); };
        others_[id] = std::make_unique<other_process>("node " + std::to_string(id), run);
      }
    }
  }

  /// Returns the local node's options. The other nodes already run; open this one on a loop created after them.
  [[nodiscard]] const sequencer_options& here() const noexcept { return here_; }
  [[nodiscard]] const other_process& process_of(node_id id) const {
    if (id == here_.id) throw std::runtime_error("node " + std::to_string(id) + " is unexpectedly the leader");
    return *others_.at(id);
  }
  /// Returns the CPU time that all nodes have used.
  [[nodiscard]] double processor_seconds() const {
    double sum = other_process::own_processor_seconds();
    for (const auto& [id, process] : others_) sum += process->processor_seconds();
    return sum;
  }

 private:
  const temporary directory_;
  sequencer_options here_;
  std::map<node_id, std::unique_ptr<other_process>> others_;
};

// --- Throughput and latency

struct result {
  std::size_t clients = 0;
  double per_second = 0;
  double p50 = 0, p99 = 0, p999 = 0;  // microseconds
  double batch = 0;                   // messages in one write of the leader's log
  double processor = 0;               // CPU microseconds per message, for the clients and all nodes
};

awaitable<void> measure(node& on, const group& nodes, std::size_t count, const run_options& with, result& into) {
  clients here(on.env, nodes.here());
  co_await here.open();
  const node_id leader = co_await here.led();
  if (leader != nodes.here().id) throw std::runtime_error("the clients' node is not the leader");
  const auto whole = std::chrono::duration_cast<duration>(std::chrono::duration<double>(with.seconds));
  (void)co_await here.talk(count, with.bytes, whole / 5);
  const double before = nodes.processor_seconds();
  clients::measured found = co_await here.talk(count, with.bytes, whole);
  into.processor = 1e6 * (nodes.processor_seconds() - before) / static_cast<double>(found.microseconds.size());
  std::vector<float>& all = found.microseconds;
  std::sort(all.begin(), all.end());
  into.clients = count;
  into.per_second = static_cast<double>(all.size()) / found.seconds;
  into.p50 = percentile(all, 0.5);
  into.p99 = percentile(all, 0.99);
  into.p999 = percentile(all, 0.999);
  into.batch = static_cast<double>(all.size()) / static_cast<double>(std::max<std::uint64_t>(found.writes, 1));
  co_await here.close();
}

// --- Limits of the same run

awaitable<void> send_back(node& on, descriptor& over) {
  channel from(on.env, stream_of(on, over), channel_options());
  try {
    for (;;) {
      const std::span<const frame_view> arrived = co_await from.receive_batch();
      for (const frame_view& each : arrived) co_await from.send(each.kind, each.id, each.payload);
    }
  } catch (const std::system_error&) {
    // The other side is done.
  }
}

awaitable<void> count_echoes(node& on, std::vector<descriptor>& ends, std::size_t count, std::size_t bytes,
                             double seconds, double& per_second) {
  const std::vector<std::byte> payload(bytes, std::byte{'x'});
  std::vector<channel> others;
  for (descriptor& each : ends) others.emplace_back(on.env, stream_of(on, each), channel_options());
  std::uint64_t echoes = 0;
  const stopwatch watch;
  for (; watch.seconds() < seconds; echoes += count) {
    for (channel& to : others) {
      for (std::size_t i = 0; i != count; ++i) {
        if (!to.try_send(1, i, payload)) co_await to.send(1, i, payload);
      }
    }
    for (channel& from : others) {
      for (std::size_t got = 0; got < count;) got += (co_await from.receive_batch()).size();
    }
  }
  per_second = static_cast<double>(echoes) / watch.seconds();
}

// Sends each client's message to two processes that echo it. The next round starts when all echoes have arrived.
double echoes_per_second(std::size_t count, std::size_t bytes, double seconds) {
  std::vector<descriptor> ends;
  std::vector<std::unique_ptr<other_process>> others;
  for (std::size_t i = 1; i != group_size; ++i) {
    auto [here, there] = tcp_pair();
    others.push_back(std::make_unique<other_process>("echo", [&end = there](node& on) { return send_back(on, end); }));
    ends.push_back(std::move(here));
  }
  double found = 0;
  node on;
  on.run(count_echoes(on, ends, count, bytes, seconds, found));
  return found;
}

struct row {
  result ours;
  double echoes = 0;           // sync off: messages per second without ordering
  double datasyncs = 0;        // sync on: datasync rate x batch
  double three_datasyncs = 0;  // the same for three logs on one disk

  [[nodiscard]] double limit() const { return echoes != 0 ? echoes : datasyncs; }
};

row measure(std::size_t count, const run_options& with) {
  row made;
  {
    group nodes(with, group_size);
    node on;
    on.run(measure(on, nodes, count, with, made.ours));
  }
  if (with.sync) {
    const std::size_t one = log_format::record_bytes(sequencer::entry_head_bytes + with.bytes);
    const auto bytes = static_cast<std::size_t>(made.ours.batch * static_cast<double>(one));
    made.datasyncs = made.ours.batch * datasyncs_per_second(bytes, with.seconds / 2);
    made.three_datasyncs = made.ours.batch * datasyncs_of_three(bytes, with.seconds / 2);
  } else {
    made.echoes = echoes_per_second(count, with.bytes, with.seconds / 2);
  }
  return made;
}

// --- Failover

// The clients run at a follower.
awaitable<void> fail_over(node& on, group& nodes, int signal, double& milliseconds) {
  clients here(on.env, nodes.here());
  co_await here.open();
  const node_id leads = co_await here.led();
  const other_process& leader = nodes.process_of(leads);
  task_group talking(on.env.get_executor());
  talking.spawn([](clients& at) -> awaitable<void> { (void)co_await at.talk(16, 100, 1h); }(here));
  (void)co_await here.ordered(0);
  real::timer timer(on.env);
  timer.expires_after(std::chrono::milliseconds(on.env.random() % 1000));  // between any two heartbeats
  (void)co_await timer.wait();
  const epoch_t before = here.node().core().epoch();
  const time_point failed = on.env.now();
  leader.send(signal);
  const time_point ordered = co_await here.ordered(before);
  milliseconds = std::chrono::duration<double, std::milli>(ordered - failed).count();
  here.stop();
  co_await talking.join();
  co_await here.close();
}

double milliseconds_to_fail_over(const run_options& with) {
  group nodes(with, 1);
  node on;
  double found = 0;
  on.run(fail_over(on, nodes, with.failover == "killed" ? SIGKILL : SIGSTOP, found));
  return found;
}

// --- Output

json to_json(const row& of) {
  return {{"clients", of.ours.clients},
          {"per_second", of.ours.per_second},
          {"p50_us", of.ours.p50},
          {"p99_us", of.ours.p99},
          {"p999_us", of.ours.p999},
          {"batch", of.ours.batch},
          {"processor_us", of.ours.processor},
          {"limit_per_second", of.limit()}};
}

void print_table(const std::vector<row>& rows, bool sync) {
  std::printf("%8s %12s %10s %10s %10s %8s %14s %14s %14s\n", "clients", "per second", "p50 us", "p99 us", "p99.9 us",
              "batch", "processors' us", sync ? "of datasyncs" : "of echoes", sync ? "of three logs'" : "");
  for (const row& each : rows) {
    std::printf("%8zu %12.0f %10.0f %10.0f %10.0f %8.1f %14.1f %14.2f", each.ours.clients, each.ours.per_second,
                each.ours.p50, each.ours.p99, each.ours.p999, each.ours.batch, each.ours.processor,
                each.ours.per_second / each.limit());
    if (sync) std::printf(" %14.2f", each.ours.per_second / each.three_datasyncs);
    std::printf("\n");
  }
}

void print_failover(const run_options& with) {
  const double bound = static_cast<double>(with.leader_timeout_ms + 2 * with.heartbeat_ms);
  std::vector<double> all(with.rounds);
  std::generate(all.begin(), all.end(), [&with] { return milliseconds_to_fail_over(with); });
  std::sort(all.begin(), all.end());
  const double median = all[all.size() / 2];
  if (with.as == "json") {
    const json one = {{"failover", with.failover}, {"ms", median}, {"limit_ms", bound}};
    std::cout << json{{"rows", json::array({one})}}.dump(2) << "\n";
    return;
  }
  std::printf("leader %s: the next message is ordered after %.0f ms (%.0f to %.0f), %.2f of %.0f ms\n",
              with.failover.c_str(), median, all.front(), all.back(), median / bound, bound);
}

void print_throughput(const run_options& with) {
  std::vector<std::vector<row>> rounds(with.rounds);
  for (std::vector<row>& rows : rounds) {
    for (const std::size_t count : with.clients) rows.push_back(measure(count, with));
  }
  // Selects the round with the median ratio for each number of clients.
  std::vector<row> chosen;
  for (std::size_t i = 0; i != with.clients.size(); ++i) {
    const auto ratio = [i](const std::vector<row>& of) { return of[i].ours.per_second / of[i].limit(); };
    std::sort(rounds.begin(), rounds.end(), [&](const auto& a, const auto& b) { return ratio(a) < ratio(b); });
    chosen.push_back(rounds[rounds.size() / 2][i]);
  }
  if (with.as == "table") return print_table(chosen, with.sync);
  json all = {{"sync", with.sync}, {"bytes", with.bytes}, {"rows", json::array()}};
  for (const row& each : chosen) all["rows"].push_back(to_json(each));
  std::cout << all.dump(2) << "\n";
}

int run(int argc, char** argv) {
  run_options options;
  CLI::App app("Measures three nodes that order messages over loopback TCP, each with its log on disk");
  app.add_option("--clients", options.clients, "numbers of clients at the leader, each with one message in flight")
      ->delimiter(',')
      ->check(CLI::Range(1, 1024));
  app.add_option("--bytes", options.bytes, "size of a message");
  app.add_flag("--sync", options.sync, "sync each message on a majority before answering it");
  app.add_option("--failover", options.failover, "measure the failover time after the leader is killed or stopped")
      ->check(CLI::IsMember({"killed", "stopped"}));
  app.add_option("--heartbeat", options.heartbeat_ms, "heartbeat interval in ms")->check(CLI::PositiveNumber);
  app.add_option("--leader-timeout", options.leader_timeout_ms, "leader timeout in ms")->check(CLI::PositiveNumber);
  app.add_option("--seconds", options.seconds, "duration of each measurement")->check(CLI::PositiveNumber);
  app.add_option("--rounds", options.rounds, "number of rounds; the median is printed")->check(CLI::PositiveNumber);
  app.add_option("-o,--output", options.as, "table or json")->check(CLI::IsMember({"table", "json"}));
  CLI11_PARSE(app, argc, argv);
  if (!options.failover.empty())
    print_failover(options);
  else
    print_throughput(options);
  return 0;
}

}  // namespace
}  // namespace lockstep::bench

int main(int argc, char** argv) {
  return lockstep::bench::run_program("lockstep_bench_sequencer", lockstep::bench::run, argc, argv);
}
