// write_token: a place in a database's history. A write returns one; a read can wait for it, a watch resumes from it.
#pragma once

#include <lockstep/base/ids.hpp>

#include <string>
#include <string_view>
#include <vector>

namespace lockstep::prkdb {

/// Which share of the keys a leader and its followers hold.
struct partition {
  std::uint32_t index = 0;  ///< below `count`
  std::uint32_t count = 1;

  friend bool operator==(const partition&, const partition&) = default;
  [[nodiscard]] std::string text() const { return std::to_string(index) + "/" + std::to_string(count); }
};

/// The partition of a key: XXH3-64 of its text, modulo `count`.
std::uint32_t partition_of(std::string_view key, std::size_t count);

struct write_token {
  std::vector<position> positions;  ///< one for each partition; empty: before the first change

  static write_token of(const position& at, const partition& in = {});
  /// Reads text(). @throws error: invalid.
  static write_token parse(std::string_view text);
  /// "EPOCH-INDEX-CHECKSUM", with commas between partitions. "0" is the beginning.
  [[nodiscard]] std::string text() const;

  /// @throws error: other_history when the token has another number of partitions.
  [[nodiscard]] position at(const partition& in) const;
  /// Advances this token to cover `other` too.
  void include(const write_token& other);

  friend bool operator==(const write_token&, const write_token&) = default;
};

inline const write_token beginning;

}  // namespace lockstep::prkdb
