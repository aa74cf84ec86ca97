#include "live_files/folder_renames.hpp"

#include "live_files/reading.hpp"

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

time_point folder_renames::settle() {
  const std::size_t before = pending_.size();
  time_point next = time_point::max();
  for (auto each = pending_.begin(); each != pending_.end();) {
    if (is_settled(each->first, each->second)) {
      new_path_of_.erase(each->second.from);
      each = pending_.erase(each);
    } else {
      next = std::min(next, *each->second.deadline);
      ++each;
    }
  }
  if (pending_.size() != before || pending_.empty()) {
    for (const std::string& path : std::exchange(held_, {})) of_.put_in_place(path);
  }
  return next;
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

bool folder_renames::is_settled(const std::string& to, pending& one) try {
  if (!one.deadline) one.deadline = of_.on.now() + one.patience;
  const std::string above = parent_of(to);
  const bool is_complete = !of_.files.all().find(one.from) && (above.empty() || of_.known.find(above));
  if (!is_complete) return of_.on.now() >= *one.deadline;
  const item* const wanted = of_.files.all().find(to);
  if (wanted && wanted->kind == item_kind::folder && is_movable(one.from, to)) move(one.from, to);
  return true;
} catch (const std::system_error&) {
  return true;
}

/// Whether the folder is as this node last saw it, and the same items are ignored under both names.
bool folder_renames::is_movable(const std::string& from, const std::string& to) const {
  if (!of_.known.find(from) || of_.known.find(to) || of_.busy.contains(to)) return false;
  std::ptrdiff_t found = 0;
  for (std::vector<std::string> left{from}; !left.empty();) {
    const std::string path = std::move(left.back());
    left.pop_back();
    const std::optional<stamp> disk = of_.users.look(path);
    if (!disk || of_.busy.contains(path) || of_.known.is_in_doubt(path)) return false;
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
}

void folder_renames::move(const std::string& from, const std::string& to) {
  if (of_.users.move(from, of_.users, to, move_mode::no_replace)) return;
  const seen::items& all = of_.known.all();
  std::vector<std::pair<std::string, known_item>> moved{*all.find(from)};
  moved.insert(moved.end(), all.lower_bound(from + "/"), all.lower_bound(after_children(from)));
  for (auto& [path, known] : moved) {
    const std::string now = to + path.substr(from.size());
    const item* const agreed = of_.files.all().find(now);
    item is = item_of(known.disk);
    is.hash = known.hash;
    known.version = agreed && agreed->looks_like(is) ? agreed->version : 0;
    of_.known.erase(path);
    of_.known.set(now, known);
    of_.put_in_place(now);
  }
  of_.forget(from);
  of_.look_at(to, hint::unknown);  // pending hints name the old paths
}

}  // namespace lockstep::live_files
