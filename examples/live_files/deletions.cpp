#include "live_files/deletions.hpp"

namespace lockstep::live_files {

std::map<std::string, std::optional<item>> deleted_in(const deletion_run& run, const history& past) {
  std::map<std::string, std::optional<item>> found;
  std::map<std::string, item> folders;
  std::map<std::string, bool> was_there;
  for (const event& each : past.all()) {
    if (each.index <= run.before) continue;
    const bool is_older = was_there.try_emplace(each.path, each.before.has_value()).first->second;
    if (each.before && each.before->kind == item_kind::folder) folders[each.path] = *each.before;
    if (each.author != run.author || each.index > run.last || each.after || !each.before) continue;
    if (is_older || !run.has_made(*each.before)) found[each.path] = each.before;
  }
  for (const auto& [path, was] : folders) {
    const auto below = found.lower_bound(path + "/");
    if (below != found.end() && is_within(below->first, path)) found.try_emplace(path, was);
  }
  return found;
}

void deletions::add(const event& next, const tree& now) {
  if (next.author == 0) {
    if (!next.before) std::erase_if(runs_, [&](const deletion_run& each) { return is_within(next.path, each.within); });
    return;
  }
  if (std::exchange(record_, next.index) != next.index) arrived_.clear();
  if (next.after && next.after->kind != item_kind::folder) arrived_.insert(next.after->hash);
  if (next.after || !next.before || is_renamed(next, now)) return;
  deletion_run* const run = run_for(next);
  if (!run || run->has_made(*next.before)) return;
  run->files += next.before->kind == item_kind::folder ? 0 : 1;
  while (!is_within(next.path, run->within)) run->within = parent_of(run->within);
  run->last = next.index;
  run->last_ns = next.time_ns;
}

bool deletions::is_renamed(const event& removal, const tree& now) {
  if (renamed_.erase(removal.path) != 0) return true;
  if (removal.before->kind != item_kind::folder && arrived_.extract(removal.before->hash)) return true;
  for (std::string above = parent_of(removal.path); !renamed_.empty() && !above.empty(); above = parent_of(above)) {
    const auto to = renamed_.find(above);
    if (to != renamed_.end() && now.find(to->second + removal.path.substr(above.size()))) return true;
  }
  return false;
}

/// @return null: a folder begins no run.
deletion_run* deletions::run_for(const event& removal) {
  constexpr std::uint64_t longest_pause_ns = 2'000'000'000;
  constexpr std::ptrdiff_t most_mass_deletions = 10;
  const auto last =
      std::find_if(runs_.rbegin(), runs_.rend(), [&](auto& each) { return each.author == removal.author; });
  if (last != runs_.rend()) {
    const auto [earlier, later] = std::minmax(last->last_ns, removal.time_ns);  // the clock may have been set back
    if (later - earlier <= longest_pause_ns) return &*last;
  }
  if (removal.before->kind == item_kind::folder) return nullptr;
  std::erase_if(runs_, [&](const deletion_run& each) { return each.author == removal.author && !each.is_mass(); });
  if (std::ranges::count_if(runs_, &deletion_run::is_mass) > most_mass_deletions)
    runs_.erase(std::ranges::find_if(runs_, &deletion_run::is_mass));
  return &runs_.emplace_back(deletion_run{removal.author, 0, removal.index - 1, removal.path, 0, removal.time_ns});
}

}  // namespace lockstep::live_files
