#include "live_files/tree.hpp"

#include "live_files/merge.hpp"

#include <algorithm>
#include <string_view>

namespace lockstep::live_files {
namespace {

constexpr std::size_t longest_name = 255;

std::pair<std::string, std::string> split_path(const std::string& path) {
  const std::size_t slash = path.rfind('/') + 1;  // 0 when there is none
  return {path.substr(0, slash), path.substr(slash)};
}

/// Where the last extension begins; the size of `name` when it has none.
std::size_t extension_of(std::string_view name) {
  constexpr std::size_t longest = 16;
  const std::size_t dot = name.rfind('.');
  const bool is_extension = dot != std::string_view::npos && dot != 0 && name.size() - dot <= longest;
  return is_extension ? dot : name.size();
}

constexpr std::string_view mark = " (conflict node";

}  // namespace

std::string conflict_name(const std::string& name, node_id author, index_t at) {
  const std::size_t dot = extension_of(name);
  const std::string end =
      std::string(mark) + std::to_string(author) + " " + std::to_string(at) + ")" + name.substr(dot);
  std::string stem = name.substr(0, std::min(dot, longest_name - std::min(longest_name, end.size())));
  // Does not cut inside a multi-byte character.
  while (stem.size() < dot && !stem.empty() && (static_cast<unsigned char>(name[stem.size()]) & 0xC0U) == 0x80U) {
    stem.pop_back();
  }
  return stem + end;
}

std::string original_of(std::string path) {
  for (std::size_t at = path.find(mark); at != std::string::npos; at = path.find(mark, at)) {
    const std::size_t end = path.find_first_not_of("0123456789 ", at + mark.size());
    if (end != std::string::npos && path[end] == ')') {
      path.erase(at, end + 1 - at);
    } else {
      ++at;
    }
  }
  return path;
}

bool is_path(const std::string& text) {
  if (text.find('\0') != std::string::npos) return false;
  for (std::size_t begin = 0; begin <= text.size();) {
    const std::size_t slash = std::min(text.find('/', begin), text.size());
    const std::string part = text.substr(begin, slash - begin);
    if (part.empty() || part == "." || part == "..") return false;
    begin = slash + 1;
  }
  return true;
}

const item* tree::find(const std::string& path) const {
  const auto found = items_.find(path);
  return found == items_.end() ? nullptr : &found->second;
}

index_t tree::version_of(const std::string& path, const item& like) const {
  const item* const now = find(path);
  return now && now->looks_like(like) ? now->version : 0;
}

bool tree::has_children(const std::string& path) const {
  const auto next = items_.lower_bound(path + "/");
  return next != items_.end() && next->first.starts_with(path + "/");
}

bool tree::would_orphan(const std::string& path, const item& next) const {
  const item* const now = find(path);
  return now && now->kind == item_kind::folder && next.kind != item_kind::folder && has_children(path);
}

void tree::erase(items::iterator at) {
  if (at->second.kind == item_kind::file) {
    const auto count = contents_.find(at->second.hash);
    if (--count->second == 0) contents_.erase(count);
  }
  conflicts_.erase(at->first);
  items_.erase(at);
}

void tree::note_if_conflict(const std::string& path) {
  if (path.find(mark) == std::string::npos) return;
  const std::string name = split_path(path).second;
  if (original_of(name) != name) conflicts_.insert(path);
}

void tree::set(const std::string& path, item to, const context& by) {
  const item* const now = find(path);
  to.version = by.at;
  to.author = by.of.author;
  to.after = !now ? 0 : now->author == by.of.author ? now->after : now->version;
  by.changed.push_back({path, now ? std::optional(*now) : std::nullopt, to});
  if (to.kind == item_kind::file) ++contents_[to.hash];  // before the old content is released
  if (const auto old = items_.find(path); old != items_.end()) erase(old);
  items_.emplace(path, std::move(to));
  note_if_conflict(path);
}

void tree::replace(items by) {
  items_ = std::move(by);
  contents_.clear();
  conflicts_.clear();
  for (const auto& [path, each] : items_) {
    note_if_conflict(path);
    if (each.kind == item_kind::file) ++contents_[each.hash];
  }
}

std::vector<verdict> tree::apply(const change& of, index_t at, std::vector<difference>& changed,
                                 std::vector<std::string>& widened) {
  return apply_each(&tree::apply_edit, {of, at, changed, widened});
}

std::vector<verdict> tree::apply_each(verdict (tree::*rule)(const edit&, const context&), const context& by) {
  std::vector<verdict> all;
  all.reserve(by.of.edits.size());
  for (const edit& each : by.of.edits) {
    const bool is_file = each.is && each.is->kind == item_kind::file;
    if (!is_path(each.path)) {
      all.push_back({verdict::what::dropped, 0, {}});
    } else if (is_file && each.way == content_way::known && !has_content(each.is->hash)) {
      all.push_back({verdict::what::needs_content, 0, {}});
    } else {
      all.push_back((this->*rule)(each, by));
    }
  }
  return all;
}

verdict tree::apply_edit(const edit& wanted, const context& by) {
  const merged result = merge(wanted, find(wanted.path));
  if (wanted.is && result.stays) return put(wanted, result, by);
  verdict is = wanted.is || result.stays ? verdict{verdict::what::dropped, 0, {}} : remove(wanted.path, by);
  // The removal may be a part of a rename.
  if (result.widens && (wanted.was->kind == item_kind::folder || has_content(wanted.was->hash)))
    by.widened.push_back(wanted.path);
  return is;
}

verdict tree::remove(const std::string& path, const context& by) {
  if (has_children(path)) return {verdict::what::dropped, 0, {}};
  if (const auto now = items_.find(path); now != items_.end()) {
    by.changed.push_back({path, now->second, std::nullopt});
    erase(now);
  }
  return {verdict::what::taken, 0, {}};
}

verdict tree::put(const edit& wanted, merged result, const context& by) {
  std::string path = make_parents(wanted.path, by);
  const item* const now = find(path);
  if (path != wanted.path) result = merge({path, 0, wanted.is, {}, {}, wanted.was, true}, now);
  if (would_orphan(path, *result.stays)) result = {*now, wanted.is};
  if (result.widens) by.widened.push_back(path);
  if (!now || !now->looks_like(*result.stays)) set(path, *result.stays, by);
  if (result.copy) {
    std::string beside = copy_beside(path, *result.copy, by);
    const item* const taken = find(beside);
    if (taken && !taken->has_content_of(*result.copy)) beside = free_conflict_path(path, by.of.author, by.at);
    if (!find(beside)) set(beside, *result.copy, by);
    path = std::move(beside);
  }
  const index_t version = find(path)->version;
  if (path == wanted.path) return {verdict::what::taken, version, {}};
  return {verdict::what::kept_elsewhere, version, std::move(path)};
}

/// Counts down, because later records name their own copies.
std::string tree::free_conflict_path(const std::string& original, node_id author, index_t at) const {
  const auto [folder, name] = split_path(original);
  while (find(folder + conflict_name(name, author, at))) --at;
  return folder + conflict_name(name, author, at);
}

/// Returns the name for a conflict copy. An existing copy with the same content is used again.
std::string tree::copy_beside(const std::string& path, const item& like, const context& by) const {
  const auto [folder, name] = split_path(path);
  const std::string begin = folder + name.substr(0, extension_of(name)) + std::string(mark);
  for (auto each = items_.lower_bound(begin); each != items_.end() && each->first.starts_with(begin); ++each) {
    if (each->second.has_content_of(like) && each->first.find('/', begin.size()) == std::string::npos)
      return each->first;
  }
  return folder + conflict_name(name, by.of.author, by.at);
}

/// Creates the missing parents of `path`. @return the path, or a different one if a file or a link is in the way.
std::string tree::make_parents(std::string path, const context& by) {
  item folder;
  folder.kind = item_kind::folder;
  for (std::size_t slash = path.find('/'); slash != std::string::npos; slash = path.find('/', slash + 1)) {
    std::string parent = path.substr(0, slash);
    const item* const now = find(parent);
    const auto named = by.of.folder_modes.find(parent);
    folder.mode = named == by.of.folder_modes.end() ? default_folder_mode : named->second;
    if (now && now->kind == item_kind::folder) {
      const bool is_opened = named != by.of.folder_modes.end() && now->author != by.of.author && is_wider(*now, folder);
      if (is_opened && std::ranges::count(by.widened, parent) == 0) by.widened.push_back(parent);
      continue;
    }
    if (now) {
      parent = copy_beside(parent, folder, by);
      path = parent + path.substr(slash);
      slash = parent.size();
    }
    if (!find(parent)) set(parent, folder, by);
  }
  return path;
}

}  // namespace lockstep::live_files
