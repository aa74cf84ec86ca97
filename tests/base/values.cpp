#include "lockstep/base/values.hpp"

#include <gtest/gtest.h>

#include <deque>
#include <limits>
#include <list>
#include <map>
#include <set>
#include <vector>

namespace lockstep {
namespace {

using namespace std::chrono_literals;

enum class colour : std::uint8_t { red = 1, blue = 2 };

struct lease {
  std::string lock;
  std::chrono::nanoseconds lasts{};
  friend bool operator==(const lease&, const lease&) = default;
};

struct nothing {
  friend bool operator==(const nothing&, const nothing&) = default;
};

struct everything {
  bool flag = false;
  std::int32_t below = 0;
  colour of = colour::red;
  double size = 0;
  std::optional<std::string> name;
  std::variant<std::uint64_t, lease> which;
  std::pair<std::int8_t, std::uint16_t> two;
  std::array<std::uint8_t, 3> three{};
  std::vector<lease> leases;
  std::map<std::string, std::set<int>> sets;
  std::chrono::sys_seconds at{};
  nothing none;
  std::list<std::deque<char>> words;
  std::multimap<int, bool> many;
  friend bool operator==(const everything&, const everything&) = default;
};

template <class T>
std::string bytes_of(const T& value) {
  byte_buffer bytes;
  write_value(bytes, value);
  return std::string(as_text(bytes.view()));
}

template <class T>
std::optional<T> value_of(std::string_view bytes) {
  return read_value<T>(as_bytes(bytes));
}

everything full() {
  everything value;
  value.flag = true;
  value.below = -7;
  value.of = colour::blue;
  value.size = 0.1;
  value.name = "Nairobi";
  value.which = lease{"file", 10s};
  value.two = {-1, 65535};
  value.three = {1, 2, 3};
  value.leases = {{"a", 1ns}, {"", -1ns}};
  value.sets = {{"x", {3, 1, 2}}, {"y", {}}};
  value.at = std::chrono::sys_seconds(1'700'000'000s);
  value.words = {{'a', 'b'}, {}};
  value.many = {{1, true}, {1, false}, {2, true}};
  return value;
}

TEST(values, a_struct_round_trips) {
  for (const everything& value : {everything(), full()}) {
    EXPECT_EQ(value_of<everything>(bytes_of(value)), value);
  }
}

TEST(values, are_encoded_as_documented) {
  EXPECT_EQ(bytes_of(lease{"ab", 258ns}), std::string("\2\0\0\0ab\2\1\0\0\0\0\0\0", 14));
  const std::vector<lease> inner = {{"ab", 258ns}};
  EXPECT_EQ(bytes_of(inner), std::string("\1\0\0\0\16\0\0\0", 8) + bytes_of(inner.front()));
  EXPECT_EQ(bytes_of(std::optional<colour>(colour::blue)), std::string("\1\2"));
  EXPECT_EQ(bytes_of(std::variant<int, std::string>("x")), std::string("\1\1\0\0\0x", 6));
}

TEST(values, what_is_cut_short_is_refused_except_where_fields_may_have_been_added) {
  const std::string whole = bytes_of(full());
  std::set<std::size_t> accepted;
  for (std::size_t size = 0; size < whole.size(); ++size) {
    if (value_of<everything>(whole.substr(0, size))) accepted.insert(size);
  }
  EXPECT_EQ(accepted.size(), 14U);  // before each of its fields
  EXPECT_FALSE(value_of<everything>(whole + '\0'));
}

struct older {
  std::string lock;
};
struct newer {
  std::string lock;
  std::uint32_t priority = 5;
};

TEST(values, a_field_that_was_added_later_has_its_default) {
  const auto read = value_of<std::vector<newer>>(bytes_of(std::vector<older>{{"a"}, {"b"}}));
  ASSERT_TRUE(read);
  ASSERT_EQ(read->size(), 2U);
  EXPECT_EQ(read->at(1).lock, "b");
  EXPECT_EQ(read->at(1).priority, 5U);
  EXPECT_FALSE(value_of<older>(bytes_of(newer{"a", 1})));
}

TEST(values, no_other_bytes_are_taken) {
  EXPECT_FALSE(value_of<bool>("\2"));
  EXPECT_FALSE((value_of<std::variant<int, bool>>(std::string("\2\0", 2))));
  EXPECT_FALSE(value_of<std::optional<int>>("\2"));
  using keys = std::set<std::uint8_t>;
  EXPECT_EQ(value_of<keys>(std::string("\2\0\0\0\1\2", 6)), (keys{1, 2}));
  EXPECT_FALSE(value_of<keys>(std::string("\2\0\0\0\2\1", 6)));
  EXPECT_FALSE(value_of<keys>(std::string("\2\0\0\0\1\1", 6)));
}

TEST(values, a_count_that_is_wrong_takes_no_memory) {
  EXPECT_FALSE(value_of<std::vector<std::string>>("\xff\xff\xff\xff"));
  EXPECT_FALSE(value_of<std::vector<std::uint64_t>>(std::string("\xff\xff\xff\xff\0\0\0\0\0\0\0\0", 12)));
}

TEST(values, numbers_keep_their_ends) {
  using limits = std::numeric_limits<std::int64_t>;
  for (const std::int64_t each : {limits::min(), std::int64_t{-1}, std::int64_t{0}, limits::max()}) {
    EXPECT_EQ(value_of<std::int64_t>(bytes_of(each)), each);
  }
}

}  // namespace
}  // namespace lockstep
