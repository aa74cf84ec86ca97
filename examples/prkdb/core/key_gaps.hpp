// key_gaps: ranges of keys that are known to hold no value, so that a scan walks over removed keys only once.
#pragma once

#include <algorithm>
#include <map>
#include <string>

namespace lockstep::prkdb {

class key_gaps {
 public:
  /// `key`, or the end of the gap that has it.
  [[nodiscard]] std::string skip(const std::string& key) const {
    const auto next = ends_.upper_bound(key);
    return next == ends_.begin() ? key : std::max(key, std::prev(next)->second);
  }
  /// Where the first gap after `key` begins, or `end` if that is earlier.
  [[nodiscard]] std::string next_before(const std::string& key, const std::string& end) const {
    const auto next = ends_.upper_bound(key);
    return next == ends_.end() ? end : std::min(end, next->first);
  }

  /// No key from `first` up to `end` has a value.
  void add(std::string first, std::string end) {
    if (first >= end) return;
    auto next = ends_.upper_bound(first);
    if (next != ends_.begin() && std::prev(next)->second >= first) first = (--next)->first;
    for (; next != ends_.end() && next->first <= end; next = ends_.erase(next)) end = std::max(end, next->second);
    if (ends_.size() >= most) ends_.clear();
    ends_.emplace(std::move(first), std::move(end));
  }

  /// `key` has a value now.
  void fill(const std::string& key) {
    auto in = ends_.upper_bound(key);
    if (in == ends_.begin() || (--in)->second <= key) return;
    auto gap = ends_.extract(in);
    add(std::move(gap.key()), key);
    add(key + '\0', std::move(gap.mapped()));
  }

 private:
  static constexpr std::size_t most = 4096;
  std::map<std::string, std::string> ends_;  // by the first key; no two touch
};

}  // namespace lockstep::prkdb
