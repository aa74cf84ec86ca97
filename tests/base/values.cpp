#include "lockstep/base/values.hpp"

#include <gtest/gtest.h>

#include <deque>
#include <filesystem>
#include <limits>
#include <list>
#include <map>
#include <memory>
#include <set>
#include <stdexcept>
#include <vector>

namespace values_test {

// Has private members, no default value, and an invariant.
class money {
 public:
  explicit money(std::int64_t cents) : cents_(cents) {
    if (cents < 0) throw std::invalid_argument("money is never negative");
    if (cents == 13) throw std::bad_alloc();
  }
  [[nodiscard]] std::int64_t cents() const { return cents_; }
  friend bool operator==(const money&, const money&) = default;
  friend bool operator<(const money& left, const money& right) { return left.cents_ < right.cents_; }

 private:
  std::int64_t cents_;
};

struct named {
  std::string name;
  friend bool operator==(const named&, const named&) = default;
};
struct person : named {
  std::uint8_t age = 0;
  friend bool operator==(const person&, const person&) = default;
};
struct person_fields {
  std::string name;
  std::uint8_t age = 18;
};

struct endless {};

}  // namespace values_test

template <>
struct lockstep::value_as<values_test::endless> {
  static std::optional<values_test::endless> to(values_test::endless it) { return it; }
  static values_test::endless from(std::optional<values_test::endless>) { return {}; }
};

template <>
struct lockstep::value_as<values_test::money> {
  static std::int64_t to(const values_test::money& it) { return it.cents(); }
  static values_test::money from(std::int64_t cents) { return values_test::money(cents); }
};

template <>
struct lockstep::value_as<values_test::person> {
  static values_test::person_fields to(const values_test::person& it) { return {it.name, it.age}; }
  static values_test::person from(values_test::person_fields it) { return {{std::move(it.name)}, it.age}; }
};

template <>
struct lockstep::value_as<std::filesystem::path> {
  static const std::string& to(const std::filesystem::path& it) { return it.native(); }
  static std::filesystem::path from(std::string text) { return {std::move(text)}; }
};

template <class T>
struct lockstep::value_as<std::unique_ptr<T>> {
  static std::optional<T> to(const std::unique_ptr<T>& it) { return it ? std::optional(*it) : std::nullopt; }
  static std::unique_ptr<T> from(std::optional<T> it) { return it ? std::make_unique<T>(std::move(*it)) : nullptr; }
};

namespace lockstep {
namespace {

using namespace std::chrono_literals;
using values_test::money;
using values_test::person;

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

struct tree {
  std::vector<tree> children;
  friend bool operator==(const tree&, const tree&) = default;
};
struct sixteen {
  char a, b, c, d, e, f, g, h, i, j, k, l, m, n, o, p;
};
struct renamed : older {};

TEST(values, a_struct_may_contain_itself_have_sixteen_fields_or_rename_one_with_a_single_field) {
  const tree nested{{tree{}, tree{{tree{}}}}};
  EXPECT_EQ(value_of<tree>(bytes_of(nested)), nested);
  EXPECT_EQ(bytes_of(value_of<sixteen>("abcdefghijklmnop").value()), "abcdefghijklmnop");
  EXPECT_EQ(value_of<renamed>(bytes_of(renamed{{"a"}})).value().lock, "a");
}

/// A tree in which each node but the last has one child.
std::string chain_bytes(std::uint32_t levels) {
  byte_buffer bytes;
  while (--levels != 0) write_value(bytes, std::pair(1, 8 * levels - 4));
  write_value(bytes, 0);
  return std::string(as_text(bytes.view()));
}

template <class T>
bool is_request(const std::string& bytes) {
  return lockstep::detail::read_within<T>(as_bytes(bytes), lockstep::detail::request_levels).has_value();
}

TEST(values, a_request_has_at_most_1000_levels) {
  EXPECT_TRUE(is_request<tree>(chain_bytes(1000)));
  EXPECT_FALSE(is_request<tree>(chain_bytes(1001)));
  EXPECT_FALSE(is_request<tree>(chain_bytes(100'000)));
}

struct page {
  std::vector<page> children;
  std::array<std::uint64_t, 2048> words{};
};

TEST(values, large_elements_count_as_several_levels) {
  EXPECT_TRUE(is_request<page>(chain_bytes(100)));
  EXPECT_FALSE(is_request<page>(chain_bytes(1000)));
}

TEST(values, an_array_may_be_long) {
  page sent;
  sent.words.back() = 7;
  EXPECT_EQ(value_of<page>(bytes_of(sent)).value().words, sent.words);
}

TEST(values, a_stored_value_may_be_deeper_than_a_request) {
  EXPECT_EQ(bytes_of(value_of<tree>(chain_bytes(2001)).value()), chain_bytes(2001));
}

TEST(values, neighbours_add_no_levels) {
  const std::vector<std::vector<money>> wide(3000, {money(1)});
  EXPECT_TRUE(is_request<std::vector<std::vector<money>>>(bytes_of(wide)));
}

TEST(values, each_conversion_is_a_level) {
  EXPECT_TRUE(is_request<values_test::endless>(std::string(999, '\1') + '\0'));
  EXPECT_FALSE(is_request<values_test::endless>(std::string(1'000'000, '\1') + '\0'));
}

// --- a program's own types

struct invoice {
  std::filesystem::path file;
  money total{0};
  std::optional<money> discount;
  std::variant<bool, money> paid;
  std::vector<money> items;
  std::set<money> coins;
  std::map<money, money> change;
  person to;
  friend bool operator==(const invoice&, const invoice&) = default;
};

TEST(own_values, round_trip_wherever_a_value_can_stand) {
  const invoice sent{
      "/var/a b",   money(7), money(1), money(6), {money(4), money(3)}, {money(2), money(1)}, {{money(5), money(9)}},
      {{"Ann"}, 40}};
  EXPECT_EQ(value_of<invoice>(bytes_of(sent)), sent);
  EXPECT_EQ(value_of<money>(bytes_of(money(5))), money(5));
}

TEST(own_values, have_the_bytes_of_the_type_that_stands_for_them) {
  const person ann{{"Ann"}, 40};
  const values_test::person_fields fields{"Ann", 40};
  EXPECT_EQ(bytes_of(money(258)), bytes_of(std::int64_t{258}));
  EXPECT_EQ(bytes_of(ann), bytes_of(fields));
  EXPECT_EQ(bytes_of(std::vector{ann}), bytes_of(std::vector{fields}));
  EXPECT_EQ(value_of<person>(bytes_of(older{"Bo"})), (person{{"Bo"}, 18})) << "so they may gain fields too";
}

TEST(own_values, need_not_be_copyable) {
  using boxes = std::map<int, std::unique_ptr<int>>;
  boxes sent;
  sent[1] = std::make_unique<int>(7);
  sent[2] = nullptr;
  const boxes read = value_of<boxes>(bytes_of(sent)).value();
  ASSERT_TRUE(read.at(1));
  EXPECT_EQ(*read.at(1), 7);
  EXPECT_FALSE(read.at(2));
}

TEST(own_values, bytes_that_the_type_rejects_are_invalid) {
  const std::int64_t debt = -1;
  EXPECT_FALSE(value_of<money>(bytes_of(debt)));
  EXPECT_FALSE(value_of<std::vector<money>>(bytes_of(std::vector{debt})));
  EXPECT_FALSE(value_of<std::optional<money>>(bytes_of(std::optional(debt))));
  EXPECT_FALSE((value_of<std::map<int, money>>(bytes_of(std::map<int, std::int64_t>{{1, debt}}))));
  EXPECT_FALSE(value_of<invoice>(bytes_of(std::pair(std::string("file"), debt))));
  EXPECT_FALSE(value_of<money>("\1"));
}

TEST(own_values, another_failure_is_not_taken_for_invalid_bytes) {
  EXPECT_THROW((void)value_of<money>(bytes_of(std::int64_t{13})), std::bad_alloc);
}

TEST(values, the_keys_of_a_map_must_ascend) {
  using pairs = std::vector<std::pair<int, int>>;
  using map = std::map<int, int>;
  EXPECT_EQ(value_of<map>(bytes_of(pairs{{1, 5}, {2, 4}})), (map{{1, 5}, {2, 4}}));
  EXPECT_FALSE(value_of<map>(bytes_of(pairs{{2, 4}, {1, 5}})));
  EXPECT_FALSE(value_of<map>(bytes_of(pairs{{1, 4}, {1, 5}})));
}

}  // namespace
}  // namespace lockstep
