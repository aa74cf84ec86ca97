// One leader, two followers, ten orders, and metrics on port 9091, until Ctrl+C.
#include <lockstep/run.hpp>
#include <prkdb/order.hpp>
#include <prkdb/prkdb.hpp>

#include <iostream>
using namespace lockstep;
using namespace lockstep::prkdb;

void show(const replication_manager& manager) {
  const replication_state state = manager.get_state();
  const replication_health health = manager.get_health();
  std::cout << std::boolalpha << manager.self().id << (manager.is_leader() ? " leads" : " follows") << '\n';
  std::cout << "  Changes applied: " << state.changes_applied << '\n';
  std::cout << "  Last change ID: " << state.last_change_id.value_or("none") << '\n';
  std::cout << "  Connected: " << state.connected << "\n  Error count: " << state.error_count << '\n';
  std::cout << "  Healthy: " << health.healthy << "\n  Lag: " << health.lag_seconds << "s\n";
  std::cout << "  Last sync: " << health.last_sync << '\n';
  if (health.error) std::cout << "  Error: " << *health.error << '\n';
}

awaitable<void> replicate(real::env& env, stop_signal& signal, const program_arguments& /*none*/) {
  const builder shop = builder(env).with_storage(in_memory()).register_collection<order>();

  const database leader_db = shop.build();
  replication_manager leader(leader_db,
                             {.self_node = {"leader-1", "localhost:8080"},
                              .leader_address = std::nullopt,  // this is the leader
                              .followers = {{"follower-1", "localhost:8081"}, {"follower-2", "localhost:8082"}}});
  co_await leader.start();

  const database db1 = shop.build();
  const database db2 = shop.build();
  replication_manager follower1(db1,
                                {.self_node = {"follower-1", "localhost:8081"}, .leader_address = "localhost:8080"});
  replication_manager follower2(db2,
                                {.self_node = {"follower-2", "localhost:8082"}, .leader_address = "localhost:8080"});
  co_await follower1.start();
  co_await follower2.start();

  const collection<order> orders = leader_db.collection<order>();
  write_token last;
  for (std::uint64_t id = 1; id <= 10; ++id) {
    const order next{id, "customer-" + std::to_string(id % 3), id * 100};
    last = co_await orders.put(next);
  }
  co_await db1.collection<order>().get(10, after(last));  // waits until this follower has the write
  co_await db2.collection<order>().get(10, after(last));

  metrics_server metrics(env, address("127.0.0.1:9091"));
  for (const replication_manager* each : {&leader, &follower1, &follower2}) {
    metrics.add(*each);
    show(*each);
  }
  std::cout << "Metrics: http://127.0.0.1:9091/metrics (Ctrl+C stops)" << std::endl;

  co_await signal.serve(follower1);
  co_await follower2.close();
  co_await leader.close();
  co_await metrics.close();
}

int main(int argc, char** argv) { return run(argc, argv, replicate); }
