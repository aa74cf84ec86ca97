// A crash-safe queue between two programs. Run `job_queue add TEXT` and `job_queue work` in one folder.
#include <lockstep.hpp>

#include <algorithm>
#include <iostream>
using namespace lockstep;

awaitable<void> add(real::env& env, std::string job) {
  const auto jobs = co_await append_log::open_or_throw(env, "jobs");
  const position at = jobs->append(jobs->last().epoch, as_bytes(job));
  co_await jobs->durable(at.index);
  std::cout << "job " << at.index << '\n';
  co_await jobs->close();
}

// The result of job N is record N of a second log. Work resumes at that log's end, so no result is stored twice.
awaitable<void> work(real::env& env) {
  const auto results = co_await append_log::open_or_throw(env, "results");
  file_cursor jobs(env, "jobs", results->last().index + 1);  // another program writes them
  for (;;) {
    const record_batch batch = co_await jobs.next(64 * 1024);
    for (const record job : batch) {
      std::string result(as_text(job.payload));
      std::reverse(result.begin(), result.end());
      const position at = results->append(results->last().epoch, as_bytes(result));
      co_await results->durable(at.index);
      std::cout << at.index << ": " << result << std::endl;
    }
  }
}

int main(int argc, char** argv) {
  if (argc == 3) return run([&](real::env& env) { return add(env, argv[2]); });
  return run(work);
}
