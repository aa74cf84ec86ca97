#include "live_files/moment.hpp"

#include "kit/values.hpp"

#include <array>
#include <chrono>
#include <ctime>
#include <stdexcept>

namespace lockstep::live_files {
namespace {

constexpr std::uint64_t second_ns = 1'000'000'000;

std::tm local_time(std::uint64_t time_ns) {
  const auto seconds = static_cast<std::time_t>(time_ns / second_ns);
  std::tm fields{};
  ::localtime_r(&seconds, &fields);
  return fields;
}

std::optional<std::time_t> parse_calendar(const std::string& text, std::tm today) {
  today.tm_hour = today.tm_min = today.tm_sec = 0;
  today.tm_isdst = -1;
  for (const char* const format : {"%F %T", "%FT%T", "%F %R", "%FT%R", "%F", "%T", "%R"}) {
    std::tm fields = today;
    const char* rest = ::strptime(text.c_str(), format, &fields);
    const auto date = std::chrono::year(fields.tm_year + 1900) / (fields.tm_mon + 1) / fields.tm_mday;
    if (rest == nullptr || !date.ok()) continue;
    if (*rest == 0) return std::mktime(&fields);
    rest = ::strptime(rest, "%z", &fields);
    const long offset = fields.tm_gmtoff;
    if (rest != nullptr && *rest == 0) return ::timegm(&fields) - offset;
  }
  return std::nullopt;
}

}  // namespace

moment parse_moment(std::string_view text, std::uint64_t now_ns) {
  const std::string quoted = "'" + std::string(text) + "'";
  if (!text.empty() && text.find_first_not_of("0123456789") == std::string_view::npos) {
    return {examples::parse_number(text, 0, UINT64_MAX), 0};
  }
  if (const std::optional<std::time_t> at = parse_calendar(std::string(text), local_time(now_ns))) {
    const auto seconds = static_cast<std::uint64_t>(std::max<std::time_t>(*at, 0));
    if (seconds > now_ns / second_ns) throw std::invalid_argument(quoted + " is in the future");
    return {std::nullopt, (seconds + 1) * second_ns - 1};
  }
  if (text.ends_with(" ago")) text.remove_suffix(4);
  try {
    return {std::nullopt,
            now_ns - std::min(now_ns, static_cast<std::uint64_t>(examples::parse_duration(text).count()))};
  } catch (const std::invalid_argument&) {
    throw std::invalid_argument(quoted + ": expected an index, a time (14:30, '2026-03-01 14:30:05') or an age (10m)");
  }
}

std::string format_moment(std::uint64_t time_ns) {
  const std::tm fields = local_time(time_ns);
  std::array<char, 32> text;
  return {text.data(), std::strftime(text.data(), text.size(), "%F %T", &fields)};
}

}  // namespace lockstep::live_files
