// log_directory: reads the files of a log without a lock and without changing them.
//
// This is the first half of opening a log, and all that tools need: `lockstep-log`, `cityhall verify`, `replica
// status`.
#pragma once

#include "lockstep/base/detail/sort_compactly.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/base/paths.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/env/unreadable.hpp"
#include "lockstep/log/detail/atomic_group.hpp"
#include "lockstep/log/recovery.hpp"

#include <algorithm>
#include <array>
#include <charconv>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep {

namespace log_files {

inline constexpr std::string_view segment_suffix = ".seg";
inline constexpr std::string_view recycled_suffix = ".old";
inline constexpr std::string_view watermark = "watermark";
inline constexpr std::string_view reset_intent = "reset";

/// Pads `number` with zeros to 20 digits, so that names sort by number, and appends `suffix`.
inline std::string numbered(index_t number, std::string_view suffix) {
  std::string digits = std::to_string(number);
  std::string name(20 - digits.size(), '0');
  name += digits;
  name += suffix;
  return name;
}

/// A segment's file name without its directory, such as `00000000000000000001.seg`.
inline std::string segment_name(index_t first_index) { return numbered(first_index, segment_suffix); }

/// @return the first index in a segment's file name, or 0 for any other name.
inline index_t parse_segment_name(std::string_view name) noexcept {
  if (name.size() != 20 + segment_suffix.size() || !name.ends_with(segment_suffix)) return 0;
  index_t index = 0;
  const auto [end, error] = std::from_chars(name.data(), name.data() + 20, index);
  return error == std::errc{} && end == name.data() + 20 ? index : 0;
}

using file_paths::join;
using file_paths::lock;
using file_paths::parent;
using file_paths::temporary_suffix;

}  // namespace log_files

/// The contents of a log's directory. Segments are sorted by their first index.
struct log_directory {
  std::vector<segment_image> segments;
  std::vector<std::string> leftovers;  ///< temporary files that a crash left
  std::vector<std::string> recycled;   ///< files kept for reuse
  position watermark;
  std::optional<position> reset_intent;  ///< set if a crash interrupted reset()

  /// Lists `path` and reads the segment headers and the watermark.
  /// A file that disappears meanwhile (a writer compacts) is left out.
  /// @throws system_error naming the file that can't be read.
  template <environment Env>
  static log_directory read(Env& env, const std::string& path) {
    error_code ec;
    const std::vector<std::string> names = env.list(path, ec);
    if (ec) throw system_error(ec, "cannot list log directory " + path);
    log_directory found;
    for (const std::string& name : names) {
      if (name.ends_with(file_paths::temporary_suffix)) found.leftovers.push_back(name);
      if (name.ends_with(log_files::recycled_suffix)) found.recycled.push_back(name);
      const index_t index = log_files::parse_segment_name(name);
      if (index == 0) continue;
      segment_image segment;
      segment.file = name;
      segment.named_index = index;
      const auto file = env.open(file_paths::join(path, name), open_mode::read, ec);
      if (ec == std::errc::no_such_file_or_directory) continue;
      std::array<std::byte, log_format::segment_header_used> page;
      std::size_t got = 0;
      if (!ec) got = file.pread(0, page, ec);
      if (!ec) segment.file_bytes = file.size(ec);
      if (ec) detail::throw_read_error(ec, "cannot read " + file_paths::join(path, name));
      segment.header = segment_header::decode({page.data(), got});
      found.segments.push_back(std::move(segment));
    }
    detail::sort_compactly(
        found.segments, [](const segment_image& a, const segment_image& b) { return a.named_index < b.named_index; });
    detail::sort_compactly(found.recycled);
    found.watermark = read_position(env, file_paths::join(path, log_files::watermark)).value_or(position{});
    found.reset_intent = read_position(env, file_paths::join(path, log_files::reset_intent));
    return found;
  }

  /// Scans segment `i`, calling `visit(const record&)` for each good record, and keeps the result.
  /// Does nothing when the segment's header is unreadable.
  template <environment Env, class Visit>
  void scan(Env& env, const std::string& path, std::size_t i, Visit&& visit) {
    segment_image& segment = segments[i];
    if (!segment.header) return;
    error_code ec;
    const std::string name = file_paths::join(path, segment.file);
    const auto file = env.open(name, open_mode::read, ec);
    if (ec) throw system_error(ec, "cannot open " + name);
    const auto mapped = detail::map_readable(file, segment.file_bytes, ec);
    if (ec) detail::throw_read_error(ec, "cannot map " + name);
    segment.scan = scan_segment(mapped.bytes(), *segment.header, std::forward<Visit>(visit));
  }

  /// Scans the unsealed segments and judges the directory.
  template <environment Env>
  recovery_report recover(Env& env, const std::string& path, index_t known_durable) {
    std::vector<detail::unfinished_group> groups(segments.size());
    for (std::size_t i = segments.size() - count_unsealed(segments, watermark); i < segments.size(); ++i) {
      scan(env, path, i, groups[i]);
    }
    const recovery_bounds bounds{watermark, known_durable};
    recovery_report report = judge(segments, bounds);
    if (report.verdict == log_verdict::corrupt || segments.empty()) return report;
    const std::size_t last = report.kept_segments - 1;
    groups[last].add_to_torn_tail(segments[last], bounds, report);
    return report;
  }

 private:
  template <environment Env>
  static std::optional<position> read_position(Env& env, const std::string& path) {
    error_code ec;
    const auto file = env.open(path, open_mode::read, ec);
    if (ec == std::errc::no_such_file_or_directory) return std::nullopt;
    std::array<std::byte, log_format::watermark_bytes> bytes;
    std::size_t got = 0;
    if (!ec) got = file.pread(0, bytes, ec);
    if (ec) detail::throw_read_error(ec, "cannot read " + path);
    return log_codec::decode_watermark({bytes.data(), got});
  }
};

}  // namespace lockstep
