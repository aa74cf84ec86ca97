#include <lockstep/program.hpp>

#include <iostream>

#include "service.hpp"

using namespace lockstep;
using namespace std::chrono_literals;

namespace {

awaitable<void> count(real::env& env, const replicated::cluster& cluster, const program_arguments& given) {
  const app::add wanted{given[0], given.number(1)};
  app::service::client client(env, cluster);
  const std::uint64_t now = co_await client.apply(wanted, 30s);
  std::cout << now << '\n';
  co_await client.close();
}

awaitable<void> sell(real::env& env, const replicated::cluster& cluster, const program_arguments& given) {
  const app::sell wanted{given[0], given.number(1)};
  app::service::client client(env, cluster);
  try {
    const std::uint64_t left = co_await client.apply(wanted, 30s);
    std::cout << "sold, " << left << " left\n";
  } catch (const replicated::rejected& refusal) {
    std::cout << "refused: " << refusal.what() << '\n';
  }
  co_await client.close();
}

awaitable<void> stock(real::env& env, const replicated::cluster& cluster, const program_arguments& given) {
  const app::get wanted{given[0]};
  app::service::client client(env, cluster);
  const std::uint64_t amount = co_await client.read(wanted, 30s);
  std::cout << amount << " in stock\n";
  co_await client.close();
}

awaitable<void> follow(real::env& env, const replicated::cluster& cluster, const program_arguments& given) {
  const app::get wanted{given[0]};
  app::service::client client(env, cluster);
  auto watch = client.watch(wanted.name);
  for (;;) {
    const auto next = co_await watch.next();
    if (next.change) {
      std::cout << next.change->sold << " sold, " << next.change->left << " left\n" << std::flush;
    } else {  // a gap
      const std::uint64_t amount = co_await client.read(wanted);
      std::cout << amount << " in stock\n" << std::flush;
    }
  }
}

}  // namespace

int main(int argc, char** argv) {
  // Without --peer, three members run in the current directory.
  const replicated::cluster local("shop", {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}});
  service_program<app::service> program(local);
  app::configure(program.engine_options);
  program.add_command("add", {"NAME", "AMOUNT"}, "Adds to a counter, and prints it", count);
  program.add_command("sell", {"NAME", "AMOUNT"}, "Sells from the stock", sell);
  program.add_command("stock", {"NAME"}, "Prints the stock", stock);
  program.add_command("follow", {"NAME"}, "Prints each sale", follow);
  return program.run(argc, argv);
}
