// watcher: reports the paths of a folder for which inotify has events. These are only hints to examine the paths.
#pragma once

#include "live_files/watch_table.hpp"

#include <lockstep/async/asio_compat.hpp>

#include <asio/posix/stream_descriptor.hpp>

#include <functional>
#include <optional>
#include <string>

namespace lockstep::live_files {

/// Thread safety: none.
class watcher {
 public:
  static constexpr const char* too_few_watches =
      "too few watches for all folders: looking at them every 2 s; more: sysctl fs.inotify.max_user_watches=1048576 "
      "fs.inotify.max_user_instances=1024";

  /// @param tell  called with each path. @param lost  called when the system has dropped some.
  watcher(const asio::any_io_executor& executor, std::string root, watch_table::listener tell,
          std::function<void()> lost);
  watcher(const watcher&) = delete;

  /// Starts to watch one folder. "" is the root.
  void add(const std::string& path) { table_.add(path); }
  /// Runs until it is cancelled.
  awaitable<void> run();

  /// Whether the system has refused a watch (fs.inotify.max_user_watches).
  [[nodiscard]] bool is_incomplete() const noexcept { return is_incomplete_; }

 private:
  int add_watch(const std::string& path);
  [[nodiscard]] std::optional<item_kind> kind_of(const std::string& path) const;

  const std::string root_;
  const std::function<void()> lost_;
  asio::posix::stream_descriptor events_;
  watch_table table_;
  bool is_incomplete_ = false;
};

}  // namespace lockstep::live_files
