#include "live_files/watcher.hpp"

#include "kit/unique_fd.hpp"
#include "live_files/tree.hpp"

#include <array>
#include <cerrno>
#include <climits>
#include <cstring>

#include <fcntl.h>
#include <sys/inotify.h>
#include <sys/stat.h>

namespace lockstep::live_files {
namespace {

/// A path that system calls accept, however long the original is. It is valid while this lives.
struct short_path {
  explicit short_path(std::string original) : text(std::move(original)) {
    while (text.size() >= PATH_MAX) {
      const std::size_t slash = text.rfind('/', PATH_MAX - 1);
      above = examples::unique_fd(::open(text.substr(0, slash).c_str(), O_PATH | O_DIRECTORY | O_CLOEXEC));
      if (above.get() < 0) return;
      text.replace(0, slash, "/proc/self/fd/" + std::to_string(above.get()));
    }
  }

  std::string text;
  examples::unique_fd above;
};

}  // namespace

watcher::watcher(const asio::any_io_executor& executor, std::string root, listener tell, std::function<void()> lost)
    : root_(std::move(root)), tell_(std::move(tell)), lost_(std::move(lost)), events_(executor) {
  const int fd = ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
  is_incomplete_ = fd < 0;  // fs.inotify.max_user_instances
  if (fd >= 0) events_.assign(fd);
}

void watcher::add(const std::string& path) {
  constexpr std::uint32_t all = IN_CLOSE_WRITE | IN_MODIFY | IN_ATTRIB | IN_CREATE | IN_DELETE | IN_MOVED_FROM |
                                IN_MOVED_TO | IN_ONLYDIR | IN_DONT_FOLLOW | IN_EXCL_UNLINK;
  const short_path at(root_ + "/" + path);
  const int watch = ::inotify_add_watch(events_.native_handle(), at.text.c_str(), all);
  if (watch < 0) {
    is_incomplete_ = is_incomplete_ || errno == ENOSPC || errno == ENOMEM;  // otherwise it cannot be listed either
    return;
  }
  // If the events of a rename are lost or unread, the watch or the path still has an old entry.
  if (const auto old = paths_.find(watch); old != paths_.end()) watches_.erase(old->second);
  if (const auto old = watches_.find(path); old != watches_.end()) paths_.erase(old->second);
  paths_[watch] = path;
  watches_[path] = watch;
}

/// Removes the watches of a folder and all below it, since inotify watches follow a moved folder.
void watcher::forget(const std::string& path) {
  const auto drop = [this](auto each) {
    (void)::inotify_rm_watch(events_.native_handle(), each->second);
    paths_.erase(each->second);
    return watches_.erase(each);
  };
  if (const auto self = watches_.find(path); self != watches_.end()) (void)drop(self);
  const std::string below = path + "/";
  for (auto each = watches_.lower_bound(below); each != watches_.end() && each->first.starts_with(below);) {
    each = drop(each);
  }
}

std::optional<mode_t> watcher::mode_of(const std::string& path) const {
  struct stat found {};
  return ::lstat(short_path(root_ + "/" + path).text.c_str(), &found) == 0 ? std::optional(found.st_mode)
                                                                           : std::nullopt;
}

hint watcher::hint_of(const inotify_event& event, const std::string& path) const {
  if ((event.mask & IN_CLOSE_WRITE) != 0) return hint::written;
  if ((event.mask & IN_MODIFY) != 0) return hint::growing;
  if ((event.mask & (IN_MOVED_FROM | IN_DELETE)) != 0) return hint::gone;
  // A new file is about to be written, as a rule.
  const bool is_new = (event.mask & IN_CREATE) != 0 && (event.mask & IN_ISDIR) == 0;
  return is_new && S_ISREG(mode_of(path).value_or(0)) ? hint::growing : hint::found;
}

void watcher::hear(const inotify_event& event) {
  if ((event.mask & IN_Q_OVERFLOW) != 0) return lost_();
  const auto of = paths_.find(event.wd);
  if (of == paths_.end() || event.len == 0) return;
  const std::string path = join_path(of->second, event.name);
  tell_(path, hint_of(event, path));
  constexpr std::uint32_t another = IN_MOVED_FROM | IN_DELETE | IN_CREATE | IN_MOVED_TO;
  if ((event.mask & IN_ISDIR) == 0 || (event.mask & another) == 0) return;
  // Uses the current state: for an exchange, inotify reports the arrival before the departure.
  forget(path);
  if (mode_of(path)) tell_(path, hint::unknown);
}

awaitable<void> watcher::run() {
  alignas(inotify_event) std::array<char, 64 * 1024> events;
  while (events_.is_open()) {
    const std::size_t size = co_await events_.async_read_some(asio::buffer(events), use_awaitable);
    for (std::size_t at = 0; at < size;) {
      const auto& event = *reinterpret_cast<const inotify_event*>(events.data() + at);
      hear(event);
      at += sizeof event + event.len;
    }
  }
}

}  // namespace lockstep::live_files
