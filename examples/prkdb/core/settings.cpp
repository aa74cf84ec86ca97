#include "prkdb/core/settings.hpp"

#include <fmt/format.h>

namespace lockstep::prkdb {

const char* name_of(strategy::rule rule) {
  const auto number = static_cast<std::size_t>(rule);
  return number < rule_names.size() ? rule_names[number] : "unknown";
}

strategy::rule database_settings::rule_of(std::string_view collection) const {
  auto found = strategies.find(collection);
  if (found == strategies.end()) found = strategies.find(std::string_view("*"));
  return found == strategies.end() ? strategy::rule::keep_leader : found->second;
}

void database_settings::check() const {
  for (const auto& [name, rule] : strategies) {
    if (name != "*") check_name("collection", name);
    if (rule > strategy::rule::custom) throw error(fault::invalid, "the strategy is of a later version of PrkDB");
  }
  for (const auto& [name, where] : regions) {
    check_name("region", name);
    if (!where.empty()) (void)addresses_in("region " + name, where);
  }
}

void database_settings::change(const database_settings& changes) {
  for (const auto& [name, rule] : changes.strategies) strategies[name] = rule;
  for (const auto& [name, where] : changes.regions) {
    if (where.empty() && !regions.contains(name)) throw error(fault::refused, name + " is not a region");
    regions[name] = where;
  }
  keeps_history = keeps_history || changes.keeps_history || !regions.empty();
}

// keep_leader is also what a node has that names no strategy, so it sets none.
database_settings database_settings::with(const registry& types, const std::vector<replica_node>& named,
                                          const counts& written) const {
  database_settings made = *this;
  const bool had_default = strategies.contains("*");
  for (const auto& [name, type] : types.all()) {  // "*" sorts first
    const bool is_set = strategies.contains(name) || (had_default && written.contains(name));
    const bool is_exception = !had_default && made.strategies.contains("*");
    if (!is_set && (type.conflicts.by != strategy::rule::keep_leader || is_exception))
      made.strategies[name] = type.conflicts.by;
  }
  for (const replica_node& each : named) {
    std::string& where = made.regions.emplace(each.id, each.address).first->second;
    if (!where.empty()) where = each.address;
  }
  made.keeps_history = keeps_history || !made.regions.empty();
  return made;
}

std::set<std::string> database_settings::overridden(const registry& types,
                                                    const std::vector<replica_node>& named) const {
  std::set<std::string> all;
  const auto compare = [&](const std::string& name, const collection_type* own) {
    if (own == nullptr || own->conflicts.by == strategy::rule::keep_leader || own->conflicts.by == rule_of(name))
      return;
    all.insert(fmt::format("collection {} has the strategy {}, not {}", name, name_of(rule_of(name)),
                           name_of(own->conflicts.by)));
  };
  for (const auto& [name, type] : types.all()) compare(name, &type);
  for (const auto& [name, rule] : strategies) compare(name, types.find(name));
  for (const replica_node& each : named) {
    const auto found = regions.find(each.id);
    if (found != regions.end() && found->second.empty()) all.insert("region " + each.id + " was removed");
  }
  return all;
}

std::string database_settings::dispute(const database_settings& theirs, std::string_view collection) const {
  const strategy::rule here = rule_of(collection);
  const strategy::rule there = theirs.rule_of(collection);
  if (here == there || std::max(here, there) <= strategy::rule::last_write) return {};
  return fmt::format("collection {} has the strategy {} there, and {} here", collection, name_of(there), name_of(here));
}

std::string database_settings::dispute(const database_settings& theirs) const {
  for (const database_settings* const side : {this, &theirs}) {
    for (const auto& [name, rule] : side->strategies) {
      if (std::string found = dispute(theirs, name); !found.empty()) return found;
    }
  }
  return {};
}

}  // namespace lockstep::prkdb
