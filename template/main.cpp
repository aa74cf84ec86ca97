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

}  // namespace

int main(int argc, char** argv) {
  // Without --peer, three members run in the current directory.
  const replicated::cluster local("my_service", {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}});
  service_program<app::service> program(local);
  app::configure(program.engine_options);
  program.add_command("add", {"NAME", "AMOUNT"}, "Adds to a counter, and prints it", count);
  return program.run(argc, argv);
}
