// Run the nodes `catalog 1`, 2 and 3 in one folder. `catalog` alone prints an item.
#include <iostream>
#include <lockstep/raft/service.hpp>
#include <lockstep/run.hpp>
#include "catalog.pb.h"
#include "protobuf_values.hpp"
using namespace lockstep;

struct catalog {
  std::map<std::string, shop::Item> all;

  shop::Item apply(const shop::Put& it, const replicated::context&) { return all[it.item().name()] = it.item(); }
  shop::Item read(const shop::Get& it) const { return all.contains(it.name()) ? all.at(it.name()) : shop::Item(); }
};
using service = raft::service<catalog, shop::Put, shop::Get>;

const replicated::cluster three_nodes("catalog", {{1, "unix:1.socket"}, {2, "unix:2.socket"}, {3, "unix:3.socket"}});

awaitable<void> print_tea(real::env& env) {
  service::client client(env, three_nodes);
  shop::Get wanted;
  wanted.set_name("tea");
  const shop::Item tea = co_await client.read(wanted);
  std::cout << tea.DebugString();
}

int main(int argc, char** argv) {
  return run(argc, argv, [](real::env& env, const program_arguments& given) {
    return given.empty() ? print_tea(env) : service::member(env, three_nodes, given.number(0));
  });
}
