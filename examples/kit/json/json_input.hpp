// Reads the JSON that a user has given, and refuses what a parser would silently drop.
#pragma once

#include <nlohmann/json.hpp>

#include <string>
#include <string_view>

namespace lockstep::ctl {

/// Parses exactly one value, after an optional byte order mark of UTF-8.
/// @param path  names the value in an error. @throws invalid_argument: it is no JSON, or an object repeats a key.
nlohmann::ordered_json parse_json(std::string_view text, const std::string& path);

}  // namespace lockstep::ctl
