// UTF-8, code point by code point.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace lockstep::examples {

struct code_point {
  char32_t value = 0;
  std::size_t length = 0;  ///< in bytes; 0: they are not valid UTF-8
};

/// Decodes the first code point of `bytes`, which must not be empty.
code_point decode_utf8(std::string_view bytes);

void append_utf8(std::string& to, char32_t value);

bool is_utf8(std::string_view bytes);

/// Whether a terminal shows `c` as it is, and the text around it too: false for control characters, and for format
/// characters that reorder, hide or break text. Tabs and the joiners of emoji, Persian and Hindi are text.
bool is_plain(char32_t c);

/// Returns the length in bytes of the leading white space: spaces, tabs, and no-break or ideographic spaces.
std::size_t leading_space(std::string_view text);

}  // namespace lockstep::examples
