// user: edits a simulated folder at random, and notes in a ledger what must not be lost.
#pragma once

#include "live_files/content_hash.hpp"
#include "live_files/hint.hpp"
#include "live_files/reading.hpp"

#include <lockstep/sim/random.hpp>

#include <functional>
#include <map>
#include <set>

namespace lockstep::live_files {

/// Everything at and below `path`, with hashes.
inline tree::items items_in(const folder& of, const std::string& path = "") {
  tree::items all;
  if (const std::optional<stamp> is = of.look(path); is && !path.empty()) {
    item& one = all[path] = item_of(*is);
    if (is->kind == item_kind::file) one.hash = hash_at_once(*of.open(path));
    if (is->kind == item_kind::link) one.target = of.target_of(path);
  }
  for (const std::string& name : of.list(path)) all.merge(items_in(of, join_path(path, name)));
  return all;
}

/// The contents of `all` that are not in `now`.
inline std::set<content_hash> missing_from(const folder& now, const tree::items& all) {
  std::set<content_hash> missing;
  for (const auto& [path, each] : all) missing.insert(each.hash);
  for (const auto& [path, each] : items_in(now)) missing.erase(each.hash);
  return missing;
}

struct ledger {
  std::map<content_hash, std::string> saved;  ///< each text, and where it was saved
  std::set<content_hash> given_up;            ///< overwritten or deleted by a user
  std::set<content_hash> cut_off;             ///< taken from a folder by a power loss
  std::set<content_hash> not_stored;          ///< taken from a store by a power loss, or kept out by a full disk
};

class user {
 public:
  /// @param tell  takes the place of inotify.
  user(folder& in, ledger& notes, sim::random_stream random, std::function<void(const std::string&, hint)> tell)
      : folder_(in), ledger_(notes), random_(random), tell_(std::move(tell)) {}

  /// @return what it did. Many operations fail, and change nothing.
  std::string do_something() try {
    const std::string path = some_path();
    switch (random_.below(12)) {
      case 0: remove(path); return "removes " + path;
      case 1:
      case 2: return rename(path, some_path());
      case 3: folder_.make_link(path, "elsewhere"); break;
      case 4: chmod(path); break;
      case 5:
      case 6: folder_.make_folder(path); break;
      default: return save(path);
    }
    tell_(path, hint::unknown);
    return "makes or chmods " + path;
  } catch (const std::system_error&) {
    return "";
  }

  /// Saves in place or by replacing the file. Large texts share their first block.
  std::string save(const std::string& path) try {
    const std::string name = "text " + std::to_string(1000 + ledger_.saved.size());
    const std::string text = std::string(random_.chance(0.08) ? block_bytes : 0, 'x') + name;
    if (folder_.open(path)) {
      give_up(path);
      if (random_.chance(0.3)) (void)folder_.erase(path);
    }
    const file_ptr file = folder_.create(path);
    file->resize(0);
    file->write(0, as_bytes(text));
    tell_(path, hint::written);
    return "saves " + (ledger_.saved[hash_of(as_bytes(text))] = name + " at " + path);
  } catch (const std::system_error&) {
    return "";
  }

 private:
  std::string some_path() {
    constexpr const char* names[] = {"a", "ab", "c.txt", "d"};
    std::string path = names[random_.below(4)];
    while (random_.chance(0.35)) path = join_path(path, names[random_.below(4)]);
    return path;
  }
  void give_up(const std::string& path) {
    for (const auto& [below, each] : items_in(folder_, path)) ledger_.given_up.insert(each.hash);
  }
  void remove(const std::string& path) {
    for (const std::string& name : folder_.list(path)) remove(join_path(path, name));
    give_up(path);
    if (!folder_.erase(path)) tell_(path, hint::gone);
  }
  std::string rename(const std::string& from, const std::string& to) {
    if (folder_.move(from, folder_, to, move_mode::no_replace)) return "";
    tell_(from, hint::gone);
    tell_(to, hint::unknown);
    return "renames " + from + " to " + to;
  }
  void chmod(const std::string& path) {
    item as = item_of(folder_.look(path).value_or(stamp()));
    as.mode ^= 0040;
    folder_.set_attributes(path, as);
  }

  folder& folder_;
  ledger& ledger_;
  sim::random_stream random_;
  const std::function<void(const std::string&, hint)> tell_;
};

}  // namespace lockstep::live_files
