#include "kit/json/json_values.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <random>

#include "kit/json/json_input.hpp"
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

TEST(json_values, dates_and_durations_are_exact) {
  const std::vector<std::pair<std::string, std::int64_t>> cases{
      {"2023-11-14T22:13:20Z", 1'700'000'000'000'000'000},
      {"2023-11-14 23:43:20,000000001+01:30", 1'700'000'000'000'000'001},
      {"1970-01-01T00:00-0100", 3'600'000'000'000},
      {"1970-01-02", 86'400'000'000'000},
      {"1969-12-31T23:59:59.250Z", -750'000'000},
      {"-1.000000001 s", -1'000'000'001},
      {"0", 0},
  };
  for (const auto& [text, ns] : cases) EXPECT_EQ(encode("time<ns<i64>>", text), encode("i64", ns)) << text;
  EXPECT_EQ(encode("time<1/1s<i64>>", "9999-12-31T23:59:59Z"), encode("i64", 253'402'300'799));
}

TEST(json_values, a_count_warns_once_a_field_and_what_is_printed_with_units_does_not) {
  const auto as = shape_from("{a:list<ns<i64>>,b:map<time<1/60s<u64>>,1/1s<f64>>,c:ns<i64>}");
  const json counts = json::parse(R"({"a": [10, -9223372036854775808], "b": {"5": 1e-7, "6": "inf"}, "c": 0})");
  std::vector<std::string> warnings;
  const warning_handler note = [&](const std::string& text) { warnings.push_back(text); };
  const std::string bytes = bytes_of(counts, as, "it", element_order::sorted, note);
  ASSERT_EQ(warnings.size(), 3U);
  EXPECT_TRUE(warnings[0].starts_with("it.a[0] has no unit, and counts as 10ns")) << warnings[0];

  const json printed = json_of(as_bytes(bytes), as, time_style::with_units).value;
  EXPECT_EQ(printed["b"].dump(), R"({"5*1/60s":"1e-07s","6*1/60s":"inf"})");
  EXPECT_EQ(bytes_of(printed, as, "it", element_order::sorted, note), bytes);
  EXPECT_EQ(warnings.size(), 3U);
}

TEST(json_values, ordinary_spellings_are_accepted) {
  const std::vector<std::array<std::string, 3>> cases{
      {"{a:optional<u8>,b:u8,c:optional<u8>}", R"({"b": 1})", R"({"a": null, "b": 1})"},
      {"set<list<u8>>", R"([{"hex": "fF"}, [1, 2]])", "[[1, 2], [255]]"},
      {"array2<char>", R"({"hex": "00ff"})", "[0, 255]"},
      {"map<f64,u8>", R"({"inf": 1})", R"([["inf", 1]])"},
      {"list<u8>", "\xef\xbb\xbf[1]\r\n", "[1]"},
  };
  for (const auto& [shape, given, meant] : cases) {
    EXPECT_EQ(encode(shape, parse_json(given, "it")), encode(shape, json::parse(meant), element_order::as_given));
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
      {"ns<i64>", R"("1.5ns")", "it must be a whole number of the unit ns"},
      {"ns<i64>", R"("300000d")", "in the range of i64"},
      {"ns<i64>", R"("-9223372036854775809ns")", "in the range of i64"},
      {"1/1s<u8>", R"("-1s")", "it, in units of 1s, must be an integer from 0 to 255"},
      {"1/1s<f64>", R"("1e999s")", "in the range of f64"},
      {"1/1s<f64>", R"("1 1/2s")", "a number and a unit"},
      {"ns<i64>", R"("10")", "a number and a unit"},
      {"ns<i64>", R"("2030-01-31")", "a number and a unit"},
      {"ns<i64>", "null", "a number and a unit"},
      {"time<ns<i64>>", R"("2030-01-31T12:00:00")", "it must be a date with its zone"},
      {"time<ns<i64>>", R"("2030-02-29")", "a date"},
      {"time<ns<i64>>", R"("2030-01-31T24:00Z")", "a date"},
      {"time<ns<i64>>", R"("2030-01-31T12:00Z or so")", "a date"},
      {"time<ns<i64>>", R"("9999-01-01")", "in the range of i64"},
      {"time<1/1s<i64>>", R"("2030-01-31T12:00:00.5Z")", "a whole number"},
      {"list<u8>", R"("ab")", "it must be an array, or bytes"},
      {"list<u8>", "[true]", "it[0] must be an integer"},
      {"array2<u8>", R"({"hex": "00"})", "an array of 2"},
      {"{a:list<{b:u8}>}", R"({"a": [{"b": 1}, {"b": 1, "b": 2}]})", "it.a[1].b is given twice"},
      {"map<ns<i64>,u8>", R"({"60s": 1, "1m": 2})", "it.1m is given twice"},
      {"{a:f64}", R"({"a": 1e999})", "it.a: number overflow"},
      {"{a:string}", R"({"a": "\ud800"})", "no JSON: it.a:"},
      {"{}", "{} {}", "expected end of input"},
      {"{}", std::string("{}\0{}", 5), "a zero byte"},
      {"{}", "\n", "it is empty"},
      {"u8", std::string(3000, '['), "it is nested too deeply"},
      {"list<up1>", std::string(2000, '[') + std::string(2000, ']'), "nested too deeply"},
  };
  for (const auto& each : cases) {
    EXPECT_THAT([&] { encode(each[0], parse_json(each[1], "it")); },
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
