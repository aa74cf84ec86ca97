#include "kit/json/time_text.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <chrono>
#include <cstdlib>
#include <numeric>
#include <vector>

namespace lockstep::ctl {

namespace {

constexpr std::array<std::pair<std::string_view, time_unit>, 7> named_units{{{"ns", {1, 1'000'000'000}},
                                                                             {"us", {1, 1'000'000}},
                                                                             {"ms", {1, 1'000}},
                                                                             {"s", {1, 1}},
                                                                             {"m", {60, 1}},
                                                                             {"h", {3600, 1}},
                                                                             {"d", {86400, 1}}}};

/// Reads a text from left to right, and remembers whether a required part was missing.
struct text_cursor {
  std::string_view rest;
  bool is_good = true;

  bool takes(std::string_view one_of) {
    const bool is_there = !rest.empty() && one_of.find(rest.front()) != std::string_view::npos;
    if (is_there) rest.remove_prefix(1);
    return is_there;
  }
  void require(bool holds) { is_good = is_good && holds; }

  /// Exactly `width` digits, or for 0 all that follow.
  std::string_view digits(std::size_t width = 0) {
    std::string_view found = rest.substr(0, rest.find_first_not_of("0123456789"));
    require(!found.empty() && found.size() >= width);
    if (width != 0) found = found.substr(0, width);
    rest.remove_prefix(found.size());
    return found;
  }
  std::uint64_t number(std::size_t width = 0) {
    const std::string_view text = digits(width);
    std::uint64_t found = 0;
    require(std::from_chars(text.data(), text.data() + text.size(), found).ec == std::errc{});
    return found;
  }
  std::int64_t two_digits_below(std::uint64_t limit) {
    const std::uint64_t found = number(2);
    require(found < limit);
    return static_cast<std::int64_t>(found);
  }
  /// The digits after a decimal point, without the final zeros.
  std::string decimals(std::string_view points = ".") {
    const std::string_view found = takes(points) ? digits() : "";
    return std::string(found.substr(0, found.find_last_not_of('0') + 1));
  }
  [[nodiscard]] bool is_done() const { return is_good && rest.empty(); }
};

std::int64_t take_days(text_cursor& from) {
  const std::chrono::year year(static_cast<int>(from.number(4)));
  from.require(from.takes("-"));
  const std::chrono::month month(static_cast<unsigned>(from.number(2)));
  from.require(from.takes("-"));
  const std::chrono::year_month_day date = year / month / static_cast<int>(from.number(2));
  from.require(date.ok());
  return std::chrono::sys_days(date).time_since_epoch().count();
}

std::int64_t take_zone_seconds(text_cursor& from) {
  if (from.takes("Zz")) return 0;
  const bool is_west = from.takes("-");
  from.require(is_west || from.takes("+"));
  std::int64_t seconds = 3600 * from.two_digits_below(24);
  if (from.takes(":") || !from.rest.empty()) seconds += 60 * from.two_digits_below(60);
  return is_west ? -seconds : seconds;
}

}  // namespace

std::optional<time_unit> time_unit::parse(std::string_view text) {
  for (const auto& [name, unit] : named_units) {
    if (text == name) return unit;
  }
  text_cursor from{text};
  time_unit found;
  found.num = from.number();
  from.require(from.takes("/"));
  found.den = from.number();
  from.require(from.takes("s") && found.num != 0 && found.den != 0);
  return from.is_done() ? std::optional(found) : std::nullopt;
}

std::string time_unit::suffix() const {
  for (const auto& [name, unit] : named_units) {
    if (*this == unit) return std::string(name);
  }
  return "*" + std::to_string(num) + "/" + std::to_string(den) + "s";
}

std::optional<time_span> time_span::parse(std::string_view text) {
  text_cursor from{text == "0" ? "0s" : text};
  time_span found;
  found.is_negative = from.takes("-");
  found.digits = from.digits();
  const std::string decimals = from.decimals();
  found.digits += decimals;
  found.exponent = -std::ssize(decimals);
  if (from.takes("e")) {
    const bool is_small = !from.takes("+") && from.takes("-");
    const auto power = static_cast<std::int64_t>(std::min<std::uint64_t>(from.number(), 1000));
    from.require(power < 1000);
    found.exponent += is_small ? -power : power;
  }
  const bool is_product = from.takes("*");
  from.require(is_product == (from.rest.find('/') != std::string_view::npos));  // "1 1/2s" is no product
  while (from.takes(" ")) continue;
  const std::optional<time_unit> named = time_unit::parse(from.rest);
  if (!from.is_good || !named) return std::nullopt;
  found.unit = *named;
  return found;
}

std::optional<time_span> time_span::parse_date(std::string_view text) {
  text_cursor from{text};
  std::int64_t seconds = 86400 * take_days(from);
  std::string decimals;
  if (from.takes("Tt ")) {
    seconds += 3600 * from.two_digits_below(24);
    from.require(from.takes(":"));
    seconds += 60 * from.two_digits_below(60);
    if (from.takes(":")) {
      seconds += from.two_digits_below(60);
      decimals = from.decimals(".,");
    }
    seconds -= take_zone_seconds(from);
  }
  if (!from.is_done()) return std::nullopt;
  const bool is_before_1970 = seconds < 0;
  if (is_before_1970 && !decimals.empty()) {  // -3 + 0.25 is -2.75
    ++seconds;
    for (char& digit : decimals) digit = static_cast<char>('9' - digit + '0');
    ++decimals.back();
  }
  return time_span{is_before_1970, std::to_string(std::abs(seconds)) + decimals, -std::ssize(decimals), {}};
}

std::optional<std::uint64_t> time_span::exactly(time_unit in) const {
  text_cursor from{digits};
  std::vector<std::uint64_t> factors{from.number(), unit.num, in.den};
  std::vector<std::uint64_t> divisors{unit.den, in.num};
  for (std::int64_t left = std::abs(exponent); left != 0; --left) (exponent < 0 ? divisors : factors).push_back(10);
  for (std::uint64_t divisor : divisors) {
    for (std::uint64_t& factor : factors) {
      const std::uint64_t common = std::gcd(factor, divisor);
      factor /= common;
      divisor /= common;
    }
    if (divisor != 1) return std::nullopt;
  }
  std::uint64_t count = 1;
  for (const std::uint64_t factor : factors) {
    if (__builtin_mul_overflow(count, factor, &count)) return std::nullopt;
  }
  return from.is_good ? std::optional(count) : std::nullopt;
}

double time_span::roughly(time_unit in) const {
  const std::string number = (is_negative ? "-" : "") + digits + "e" + std::to_string(exponent);
  if (in == unit) return std::strtod(number.c_str(), nullptr);  // rounds once, so that a printed count reads back
  return static_cast<double>(std::strtold(number.c_str(), nullptr) * unit.num * in.den / unit.den / in.num);
}

}  // namespace lockstep::ctl
