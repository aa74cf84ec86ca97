#include "prkdb/core/keys.hpp"

#include "kit/utf8.hpp"
#include "prkdb/core/error.hpp"

#include <fmt/format.h>

#include <algorithm>

namespace lockstep::prkdb {
namespace {

// After the collection and a 0 comes a tag: zero_tag plus or minus a number's digits, or text_tag.
constexpr int zero_tag = 32;
constexpr int text_tag = 64;

bool is_digit(char c) { return c >= '0' && c <= '9'; }

bool is_positive_number(std::string_view text) {
  return !text.empty() && text.size() <= 20 && text[0] != '0' && std::all_of(text.begin(), text.end(), is_digit);
}

std::string complement(std::string_view digits) {
  std::string made;
  for (const char each : digits) made += static_cast<char>('9' - each + '0');
  return made;
}

}  // namespace

void check_name(std::string_view what, std::string_view name) {
  const auto fits = [](char c) {
    return is_digit(c) || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || c == '_' || c == '-' || c == '.';
  };
  if (!name.empty() && name.size() <= 64 && std::all_of(name.begin(), name.end(), fits)) return;
  throw error(fault::invalid,
              fmt::format("{} '{}': expected 1 to 64 letters, digits, '_', '-' or '.'", what, name.substr(0, 80)));
}

void check_key(std::string_view key) {
  if (key.size() > max_key_bytes) throw error(fault::too_large, "the key is longer than 64 KiB");
  if (key.empty()) throw error(fault::invalid, "the key is empty");
  if (!examples::is_utf8(key)) throw error(fault::invalid, "the key is not UTF-8");
}

std::string storage_key(std::string_view collection, std::string_view key) {
  std::string made(collection);
  made += '\0';
  if (key.empty()) return made;
  if (key[0] == '-' && is_positive_number(key.substr(1))) {
    return made + static_cast<char>(zero_tag - key.size()) + complement(key.substr(1));
  }
  made += static_cast<char>(key == "0" || is_positive_number(key) ? zero_tag + key.size() : text_tag);
  made += key;
  return made;
}

std::pair<std::string, std::string> split_storage_key(std::string_view stored) {
  const std::size_t end = stored.find('\0');
  const std::string_view key = stored.substr(end + 2);
  return {std::string(stored.substr(0, end)), stored[end + 1] < zero_tag ? "-" + complement(key) : std::string(key)};
}

}  // namespace lockstep::prkdb
