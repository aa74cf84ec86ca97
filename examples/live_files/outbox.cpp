#include "live_files/outbox.hpp"

#include "live_files/own_changes.hpp"
#include "live_files/reading.hpp"

namespace lockstep::live_files {

awaitable<void> outbox::run() {
  for (std::size_t record_bytes = most_record_bytes;;) {
    std::vector<finding> found = co_await scanner_.next(record_bytes);
    std::vector<finding> small;
    for (finding& each : found) {
      if (each.what.way == content_way::beside) {
        large_.push(
            each.disk->size, [this, each] { return send_large(each); }, of_.on.delays().files_at_once());
      } else {
        small.push_back(std::move(each));
      }
    }
    if (small.empty()) continue;
    std::size_t bytes = 0;
    for (const finding& each : small) bytes += bytes_of(each.what);
    const time_point began = of_.on.now();
    co_await send(std::move(small));
    record_bytes = of_.on.delays().next_record_bytes(bytes, of_.on.now() - began);
  }
}

awaitable<void> outbox::send(std::vector<finding> all) {
  change made;
  made.author = of_.options.id;
  made.folder_modes = modes_above(all);
  const index_t after = of_.on.applied();
  for (finding& each : all) {
    const std::string& path = each.what.path;
    const std::optional<known_item> next = each.disk ? std::optional(each.as_known(0)) : std::nullopt;
    edit& one = made.edits.emplace_back(edit_between(path, of_.known.find(path), next));
    one.way = each.what.way;
    one.content = std::move(each.what.content);
    of_.known.note(path, {work_note::of::send, next, after});
  }
  co_await of_.journal.store();
  const std::optional<std::vector<verdict>> verdicts = co_await of_.commit(made);
  const own_changes unanswered(of_.files.past(), made.author, verdicts ? UINT64_MAX : after);
  for (std::size_t i = 0; i < all.size(); ++i)
    settle(all[i], verdicts ? verdicts->at(i) : unanswered.verdict_on(made.edits[i], after));
}

std::map<std::string, std::uint32_t> outbox::modes_above(const std::vector<finding>& all) const {
  std::set<std::string> paths;
  for (const finding& each : all) {
    if (!each.disk) continue;
    std::string path = parent_of(each.what.path);
    while (!path.empty() && paths.insert(path).second) path = parent_of(path);
  }
  std::map<std::string, std::uint32_t> modes;
  std::size_t bytes = 0;
  for (const std::string& path : paths) {
    try {
      // A user may have removed it since the edit was found.
      const known_item* const known = of_.known.find(path);
      stamp is = of_.users.look(path).value_or(stamp());
      if (is.kind != item_kind::folder && known) is = known->disk;
      const std::uint32_t mode = of_.replicated_mode(path, is);
      if (is.kind != item_kind::folder || mode == default_folder_mode) continue;
      bytes += path.size();
      if (bytes > most_record_bytes) break;
      modes.emplace(path, mode);
    } catch (const std::system_error&) {
      // The scanner reports this path.
    }
  }
  return modes;
}

/// @param is  nothing: the edit has had no effect.
void outbox::settle(const finding& found, const std::optional<verdict>& is) {
  const std::string& path = found.what.path;
  of_.busy.erase(path);
  if (!is || is->is == verdict::what::needs_content) {
    of_.known.drop_note(path);
    return is ? scanner_.resend(path) : scanner_.add(path, hint::written);
  }
  if (!found.disk) {
    of_.forget(path);
  } else if (is->is != verdict::what::kept_elsewhere || !move_to_copy(found, is->path)) {
    of_.known.set(path, found.as_known(version_after(of_.files.all(), path, *found.what.is, *is)));
  }
  of_.put_in_place(path);
}

/// An open file that has lost a conflict is renamed to its copy. Otherwise each later write would be a new conflict.
/// The note of the send still stands, and covers this.
bool outbox::move_to_copy(const finding& found, const std::string& copy) try {
  const std::string& path = found.what.path;
  const item* const agreed = of_.files.all().find(copy);
  if (!agreed || !agreed->has_content_of(*found.what.is) || of_.busy.contains(copy)) return false;
  if (agreed->kind != item_kind::file || !of_.users.has_writer(path)) return false;
  if (!of_.users.look(path).value_or(stamp()).is_same_inode(*found.disk)) return false;
  const known_item* const placed = of_.known.find(copy);
  if (placed && (placed->hash != agreed->hash || of_.users.look(copy) != placed->disk)) return false;
  if (of_.users.move(path, of_.users, copy, placed ? move_mode::exchange : move_mode::no_replace)) return false;
  of_.known.swap_with_copy(path, placed, copy, found.as_known(of_.files.all().version_of(copy, *found.what.is)));
  of_.look_at(copy, hint::written);
  return true;
} catch (const std::system_error&) {
  return false;  // the file stays at its name
}

awaitable<void> outbox::send_large(finding found) {
  bool is_ready = false;
  try {
    is_ready = co_await prepare_large(found);
  } catch (const std::system_error& error) {
    scanner_.retry(found.what.path, found.disk->size, unreadable + reason_of(error));
  }
  if (!is_ready) {
    of_.busy.erase(found.what.path);
    co_return;
  }
  std::vector<finding> one;
  one.push_back(std::move(found));
  co_await send(std::move(one));
}

/// A folder that has replaced a file must be committed before the files in it.
bool outbox::is_ahead_of_folder(const std::string& path) const {
  for (std::string above = parent_of(path); !above.empty(); above = parent_of(above)) {
    const known_item* const known = of_.known.find(above);
    if (known && known->disk.kind != item_kind::folder) return true;
  }
  return false;
}

/// Reads the file, and brings its content to a majority. @return whether its edit is to be proposed now.
awaitable<bool> outbox::prepare_large(finding& found) {
  const std::string& path = found.what.path;
  const file_ptr file = is_ahead_of_folder(path) ? nullptr : of_.users.open(path);
  std::optional<file_digest> read;
  if (file) {
    found.disk = file->look();
    read = co_await digest_of(file, found.disk->size);
    found.is_young = found.disk->size <= largest_inside;  // the scanner has let only a large file rest
  }
  if (!read) {
    scanner_.add(path, hint::growing);
    co_return false;
  }
  item& is = found.what.is.emplace(item_of(*found.disk));
  is.hash = read->hash;
  if (!scanner_.is_edit(found)) co_return false;
  if (!scanner_.needs_content(found.what)) {
    found.what.way = content_way::known;
    co_return true;
  }
  // Receivers check the hash, so a file that is overwritten meanwhile is refused. One that only grows is not.
  const wanted_content wanted{is.hash, is.size, path, 0};
  const std::string trouble = co_await transfers_.spread(wanted, file, std::move(read->sums));
  if (trouble.empty()) co_return true;
  scanner_.retry(path, is.size, file->look().is_same_file(*found.disk) ? trouble : "it changed while it was read");
  co_return false;
}

}  // namespace lockstep::live_files
