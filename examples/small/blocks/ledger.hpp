// A ledger whose debit and credit survive a crash together or not at all.
#pragma once
#include <lockstep/log.hpp>

#include <ostream>
using namespace lockstep;

template <class Env>
awaitable<void> book_transfer(Env& env, std::string from, std::string to, std::ostream& out) {
  const std::string debit = from + " -1", credit = to + " +1";
  const auto log = co_await basic_append_log<Env>::open_or_throw(env, "ledger");
  const position last = log->append_all(log->last().epoch, {as_bytes(debit), as_bytes(credit)});
  co_await log->durable(last.index);
  out << "records " << last.index - 1 << " and " << last.index << std::endl;
  co_await log->close();
}
