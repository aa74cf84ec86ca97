#include "live_files/watch_table.hpp"

#include <sys/inotify.h>

namespace lockstep::live_files {

void watch_table::add(const std::string& path) {
  const int watch = on_.add_watch(path);
  if (watch < 0) return;
  // If the events of a rename are lost or unread, the watch or the path still has an old entry.
  if (const auto old = paths_.find(watch); old != paths_.end()) watches_.erase(old->second);
  if (const auto old = watches_.find(path); old != watches_.end()) paths_.erase(old->second);
  paths_[watch] = path;
  watches_[path] = watch;
}

/// Removes the watches of a folder and all below it, since inotify watches follow a moved folder.
void watch_table::forget(const std::string& path) {
  const auto drop = [this](auto each) {
    on_.remove_watch(each->second);
    paths_.erase(each->second);
    return watches_.erase(each);
  };
  if (const auto self = watches_.find(path); self != watches_.end()) (void)drop(self);
  const std::string below = path + "/";
  for (auto each = watches_.lower_bound(below); each != watches_.end() && each->first.starts_with(below);) {
    each = drop(each);
  }
}

hint watch_table::hint_of(std::uint32_t mask, const std::string& path) const {
  if ((mask & IN_CLOSE_WRITE) != 0) return hint::written;
  if ((mask & IN_MODIFY) != 0) return hint::growing;
  if ((mask & (IN_MOVED_FROM | IN_DELETE)) != 0) return hint::gone;
  // A new file is about to be written, as a rule.
  const bool is_new = (mask & IN_CREATE) != 0 && (mask & IN_ISDIR) == 0;
  return is_new && on_.kind_of(path) == item_kind::file ? hint::growing : hint::found;
}

void watch_table::hear(int watch, std::uint32_t mask, const std::string& name) {
  const auto of = paths_.find(watch);
  if (of == paths_.end()) return;
  const std::string path = join_path(of->second, name);
  tell_(path, hint_of(mask, path));
  constexpr std::uint32_t another = IN_MOVED_FROM | IN_DELETE | IN_CREATE | IN_MOVED_TO;
  if ((mask & IN_ISDIR) == 0 || (mask & another) == 0) return;
  // Uses the current state: for an exchange, inotify reports the arrival before the departure.
  forget(path);
  if (on_.kind_of(path)) tell_(path, hint::unknown);
}

}  // namespace lockstep::live_files
