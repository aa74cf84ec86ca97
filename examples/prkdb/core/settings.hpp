// The settings that change how data is stored and merged. They are an entry of the database, so that they hold at
// whichever node leads. A node's own configuration only fills in what the database has not set.
#pragma once

#include "prkdb/core/config.hpp"
#include "prkdb/core/registry.hpp"

#include <set>

namespace lockstep::prkdb {

/// By collection.
using counts = std::map<std::string, std::uint64_t, std::less<>>;

/// The names of strategy::rule.
inline constexpr std::array<const char*, 4> rule_names = {"keep_leader", "last_write", "field_by_field", "custom"};
const char* name_of(strategy::rule rule);

struct database_settings {
  std::map<std::string, strategy::rule, std::less<>> strategies;  ///< by collection; "*": of all others
  std::map<std::string, std::string> regions;                     ///< their addresses; empty: it was removed
  bool keeps_history = false;  ///< in all collections, since the database has had a region, or a region has read it

  friend bool operator==(const database_settings&, const database_settings&) = default;

  [[nodiscard]] strategy::rule rule_of(std::string_view collection) const;
  /// @throws error: invalid.
  void check() const;
  /// Takes all that `changes` names.
  void change(const database_settings& changes);

  /// These settings, and what a node's configuration adds. It may also move a region.
  /// @param written  "*" has set the strategy of these collections.
  [[nodiscard]] database_settings with(const registry& types, const std::vector<replica_node>& named,
                                       const counts& written) const;
  /// One text for each part of a node's configuration that these settings override.
  [[nodiscard]] std::set<std::string> overridden(const registry& types, const std::vector<replica_node>& named) const;

  /// Empty if both regions resolve a conflict in the collection alike. Otherwise a text with both strategies.
  [[nodiscard]] std::string dispute(const database_settings& theirs, std::string_view collection) const;
  /// The same for any collection.
  [[nodiscard]] std::string dispute(const database_settings& theirs) const;
};

}  // namespace lockstep::prkdb
