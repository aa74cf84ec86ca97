// The parts without an environment: keys, tokens, records, engines and settings. Random inputs are seeded.

#include "prkdb/core/state.hpp"
#include "prkdb/tests/sites.hpp"
#include "temporary_directory.hpp"

#include <random>

namespace lockstep::prkdb {
namespace {

TEST(prkdb_keys, sort_as_numbers_and_then_as_texts) {
  std::string before = storage_key("c", "");
  for (const char* key :
       {"-9223372036854775808", "-10", "-9", "-1", "0", "9", "10", "18446744073709551615", "-", "-0", "01", "a", "ä"}) {
    const std::string stored = storage_key("c", key);
    EXPECT_LT(std::exchange(before, stored), stored) << key;
    EXPECT_THAT(split_storage_key(stored), ::testing::Pair("c", key));
  }
  EXPECT_LT(before, end_of_collection("c"));
}

TEST(prkdb_tokens, are_read_as_they_are_written_and_nothing_else_is) {
  for (const char* text : {"0", "1-2-00000000000000ff", "0,3-4-ffffffffffffffff,0"})
    EXPECT_EQ(write_token::parse(text).text(), text);
  for (const char* text :
       {"", "1", "1-2", "1-2-", "1-2-g", "1-2-3,", "1-0-3", "-1-2-3", "1-2-3 ", "00", "1-99999999999999999999-3"}) {
    EXPECT_FAULT(write_token::parse(text), invalid, "not a token") << text;
  }
}

TEST(prkdb_records, that_are_damaged_are_refused_or_read_within_their_bounds) {
  std::mt19937 random(1);
  mutation_reader reader;
  int refused = 0;
  for (int i = 0; i < 2000; ++i) {
    const std::string value(random() % 2 * compress_from_bytes + 1, 'v');
    byte_buffer plain;
    append_mutation(plain, {"c", "k", value, "h", 0});
    std::string record = pack(as_text(plain.view()));
    ASSERT_THAT(reader.read(as_bytes(record)).at(0), ::testing::FieldsAre("c", "k", value, "h", 0));
    record[random() % record.size()] = static_cast<char>(random());
    try {
      for (const mutation& each : reader.read(as_bytes(record))) EXPECT_LE(each.value.size(), plain.size());
    } catch (const std::system_error&) {
      ++refused;
    }
  }
  EXPECT_GT(refused, 500);
}

void check_views_keep_their_moment(engine& tested) {
  std::mt19937 random(1);
  contents model;
  const auto write_some = [&] {
    for (auto left = random() % 4; left != 0; --left) {
      const std::string key = std::to_string(random() % 60);
      tested.put(key, model[key] = random() % 3 == 0 ? "" : std::to_string(random()));
      tested.commit();
      EXPECT_EQ(tested.get(key), model[key]);
      if (model[key].empty()) model.erase(key);
    }
  };
  for (int round = 0; round < 100; ++round) {
    const std::vector<contents::value_type> expected(model.lower_bound("2"), model.end());
    std::vector<contents::value_type> found;
    const auto view = tested.view_from("2");
    write_some();
    if (round == 50) {
      tested.clear();
      model.clear();
    }
    for (std::string_view key, value; view->next(key, value); write_some()) found.emplace_back(key, value);
    ASSERT_EQ(found, expected);
  }
}

TEST(prkdb_engines, a_view_keeps_its_moment_while_writes_go_on) {
  const test::temporary_directory directory;
  check_views_keep_their_moment(*open_memory_engine());
  check_views_keep_their_moment(*open_rocksdb_engine(directory.path()));
}

TEST(prkdb_engines, rocksdb_keeps_the_position_with_the_data_and_applies_no_record_twice) {
  const test::temporary_directory directory;
  byte_buffer plain, result;
  append_mutation(plain, {"c", "k", "{}", "", {}});
  const std::string record = pack(as_text(plain.view()));
  const raft::entry first{{1, 5, 7}, 0, as_bytes(record)};
  state(open_rocksdb_engine(directory.path())).apply(first, result);
  state again(open_rocksdb_engine(directory.path()));
  EXPECT_EQ(again.at(), first.at);
  EXPECT_EQ(again.find("c", "k").value, "{}");
  again.apply(first, result);
  EXPECT_EQ(again.summary().changes.at("c"), 1u);
}

TEST(prkdb_engines, a_flush_is_no_error_while_rocksdb_holds_writes_back) {
  const test::temporary_directory directory;
  const std::unique_ptr<engine> tested = open_rocksdb_engine(directory.path());
  for (int round = 0; round < 20; ++round) {
    tested->put("key", std::to_string(round));
    tested->commit();
    ASSERT_NO_THROW(tested->flush());  // the second table that waits for the disk stops writes
    ASSERT_NO_THROW(tested->flush());
  }
  EXPECT_EQ(tested->get("key"), "19");
}

TEST(prkdb_config, a_wrong_setting_is_named) {
  const auto check = [](const replication_config& given) { given.check(on_disk("d"), false); };
  const replica_node self{"n1", "localhost:1"};
  EXPECT_FAULT(check({{"", "localhost:1"}}), invalid, "self_node: id");
  EXPECT_FAULT(check({self, "localhost"}), invalid, "leader_address");
  EXPECT_FAULT(check({self, {}, {self}}), invalid, "followers: n1 is this node");
  EXPECT_FAULT(check({self, {}, {{"f", "h:1"}, {"f", "h:2"}}}), invalid, "followers: f is given twice");
  EXPECT_FAULT(check({self, {}, {}, {0s}}), invalid, "follower_poll_interval");
  EXPECT_FAULT(check({.self_node = self, .members = {self, {"m1", "h:2"}}}), invalid, "number of its own");
  EXPECT_FAULT(check({.self_node = self, .partition = {2, 2}}), invalid, "partition");
}

TEST(prkdb_config, beyond_loopback_a_node_needs_tls_or_tokens_and_a_member_tls) {
  replication_config config{{"n1", "0.0.0.0:1"}};
  EXPECT_FAULT(config.check(on_disk("d"), false), invalid, "--insecure");
  EXPECT_NO_THROW(config.check(on_disk("d"), true));
  config.access.add_tokens("# ours\r\nreplicate s3cret\r\n");
  EXPECT_NO_THROW(config.check(on_disk("d"), false));
  config.members = {config.self_node};
  EXPECT_FAULT(config.check(on_disk("d"), false), invalid, "certificates");
  config.access = {{}, true};
  EXPECT_NO_THROW(config.check(on_disk("d"), false));
}

}  // namespace
}  // namespace lockstep::prkdb
