#include "kit/arguments.hpp"

#include <algorithm>
#include <cstdint>
#include <string_view>
#include <utility>

#include <fmt/format.h>

#include "kit/values.hpp"

namespace lockstep::examples {
namespace {

// No real argument contains this byte. Appending it makes CLI11 treat an argument as plain text.
constexpr char guard = '\0';

/// Keeps a number decimal, since CLI11 reads a leading zero as octal. Leaves 0x to CLI11.
std::string read_number(std::string& text, bool is_signed) {
  std::string_view digits = text;
  const bool is_negative = digits.starts_with('-');
  if (is_negative || digits.starts_with('+')) digits.remove_prefix(1);
  if (digits.starts_with("0x") || digits.starts_with("0X")) return {};
  const bool is_number = !digits.empty() && std::ranges::all_of(digits, [](char c) { return c >= '0' && c <= '9'; });
  if (!is_number || (is_negative && !is_signed)) {
    return fmt::format("'{}': expected a number{}", text, is_signed ? "" : " without a sign");
  }
  digits.remove_prefix(std::min(digits.find_first_not_of('0'), digits.size() - 1));
  text = (is_negative ? "-" : "") + std::string(digits);
  return {};
}

}  // namespace

std::vector<std::string> guarded_arguments(int argc, const char* const* argv) {
  std::vector<std::string> arguments;
  for (int i = argc - 1; i > 0; --i) {
    std::string& each = arguments.emplace_back(argv[i]);
    if (each == "++" || each.ends_with(']')) each += guard;
  }
  return arguments;
}

std::string as_typed(std::string argument) {
  if (argument.ends_with(guard)) argument.pop_back();
  return argument;
}

void accept_guarded_arguments(CLI::App& app) {
  for (CLI::Option* const option : app.get_options()) {
    if (option->get_items_expected_max() == 0) continue;  // a flag
    const std::string type = option->get_type_name();
    const bool is_signed = type.starts_with("INT");
    const bool is_number = is_signed || type.starts_with("UINT");
    const auto accept = [is_signed, is_number](std::string& text) {
      text = as_typed(std::move(text));
      return is_number ? read_number(text, is_signed) : std::string();
    };
    option->transform(CLI::Validator(accept, ""));
  }
  for (CLI::App* const command : app.get_subcommands([](const CLI::App*) { return true; })) {
    accept_guarded_arguments(*command);
  }
}

}  // namespace lockstep::examples
