#include "live_files/history.hpp"

namespace lockstep::live_files {

void history::add(event next) {
  if (begin_.index == unknown.index) begin_ = {next.index - 1, next.time_ns};
  events_.push_back(std::move(next));
  if (events_.size() <= most_) return;
  begin_ = {events_.front().index, events_.front().time_ns};
  events_.pop_front();
}

std::vector<event> history::newest(const std::string& path, std::size_t limit) const {
  std::vector<event> found;
  for (auto each = events_.rbegin(); each != events_.rend() && found.size() < limit; ++each) {
    if (is_within(each->path, path)) found.push_back(*each);
  }
  return found;
}

std::optional<index_t> history::index_at(std::uint64_t time_ns) const {
  if (time_ns < begin_.time_ns) return std::nullopt;
  for (auto each = events_.rbegin(); each != events_.rend(); ++each) {
    if (each->time_ns <= time_ns) return each->index;
  }
  // Before a group's first change, its folders were not empty but unknown.
  return begin_.index == 0 ? std::nullopt : std::optional(begin_.index);
}

std::map<std::string, std::optional<item>> history::changed_since(index_t index, const std::string& path) const {
  std::map<std::string, std::optional<item>> found;
  for (auto each = events_.rbegin(); each != events_.rend() && each->index > index; ++each) {
    if (is_within(each->path, path)) found[each->path] = each->before;
  }
  return found;
}

index_t history::version_of(const std::string& path, const item& like, index_t after) const {
  for (auto each = events_.rbegin(); each != events_.rend() && each->index > after; ++each) {
    const std::optional<item>& was = each->before;
    if (was && was->version > after && was->looks_like(like) && each->path == path) return was->version;
  }
  return 0;
}

}  // namespace lockstep::live_files
