// verify: proves that a log directory is good, and compares two, without a lock and without changing a file.
#pragma once

#include "lockstep/log/detail/segment_reader.hpp"
#include "lockstep/log/directory.hpp"

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep {

/// How much verify_log() reads.
enum class verify_depth {
  tail,  ///< all headers and the records of the unsealed segments, as open() does
  all,   ///< every record
};

/// Selects how much verify_log() and compare_logs() read, and with how many threads.
struct verify_options {
  verify_options() {}  // not an aggregate: see the compiler notes in CONTRIBUTING.md

  verify_depth depth = verify_depth::all;
  index_t known_durable = 0;  ///< as in log_options
  /// With more than one, the environment must allow any thread to open files, one at a time. real::env does.
  std::size_t threads = 1;
  /// Called periodically with the bytes read so far and the total. Calls come from any thread, but never overlap.
  std::function<void(std::uint64_t done, std::uint64_t total)> progress;
};

/// The result of verify_log().
struct verified_log {
  verified_log() {}

  log_directory directory;  ///< includes the scans of the segments that were read
  recovery_report report;
  position base;                  ///< before the first record that is kept
  std::optional<position> first;  ///< the first record, if there is a good one
  std::uint64_t records = 0;      ///< up to report.last_good; unread segments are counted by their headers
  std::uint64_t bytes = 0;        ///< the size of these records and the segments' headers
  bool being_written = false;     ///< a writer is active, so more records follow report.last_good by now
};

/// Reads and verifies the log in `path`. If a crash interrupted reset() (directory.reset_intent), the result is the
/// empty log that open() will produce. Blocks while it reads. It is as thread-safe as `env`.
///
/// @code
/// const verified_log found = verify_log(env, "/var/lib/me/log");
/// if (found.report.verdict == log_verdict::corrupt) complain(found.report);
///
/// const log_comparison compared = compare_logs(env, "/var/lib/me/log", "/var/lib/other/log");
/// if (compared.relation == log_relation::diverged) show(compared.first_differing);
/// @endcode
///
/// append_log::open() reads only the unsealed tail and the other segments' headers. verify_log() reads every record. It
/// hashes each payload and checks the chain from the segment's header on. Each segment must end with its successor's
/// base, and the watermark must name a record of this history.
///
/// A writer may run meanwhile. When it appends, seals, compacts, recycles or truncates, the files can look damaged for
/// a moment. So damage counts only if a second reading finds the same, and a tail is torn only if a second reading gets
/// no further.
///
/// Limits:
/// - Records that are appended after the start may not be verified.
/// - Checksums detect accidents, not an attacker that rewrites them.
/// - Files are mapped, so a read error of the disk raises SIGBUS.
///
/// @throws system_error naming what can't be read; resource_unavailable_try_again when the files keep changing so that
///   no two readings agree.
template <environment Env>
verified_log verify_log(Env& env, const std::string& path, const verify_options& options = {});

/// Gives random access, without a lock, to a log that verify_log() has read.
/// If a writer has removed a segment since, reading fails with no_such_file_or_directory: verify and read again.
/// Thread safety: none. `env` outlives it.
template <environment Env>
class basic_log_reader {
 public:
  /// `log` is what verify_log() returned for `path`.
  basic_log_reader(Env& env, std::string path, verified_log log)
      : env_(env), path_(std::move(path)), log_(std::move(log)) {
    if (log_.directory.reset_intent) log_.directory.segments.clear();
  }

  /// The verification that this reader relies on. It is not refreshed.
  [[nodiscard]] const verified_log& log() const noexcept { return log_; }
  /// The position before the first record that can be read.
  [[nodiscard]] const position& base() const noexcept { return log_.base; }
  /// The last good record at the time of the verification.
  [[nodiscard]] const position& last() const noexcept { return log_.report.last_good; }

  /// Returns the position at `index`, or nothing if `index` is before base() or after last(). The log must not be
  /// corrupt. Trusts the record headers: only for_each() and verify_log() check their chains.
  /// @throws system_error: corrupt if a header on the way is invalid.
  std::optional<position> position_at(index_t index);

  /// Calls `visit(const record&)` in order from the record at `first_index`, or from the first one, until it returns
  /// false. Verifies all records of the segments that it reads, up to the last one visited; views are valid during the
  /// visit.
  /// @return corrupt when the records end before last() does.
  template <class Visit>
  recovery_report for_each(index_t first_index, Visit&& visit);

 private:
  using reader = detail::segment_reader<Env>;

  // The segment that holds the record at `index`, or the first one.
  [[nodiscard]] std::size_t segment_of(index_t index) const noexcept;
  typename Env::mapping map(const segment_image& segment);

  Env& env_;
  std::string path_;
  verified_log log_;
  std::map<std::size_t, std::unique_ptr<reader>> readers_;  // position_at()'s cache, by segment number
};

/// The relation between two logs.
enum class log_relation {
  equal,             ///< the same last position, and so the same history
  first_continues,   ///< the second ends first; all of it is in the first
  second_continues,  ///< the first ends first; all of it is in the second
  diverged,          ///< they differ from `first_differing` on
  nothing_shared,    ///< one ends before the other's base
  not_compared,      ///< one of them is corrupt
};

/// A record that owns its payload.
struct stored_record {
  lockstep::position position;
  record_kind kind = data_record;
  std::vector<std::byte> payload;
};

/// The result of compare_logs(): how far the two histories agree, and what follows in each.
struct log_comparison {
  log_comparison() {}

  log_relation relation = log_relation::not_compared;
  std::optional<position> last_common;         ///< nothing when they differ at the first index that both know
  index_t first_differing = 0;                 ///< diverged: follows last_common, or is the first index that both know
  std::optional<stored_record> next_in_first;  ///< the record after last_common, if any
  std::optional<stored_record> next_in_second;
  verified_log first;
  verified_log second;
};

/// Compares two logs by their chains. Bisects over the segments' bases, then over the records in between, and verifies
/// the records around the result. Equal histories may have different bases and segment boundaries.
/// With verify_depth::tail it trusts the headers of the other sealed segments; with `all` it verifies both logs first.
/// It fails and blocks as verify_log() does, and is as thread-safe.
template <environment Env>
log_comparison compare_logs(Env& env, const std::string& first, const std::string& second,
                            const verify_options& options = {});

}  // namespace lockstep

#include "lockstep/log/detail/comparison.hpp"
#include "lockstep/log/detail/log_reader.hpp"
#include "lockstep/log/detail/verification.hpp"

#include "lockstep/env/real.hpp"

namespace lockstep {
using log_reader = basic_log_reader<real::env>;
#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_log_reader<real::env>;
#endif
}  // namespace lockstep
