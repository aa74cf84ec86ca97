#include "live_files/backups.hpp"

#include <algorithm>

namespace lockstep::live_files {
namespace {

constexpr const char* marker = "stage/restored";
constexpr const char* restored = "restored from a backup";

/// Archives keep a file's time, but may round it to one or two seconds.
bool is_copy_of(const stamp& disk, std::uint64_t size, std::int64_t modified_ns) {
  constexpr std::int64_t second = 1'000'000'000;
  if (disk.kind != item_kind::file || disk.size != size) return false;
  if (disk.modified_ns % second != 0) return disk.modified_ns / 1000 == modified_ns / 1000;
  return std::abs(disk.modified_ns / second - modified_ns / second) <= 2;
}

}  // namespace

awaitable<void> backups::check_folder() {
  is_expected_ = of_.state.look(marker).has_value();
  if (of_.known.all().empty()) co_return;
  if (!of_.known.describes(of_.users)) {
    co_await expect("not the folder that it was");
  } else if (of_.users.list("").empty()) {
    co_await expect("empty");
  }
}

awaitable<void> backups::expect(std::string why) {
  is_expected_ = true;
  of_.on_refill(why);
  try {
    const file_ptr file = of_.state.create(marker);
    co_await file->sync();
  } catch (const std::system_error& error) {
    if (is_cancelled(error.code())) throw;  // on a full disk, only this incarnation knows
  }
}

void backups::clear_tree(const std::string& path) {
  clear(path);
  auto each = suspects_.lower_bound(path + "/");
  while (each != suspects_.end() && is_within(each->first, path)) each = suspects_.erase(each);
}

void backups::finish_if_cleared() {
  if (is_expected_ && has_checked_ && suspects_.empty() && !of_.state.erase(marker)) is_expected_ = false;
}

awaitable<void> backups::check_files() {
  const listing found = co_await list_all();
  std::vector<std::string> missing;
  std::size_t files = 0;
  bool lacks_a_file = false;
  for (const auto& [path, each] : of_.known.all()) {
    const bool is_file = each.disk.kind == item_kind::file && !of_.known.is_in_doubt(path);
    files += is_file ? 1U : 0U;
    if (found.contains(path)) continue;
    missing.push_back(path);
    lacks_a_file |= is_file;
  }
  // The folder was emptied, and perhaps filled again by a program that does not keep times.
  const bool is_all_new = !is_expected_ && !has_a_known_inode(found);
  if (!is_expected_ && ((is_all_new && lacks_a_file) || has_copies(found))) co_await expect(restored);
  has_checked_ = true;
  if (!is_expected_) {
    // An editor replaces files too, so only their old versions are suspect.
    if (!is_all_new || files < 2) co_return;
    of_.on_refill(restored);
  }
  for (const std::string& path : missing) of_.known.erase(path);
  for (const auto& [path, disk] : found) {
    const known_item* const known = of_.known.find(path);
    if (known && known->disk.is_same_file(disk) && known->disk.mode == disk.mode) continue;
    suspects_.try_emplace(path);
    if (!known) continue;
    const bool is_another = known->disk.inode != disk.inode || known->disk.born_ns != disk.born_ns;
    if ((is_expected_ && is_another) || disk.modified_ns < known->disk.modified_ns) of_.known.erase(path);
  }
  const auto& events = of_.files.past().all();
  for (auto each = events.rbegin(); each != events.rend(); ++each) {
    const auto suspect = suspects_.find(each->path);
    if (each->before && suspect != suspects_.end()) suspect->second.push_back(*each->before);
  }
}

awaitable<backups::listing> backups::list_all() {
  listing found;
  std::vector<std::string> left{""};
  for (std::size_t count = 1; !left.empty(); ++count) {
    if (count % 500 == 0) co_await let_others_run();
    const std::string path = std::move(left.back());
    left.pop_back();
    try {
      const std::optional<stamp> disk = of_.users.look(path);
      if (!disk || disk->kind == item_kind::other || of_.ignores(path, disk->kind)) continue;
      if (!path.empty()) found.emplace(path, *disk);
      if (disk->kind != item_kind::folder) continue;
      for (const std::string& name : of_.users.list(path)) left.push_back(join_path(path, name));
    } catch (const std::system_error&) {
      // The scanner reports this path.
    }
  }
  co_return found;
}

bool backups::is_known_file(const stamp& disk) const {
  return std::ranges::any_of(of_.known.paths_of(disk.inode),
                             [&](const std::string& path) { return of_.known.find(path)->disk.is_same_file(disk); });
}

/// Whether a file that this node has not seen has the size and the time of a version that its path had.
bool backups::has_copies(const listing& found) const {
  listing unseen;
  for (const auto& [path, disk] : found) {
    if (disk.kind != item_kind::file || of_.known.is_in_doubt(path)) continue;
    const known_item* const known = of_.known.find(path);
    if ((known && known->disk.is_same_file(disk)) || is_known_file(disk)) continue;
    if (known && is_copy_of(disk, known->disk.size, known->disk.modified_ns)) return true;
    unseen.emplace(path, disk);
  }
  return std::ranges::any_of(of_.files.past().all(), [&](const event& each) {
    const auto file = unseen.find(each.path);
    if (file == unseen.end() || !each.before) return false;
    const known_item* const known = of_.known.find(each.path);
    if (known && known->version < each.before->version) return false;  // placed just before a crash
    return is_copy_of(file->second, each.before->size, each.before->modified_ns);
  });
}

bool backups::has_a_known_inode(const listing& found) const {
  for (const auto& [path, disk] : found) {
    if (disk.kind != item_kind::file) continue;
    for (const std::string& other : of_.known.paths_of(disk.inode)) {
      if (of_.known.find(other)->disk.born_ns == disk.born_ns) return true;
    }
  }
  return false;
}

std::optional<index_t> backups::version_of(const std::string& path, const item& is) const {
  const auto suspect = suspects_.find(path);
  if (suspect == suspects_.end()) return std::nullopt;
  if (const item* const agreed = of_.files.all().find(path); agreed && agreed->has_content_of(is)) return 0;
  for (const item& old : suspect->second) {
    if (old.has_content_of(is)) return old.version;
  }
  return std::nullopt;
}

}  // namespace lockstep::live_files
