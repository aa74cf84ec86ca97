// Formats and parses log positions.
#pragma once

#include <lockstep/base/ids.hpp>

#include <nlohmann/json.hpp>

#include <string>
#include <string_view>

namespace lockstep::cityhall {

/// "epoch=1 index=2 chain=0123456789abcdef"
std::string shown(const position& at);

/// {"epoch": 1, "index": 2, "chain": "0123456789abcdef"}
nlohmann::ordered_json to_json(const position& at);

/// Parses either form and ignores surrounding text, so that the output of `put` can be passed unchanged.
/// @throws std::invalid_argument naming `text`
position parse_position(std::string_view text);

}  // namespace lockstep::cityhall
