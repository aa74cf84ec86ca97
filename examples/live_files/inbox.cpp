#include "live_files/inbox.hpp"

#include "live_files/content_hash.hpp"
#include "live_files/reading.hpp"

namespace lockstep::live_files {

using namespace std::chrono_literals;

constexpr std::size_t placed_at_once = 512;

inbox::inbox(workspace& of, transfers& contents) : of_(of), transfers_(contents), renames_(of), path_due_(of.on) {
  transfers_.on_end = std::bind_front(&inbox::end_of_transfer, this);
  of_.files.is_placed = [this](index_t version, const content_hash& hash) {
    return version <= of_.known.upto() && of_.open_known(hash);
  };
  of_.files.on_renamed = std::bind_front(&folder_renames::add, &renames_);
  of_.files.on_changed = [this](const std::string& path) {
    const item* const now = of_.files.all().find(path);
    if (now) transfers_.unpin(now->hash);
    if (!now) renames_.note_removal(path);
    add(path);
  };
}

// --- scheduling

void inbox::add(const std::string& path) {
  late_.erase(path);
  if (due_.insert(path).second) path_due_.ring();
}

void inbox::try_later(const std::string& path, const std::string& why, duration wait) {
  late_[path] = of_.on.now() + wait;
  skipped_[path] = why;
  path_due_.ring();
}

/// @return when the next one is due.
time_point inbox::wake_late() {
  const time_point now = of_.on.now();
  time_point next = time_point::max();
  for (const auto& [path, at] : late_) {
    if (at <= now) due_.insert(path);
    next = std::min(next, at);
  }
  std::erase_if(late_, [now](const auto& each) { return each.second <= now; });
  return next;
}

void inbox::end_of_transfer(const content_hash& hash, const std::string& trouble) {
  for (auto each = fetching_.lower_bound({hash, ""}); each != fetching_.end() && each->first == hash;) {
    const item* const wanted = of_.files.all().find(each->second);
    if (trouble.empty() || !wanted || wanted->hash != hash) {
      add(each->second);
    } else {
      try_later(each->second, trouble, 500ms + pause_for(wanted->size));
    }
    each = fetching_.erase(each);
  }
}

awaitable<void> inbox::run() {
  for (time_point removed_at = of_.on.now();;) {
    const time_point next_rename = renames_.settle();
    const time_point next = std::min(next_rename, wake_late());
    if (due_.empty() && to_remove_.empty()) {
      co_await path_due_.wait(next);
      continue;
    }
    if (to_remove_.empty()) removed_at = of_.on.now();
    co_await place_some();
    if (std::exchange(has_renamed_, false)) removed_at = of_.on.now();  // the rest of that tree must not be removed
    if (due_.empty() || of_.on.now() > removed_at + 5s) remove_some();
    co_await let_others_run();
  }
}

/// One path's failure does not stop the others.
void inbox::attempt(const std::string& path, const std::function<void()>& step) {
  try {
    step();
  } catch (const std::system_error& error) {
    try_later(path, error.what(), 500ms);
  }
}

/// Places parents before their children.
awaitable<void> inbox::place_some() {
  std::vector<ready_item> ready;
  for (std::size_t left = placed_at_once; left != 0 && !due_.empty(); --left) {
    const std::string path = std::move(due_.extract(due_.begin()).value());
    attempt(path, [&] { update(path, ready); });
  }
  under_way_ = ready.size();
  for (const ready_item& each : ready) transfers_.begin_placing(each.is.hash);
  std::string trouble;
  try {
    if (of_.options.syncs) co_await sync(ready);
  } catch (const std::system_error& error) {
    trouble = reason_of(error);
  }
  for (const ready_item& each : ready) {
    try {
      if (trouble.empty()) {
        move_in(each);
        continue;
      }
      try_later(each.path, trouble);
    } catch (const std::system_error& error) {
      try_later(each.path, error.what(), 500ms + pause_for(each.is.size));
    }
    of_.contents.rescue(each.at.path);
  }
  under_way_ = 0;
  transfers_.end_placing();
}

awaitable<void> inbox::sync(const std::vector<ready_item>& all) {
  constexpr std::size_t many = 8;  // one sync of the file system is cheaper then
  if (all.size() > many) co_return co_await of_.state.sync_all();
  for (const ready_item& each : all) {
    const file_ptr file = of_.state.open(each.at.path);
    if (file) co_await file->sync();
  }
}

/// Removes children before their parents.
void inbox::remove_some() {
  for (std::size_t left = placed_at_once; left != 0 && !to_remove_.empty(); --left) {
    const std::string path = std::move(to_remove_.extract(std::prev(to_remove_.end())).value());
    attempt(path, [&] { remove(path); });
  }
}

// --- one path

/// Whether the folder is behind the tree. A user's edit goes to the scanner first, which hands the path back.
bool inbox::needs_change(const std::string& path) {
  if (renames_.holds(path)) return false;
  const item* const wanted = of_.files.all().find(path);
  const known_item* const known = of_.known.find(path);
  if (wanted && of_.ignores(path, wanted->kind)) {
    if (!of_.ignores(parent_of(path), item_kind::folder)) skipped_[path] = "ignored";
    return false;
  }
  const bool is_current = wanted ? known && known->version == wanted->version : !known;
  if (is_current || of_.busy.contains(path)) {
    skipped_.erase(path);
    return false;
  }
  // With a blank stamp the file counts as edited, and is sent again.
  if (known && of_.files.was_overtaken(path, known->version)) {
    of_.known.set(path, {{}, {}, known->version});
    of_.look_at(path, hint::written);
    return false;
  }
  const std::optional<stamp> disk = of_.users.look(path);
  if (!of_.known.is_in_doubt(path) && (known ? disk && is_untouched(path, *known, *disk) : !disk)) return true;
  skipped_.erase(path);
  of_.look_at(path, hint::found);
  return false;
}

bool inbox::is_untouched(const std::string& path, const known_item& known, const stamp& disk) const {
  if (disk == known.disk) return true;
  if (!disk.is_same_file(known.disk) || disk.mode != known.disk.mode || disk.size > largest_inside) return false;
  const file_ptr file = of_.users.open(path);
  return file && hash_at_once(*file) == known.hash;
}

/// Makes the changes that need no sync, and adds the others to `ready`.
void inbox::update(const std::string& path, std::vector<ready_item>& ready) {
  if (!needs_change(path)) return;
  const item* const wanted = of_.files.all().find(path);
  const known_item* const known = of_.known.find(path);
  if (!wanted) {
    to_remove_.insert(path);
  } else if (known && known->disk.kind == wanted->kind && known->hash == wanted->hash &&
             wanted->kind != item_kind::link) {
    stamp placed = known->disk;
    placed.mode = of_.users.set_attributes(path, *wanted);
    placed.modified_ns = wanted->modified_ns;
    note(path, *wanted, placed);
  } else if (known && known->disk.kind == item_kind::file && of_.users.has_writer(path)) {
    (void)is_done(path, placement::in_use);
  } else if (wanted->kind == item_kind::file) {
    if (std::optional<ready_item> file = prepare_file(path, *wanted)) ready.push_back(std::move(*file));
  } else {
    const side_path at = of_.contents.temporary();
    if (wanted->kind == item_kind::folder) of_.state.make_folder(at.path);
    if (wanted->kind == item_kind::link) of_.state.make_link(at.path, wanted->target);
    ready.push_back({path, at, *wanted, store::use::fresh});
  }
}

/// @return nothing: a transfer has to bring the content first.
std::optional<inbox::ready_item> inbox::prepare_file(const std::string& path, const item& is) {
  const side_path at = of_.contents.temporary();
  for (const std::string& old : of_.known.files_with(is.hash)) {  // a file that was renamed is renamed here too
    if (of_.files.all().find(old) || !needs_change(old)) continue;
    if (move_out_of(of_.users, old, at, *of_.known.find(old)) != placement::done) continue;
    of_.forget(old);
    has_renamed_ = true;
    return ready_item{path, at, is, store::use::kept};
  }
  const bool is_small = is.size <= largest_inside;
  const bool stays = is_small && of_.files.all().count(is.hash) > 1;
  if (of_.contents.has_fresh(is.hash) && !stays)
    return ready_item{path, of_.contents.take(is.hash), is, store::use::fresh};
  for (const file_ptr& source : is_small ? transfers_.local_sources(is.hash) : std::vector<file_ptr>()) {
    const std::string content = read_start(*source, is.size);
    if (hash_of(as_bytes(content)) != is.hash) continue;
    return ready_item{path, of_.contents.temporary_with(as_bytes(content)), is, store::use::fresh};
  }
  fetching_.emplace(is.hash, path);
  transfers_.start({is.hash, is.size, path, is.author});
  return std::nullopt;
}

void inbox::move_in(const ready_item& one) {
  const std::string& path = one.path;
  const item* const wanted = of_.files.all().find(path);
  const known_item* const known = of_.known.find(path);
  // A version that was superseded during the sync is placed all the same: a file that changes all the time must arrive.
  const bool is_newer = wanted && (!known || known->version < one.is.version);
  if (!is_newer || !needs_change(path)) return of_.contents.keep(one.is.hash, one.at.path, one.content);
  const bool is_renamed = one.content == store::use::kept;
  item as = one.is;
  // An editor on another node may save by a rename, which must not drop the ACL here.
  if (!is_renamed || of_.users.has_acl(path)) as.mode = of_.state.inherit_access(one.at.path, as.mode, of_.users, path);
  of_.state.set_attributes(one.at.path, as);
  const stamp placed = of_.state.look(one.at.path).value_or(stamp());
  const placement result = move_into(of_.users, path, one.at, known);
  if (!is_done(path, result)) {
    // After an exchange that was undone, a user may have written to it.
    if (of_.state.look(one.at.path) != placed) return of_.contents.rescue(one.at.path);
    return of_.contents.keep(one.is.hash, one.at.path, one.content);
  }
  const std::optional<content_hash> replaced = known ? std::optional(known->hash) : std::nullopt;
  note(path, one.is, placed);
  if (replaced) of_.contents.keep(*replaced, one.at.path, store::use::kept);
}

void inbox::remove(const std::string& path) {
  if (of_.files.all().find(path) || !needs_change(path)) return;
  const known_item was = *of_.known.find(path);
  const side_path to = of_.contents.temporary();
  if (!is_done(path, move_out_of(of_.users, path, to, was))) return;
  of_.forget(path);
  skipped_.erase(path);
  of_.contents.keep(was.hash, to.path, store::use::kept);
}

/// Schedules a retry unless the path is done.
bool inbox::is_done(const std::string& path, placement result) {
  switch (result) {
    case placement::done: return true;
    case placement::edited: of_.look_at(path, hint::written); break;
    case placement::in_use: try_later(path, "a program has it open for writing"); break;
    case placement::no_parent: try_later(path, "the folder above it is missing"); break;
    case placement::not_empty:
      try_later(path, "deleted on another node, but not empty here");
      set_aside_leftovers(path);
  }
  return false;
}

/// Moves items that are never sent out of a deleted folder, to history/INDEX/PATH in the node's directory.
void inbox::set_aside_leftovers(const std::string& path) {
  for (const std::string& name : of_.users.list(path)) {
    const std::string below = join_path(path, name);
    const std::optional<stamp> is = of_.users.look(below);
    if (!is || (is->kind != item_kind::other && !of_.ignores(below, is->kind))) continue;
    std::string to = "history/" + std::to_string(of_.on.applied()) + "/" + below;
    for (std::size_t slash = to.find('/'); slash != std::string::npos; slash = to.find('/', slash + 1)) {
      if (!of_.state.look(to.substr(0, slash))) of_.state.make_folder(to.substr(0, slash));
    }
    while (of_.state.look(to)) to += "~";
    if (const auto failed = of_.users.move(below, of_.state, to, move_mode::no_replace))
      throw std::system_error(failed);
    of_.on_set_aside(below, to);
    of_.look_at(below, hint::found);
  }
}

/// @param placed  the stamp of the item that this node has put or left there.
void inbox::note(const std::string& path, const item& is, const stamp& placed) {
  skipped_.erase(path);
  const std::optional<stamp> now = of_.users.look(path);
  // If a user has changed it since, it must count as an edit.
  const bool is_as_placed = now && now->is_same_file(placed) && now->mode == placed.mode;
  of_.known.set(path, {is_as_placed ? *now : placed, is.hash, is.version});
  if (!is_as_placed) of_.look_at(path, hint::written);
}

}  // namespace lockstep::live_files
