// The procedure of `lifetime` in which more clients call than the members take.
#pragma once

#include "strain.hpp"

namespace lockstep::scenarios::lifetime_scenario {

class crowd {
 public:
  static constexpr std::size_t max_clients = 64;

  /// Also after a whole life, each member admits clients up to its limit. The members still reach each other.
  static void perform(site& in) {
    in.secure();
    const auto self = std::make_shared<crowd>();
    in.run.keep(self);
    for (const machine* each : in.members()) self->admitted_[each->where] = 0;
    sim::node& host = in.run.add("crowd", [&it = *self](sim::env& on) { return it.call(on); });
    in.insist("a crowd is not admitted", [&self] { return self->shortfall(); });
    in.pass(2s);
    for (const auto& [where, count] : self->admitted_) {
      if (count > max_clients) fail(where + " has more clients than max_clients");
    }
    restart_leader(in);
    in.await_health();
    host.start([](sim::env& on) { return sleep_for(on, 10'000h); });
  }

 private:
  static constexpr std::size_t other_clients = 32;  // at most so many connections

  [[nodiscard]] std::string shortfall() const {
    for (const auto& [where, count] : admitted_) {
      if (count + other_clients < max_clients) return where + " has admitted only " + std::to_string(count);
    }
    return {};
  }

  awaitable<void> call(sim::env& on) {
    task_group all(on.get_executor());
    for (auto& [where, count] : admitted_) {
      for (std::size_t left = max_clients + 4; left != 0; --left) all.spawn(stay(on, address(where), count));
    }
    co_await all.join();
  }

  static awaitable<void> stay(sim::env& on, address where, std::size_t& admitted) {
    const std::vector<address> member(1, where);
    basic_rpc_client<sim::env> client(on, rpc_client_options(member, replicated::client_purpose, cluster_name));
    bool is_admitted = false;
    for (byte_buffer result;; co_await sleep_for(on, 1s)) {
      const rpc_status status = co_await client.call(replicated::member_view_method, {}, result, 2s);
      admitted -= is_admitted ? 1 : 0;
      is_admitted = status.ok();
      admitted += is_admitted ? 1 : 0;
    }
  }

  std::map<std::string, std::size_t> admitted_;  // by address
};

}  // namespace lockstep::scenarios::lifetime_scenario
