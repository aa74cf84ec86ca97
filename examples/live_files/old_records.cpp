#include "live_files/old_records.hpp"

#include "live_files/merge.hpp"

#include <algorithm>

namespace lockstep::live_files {
namespace {

constexpr std::uint64_t has_clock_error = UINT64_MAX;  // in the first edit's `pieces`; its `upload` is the error then

/// A node counts as having seen its own edits.
bool is_current(const edit& of, const item* now, node_id author) {
  if (!now) return of.base == 0;
  return now->version == of.base || (now->author == author && of.base >= now->after);
}

}  // namespace

// --- applying

change from_old(const old_change& of) {
  change made;
  made.author = of.author;
  for (const old_edit& each : of.edits) made.edits.push_back({each.path, each.base, each.is, each.way, each.content});
  if (!of.edits.empty() && of.edits.front().pieces == has_clock_error)
    made.clock_error_ns = static_cast<std::int64_t>(of.edits.front().upload);
  return made;
}

std::vector<verdict> tree::apply_old(const change& of, index_t at, std::vector<difference>& changed) {
  std::vector<std::string> widened;
  return apply_each(&tree::apply_old_edit, {of, at, changed, widened});
}

verdict tree::apply_old_edit(const edit& wanted, const context& by) {
  const node_id author = by.of.author;
  if (!wanted.is) {
    const item* const now = find(wanted.path);
    return now && !is_current(wanted, now, author) ? verdict{verdict::what::dropped, 0, {}} : remove(wanted.path, by);
  }
  const item& is = *wanted.is;
  const std::string path = make_parents(wanted.path, by);
  const item* const now = find(path);
  if (now && now->has_content_of(is)) {
    if (is_current(wanted, now, author) && !now->looks_like(is)) set(path, is, by);
    return {verdict::what::taken, find(path)->version, {}};
  }
  const bool is_free = !now || (path == wanted.path && is_current(wanted, now, author) && !would_orphan(path, is));
  std::string at = is_free ? path : copy_beside(path, is, by);
  if (is_free || !find(at)) set(at, is, by);
  if (at == wanted.path) return {verdict::what::taken, by.at, {}};
  return {verdict::what::kept_elsewhere, by.at, std::move(at)};
}

// --- proposing

old_proposal::old_proposal(const change& of, const tree& now, index_t applied) {
  record_.author = of.author;
  add_folders(of, now);
  for (const edit& each : of.edits) fates_.push_back(add(each, now, applied));
  if (record_.edits.empty() || of.clock_error_ns == 0) return;
  record_.edits.front().pieces = has_clock_error;
  record_.edits.front().upload = static_cast<std::uint64_t>(of.clock_error_ns);
}

/// These edits change nothing while the folders exist.
void old_proposal::add_folders(const change& of, const tree& now) {
  std::map<std::string, std::uint32_t> modes = of.folder_modes;
  for (const edit& each : of.edits) modes.erase(each.path);
  for (const auto& [path, mode] : modes) {
    const item* const agreed = now.find(path);
    if (agreed && (agreed->kind != item_kind::folder || agreed->mode != mode)) continue;
    old_edit& made = record_.edits.emplace_back();
    made.path = path;
    made.is.emplace().kind = item_kind::folder;
    made.is->mode = mode;
  }
}

old_proposal::fate old_proposal::add(const edit& wanted, const tree& now, index_t applied) {
  const item* const agreed = now.find(wanted.path);
  const merged result = merge(wanted, agreed);
  if (result.stays.has_value() != wanted.is.has_value()) return {std::nullopt, {verdict::what::dropped, 0, {}}};
  fate made{record_.edits.size(), {}};
  old_edit& one = record_.edits.emplace_back(old_edit{wanted.path, wanted.base, wanted.is, wanted.way, wanted.content});
  if (!agreed) return made;
  if (!result.copy) {
    one.base = agreed->version;
    one.is = result.stays;
    if (one.is && !one.is->has_content_of(*wanted.is)) one = {one.path, one.base, one.is, content_way::known, {}};
    return made;
  }
  one.is = result.copy;
  if (!is_current(wanted, agreed, record_.author)) return made;
  one.base = 0;
  made.otherwise.path = one.path = now.free_conflict_path(wanted.path, record_.author, applied);
  return made;
}

std::vector<verdict> old_proposal::verdicts(const std::vector<verdict>& on_record) const {
  std::vector<verdict> all;
  for (const fate& each : fates_) {
    verdict& one = all.emplace_back(each.position ? on_record.at(*each.position) : each.otherwise);
    if (one.is == verdict::what::taken && !each.otherwise.path.empty())
      one = {verdict::what::kept_elsewhere, one.version, each.otherwise.path};
  }
  return all;
}

}  // namespace lockstep::live_files
