#include "live_files/inbox.hpp"

#include "live_files/content_hash.hpp"
#include "live_files/reading.hpp"

#include <algorithm>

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
    const time_point next_rename = co_await renames_.settle();
    const time_point next = std::min(next_rename, wake_late());
    if (due_.empty() && to_remove_.empty()) {
      co_await path_due_.wait(next);
      continue;
    }
    if (to_remove_.empty()) removed_at = of_.on.now();
    co_await place_some();
    if (std::exchange(has_renamed_, false)) removed_at = of_.on.now();  // the rest of that tree must not be removed
    if (due_.empty() || of_.on.now() > removed_at + 5s) co_await remove_some();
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
  if (ready.empty()) co_return;
  under_way_ = ready.size();
  for (const ready_item& each : ready) transfers_.begin_placing(each.is.hash);
  co_await take_out_renamed(ready);
  for (const ready_item& each : ready) attempt(each.path, [&] { note_placement(each); });
  std::string trouble;
  task_group storing(of_.on.in.get_executor());
  if (of_.options.syncs) storing.spawn(sync(ready, trouble));
  storing.spawn(of_.journal.store());
  co_await storing.join_passing_cancellation();
  // After a cancellation, the files or their notes may not be on the disk.
  if (storing.cancelled()) throw std::system_error(asio::error::operation_aborted);

  std::vector<std::pair<const ready_item*, leftover>> unplaced;
  for (const ready_item& each : ready) {
    if (!trouble.empty()) try_later(each.path, trouble);
    const leftover is = trouble.empty() ? place(each) : leftover::maybe_changed;
    of_.drop_placement(each.path);
    if (is != leftover::none && !each.side.empty()) unplaced.emplace_back(&each, is);
  }
  if (!unplaced.empty()) co_await of_.journal.store();  // with a note, an item that has left its side counts as placed
  for (const auto& [each, is] : unplaced)
    is == leftover::as_prepared ? of_.contents.keep(each->is.hash, each->side, each->content)
                                : of_.contents.rescue(each->side);
  under_way_ = 0;
  transfers_.end_placing();
}

awaitable<void> inbox::take_out_renamed(std::vector<ready_item>& all) {
  if (std::ranges::all_of(all, [](const ready_item& each) { return each.renamed_from.empty(); })) co_return;
  co_await of_.journal.store();
  has_renamed_ = true;
  std::erase_if(all, [this](const ready_item& each) {
    if (each.renamed_from.empty()) return false;
    bool is_out = false;
    attempt(each.renamed_from, [&] { is_out = move_out(each.renamed_from, each.side).has_value(); });
    of_.drop_placement(each.renamed_from);
    if (!is_out) add(each.path);
    return !is_out;
  });
}

awaitable<void> inbox::sync(const std::vector<ready_item>& all, std::string& trouble) try {
  constexpr std::ptrdiff_t many = 8;  // one sync of the file system is cheaper then
  const auto is_staged = [](const ready_item& each) { return !each.side.empty(); };
  if (std::ranges::count_if(all, is_staged) > many) co_return co_await of_.state.sync_all();
  for (const ready_item& each : all) {
    const file_ptr file = is_staged(each) ? of_.state.open(each.side) : nullptr;
    if (file) co_await file->sync();
  }
} catch (const std::system_error& error) {
  trouble = reason_of(error);
}

/// Removes children before their parents.
awaitable<void> inbox::remove_some() {
  std::vector<std::pair<std::string, std::string>> noted;  // with their sides
  for (std::size_t left = placed_at_once; left != 0 && !to_remove_.empty(); --left) {
    const std::string path = std::move(to_remove_.extract(std::prev(to_remove_.end())).value());
    const std::string side = of_.contents.temporary().path;
    attempt(path, [&] {
      if (note_removal(path, side)) noted.emplace_back(path, side);
    });
  }
  if (noted.empty()) co_return;
  under_way_ = noted.size();
  co_await of_.journal.store();
  for (const auto& each : noted) {
    attempt(each.first, [&] {
      if (const auto was = move_out(each.first, each.second))
        of_.contents.keep(was->hash, each.second, store::use::kept);
    });
    of_.drop_placement(each.first);
  }
  under_way_ = 0;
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
  const std::optional<stamp> disk = of_.users.look(path);
  if (known ? disk && is_untouched(path, *known, *disk) : !disk) return true;
  skipped_.erase(path);
  of_.look_at(path, hint::found);
  return false;
}

bool inbox::is_untouched(const std::string& path, const known_item& known, const stamp& disk) const {
  if (disk == known.disk && !known.is_young) return true;
  if (!disk.is_same_file(known.disk) || disk.mode != known.disk.mode || disk.size > largest_inside) return false;
  const file_ptr file = of_.users.open(path);
  return file && hash_at_once(*file) == known.hash;
}

/// Prepares the path's new item, without a change to the folder.
void inbox::update(const std::string& path, std::vector<ready_item>& ready) {
  if (!needs_change(path)) return;
  const item* const wanted = of_.files.all().find(path);
  const known_item* const known = of_.known.find(path);
  if (!wanted) {
    to_remove_.insert(path);
  } else if (known && known->disk.kind == wanted->kind && known->hash == wanted->hash &&
             wanted->kind != item_kind::link) {
    ready.push_back({path, *wanted});
  } else if (known && known->disk.kind == item_kind::file && of_.users.has_writer(path)) {
    (void)is_done(path, placement::in_use);
  } else if (wanted->kind == item_kind::file) {
    if (std::optional<ready_item> file = prepare_file(path, *wanted)) ready.push_back(std::move(*file));
  } else {
    const side_path at = of_.contents.temporary();
    if (wanted->kind == item_kind::folder) of_.state.make_folder(at.path);
    if (wanted->kind == item_kind::link) of_.state.make_link(at.path, wanted->target);
    ready.push_back({path, *wanted, at.path});
  }
}

/// @return nothing: a transfer has to bring the content first.
std::optional<inbox::ready_item> inbox::prepare_file(const std::string& path, const item& is) {
  const std::string side = of_.contents.temporary().path;
  for (const std::string& old : of_.known.files_with(is.hash)) {  // a file that was renamed is renamed here too
    if (!of_.may_place(old) && !late_.contains(old) && note_removal(old, side))
      return ready_item{path, is, side, store::use::kept, old};
  }
  const bool is_small = is.size <= largest_inside;
  const bool stays = is_small && of_.files.all().count(is.hash) > 1;
  if (of_.contents.has_fresh(is.hash) && !stays) return ready_item{path, is, of_.contents.take(is.hash).path};
  for (const file_ptr& source : is_small ? transfers_.local_sources(is.hash) : std::vector<file_ptr>()) {
    const std::string content = read_start(*source, is.size);
    if (hash_of(as_bytes(content)) != is.hash) continue;
    return ready_item{path, is, of_.contents.temporary_with(as_bytes(content)).path};
  }
  fetching_.emplace(is.hash, path);
  transfers_.start({is.hash, is.size, path, is.author});
  return std::nullopt;
}

void inbox::note_placement(const ready_item& one) {
  const known_item* const known = of_.known.find(one.path);
  if (one.side.empty() && (!known || !known->as_item().has_content_of(one.is))) return;
  stamp next = one.side.empty() ? known->disk : of_.state.look(one.side).value_or(stamp());
  next.mode = one.is.mode;
  if (next.kind == item_kind::file) next.modified_ns = one.is.modified_ns;
  next.changed_ns = 0;
  of_.note_placement(one.path, known_item{next, one.is.hash, one.is.version, one.is.target}, one.side);
}

inbox::leftover inbox::place(const ready_item& one) try {
  const std::string& path = one.path;
  const known_item* const known = of_.known.find(path);
  // A version that was superseded during the sync is placed all the same: a file that changes all the time must arrive.
  const bool is_newer = of_.files.all().find(path) && (!known || known->version < one.is.version);
  if (!of_.may_place(path) || !is_newer || !needs_change(path)) return leftover::as_prepared;
  if (!one.side.empty()) return move_in(one);
  stamp placed = known->disk;
  placed.mode = of_.users.set_attributes(path, one.is);
  placed.modified_ns = one.is.modified_ns;
  finish(path, one.is, placed);
  return leftover::none;
} catch (const std::system_error& error) {
  try_later(one.path, error.what(), 500ms + pause_for(one.is.size));
  return leftover::maybe_changed;
}

inbox::leftover inbox::move_in(const ready_item& one) {
  const std::string& path = one.path;
  const known_item* const known = of_.known.find(path);
  item as = one.is;
  // An editor on another node may save by a rename, which must not drop the ACL here.
  if (one.renamed_from.empty() || of_.users.has_acl(path))
    as.mode = of_.state.inherit_access(one.side, as.mode, of_.users, path);
  of_.state.set_attributes(one.side, as);
  const stamp placed = of_.state.look(one.side).value_or(stamp());
  // After an exchange that was undone, a user may have written to it.
  if (!is_done(path, move_into(of_.users, path, {of_.state, one.side}, known)))
    return of_.state.look(one.side) == placed ? leftover::as_prepared : leftover::maybe_changed;
  const std::optional<content_hash> replaced = known ? std::optional(known->hash) : std::nullopt;
  finish(path, one.is, placed);
  if (replaced) of_.contents.keep(*replaced, one.side, store::use::kept);
  return leftover::none;
}

/// @return false: the item stays for now.
bool inbox::note_removal(const std::string& path, const std::string& side) {
  if (of_.files.all().find(path) || !needs_change(path)) return false;
  if (of_.known.find(path)->disk.kind == item_kind::file && of_.users.has_writer(path))
    return is_done(path, placement::in_use);
  of_.note_placement(path, std::nullopt, side);
  return true;
}

/// @return what has left the folder, if anything.
std::optional<known_item> inbox::move_out(const std::string& path, const std::string& side) {
  if (!of_.may_place(path) || of_.files.all().find(path) || !needs_change(path)) return std::nullopt;
  known_item was = *of_.known.find(path);
  if (!is_done(path, move_out_of(of_.users, path, {of_.state, side}, was))) return std::nullopt;
  of_.forget(path);
  skipped_.erase(path);
  return was;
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
void inbox::finish(const std::string& path, const item& is, const stamp& placed) {
  skipped_.erase(path);
  const std::optional<stamp> now = of_.users.look(path);
  // If a user has changed it since, it must count as an edit.
  const bool is_as_placed = now && now->is_same_file(placed) && now->mode == placed.mode;
  of_.known.set(path, {is_as_placed ? *now : placed, is.hash, is.version, is.target});
  if (!is_as_placed) of_.look_at(path, hint::written);
}

}  // namespace lockstep::live_files
