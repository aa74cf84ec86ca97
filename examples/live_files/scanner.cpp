#include "live_files/scanner.hpp"

#include "live_files/content_hash.hpp"
#include "live_files/reading.hpp"

#include <algorithm>

namespace lockstep::live_files {

using namespace std::chrono_literals;

constexpr duration tick = 20ms;  // of file times, with a margin

/// Whether the other nodes have a start of the content that is worth reusing.
static bool is_append(const known_item* known, std::string_view content) {
  if (!known || known->disk.size < smallest_appended || known->disk.size >= content.size()) return false;
  return hash_of(as_bytes(content.substr(0, known->disk.size))) == known->hash;
}

// --- scheduling

void scanner::add(const std::string& path, hint what) {
  // A moved file should be found before it counts as removed, so that its content is not sent again.
  const duration wait = what == hint::growing ? 200ms : what == hint::gone ? deletion_brake::pause_per_item : 0ms;
  const time_point now = of_.on.now();
  if (what == hint::gone) note_missing(path);
  const auto [found, is_new] = due_.try_emplace(path, due_path{.at = time_point::max(), .growing_since = now});
  due_path& due = found->second;
  due.was_written |= what == hint::growing || what == hint::written;
  due.descends |= what == hint::unknown;
  if (!is_new && what == hint::growing) return;
  if (what != hint::growing) due.growing_since.reset();
  if (due.at <= now + wait) return;
  due.at = now + wait;
  path_due_.ring();
}

void scanner::retry(const std::string& path, std::uint64_t file_bytes, const std::string& why) {
  skipped_[path] = why;
  due_.try_emplace(path, due_path{.at = of_.on.now() + 500ms + pause_for(file_bytes), .was_written = true});
  path_due_.ring();
}

void scanner::resend(const std::string& path) {
  with_content_.insert(path);
  add(path, hint::written);
}

template <class Map>
void scanner::add_below(const Map& paths, const std::string& path) {
  const std::string below = join_path(path, "");
  auto next = listed_.lower_bound(below);
  for (auto each = paths.lower_bound(below); each != paths.end() && each->first.starts_with(below); ++each) {
    if (!each->first.empty()) next = std::next(listed_.try_emplace(next, each->first, false));
  }
}

void scanner::add_all(sweep why) {
  expects_news_ |= why != sweep::routine;
  listed_[""] = true;
  add_below(of_.known.all(), "");
  add_below(skipped_, "");
  path_due_.ring();
}

time_point scanner::next_due() const {
  const time_point now = of_.on.now();
  time_point next = time_point::max();
  for (auto each = due_.begin(); each != due_.end() && next > now; ++each) next = std::min(next, each->second.at);
  return next;
}

/// Returns existing items, parents first, and then removals, children first.
awaitable<std::vector<finding>> scanner::next(std::size_t most_bytes) {
  batch found;
  found.most_bytes = most_bytes;
  for (;;) {
    going_.clear();
    if (gone_.empty()) gone_since_ = of_.on.now();
    find_present(found);
    if (!renamed_.empty()) gone_since_ = of_.on.now();
    find_removed(renamed_, found);
    gone_.merge(renamed_);
    renamed_.clear();
    // Removals wait for the rest of a renamed tree, however long that takes, but only briefly for other edits.
    const time_point due = next_due();
    if (listed_.empty()) expects_news_ = false;
    const time_point released = deletions_released_at();
    const bool has_waited = (due > of_.on.now() && !expects_news_) || of_.on.now() > gone_since_ + 5s;
    if (has_waited && released <= of_.on.now()) find_removed(gone_, found);
    if (!found.all.empty()) co_return std::move(found.all);
    const time_point wake =
        !listed_.empty() ? of_.on.now() : std::min(next_due(), gone_.empty() ? time_point::max() : released);
    if (wake > of_.on.now()) {
      co_await path_due_.wait(wake);
    } else {
      co_await let_others_run();
    }
  }
}

void scanner::collect(finding found, batch& into) {
  of_.busy.insert(found.what.path);
  into.bytes += bytes_of(found.what);
  into.all.push_back(std::move(found));
}

// --- existing items

void scanner::find_present(batch& into) {
  std::size_t left = most_edits / 2;  // the other half is for the old paths of renamed files
  for (auto each = due_.begin(); each != due_.end() && left != 0 && !into.is_full();) {
    const time_point now = of_.on.now();
    if (each->second.at <= now && of_.busy.contains(each->first)) each->second.at = now + 10ms;
    if (each->second.at > now) {
      ++each;
      continue;
    }
    --left;
    const auto taken = due_.extract(each);
    // A listed folder above it goes first: it may be new, or have replaced a file.
    const std::string& path = taken.key();
    for (std::size_t slash = 0; !listed_.empty() && (slash = path.find('/', slash + 1)) != std::string::npos;) {
      examine_listed(path.substr(0, slash), into);
    }
    examine(path, taken.mapped(), into);
    each = due_.upper_bound(path);
  }
  constexpr std::size_t beside_edits = 16;  // so that neither delays the other for long
  find_listed(into.all.empty() ? left : std::min(left, beside_edits), into);
}

void scanner::find_listed(std::size_t most, batch& into) {
  for (; most != 0 && !listed_.empty() && !into.is_full(); --most) {
    const std::string path = listed_.begin()->first;
    examine_listed(path, into);
  }
}

void scanner::examine_listed(const std::string& path, batch& into) {
  const auto taken = listed_.extract(path);
  if (!taken) return;
  if (of_.busy.contains(path) || due_.contains(path)) return add(path, taken.mapped() ? hint::unknown : hint::found);
  examine(path, due_path{.at = of_.on.now(), .descends = taken.mapped(), .is_listed = true}, into);
}

void scanner::examine(const std::string& path, const due_path& why, batch& into) try {
  std::optional<finding> found = compare(path, why);
  if (!found) return;
  // Otherwise the tree would make the folder, and this node would take it for another's.
  const std::string above = parent_of(path);
  if (!above.empty() && !of_.known.find(above) && !of_.busy.contains(above))
    examine(above, due_path{.at = of_.on.now()}, into);
  collect(std::move(*found), into);
} catch (const std::system_error& error) {
  skip(path, error.code());
}

void scanner::skip(const std::string& path, std::error_code why) {
  doubts_.note_unreadable(path);
  if (why != std::errc::cross_device_link) {
    skipped_[path] = unreadable + why.message();
    return;
  }
  skipped_[path] = of_.ignores(path, item_kind::folder) ? "ignored" : "another file system is mounted here";
  of_.known.erase(path);  // so that it does not count as deleted when the mount is gone
}

void scanner::descend(const std::string& path) {
  of_.watch(path);
  for (const std::string& name : of_.users.list(path)) listed_[join_path(path, name)] = true;
  if (path.empty()) listed_.erase(own_directory);
  // An item that was removed while the folder had no watch is in no listing, and has raised no event.
  const std::string below = join_path(path, "");
  const seen::items& all = of_.known.all();
  for (auto each = all.lower_bound(below); each != all.end() && each->first.starts_with(below);) {
    const std::size_t slash = each->first.find('/', below.size());
    if (slash == std::string::npos && !each->first.empty()) listed_.try_emplace(each->first, false);
    each = slash == std::string::npos ? std::next(each) : all.lower_bound(each->first.substr(0, slash) + char{'/' + 1});
  }
}

std::optional<finding> scanner::compare(const std::string& path, const due_path& why) {
  const bool was_skipped = skipped_.erase(path) != 0;
  const std::optional<stamp> disk = of_.users.look(path);
  const known_item* const known = of_.known.find(path);
  const bool is_left_out = disk && (disk->kind == item_kind::other || of_.ignores(path, disk->kind));
  if (is_left_out) skipped_[path] = of_.ignores(path, disk->kind) ? "ignored" : "a pipe, a socket or a device";
  if (!disk && why.is_listed) note_missing(path);
  if (!disk) gone_.insert(path);
  if (!disk && known && why.is_listed) expects_news_ = true;
  if (!disk || is_left_out) {
    doubts_.clear_tree(path);
    return std::nullopt;
  }

  const bool has_changed = !known || *disk != known->disk;
  if (disk->kind == item_kind::folder && (why.descends || was_skipped || has_changed)) {
    expects_news_ |= !why.is_listed || (has_changed && !path.empty());
    descend(path);
    if (was_skipped || (!known && !path.empty())) add_below(of_.known.all(), path);
  }
  if (path.empty()) return std::nullopt;
  // A write within one tick of the clock does not show in the stamp.
  if (!has_changed && !why.was_written && !known->is_young) {
    of_.put_in_place(path);
    return std::nullopt;
  }
  // A replaced folder has lost its former children.
  const bool was_another = known && known->disk.kind == item_kind::folder && !known->disk.is_same_file(*disk);
  if (was_another && waits_for_children(path) && disk->kind != item_kind::folder) return std::nullopt;

  finding found;
  found.disk = disk;
  found.what.path = path;
  found.what.is = item_of(*disk);
  if (disk->kind == item_kind::file) return read_file(std::move(found), why);
  if (disk->kind == item_kind::folder && !known) found.what.content = former_path(*disk);
  if (disk->kind == item_kind::link) found.what.is->target = of_.users.target_of(path);
  return is_edit(found) ? std::optional(std::move(found)) : std::nullopt;
}

std::optional<finding> scanner::read_file(finding found, const due_path& why) {
  const std::string path = found.what.path;
  const file_ptr file = of_.users.open(path);
  if (!file) {
    add(path, hint::found);
    return std::nullopt;
  }
  const stamp now = file->look();
  found.disk = now;
  item& is = found.what.is.emplace(item_of(now));
  const known_item* const former = find_renamed(found);
  const duration age = std::chrono::abs(of_.on.wall_now().time_since_epoch() - duration(now.changed_ns));
  if (now.size > largest_inside) {
    if (former && !why.was_written) {
      is.hash = former->hash;
      if (former->disk.changed_ns == now.changed_ns)
        return is_edit(found) ? std::optional(std::move(found)) : std::nullopt;
      of_.busy.insert(path);
      being_hashed_.emplace(now.inode, std::set<std::string>());
      hashing_.push(now.size, std::bind_front(&scanner::hash_renamed, this, path, now, of_.on.now() + tick));
      return std::nullopt;
    }
    // Sending a version takes time in proportion to its size, so a fast copy is sent only once, when it is closed.
    if (why.growing_since && of_.on.now() < *why.growing_since + pause_for(now.size)) {
      due_.insert_or_assign(path, why).first->second.at = *why.growing_since + pause_for(now.size);
      return std::nullopt;
    }
    if (!why.growing_since && !why.has_rested && age < tick) {  // so that a later write changes the stamp
      due_.insert_or_assign(path, due_path{.at = of_.on.now() + tick, .was_written = true, .has_rested = true});
      return std::nullopt;
    }
    found.what.way = content_way::beside;
    return found;
  }
  std::string content = read_start(*file, now.size);
  if (file->look() != now && read_start(*file, now.size) != content) {  // overwritten meanwhile, not only appended to
    add(path, hint::growing);
    return std::nullopt;
  }
  is.size = content.size();
  is.hash = hash_of(as_bytes(content));
  found.is_young = age < tick;
  if (!is_edit(found)) return std::nullopt;
  if (is_append(of_.known.find(path), content)) {
    found.what.way = content_way::beside;
  } else if (needs_content(found.what)) {
    found.what.way = content_way::inside;
    found.what.content = std::move(content);
  }
  return found;
}

/// @return where a renamed folder was; empty if it is new, or that path is in use again.
std::string scanner::former_path(const stamp& folder) const {
  for (const std::string& other : of_.known.paths_of(folder.inode)) {
    if (of_.known.find(other)->disk.is_same_file(folder) && !of_.users.look(other)) return other;
  }
  return "";
}

/// Returns what was seen at the file's old path, if any. Its other hard links, which raise no event, are compared too.
const known_item* scanner::find_renamed(const finding& found) {
  const known_item* former = nullptr;
  for (const std::string& other : of_.known.paths_of(found.disk->inode)) {
    if (other == found.what.path) continue;
    const known_item& was = *of_.known.find(other);
    if (!was.disk.is_same_file(*found.disk) || was.disk.mode != found.disk->mode) {
      if (!due_.contains(other) && !gone_.contains(other)) add(other, hint::gone);
      continue;
    }
    renamed_.insert(other);  // both in one record: then the other nodes rename their file, too
    if (!former || was.disk.changed_ns == found.disk->changed_ns) former = &was;
  }
  return former;
}

/// An edit that keeps size and time shows only in the ctime, which a rename changes too. If the content is still the
/// same, this notes the new ctime for the old path, and the next comparison sends a plain rename.
/// @param rested_at  from then on, a write changes the stamp.
awaitable<void> scanner::hash_renamed(std::string path, stamp disk, time_point rested_at) {
  if (of_.on.now() < rested_at) co_await sleep_for(of_.on.in, rested_at - of_.on.now());
  const file_ptr file = of_.open_if_readable(path);
  std::optional<file_digest> read;
  try {
    if (file && file->look().is_same_file(disk)) read = co_await digest_of(file, disk.size);
  } catch (const std::system_error& error) {
    if (is_cancelled(error.code())) throw;  // otherwise the outbox reads it, and reports the error
  }
  of_.busy.erase(path);
  const auto ended = being_hashed_.extract(being_hashed_.find(disk.inode));
  for (const std::string& missing : ended.mapped()) add(missing, hint::gone);
  hint next = hint::written;
  for (const std::string& other : of_.known.paths_of(disk.inode)) {
    if (other == path) continue;
    known_item was = *of_.known.find(other);
    if (!read || read->hash != was.hash || !was.disk.is_same_file(disk) || of_.busy.contains(other)) continue;
    was.disk.changed_ns = disk.changed_ns;
    of_.known.set(other, was);
    if (was.disk.mode == disk.mode) next = hint::found;
  }
  add(path, next);
}

bool scanner::needs_content(const edit& of) {
  return with_content_.erase(of.path) != 0 || !of_.files.all().has_content(of.is->hash);
}

bool scanner::is_edit(const finding& found) {
  const std::string& path = found.what.path;
  const std::optional<index_t> version = earlier_version(found);
  const item* const agreed = of_.files.all().find(path);
  if (version && agreed && doubts_.suspects(path) && is_wider(*agreed, *found.what.is)) of_.on_widened(path);
  doubts_.clear(path);
  if (!version) return true;
  of_.known.set(path, found.as_known(*version));
  of_.put_in_place(path);
  return false;
}

/// @return the file's version; 0 if replacing it loses no content; nothing if a user may have made it.
std::optional<index_t> scanner::earlier_version(const finding& found) const {
  const std::string& path = found.what.path;
  const item& is = *found.what.is;
  const item* const agreed = of_.files.all().find(path);
  if (agreed && agreed->looks_like(is)) return agreed->version;
  const known_item* const known = of_.known.find(path);
  const bool is_same_file = known && known->disk.is_same_file(*found.disk) && known->disk.mode == is.mode;
  if (is_same_file && known->hash == is.hash) return known->version;
  return agreed && agreed->has_content_of(is) && doubts_.suspects(path) ? std::optional<index_t>(0) : std::nullopt;
}

// --- removed items

void scanner::note_missing(const std::string& path) {
  const known_item* const known = of_.known.find(path);
  if (!known || gone_.contains(path) || of_.busy.contains(path)) return;
  if (gone_.empty() || brake_.is_over(of_.on.now())) brake_.begin(of_.on.now(), of_.on.applied());
  brake_.note(*known, of_.on.now(), of_.users.free_inodes());
}

time_point scanner::deletions_released_at() {
  const time_point now = of_.on.now();
  const time_point released = brake_.released_at(gone_, of_.known);
  const bool may_miss_events = !gone_.empty() && released <= now && !skipped_.empty();
  const bool holds = may_miss_events && brake_.holds_for_others(now, of_.users.free_inodes());
  return holds ? brake_.released_at(gone_, of_.known) : released;
}

void scanner::find_removed(std::set<std::string>& among, batch& into) {
  for (std::size_t left = most_edits; left != 0 && !among.empty() && !into.is_full(); --left) {
    const std::string path = std::move(among.extract(std::prev(among.end())).value());
    try {
      if (std::optional<finding> found = find_removal(path)) collect(std::move(*found), into);
    } catch (const std::system_error&) {
      add(path, hint::found);  // which lists it as skipped
    }
  }
}

std::optional<finding> scanner::find_removal(const std::string& path) {
  if (going_.contains(path) || of_.users.look(path)) return std::nullopt;
  if (of_.busy.contains(path)) {
    add(path, hint::gone);
    return std::nullopt;
  }
  const std::size_t listed = listed_.size();
  add_below(skipped_, path);
  const known_item* const known = of_.known.find(path);
  if (!known) add_below(of_.known.all(), path);
  expects_news_ |= listed_.size() != listed;
  if (!known) {
    of_.look_above(path);
    of_.put_in_place(path);
    return std::nullopt;
  }
  if (const auto renamed = being_hashed_.find(known->disk.inode); renamed != being_hashed_.end()) {
    renamed->second.insert(path);
    return std::nullopt;
  }
  // If the folder was moved away or is not mounted, its files do not count as removed.
  if (!of_.users.is_there() || !of_.state.is_there()) return std::nullopt;
  if (known->disk.kind == item_kind::folder && waits_for_children(path)) return std::nullopt;
  going_.insert(path);
  finding found;
  found.what.path = path;
  return found;
}

/// A folder is removed after its children, or in the same record.
bool scanner::waits_for_children(const std::string& path) {
  const std::string below = path + "/";
  const seen::items& all = of_.known.all();
  bool waits = false;
  // An edit that is on its way would make the folder again, and its path gets no event of its own.
  for (auto each = of_.busy.lower_bound(below); each != of_.busy.end() && each->starts_with(below); ++each) {
    if (going_.contains(*each)) continue;
    add(*each, hint::found);
    waits = true;
  }
  for (auto each = all.lower_bound(below); each != all.end() && each->first.starts_with(below); ++each) {
    if (going_.contains(each->first)) continue;
    if (!gone_.contains(each->first)) listed_.try_emplace(each->first, false);
    waits = true;
  }
  expects_news_ |= waits;
  return waits;
}

}  // namespace lockstep::live_files
