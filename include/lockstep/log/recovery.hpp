// Recovery: decides whether a log's files are clean, have a torn tail or are corrupt. These functions are pure;
// append_log::open() reads the files and acts on the verdict.
//
// At the first record k that is not good:
//   C1  k is in a sealed segment                                            -> corrupt
//   C2  k <= the local watermark                                            -> corrupt
//   C3  k <= an index known durable from elsewhere                          -> corrupt
//   C4  more bytes follow k than can have been in flight                    -> corrupt
//   C8  k reached the disk whole, and a later record follows it             -> corrupt
//   C5  otherwise                                                           -> torn tail: truncate at k
// Zeros prove nothing (P1): a clean end at or below the watermark is corrupt as well. In a recycled segment stale
// records follow the end. They never verify, because their indexes are lower than the segment's (P2).
//
// judge() does not see atomic groups. log_directory::recover() and verify_log() add an unfinished one to the torn tail
// afterwards (G1, detail/atomic_group.hpp).
//
// A copy of a running log may have a watermark that is newer than its segments. It looks like a log that has lost
// records, so C2 applies. The report names both causes, and explains how to open a copy.
#pragma once

#include "lockstep/log/codec.hpp"

#include <algorithm>
#include <cstring>
#include <optional>
#include <string>
#include <vector>

namespace lockstep {

/// Describes where the good records of one segment end, and what follows them.
struct segment_scan {
  position last;                    ///< the last good record, or the segment's base
  std::uint64_t good_bytes = 0;     ///< header page and good records
  std::uint64_t suspect_bytes = 0;  ///< bytes after good_bytes that may have been written as part of this segment
  log_codec::record_verdict stopped_by = log_codec::record_verdict::incomplete;
  bool is_damaged = false;  ///< a torn write cannot explain the first bad record (C8)
};

namespace log_codec {

/// Returns the offset after the last non-zero byte, or 0 if there is none.
inline std::size_t end_of_nonzero(bytes_view bytes) noexcept {
  std::size_t end = bytes.size();
  while (end >= 8 && load_le<std::uint64_t>(bytes.data() + end - 8) == 0) end -= 8;
  while (end > 0 && bytes[end - 1] == std::byte{0}) --end;
  return end;
}

/// Returns the offset after the last record that has a valid header and an index above `last_good`, or 0 if there is
/// none. `bytes` must begin at a multiple of 8 in the file.
inline std::size_t end_of_later_records(bytes_view bytes, index_t last_good) noexcept {
  const index_t most = last_good + 1 + bytes.size() / log_format::record_header_bytes;
  std::size_t end = 0;
  std::size_t at = 0;
  while (at + log_format::record_header_bytes <= bytes.size()) {
    const index_t index = load_le<std::uint64_t>(bytes.data() + at + 8);
    if (index > last_good && index <= most) {
      if (const auto header = decode_header(bytes.data() + at)) {
        at += header->total_bytes();
        end = at < bytes.size() ? at : bytes.size();
        continue;
      }
    }
    at += log_format::record_alignment;
  }
  return end;
}

}  // namespace log_codec

namespace detail {

/// A crash leaves each sector with the records of some write, followed by what the file held before them.
inline constexpr std::size_t atomic_sector_bytes = 512;

/// Returns the header at offset `at`, if it is valid and its index is in [least, most].
inline std::optional<record_header> header_at(bytes_view image, std::size_t at, index_t least, index_t most) noexcept {
  if (at > image.size() || image.size() - at < log_format::record_header_bytes) return std::nullopt;
  const index_t index = load_le<std::uint64_t>(image.data() + at + 8);
  return index < least || index > most ? std::nullopt : log_codec::decode_header(image.data() + at);
}

/// C8 in a new file, where a sector that lacks a part of the record at `at` ends with zeros.
inline bool is_whole_among_zeros(bytes_view image, std::size_t at, index_t index) noexcept {
  const auto header = header_at(image, at, index, index);
  const std::size_t end = at + (header ? header->total_bytes() : log_format::record_header_bytes);
  const index_t most = index + image.size() / log_format::record_header_bytes;
  std::size_t next = end;
  while (next < image.size() && !header_at(image, next, index + 1, most)) next += log_format::record_alignment;
  if (next >= image.size()) return false;
  // The sector in which the later record begins has all bytes before it.
  for (std::size_t sector = at - at % atomic_sector_bytes; sector < end && sector + atomic_sector_bytes <= next;
       sector += atomic_sector_bytes) {
    if (load_le<std::uint64_t>(image.data() + sector + atomic_sector_bytes - 8) == 0) return false;
  }
  return true;
}

/// C8 in a recycled file, where only a header shows that its sector was written. The epoch tells this log's headers
/// from those in the stale payloads of a journal.
inline bool is_whole_among_stale(bytes_view image, std::size_t at, const position& before) noexcept {
  const auto header = header_at(image, at, before.index + 1, before.index + 1);
  if (!header || header->epoch() != before.epoch) return false;
  const std::size_t end = at + header->total_bytes();
  const auto next = header_at(image, end, before.index + 2, before.index + 2);
  return next && next->epoch() == before.epoch && end / atomic_sector_bytes <= at / atomic_sector_bytes + 1;
}

/// C8: whether a later record follows the bad one, and every sector of the bad one has reached the disk.
inline bool is_damaged(bytes_view image, const segment_header& header, const segment_scan& scan) noexcept {
  if (scan.suspect_bytes == 0) return false;
  const auto at = static_cast<std::size_t>(scan.good_bytes);
  const bool is_whole = header.has(log_format::recycled) ? is_whole_among_stale(image, at, scan.last)
                                                         : is_whole_among_zeros(image, at, scan.last.index + 1);
  record completed;  // meanwhile, by the writer of a running log
  return is_whole && log_codec::decode_record(image.subspan(at), scan.last, completed) != log_codec::record_verdict::ok;
}

}  // namespace detail

/// Calls `visit(const record&)` for each good record in order and finds where they end.
/// @param image  the segment's file from its beginning; views passed to `visit` point into it.
template <class Visit>
segment_scan scan_segment(bytes_view image, const segment_header& header, Visit&& visit) {
  segment_scan scan;
  scan.last = header.base;
  std::size_t at = log_format::segment_header_bytes;
  record found;
  while (at < image.size()) {
    scan.stopped_by = log_codec::decode_record(image.subspan(at), scan.last, found);
    if (scan.stopped_by != log_codec::record_verdict::ok) break;
    visit(static_cast<const record&>(found));
    scan.last = found.position();
    at += log_format::record_bytes(found.payload.size());
  }
  if (at >= image.size()) {
    at = image.size() < log_format::segment_header_bytes ? log_format::segment_header_bytes : image.size();
    scan.stopped_by = log_codec::record_verdict::incomplete;
  }
  scan.good_bytes = at;
  const bytes_view rest = at < image.size() ? image.subspan(at) : bytes_view();
  scan.suspect_bytes = header.has(log_format::recycled) ? log_codec::end_of_later_records(rest, scan.last.index)
                                                        : log_codec::end_of_nonzero(rest);
  scan.is_damaged = detail::is_damaged(image, header, scan);
  return scan;
}

/// Finds where the good records end, without visiting them.
inline segment_scan scan_segment(bytes_view image, const segment_header& header) {
  return scan_segment(image, header, [](const record&) {});
}

enum class log_verdict {
  clean,      ///< every record is good and nothing follows the last
  torn_tail,  ///< records that were never known to be synced are lost or half written; see `truncated_from`
  corrupt,    ///< records that were durable are damaged or missing; no file was changed
};

/// The rule that decided; log/recovery.hpp lists them. `structure`: a segment is missing, renamed or has a bad header.
enum class corruption { none, sealed_segment, watermark, known_durable, in_flight_limit, structure, written_whole };

/// The result of recovery. `first_bad` and `last_bad` bound the damaged range as far as it is known.
struct recovery_report {
  log_verdict verdict = log_verdict::clean;
  corruption rule = corruption::none;
  position last_good;
  std::size_t kept_segments = 0;          ///< how many of the segments hold the records up to last_good
  std::optional<index_t> truncated_from;  ///< torn_tail: the first truncated index
  index_t first_bad = 0;                  ///< corrupt: the first index that can't be read
  index_t last_bad = 0;                   ///< corrupt: the last index that is known to be affected; at least first_bad
  std::string file;                       ///< where `first_bad` is or should be
  std::uint64_t offset = 0;               ///< in `file`
  std::string reason;                     ///< human-readable
  /// One line for the operator, if open() has cut off a torn tail: what may be lost, and which file keeps its bytes.
  std::string warning;
};

/// One segment file, as recovery has read it.
struct segment_image {
  std::string file;
  std::optional<segment_header> header;  ///< nothing when it is unreadable
  index_t named_index = 0;               ///< the first index according to the file's name
  std::uint64_t file_bytes = 0;
  std::optional<segment_scan> scan;  ///< set for unsealed segments, and for all in a full verification

  /// Whether the header is valid and belongs to this file. A recycled file may still have its old header.
  [[nodiscard]] bool readable() const noexcept { return header && header->first_index() == named_index; }
};

/// Evidence from outside the segments that records were durable.
struct recovery_bounds {
  position watermark;         ///< {0,0,0} when there is none
  index_t known_durable = 0;  ///< from hard state, a snapshot or a manifest
};

namespace log_codec {

/// Returns a static phrase for messages, such as "checksum mismatch".
inline const char* explain(record_verdict verdict) noexcept {
  switch (verdict) {
    case record_verdict::ok: return "good";
    case record_verdict::incomplete: return "cut off";
    case record_verdict::bad_header: return "header check mismatch";
    case record_verdict::wrong_index: return "unexpected index";
    case record_verdict::stale_epoch: return "epoch lower than the record before";
    case record_verdict::bad_chain: return "checksum mismatch";
    case record_verdict::bad_padding: return "padding is not zero";
  }
  return "";
}

/// Whether a copy that overtook the writer could end like this: with nothing, or with part of the next record.
inline bool ends_like_a_copy(const segment_scan& scan) noexcept {
  return scan.suspect_bytes < log_format::record_header_bytes || scan.stopped_by == record_verdict::incomplete ||
         scan.stopped_by == record_verdict::bad_chain;
}

/// The end of a corruption report that says how to open a log that was copied while it was written.
inline std::string hint_for_copies(index_t last_good) {
  return " (if this log belongs to no node of a group and is no journal, and was copied while it was written, the copy "
         "is whole up to record " +
         std::to_string(last_good) + ": remove its file 'watermark' to open it; otherwise these records are lost here)";
}

}  // namespace log_codec

/// Counts the unsealed segments at the end, which must be scanned. The last segment is always unsealed.
/// A segment is sealed if its successor has the flag predecessor_sealed, or if the watermark covers all of it.
inline std::size_t count_unsealed(std::span<const segment_image> segments, const position& watermark) noexcept {
  std::size_t count = segments.empty() ? 0 : 1;
  while (count < segments.size()) {
    const segment_image& successor = segments[segments.size() - count];
    const bool sealed = successor.readable() && (successor.header->has(log_format::predecessor_sealed) ||
                                                 successor.header->base.index <= watermark.index);
    if (sealed) break;
    ++count;
  }
  return count;
}

namespace detail {

inline recovery_report corruption_report(corruption rule, index_t first, index_t last, const std::string& file,
                                         std::uint64_t offset, std::string reason) {
  recovery_report report;
  report.verdict = log_verdict::corrupt;
  report.rule = rule;
  report.first_bad = first;
  report.last_bad = std::max(first, last);
  report.file = file;
  report.offset = offset;
  report.reason = std::move(reason);
  return report;
}

inline std::string describe_bad_record(const segment_scan& scan) {
  return "record " + std::to_string(scan.last.index + 1) + ": " + log_codec::explain(scan.stopped_by);
}

inline index_t last_durable(const recovery_bounds& bounds) noexcept {
  return std::max(bounds.watermark.index, bounds.known_durable);
}

/// C2 and C3: the record `missing` was durable.
inline recovery_report lost_durable_record(const recovery_bounds& bounds, index_t missing, const std::string& file,
                                           std::uint64_t offset, const std::string& fault) {
  const bool local = missing <= bounds.watermark.index;
  const index_t durable = last_durable(bounds);
  const std::string evidence = local ? "the watermark says that " : "it is known from elsewhere that ";
  return corruption_report(local ? corruption::watermark : corruption::known_durable, missing, durable, file, offset,
                           fault + ", but " + evidence + std::to_string(durable) + " was durable");
}

/// Checks that segment `i` has its own header, and that the header names the segment before it.
inline std::optional<recovery_report> check_segment_header(std::span<const segment_image> segments, std::size_t i) {
  const segment_image& segment = segments[i];
  if (!segment.readable()) {
    return corruption_report(
        corruption::structure, segment.named_index, segment.named_index, segment.file, 0,
        segment.header ? "the header is that of another segment" : "the segment header is unreadable");
  }
  const index_t previous = segment.header->previous_first;
  if (i == 0 || previous == segments[i - 1].named_index) return std::nullopt;
  return corruption_report(
      corruption::structure, previous, segment.header->base.index, segment.file, 0,
      "the segment before it, which begins with record " + std::to_string(previous) + ", is missing");
}

/// C1: checks that a sealed segment ends where its successor begins.
inline std::optional<recovery_report> check_sealed_segment(const segment_image& segment,
                                                           const segment_header& successor) {
  if (segment.file_bytes < successor.predecessor_bytes) {
    return corruption_report(corruption::sealed_segment, segment.named_index, successor.base.index, segment.file,
                             segment.file_bytes, "the sealed segment is shorter than its successor's header states");
  }
  if (!segment.scan || segment.scan->last == successor.base) return std::nullopt;
  return corruption_report(corruption::sealed_segment, segment.scan->last.index + 1, successor.base.index, segment.file,
                           segment.scan->good_bytes, describe_bad_record(*segment.scan) + ", in a sealed segment");
}

/// C2 to C5 and C8, for the unsealed segment in which the good records end. `later` are the segments after it.
inline recovery_report judge_tail(const segment_image& segment, std::span<const segment_image> later,
                                  const recovery_bounds& bounds) {
  const segment_scan& scan = *segment.scan;
  const index_t bad = scan.last.index + 1;
  const std::string fault = describe_bad_record(scan);
  const std::uint64_t limit = segment.header->in_flight_limit;
  recovery_report report;
  if (bad <= last_durable(bounds)) {  // C2, C3
    report = lost_durable_record(bounds, bad, segment.file, scan.good_bytes, fault);
    const bool may_be_copy = later.empty() && bad > bounds.known_durable && log_codec::ends_like_a_copy(scan);
    if (may_be_copy) report.reason += log_codec::hint_for_copies(scan.last.index);
  } else if (limit != 0 && scan.suspect_bytes > limit) {  // C4
    report =
        corruption_report(corruption::in_flight_limit, bad, bad, segment.file, scan.good_bytes,
                          fault + ", and " + std::to_string(scan.suspect_bytes) + " bytes follow it where at most " +
                              std::to_string(limit) + " can have been in flight");
  } else if (limit != 0 && !later.empty()) {
    report = corruption_report(corruption::structure, bad, later.front().named_index - 1, segment.file, scan.good_bytes,
                               fault + ", but a later segment exists");
  } else if (limit != 0 && scan.is_damaged) {  // C8
    report = corruption_report(corruption::written_whole, bad, bad, segment.file, scan.good_bytes,
                               fault + ", although it was written whole and later records follow it");
  } else if (scan.suspect_bytes != 0 || !later.empty()) {  // C5
    report.verdict = log_verdict::torn_tail;
    report.truncated_from = bad;
    report.file = segment.file;
    report.offset = scan.good_bytes;
    report.reason = fault;
  }
  return report;
}

}  // namespace detail

/// Returns the verdict on all segments of a directory. Each of the last count_unsealed() segments must have a scan if
/// its header is readable. A sealed segment without a scan is trusted.
inline recovery_report judge(std::span<const segment_image> segments, const recovery_bounds& bounds) {
  if (segments.empty()) {
    if (detail::last_durable(bounds) == 0) return {};
    return detail::lost_durable_record(bounds, 1, "", 0, "record 1: the directory holds no segment");
  }
  const std::size_t first_unsealed = segments.size() - count_unsealed(segments, bounds.watermark);
  // Under sync_policy::never, even the headers after the first unsealed segment may be torn.
  const bool never_synced = segments[first_unsealed].header && segments[first_unsealed].header->in_flight_limit == 0;
  const std::size_t durable_headers = never_synced ? first_unsealed + 1 : segments.size();
  for (std::size_t i = 0; i < durable_headers; ++i) {
    if (auto damage = detail::check_segment_header(segments, i)) return *std::move(damage);
    if (i >= first_unsealed || !segments[i + 1].readable()) continue;
    if (auto damage = detail::check_sealed_segment(segments[i], *segments[i + 1].header)) return *std::move(damage);
  }

  const auto continues = [&](std::size_t i) {
    return segments[i].readable() && segments[i].header->base == segments[i - 1].scan->last;
  };
  std::size_t kept = first_unsealed + 1;
  while (kept < segments.size() && continues(kept)) ++kept;
  recovery_report report = detail::judge_tail(segments[kept - 1], segments.subspan(kept), bounds);
  report.last_good = segments[kept - 1].scan->last;
  report.kept_segments = kept;
  return report;
}

}  // namespace lockstep
