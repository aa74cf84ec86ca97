// A bank, and later versions of it.
#pragma once

#include "lockstep/raft/service.hpp"

#include <cstdint>
#include <map>
#include <string>

namespace lockstep::raft::test {

namespace v1 {

struct deposit {
  std::string who;
  std::int64_t amount = 0;
};
struct withdraw {
  std::string who;
  std::int64_t amount = 0;
};
struct move {
  std::string from;
  std::string to;
  std::int64_t amount = 0;
};
struct show {
  std::string who;
};
struct receipt {
  std::int64_t balance = 0;
};

struct bank {
  using change = receipt;
  std::map<std::string, receipt> all;
  std::int64_t deposited = 0;
  std::int64_t withdrawn = 0;

  receipt apply(const deposit& it, const context&, publisher<receipt>& out) {
    deposited += it.amount;
    all[it.who].balance += it.amount;
    out.publish(all[it.who]);
    return all[it.who];
  }
  void apply(const withdraw& it, const context&) {
    if (it.amount > read(show{it.who})) throw rejected("no funds");
    withdrawn += it.amount;
    all[it.who].balance -= it.amount;
  }
  void apply(const move& it, const context&) {
    all[it.from].balance -= it.amount;
    all[it.to].balance += it.amount;
  }
  [[nodiscard]] std::int64_t read(const show& it) const { return all.contains(it.who) ? all.at(it.who).balance : 0; }
};
using service = raft::service<bank, deposit, withdraw, move, show>;

}  // namespace v1

// Every struct has grown, and there is a new request.
namespace v2 {

using v1::move;
using v1::show;
using v1::withdraw;
struct deposit {
  std::string who;
  std::int64_t amount = 0;
  std::string memo{};
};
struct fee {
  std::string who;
  std::int64_t amount = 0;
};
struct counts {};
struct receipt {
  std::int64_t balance = 0;
  std::int64_t deposits = 0;
};

struct bank {
  using change = receipt;
  std::map<std::string, receipt> all;
  std::int64_t deposited = 0;
  std::int64_t withdrawn = 0;
  std::int64_t deposits = 0;

  receipt apply(const deposit& it, const context&, publisher<receipt>& out) {
    deposited += it.amount;
    ++deposits;
    ++all[it.who].deposits;
    all[it.who].balance += it.amount;
    out.publish(all[it.who]);
    return all[it.who];
  }
  void apply(const withdraw& it, const context&) {
    if (it.amount > read(show{it.who})) throw rejected("the balance is too low");
    withdrawn += it.amount;
    all[it.who].balance -= it.amount;
  }
  void apply(const move& it, const context&) {
    all[it.from].balance -= it.amount;
    all[it.to].balance += it.amount;
  }
  void apply(const fee& it, const context&) { all[it.who].balance -= it.amount; }
  [[nodiscard]] std::int64_t read(const show& it) const { return all.contains(it.who) ? all.at(it.who).balance : 0; }
  [[nodiscard]] std::int64_t read(const counts&) const { return deposits; }
};
using service = raft::service<bank, deposit, withdraw, move, show, fee, counts>;

}  // namespace v2

}  // namespace lockstep::raft::test
