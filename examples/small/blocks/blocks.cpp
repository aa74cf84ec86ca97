// Runs the examples of this folder. For one with members, start the members 1, 2 and 3 in one directory.
#include "elected_job.hpp"
#include "exchange.hpp"
#include "ledger.hpp"
#include "one_port.hpp"

#include <lockstep/run.hpp>

#include <iostream>

const std::map<node_id, address> members{
    {1, address("unix:1.socket")}, {2, address("unix:2.socket")}, {3, address("unix:3.socket")}};

awaitable<void> visit_museum(real::env& env) {
  rpc_client door(env, rpc_client_options({members.at(1), members.at(2), members.at(3)}, "door"));
  const rpc_result<std::uint64_t> done = co_await door.call(visit_method, rpc_nothing(), std::chrono::seconds(30));
  done.throw_if_failed();
  std::cout << "visitor " << done.value() << '\n';
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    if (given.is("visit")) return visit_museum(env);
    if (given.size() == 3 && given[0] == "transfer") return book_transfer(env, given[1], given[2], std::cout);
    const std::string command = given.size() == 2 ? given[0] : "";
    if (command == "job") return elected_job(env, given.number(1), members, std::cout);
    if (command == "exchange") return run_exchange(env, given.number(1), members);
    if (command == "order") return place_order(env, members, given[1], std::cout);
    if (command == "orders") return print_orders(env, members, given.number(1), std::cout);
    if (command == "museum") return one_port(env, given.number(1), members);
    throw std::invalid_argument(
        "usage: blocks job ID | exchange ID | order TEXT | orders FIRST | museum ID | visit | transfer FROM TO");
  });
}
