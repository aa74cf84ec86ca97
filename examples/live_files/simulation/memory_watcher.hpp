// memory_watcher: takes the place of the watcher, with the gaps of inotify. A folder raises no event until the scanner
// asks for a watch, or after it has moved, and a busy node reads its events late.
#pragma once

#include "live_files/simulation/memory_disk.hpp"
#include "live_files/workspace.hpp"

#include <map>
#include <vector>

namespace lockstep::live_files {

class memory_watcher {
 public:
  /// @param of, disk  outlive it.
  memory_watcher(workspace& of, memory_disk& disk) : of_(of), disk_(disk), raised_(of.on) {
    of_.watch = std::bind_front(&memory_watcher::add, this);
    disk_.on_folder = [this](const std::string& path) { raise(path, hint::unknown); };
  }
  memory_watcher(const memory_watcher&) = delete;
  ~memory_watcher() { disk_.on_folder = nullptr; }

  /// @param what  hint::unknown: a folder has come or gone there.
  void raise(const std::string& path, hint what) {
    const std::optional<stamp> above = of_.users.look(parent_of(path));
    if (path.empty() || !above || !paths_.contains(above->inode)) return;
    unread_.push_back({above->inode, path.substr(path.rfind('/') + 1), what});
    raised_.ring();
  }
  [[nodiscard]] bool has_unread() const noexcept { return !unread_.empty(); }

  /// Runs until it is cancelled.
  awaitable<void> run() {
    constexpr std::uint64_t longest_delay_ns = 500'000'000;
    for (;;) {
      while (unread_.empty()) co_await raised_.wait(time_point::max());
      const duration delay(longest_delay_ns >> (of_.on.in.random() % 16));
      co_await sleep_for(of_.on.in, delay);
      for (const event& each : std::exchange(unread_, {})) hear(each);
    }
  }

 private:
  struct event {
    std::uint64_t folder;  // its inode
    std::string name;
    hint what;
  };

  void add(const std::string& path) {
    std::erase_if(paths_, [&](const auto& each) { return each.second == path; });
    paths_[of_.users.look(path).value().inode] = path;
  }

  void hear(const event& one) {
    const auto above = paths_.find(one.folder);
    if (above == paths_.end()) return;
    const std::string path = join_path(above->second, one.name);
    if (one.what != hint::unknown) return of_.look_at(path, one.what);
    std::erase_if(paths_, [&](const auto& each) { return is_within(each.second, path); });
    of_.look_at(path, of_.users.look(path) ? hint::unknown : hint::gone);
  }

  workspace& of_;
  memory_disk& disk_;
  bell raised_;
  std::map<std::uint64_t, std::string> paths_;  // of the watched folders, by inode
  std::vector<event> unread_;
};

}  // namespace lockstep::live_files
