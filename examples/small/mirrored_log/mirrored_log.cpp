// A log and its copy in another process. Run `mirrored_log original` and `mirrored_log copy`; either may crash.
#include <lockstep.hpp>

#include <iostream>
using namespace lockstep;
using namespace std::chrono_literals;

const address original_log("unix:original.socket");

awaitable<void> write_lines(real::env& env, append_log& log) {
  for (;;) {
    const std::string line = "line " + std::to_string(log.last().index + 1);
    log.append(log.last().epoch, as_bytes(line));
    co_await sleep_for(env, 10ms);
  }
}

awaitable<void> original(real::env& env) {
  const auto log = co_await append_log::open_or_throw(env, "original");
  catchup_source source(env, *log);
  task_group running(env.get_executor());
  running.spawn(serve(env, original_log, served_as("log", source)));
  running.spawn(write_lines(env, *log));
  co_await running.join_passing_cancellation();
}

// The copy's only state is its log. Printing resumes at the log's end.
awaitable<void> print(append_log& log) {
  for (cursor reader(log, log.last().index + 1);;) {
    const record_batch batch = co_await reader.next(64 * 1024);
    for (const record each : batch) std::cout << as_text(each.payload) << std::endl;
  }
}

awaitable<void> copy(real::env& env) {
  const auto log = co_await append_log::open_or_throw(env, "copy");
  catchup::mirror_options options;
  options.on_event = [](const member_event& event) { std::cerr << event.text << std::endl; };
  task_group running(env.get_executor());
  running.spawn(catchup::mirror(env, *log, original_log, options));  // reconnects by itself
  running.spawn(print(*log));
  co_await running.join_passing_cancellation();
}

int main(int argc, char** argv) {
  return run(argc, argv,
             [](real::env& env, const auto& given) { return given.is("copy") ? copy(env) : original(env); });
}
