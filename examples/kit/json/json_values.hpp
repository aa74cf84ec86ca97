// Converts between JSON and a service's bytes, along a shape. clients/python/README.md has the mapping.
#pragma once

#include <lockstep/service/shape.hpp>

#include <nlohmann/json.hpp>

#include <string>

namespace lockstep::ctl {

enum class element_order : bool { sorted, as_given };  ///< in sets and maps

/// @param path  names the value in an error. @throws invalid_argument, which names the wrong part.
std::string bytes_of(const nlohmann::ordered_json& value, const raft::detail::shape& as, const std::string& path,
                     element_order order);

struct decoded_json {
  nlohmann::ordered_json value;
  bool has_unknown_fields = false;
};

/// @throws invalid_argument: the bytes are no value of that shape.
decoded_json json_of(bytes_view bytes, const raft::detail::shape& as);

}  // namespace lockstep::ctl
