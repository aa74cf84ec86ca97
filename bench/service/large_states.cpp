// lockstep_bench_service [MEGABYTES]: what a large state costs a service's member. The default is 1000.
//   - The start of a member whose state is in SQLite, against one with a hundredth of that state.
//   - The longest time for which a snapshot of a cow_map holds the event loop, while the map is written to.
#include "small/ledger/ledger.hpp"

#include <lockstep/run.hpp>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <random>

namespace {

using namespace std::chrono_literals;

double milliseconds_of(duration time) { return std::chrono::duration<double, std::milli>(time).count(); }

raft::cluster alone_in(const std::string& folder) { return {"bench", {{1, "unix:" + folder + "/socket"}}}; }

/// Starts a member, and pays into accounts with long names. @return the time until its first read was answered.
awaitable<duration> run_ledger(real::env& env, std::string folder, std::uint64_t megabytes) {
  std::filesystem::create_directories(folder);
  const raft::cluster alone = alone_in(folder);
  raft::node_options at_once;  // an election would hide the difference
  at_once.core.election_timeout = 2ms;
  at_once.core.heartbeat_interval = 1ms;
  const time_point began = env.now();
  ledger state(folder + "/ledger.db");
  const auto member = co_await books::open(env, alone, 1, state, folder + "/raft", at_once);
  task_group running(env.get_executor());
  running.spawn(member->run());
  const balance asked = "ann";
  (void)co_await member->read(asked);
  const duration start = env.now() - began;
  const pay next{std::string(250'000, 'x'), 1};  // the table and its index each store the name
  for (std::uint64_t left = 2 * megabytes; left != 0; --left) co_await member->apply(next);
  running.cancel();
  co_await running.join();
  co_return start;
}

awaitable<void> compare_starts(real::env& env, const std::string& folder, std::uint64_t megabytes) {
  const std::array<std::uint64_t, 2> sizes{std::max<std::uint64_t>(megabytes / 100, 1), megabytes};
  std::array<std::vector<duration>, 2> starts;
  for (int round = 0; round <= 9; ++round) {
    for (std::size_t i = 0; i < 2; ++i) {
      const duration start = co_await run_ledger(env, folder + "/" + std::to_string(i), round == 0 ? sizes[i] : 0);
      if (round != 0) starts[i].push_back(start);
    }
  }
  for (std::size_t i = 0; i < 2; ++i) {
    std::sort(starts[i].begin(), starts[i].end());
    const auto stored = std::filesystem::file_size(folder + "/" + std::to_string(i) + "/ledger.db");
    std::printf("start with %ju MB on disk: %.1f ms\n", std::uintmax_t{stored / 1'000'000},
                milliseconds_of(starts[i][4]));
  }
  std::printf("ratio of the starts: %.2f\n", milliseconds_of(starts[1][4]) / milliseconds_of(starts[0][4]));
}

struct put {
  std::uint64_t key = 0;
  std::string value;
};
struct store {
  raft::cow_map<std::uint64_t, std::string> all;
  void apply(const put& it, const raft::context&) { all[it.key] = it.value; }
};
using storing = raft::service<store, put>;

awaitable<void> write_forever(raft::service_member<real::env, storing>& member, std::uint64_t keys) {
  std::mt19937_64 random(1);
  for (put next{0, std::string(1000, 'y')};; next.key = random() % keys) co_await member.apply(next);
}

awaitable<void> time_turns(real::env& env, duration& longest) {
  for (;;) {
    const time_point before = env.now();
    co_await asio::post(env.get_executor(), use_awaitable);
    longest = std::max(longest, env.now() - before);
  }
}

awaitable<void> time_snapshot(real::env& env, const std::string& folder, std::uint64_t megabytes) {
  store state;
  for (std::uint64_t key = 0; key < 1000 * megabytes; ++key) state.all[key] = std::string(1000, 'x');
  const raft::cluster alone = alone_in(folder);
  const auto member = co_await storing::open(env, alone, 1, state, folder + "/map");
  task_group running(env.get_executor());
  running.spawn(member->run());
  const put first;
  co_await member->apply(first);
  duration longest{};
  task_group load(env.get_executor());
  load.spawn(write_forever(*member, state.all.size()));
  load.spawn(time_turns(env, longest));
  const time_point began = env.now();
  const std::error_code failed = co_await member->untyped().node().snapshot(10min);
  if (failed) throw std::system_error(failed);
  std::printf("snapshot of %ju MB in a cow_map: %.0f ms, and the longest turn of the loop %.1f ms\n",
              std::uintmax_t{megabytes}, milliseconds_of(env.now() - began), milliseconds_of(longest));
  load.cancel();
  co_await load.join();
  running.cancel();
  co_await running.join();
}

awaitable<void> measure(real::env& env, std::uint64_t megabytes) {
  struct scratch {
    std::string path = std::filesystem::temp_directory_path() / ("lockstep-bench-" + std::to_string(::getpid()));
    ~scratch() { std::filesystem::remove_all(path); }
  } const folder;
  co_await compare_starts(env, folder.path, megabytes);
  co_await time_snapshot(env, folder.path, megabytes);
}

}  // namespace

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    return measure(env, given.empty() ? 1000 : given.number(0));
  });
}
