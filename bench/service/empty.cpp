// A service without a state, which answers each message with 8 bytes as the one in peers/aeron does.
//   lockstep_bench_empty_service ADDRESS ADDRESS ADDRESS ID                         a member, in the current folder
//   lockstep_bench_empty_service ADDRESS ADDRESS ADDRESS 0 IN_FLIGHT BYTES MS       a client; prints JSON
#include <lockstep/raft/service.hpp>
#include <lockstep/run.hpp>

#include <cstdio>

using namespace lockstep;

namespace {

struct message {
  std::string bytes;
};
struct nothing {
  bool unused = false;
  std::uint64_t apply(const message& /*any*/, const raft::context& now) { return now.at.index; }
};
using empty = raft::service<nothing, message>;

awaitable<void> keep_sending(empty::client<real::env>& client, const message& one, std::uint64_t& answered) {
  for (;; ++answered) (void)co_await client.apply(one);
}

awaitable<void> print_rate(real::env& env, const std::uint64_t& answered, std::chrono::milliseconds lasts) {
  co_await sleep_for(env, std::chrono::milliseconds(300));
  const std::uint64_t before = answered;
  const time_point began = env.now();
  co_await sleep_for(env, lasts);
  const std::chrono::duration<double> took = env.now() - began;
  std::printf("{\"rate\": %f}\n", static_cast<double>(answered - before) / took.count());
  std::fflush(stdout);
  std::_Exit(0);
}

awaitable<void> play(real::env& env, const program_arguments& given) {
  const raft::cluster cluster("empty", {{1, given.at(0)}, {2, given.at(1)}, {3, given.at(2)}});
  if (given.number(3) != 0) co_return co_await empty::member(env, cluster, given.number(3));
  empty::client client(env, cluster);
  const message one{std::string(given.number(5), 'x')};
  (void)co_await client.apply(one);
  std::uint64_t answered = 0;
  task_group all(env.get_executor());
  for (std::uint64_t left = given.number(4); left != 0; --left) all.spawn(keep_sending(client, one, answered));
  all.spawn(print_rate(env, answered, std::chrono::milliseconds(given.number(6))));
  co_await all.join();
}

}  // namespace

int main(int argc, char** argv) { return run(argc, argv, play); }
