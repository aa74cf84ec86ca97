// Finds the ends of atomic groups, in received records and in a log's tail. Pure.
#pragma once

#include "lockstep/log/recovery.hpp"

namespace lockstep::detail {

struct group_walk {
  position last;          ///< the last good record
  std::size_t bytes = 0;  ///< the size of the good records
  /// `ok` if `last` ends the group, otherwise the verdict on the bytes after it.
  log_codec::record_verdict verdict = log_codec::record_verdict::incomplete;
};

/// Verifies the records that follow `before`, up to the first one that ends a group.
inline group_walk walk_group(bytes_view records, const position& before) noexcept {
  group_walk walk{before};
  for (record next;;) {
    walk.verdict = log_codec::decode_record(records.subspan(walk.bytes), walk.last, next);
    if (walk.verdict != log_codec::record_verdict::ok) return walk;
    walk.last = next.position();
    walk.bytes += log_format::record_bytes(next.payload.size());
    if (next.ends_group()) return walk;
  }
}

/// Visits the good records of one segment, and remembers those at its end whose group lacks its last record.
class unfinished_group {
 public:
  void operator()(const record& next) noexcept {
    if (next.ends_group()) {
      before_ = next.position();
      bytes_ = 0;
    } else {
      bytes_ += log_format::record_bytes(next.payload.size());
    }
  }

  /// G1: adds these records to the torn tail. `report` is not corrupt, and `segment` is the last one that it keeps.
  void add_to_torn_tail(segment_image& segment, const recovery_bounds& bounds, recovery_report& report) const {
    const position kept = before_.index == 0 ? segment.header->base : before_;
    // A release without groups may have acknowledged a part of one.
    if (bytes_ == 0 || kept.index < last_durable(bounds)) return;
    segment_scan& scan = *segment.scan;
    report.reason = describe_bad_record(scan) + ", in the atomic group from record " + std::to_string(kept.index + 1);
    scan.last = kept;
    scan.good_bytes -= bytes_;
    scan.suspect_bytes += bytes_;
    scan.stopped_by = log_codec::record_verdict::incomplete;
    report.verdict = log_verdict::torn_tail;
    report.last_good = kept;
    report.truncated_from = kept.index + 1;
    report.file = segment.file;
    report.offset = scan.good_bytes;
  }

 private:
  position before_;  // index 0 until a group has ended in this segment
  std::uint64_t bytes_ = 0;
};

}  // namespace lockstep::detail
