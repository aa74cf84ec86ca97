// PrkDB on slow links, and with more writes than they carry.

#include "prkdb/core/encoding.hpp"
#include "prkdb/tests/sites.hpp"

#include <random>

namespace lockstep::prkdb {
namespace {

struct prkdb_slow_links : simulated_test {
  prkdb_slow_links() { world.net().options.buffer_bytes = 4 << 20; }

  void set_links(std::uint64_t bytes_per_second, duration round_trip) {
    for (const site& from : sites) {
      for (const site& to : sites) {
        if (&from == &to) continue;
        world.net().limit_bandwidth(*from.machine, *to.machine, bytes_per_second);
        world.net().delay(*from.machine, *to.machine, round_trip / 2);
      }
    }
  }
  // Compresses to half of its length.
  order order_of(std::size_t packed_bytes) {
    std::string name(2 * packed_bytes, 'a');
    for (char& each : name) each = static_cast<char>('a' + (letters() >> 8) % 16);
    return {++last_id, name, 1};
  }

  void expect_long_write() {
    start_all();
    set_links(10'000, 20ms);
    site& first = leader();
    first.put(order_of(120'000));
    EXPECT_TRUE(first.leads());
  }

  // Each part takes longer than the client's timeout, and the small writes share a batch.
  void expect_burst_of_a_client() {
    start_all();
    site& first = leader();
    const auto patient = std::make_shared<client>(first.live().in, first.config.self_node.address);
    patient->be_patient();
    const collection<order> orders(patient);
    first.finish(orders.put(order_of(10)));
    set_links(4000, 300ms);
    first.begin(put_counting(orders, order_of(50'000)));
    world.run_for(100ms);
    for (int call = 0; call < 50; ++call) first.begin(put_counting(orders, order_of(2100)));
    EXPECT_TRUE(comes_true([&] { return written == 51; }, 80s)) << written;

    first.machine->disk_time.stalled_until = world.elapsed() + 1h;
    isolate(first);
    std::vector<site::ending> rest;
    const write_batch small{{"order", "1", "{}"}};
    while (rest.size() < 200) rest.push_back(first.begin(write_by(patient, small)));
    EXPECT_TRUE(comes_true([&] { return rest.back()->has_value(); }, 20s));
  }
  static awaitable<void> write_by(std::shared_ptr<client> to, write_batch batch) { (void)co_await to->write(batch); }
  static awaitable<void> remove_itself(site& who) {
    client cluster(who.live().in, who.config.self_node.address);
    const member_change removal{member_change::kind::remove, who.config.self_node.id, ""};
    (void)co_await cluster.change_members(removal);
  }

  awaitable<void> put_counting(collection<order> to, order one) {
    try {
      (void)co_await to.put(one);
      ++written;
    } catch (const error& why) {
      const bool is_unknown = std::string_view(why.what()).ends_with("outcome unknown");
      unknown += is_unknown ? 1U : 0U;
      EXPECT_THAT(why.what(), HasSubstr(is_unknown ? "timed out" : "overloaded"));
    }
  }
  // Five clients offer three times what the links to the followers carry.
  void expect_early_refusals() {
    set_links(125'000, 20ms);
    start_all();
    leader().put_orders(1, 1);
    order one = order_of(12'000);
    std::vector<collection<order>> clients;
    while (clients.size() < 5)
      clients.emplace_back(connect(leader().live().in, leader().config.self_node.address, {.timeout = 4s}));
    for (std::size_t call = 0; call < 450; ++call) {
      if (call == 120) written = 0;  // the followers have polled, and the window has settled
      one.id = call;
      leader().begin(put_counting(clients[call % 5], one));
      world.run_for(33ms);
    }
    EXPECT_GE(written * pack(one.customer).size(), 330U * 33 * 125 * 9 / 10);
    world.run_for(9s);
    EXPECT_LT(unknown * 100, 450U);
  }

  std::minstd_rand letters{1};  // NOLINT(cert-msc32-c,cert-msc51-cpp): the same in each run
  std::uint64_t last_id = 0;
  std::size_t written = 0;
  std::size_t unknown = 0;
};

TEST_F(prkdb_slow_links, a_leader_waits_for_a_write_that_is_on_its_way_to_the_followers) {
  as_leader_and_followers();
  a.config.min_followers = 1;
  expect_long_write();
}

TEST_F(prkdb_slow_links, a_cluster_waits_for_a_write_that_is_on_its_way_to_the_members) {
  as_cluster();
  expect_long_write();
}

TEST_F(prkdb_slow_links, a_client_waits_only_while_its_leader_ships) {
  as_leader_and_followers();
  a.config.min_followers = 1;
  expect_burst_of_a_client();
}

TEST_F(prkdb_slow_links, a_client_waits_only_while_its_cluster_ships) {
  as_cluster();
  expect_burst_of_a_client();
}

TEST_F(prkdb_slow_links, a_handover_waits_for_a_long_write) {
  as_leader_and_followers();
  a.config.min_followers = 1;
  start_all();
  a.put_orders(1, 1);
  set_links(4000, 300ms);
  world.at(world.elapsed() + 1500ms, [this] { a.begin(put_counting(a.orders(), order_of(60'000))); });
  b.promote();
  EXPECT_EQ(written, 1U);
  EXPECT_TRUE(become_equal(a, b));
}

TEST_F(prkdb_slow_links, a_latest_read_waits_for_a_member_that_receives_a_long_write) {
  as_cluster();
  start_all();
  site& far = a.leads() ? b : a;
  world.net().limit_bandwidth(*leader().machine, *far.machine, 4000);
  leader().put(order_of(60'000));
  const collection<order> orders(connect(far.live().in, far.config.self_node.address));
  EXPECT_TRUE(far.finish(orders.get(last_id, latest())).has_value());
}

TEST_F(prkdb_slow_links, a_change_of_members_waits_behind_a_long_write) {
  as_cluster();
  start_all();
  site& first = leader();
  set_links(4000, 20ms);
  first.begin(put_counting(first.orders(), order_of(60'000)));
  world.run_for(1s);
  client cluster(first.live().in, first.config.self_node.address);
  member_change removal;
  removal.what = member_change::kind::remove;
  removal.name = others(first)[0].id;
  EXPECT_EQ(first.finish(cluster.change_members(removal)).members.size(), 2U);
}

TEST_F(prkdb_slow_links, a_write_waits_while_a_cluster_changes_its_leader) {
  as_cluster();
  start_all();
  set_links(1'000'000, 300ms);
  site& first = leader();
  first.begin(remove_itself(first));
  world.run_for(100ms);
  EXPECT_FAULT(first.put_orders(1, 20), not_leader, "");
}

TEST_F(prkdb_slow_links, a_leader_refuses_overload) {
  as_leader_and_followers();
  a.config.min_followers = 1;
  expect_early_refusals();
}

TEST_F(prkdb_slow_links, a_cluster_refuses_overload) {
  as_cluster();
  expect_early_refusals();
}

TEST_F(prkdb_slow_links, a_clients_timeout_does_not_limit_a_transfer) {
  start_all();
  set_links(10'000, 20ms);
  const collection<order> orders(connect(b.live().in, "n1:1"));
  b.finish(orders.put(order_of(120'000)));
  EXPECT_TRUE(b.finish(orders.get(last_id)).has_value());
}

TEST_F(prkdb_slow_links, a_region_gets_a_page_that_takes_longer_than_the_request_timeout) {
  as_regions();
  start_all();
  set_links(10'000, 20ms);
  a.put(order_of(120'000));
  world.run_for(40s);
  EXPECT_TRUE(b.get(last_id).has_value());
}

TEST_F(prkdb_slow_links, a_region_gets_a_long_value_once_although_its_history_has_a_copy) {
  a.config.regions = {b.config.self_node};
  b.config.regions = {a.config.self_node};
  start_all();
  a.put(order_of(300'000));
  ASSERT_TRUE(comes_true([&] { return b.get(last_id).has_value(); }));
  EXPECT_LT(world.net().bytes_sent(*a.machine, *b.machine), 400'000U);
}

TEST_F(prkdb_slow_links, a_distant_follower_needs_no_round_trip_for_each_batch) {
  as_leader_and_followers();
  a.start();
  a.put_orders(1, 1500);
  set_links(0, 300ms);
  b.start();
  EXPECT_TRUE(comes_true([&] { return b.is_healthy(); }, 4s));
}

}  // namespace
}  // namespace lockstep::prkdb
