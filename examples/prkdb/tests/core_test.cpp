// The parts without an environment: keys, tokens, records, engines and settings. Random inputs are seeded.

#include "prkdb/core/export_format.hpp"
#include "prkdb/core/state.hpp"
#include "prkdb/tests/sites.hpp"
#include "temporary_directory.hpp"

#include <rocksdb/perf_context.h>

#include <random>
#include <sstream>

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

void check_ranges_have_each_value_and_no_tombstone(engine& tested) {
  std::mt19937 random(1);
  const std::string tombstone = std::string(8, '\1') + std::string("\1\0\0\0h", 5);
  const auto any_number = [&] { return 1000 + random() % 600; };
  contents model;
  for (int round = 0; round < 400; ++round) {
    const std::string stored = std::array{std::string(), tombstone, tombstone + "{}"}[random() % 3];
    for (auto key = any_number(), end = key + (random() % 2 == 0 ? 1 : 100); key < end; ++key)
      tested.put(std::to_string(key), model[std::to_string(key)] = stored);
    tested.commit();
    const std::string first = std::to_string(any_number()), end = std::to_string(any_number() + 200);
    contents expected, found;
    for (const auto& [key, value] : model) {
      if (key >= first && key < end && value.ends_with('}')) expected[key] = value;
    }
    const auto range = tested.values_between(first, end);
    for (std::string_view key, value; range->next(key, value);) ASSERT_TRUE(found.emplace(key, value).second);
    ASSERT_EQ(found, expected);
  }
  std::erase_if(model, [](const auto& each) { return each.second.empty(); });
  std::vector<contents::value_type> all;
  const auto view = tested.view_from("");
  for (std::string_view key, value; view->next(key, value); tested.commit()) {
    all.emplace_back(key, value);
    tested.put(std::to_string(any_number()), tombstone + (random() % 2 == 0 ? "" : "{}"));
  }
  EXPECT_EQ(all, std::vector<contents::value_type>(model.begin(), model.end()));
}

TEST(prkdb_engines, a_range_has_each_value_and_only_a_view_has_the_tombstones) {
  const test::temporary_directory directory;
  check_ranges_have_each_value_and_no_tombstone(*open_memory_engine());
  check_ranges_have_each_value_and_no_tombstone(*open_rocksdb_engine(directory.path()));
}

TEST(prkdb_engines, rocksdb_walks_over_the_removed_keys_of_a_queue_once) {
  const test::temporary_directory directory;
  const std::unique_ptr<engine> tested = open_rocksdb_engine(directory.path());
  const std::string stored = std::string(12, '\0') + "{}";
  const auto name = [](int number) { return std::to_string(10'000 + number); };
  for (int i = 0; i <= 2000; ++i) tested->put(name(i), stored);
  ::rocksdb::get_perf_context()->Reset();
  for (int i = 0; i < 2000; ++i) {
    tested->put(name(i), {});
    tested->commit();
    const auto head = tested->values_between("1", "2");
    std::string_view key, value;
    ASSERT_TRUE(head->next(key, value));
    ASSERT_EQ(key, name(i + 1));
  }
  EXPECT_THAT(::rocksdb::get_perf_context()->internal_delete_skipped_count,
              ::testing::AllOf(::testing::Ge(2000u), ::testing::Lt(4000u)));
}

TEST(prkdb_engines, rocksdb_keeps_the_counts_of_many_collections_outside_its_summary) {
  const test::temporary_directory directory;
  counts expected;
  for (index_t index = 1; index <= 90;) {
    state tested(open_rocksdb_engine(directory.path()));
    ASSERT_EQ(tested.summary().changes, expected);
    for (const index_t end = index + 30; index < end; ++index) {
      const std::string name = "c" + std::to_string(index % 40);
      byte_buffer plain, result;
      append_mutation(plain, {name, "k", "{}", "", {}});
      tested.apply({{1, index, 7}, 0, as_bytes(pack(as_text(plain.view())))}, result);
      ++expected[name];
    }
  }
  const std::unique_ptr<engine> stored = open_rocksdb_engine(directory.path());
  EXPECT_LE(from_bytes<state_summary>(stored->get(storage_key({}, {}))).changes.size(), 8u);
}

TEST(prkdb_text, values_are_the_same_only_if_all_digits_are) {
  for (const auto& [one, other] : {std::pair("1.50", "15e-1"),
                                   {"0", "-0.0E+3"},
                                   {"100", "1e2"},
                                   {R"("\u00e9")", R"("é")"},
                                   {R"({"a":[1, {}],"b":"}"})", R"({ "b":"}", "\u0061":[1.0,{ }] })"}})
    EXPECT_TRUE(is_same_value(one, other)) << one;
  for (const auto& [one, other] : {std::pair("123456789012345678901234", "123456789012345678901235"),
                                   {"1", "-1"},
                                   {"0.1", "0.01"},
                                   {"1", R"("1")"},
                                   {"[1]", "[1,1]"},
                                   {"true", "false"},
                                   {"{}", "[]"}})
    EXPECT_FALSE(is_same_value(one, other)) << one;
}

json any_json(std::mt19937& random, int depth) {
  const auto any_text = [&] { return std::array{"", "a", "\"", "\\", "}],:", "é\n"}[random() % 6]; };
  const auto kind = depth == 0 ? 0 : random() % (depth > 3 ? 1 : 4) + (depth > 3 ? 2 : 0);
  if (kind == 2) return any_text();
  if (kind == 3) return std::array{json(), json(true), json(-1.5e300), json(7)}[random() % 4];
  json made = kind == 0 ? json::object() : json::array();
  for (auto left = random() % 4; left != 0; --left)
    (kind == 0 ? made[any_text()] : made[made.size()]) = any_json(random, depth + 1);
  return made;
}

TEST(prkdb_text, is_taken_apart_as_a_parser_does) {
  std::mt19937 random(1);
  for (int round = 0; round < 1000; ++round) {
    const json old = any_json(random, 0), next = any_json(random, 0);
    const std::string text = old.dump(round % 3 - 1, ' ', round % 2 == 0);
    ASSERT_EQ(json::parse(object_text(fields_of(text))), old);
    ASSERT_TRUE(is_same_value(text, old.dump()));
    ASSERT_EQ(is_same_value(text, next.dump()), old == next);
    ASSERT_EQ(json::parse(keep_unknown_fields(text, next.dump(), {})), next);
  }
}

TEST(prkdb_export, a_file_that_is_cut_at_any_byte_is_refused) {
  const std::string whole =
      export_start() + export_line({"c", "k", "{}"}) + export_line({"c", "\n", "{\n}"}) + export_end(2);
  const auto read = [](const std::string& text) {
    export_reader reader;
    std::istringstream lines(text);
    for (std::string line; std::getline(lines, line);) (void)reader.take(line);
    reader.finish();
  };
  EXPECT_NO_THROW(read(whole + whole));
  for (std::size_t size = 0; size + 1 < whole.size(); ++size) {
    EXPECT_THROW(read(whole.substr(0, size)), error) << size;
    EXPECT_THROW(read(whole.substr(size + 1)), error) << size;
  }
}

TEST(prkdb_engines, rocksdb_keeps_the_position_with_the_data_and_applies_no_record_twice) {
  const test::temporary_directory directory;
  byte_buffer plain, result;
  append_mutation(plain, {"c", "k", "{}", "", {}});
  const std::string record = pack(as_text(plain.view()));
  const replicated::entry first{{1, 5, 7}, 0, as_bytes(record)};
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
