// Parses the input at a client's prompt. Pure.
#pragma once

#include <algorithm>
#include <charconv>
#include <cstdint>
#include <iterator>
#include <stdexcept>
#include <string>
#include <string_view>

namespace lockstep::chat {

enum class wish : std::uint8_t { nothing, say, history, who, retry, help, quit };

struct typed {
  wish is = wish::nothing;
  std::string text;          ///< for say
  std::uint64_t count = 20;  ///< for history
};

inline constexpr std::string_view typed_help =
    "/history N  the last N messages (20)\n"
    "/who        list the connected clients and the nodes\n"
    "/retry      resend undelivered messages\n"
    "/quit       leave\n"
    "//text      send /text";

inline bool is_command(std::string_view word) {
  constexpr std::string_view all[] = {"/history", "/who", "/retry", "/help", "/quit"};
  return std::find(std::begin(all), std::end(all), word) != std::end(all);
}

/// Parses a decimal option value. @throws std::invalid_argument naming `text`.
inline std::uint64_t parse_count(std::string_view text) {
  std::uint64_t value = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  if (error != std::errc{} || end != text.data() + text.size()) {
    throw std::invalid_argument("'" + std::string(text) + "': expected a number from 0 on");
  }
  return value;
}

/// @throws std::invalid_argument: it begins with a / and is none of the above.
inline typed parse_typed(std::string_view line) {
  typed found;
  if (line.find_first_not_of(" \t\r") == std::string_view::npos) return found;
  if (line.ends_with('\r')) line.remove_suffix(1);
  if (!line.starts_with('/') || line.starts_with("//")) {
    found.is = wish::say;
    found.text = line.substr(line.starts_with('/') ? 1 : 0);
    return found;
  }
  const std::size_t space = line.find(' ');
  const std::string_view word = line.substr(0, space);
  std::string_view rest = space == std::string_view::npos ? std::string_view() : line.substr(space);
  rest.remove_prefix(std::min(rest.find_first_not_of(' '), rest.size()));
  rest = rest.substr(0, rest.find_last_not_of(' ') + 1);
  if (word == "/history") {
    found.is = wish::history;
    if (rest.empty()) return found;
    const auto [end, error] = std::from_chars(rest.data(), rest.data() + rest.size(), found.count);
    if (error != std::errc{} || end != rest.data() + rest.size()) {
      throw std::invalid_argument("/history takes a number, not '" + std::string(rest) + "'");
    }
    if (found.count == 0) throw std::invalid_argument("/history 0 shows nothing: how many messages?");
    return found;
  }
  if (word == "/who") found.is = wish::who;
  if (word == "/retry") found.is = wish::retry;
  if (word == "/help") found.is = wish::help;
  if (word == "/quit") found.is = wish::quit;
  if (found.is == wish::nothing || !rest.empty()) {
    throw std::invalid_argument("unknown command '" + std::string(line) + "'; /help lists them, //text sends /text");
  }
  return found;
}

}  // namespace lockstep::chat
