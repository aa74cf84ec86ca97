#include "live_files/seen.hpp"

#include "live_files/protocol.hpp"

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
  if (path.empty()) {
    // A compacted journal begins with some records whose boot is unknown. They have been rewritten.
    const std::string boot_before = std::exchange(boot_id_, next.boot_id);
    if (!boot_before.empty() && boot_before != next.boot_id) {
      for (const auto& [each, round] : unsynced_) in_doubt_.insert(each);
    }
    root_ = next.now ? next.now->disk : stamp();
    durable_round_ = next.round;
    std::erase_if(unsynced_, [this](const auto& each) { return each.second <= durable_round_; });
    return;
  }
  in_doubt_.erase(path);
  if (next.is_in_doubt) in_doubt_.insert(path);
  if (next.round > durable_round_) unsynced_[path] = next.round;
  if (const auto old = items_.extract(path)) {
    inodes_.erase({old.mapped().disk.inode, path});
    files_.erase({old.mapped().hash, path});
  }
  if (!next.now) return;
  items_.emplace(path, *next.now);
  inodes_.emplace(next.now->disk.inode, path);
  if (next.now->disk.kind == item_kind::file) files_.emplace(next.now->hash, path);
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
  return {"", root, upto_, durable_round_, boot_id_, false};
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
  if (items_.contains(path) || is_in_doubt(path)) write({path, std::nullopt, 0, round_, "", false});
}

std::vector<std::string> seen::paths_to_rewrite() const {
  std::vector<std::string> all{""};
  for (const auto& [path, now] : items_) all.push_back(path);
  // A power loss can bring an erased path back.
  for (const auto& [path, round] : unsynced_) {
    if (!items_.contains(path)) all.push_back(path);
  }
  for (const std::string& path : in_doubt_) {
    if (!items_.contains(path)) all.push_back(path);
  }
  return all;
}

void seen::rewrite(const std::string& path) {
  record now{path, std::nullopt, upto_, unsynced_.contains(path) ? round_ : 0, "", is_in_doubt(path)};
  if (const known_item* const known = find(path)) now.now = *known;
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
