// An event of the history as live_ctl and the page show it.
#pragma once

#include "kit/output.hpp"
#include "live_files/history.hpp"

namespace lockstep::live_files {

inline const char* action_of(const event& one) {
  if (!one.before) return "created";
  if (!one.after) return "deleted";
  return one.before->has_content_of(*one.after) ? "touched" : "changed";
}

inline nlohmann::ordered_json json_of(const event& one) {
  const item shown = one.after.value_or(one.before.value_or(item()));
  return {{"index", one.index},
          {"time_ms", one.time_ns / 1'000'000},
          {"by", one.author == 0 ? "restore" : "node" + std::to_string(one.author)},
          {"action", action_of(one)},
          {"kind", shown.kind == item_kind::file   ? "file"
                   : shown.kind == item_kind::link ? "link"
                                                   : "folder"},
          {"size", shown.size},
          {"path", examples::escape(one.path)}};
}

}  // namespace lockstep::live_files
