// The function bodies of lockstep/sim/detail/trace_words.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/detail/trace_words.hpp"

namespace lockstep::sim::detail {

LOCKSTEP_SIM_DECL std::string trace_time(duration at) {
  char text[40];
  std::snprintf(text, sizeof text, "%.6f s", std::chrono::duration<double>(at).count());
  return text;
}

LOCKSTEP_SIM_DECL std::size_t utf8_length(std::string_view text) {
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

LOCKSTEP_SIM_DECL std::string json_escaped(std::string_view text) {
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

LOCKSTEP_SIM_DECL std::string xml_escaped(std::string_view text) {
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

LOCKSTEP_SIM_DECL std::vector<const timeline_entry*> in_order_of_time(std::span<const timeline_entry> timeline) {
  std::vector<const timeline_entry*> sorted;
  for (const timeline_entry& each : timeline) sorted.push_back(&each);
  lockstep::detail::sort_stably(sorted, [](const timeline_entry* a, const timeline_entry* b) { return a->at < b->at; });
  return sorted;
}

LOCKSTEP_SIM_DECL std::size_t drop_before_last(std::vector<const timeline_entry*>& from, std::size_t most) {
  std::size_t too_many = from.size() - std::min(from.size(), most);
  return std::erase_if(from, [&too_many](const timeline_entry* each) {
    if (too_many == 0 || each->kind == "fault") return false;
    --too_many;
    return true;
  });
}

LOCKSTEP_SIM_DECL bool repeats(const timeline_entry& note, const timeline_entry* before) {
  return note.kind == "node" && before && before->kind == "fault" && before->node == note.node &&
         before->at == note.at && !note.text.starts_with("starts");
}

LOCKSTEP_SIM_DECL std::string trace_sentence(const timeline_entry& of) {
  if (of.kind != "message") return of.kind == "failure" ? "FAILED: " + of.text : of.text;
  char took[40];
  std::snprintf(took, sizeof took, "%.3f ms", std::chrono::duration<double, std::milli>(of.until - of.at).count());
  return "-> " + of.to + ": " + of.text + ", " + took;
}

}  // namespace lockstep::sim::detail
