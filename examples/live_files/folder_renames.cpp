#include "live_files/folder_renames.hpp"

#include "live_files/reading.hpp"

#include <algorithm>

namespace lockstep::live_files {

/// The first text that sorts after all paths below this one.
static std::string after_children(const std::string& path) { return path + char{'/' + 1}; }

void folder_renames::add(std::string from, const std::string& to) {
  if (const auto earlier = pending_.extract(from)) {  // renamed twice
    if (!of_.known.find(from)) from = earlier.mapped().from;
    new_path_of_.erase(earlier.mapped().from);
  }
  if (!of_.known.find(from) || of_.known.find(to) || is_pending(from) || pending_.contains(to)) return;
  new_path_of_[from] = to;
  pending_[to] = {from, patience_for(from), std::nullopt};
}

void folder_renames::note_removal(const std::string& path) {
  for (std::string above = path; !pending_.empty() && !above.empty(); above = parent_of(above)) {
    if (const auto to = new_path_of_.find(above); to != new_path_of_.end()) pending_.at(to->second).deadline.reset();
  }
}

bool folder_renames::is_pending(const std::string& path) const {
  for (std::string above = path; !above.empty(); above = parent_of(above)) {
    if (pending_.contains(above) || new_path_of_.contains(above)) return true;
  }
  return false;
}

bool folder_renames::holds(const std::string& path) {
  if (pending_.empty() || !is_pending(path)) return false;
  held_.insert(path);
  return true;
}

awaitable<time_point> folder_renames::settle() {
  const std::size_t before = pending_.size();
  time_point next = time_point::max();
  std::vector<std::pair<std::string, std::string>> complete;
  for (auto each = pending_.begin(); each != pending_.end();) {
    auto& [to, one] = *each;
    if (!one.deadline) one.deadline = of_.on.now() + one.patience;
    if (is_complete(one.from, to)) {
      complete.emplace_back(one.from, to);
    } else if (of_.on.now() < *one.deadline) {
      next = std::min(next, *one.deadline);
      ++each;
      continue;
    }
    new_path_of_.erase(one.from);
    each = pending_.erase(each);
  }
  if (pending_.size() != before || pending_.empty()) {
    for (const std::string& path : std::exchange(held_, {})) of_.put_in_place(path);
  }
  for (const auto& [from, to] : complete) co_await move(from, to);
  co_return complete.empty() ? next : of_.on.now();
}

/// How long a rename may stall. Its author reads hundreds of items for one record, perhaps on a busy machine.
duration folder_renames::patience_for(const std::string& from) const {
  constexpr int most_items = 1400;
  const seen::items& all = of_.known.all();
  const auto end = all.lower_bound(after_children(from));
  int items = 0;
  for (auto each = all.lower_bound(from + "/"); each != end && items != most_items; ++each) ++items;
  return std::chrono::seconds(2) * (1 + items / 100);
}

bool folder_renames::is_complete(const std::string& from, const std::string& to) const {
  const std::string above = parent_of(to);
  return !of_.files.all().find(from) && (above.empty() || of_.known.find(above));
}

/// Whether the folder is as this node last saw it, and the same items are ignored under both names.
bool folder_renames::is_movable(const std::string& from, const std::string& to) const try {
  const item* const wanted = of_.files.all().find(to);
  if (!wanted || wanted->kind != item_kind::folder || !is_complete(from, to)) return false;
  if (!of_.known.find(from) || of_.known.find(to) || of_.busy.contains(to)) return false;
  std::ptrdiff_t found = 0;
  for (std::vector<std::string> left{from}; !left.empty();) {
    const std::string path = std::move(left.back());
    left.pop_back();
    const std::optional<stamp> disk = of_.users.look(path);
    if (!disk || of_.busy.contains(path)) return false;
    const bool is_ignored = of_.ignores(path, disk->kind);
    if (is_ignored != of_.ignores(to + path.substr(from.size()), disk->kind)) return false;
    if (is_ignored || disk->kind == item_kind::other) continue;
    const known_item* const known = of_.known.find(path);
    if (!known || !known->disk.is_same_file(*disk) || known->disk.mode != disk->mode) return false;
    ++found;
    if (disk->kind != item_kind::folder) continue;
    for (const std::string& name : of_.users.list(path)) left.push_back(join_path(path, name));
  }
  const seen::items& all = of_.known.all();
  if (found != 1 + std::distance(all.lower_bound(from + "/"), all.lower_bound(after_children(from)))) return false;
  const auto busy = of_.busy.lower_bound(from + "/");
  return busy == of_.busy.end() || !is_within(*busy, from);
} catch (const std::system_error&) {
  return false;
}

awaitable<void> folder_renames::move(std::string from, std::string to) {
  if (!of_.known.find(from) || of_.known.find(to)) co_return;
  const seen::items& all = of_.known.all();
  std::vector<std::pair<std::string, known_item>> moved{*all.find(from)};
  moved.insert(moved.end(), all.lower_bound(from + "/"), all.lower_bound(after_children(from)));
  const auto renamed = [&](const std::string& path) { return to + path.substr(from.size()); };
  for (auto& [path, known] : moved) {
    known.version = of_.files.all().version_of(renamed(path), known.as_item());
    of_.note_placement(path, std::nullopt);
    of_.note_placement(renamed(path), known, "", moved.front().second.disk);
  }
  co_await of_.journal.store();
  const auto is_noted = [&](const auto& each) {
    return of_.may_place(each.first) && of_.may_place(renamed(each.first));
  };
  bool is_moved = std::ranges::all_of(moved, is_noted) && is_movable(from, to);
  try {
    is_moved = is_moved && !of_.users.move(from, of_.users, to, move_mode::no_replace);
  } catch (const std::system_error&) {
    is_moved = false;
  }
  for (const auto& [path, known] : moved) {
    is_moved ? of_.known.erase(path) : of_.drop_placement(path);
    is_moved ? of_.known.set(renamed(path), known) : of_.drop_placement(renamed(path));
    of_.put_in_place(renamed(path));
  }
  if (!is_moved) co_return;
  of_.forget(from);
  of_.look_at(to, hint::unknown);  // pending hints name the old paths
}

}  // namespace lockstep::live_files
