#include <lockstep/run.hpp>

#include <iostream>

#include "service.hpp"

using namespace lockstep;
using namespace std::chrono_literals;

namespace {

// On three machines, use addresses such as "10.0.0.1:7101".
raft::cluster cluster() { return {"my_service", {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}}}; }

awaitable<void> count(real::env& env, app::add wanted) {
  app::service::client client(env, cluster());
  const std::uint64_t now = co_await client.apply(wanted, 30s);
  std::cout << now << '\n';
  co_await client.close();
}

awaitable<void> print_shape() {
  std::cout << app::service::shape();
  co_return;
}

awaitable<void> work(real::env& env, const program_arguments& given) {
  if (given.size() == 2 && given[0] == "member") return app::service::member(env, cluster(), given.number(1));
  if (given.size() == 3 && given[0] == "add") return count(env, {given[1], given.number(2)});
  if (given.is("shape")) return print_shape();
  throw std::invalid_argument("usage: service member 1|2|3, service add NAME AMOUNT, or service shape");
}

}  // namespace

int main(int argc, char** argv) { return run(argc, argv, work); }
