// history: the newest changes of the tree, from which earlier states of it are computed. Pure.
#pragma once

#include "live_files/tree.hpp"

#include <deque>

namespace lockstep::live_files {

struct event {
  index_t index = 0;
  std::uint64_t time_ns = 0;  ///< log time
  node_id author = 0;         ///< 0: a restore
  std::string path;
  std::optional<item> before;
  std::optional<item> after;
};

/// Thread safety: none.
class history {
 public:
  /// The oldest moment whose tree can be computed.
  struct horizon {
    index_t index = 0;
    std::uint64_t time_ns = 0;
  };
  /// The horizon after a snapshot without a history. The history then begins with the next event.
  static constexpr horizon unknown{UINT64_MAX, UINT64_MAX};

  history() = default;
  explicit history(horizon from, std::size_t most_events = default_events) : begin_(from), most_(most_events) {}

  void add(event next);
  [[nodiscard]] const std::deque<event>& all() const noexcept { return events_; }
  [[nodiscard]] horizon begin() const noexcept { return begin_; }

  /// Returns the events at or below `path`, the newest first.
  [[nodiscard]] std::vector<event> newest(const std::string& path, std::size_t limit) const;
  /// The last change at or before that time. @return nothing: the time is before begin().
  [[nodiscard]] std::optional<index_t> index_at(std::uint64_t time_ns) const;
  /// The paths at or below `path` that changed after `index`, and what they were at it.
  [[nodiscard]] std::map<std::string, std::optional<item>> changed_since(index_t index, const std::string& path) const;
  /// The version later than `after` in which `path` was equal to `like`; 0: there is none.
  [[nodiscard]] index_t version_of(const std::string& path, const item& like, index_t after) const;

 private:
  static constexpr std::size_t default_events = 100'000;

  std::deque<event> events_;
  horizon begin_;
  std::size_t most_ = default_events;
};

}  // namespace lockstep::live_files
