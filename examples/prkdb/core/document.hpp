// A stored value is the text of a JSON object, exactly as its writer gave it.
#pragma once

#include "prkdb/core/exact_text.hpp"

#include <nlohmann/json.hpp>

#include <string>
#include <string_view>
#include <vector>

namespace lockstep::prkdb {

using json = nlohmann::json;

inline constexpr std::size_t max_value_bytes = std::size_t{4} << 20;

/// @throws error: invalid (not a JSON object, or nested deeper than 64), too_large.
void check_document(std::string_view text);

/// @throws error: invalid, for text that is not UTF-8.
std::string document_text(const json& value);

/// Puts a checked document on one line, for embedding in other JSON. Numbers keep their digits.
std::string one_line(std::string_view document);

}  // namespace lockstep::prkdb
