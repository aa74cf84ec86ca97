// Implements verify_log(): reads a directory until it is clean, or until two readings find the same fault.
#pragma once

#include "lockstep/log/verify.hpp"

#include <algorithm>
#include <array>
#include <exception>
#include <mutex>
#include <thread>
#include <utility>

namespace lockstep {

namespace detail {

/// Checks a scanned, sealed segment against its successor's header. Both must be readable.
/// The scan locates a bad record more precisely than the headers alone can.
inline std::optional<recovery_report> judge_sealed(const segment_image& segment, const segment_image& successor) {
  const segment_scan& scan = *segment.scan;
  const position& end = successor.header->base;
  const bool follows = successor.header->previous_first == segment.named_index;
  if (follows && scan.last == end && scan.good_bytes == successor.header->predecessor_bytes) return std::nullopt;

  recovery_report report;
  report.verdict = log_verdict::corrupt;
  report.first_bad = scan.last.index + 1;
  report.last_bad = std::max(report.first_bad, end.index);
  if (!follows && scan.last.index < end.index && scan.suspect_bytes == 0) {
    report.rule = corruption::structure;
    report.file = log_files::segment_name(report.first_bad);
    report.reason = "records " + std::to_string(report.first_bad) + " to " + std::to_string(report.last_bad) +
                    " are missing: " + segment.file + " ends before them, and the next file is " + successor.file;
  } else if (scan.last.index < end.index) {
    report.rule = corruption::sealed_segment;
    report.file = segment.file;
    report.offset = scan.good_bytes;
    report.reason = describe_bad_record(scan);
  } else {
    report.rule = corruption::structure;
    report.first_bad = report.last_bad = successor.named_index;
    report.file = successor.file;
    report.reason = "the segment does not continue what " + segment.file + " ends with";
  }
  return report;
}

/// Like judge(), when every segment with a readable header has a scan.
inline recovery_report judge_scanned(std::span<const segment_image> segments, const recovery_bounds& bounds) {
  const std::size_t first_unsealed = segments.size() - count_unsealed(segments, bounds.watermark);
  for (std::size_t i = 0; i < first_unsealed; ++i) {
    if (!segments[i].readable() || !segments[i + 1].readable()) break;  // judge() reports this
    if (auto found = judge_sealed(segments[i], segments[i + 1])) return *std::move(found);
  }
  return judge(segments, bounds);
}

/// Calls `work` on this thread and on `threads - 1` others, and returns when all calls have. The first exception is
/// rethrown.
template <class Work>
void on_threads(std::size_t threads, const Work& work) {
  std::mutex mutex;
  std::exception_ptr failure;
  const auto guarded = [&] {
    try {
      work();
    } catch (...) {
      const std::lock_guard lock(mutex);
      if (!failure) failure = std::current_exception();
    }
  };
  {
    struct joined {  // std::jthread is missing in some C++20 libraries
      std::vector<std::thread> threads;
      ~joined() {
        for (std::thread& each : threads) each.join();
      }
    } others;
    for (std::size_t i = 1; i < threads; ++i) others.threads.emplace_back(guarded);
    guarded();
  }
  if (failure) std::rethrow_exception(failure);
}

/// The state of one verify_log() call.
template <environment Env>
class log_verification {
 public:
  log_verification(Env& env, const std::string& path, const verify_options& options)
      : env_(env), path_(path), options_(options) {}

  verified_log run() {
    verified_log before;
    for (int readings = 0; readings < most_readings; ++readings) {
      verified_log now = read(before.directory);
      if (!vanished_ && settled(before.report, now)) return now;
      before = std::move(now);
      if (vanished_) before.report = recovery_report();
    }
    throw system_error(generic_error(std::errc::resource_unavailable_try_again),
                       "log directory " + path_ + " changes faster than it can be read");
  }

 private:
  static constexpr int most_readings = 100;
  static constexpr std::uint64_t progress_step = 8 << 20;

  // Whether the second of two readings is final.
  static bool settled(const recovery_report& before, verified_log& now) {
    switch (now.report.verdict) {
      case log_verdict::clean: return true;
      case log_verdict::torn_tail:
        if (before.verdict != log_verdict::torn_tail) return false;
        // The records that looked torn are now complete, so a writer is active.
        if (*before.truncated_from <= now.report.last_good.index) {
          now.report.verdict = log_verdict::clean;
          now.report.truncated_from.reset();
          now.being_written = true;
        }
        return now.being_written || before.truncated_from == now.report.truncated_from;
      case log_verdict::corrupt:
        return before.verdict == log_verdict::corrupt && before.rule == now.report.rule &&
               before.first_bad == now.report.first_bad && before.file == now.report.file &&
               before.offset == now.report.offset;
    }
    return false;
  }

  // Reuses the scans of sealed segments from `before`, the previous reading.
  verified_log read(const log_directory& before) {
    verified_log found;
    log_directory& directory = found.directory;
    // The watermark is read first, so that it covers only records that are already in the files.
    const position watermark = read_watermark();
    directory = log_directory::read(env_, path_);
    directory.watermark = watermark;
    vanished_ = false;
    at_watermark_.reset();
    if (directory.reset_intent) {
      found.base = found.report.last_good = *directory.reset_intent;
      return found;
    }
    std::vector<segment_image>& segments = directory.segments;
    reuse_scans(segments, before.segments);
    const std::size_t sealed = segments.size() - count_unsealed(segments, watermark);
    scan_from(directory, options_.depth == verify_depth::all ? 0 : sealed);
    if (vanished_) return found;

    const recovery_bounds bounds{watermark, options_.known_durable};
    found.report = options_.depth == verify_depth::all ? judge_scanned(segments, bounds) : judge(segments, bounds);
    if (found.report.verdict == log_verdict::corrupt) {
      found.report.last_good = end_of_unbroken(segments);
    } else {
      judge_watermark(directory, found.report);
    }
    if (segments.empty() || !segments.front().readable()) return found;
    if (found.report.verdict != log_verdict::corrupt) {
      segment_image& last = segments[found.report.kept_segments - 1];
      std::exchange(groups_[last.named_index], {}).add_to_torn_tail(last, bounds, found.report);
    }
    found.base = segments.front().header->base;
    count(found);
    if (found.records != 0) found.first = read_first(segments.front());
    return found;
  }

  position read_watermark() {
    for (int tries = 0; tries < 3; ++tries) {  // it may be read half written
      error_code ec;
      const auto file = env_.open(file_paths::join(path_, log_files::watermark), open_mode::read, ec);
      std::array<std::byte, log_format::watermark_bytes> bytes;
      const std::size_t got = ec ? 0 : file.pread(0, bytes, ec);
      if (ec == std::errc::no_such_file_or_directory || ec == std::errc::not_a_directory) break;
      if (ec) throw system_error(ec, "cannot read " + file_paths::join(path_, log_files::watermark));
      if (const auto found = log_codec::decode_watermark({bytes.data(), got})) return *found;
    }
    return {};
  }

  static void reuse_scans(std::vector<segment_image>& segments, const std::vector<segment_image>& before) {
    for (std::size_t i = 0; i + 1 < segments.size(); ++i) {
      const auto known = std::lower_bound(before.begin(), before.end(), segments[i].named_index,
                                          [](const segment_image& a, index_t index) { return a.named_index < index; });
      if (known == before.end() || known->named_index != segments[i].named_index) continue;
      if (!known->header || !known->scan || !segments[i].header || !segments[i + 1].header) continue;
      // A position identifies a whole history, so a segment with the same base and end has the same records.
      if (segments[i].header->base == known->header->base && known->scan->last == segments[i + 1].header->base) {
        segments[i].scan = known->scan;
      }
    }
  }

  void scan_from(log_directory& directory, std::size_t first) {
    std::vector<segment_image*> wanted;
    std::uint64_t total = 0;
    for (std::size_t i = first; i < directory.segments.size(); ++i) {
      if (directory.segments[i].scan) continue;
      wanted.push_back(&directory.segments[i]);
      total += directory.segments[i].file_bytes;
    }
    std::mutex mutex;  // guards the environment, `next` and `done`
    std::size_t next = 0;
    std::uint64_t done = 0;
    const auto advance = [&](std::uint64_t bytes) {
      done += bytes;
      if (options_.progress) options_.progress(std::min(done, total), total);
    };
    on_threads(std::clamp<std::size_t>(options_.threads, 1, std::max<std::size_t>(wanted.size(), 1)), [&] {
      std::unique_lock lock(mutex);
      while (next < wanted.size()) {
        segment_image& segment = *wanted[next++];
        const std::uint64_t listed_bytes = segment.file_bytes;
        typename Env::mapping mapped = map_now(segment);
        if (!segment.header) continue;
        lock.unlock();
        std::uint64_t reported = 0;
        std::optional<position> at_watermark;
        unfinished_group group;
        const bytes_view image = mapped.bytes();
        segment.scan = scan_segment(image, *segment.header, [&](const record& each) {
          group(each);
          if (each.index == directory.watermark.index) at_watermark = each.position();
          const auto upto = static_cast<std::uint64_t>(each.payload.data() - image.data());
          if (upto < reported + progress_step) return;
          const std::lock_guard reporting(mutex);
          advance(upto - reported);
          reported = upto;
        });
        mapped = typename Env::mapping();
        lock.lock();
        groups_[segment.named_index] = group;
        if (at_watermark) at_watermark_ = at_watermark;
        advance(listed_bytes > reported ? listed_bytes - reported : 0);
      }
    });
  }

  // Maps the segment and updates its image: it may have grown, been replaced or been removed since the listing.
  typename Env::mapping map_now(segment_image& segment) {
    const std::string name = file_paths::join(path_, segment.file);
    typename Env::mapping mapped;
    error_code ec;
    const auto file = env_.open(name, open_mode::read, ec);
    if (ec == std::errc::no_such_file_or_directory) {
      vanished_ = true;
      segment.header.reset();
      return mapped;
    }
    if (!ec) segment.file_bytes = file.size(ec);
    if (!ec) mapped = file.map(0, segment.file_bytes, ec);
    if (ec) throw system_error(ec, "cannot read " + name);
    const bytes_view page = mapped.bytes();
    segment.header = segment_header::decode(page.first(std::min(page.size(), log_format::segment_header_used)));
    return mapped;
  }

  void judge_watermark(const log_directory& directory, recovery_report& report) const {
    std::optional<position> here = at_watermark_;
    for (const segment_image& each : directory.segments) {
      if (each.header && each.header->base.index == directory.watermark.index) here = each.header->base;
    }
    if (!here || *here == directory.watermark) return;
    report.verdict = log_verdict::corrupt;
    report.rule = corruption::watermark;
    report.truncated_from.reset();
    report.first_bad = report.last_bad = directory.watermark.index;
    report.file = log_files::watermark;
    report.offset = 0;
    report.reason = "record " + std::to_string(directory.watermark.index) + ": the watermark names a different record";
  }

  // Returns the last record of the undamaged prefix.
  static position end_of_unbroken(const std::vector<segment_image>& segments) {
    position end;
    for (std::size_t i = 0; i < segments.size(); ++i) {
      if (!segments[i].readable() || (i > 0 && segments[i].header->base != end)) break;
      end = segments[i].header->base;
      if (segments[i].scan) {
        end = segments[i].scan->last;
      } else if (i + 1 < segments.size() && segments[i + 1].header) {
        end = segments[i + 1].header->base;
      }
    }
    return end;
  }

  static void count(verified_log& found) {
    const std::vector<segment_image>& segments = found.directory.segments;
    for (std::size_t i = 0; i < segments.size(); ++i) {
      if (!segments[i].readable() || segments[i].header->base.index > found.report.last_good.index) break;
      if (segments[i].scan) {
        found.records += segments[i].scan->last.index - segments[i].header->base.index;
        found.bytes += segments[i].scan->good_bytes;
      } else if (i + 1 < segments.size() && segments[i + 1].header) {
        found.records += segments[i + 1].header->base.index - segments[i].header->base.index;
        found.bytes += segments[i + 1].header->predecessor_bytes;
      }
    }
  }

  std::optional<position> read_first(const segment_image& segment) {
    error_code ec;
    const auto file = env_.open(file_paths::join(path_, segment.file), open_mode::read, ec);
    std::array<std::byte, log_format::record_header_bytes> bytes;
    if (!ec && file.pread(log_format::segment_header_bytes, bytes, ec) != bytes.size()) return std::nullopt;
    if (ec == std::errc::no_such_file_or_directory) vanished_ = true;
    if (ec) return std::nullopt;
    const auto header = log_codec::decode_header(bytes.data());
    if (!header || header->index != segment.named_index) return std::nullopt;
    return position{header->epoch(), header->index, header->chain};
  }

  Env& env_;
  const std::string& path_;
  const verify_options& options_;
  bool vanished_ = false;                       // a listed segment was gone when it was opened
  std::optional<position> at_watermark_;        // the record that has the watermark's index
  std::map<index_t, unfinished_group> groups_;  // of the scans, by the segment's first index
};

}  // namespace detail

template <environment Env>
verified_log verify_log(Env& env, const std::string& path, const verify_options& options) {
  return detail::log_verification<Env>(env, path, options).run();
}

}  // namespace lockstep
