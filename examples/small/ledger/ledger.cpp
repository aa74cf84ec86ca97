// Run the nodes `ledger 1`, 2 and 3 in one folder. `ledger WHO AMOUNT [SECONDS]` pays, and prints the balance.
#include "ledger.hpp"

#include <iostream>
#include <lockstep/run.hpp>

const replicated::cluster cluster("ledger", {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}});

awaitable<void> keep_books(real::env& env, node_id id) {
  ledger state("ledger-" + std::to_string(id) + ".db");
  replicated::member_options with;
  with.on_event = [](const replicated::member_event& it) {
    std::cerr << (it.is_trouble ? "warning: " : "") << it.text << '\n';
  };
  const auto member = co_await books::open(env, cluster, id, state, "", raft::node_options(), with);
  co_await member->run();
}

awaitable<void> visit(real::env& env, program_arguments given) {
  const pay wanted{given[0], given.number<int>(1), std::chrono::seconds(given.size() > 2 ? given.number<int>(2) : 0)};
  books::client client(env, cluster);
  if (wanted.amount != 0) co_await client.apply(wanted);
  std::cout << co_await client.read(wanted.who) << '\n';
  co_await client.close();
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    return given.size() < 2 ? keep_books(env, given.number(0)) : visit(env, given);
  });
}
