// work_queue: runs jobs on files a few at a time. Huge files have a lane of their own, so smaller ones overtake them.
#pragma once

#include <lockstep/async/task_group.hpp>

#include <array>
#include <cstdint>
#include <deque>
#include <functional>

namespace lockstep::live_files {

/// Thread safety: none.
class work_queue {
 public:
  using job = std::function<awaitable<void>()>;

  /// @param workers  is joined before this is destroyed.
  explicit work_queue(task_group& workers) : workers_(workers) {}

  void push(std::uint64_t file_bytes, job next) {
    lane& in = lanes_[file_bytes > huge_bytes ? 1 : 0];
    in.waiting.push_back(std::move(next));
    if (in.free == 0) return;
    --in.free;
    workers_.spawn(work(in));
  }

 private:
  static constexpr std::uint64_t huge_bytes = 16 << 20;

  struct lane {
    std::size_t free;
    std::deque<job> waiting;
  };

  static awaitable<void> work(lane& in) {
    const auto executor = co_await this_coro::executor;
    for (;;) {
      co_await asio::post(executor, use_awaitable);  // no job runs inside push()
      if (in.waiting.empty()) break;
      const job next = std::move(in.waiting.front());
      in.waiting.pop_front();
      co_await next();
    }
    ++in.free;
  }

  task_group& workers_;
  std::array<lane, 2> lanes_{lane{8, {}}, lane{3, {}}};
};

}  // namespace lockstep::live_files
