#include "live_files/history.hpp"

#include <set>
#include <string_view>
#include <unordered_map>

namespace lockstep::live_files {

void history::add(event next) {
  if (begin_.index == unknown.index) begin_ = {next.index - 1, next.time_ns};
  events_.push_back(std::move(next));
  if (until_thinning_ != 0) --until_thinning_;
  if (events_.size() > most_ && until_thinning_ == 0) thin();
  if (events_.size() <= most_) return;
  begin_ = {events_.front().index, events_.front().time_ns};
  events_.pop_front();
}

/// Each file keeps its newest changes, a hundredth of the limit. Of its older ones, each second is merged into the
/// next.
void history::thin() {
  struct file {
    std::size_t changes = 0;
    event* last = nullptr;
  };
  const auto is_change = [](const event& one) {
    return one.before && one.after && one.before->kind == item_kind::file && one.after->kind == item_kind::file;
  };
  std::unordered_map<std::string_view, file> files;
  for (auto each = events_.rbegin(); each != events_.rend(); ++each) {
    file& of = files[each->path];
    event* const next = std::exchange(of.last, is_change(*each) ? &*each : nullptr);
    if (!of.last || ++of.changes <= most_ / 100 + 1 || !next) continue;
    next->before = each->before;
    each->index = 0;
    of.last = nullptr;
  }
  std::erase_if(events_, [](const event& each) { return each.index == 0; });
  until_thinning_ = most_ / 16;
}

std::vector<content_hash> history::longer_versions(const content_hash& of,
                                                   const std::function<bool(const content_hash&)>& is_stored) const {
  std::vector<content_hash> found;
  // Follows contents, not paths: a file may have been renamed or copied between two appends.
  std::set<content_hash> reached{of};
  std::set<content_hash> followed{of};
  for (std::size_t before = 0; std::exchange(before, followed.size()) != followed.size();) {
    for (const event& each : events_) {
      if (!keeps_or_adds_bytes(each) || !followed.contains(each.before->hash)) continue;
      const content_hash& next = each.after->hash;
      if (!reached.insert(next).second) continue;
      if (is_stored(next)) {
        found.push_back(next);
      } else {
        followed.insert(next);
      }
    }
  }
  return found;
}

std::map<content_hash, std::uint64_t> history::surplus(
    std::uint64_t share, const std::function<std::uint64_t(const content_hash&)>& room_of) const {
  constexpr std::uint64_t minute_ns = 60'000'000'000;
  std::unordered_map<std::string_view, std::uint64_t> newer_bytes;
  std::map<content_hash, std::uint64_t> found;
  std::set<content_hash> spared;
  for (auto each = events_.rbegin(); each != events_.rend(); ++each) {
    const bool replaces = each->before && !(each->after && each->after->has_content_of(*each->before));
    const std::uint64_t room = replaces ? room_of(each->before->hash) : 0;
    if (room == 0) continue;
    const auto made = std::ranges::lower_bound(events_, each->before->version, {}, &event::index);
    const bool is_brief =
        made != events_.end() && made->index == each->before->version && each->time_ns < made->time_ns + minute_ns;
    std::uint64_t& newer = newer_bytes[each->path];
    if (newer > share || (newer != 0 && is_brief)) {
      found.try_emplace(each->before->hash, newer);
    } else {
      spared.insert(each->before->hash);
    }
    newer += room;
  }
  for (const content_hash& each : spared) found.erase(each);
  return found;
}

std::vector<event> history::newest(const std::string& path, std::size_t limit) const {
  std::vector<event> found;
  for (auto each = events_.rbegin(); each != events_.rend() && found.size() < limit; ++each) {
    if (is_within(each->path, path)) found.push_back(*each);
  }
  return found;
}

std::optional<index_t> history::index_at(std::uint64_t time_ns) const {
  for (auto each = events_.rbegin(); each != events_.rend(); ++each) {
    if (each->time_ns <= time_ns) return each->index;
  }
  // Before a group's first change, its folders were not empty but unknown.
  return begin_.index == 0 || time_ns < begin_.time_ns ? std::nullopt : std::optional(begin_.index);
}

std::map<std::string, std::optional<item>> history::changed_since(index_t index, const std::string& path) const {
  std::map<std::string, std::optional<item>> found;
  for (auto each = events_.rbegin(); each != events_.rend() && each->index > index; ++each) {
    if (is_within(each->path, path)) found[each->path] = each->before;
  }
  return found;
}

}  // namespace lockstep::live_files
