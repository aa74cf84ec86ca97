// The conversion that docs/service.md shows.
#pragma once
#include <lockstep/base/values.hpp>
#include <nlohmann/json.hpp>

template <>
struct lockstep::value_as<nlohmann::json> {
  static std::string to(const nlohmann::json& it) { return it.dump(); }
  static nlohmann::json from(const std::string& text) {
    const auto limit = [](int depth, auto, auto&) { return depth < 100 ? true : throw std::invalid_argument("deep"); };
    auto parsed = nlohmann::json::parse(text, limit, false);  // without a limit, dump() could overflow the stack
    if (parsed.is_discarded()) throw std::invalid_argument("not JSON");
    return parsed;
  }
};
