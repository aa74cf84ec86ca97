// Typed records: reads and writes, conditions, watches, versions of a type, and partitions.

#include "prkdb/tests/sites.hpp"

namespace lockstep::prkdb {

struct place {
  std::string city;
};
template <>
struct record_of<place> {
  static constexpr auto fields = std::tuple(field("city", &place::city));
};

struct invoice {
  enum class stage : std::uint8_t { open, paid };
  std::string number;
  place to{};
  std::vector<std::int8_t> parts{};
  std::map<std::string, double> taxes{};
  std::optional<bool> urgent{};
  stage is = stage::open;
};
template <>
struct record_of<invoice> {
  static constexpr std::string_view name = "invoice";
  static constexpr auto key = &invoice::number;
  static constexpr auto fields =
      std::tuple(field("number", &invoice::number), field("to", &invoice::to), field("parts", &invoice::parts),
                 field("taxes", &invoice::taxes), field("urgent", &invoice::urgent), field("is", &invoice::is));
};

namespace {

struct prkdb_collection : simulated_test {
  prkdb_collection() {
    as_leader_and_followers();
    retain(32 << 10);
    start_all();
    a.live().db.register_collection<invoice>();
  }
  [[nodiscard]] collection<invoice> invoices() const { return a.live().db.collection<invoice>(); }
};

awaitable<void> take_one(watch<invoice>& from, std::string& key) {
  const change<invoice> next = co_await from.next();
  key = next.key;
}

std::vector<std::uint64_t> ids_of(const std::vector<order>& all) {
  std::vector<std::uint64_t> ids;
  for (const order& each : all) ids.push_back(each.id);
  return ids;
}

TEST_F(prkdb_collection, a_scan_has_both_bounds_and_numeric_order) {
  a.put_orders(1, 12);
  const write_token removed = a.finish(a.orders().remove(9));
  EXPECT_THAT(ids_of(b.finish(b.orders().scan(8, 11, after(removed)))), ::testing::ElementsAre(8, 10, 11));
}

TEST_F(prkdb_collection, all_kinds_of_fields_come_back) {
  a.finish(invoices().put({"ä/1", {"Oslo"}, {-128, 127}, {{"a/b", 0.1}}, false, invoice::stage::paid}));
  using ::testing::ElementsAre, ::testing::FieldsAre;
  EXPECT_THAT(a.finish(invoices().get("ä/1")).value(),
              FieldsAre("ä/1", FieldsAre("Oslo"), ElementsAre(-128, 127), ElementsAre(FieldsAre("a/b", 0.1)),
                        Optional(false), invoice::stage::paid));
}

TEST_F(prkdb_collection, missing_fields_get_defaults_and_unknown_ones_survive_a_put) {
  a.write("order", "1", "{}");
  EXPECT_THAT(a.get(1).value(), ::testing::FieldsAre(1, "", 0, "pending"));
  a.write("invoice", "x", R"({"note":"hi","to":{"city":"Oslo","zip":1},"taxes":{"vat":1},"urgent":true})");
  a.finish(invoices().put({"x", {"Rome"}}));
  EXPECT_EQ(a.all()["invoice x"],
            R"({"is":0,"note":"hi","number":"x","parts":[],"taxes":{},"to":{"city":"Rome","zip":1},"urgent":null})");
}

TEST_F(prkdb_collection, a_typed_write_keeps_the_digits_of_numbers_that_it_has_not_changed) {
  a.write("invoice", "x", R"({"wei":123456789012345678901234,"taxes":{"a":12345678901234567.89,"b":1.50}})");
  a.finish(invoices().update("x", [](invoice& one) { one.taxes["b"] = 2.5; }));
  EXPECT_THAT(a.all()["invoice x"], AllOf(HasSubstr(R"("taxes":{"a":12345678901234567.89,"b":2.5})"),
                                          HasSubstr(R"("wei":123456789012345678901234})")));
  EXPECT_EQ(mapping::write(0.1F, mapping::path(), nullptr).dump(), "0.1");
}

TEST_F(prkdb_collection, an_idle_watch_passes_the_writes_of_other_collections_without_reading_them) {
  watch<invoice> quiet = invoices().watch(a.put_orders(1, 1));
  std::string seen;
  a.begin(take_one(quiet, seen));
  for (int i = 0; i < 300; ++i) a.put_orders(2, 3);
  world.run_for(2s);
  EXPECT_FAULT(a.finish(a.orders().watch(beginning).next()), gone, "");
  a.finish(invoices().put({"x"}));
  EXPECT_TRUE(comes_true([&] { return seen == "x"; }, 20ms));
}

TEST_F(prkdb_collection, a_value_that_does_not_fit_is_refused_with_its_field) {
  EXPECT_FAULT(a.write("invoice", "x", R"({"to":{"city":7}})"), invalid,
               "invoice x: field /to/city: expected a string");
  EXPECT_FAULT(a.write("invoice", "x", R"({"parts":[1,128]})"), invalid, "/parts/1");
  EXPECT_FAULT(a.write("order", "1", R"({"cents":-1})"), invalid, "/cents");
  EXPECT_FAULT(a.write("order", "1", R"({"id":2})"), invalid, "another key");
  EXPECT_FAULT(a.write("order", "01", "{}"), invalid, "whole number");
  EXPECT_FAULT(a.put({1, "\xff"}), invalid, "/customer: expected UTF-8");
  EXPECT_FAULT(a.finish(invoices().put({"x", {}, {}, {{"vat", NAN}}})), invalid, "finite");
  EXPECT_EQ(a.all(), contents());
}

TEST_F(prkdb_collection, an_unknown_collection_is_kept_counted_and_there_once_it_is_registered) {
  a.finish(invoices().put({"x"}));
  EXPECT_TRUE(b.get(1, after(a.put_orders(1, 1))));
  EXPECT_EQ(b.status().health.error, "collection invoice is not registered; changes kept aside: 1");
  EXPECT_EQ(b.status().counted.errors[static_cast<std::size_t>(error_type::apply_failed)], 1u);
  EXPECT_FAULT(b.finish(b.live().db.collection<invoice>().get("x")), unknown_collection, "registered: order");
  b.live().db.register_collection<invoice>();
  EXPECT_TRUE(b.finish(b.live().db.collection<invoice>().get("x")));
  EXPECT_TRUE(b.is_healthy());
}

TEST_F(prkdb_collection, a_condition_that_fails_changes_nothing_of_its_batch) {
  using orders = collection<order>;
  a.finish(a.orders().insert({1, "ann"}));
  EXPECT_FAULT(a.finish(a.orders().insert({1, "bob"})), version_mismatch, "exists with version 2");
  const if_version seen(a.finish(a.orders().get_versioned(1)).version);
  a.finish(a.orders().put({1, "eve"}, seen));
  EXPECT_FAULT(a.finish(a.live().db.write({orders::putting({2, "bob"}), orders::removing(1, seen)})), version_mismatch,
               "version 3");
  EXPECT_FAULT(a.finish(a.live().db.write({orders::removing(1), orders::removing(1)})), invalid, "twice");
  EXPECT_EQ(a.all().size(), 1u);
}

awaitable<void> write_any(database db, write_batch batch) { (void)co_await db.write(batch); }

TEST_F(prkdb_collection, a_condition_fails_by_a_write_that_is_not_applied_yet_and_no_watch_shows_it) {
  a.machine->disk_time.extra = 50ms;
  a.begin(write_any(a.live().db, {{"order", "1", "{}"}}));
  world.run_for(1ms);
  EXPECT_FAULT(a.finish(a.orders().insert({1, "bob"})), version_mismatch, "exists");
  EXPECT_EQ(a.put_orders(2, 2).positions[0].index, 4u) << "the rejected record is in the log";
  watch<order> changes = b.orders().watch(beginning);
  EXPECT_EQ(b.finish(changes.next()).version, 2u);
  EXPECT_EQ(b.finish(changes.next()).version, 4u);
}

awaitable<void> add_a_cent(collection<order> orders) {
  const auto add = [](order& one) { ++one.cents; };
  (void)co_await orders.update(1, add);
}

TEST_F(prkdb_collection, concurrent_updates_lose_nothing) {
  for (int i = 0; i < 20; ++i) a.begin(add_a_cent(a.orders()));
  world.run_for(5s);
  EXPECT_EQ(b.get(1).value().cents, 20u);
}

TEST_F(prkdb_collection, a_large_batch_is_compressed_and_a_watch_resumes_before_it) {
  write_batch batch;
  for (std::uint64_t id = 1; id <= 200; ++id) batch.push_back(collection<order>::putting({id, std::string(500, 'x')}));
  const write_token written = a.finish(a.live().db.write(batch));
  EXPECT_EQ(b.finish(b.orders().scan(after(written))).size(), 200u);
  EXPECT_LT(b.status().retained_bytes, 10'000u);
  const change<order> first = b.finish(b.orders().watch(beginning).next());
  EXPECT_EQ(b.finish(b.orders().watch(first.token).next()).key, 1u);
}

TEST_F(prkdb_collection, a_slow_watch_reports_where_its_gap_begins_and_can_resync) {
  watch<order> changes = a.orders().watch(a.put_orders(1, 1));
  const write_token removed = a.finish(a.orders().remove(1));
  EXPECT_EQ(a.finish(changes.next()).value, std::nullopt);
  for (int i = 0; i < 300; ++i) a.put_orders(2, 3);
  world.run_for(1min);
  EXPECT_FAULT(a.finish(changes.next()), gone, "after " + removed.text());
  changes.resync();
  EXPECT_EQ(a.finish(changes.next()).key, 2u);
  a.put_orders(4, 4);
  EXPECT_EQ(a.finish(changes.next()).key, 3u);
  EXPECT_EQ(a.finish(changes.next()).key, 4u);
}

TEST_F(prkdb_collection, a_database_that_is_not_running_reports_it) {
  EXPECT_FAULT(a.finish(builder(a.live().in).register_collection<order>().build().collection<order>().get(1)),
               unavailable, "start its replication_manager");
}

struct prkdb_partitions : simulated_test {
  prkdb_partitions() {
    for (std::uint32_t i = 0; i < 3; ++i) sites[i].config.partition = {i, 3};
    start_all();
  }
  collection<order> orders_at(std::initializer_list<const char*> addresses) {
    std::vector<std::shared_ptr<endpoint>> parts;
    for (const char* each : addresses) parts.push_back(connect(a.live().in, each));
    return collection<order>(partitions(parts));
  }
};

TEST_F(prkdb_partitions, each_leader_holds_a_share_and_scans_and_watches_see_all) {
  const collection<order> orders = orders_at({"n1:1", "n2:1", "n3:1"});
  std::vector<std::uint64_t> ids;
  for (std::uint64_t id = 1; id <= 1200; ids.push_back(id++)) a.finish(orders.put({id, "ann"}));
  for (site& each : sites) EXPECT_NEAR(static_cast<double>(each.all().size()), 400, 80);
  EXPECT_EQ(ids_of(a.finish(orders.scan())), ids);

  std::set<std::uint64_t> seen;
  watch<order> changes = orders.watch(beginning);
  while (seen.size() < ids.size()) {
    const change<order> next = a.finish(changes.next());
    ASSERT_TRUE(seen.insert(next.key).second);
    if (seen.size() % 250 == 0) changes = orders.watch(write_token::parse(next.token.text()));
  }
}

TEST_F(prkdb_partitions, a_wrong_list_of_leaders_or_a_changed_count_is_refused) {
  EXPECT_FAULT(a.finish(orders_at({"n2:1", "n3:1", "n1:1"}).put({1, "ann"})), wrong_partition,
               "the key is in partition");
  EXPECT_FAULT(a.finish(orders_at({"n1:1", "n2:1"}).scan()), wrong_partition, "holds 0/3");
  c.config.partition.count = 4;
  c.restart();
  EXPECT_THAT(c.machine->failure_text(), HasSubstr("partition 2/3"));
}

}  // namespace
}  // namespace lockstep::prkdb
