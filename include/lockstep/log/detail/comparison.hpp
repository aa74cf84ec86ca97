// Implements compare_logs(): finds the last common position of two logs by bisection.
#pragma once

#include "lockstep/log/verify.hpp"

#include <algorithm>

namespace lockstep {

namespace detail {

/// Bisects for the last index in [low, high] at which `agree` holds. It must hold for a non-empty prefix of the range.
template <class Agree>
index_t last_agreeing(index_t low, index_t high, const Agree& agree) {
  while (low < high) {
    const index_t middle = high - (high - low) / 2;
    if (agree(middle)) {
      low = middle;
    } else {
      high = middle - 1;
    }
  }
  return low;
}

/// Returns `low`, `high` and the bases of both logs' segments between them, in ascending order.
inline std::vector<index_t> segment_bounds(const verified_log& a, const verified_log& b, index_t low, index_t high) {
  std::vector<index_t> bounds{low, high};
  for (const verified_log* log : {&a, &b}) {
    for (const segment_image& each : log->directory.segments) {
      const index_t index = each.header ? each.header->base.index : low;
      if (index > low && index < high) bounds.push_back(index);
    }
  }
  std::sort(bounds.begin(), bounds.end());
  bounds.erase(std::unique(bounds.begin(), bounds.end()), bounds.end());
  return bounds;
}

/// Fills in everything but the logs. @return false when a record on the way is corrupt.
template <environment Env>
bool compare(basic_log_reader<Env>& a, basic_log_reader<Env>& b, log_comparison& result) {
  const index_t low = std::max(a.base().index, b.base().index);
  const index_t high = std::min(a.last().index, b.last().index);
  if (low > high) {
    result.relation = log_relation::nothing_shared;
    return true;
  }
  const auto agree = [&](index_t index) { return a.position_at(index) == b.position_at(index); };
  result.last_common.reset();
  if (agree(high)) {
    result.last_common = a.position_at(high);
    result.relation = a.last().index > high   ? log_relation::first_continues
                      : b.last().index > high ? log_relation::second_continues
                                              : log_relation::equal;
  } else {
    result.relation = log_relation::diverged;
    result.first_differing = low;
    if (agree(low)) {
      const std::vector<index_t> bounds = segment_bounds(a.log(), b.log(), low, high);
      const index_t bound = last_agreeing(0, bounds.size() - 1, [&](index_t i) { return agree(bounds[i]); });
      // The logs differ at `high`, so a next bound exists.
      const index_t common = last_agreeing(bounds[bound], bounds[bound + 1] - 1, agree);
      result.last_common = a.position_at(common);
      result.first_differing = common + 1;
    }
  }
  const auto next = [&](basic_log_reader<Env>& log, std::optional<stored_record>& into) {
    const index_t from = result.last_common ? result.last_common->index + 1 : result.first_differing;
    into.reset();
    if (from > log.last().index) return true;
    const recovery_report read = log.for_each(from, [&](const record& found) {
      into = stored_record{found.position(), found.kind, {found.payload.begin(), found.payload.end()}};
      return false;
    });
    return read.verdict != log_verdict::corrupt && into && (into->position == log.position_at(into->position.index));
  };
  return next(a, result.next_in_first) && next(b, result.next_in_second);
}

}  // namespace detail

template <environment Env>
log_comparison compare_logs(Env& env, const std::string& first, const std::string& second,
                            const verify_options& options) {
  verify_options thorough = options;
  thorough.depth = verify_depth::all;
  constexpr int most_readings = 100;
  bool found_damage = false;
  for (int readings = 0; readings < most_readings; ++readings) {
    log_comparison result;
    result.first = verify_log(env, first, found_damage ? thorough : options);
    result.second = verify_log(env, second, found_damage ? thorough : options);
    if (result.first.report.verdict == log_verdict::corrupt || result.second.report.verdict == log_verdict::corrupt) {
      return result;
    }
    basic_log_reader<Env> a(env, first, result.first);
    basic_log_reader<Env> b(env, second, result.second);
    try {
      if (detail::compare(a, b, result)) return result;
      found_damage = true;  // or a writer changed the files; verify_log() will decide
    } catch (const system_error& error) {
      if (error.code() == errc::corrupt) {
        found_damage = true;
      } else if (error.code() != std::errc::no_such_file_or_directory) {
        throw;
      }
    }
  }
  throw system_error(generic_error(std::errc::resource_unavailable_try_again),
                     "log directories " + first + " and " + second + " change faster than they can be compared");
}

}  // namespace lockstep
