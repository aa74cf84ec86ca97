// Writes to one key that did not know of each other: in two regions, or at a deposed leader and its successor.
//
// A key keeps all such writes until a later write has seen them (a multi-value register; Shapiro et al., "A
// comprehensive study of Convergent and Commutative Replicated Data Types", 2011). Merging histories is commutative,
// associative and idempotent, and a strategy only chooses what readers see of one. So all regions end equal with any
// deterministic strategy, and a write that has seen another replaces it whatever the clocks say.
#pragma once

#include "prkdb/core/document.hpp"

#include <functional>
#include <map>
#include <optional>

namespace lockstep::prkdb {

struct strategy {
  enum class rule : std::uint8_t { keep_leader, last_write, field_by_field, custom };
  /// Gets two values, ordered by their writers' clocks. An empty optional means a removal.
  using function =
      std::function<std::optional<json>(const std::optional<json>& earlier, const std::optional<json>& later)>;

  rule by = rule::keep_leader;
  function choose = nullptr;  ///< with rule::custom
};

/// A deposed leader's writes are only saved to a file. Between regions this is last_write().
inline strategy keep_leader() { return {}; }
inline strategy last_write() { return {strategy::rule::last_write}; }
/// The last write of each top-level field. Between a removal and a value, the later one.
inline strategy field_by_field() { return {strategy::rule::field_by_field}; }

/// One write.
struct revision {
  std::uint64_t time = 0;  ///< nanoseconds since 1970, but above those of all writes that this one has seen
  std::string origin;      ///< one leader in one epoch
  std::string value;       ///< empty: a removal
  std::map<std::string, std::uint64_t> field_times;  ///< with field_by_field: of each field's last change

  friend bool operator==(const revision&, const revision&) = default;
};

struct key_history {
  std::map<std::string, std::uint64_t> seen;  ///< the time of each origin's last write
  std::vector<revision> concurrent;           ///< by time and origin; empty: the key was never written

  /// Returns an entry's history. An entry without one counts as written by `database`, before all writes with one.
  /// @throws system_error: malformed.
  static key_history of(std::string_view value, std::string_view history, std::uint64_t version,
                        std::uint64_t database);
  /// Omits the value of a single revision, because the entry stores it.
  [[nodiscard]] std::string bytes() const;

  /// Replaces all revisions. @param visible  what readers saw of them.
  void write(revision next, std::string_view visible, const strategy& by);
  /// @return whether this has changed.
  bool merge(const key_history& other);
  /// Returns the value that readers see; empty if the key is removed. @throws what the user's function throws.
  [[nodiscard]] std::string resolve(const strategy& by) const;

  friend bool operator==(const key_history&, const key_history&) = default;
};

}  // namespace lockstep::prkdb
