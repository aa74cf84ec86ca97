// parse_number: std::from_chars() of a whole text, also where the standard library lacks it for floating point.
#pragma once

#include "lockstep/base/detail/os/system.hpp"

#include <charconv>
#include <string>

#if !defined(LOCKSTEP_DETAIL_LINUX) || !defined(__cpp_lib_to_chars)

#include <cerrno>
#include <clocale>
#include <cmath>
#include <concepts>
#include <cstdlib>
#ifdef __APPLE__
#include <xlocale.h>
#endif

namespace lockstep::detail::os {

template <std::floating_point Number>
bool parse_number(const std::string& text, Number& value) {
  if (text.empty() || text.front() == '+' || text.find_first_of("xX \t\n\v\f\r") != std::string::npos) return false;
  static const locale_t plain = ::newlocale(LC_ALL_MASK, "C", nullptr);
  char* end = nullptr;
  errno = 0;
  if constexpr (std::same_as<Number, float>) {
    value = ::strtof_l(text.c_str(), &end, plain);
  } else if constexpr (std::same_as<Number, double>) {
    value = ::strtod_l(text.c_str(), &end, plain);
  } else {
    value = ::strtold_l(text.c_str(), &end, plain);
  }
  return end == text.data() + text.size() && (errno != ERANGE || std::fpclassify(value) == FP_SUBNORMAL);
}

}  // namespace lockstep::detail::os

#endif

namespace lockstep::detail::os {

template <class Number>
bool parse_number(const std::string& text, Number& value) {
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc() && end == text.data() + text.size();
}

}  // namespace lockstep::detail::os
