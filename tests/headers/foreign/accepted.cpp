// Other libraries' containers have the bytes and shapes of the standard ones, and a conversion admits a document.
#include "lockstep/service/detail/shape_of.hpp"

#include "json_value.hpp"

#include <absl/container/btree_map.h>
#include <absl/container/inlined_vector.h>
#include <gtest/gtest.h>
#include <boost/circular_buffer.hpp>
#include <boost/container/flat_map.hpp>
#include <boost/container/small_vector.hpp>
#include <boost/container/static_vector.hpp>

#include <any>
#include <set>

template <>
struct lockstep::value_as<std::any> {
  static int to(const std::any& it) { return std::any_cast<int>(it); }
  static std::any from(int it) { return it; }
};

namespace lockstep::test {

using numbers = std::vector<int>;
using replicated::detail::shape_of;

template <class T, class From>
std::optional<T> decoded_as(const From& value) {
  return read_value<T>(value_bytes(value).view());
}

template <class T, class Standard>
void expect_like(const Standard& value) {
  EXPECT_EQ(decoded_as<Standard>(decoded_as<T>(value).value()), value);
  EXPECT_EQ(text_of(shape_of<T>()), text_of(shape_of<Standard>()));
}

struct renamed : numbers {};
struct deletable : numbers {
  virtual ~deletable() = default;
};
struct alignas(64) aligned : numbers {};
struct summed : numbers {  // keeps its own field right
  int sum = 0;
  void clear() { *this = {}; }
  void insert(const_iterator at, int next) { sum += *numbers::insert(at, next); }
};

TEST(foreign_containers, are_encoded_as_standard_ones) {
  const numbers three{3, 1, 2};
  expect_like<renamed>(three);
  expect_like<deletable>(three);
  expect_like<aligned>(three);
  expect_like<summed>(three);
  expect_like<absl::InlinedVector<int, 2>>(three);
  expect_like<boost::container::small_vector<int, 8>>(three);
  expect_like<boost::container::static_vector<int, 3>>(three);
  expect_like<std::vector<bool>>(std::vector{true, false});
  const std::multimap<std::string, int> repeated{{"a", 2}, {"a", 1}, {"a", 3}};
  expect_like<absl::btree_multimap<std::string, int>>(repeated);
  expect_like<boost::container::flat_multimap<std::string, int>>(repeated);
}

struct last_two {
  boost::circular_buffer<int> all{2};
};

TEST(foreign_containers, refuse_more_than_their_capacity) {
  EXPECT_EQ(decoded_as<last_two>(numbers{1, 2}).value().all.back(), 2);
  EXPECT_FALSE(decoded_as<last_two>(numbers{1, 2, 3}));
  EXPECT_FALSE(decoded_as<boost::circular_buffer<int>>(numbers{1}));
  EXPECT_FALSE((decoded_as<boost::container::static_vector<int, 3>>(numbers(4))));
}

struct descending {
  std::set<int, bool (*)(int, int)> all{[](int left, int right) { return left > right; }};
};

TEST(foreign_containers, need_their_comparator) {
  EXPECT_TRUE(decoded_as<descending>(numbers{2, 1}));
  EXPECT_FALSE(decoded_as<decltype(descending::all)>(numbers{2, 1}));
}

struct labelled {
  std::any first;
  int second = 0;
};

TEST(any, may_be_the_first_field_by_its_conversion) {
  const labelled got = decoded_as<labelled>(labelled{7, 8}).value();
  EXPECT_EQ(std::any_cast<int>(got.first), 7);
  EXPECT_EQ(got.second, 8);
}

struct documents {
  nlohmann::json alone;
  std::optional<nlohmann::json> maybe;
  std::map<int, std::vector<nlohmann::json>> many;
  std::variant<int, nlohmann::json> either;
};

TEST(json, round_trips_by_its_conversion) {
  for (const char* text : {"null", "1", "[]", "[1]", R"({"a":[1,"b"]})"}) {
    const auto value = nlohmann::json::parse(text);
    documents sent{value, std::make_optional(value), {}, value};
    sent.many[1].push_back(value);
    const documents got = decoded_as<documents>(sent).value();
    EXPECT_EQ(got.alone.dump(), text);
    EXPECT_EQ(got.maybe.value().dump(), text);
    EXPECT_EQ(got.many.at(1).at(0).dump(), text);
    EXPECT_EQ(std::get<1>(got.either).dump(), text);
  }
  EXPECT_FALSE(decoded_as<nlohmann::json>(std::string("{")));
  EXPECT_FALSE(decoded_as<nlohmann::json>(std::string(100'000, '[') + std::string(100'000, ']')));
}

}  // namespace lockstep::test
