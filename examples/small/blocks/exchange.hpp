// Members that put orders in one sequence, and other processes that send and read them.
#pragma once
#include <lockstep/sequencer.hpp>

#include <ostream>
using namespace lockstep;

template <class Env>
awaitable<void> run_exchange(Env& env, node_id id, std::map<node_id, address> members) {
  const auto self = co_await sequencer::basic_member<Env>::open(env, sequencer::member_options("orders", id, members));
  sequencer::basic_gateway clients(*self);
  co_await serve(env, members.at(id), *self, clients);
}

template <class Env>
awaitable<void> place_order(Env& env, std::map<node_id, address> members, std::string order, std::ostream& out) {
  sequencer::basic_client orders(env, sequencer::client_options("orders", members));
  const sequencer::outcome done = co_await orders.say(as_bytes(order), std::chrono::seconds(30));
  if (!done.ordered()) throw std::runtime_error(done.status ? "not ordered" : "outcome unknown");
  out << "order " << done.index << std::endl;
}

template <class Env>
awaitable<void> print_orders(Env& env, std::map<node_id, address> members, index_t first, std::ostream& out) {
  const sequencer::basic_client orders(env, sequencer::client_options("orders", members));
  for (auto feed = orders.subscribe(first);;) {
    const sequencer::delivered next = co_await feed.next();
    out << next.at.index << ": " << as_text(next.message.payload) << std::endl;
  }
}
