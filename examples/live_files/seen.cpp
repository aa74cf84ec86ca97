#include "live_files/seen.hpp"

#include "live_files/protocol.hpp"
#include "live_files/reading.hpp"

#include <algorithm>

namespace lockstep::live_files {
namespace {

template <class Key>
std::vector<std::string> paths_under(const std::set<std::pair<Key, std::string>>& index, const Key& key,
                                     std::size_t most) {
  std::vector<std::string> found;
  for (auto each = index.lower_bound({key, ""}); each != index.end() && each->first == key && found.size() < most;
       ++each) {
    found.push_back(each->second);
  }
  return found;
}

}  // namespace

item known_item::as_item() const {
  item made = item_of(disk);
  made.hash = hash;
  made.target = target;
  return made;
}

edit edit_between(const std::string& path, const known_item* was, const std::optional<known_item>& is) {
  edit made;
  made.path = path;
  if (was) made.base = was->version;
  if (was) made.was = was->as_item();
  if (is) made.is = is->as_item();
  made.is_anew = is && !(was && was->disk.is_same_inode(is->disk));
  return made;
}

std::optional<known_item> seen::copy_of(const std::string& path) const {
  const known_item* const found = find(path);
  return found ? std::optional(*found) : std::nullopt;
}

const known_item* seen::find(const std::string& path) const {
  const auto found = items_.find(path);
  return found == items_.end() ? nullptr : &found->second;
}

std::vector<std::string> seen::files_with(const content_hash& hash) const { return paths_under(files_, hash, 16); }
std::vector<std::string> seen::paths_of(std::uint64_t inode) const { return paths_under(inodes_, inode, 16); }

void seen::load(bytes_view bytes) {
  if (const std::optional<record> read = read_value<record>(bytes)) take(*read);
}

void seen::take(const record& next) {
  const std::string& path = next.path;
  upto_ = std::max(upto_, next.upto);
  round_ = std::max(round_, next.round + (path.empty() ? 1 : 0));
  if (path.empty()) return take_root(next);
  doubts_.erase(path);
  if (next.is_in_doubt) doubts_[path] = {{next.now, false, 0}};
  if (next.round > durable_round_) add_state(next);
  notes_.erase(path);
  if (next.note) notes_.emplace(path, *next.note);
  if (const auto old = items_.extract(path)) {
    inodes_.erase({old.mapped().disk.inode, path});
    files_.erase({old.mapped().hash, path});
  }
  if (!next.now) return;
  items_.emplace(path, *next.now);
  inodes_.emplace(next.now->disk.inode, path);
  if (next.now->disk.kind == item_kind::file) files_.emplace(next.now->hash, path);
}

void seen::take_root(const record& next) {
  // A compacted journal begins with some records whose boot is unknown. They have been rewritten.
  const std::string boot_before = std::exchange(boot_id_, next.boot_id);
  if (!boot_before.empty() && boot_before != next.boot_id) doubts_.merge(std::exchange(unsynced_, {}));
  root_ = next.now ? next.now->disk : stamp();
  has_notes_ = next.has_notes;
  durable_round_ = next.round;
  const auto is_durable = [this](const state& each) { return each.round <= durable_round_; };
  std::erase_if(unsynced_, [&](const auto& each) { return is_durable(each.second.back()); });
  for (auto& [path, all] : unsynced_) {
    const auto first_unsynced = std::ranges::find_if_not(all, is_durable);
    if (first_unsynced != all.begin()) all.erase(all.begin(), first_unsynced - 1);
  }
}

void seen::add_state(const record& next) {
  std::vector<state>& all = unsynced_[next.path];
  if (all.empty()) all.push_back({copy_of(next.path), false, 0});
  if (all.back().is != next.now) {
    const auto ended = notes_.find(next.path);
    const work_note* const note = ended == notes_.end() ? nullptr : &ended->second;
    const bool is_placed = note && note->is == work_note::of::placement &&
                           (note->next ? next.now && next.now->version == note->next->version : !next.now);
    all.push_back({next.now, is_placed, 0});
  }
  all.back().round = next.round;
}

void seen::write(record next) {
  next.upto = std::max(upto_, applied());
  take(next);
  offer(next);
}

void seen::offer(const record& next) {
  if (append(value_bytes(next).view())) {
    refused_.erase(next.path);
  } else {
    refused_.insert(next.path);
  }
}

seen::record seen::root_record() const {
  known_item root;
  root.disk = root_;
  return {"", root, upto_, durable_round_, boot_id_, false, std::nullopt, has_notes_};
}

bool seen::describes(const folder& it) const {
  stamp was = root_;
  was.kind = item_kind::folder;  // 0.2.0 stored only the inode
  return was.is_same_file(it.look("").value_or(stamp()));
}

void seen::begin(const folder& of) {
  record root = root_record();
  root.now->disk = of.look("").value_or(stamp());
  root.boot_id = of.boot_id();
  write(root);
}

void seen::set(const std::string& path, const known_item& now) { write({path, now, 0, round_, "", false}); }

void seen::erase(const std::string& path) {
  if (items_.contains(path) || notes_.contains(path) || doubts_.contains(path))
    write({path, std::nullopt, 0, round_, "", false});
}

void seen::swap_with_copy(const std::string& path, const known_item* placed, const std::string& copy,
                          const known_item& sent) {
  const std::optional<known_item> left =
      placed ? std::optional(known_item{placed->disk, placed->hash, 0}) : std::nullopt;
  set(copy, sent);
  left ? set(path, *left) : erase(path);  // last, since it ends the note of the send
}

void seen::note(const std::string& path, work_note next) {
  write({path, copy_of(path), 0, round_, "", false, std::move(next)});
}

void seen::drop_note(const std::string& path) {
  if (notes_.contains(path)) write({path, copy_of(path), 0, round_, "", false});
}

void seen::begin_notes() {
  if (!std::exchange(has_notes_, true)) write(root_record());
}

std::vector<std::string> seen::paths_to_rewrite() const {
  std::vector<std::string> all{""};
  for (const auto& [path, now] : items_) all.push_back(path);
  for (const auto& [path, note] : notes_) {
    if (!items_.contains(path)) all.push_back(path);
  }
  return all;
}

void seen::rewrite(const std::string& path) {
  record now{path, copy_of(path), upto_, unsynced_.contains(path) ? round_ : 0, "", false};
  if (const auto found = notes_.find(path); found != notes_.end()) now.note = found->second;
  offer(path.empty() ? root_record() : now);
}

void seen::retry_refused() {
  while (!refused_.empty()) {
    const std::string path = *refused_.begin();
    rewrite(path);
    if (refused_.contains(path)) return;
  }
}

awaitable<void> seen::checkpoint(folder& of) {
  if (unsynced_.empty()) co_return;
  record root = root_record();
  root.round = round_++;
  co_await of.sync_all();
  write(root);
}

}  // namespace lockstep::live_files
