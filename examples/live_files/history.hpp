// history: the newest changes of the tree, from which earlier states of it are computed. Pure.
#pragma once

#include "live_files/tree.hpp"

#include <algorithm>
#include <deque>
#include <functional>

namespace lockstep::live_files {

struct event {
  index_t index = 0;
  std::uint64_t time_ns = 0;  ///< log time, or the author's wall clock if the two disagree; not monotonic
  node_id author = 0;         ///< 0: a restore
  std::string path;
  std::optional<item> before;
  std::optional<item> after;
};

/// Whether a file has become longer or has kept its content, so that its old content may be the start of the new one.
inline bool keeps_or_adds_bytes(const event& one) {
  if (!one.before || !one.after || one.before->kind != item_kind::file) return false;
  return one.after->size > one.before->size || one.after->has_content_of(*one.before);
}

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

  /// When the history is full, the older changes of busy files are merged. Only then are the oldest events dropped.
  void add(event next);
  /// Raises the limit to at least that many events.
  void make_room_for(std::size_t events) { most_ = std::max(most_, events); }
  [[nodiscard]] const std::deque<event>& all() const noexcept { return events_; }
  [[nodiscard]] horizon begin() const noexcept { return begin_; }
  [[nodiscard]] index_t last_index() const noexcept { return events_.empty() ? 0 : events_.back().index; }

  /// Returns the events at or below `path`, the newest first.
  [[nodiscard]] std::vector<event> newest(const std::string& path, std::size_t limit) const;
  /// The last change at or before that time. @return nothing: the time is before begin().
  [[nodiscard]] std::optional<index_t> index_at(std::uint64_t time_ns) const;
  /// The paths at or below `path` that changed after `index`, and what they were at it.
  [[nodiscard]] std::map<std::string, std::optional<item>> changed_since(index_t index, const std::string& path) const;
  /// The nearest stored contents that files with this content have grown to. They may begin with it.
  [[nodiscard]] std::vector<content_hash> longer_versions(
      const content_hash& of, const std::function<bool(const content_hash&)>& is_stored) const;
  /// The old contents of busy files, each with the room that the newer ones of its path take. A content is left out if
  /// it is the newest old one of a path, or if it lasted a minute and the newer ones take less than `share`.
  [[nodiscard]] std::map<content_hash, std::uint64_t> surplus(
      std::uint64_t share, const std::function<std::uint64_t(const content_hash&)>& room_of) const;

 private:
  static constexpr std::size_t default_events = 100'000;

  void thin();

  std::deque<event> events_;
  horizon begin_;
  std::size_t most_ = default_events;
  std::size_t until_thinning_ = 0;  // in events; thin() visits all of them
};

}  // namespace lockstep::live_files
