// The shapes of types: how they are derived, compared, and used to narrow encoded values.
#include "lockstep/service/detail/shape_of.hpp"

#include "banks.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <deque>
#include <random>
#include <set>

namespace lockstep::raft::test::shapes {

class cents {
 public:
  explicit cents(std::int64_t count) : count_(count) {}
  [[nodiscard]] std::int64_t count() const { return count_; }

 private:
  std::int64_t count_;
};

}  // namespace lockstep::raft::test::shapes

template <>
struct lockstep::value_as<lockstep::raft::test::shapes::cents> {
  static std::int64_t to(const raft::test::shapes::cents& it) { return it.count(); }
  static raft::test::shapes::cents from(std::int64_t count) { return raft::test::shapes::cents(count); }
};

namespace lockstep::raft::test::shapes {
namespace {

using detail::narrowed;
using detail::shape_of;
using testing::HasSubstr;

enum class colour : std::uint16_t { red };
struct cash {};
template <class T>
struct boxed {
  T inside;
};
struct everything {
  bool flag = true;
  char letter = 'a';
  colour paint{};
  double real = 1;
  std::chrono::milliseconds pause{};
  log_time when{};
  std::optional<std::string> text = "x";
  std::variant<cash, boxed<boxed<int>>, std::uint8_t> either = boxed<boxed<int>>();
  std::pair<int, std::set<int>> both{1, {2, 3}};
  std::array<std::int8_t, 3> three{};
  std::map<std::string, std::deque<cents>> all{{"a", {cents(4)}}};
};

namespace older {
struct tree {
  int value = 0;
  std::vector<tree> children{};
};
}  // namespace older
struct tree {
  int value = 0;
  std::vector<tree> children{};
  std::string label{};
};

template <class T>
byte_buffer bytes_of(const T& value) {
  byte_buffer bytes;
  write_value(bytes, value);
  return bytes;
}

std::string conflict(std::string_view own, std::string_view other) {
  return conflict_between(detail::parse_shape(own).value(), detail::parse_shape(other).value(), "it");
}

TEST(service_shape, names_every_field_and_type) {
  const std::string text = text_of(shape_of<everything>());
  EXPECT_EQ(text,
            "{flag:bool,letter:char,paint:u16,real:f64,pause:1/1000s<i64>,when:time<ns<i64>>,text:optional<string>,"
            "either:variant<cash:{},boxed:{inside:{inside:i32}},u8>,both:tuple<i32,set<i32>>,three:array3<i8>,"
            "all:map<string,list<i64>>}");
  EXPECT_EQ(text_of(detail::parse_shape(text).value()), text);
}

TEST(service_shape, of_a_service_can_be_pinned) {
  EXPECT_EQ(v1::service::shape(),
            "version 0\n"
            "state {all:map<string,{balance:i64}>,deposited:i64,withdrawn:i64}\n"
            "change {balance:i64}\n"
            "apply 0 deposit:{who:string,amount:i64} {balance:i64}\n"
            "apply 1 withdraw:{who:string,amount:i64} void\n"
            "apply 2 move:{from:string,to:string,amount:i64} void\n"
            "read 3 show:{who:string} i64\n");
}

TEST(service_shape, an_ordinary_field_called_version_is_none) {
  struct state {
    std::uint64_t version = 3;
  };
  EXPECT_EQ(service<state>::shape(), "version 0\nstate {version:u64}\n");
}

TEST(service_shape, requests_follow_their_explicit_numbers) {
  using sparse = service<v1::bank, numbered<7, v1::show>, v1::move, retired<2>, v1::deposit>;
  EXPECT_THAT(sparse::shape(),
              testing::AllOf(HasSubstr("read 7 show"), HasSubstr("apply 8 move"), HasSubstr("apply 3 deposit")));
}

TEST(service_shape, growth_and_new_names_are_no_conflict) {
  EXPECT_EQ(conflict("{a:i64}", "{a:i64,b:string}"), "");
  EXPECT_EQ(conflict("{a:list<{x:u8,y:u8}>}", "{a:list<{x:u8}>}"), "");
  EXPECT_EQ(conflict("{a:i64,b:i64}", "{sum:i64,b:i64}"), "");
  EXPECT_EQ(conflict("variant<a:{},b:{}>", "variant<a:{},b:{},c:{}>"), "");
}

TEST(service_shape, a_conflict_names_its_place) {
  EXPECT_EQ(conflict("{a:{x:i32}}", "{a:{x:i64}}"), "it.a.x is i32 here, but i64 there");
  EXPECT_EQ(conflict("{to:i64,from:i64}", "{from:i64,to:i64}"), "it.to is at position 1 here, but at 2 there");
  EXPECT_EQ(conflict("{a:u8,new:u8,b:u8}", "{a:u8,b:u8}"), "it.b is at position 3 here, but at 2 there");
  EXPECT_EQ(conflict("{b:u8}", "{a:u8,b:u8}"), "it.b is at position 1 here, but at 2 there");
  EXPECT_NE(conflict("variant<b:{},a:{}>", "variant<a:{},b:{}>"), "");
  EXPECT_NE(conflict("1/1s<i64>", "1/1000s<i64>"), "");
  EXPECT_NE(conflict("tuple<u8,u8>", "tuple<u8,u8,u8>"), "");
  EXPECT_NE(conflict("array2<u8>", "array3<u8>"), "");
  EXPECT_NE(conflict("optional<u8>", "u8"), "");
}

TEST(service_shape, narrowing_keeps_a_value_of_the_same_shape) {
  const byte_buffer whole = bytes_of(everything());
  byte_buffer same;
  EXPECT_EQ(narrow(whole.view(), shape_of<everything>(), same), narrowed::unchanged);
  EXPECT_EQ(as_text(same.view()), as_text(whole.view()));
}

struct trie : std::map<char, trie> {};

TEST(service_shape, a_cycle_refers_to_a_container_only_if_it_has_no_struct) {
  EXPECT_EQ(text_of(shape_of<std::pair<trie, trie>>()), "tuple<map<char,up1>,map<char,up1>>");
  EXPECT_EQ(text_of(shape_of<std::vector<tree>>()), "list<{value:i32,children:list<up2>,label:string}>");
}

TEST(service_shape, narrowing_gives_the_bytes_of_the_older_type_at_every_depth) {
  EXPECT_EQ(text_of(shape_of<tree>()), "{value:i32,children:list<up2>,label:string}");
  const byte_buffer newer = bytes_of(tree{1, {{2, {{3, {}, "c"}}, "b"}, {4, {}, "d"}}, "a"});
  const byte_buffer expected = bytes_of(older::tree{1, {{2, {{3, {}}}}, {4, {}}}});
  byte_buffer shorter;
  EXPECT_EQ(narrow(newer.view(), shape_of<older::tree>(), shorter), narrowed::shortened);
  EXPECT_EQ(as_text(shorter.view()), as_text(expected.view()));
}

TEST(service_shape, narrowing_accepts_whatever_the_reader_does_and_survives_the_rest) {
  std::mt19937 random(1);
  const detail::shape as = shape_of<everything>();
  int decoded = 0;
  for (int round = 0; round < 5000; ++round) {
    byte_buffer bytes = bytes_of(everything());
    bytes.data()[random() % bytes.size()] = static_cast<std::byte>(random() % 2 == 0 ? random() % 4 : random());
    if (random() % 4 == 0) bytes.resize(random() % bytes.size());
    byte_buffer copy;
    const narrowed how = narrow(bytes.view(), as, copy);
    if (!read_value<everything>(bytes.view())) continue;
    ++decoded;
    ASSERT_EQ(how, narrowed::unchanged) << round;
  }
  EXPECT_GT(decoded, 1000);
}

TEST(service_shape, a_damaged_text_is_refused_or_reads_back_as_it_is) {
  std::mt19937 random(2);
  const std::string_view signs = "{}<>,: \n0a";
  int refused = 0;
  for (int round = 0; round < 5000; ++round) {
    std::string text = v2::service::shape();
    text[random() % text.size()] = signs[random() % signs.size()];
    const std::optional<detail::service_shape> read = detail::service_shape::parse(text);
    refused += read ? 0 : 1;
    ASSERT_TRUE(!read || read->text() == text) << text;
  }
  EXPECT_GT(refused, 1000);
  EXPECT_FALSE(detail::parse_shape(std::string(100'000, '{')));
}

}  // namespace
}  // namespace lockstep::raft::test::shapes
