// A job that runs on one of several machines.
#pragma once
#include <lockstep/election.hpp>

#include <ostream>
using namespace lockstep;

template <class Env>
awaitable<void> send_invoices(Env& env, election::basic_member<Env>& self, epoch_t token, std::ostream& out) {
  for (int invoice = 1; invoice <= 10 && self.leads(); ++invoice) {
    out << "invoice " << invoice << " with token " << token << std::endl;
    co_await sleep_for(env, std::chrono::milliseconds(100));
  }
  self.resign();  // another machine takes its turn
}

template <class Env>
awaitable<void> elected_job(Env& env, node_id id, std::map<node_id, address> members, std::ostream& out) {
  const auto self = co_await election::basic_member<Env>::open(env, election::member_options("job", id, members));
  self->while_leading([&](epoch_t token) { return send_invoices(env, *self, token, out); });
  co_await serve(env, members.at(id), *self);
}
