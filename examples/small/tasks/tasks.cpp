// Two tasks share a log. However they end, the program joins them and then closes the log.
#include <lockstep/async/first_failure.hpp>
#include <lockstep/async/task_group.hpp>
#include <lockstep/env/sleep.hpp>
#include <lockstep/log.hpp>
#include <lockstep/run.hpp>

#include <iostream>
using namespace lockstep;
using namespace std::chrono_literals;

awaitable<void> write_ticks(real::env& env, append_log& log) {
  for (;;) {
    const position appended = log.append(log.last().epoch, as_bytes("tick"));
    co_await log.durable(appended.index);
    co_await sleep_for(env, 200ms);
  }
}

awaitable<void> print_ticks(append_log& log, bool fails) {
  cursor reader(log, log.first_index());
  for (;;) {
    const record_batch batch = co_await reader.next(4096);  // waits for new records
    for (const record each : batch) {
      if (fails && each.index == 3) throw std::runtime_error("the printer has failed");
      std::cout << as_text(each.payload) << ' ' << each.index << '\n' << std::flush;
    }
  }
}

awaitable<void> work(real::env& env, const program_arguments& given) {
  const auto log = co_await append_log::open_or_throw(env, "ticks");
  co_await this_coro::throw_if_cancelled(false);  // 1. reach the end, also when cancelled

  task_group tasks(env.get_executor());  // 2. start the tasks
  tasks.spawn(write_ticks(env, *log));
  tasks.spawn(print_ticks(*log, !given.empty() && given[0] == "fail"));

  first_failure failure;
  co_await failure.of(tasks.join_passing_cancellation());  // 3. wait until both have ended
  co_await failure.of(log->close());                       // 4. close what they have used
  std::cout << "the log is closed\n" << std::flush;
  failure.rethrow();
}

int main(int argc, char** argv) { return run(argc, argv, work); }
