// lockstep_bench_pauses [ENTRIES [BYTES [SECONDS]]]: the longest answer of a service whose state is a plain std::map,
// while its members compare their states. The defaults are 300000, 16 and 22.
//
// Three processes keep their data in TMPDIR. One client sends 2,000 writes a second, and times each from its schedule.
#include <lockstep/raft/service.hpp>
#include <lockstep/run.hpp>

#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <cstdio>
#include <filesystem>

namespace {

using namespace lockstep;
using namespace std::chrono_literals;

struct put {
  std::string key;
  std::string value;
};
struct store {
  std::map<std::string, std::string> all;
  void apply(const put& it, const raft::context&) { all[it.key] = it.value; }
};
using storing = raft::service<store, put>;

struct load {
  std::uint64_t entries = 0;
  std::string value;
  std::uint64_t filled = 0;
  time_point next{};
  time_point end{};
  std::vector<double> answers_ms;
};

awaitable<void> fill(storing::client<real::env>& client, load& all) {
  while (all.filled < all.entries) {
    const put one{std::to_string(all.filled++), all.value};
    co_await client.apply(one);
  }
}

awaitable<void> overwrite(real::env& env, storing::client<real::env>& client, load& all) {
  while (all.next < all.end) {
    const time_point due = all.next += 500us;
    if (due > env.now()) co_await sleep_for(env, due - env.now());
    const put one{std::to_string(env.random() % all.entries), all.value};
    co_await client.apply(one);
    all.answers_ms.push_back(std::chrono::duration<double, std::milli>(env.now() - due).count());
  }
}

awaitable<void> measure(real::env& env, const raft::cluster& members, const program_arguments& given) {
  constexpr int callers = 1000;
  const auto argument = [&given](std::size_t i, std::uint64_t usual) {
    return i < given.size() ? std::max<std::uint64_t>(given.number(i), 1) : usual;
  };
  load all;
  all.entries = argument(0, 300'000);
  all.value.assign(argument(1, 16), 'x');
  storing::client<real::env> client(env, members);
  task_group filling(env.get_executor());
  for (int i = 0; i < callers; ++i) filling.spawn(fill(client, all));
  co_await filling.join();

  all.next = env.now() + 1s;
  all.end = all.next + std::chrono::seconds(argument(2, 22));
  task_group writing(env.get_executor());
  for (int i = 0; i < callers; ++i) writing.spawn(overwrite(env, client, all));
  co_await writing.join();
  std::vector<double>& ms = all.answers_ms;
  std::sort(ms.begin(), ms.end());
  std::printf("median %.2f ms, p99 %.2f ms, longest %.1f ms\n", ms.at(ms.size() / 2), ms.at(ms.size() * 99 / 100),
              ms.back());
  co_await client.close();
}

}  // namespace

int main(int argc, char** argv) {
  const std::string folder = std::filesystem::temp_directory_path() / ("lockstep-bench-" + std::to_string(::getpid()));
  std::filesystem::create_directory(folder);
  std::filesystem::current_path(folder);
  const raft::cluster members(
      "bench", {{1, "unix:" + folder + "/1"}, {2, "unix:" + folder + "/2"}, {3, "unix:" + folder + "/3"}});
  std::vector<pid_t> children;
  for (const node_id id : {1U, 2U, 3U}) {
    const pid_t child = ::fork();
    if (child == 0) {
      return run(argc, argv,
                 [&](real::env& env, const program_arguments&) { return storing::member(env, members, id); });
    }
    if (child > 0) children.push_back(child);
  }
  const auto client = [&](real::env& env, const program_arguments& given) { return measure(env, members, given); };
  const int status = children.size() == 3 ? run(argc, argv, client) : 1;
  for (const pid_t each : children) ::kill(each, SIGKILL);
  for (const pid_t each : children) ::waitpid(each, nullptr, 0);
  std::filesystem::remove_all(folder);
  return status;
}
