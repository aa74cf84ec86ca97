#include "live_files/outbox.hpp"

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
  made.edits = parents_of(all);
  const std::size_t first = made.edits.size();
  for (finding& each : all) made.edits.push_back(std::move(each.what));
  const std::vector<verdict> verdicts = co_await of_.commit(made);
  for (std::size_t i = 0; i < all.size(); ++i) {
    all[i].what = std::move(made.edits[first + i]);
    settle(all[i], verdicts.at(first + i));
  }
}

/// Another node may have removed the folders above an edit, and the tree would make them again with the default mode.
/// These edits name the real modes, and change nothing while the folders exist.
std::vector<edit> outbox::parents_of(const std::vector<finding>& all) const {
  std::set<std::string> paths;
  for (const finding& each : all) {
    if (!each.disk) continue;
    std::string path = parent_of(each.what.path);
    while (!path.empty() && paths.insert(path).second) path = parent_of(path);
  }
  std::vector<edit> parents;
  std::size_t bytes = 0;
  for (const std::string& path : paths) {
    const known_item* const known = of_.known.find(path);
    if (!known || known->disk.kind != item_kind::folder || known->disk.mode == default_folder_mode) continue;
    if (of_.busy.contains(path)) continue;  // it has an edit of its own
    bytes += path.size();
    if (bytes > most_record_bytes) break;
    edit& made = parents.emplace_back();
    made.path = path;
    made.is = item_of(known->disk);
  }
  return parents;
}

void outbox::settle(const finding& found, const verdict& is) {
  const std::string& path = found.what.path;
  of_.busy.erase(path);
  if (is.is == verdict::what::needs_content) return scanner_.resend(path);
  // This node's edit of that name is still in flight, and may replace the copy.
  if (is.is == verdict::what::kept_elsewhere && of_.busy.contains(is.path))
    return scanner_.retry(path, found.disk->size, "its conflict copy is being changed");
  if (found.disk) {
    const bool is_taken = is.is == verdict::what::taken;
    of_.known.set(path, {*found.disk, found.what.is->hash, is_taken ? version_at(path, found, is.version) : 0});
    if (is.is == verdict::what::kept_elsewhere) move_to_copy(found, is.path);
  } else {
    of_.forget(path);
  }
  of_.put_in_place(path);
}

/// Of two equal contents, the first in the log decides mode and time. @return 0 if the file does not have those.
index_t outbox::version_at(const std::string& path, const finding& found, index_t version) const {
  const item* const agreed = of_.files.all().find(path);
  return agreed && agreed->version == version && !agreed->looks_like(*found.what.is) ? 0 : version;
}

/// An open file that has lost a conflict is renamed to its copy. Otherwise each later write would be a new conflict.
void outbox::move_to_copy(const finding& found, const std::string& copy) try {
  const std::string& path = found.what.path;
  const item* const agreed = of_.files.all().find(copy);
  if (!agreed || !agreed->has_content_of(*found.what.is) || of_.busy.contains(copy)) return;
  if (agreed->kind != item_kind::file || !of_.users.has_writer(path)) return;
  if (of_.users.look(path).value_or(stamp()).inode != found.disk->inode) return;
  if (const known_item* const placed = of_.known.find(copy)) {
    const side_path side = of_.contents.temporary();
    if (move_out_of(of_.users, copy, side, *placed) != placement::done) return;
    of_.contents.keep(placed->hash, side.path, store::use::kept);
    of_.known.erase(copy);
    of_.put_in_place(copy);
  }
  if (of_.users.move(path, of_.users, copy, move_mode::no_replace)) return;
  of_.known.erase(path);
  of_.known.set(copy, {*found.disk, agreed->hash, version_at(copy, found, agreed->version)});
  of_.look_at(copy, hint::written);
} catch (const std::system_error&) {
  // The file stays at its name.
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

/// Reads the file, and brings its content to a majority. @return whether its edit is to be proposed now.
awaitable<bool> outbox::prepare_large(finding& found) {
  const std::string& path = found.what.path;
  const file_ptr file = of_.users.open(path);
  std::optional<file_digest> read;
  if (file) {
    found.disk = file->look();
    read = co_await digest_of(file, found.disk->size);
    // The scanner has not let a small file rest. Without its ctime, the next comparison reads it.
    if (found.disk->size <= largest_inside) found.disk->changed_ns = 0;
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
