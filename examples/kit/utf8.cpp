#include "kit/utf8.hpp"

#include <algorithm>
#include <array>

namespace lockstep::examples {

code_point decode_utf8(std::string_view bytes) {
  const auto byte = [bytes](std::size_t i) { return static_cast<unsigned char>(bytes[i]); };
  const unsigned char lead = byte(0);
  if (lead < 0x80) return {lead, 1};
  const std::size_t length = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2;
  if (lead < 0xc0 || lead > 0xf4 || bytes.size() < length) return {};
  char32_t value = lead & (0x7fU >> length);
  for (std::size_t i = 1; i < length; ++i) {
    if ((byte(i) & 0xc0U) != 0x80) return {};
    value = value << 6U | (byte(i) & 0x3fU);
  }
  constexpr std::array<char32_t, 5> shortest{0, 0, 0x80, 0x800, 0x10000};
  const bool surrogate = value >= 0xd800 && value <= 0xdfff;
  if (value < shortest[length] || value > 0x10ffff || surrogate) return {};
  return {value, length};
}

void append_utf8(std::string& to, char32_t value) {
  const auto rest = [value](unsigned shift) { return static_cast<char>(0x80U | (value >> shift & 0x3fU)); };
  if (value < 0x80) {
    to += static_cast<char>(value);
  } else if (value < 0x800) {
    to += {static_cast<char>(0xc0U | value >> 6U), rest(0)};
  } else if (value < 0x10000) {
    to += {static_cast<char>(0xe0U | value >> 12U), rest(6), rest(0)};
  } else {
    to += {static_cast<char>(0xf0U | value >> 18U), rest(12), rest(6), rest(0)};
  }
}

bool is_utf8(std::string_view bytes) {
  while (!bytes.empty()) {
    const code_point next = decode_utf8(bytes);
    if (next.length == 0) return false;
    bytes.remove_prefix(next.length);
  }
  return true;
}

bool is_plain(char32_t c) {
  if (c >= ' ' && c <= '~') return true;
  struct range {
    char32_t first, last;
  };
  constexpr std::array<range, 12> hidden{{{0, 0x08},
                                          {0x0a, 0x1f},
                                          {0x7f, 0x9f},
                                          {0xad, 0xad},
                                          {0x61c, 0x61c},
                                          {0x200b, 0x200b},
                                          {0x200e, 0x200f},
                                          {0x2028, 0x202e},
                                          {0x2060, 0x206f},
                                          {0xfeff, 0xfeff},
                                          {0xfff9, 0xfffb},
                                          {0xe0000, 0xe007f}}};
  return std::ranges::none_of(hidden, [c](const range& r) { return c >= r.first && c <= r.last; });
}

std::size_t leading_space(std::string_view text) {
  std::size_t size = 0;
  while (size != text.size()) {
    const code_point next = decode_utf8(text.substr(size));
    const char32_t c = next.value;
    const bool is_space =
        next.length != 0 && (c == ' ' || (c >= 0x09 && c <= 0x0d) || c == 0xa0 || c == 0x1680 ||
                             (c >= 0x2000 && c <= 0x200a) || c == 0x202f || c == 0x205f || c == 0x3000);
    if (!is_space) break;
    size += next.length;
  }
  return size;
}

}  // namespace lockstep::examples
