// memory_watcher: takes the place of inotify below the watch_table. A busy node reads its events late.
#pragma once

#include "live_files/watch_table.hpp"
#include "live_files/workspace.hpp"

#include <map>
#include <vector>

namespace lockstep::live_files {

class memory_watcher {
 public:
  /// @param of, longest_delay  outlive it.
  memory_watcher(workspace& of, const duration& longest_delay)
      : of_(of),
        longest_delay_(longest_delay),
        raised_(of.on),
        table_({std::bind_front(&memory_watcher::add_watch, this),
                [this](int watch) { std::erase_if(watches_, [watch](auto& each) { return each.second == watch; }); },
                [this](const std::string& path) {
                  const std::optional<stamp> is = of_.users.look(path);
                  return is ? std::optional(is->kind) : std::nullopt;
                }},
               of.look_at) {
    of_.watch = std::bind_front(&watch_table::add, &table_);
  }
  memory_watcher(const memory_watcher&) = delete;

  /// Takes an event of memory_disk.
  void raise(std::uint64_t above, const std::string& path, std::uint32_t mask) {
    const auto watch = watches_.find(above);
    if (watch == watches_.end()) return;
    unread_.push_back({watch->second, mask, path.substr(path.rfind('/') + 1)});
    raised_.ring();
  }
  [[nodiscard]] bool has_unread() const noexcept { return !unread_.empty(); }

  /// Runs until it is cancelled.
  awaitable<void> run() {
    for (;;) {
      while (unread_.empty()) co_await raised_.wait(time_point::max());
      const duration delay(longest_delay_.count() >> (of_.on.in.random() % 16));
      co_await sleep_for(of_.on.in, delay);
      for (const event& each : std::exchange(unread_, {})) table_.hear(each.watch, each.mask, each.name);
    }
  }

 private:
  struct event {
    int watch;
    std::uint32_t mask;
    std::string name;
  };

  int add_watch(const std::string& path) {
    const std::optional<stamp> is = of_.users.look(path);
    return is && is->kind == item_kind::folder ? watches_.try_emplace(is->inode, ++last_watch_).first->second : -1;
  }

  workspace& of_;
  const duration& longest_delay_;
  bell raised_;
  watch_table table_;
  std::map<std::uint64_t, int> watches_;  // by the folder's inode
  int last_watch_ = 0;
  std::vector<event> unread_;
};

}  // namespace lockstep::live_files
