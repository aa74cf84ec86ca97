#include "live_files/unfinished.hpp"

#include "live_files/content_hash.hpp"
#include "live_files/own_changes.hpp"
#include "live_files/reading.hpp"

#include <algorithm>

namespace lockstep::live_files {
namespace {

using maybe_known = std::optional<known_item>;

/// What the journal has about one path.
struct open_path {
  std::string path;
  maybe_known known;
  std::optional<work_note> note;      // none for a send that has arrived
  std::vector<seen::state> unsynced;  // empty unless the machine has lost power
  std::string copy;                   // of a send that has lost a conflict
};

bool has_inode_of(const maybe_known& known, const std::optional<stamp>& disk) {
  return known && disk && known->disk.is_same_inode(*disk);
}

/// New attributes take two calls, and the mode comes first.
known_item half_changed(const known_item& old, const known_item& next) {
  known_item half = old;
  half.disk.mode = next.disk.mode;
  half.version = 0;
  return half;
}

// --- after a stop or a kill

bool has_same_stage(const work_note& note, const folder& state) {
  return !note.side.empty() && state.look(parent_of(note.side)) == note.stage;
}

/// The node may have stopped between an exchange and its undoing, with a user's save in its store.
void put_save_back(const open_path& one, folder& users, folder& state) {
  const work_note& note = *one.note;
  const std::optional<stamp> side = one.known && has_same_stage(note, state) ? state.look(note.side) : std::nullopt;
  if (!side || side->is_same_file(one.known->disk) || has_inode_of(note.next, side)) return;
  const std::optional<stamp> disk = users.look(one.path);
  if (!disk || has_inode_of(note.next, disk))
    (void)state.move(note.side, users, one.path, disk ? move_mode::exchange : move_mode::no_replace);
}

bool has_come_with_folder(const open_path& one, const folder& users) {
  for (std::string above = parent_of(one.path); one.note->side.empty() && !above.empty(); above = parent_of(above)) {
    const std::optional<stamp> is = users.look(above);
    if (is && is->is_same_inode(one.note->stage)) return true;
  }
  return false;
}

maybe_known after_placing(const open_path& one, const folder& users, const folder& state) {
  const work_note& note = *one.note;
  const std::optional<stamp> disk = users.look(one.path);
  if (!note.next) return has_inode_of(one.known, disk) ? one.known : std::nullopt;  // another item replaces none
  if (has_inode_of(one.known, disk)) {
    if (!has_inode_of(note.next, disk)) return one.known;
    if (disk->mode == one.known->disk.mode && disk->mode != note.next->disk.mode) return one.known;
    return disk->modified_ns == note.next->disk.modified_ns ? note.next : half_changed(*one.known, *note.next);
  }
  if (has_inode_of(note.next, disk) || has_come_with_folder(one, users)) return note.next;
  // A user may have replaced or removed either item since.
  return has_same_stage(note, state) && !has_inode_of(note.next, state.look(note.side)) ? note.next : one.known;
}

/// A placement changes modes too: a local ACL narrows the item's, and a read-only folder is writable for a moment.
void accept_own_mode(seen& known, const std::string& path, const folder& users) {
  const known_item* const noted = known.find(path);
  const std::optional<stamp> disk = noted ? users.look(path) : std::nullopt;
  if (!disk || !disk->is_same_inode(noted->disk) || disk->mode == noted->disk.mode) return;
  const bool is_opened = disk->kind == item_kind::folder && disk->mode == (noted->disk.mode | 0200U);
  const bool is_narrowed = (disk->mode | (noted->disk.mode & 0070U)) == noted->disk.mode && users.has_acl(path);
  if (!is_opened && !is_narrowed) return;
  known_item now = *noted;
  now.disk.mode = disk->mode;
  if (is_opened) now.version = 0;
  known.set(path, now);
}

/// An open file that has lost a conflict may have been renamed to its copy. @return whether it was.
bool follow_to_copy(seen& known, const tree& now, const open_path& one, const folder& users) {
  const std::optional<stamp> disk = users.look(one.path);
  if (has_inode_of(one.known, disk) || !has_inode_of(one.known, users.look(one.copy))) return false;
  const known_item* placed = known.find(one.copy);
  const auto noted = known.notes().find(one.copy);
  if (noted != known.notes().end() && has_inode_of(noted->second.next, disk)) placed = &*noted->second.next;
  known_item sent = *one.known;
  sent.version = now.version_of(one.copy, sent.as_item());
  known.swap_with_copy(one.path, placed && disk && placed->disk.is_same_inode(*disk) ? placed : nullptr, one.copy,
                       sent);
  return true;
}

// --- after a power loss

/// All that the path may have, the oldest first. The last one may be an edit that has not arrived.
std::vector<seen::state> possible_states(const open_path& one) {
  std::vector<seen::state> noted = one.unsynced;
  if (noted.back().is != one.known) noted.push_back({one.known, false, 0});
  if (one.note) noted.push_back({one.note->next, one.note->is == work_note::of::placement, 0});
  std::vector<seen::state> all;
  for (const seen::state& each : noted) {
    if (each.is_placed && each.is && !all.empty() && has_inode_of(all.back().is, each.is->disk))
      all.push_back({half_changed(*all.back().is, *each.is), true, 0});
    all.push_back(each);
  }
  return all;
}

awaitable<bool> is_unchanged(const folder& users, const std::string& path, const stamp& disk, const known_item& from) {
  if (!disk.is_same_file(from.disk) || disk.mode != from.disk.mode) co_return false;
  if (disk.kind != item_kind::file) co_return true;
  const file_ptr file = users.open(path);
  if (!file) co_return false;
  const std::optional<file_digest> read = co_await digest_of(file, disk.size);
  co_return read && read->hash == from.hash;
}

/// The state on which a user has made `disk`. It is none if the path has had another item since, or may have: the group
/// may have the earlier one still or again, and it must not be overwritten unseen.
std::optional<std::size_t> base_of(const open_path& one, const std::vector<seen::state>& all, const stamp& disk) {
  const std::size_t settled = all.size() - (one.note ? 1 : 0);
  for (const bool with_mode : {true, false}) {
    for (std::size_t i = all.size(); i-- != 0;) {
      const bool is_in_place = has_inode_of(all[i].is, disk);
      if (is_in_place && (!with_mode || all[i].is->disk.mode == disk.mode)) return i;
      if (!is_in_place && i < settled) break;
    }
  }
  return settled == 1 && !all.back().is_placed ? std::optional<std::size_t>(0) : std::nullopt;
}

bool has_bytes(const maybe_known& it) { return it && it->disk.kind == item_kind::file && it->disk.size != 0; }

/// @return nothing: the path is repaired if it is missing. Otherwise the item's origin is unknown, so it replaces none.
awaitable<maybe_known> after_power_loss(const open_path& one, const folder& users) {
  const std::vector<seen::state> all = possible_states(one);
  const bool is_unsent = one.note && one.note->is == work_note::of::send;
  const auto is_last = [&](std::size_t i) { return i + 1 == all.size(); };
  const std::optional<stamp> disk = users.look(one.path);
  if (!disk) co_return is_unsent && !all.back().is ? one.known : maybe_known();

  for (std::size_t i = all.size(); i-- != 0;) {
    if (!all[i].is) continue;
    const bool is_this = co_await is_unchanged(users, one.path, *disk, *all[i].is);
    if (!is_this) continue;
    if (is_last(i) && is_unsent) co_return one.known;
    // A user who has put away this item may have put it back, which changes its ctime.
    if (!is_last(i) && !all[i + 1].is_placed && disk->changed_ns != all[i].is->disk.changed_ns) co_return std::nullopt;
    known_item found = *all[i].is;
    found.disk = *disk;
    co_return found;
  }

  if (disk->kind == item_kind::file && disk->size == 0 && has_bytes(one.known) && has_bytes(all.back().is))
    co_return known_item{*disk, hash_of({}), 0};
  const auto is_not_older = [&](const auto& each) { return each.is && each.is->disk.changed_ns >= disk->changed_ns; };
  if (disk->kind != item_kind::folder && std::ranges::any_of(all, is_not_older)) co_return std::nullopt;
  const std::optional<std::size_t> base = base_of(one, all, *disk);
  if (!base) co_return std::nullopt;
  maybe_known found = is_last(*base) && is_unsent ? one.known : all[*base].is;
  co_return found;
}

/// Takes what it needs of the history at once, since that changes whenever the caller suspends.
std::vector<open_path> open_paths(const seen& known, const tree& now, const history& past, node_id id) {
  std::map<std::string, open_path> all;
  for (const auto& [path, states] : known.doubts()) all[path].unsynced = states;
  index_t oldest = UINT64_MAX;
  for (const auto& [path, note] : known.notes()) {
    all[path].note = note;
    if (note.is == work_note::of::send) oldest = std::min(oldest, note.after);
  }
  const own_changes sent(past, id, oldest);
  std::vector<open_path> paths;
  for (auto& [path, one] : all) {
    one.path = path;
    if (const known_item* const found = known.find(path)) one.known = *found;
    const bool is_send = one.note && one.note->is == work_note::of::send;
    const edit made = is_send ? edit_between(path, known.find(path), one.note->next) : edit();
    if (const std::optional<verdict> is = is_send ? sent.verdict_on(made, one.note->after) : std::nullopt) {
      one.known = std::exchange(one.note, std::nullopt)->next;
      if (one.known) one.known->version = version_after(now, path, *made.is, *is);
      one.copy = is->path;
    }
    paths.push_back(std::move(one));
  }
  return paths;
}

}  // namespace

awaitable<void> settle_unfinished(seen& known, const tree& now, const history& past, node_id id, folder& users,
                                  folder& state) {
  const std::vector<open_path> all = open_paths(known, now, past, id);
  std::set<std::string> renamed_to;  // a copy's name may come before or after its original's
  std::size_t count = 0;
  for (const open_path& one : all) {
    if (++count % 500 == 0) co_await let_others_run();
    const bool is_placement = one.note && one.note->is == work_note::of::placement;
    try {
      if (renamed_to.contains(one.path)) continue;
      if (one.unsynced.empty() && !one.copy.empty() && follow_to_copy(known, now, one, users)) {
        renamed_to.insert(one.copy);
        continue;
      }
      maybe_known found = one.known;
      if (!one.unsynced.empty()) {
        found = co_await after_power_loss(one, users);
      } else if (is_placement) {
        put_save_back(one, users, state);
        found = after_placing(one, users, state);
      }
      found ? known.set(one.path, *found) : known.erase(one.path);
      if (!is_placement) continue;
      accept_own_mode(known, one.path, users);
      if (!one.note->side.empty()) accept_own_mode(known, parent_of(one.path), users);
    } catch (const std::system_error& error) {
      if (is_cancelled(error.code())) throw;
      known.erase(one.path);  // the scanner reports it, and it replaces nothing when it can be read again
    }
  }
}

}  // namespace lockstep::live_files
