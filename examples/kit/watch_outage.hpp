// Logs the start and the end of a time in which no member serves a program's watch.
#pragma once

#include <spdlog/spdlog.h>
#include <lockstep/service/watch_outage.hpp>

#include "kit/output.hpp"

namespace lockstep::examples {

/// For client_options::on_watch_outage.
inline void log_watch_outage(const replicated::watch_outage& it) {
  spdlog::log(it.is_over ? spdlog::level::info : spdlog::level::warn, "{}", escape(it.text));
}

}  // namespace lockstep::examples
