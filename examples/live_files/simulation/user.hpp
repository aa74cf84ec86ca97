// user: edits a simulated folder at random, and notes in a ledger what must not be lost.
#pragma once

#include "live_files/content_hash.hpp"
#include "live_files/simulation/ledger.hpp"
#include "live_files/simulation/memory_disk.hpp"

#include <lockstep/sim/random.hpp>

#include <algorithm>
#include <array>
#include <functional>
#include <map>
#include <set>

namespace lockstep::live_files {

class user {
 public:
  user(memory_disk& on, ledger& notes, sim::random_stream random)
      : disk_(on), folder_(on.users()), ledger_(notes), random_(random) {}

  std::set<std::pair<content_hash, std::string>> given_up_here;  ///< with their paths

  /// Whether users work at this path. They leave the workers' folders alone.
  static bool works_at(const std::string& path) { return std::ranges::count(names, top_of(path)) != 0; }

  /// @return what it did. Many operations fail, and change nothing.
  std::string do_something() try {
    const std::string path = some_path();
    switch (random_.below(21)) {
      case 0: return remove(path);
      case 1:
      case 2: return rename(path, some_path());
      case 3: folder_.make_link(path, "elsewhere"); break;
      case 4: change_attributes(path); break;
      case 5: folder_.make_folder(path); break;
      case 6: folder_.make_folder(path); return save(join_path(path, "a"));
      case 7: return keep_open(path);
      case 8:
      case 9:
      case 10: return append();
      case 11: return move_out();
      case 12:
      case 13: return put_back();
      case 14: return recreate(some_file());
      case 15: return retag(some_file(), path);
      default: return save(path);
    }
    note_edit(path);
    return "makes, chmods or touches " + path;
  } catch (const std::system_error&) {
    return "";
  }

  /// Saves in place or by replacing the file. Large texts share their first block.
  std::string save(const std::string& path) try {
    const std::string name = "text " + std::to_string(1000 + ledger_.saved.size());
    const std::size_t padding = random_.chance(0.08) ? block_bytes : random_.chance(0.04) ? smallest_appended : 0;
    const std::string text = std::string(padding, 'x') + name;
    if (folder_.open(path)) {
      give_up(path);
      if (random_.chance(0.3)) (void)erase(path);
    }
    const file_ptr file = folder_.create(path);
    file->resize(0);
    file->write(0, as_bytes(text));
    note_edit(path);
    return "saves " + note_text(*file, name, path);
  } catch (const std::system_error&) {
    return "";
  }

  std::string remove(const std::string& path) {
    for (const std::string& name : folder_.list(path)) remove(join_path(path, name));
    give_up(path);
    if (!erase(path)) note_edit(path);
    return "removes " + path;
  }

  /// Moves a file out of the folder, unless one is outside already.
  std::string move_out() {
    const std::string path = some_file();
    if (path.empty() || moved_out_) return "";
    close();
    moved_out_.emplace(path, hash_at_once(*folder_.open(path)));
    ledger_.outside.insert(moved_out_->second);
    ledger_.moved.insert(moved_out_->second);
    (void)folder_.move(path, disk_.outside(), "file", move_mode::replace);
    note_edit(path);
    return "moves out " + path;
  }

  std::string put_back() {
    if (!moved_out_) return "";
    const auto [path, hash] = *std::exchange(moved_out_, std::nullopt);
    const file_ptr file = disk_.outside().open("file");
    if (!file || hash_at_once(*file) != hash) return "";  // after a power loss
    if (disk_.outside().move("file", folder_, path, move_mode::no_replace)) return "";
    ledger_.outside.erase(ledger_.outside.find(hash));
    returned_.insert(hash);
    note_edit(path);
    return "puts back " + path;
  }

  /// The text is lost if the node has taken the open file out of the folder.
  std::string append() {
    if (!open_) return "";
    const std::string name = "text " + std::to_string(1000 + ledger_.saved.size());
    const std::string path = memory_disk::path_of(*open_);
    ledger_.given_up.insert(hash_at_once(*open_));
    if (!path.empty()) give_up(path);
    open_->write(open_->look().size, as_bytes(name));
    if (!path.empty()) note_edit(path);
    return "appends " + note_text(*open_, name, path);
  }
  void close() { open_ = nullptr; }
  /// The node cannot know which of the work so far is in the folder.
  void doubt_work() { ledger_.in_doubt.merge(std::exchange(handled_, {})); }

  void take_backup() {
    backup_.clear();
    for (const auto& [path, is] : items_in(folder_)) {
      if (!works_at(path)) continue;
      backup_[path] = {is, is.kind == item_kind::file ? read_start(*folder_.open(path), is.size) : ""};
    }
  }

  /// Only while the node is off. @param is_new_folder  false: the backup is unpacked over what is there.
  std::string restore_backup(bool is_new_folder) {
    close();
    if (is_new_folder) {
      for (const auto& [path, is] : items_in(folder_)) {
        discarded_.emplace(path, is.hash);
        // The group may know only that a returned file was removed.
        (returned_.contains(is.hash) ? ledger_.given_up : ledger_.discarded).insert(is.hash);
      }
      disk_.replace_folder();
    }
    for (const auto& [path, each] : backup_) {
      const auto& [is, content] = each;
      // As with cp -a, an item of another kind stays.
      const std::optional<stamp> old = folder_.look(path);
      if (old && (old->kind != is.kind || is.kind == item_kind::folder)) continue;
      if (folder_.look(parent_of(path)).value_or(stamp()).kind != item_kind::folder) continue;
      give_up(path);
      ledger_.moved.insert(is.hash);
      if (!is_new_folder) note_edit(path);
      (void)folder_.erase(path);
      if (is.kind == item_kind::folder) folder_.make_folder(path);
      if (is.kind == item_kind::link) folder_.make_link(path, is.target);
      if (is.kind == item_kind::file) folder_.create(path)->write(0, as_bytes(content));
      folder_.set_attributes(path, is);
    }
    disk_.sync_now();
    return "unpacks " + std::to_string(backup_.size()) + (is_new_folder ? " items into a new folder" : " items");
  }

 private:
  static constexpr std::array<std::string_view, 4> names{"a", "ab", "c.txt", "d"};

  /// A user who edits a path gives up what this node had there before a backup.
  void note_edit(const std::string& path) {
    for (const auto& [was_at, hash] : discarded_) {
      if (is_within(was_at, path)) ledger_.given_up.insert(hash);
    }
  }
  const std::string& note_text(const open_file& file, const std::string& name, const std::string& path) {
    const content_hash hash = hash_at_once(file);
    if (const auto before = last_given_up_.find(path); before != last_given_up_.end())
      ledger_.successor_of[hash] = before->second;
    handled_.insert(hash);
    return ledger_.saved[hash] = name + " at " + path;
  }
  std::string keep_open(const std::string& path) {
    close();
    open_ = disk_.open_for_writing(path);
    return open_ ? "opens " + path : "";
  }
  /// Replaces a file by a copy with the same time, as gzip and gunzip do.
  std::string recreate(const std::string& path) {
    const file_ptr old = folder_.open(path);
    if (!old) return "";
    (void)erase(path);
    const std::string content = read_start(*old, old->look().size);
    folder_.create(path)->write(0, as_bytes(content));
    folder_.set_attributes(path, item_of(old->look()));
    ledger_.moved.insert(hash_at_once(*old));
    note_edit(path);
    return "recreates " + path;
  }
  /// Changes a file but not its size and time, and renames it, as a tag editor does.
  std::string retag(const std::string& path, const std::string& to) {
    const std::string name = "text " + std::to_string(1000 + ledger_.saved.size());
    const file_ptr file = folder_.open(path);
    if (!file) return "";
    const stamp was = file->look();
    constexpr std::int64_t reaction_ns = 20'000'000;
    if (was.size < name.size() || disk_.now_ns() < was.changed_ns + reaction_ns) return "";
    give_up(path);
    folder_.create(path)->write(was.size - name.size(), as_bytes(name));
    folder_.set_attributes(path, item_of(was));
    note_edit(path);
    const std::string& text = note_text(*file, name, path);
    return "tags " + text + "; " + rename(path, to);
  }
  std::error_code erase(const std::string& path) {
    if (open_ && memory_disk::path_of(*open_) == path) open_ = nullptr;
    return folder_.erase(path);
  }

  std::string some_path() {
    std::string path;
    while (path.empty() || random_.chance(0.35)) path = join_path(path, std::string(names[random_.below(4)]));
    return path;
  }
  /// Descends at random. @return empty if that does not end at a file.
  std::string some_file() {
    std::string path;
    std::vector<std::string> found = folder_.list(path);
    std::erase_if(found, std::not_fn(&user::works_at));
    for (; !found.empty(); found = folder_.list(path)) path = join_path(path, found[random_.below(found.size())]);
    return folder_.open(path) ? path : "";
  }
  void give_up(const std::string& path) {
    for (const auto& [below, each] : items_in(folder_, path)) {
      ledger_.given_up.insert(each.hash);
      ledger_.given_up_at.emplace(each.hash, below);
      last_given_up_[below] = each.hash;
      handled_.insert(each.hash);
      given_up_here.emplace(each.hash, below);
    }
  }
  std::string rename(const std::string& from, const std::string& to) {
    if (folder_.move(from, folder_, to, move_mode::no_replace)) return "";
    for (const auto& [below, each] : items_in(folder_, to)) ledger_.moved.insert(each.hash);
    note_edit(to);
    return "renames " + from + " to " + to;
  }
  void change_attributes(const std::string& path) {
    item as = item_of(folder_.look(path).value_or(stamp()));
    if (random_.chance(0.7)) as.mode ^= 0040;
    if (random_.chance(0.5)) as.modified_ns = disk_.now_ns();
    folder_.set_attributes(path, as);
    if (const file_ptr file = folder_.open(path)) handled_.insert(hash_at_once(*file));
  }

  memory_disk& disk_;
  folder& folder_;
  ledger& ledger_;
  sim::random_stream random_;
  std::map<std::string, content_hash> last_given_up_;
  std::set<content_hash> handled_;  // saved, changed or given up
  file_ptr open_;
  std::optional<std::pair<std::string, content_hash>> moved_out_;
  std::set<content_hash> returned_;
  std::multimap<std::string, content_hash> discarded_;
  std::map<std::string, std::pair<item, std::string>> backup_;  // with the contents
};

}  // namespace lockstep::live_files
