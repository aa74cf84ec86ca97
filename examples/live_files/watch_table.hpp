// watch_table: knows which folder each inotify watch is on, and turns their events into hints. It makes no system call.
#pragma once

#include "live_files/hint.hpp"
#include "live_files/tree.hpp"

#include <functional>
#include <map>
#include <optional>
#include <string>

namespace lockstep::live_files {

/// Thread safety: none.
class watch_table {
 public:
  using listener = std::function<void(const std::string& path, hint what)>;

  /// What it needs of the kernel.
  struct system {
    std::function<int(const std::string& path)> add_watch;  ///< returns a negative number if it fails
    std::function<void(int watch)> remove_watch;
    std::function<std::optional<item_kind>(const std::string& path)> kind_of;
  };

  /// @param tell  called with each path.
  watch_table(system on, listener tell) : on_(std::move(on)), tell_(std::move(tell)) {}

  /// Starts to watch one folder. "" is the root.
  void add(const std::string& path);
  /// @param mask  inotify's. @param name  of an item in the watched folder.
  void hear(int watch, std::uint32_t mask, const std::string& name);

 private:
  [[nodiscard]] hint hint_of(std::uint32_t mask, const std::string& path) const;
  void forget(const std::string& path);

  const system on_;
  const listener tell_;
  std::map<int, std::string> paths_;  // by watch
  std::map<std::string, int> watches_;
};

}  // namespace lockstep::live_files
