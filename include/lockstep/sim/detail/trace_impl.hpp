// Writes a timeline as text and as JSON lines. See sim/trace.hpp.
#pragma once

#include "lockstep/sim/detail/decl.hpp"
#include "lockstep/sim/trace.hpp"

namespace lockstep::sim {

LOCKSTEP_SIM_DECL void write_text_trace(std::ostream& output, std::span<const timeline_entry> timeline,
                                        const text_trace_options& options) {
  std::vector<const timeline_entry*> sorted = detail::in_order_of_time(timeline);
  if (!options.messages) std::erase_if(sorted, [](const timeline_entry* each) { return each->kind == "message"; });
  const timeline_entry* before = nullptr;
  std::erase_if(sorted,
                [&](const timeline_entry* each) { return detail::repeats(*each, std::exchange(before, each)); });
  if (sorted.size() > options.most_lines) {
    std::size_t left_out = sorted.size() - options.most_lines;
    if (options.messages) {
      sorted.erase(sorted.begin(), sorted.begin() + static_cast<std::ptrdiff_t>(left_out));
    } else {
      left_out = detail::drop_before_last(sorted, options.most_lines);
    }
    output << "(" << left_out << " earlier lines are left out)\n";
  }
  std::size_t times = 0, names = 0;
  for (const timeline_entry* const each : sorted) {
    times = std::max(times, detail::trace_time(each->at).size());
    names = std::max(names, each->node.size());
  }
  for (const timeline_entry* const each : sorted) {
    const std::string time = detail::trace_time(each->at);
    output << std::string(times - time.size(), ' ') << time << "  " << each->node
           << std::string(names - each->node.size() + 2, ' ') << detail::trace_sentence(*each) << "\n";
  }
}

LOCKSTEP_SIM_DECL void write_json_trace(std::ostream& output, std::span<const timeline_entry> timeline) {
  using detail::json_escaped;
  for (const timeline_entry* const each : detail::in_order_of_time(timeline)) {
    output << "{\"at_ns\":" << each->at.count() << ",\"node\":\"" << json_escaped(each->node) << "\",\"kind\":\""
           << json_escaped(each->kind) << "\",\"text\":\"" << json_escaped(each->text) << "\"";
    if (each->kind == "message") {
      output << ",\"to\":\"" << json_escaped(each->to) << "\",\"until_ns\":" << each->until.count();
    }
    output << "}\n";
  }
}

}  // namespace lockstep::sim
