// work_queue: runs jobs on files a few at a time. Each class of sizes has a lane, so smaller files overtake.
#pragma once

#include <lockstep/async/task_group.hpp>

#include <algorithm>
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

  /// @param small_at_once  how many files of a few blocks may be under way.
  void push(std::uint64_t file_bytes, job next, std::size_t small_at_once = 8) {
    small_.width = small_at_once;
    lane& in = file_bytes <= small_bytes ? small_ : (file_bytes <= huge_bytes ? large_ : huge_);
    in.waiting.push_back(std::move(next));
    if (in.workers >= in.width) return;
    ++in.workers;
    workers_.spawn(work(in));
  }

 private:
  static constexpr std::uint64_t small_bytes = 2 << 20;
  static constexpr std::uint64_t huge_bytes = 16 << 20;

  struct lane {
    std::size_t width;
    std::size_t workers = 0;
    std::deque<job> waiting{};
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
    --in.workers;
  }

  task_group& workers_;
  lane small_{8};
  lane large_{8};
  lane huge_{3};
};

using numbered_job = std::function<awaitable<void>(std::size_t)>;

/// Runs `each` for the numbers below `count`, `width` of them at a time. An exception cancels the others.
inline awaitable<void> run_overlapped(std::size_t count, std::size_t width, const numbered_job& each) {
  std::size_t next = 0;
  const auto work = [&]() -> awaitable<void> {
    while (next < count) co_await each(next++);
  };
  const auto executor = co_await this_coro::executor;
  task_group workers(executor);
  for (std::size_t i = 0; i < std::min(count, width); ++i) workers.spawn(work());
  co_await workers.join_passing_cancellation();
}

}  // namespace lockstep::live_files
