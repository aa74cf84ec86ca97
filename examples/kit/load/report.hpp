// Formats the result of a run: throughput, percentiles and latency histograms. Pure.
#pragma once

#include "kit/load/options.hpp"
#include "kit/load/result.hpp"

#include <nlohmann/json.hpp>

#include <string>

namespace lockstep::load {

/// Lines of at most 80 columns, unless a name or an error message is longer.
std::string report_text(const std::string& server, const options& load, const result& measured);

/// README.md lists the fields.
nlohmann::ordered_json report_json(const std::string& server, const options& load, const result& measured);

}  // namespace lockstep::load
