// The values of vectors.json, in the same order, as a C++ program writes them.
#pragma once

#include <array>
#include <chrono>
#include <cstdint>
#include <functional>
#include <limits>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <tuple>
#include <variant>
#include <vector>

namespace samples {

struct numbers {
  bool yes;
  char letter;
  std::uint8_t u8;
  std::int8_t i8;
  std::uint16_t u16;
  std::int16_t i16;
  std::uint32_t u32;
  std::int32_t i32;
  std::uint64_t u64;
  std::int64_t i64;
  float f32;
  double f64;
};
enum class color : std::int16_t { red = -2 };
struct cash {};
struct card {
  std::uint32_t number;
};
struct tree {
  std::string name;
  std::vector<tree> children;
};
struct point {
  std::int8_t x;
  std::string y;
  friend bool operator<(const point& a, const point& b) { return std::tie(a.x, a.y) < std::tie(b.x, b.y); }
};

inline auto all() {
  using namespace std::chrono;
  using std::numeric_limits;
  using payment = std::variant<cash, card, std::string>;
  using twice_optional = std::optional<std::optional<std::uint8_t>>;
  return std::tuple(
      numbers{true, 'A', 255, -128, 65535, -2, 4'000'000'000, -3, numeric_limits<std::uint64_t>::max(),
              numeric_limits<std::int64_t>::min(), 1.5F, -0.1},
      std::vector<std::string>{"", "naïve \x1b \u009b 😀", std::string("\0\xff", 2)},
      std::tuple(color::red, std::array<std::uint8_t, 3>{1, 2, 3}, std::tuple()),
      std::vector<twice_optional>{std::nullopt, twice_optional(std::in_place), twice_optional(std::in_place, 7)},
      std::vector<payment>{cash{}, card{42}, "voucher"},
      std::tuple(nanoseconds(1'500'000'001), minutes(2), duration<double>(0.25), sys_seconds(seconds(1'700'000'000))),
      std::map<std::string, std::set<std::int16_t>>{{"B", {}}, {"a", {-1, 2, 256}}, {"é", {0}}},
      std::tuple(std::map<std::int32_t, bool>{{-1, true}, {9, false}, {10, true}},
                 std::map<point, std::uint8_t>{{{-1, "b"}, 1}, {{1, "aa"}, 2}, {{1, "b"}, 3}},
                 std::multimap<std::string, std::uint8_t>{{"k", 2}, {"k", 1}}),
      std::set<std::uint8_t, std::greater<>>{3, 2, 1}, tree{"root", {{"a", {{"b", {}}}}, {"c", {}}}});
}

}  // namespace samples
