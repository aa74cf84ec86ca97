// prkdb demo: a leader and two followers in one process.

#include "kit/ready.hpp"
#include "kit/run.hpp"
#include "prkdb/order.hpp"
#include "prkdb/program/commands.hpp"

#include <deque>

namespace lockstep::prkdb {
using namespace examples;

namespace {

struct demo_flags {
  std::uint16_t port = 8080;
  address http{"127.0.0.1", 8090};
  address metrics{"127.0.0.1", 9091};
  bool once = false;
};

struct demo_node {
  demo_node(env& in, const replication_config& config)
      : db(builder(in).register_collection<order>().build()), manager(db, config) {}
  database db;
  replication_manager manager;
};

std::string demo_table(const std::deque<demo_node>& nodes) {
  constexpr std::string_view row = "{:<12}{:<17}{:<9}{:<23}{:<8}{:<7}{:<7}{}\n";
  std::string table = fmt::format(row, "", "address", "applied", "last change", "errors", "lag", "drift", "health");
  for (const demo_node& each : nodes) {
    const node_status now = each.manager.get_status();
    table += fmt::format(row, now.id, now.address, now.state.changes_applied, now.state.last_change_id.value_or("-"),
                         now.state.error_count, now.leads ? "-" : fmt::format("{:.1f} s", now.health.lag_seconds),
                         now.health.outbox_drift, now.health.error.value_or("healthy"));
  }
  return table;
}

awaitable<void> write_orders(env& in, const std::deque<demo_node>& nodes) {
  const collection<order> orders = nodes[0].db.collection<order>();
  write_token last;
  for (std::uint64_t id = 1; id <= 10; ++id) {
    const order next{id, fmt::format("customer-{}", id % 3), id * 100};
    last = co_await orders.put(next);
  }
  tell("wrote 10 orders\n");
  for (const demo_node& each : nodes) (void)co_await each.db.collection<order>().get(10, after(last));
  while (nodes[0].manager.get_health().outbox_drift != 0) co_await sleep_for(in, std::chrono::milliseconds(1));
}

awaitable<void> run_demo(env& in, stop_signal& signal, const demo_flags& flags) {
  std::deque<demo_node> nodes;
  metrics_server metrics(in, flags.metrics);
  for (int i = 0; i < 3; ++i) {
    replication_config config;
    config.self_node = {i == 0 ? "leader-1" : fmt::format("follower-{}", i),
                        fmt::format("localhost:{}", flags.port == 0 ? 0 : flags.port + i)};
    if (i != 0) config.leader_address = nodes[0].manager.self().address;
    co_await nodes.emplace_back(in, config).manager.start();
    metrics.add(nodes.back().manager);
  }
  http_api http(nodes[0].db, flags.http);
  co_await write_orders(in, nodes);
  tell(demo_table(nodes));
  if (!flags.once) {
    tell(fmt::format("page: http://{0}/   metrics: http://{0}/metrics   Ctrl+C stops\n",
                     metrics.local_address().to_string()));
    print_ready({{"node", address(nodes[0].manager.self().address)},
                 {"http", http.local_address()},
                 {"metrics", metrics.local_address()}});
    co_await signal.serve(nodes[2].manager);
  }
  co_await http.close();
  co_await metrics.close();
  for (auto each = nodes.rbegin(); each != nodes.rend(); ++each) co_await each->manager.close();
}

}  // namespace

void add_demo_command(program& to) {
  const auto flags = std::make_shared<demo_flags>();
  const auto work = [flags] { run_to_end([&](env& in, stop_signal& signal) { return run_demo(in, signal, *flags); }); };
  CLI::App& demo = to.add_command(to.root(), "demo", "Run a leader and two followers with ten orders, until Ctrl+C.",
                                  {{"on free ports", "prkdb demo --port 0 --http 0 --metrics 0"}}, action_of(work));
  add_port(demo, "--port", flags->port, "The leader's port; the followers take the next two");
  add_parsed(demo, "--http", flags->http, parse_http_address, "[HOST:]PORT", "The leader's HTTP API")
      ->default_str("8090");
  add_parsed(demo, "--metrics", flags->metrics, parse_http_address, "[HOST:]PORT", "Page, metrics and health")
      ->default_str("9091");
  add_flag(demo, "--once", flags->once, "End when the followers have the orders");
}

}  // namespace lockstep::prkdb
