#include <iostream>
#include <lockstep/log.hpp>
#include <lockstep/run.hpp>
using namespace lockstep;

awaitable<void> remember(real::env& env) {
  const auto log = co_await append_log::open_or_throw(env, "quickstart.log");
  const position at = log->append(log->last().epoch, as_bytes("hello, log"));
  co_await log->durable(at.index);  // from here on it survives kill -9 and power loss
  cursor reader(*log, log->first_index());
  const record_batch batch = co_await reader.next(64 * 1024);
  for (const record each : batch) std::cout << each.index << ": " << as_text(each.payload) << '\n';
  co_await log->close();
}

int main() { return run(remember); }
