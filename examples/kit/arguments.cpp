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

const CLI::App* find_command(const CLI::App& parent, const std::string& name) {
  const auto found = parent.get_subcommands([&](const CLI::App* command) { return command->check_name(name); });
  return found.empty() ? nullptr : found.front();
}

const CLI::Option* find_option_at_or_above(const CLI::App& command, const std::string& name) {
  for (const CLI::App* each = &command; each != nullptr; each = each->get_parent()) {
    if (const CLI::Option* const option = each->get_option_no_throw(name)) return option;
  }
  return nullptr;
}

const CLI::Option* find_option_below(const CLI::App& command, const std::string& name) {
  for (const CLI::App* const each : command.get_subcommands([](const CLI::App*) { return true; })) {
    if (const CLI::Option* const option = each->get_option_no_throw(name)) return option;
    if (const CLI::Option* const option = find_option_below(*each, name)) return option;
  }
  return nullptr;
}

}  // namespace

std::vector<std::string> with_options_after_commands(const CLI::App& root, std::vector<std::string> arguments) {
  const CLI::App* command = &root;
  std::vector<std::string> ordered;
  std::vector<std::string> early;
  std::ptrdiff_t after_command = 0;  // an index of `ordered`
  const auto move_next = [&](std::vector<std::string>& target) {
    target.push_back(std::move(arguments.back()));
    arguments.pop_back();
  };
  while (!arguments.empty()) {
    const std::string& word = arguments.back();
    if (const CLI::App* const inner = find_command(*command, word)) {
      command = inner;
      move_next(ordered);
      after_command = std::ssize(ordered);
      continue;
    }
    if (!word.starts_with('-') || word == "--") break;
    const std::string name = word.substr(0, word.starts_with("--") ? word.find('=') : 2);
    const CLI::Option* const accepted = find_option_at_or_above(*command, name);
    const CLI::Option* const option = accepted != nullptr ? accepted : find_option_below(*command, name);
    if (option == nullptr) break;
    const bool value_follows = word == name && option->get_items_expected_max() != 0;
    std::vector<std::string>& target = accepted != nullptr ? ordered : early;
    move_next(target);
    if (value_follows && !arguments.empty()) move_next(target);
  }
  // Without its command, an early option is dropped, so that the error names the missing or misspelt command.
  if (command->get_require_subcommand_min() == 0 || (!arguments.empty() && arguments.back() == "--")) {
    ordered.insert(ordered.begin() + after_command, early.begin(), early.end());
  }
  arguments.insert(arguments.end(), ordered.rbegin(), ordered.rend());
  return arguments;
}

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
