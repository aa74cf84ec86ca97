// A database's strategies and regions outlive its leader.

#include "prkdb/tests/sites.hpp"

namespace lockstep::prkdb {
namespace {

using ::testing::AllOf;

/// The regions `a` and `c`; `b` follows `a`, and names neither a region nor a strategy.
struct prkdb_settings : simulated_test {
  prkdb_settings() {
    a.config.regions = {c.config.self_node};
    b.config.leader_address = "n1:1";
    c.config.regions = {{"east", "n1:1,n2:1"}};
    for (site& each : sites) each.config.timing.backoff_max = 2s;
  }
  static void resolve(site& at, const strategy& by) {
    at.registers = [by](builder& with) { with.register_collection<order>(by); };
  }
  void fail_over() {
    ASSERT_TRUE(become_equal(a, c) && become_equal(a, b));
    a.machine->crash();
    b.promote();
  }
  void write_apart(site& east, const std::string& here, const std::string& there) {
    isolate(c);
    world.run_for(10s);
    east.write("order", "1", here);
    c.write("order", "1", there);
    rejoin(c);
    world.run_for(20s);
  }
};

TEST_F(prkdb_settings, a_promoted_follower_keeps_the_history_and_the_regions) {
  start_all();
  a.put_orders(1, 2);
  fail_over();
  b.put({1, "ann", 1, "paid"});
  b.finish(b.orders().remove(2));
  c.put_orders(3, 3);
  world.run_for(20s);
  EXPECT_EQ(b.all(), c.all());
  EXPECT_EQ(c.get(1).value().status, "paid");
  EXPECT_FALSE(c.get(2));
  EXPECT_TRUE(b.get(3));
}

TEST_F(prkdb_settings, a_promoted_follower_merges_by_the_databases_strategy_and_keeps_all_digits) {
  resolve(a, field_by_field());
  resolve(b, last_write());
  resolve(c, field_by_field());
  start_all();
  a.write("order", "1", R"({"a":1,"sum":12345678901234567.89,"wei":123456789012345678901234})");
  fail_over();
  write_apart(b, R"({"a":1,"sum":12345678901234567.89,"wei":123456789012345678901235})",
              R"({"a":2,"sum":12345678901234567.89,"wei":123456789012345678901234})");
  EXPECT_EQ(b.all()["order 1"], R"({"a":2,"sum":12345678901234567.89,"wei":123456789012345678901235})");
  EXPECT_EQ(b.all(), c.all());
}

TEST_F(prkdb_settings, a_function_keeps_all_digits_and_a_node_without_it_merges_no_conflict) {
  const auto sum = [](const std::optional<order>& earlier, std::optional<order> later) {
    later.value().cents += earlier.value().cents;
    return later;
  };
  resolve(a, resolve_with<order>(sum));
  resolve(c, resolve_with<order>(sum));
  start_all();
  write_apart(a, R"({"cents":1,"wei":123456789012345678901234})", R"({"cents":2})");
  EXPECT_THAT(c.all()["order 1"], AllOf(HasSubstr(R"("cents":3)"), HasSubstr("123456789012345678901234")));
  fail_over();
  write_apart(b, R"({"cents":4})", R"({"cents":5})");
  EXPECT_THAT(b.status().regions.at("n3").error, HasSubstr("lacks its function"));
  EXPECT_EQ(b.get(1).value().cents, 4u);
}

TEST_F(prkdb_settings, a_database_that_a_region_reads_keeps_a_history) {
  a.config.regions.clear();
  start_all();
  c.put({1, "old"});
  world.run_for(2s);
  a.put({1, "new"});
  EXPECT_TRUE(comes_true([&] { return c.get(1).value().customer == "new"; }));
}

TEST_F(prkdb_settings, regions_with_different_strategies_say_so_and_converge_once_they_agree) {
  resolve(a, field_by_field());
  start_all();
  a.write("order", "1", R"({"a":1,"b":1})");
  ASSERT_TRUE(become_equal(a, c));
  EXPECT_EQ(c.status().regions.at("east").error,
            "collection order has the strategy field_by_field there, and keep_leader here");
  write_apart(a, R"({"a":2,"b":1})", R"({"a":1,"b":2})");
  EXPECT_THAT(a.status().regions.at("n3").error, HasSubstr("stopped at a conflict"));
  database_settings changes;
  changes.strategies["order"] = strategy::rule::field_by_field;
  c.finish(c.live().manager.configure(changes));
  EXPECT_TRUE(become_equal(a, c));
  EXPECT_TRUE(comes_true([&] { return c.status().regions.at("east").error.empty(); }));
}

TEST_F(prkdb_settings, a_removed_region_stays_removed_whatever_the_flags_say) {
  start_all();
  database_settings changes;
  changes.regions["n3"] = "";
  a.finish(a.live().manager.configure(changes));
  EXPECT_TRUE(comes_true([&] { return a.status().regions.empty(); }));
  a.restart();
  c.put_orders(1, 1);
  world.run_for(10s);
  EXPECT_FALSE(a.get(1));
}

}  // namespace
}  // namespace lockstep::prkdb
