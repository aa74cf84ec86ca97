// trace: writes the timeline of a simulated run as text, as JSON lines or as an SVG diagram.
//
//   std::ofstream file("run.svg");
//   sim::write_svg_trace(file, result.timeline, result.nodes);
//
// All of them take the timeline of a world whose keep_timeline was set.
#pragma once

#include "lockstep/sim/detail/trace_words.hpp"
#include "lockstep/sim/world.hpp"

#include <ostream>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::sim {

/// Selects the entries that write_text_trace() prints.
struct text_trace_options {
  text_trace_options() {}

  std::size_t most_lines = 60;  ///< the last ones
  bool messages = true;         ///< false: only faults, node events and notes
};

/// Writes one line per entry, sorted by time. The columns are virtual time, node and event.
void write_text_trace(std::ostream& output, std::span<const timeline_entry> timeline, const text_trace_options& = {});

/// Writes one object per line:
/// `{"at_ns":1500,"node":"a","kind":"message","text":"44 bytes","to":"b","until_ns":2700}`.
/// Only a message has `output` and `until_ns`, its delivery time. Invalid UTF-8 becomes U+FFFD.
void write_json_trace(std::ostream& output, std::span<const timeline_entry> timeline);

/// Selects the title and the entries that write_svg_trace() draws.
struct svg_trace_options {
  svg_trace_options() {}

  std::string title;
  std::size_t most_messages = 400;  ///< the last ones, and what happened since the first of them
  std::size_t most_notes = 200;     ///< the last ones
  bool messages = true;             ///< false: only faults, node events and notes
};

/// Writes a sequence diagram with one column per node. Time runs downwards, and idle periods are shortened. A message
/// is an arrow from its sending to its delivery.
void write_svg_trace(std::ostream& output, std::span<const timeline_entry> timeline, std::span<const std::string> nodes,
                     const svg_trace_options& options = {});

}  // namespace lockstep::sim

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/svg_trace_impl.hpp"
#include "lockstep/sim/detail/trace_impl.hpp"
#endif
