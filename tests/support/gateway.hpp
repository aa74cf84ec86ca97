// A simulated machine that forwards a port of its own to each of some addresses, as `ssh -L` does.
#pragma once

#include "lockstep/sim/simulation.hpp"

#include <array>
#include <memory>
#include <vector>

namespace lockstep::test {

class gateway {
 public:
  gateway(sim::simulation& run, const std::vector<address>& targets)
      : host(run.add("gateway", [targets](sim::env& on) { return serve(on, targets); })) {
    for (std::size_t at = 0; at != targets.size(); ++at) doors.emplace_back(host.name, port_of(at));
  }

  sim::node& host;
  std::vector<address> doors;  ///< in the order of the targets

 private:
  using end = std::shared_ptr<sim::stream>;

  static std::uint16_t port_of(std::size_t at) { return static_cast<std::uint16_t>(7001 + at); }

  static awaitable<void> serve(sim::env& on, std::vector<address> targets) {
    task_group ports(on.get_executor());
    for (std::size_t at = 0; at != targets.size(); ++at) ports.spawn(forward(on, port_of(at), targets[at]));
    co_await ports.join();
  }

  static awaitable<void> forward(sim::env& on, std::uint16_t port, address target) {
    error_code ec;
    for (sim::acceptor door = on.listen(address("0.0.0.0", port), ec);;) {
      sim::stream accepted = co_await door.accept();
      asio::co_spawn(on.get_executor(), relay(on, std::make_shared<sim::stream>(std::move(accepted)), target),
                     asio::detached);
    }
  }

  static awaitable<void> relay(sim::env& on, end near, address target) {
    sim::stream connected = co_await on.connect(target, std::chrono::seconds(5));
    const auto far = std::make_shared<sim::stream>(std::move(connected));
    asio::co_spawn(on.get_executor(), copy(far, near), asio::detached);
    co_await copy(near, far);
  }

  static awaitable<void> copy(end from, end to) {
    std::array<char, 4096> bytes{};
    try {
      for (;;) {
        const std::size_t count = co_await from->async_read_some(asio::buffer(bytes), use_awaitable);
        for (std::size_t sent = 0; sent != count;) {
          sent += co_await to->async_write_some(asio::buffer(bytes.data() + sent, count - sent), use_awaitable);
        }
      }
    } catch (const system_error&) {
      to->close();
    }
  }
};

}  // namespace lockstep::test
