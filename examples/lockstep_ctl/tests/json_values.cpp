#include "kit/json/json_values.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <random>

#include "support/paths.hpp"

namespace lockstep::ctl {
namespace {

using json = nlohmann::ordered_json;

json vectors() { return json::parse(std::ifstream(test::source_path("tests/clients/vectors.json"))); }

raft::detail::shape shape_from(const std::string& text) { return raft::detail::parse_shape(text).value(); }

std::string encode(const std::string& shape, const json& value, element_order order = element_order::sorted) {
  return bytes_of(value, shape_from(shape), "it", order);
}

std::string bytes_in(const json& vector) { return encode("string", {{"hex", vector["hex"]}}).substr(4); }

TEST(json_values, the_vectors_encode_and_decode) {
  for (const json& each : vectors()) {
    const element_order order = each.value("is_sorted", true) ? element_order::sorted : element_order::as_given;
    EXPECT_EQ(encode(each["shape"], each["value"], order), bytes_in(each)) << each["shape"];
    EXPECT_EQ(json_of(as_bytes(bytes_in(each)), shape_from(each["shape"])).value, each["value"]);
  }
}

TEST(json_values, sets_and_maps_are_sorted_as_in_cpp) {
  EXPECT_EQ(encode("set<i16>", {256, -1, 2}), encode("list<i16>", {-1, 2, 256}));
  EXPECT_EQ(encode("map<u8,u8>", json::parse(R"({"10": 1, "9": 2})")),
            encode("list<array2<u8>>", json::parse("[[9, 2], [10, 1]]")));
  EXPECT_EQ(encode("set<string>", {"é", "b", "aa"}), encode("list<string>", {"aa", "b", "é"}));
}

TEST(json_values, a_duration_may_have_a_unit_and_a_float_may_be_infinite) {
  EXPECT_EQ(encode("ns<i64>", "1.5s"), encode("i64", 1'500'000'000));
  EXPECT_EQ(encode("60/1s<i32>", "2h"), encode("i32", 120));
  EXPECT_EQ(encode("1/1s<f64>", "250ms"), encode("f64", 0.25));
  for (const char* const each : {"nan", "inf", "-inf"}) {
    EXPECT_EQ(json_of(as_bytes(encode("f32", each)), shape_from("f32")).value, each);
  }
}

TEST(json_values, a_wrong_value_is_named) {
  const std::vector<std::array<std::string, 3>> cases{
      {"{a:u8,b:u8}", R"({"b": 1})", "it.a is missing"},
      {"{a:u8}", R"({"a": 1, "c": 1})", "it has no field 'c'; it has: a"},
      {"{a:list<u8>}", R"({"a": [1, 256]})", "it.a[1] must be an integer from 0 to 255"},
      {"u64", "-1", "an integer from 0"},
      {"u64", "18446744073709551616", "an integer from 0"},
      {"i8", "-129", "an integer from -128 to 127"},
      {"i32", "1.5", "an integer"},
      {"f32", "1e300", "in the range of f32"},
      {"bool", "1", "true or false"},
      {"string", R"({"hex": "0g"})", "a string, or bytes"},
      {"array2<u8>", "[1]", "an array of 2"},
      {"map<u8,u8>", R"({"x": 1})", "the key of it[0] must be an integer"},
      {"variant<a:{},u8>", R"({"b": 1})", "one of the keys a, 1"},
      {"1/1s<i64>", R"("1500ms")", "a whole number of the unit 1/1s"},
      {"list<up1>", std::string(2000, '[') + std::string(2000, ']'), "nested too deeply"},
  };
  for (const auto& each : cases) {
    EXPECT_THAT([&] { encode(each[0], json::parse(each[1])); },
                testing::ThrowsMessage<std::invalid_argument>(testing::HasSubstr(each[2])));
  }
}

TEST(json_values, unknown_last_fields_are_reported) {
  const std::string bytes = encode("{inner:{a:u8,b:u8},c:u8}", json::parse(R"({"inner": {"a": 1, "b": 2}, "c": 3})"));
  const decoded_json found = json_of(as_bytes(bytes), shape_from("{inner:{a:u8},c:u8}"));
  EXPECT_EQ(found.value.dump(), R"({"inner":{"a":1},"c":3})");
  EXPECT_TRUE(found.has_unknown_fields);
}

TEST(json_values, changed_bytes_are_decoded_or_refused) {
  const json all = vectors();
  std::mt19937 seeded(1);
  int refused = 0;
  for (int round = 0; round < 2000; ++round) {
    const json& each = all[seeded() % all.size()];
    std::string bytes = bytes_in(each);
    const std::size_t at = seeded() % bytes.size();
    bytes[at] = static_cast<char>(seeded());
    if (seeded() % 2 == 0) bytes.resize(seeded() % bytes.size());
    try {
      (void)json_of(as_bytes(bytes), shape_from(each["shape"]));
    } catch (const std::invalid_argument&) {
      ++refused;
    }
  }
  EXPECT_THAT(refused, testing::AllOf(testing::Gt(500), testing::Lt(1900)));
}

}  // namespace
}  // namespace lockstep::ctl
