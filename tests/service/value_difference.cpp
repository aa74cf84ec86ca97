#include "lockstep/sim/detail/value_difference.hpp"

#include <gtest/gtest.h>

#include "lockstep/base/values.hpp"
#include "lockstep/service/detail/shape_of.hpp"

#include <variant>

namespace lockstep::sim::value_difference_test {

struct tree {
  std::int8_t weight = 0;
  std::vector<tree> children;
};
struct everything {
  std::map<std::string, std::optional<double>> prices;
  std::variant<bool, std::string> choice;
  std::tuple<std::uint16_t, std::array<std::int64_t, 2>> numbers;
  std::chrono::nanoseconds lease{};
  std::set<char> letters;
  tree root;
};

std::string difference_after(const std::function<void(everything&)>& change) {
  everything one;
  one.prices = {{"a", 0.5}, {"c", std::nullopt}};
  one.root.children.resize(2);
  one.root.children[1].children.resize(1);
  everything other = one;
  change(other);
  const auto decoded = [](const everything& it) {
    return detail::value_decoder::decode(value_bytes(it).view(), replicated::detail::shape_of<everything>());
  };
  const detail::value_difference found = detail::first_difference(decoded(one), decoded(other));
  return found.path + ": " + found.one + " / " + found.other;
}

TEST(value_difference, names_the_innermost_part_of_each_kind) {
  EXPECT_EQ(difference_after([](auto& it) { it.prices["a"] = 0.25; }), ".prices[\"a\"]: 0.5 / 0.25");
  EXPECT_EQ(difference_after([](auto& it) { it.choice = true; }), ".choice.0: false / true");
  EXPECT_EQ(difference_after([](auto& it) { std::get<1>(it.numbers)[1] = -3; }), ".numbers.1[1]: 0 / -3");
  EXPECT_EQ(difference_after([](auto& it) { it.lease = std::chrono::nanoseconds(5); }), ".lease: 0 ns / 5 ns");
  EXPECT_EQ(difference_after([](auto& it) { it.root.children[1].children[0].weight = -1; }),
            ".root.children[1].children[0].weight: 0 / -1");
}

TEST(value_difference, names_a_part_that_one_side_lacks) {
  EXPECT_EQ(difference_after([](auto& it) { it.prices["b"] = 1; }), ".prices[\"b\"]: missing / {1}");
  EXPECT_EQ(difference_after([](auto& it) { it.prices.erase("a"); }), ".prices[\"a\"]: {0.5} / missing");
  EXPECT_EQ(difference_after([](auto& it) { it.prices["c"] = 2; }), ".prices[\"c\"]: missing / 2");
  EXPECT_EQ(difference_after([](auto& it) { it.letters = {'A'}; }), ".letters[0]: missing / 65");
}

TEST(value_difference, shows_a_text_without_its_control_characters_and_cuts_a_long_one) {
  const std::string found = difference_after([](auto& it) { it.prices["\x1b" + std::string(500, 'x')] = 1; });
  EXPECT_EQ(found, ".prices[\"?" + std::string(118, 'x') + "...]: missing / {1}");
}

}  // namespace lockstep::sim::value_difference_test
