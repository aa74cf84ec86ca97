// The file of `prkdb export`: one JSON object a line.
//
//   {"prkdb_export":1}
//   {"collection":"order","key":"1","value":{"cents": 250}}
//   {"collection":"order","key":"2","text":"{\n  \"cents\": 1\n}\n"}     a value that one line cannot hold as it is
//   {"collection":"order","key":"1","value":null}                        removed while the export ran
//   {"records":3}
//
// A later line replaces an earlier one with its key. The lines of item::line() are records too.
#pragma once

#include "prkdb/core/endpoint.hpp"

namespace lockstep::prkdb {

/// Each of these ends with a newline.
std::string export_start();
std::string export_line(const item& one);
std::string export_end(std::uint64_t records);

/// Reads the lines of one or more exports, or records without a first and a last line.
class export_reader {
 public:
  /// @return nothing for a line that is no record. @throws error: invalid, too_large, with the line's number.
  std::optional<write_op> take(std::string_view line);
  /// @throws error: invalid, if lines are missing at the end, or there was none.
  void finish() const;
  /// Whether a count has covered each record. Otherwise a cut at the end of a line cannot be noticed.
  [[nodiscard]] bool is_counted() const noexcept { return is_counted_; }

 private:
  std::optional<write_op> parse(std::string_view line);

  std::uint64_t line_number_ = 0;
  std::optional<std::uint64_t> records_;  // since the start of an export that has not ended
  bool is_empty_ = true;
  bool is_counted_ = true;
};

}  // namespace lockstep::prkdb
