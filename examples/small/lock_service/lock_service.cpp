// Run the nodes `lock_service 1`, 2 and 3 in one folder; one may fail. `lock_service` alone acquires a lock.
#include <iostream>
#include "locks.hpp"

const replicated::cluster cluster("locks", {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}});

awaitable<void> work(real::env& env) {
  service::client client(env, cluster);  // finds the leader, reconnects, keeps a session
  const acquire wanted{"file", 10s};
  const answer got = co_await client.apply(wanted);  // applied once, even if the leader changes
  std::cout << (got.done ? "mine, token " : "taken, token ") << got.token << '\n';
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    return given.empty() ? work(env) : service::member(env, cluster, given.number(0));
  });
}
