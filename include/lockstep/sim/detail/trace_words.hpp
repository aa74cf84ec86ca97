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
std::string trace_time(duration at);

/// The length of the UTF-8 sequence that `text` begins with; 0 when it begins with none.
std::size_t utf8_length(std::string_view text);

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
std::string json_escaped(std::string_view text);

/// Escapes `text` for an XML element or attribute. XML cannot represent control characters.
std::string xml_escaped(std::string_view text);

/// Sorts by time. A message is recorded on delivery, but sorted by the time when it was sent.
std::vector<const timeline_entry*> in_order_of_time(std::span<const timeline_entry> timeline);

/// Drops the first entries until `most` are left, but no fault: a run has few, and they explain it. @return how many.
std::size_t drop_before_last(std::vector<const timeline_entry*>& from, std::size_t most);

/// Whether `note` repeats `before`, as a node's crash repeats the fault that caused it.
bool repeats(const timeline_entry& note, const timeline_entry* before);

std::string trace_sentence(const timeline_entry& of);

}  // namespace lockstep::sim::detail

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/trace_words_impl.hpp"
#endif
