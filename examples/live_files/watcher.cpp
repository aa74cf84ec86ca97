#include "live_files/watcher.hpp"

#include "kit/unique_fd.hpp"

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

watcher::watcher(const asio::any_io_executor& executor, std::string root, watch_table::listener tell,
                 std::function<void()> lost)
    : root_(std::move(root)),
      lost_(std::move(lost)),
      events_(executor),
      table_({std::bind_front(&watcher::add_watch, this),
              [this](int watch) { (void)::inotify_rm_watch(events_.native_handle(), watch); },
              std::bind_front(&watcher::kind_of, this)},
             std::move(tell)) {
  const int fd = ::inotify_init1(IN_NONBLOCK | IN_CLOEXEC);
  is_incomplete_ = fd < 0;  // fs.inotify.max_user_instances
  if (fd >= 0) events_.assign(fd);
}

int watcher::add_watch(const std::string& path) {
  constexpr std::uint32_t all = IN_CLOSE_WRITE | IN_MODIFY | IN_ATTRIB | IN_CREATE | IN_DELETE | IN_MOVED_FROM |
                                IN_MOVED_TO | IN_ONLYDIR | IN_DONT_FOLLOW | IN_EXCL_UNLINK;
  const short_path at(root_ + "/" + path);
  const int watch = ::inotify_add_watch(events_.native_handle(), at.text.c_str(), all);
  if (watch < 0 && (errno == ENOSPC || errno == ENOMEM)) is_incomplete_ = true;  // otherwise it cannot be listed either
  return watch;
}

std::optional<item_kind> watcher::kind_of(const std::string& path) const {
  struct stat found {};
  if (::lstat(short_path(root_ + "/" + path).text.c_str(), &found) != 0) return std::nullopt;
  return S_ISREG(found.st_mode) ? item_kind::file : item_kind::other;
}

awaitable<void> watcher::run() {
  alignas(inotify_event) std::array<char, 64 * 1024> events;
  while (events_.is_open()) {
    const std::size_t size = co_await events_.async_read_some(asio::buffer(events), use_awaitable);
    for (std::size_t at = 0; at < size;) {
      const auto& event = *reinterpret_cast<const inotify_event*>(events.data() + at);
      if ((event.mask & IN_Q_OVERFLOW) != 0) lost_();
      if (event.len != 0) table_.hear(event.wd, event.mask, event.name);
      at += sizeof event + event.len;
    }
  }
}

}  // namespace lockstep::live_files
