// Parses a group's members from a command line: `1=db1:7101,2=db2:7101`. Pure.
#pragma once

#include "lockstep/base/address.hpp"
#include "lockstep/base/ids.hpp"

#include <algorithm>
#include <charconv>
#include <map>
#include <stdexcept>
#include <string>
#include <string_view>

namespace lockstep::replicated::detail {

using address_parser = address (*)(std::string_view);

inline void add_member(std::string_view text, address_parser parse, std::map<node_id, std::string>& to) {
  constexpr std::string_view spaces = " \t\r\n";  // users put spaces after commas, and files add line ends
  text.remove_prefix(std::min(text.find_first_not_of(spaces), text.size()));
  text.remove_suffix(text.size() - (text.find_last_not_of(spaces) + 1));
  const std::size_t equals = text.find('=');
  node_id id = 0;
  const std::string_view number = text.substr(0, equals);
  const auto [end, error] = std::from_chars(number.data(), number.data() + number.size(), id);
  if (equals == std::string_view::npos || error != std::errc() || end != number.data() + number.size() || id == 0) {
    throw std::invalid_argument("'" + std::string(text) + "': expected ID=HOST:PORT, with an ID of 1 or greater");
  }
  const std::string where = parse(text.substr(equals + 1)).to_string();
  const std::string name = std::to_string(id);
  if (to.contains(id)) throw std::invalid_argument("node " + name + " is listed twice: " + to.at(id) + " and " + where);
  const auto same = std::find_if(to.begin(), to.end(), [&](const auto& each) { return each.second == where; });
  if (same != to.end()) {
    throw std::invalid_argument("nodes " + std::to_string(same->first) + " and " + name + " have the same address " +
                                where);
  }
  to.emplace(id, where);
}

/// @throws invalid_argument: malformed; a node or an address twice; what `parse` throws.
inline void add_members(std::string_view list, address_parser parse, std::map<node_id, std::string>& to) {
  for (std::size_t comma = 0; comma != std::string_view::npos; list.remove_prefix(comma + 1)) {
    comma = list.find(',');
    add_member(list.substr(0, comma), parse, to);
  }
}

}  // namespace lockstep::replicated::detail
