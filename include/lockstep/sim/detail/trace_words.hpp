// Formats, escapes and filters timeline entries. See sim/trace.hpp.
#pragma once

#include "lockstep/sim/detail/sort_stably.hpp"
#include "lockstep/sim/world.hpp"

#include <algorithm>
#include <cstdio>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::sim::detail {

/// "12.345678 s"
inline std::string trace_time(duration at) {
  char text[40];
  std::snprintf(text, sizeof text, "%.6f s", std::chrono::duration<double>(at).count());
  return text;
}

/// The length of the UTF-8 sequence that `text` begins with; 0 when it begins with none.
inline std::size_t utf8_length(std::string_view text) {
  const auto byte = [text](std::size_t i) { return static_cast<unsigned char>(text[i]); };
  const unsigned char first = byte(0);
  if (first < 0x80) return 1;
  const std::size_t length = first >= 0xc2 && first < 0xe0   ? 2
                             : (first & 0xf0) == 0xe0        ? 3
                             : first >= 0xf0 && first < 0xf5 ? 4
                                                             : 0;
  if (length == 0 || text.size() < length) return 0;
  std::uint32_t value = first & (0x7fu >> length);
  for (std::size_t i = 1; i < length; ++i) {
    if ((byte(i) & 0xc0) != 0x80) return 0;
    value = value << 6 | (byte(i) & 0x3fu);
  }
  const bool overlong = (length == 3 && value < 0x800) || (length == 4 && value < 0x10000);
  const bool surrogate = value >= 0xd800 && value < 0xe000;
  return overlong || surrogate || value > 0x10ffff ? 0 : length;
}

inline constexpr std::string_view replacement_character = "\xef\xbf\xbd";

/// Copies `text`, with the replacement character for invalid UTF-8. `escape(out, character)` may write an ASCII
/// character itself, and returns whether it did.
template <class Escape>
std::string escaped(std::string_view text, Escape escape) {
  std::string out;
  while (!text.empty()) {
    const std::size_t length = utf8_length(text);
    if (length == 0) {
      out += replacement_character;
    } else if (!escape(out, text.front())) {
      out += text.substr(0, length);
    }
    text.remove_prefix(std::max<std::size_t>(length, 1));
  }
  return out;
}

/// Escapes `text` for a JSON string.
inline std::string json_escaped(std::string_view text) {
  return escaped(text, [](std::string& out, char c) {
    if (c == '"' || c == '\\') {
      (out += '\\') += c;
    } else if (static_cast<unsigned char>(c) < 0x20) {
      char code[8];
      std::snprintf(code, sizeof code, "\\u%04x", static_cast<unsigned>(c));
      out += code;
    } else {
      return false;
    }
    return true;
  });
}

/// Escapes `text` for an XML element or attribute. XML cannot represent control characters.
inline std::string xml_escaped(std::string_view text) {
  return escaped(text, [](std::string& out, char c) {
    if (c == '&') {
      out += "&amp;";
    } else if (c == '<') {
      out += "&lt;";
    } else if (c == '>') {
      out += "&gt;";
    } else if (c == '"') {
      out += "&quot;";
    } else if (c == '\n' || c == '\t') {
      out += ' ';
    } else if (static_cast<unsigned char>(c) < 0x20 || c == 0x7f) {
      out += replacement_character;
    } else {
      return false;
    }
    return true;
  });
}

/// Sorts by time. A message is recorded on delivery, but sorted by the time when it was sent.
inline std::vector<const timeline_entry*> in_order_of_time(std::span<const timeline_entry> timeline) {
  std::vector<const timeline_entry*> sorted;
  for (const timeline_entry& each : timeline) sorted.push_back(&each);
  lockstep::detail::sort_stably(sorted, [](const timeline_entry* a, const timeline_entry* b) { return a->at < b->at; });
  return sorted;
}

/// Drops the first entries until `most` are left, but no fault: a run has few, and they explain it. @return how many.
inline std::size_t drop_before_last(std::vector<const timeline_entry*>& from, std::size_t most) {
  std::size_t too_many = from.size() - std::min(from.size(), most);
  return std::erase_if(from, [&too_many](const timeline_entry* each) {
    if (too_many == 0 || each->kind == "fault") return false;
    --too_many;
    return true;
  });
}

/// Whether `note` repeats `before`, as a node's crash repeats the fault that caused it.
inline bool repeats(const timeline_entry& note, const timeline_entry* before) {
  return note.kind == "node" && before && before->kind == "fault" && before->node == note.node &&
         before->at == note.at && !note.text.starts_with("starts");
}

inline std::string trace_sentence(const timeline_entry& of) {
  if (of.kind != "message") return of.kind == "failure" ? "FAILED: " + of.text : of.text;
  char took[40];
  std::snprintf(took, sizeof took, "%.3f ms", std::chrono::duration<double, std::milli>(of.until - of.at).count());
  return "-> " + of.to + ": " + of.text + ", " + took;
}

}  // namespace lockstep::sim::detail
