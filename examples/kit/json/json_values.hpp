// Converts between JSON and a service's bytes, along a shape. clients/python/README.md has the mapping.
#pragma once

#include <lockstep/service/shape.hpp>

#include <nlohmann/json.hpp>

#include <functional>
#include <string>

namespace lockstep::ctl {

enum class element_order : bool { sorted, as_given };  ///< in sets and maps
enum class time_style : bool { counts, with_units };   ///< 1500, or "1500ms"

using warning_handler = std::function<void(const std::string&)>;

/// @param path  names the value in an error.
/// @param warn  is called once for each field whose duration or time has no unit.
/// @throws invalid_argument, which names the wrong part.
std::string bytes_of(const nlohmann::ordered_json& value, const raft::detail::shape& as, const std::string& path,
                     element_order order, const warning_handler& warn = {});

struct decoded_json {
  nlohmann::ordered_json value;
  bool has_unknown_fields = false;
};

/// @throws invalid_argument: the bytes are no value of that shape.
decoded_json json_of(bytes_view bytes, const raft::detail::shape& as, time_style times = time_style::counts);

}  // namespace lockstep::ctl
