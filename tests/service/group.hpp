// A simulated group of a service, and blocking calls into it, so that a test reads from top to bottom.
#pragma once

#include "lockstep/sim/service.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::raft::test {

using namespace std::chrono_literals;
using testing::AllOf;
using testing::ContainsRegex;
using testing::HasSubstr;
using testing::Not;

class service_fixture : public testing::Test {
 protected:
  service_fixture() {
    run.on_end = [this](sim::node& ended) { stops.emplace(ended.name, ended.failure_text()); };
    visitors_machine = &run.add("visitor", [this](sim::env& on) -> awaitable<void> {
      visitor_ = &on;
      sim::env::timer forever(on);
      forever.expires_at(time_point::max());
      (void)co_await forever.wait();
    });
    wait_until([this] { return visitor_ != nullptr; });
    group.options().snapshot_after_bytes = node_options().snapshot_after_bytes;  // a test asks for its snapshots
  }

  /// Starts or restarts these members.
  template <class Service>
  void start(std::initializer_list<node_id> ids = {1, 2, 3}) {
    for (const node_id id : ids) group.run_version<Service>(id);
    run.in().run_for(3s);
  }
  template <class Service>
  auto client_of(client_options options = client_options()) {
    return typename Service::template client<sim::env>(visitor(), group.cluster(), std::move(options));
  }
  /// Options of a client that connects to this member first.
  client_options at(node_id id) const {
    client_options options;
    options.members = {address(group.cluster().members.at(id))};
    return options;
  }
  sim::env& visitor() const { return *visitor_; }

  template <class Condition>
  void wait_until(Condition holds, duration limit = 60s) {
    if (!run.in().run_until(holds, limit)) throw std::runtime_error("waited in vain; " + testing::PrintToString(stops));
  }
  template <class T>
  struct later {
    bool ended = false;
    std::exception_ptr failure;
    std::optional<std::conditional_t<std::is_void_v<T>, bool, T>> value;
  };
  /// Starts a coroutine, by default on the visitor's machine.
  template <class T>
  std::shared_ptr<later<T>> begin(awaitable<T> work, sim::env* on = nullptr) {
    const auto result = std::make_shared<later<T>>();
    asio::co_spawn((on ? *on : visitor()).get_executor(), finish(std::move(work), result), asio::detached);
    return result;
  }
  template <class T>
  T get(const std::shared_ptr<later<T>>& result) {
    wait_until([&] { return result->ended; });
    if (result->failure) std::rethrow_exception(result->failure);
    if constexpr (!std::is_void_v<T>) return std::move(*result->value);
  }
  template <class T>
  T get(awaitable<T> work, sim::env* on = nullptr) {
    return get(begin(std::move(work), on));
  }
  /// The exception of a call that must fail.
  template <class Error = call_error, class Call>
  Error failure_of(Call call) {
    try {
      (void)get(std::move(call));
    } catch (const Error& error) {
      return error;
    }
    throw std::runtime_error("the call has succeeded");
  }
  /// The text of a refusal, which must have changed nothing.
  template <class T>
  std::string refusal_of(awaitable<T> call) {
    const call_error error = failure_of(std::move(call));
    EXPECT_EQ(error.effect(), call_effect::not_applied) << error.what();
    return error.what();
  }
  /// Waits until a member stops, and returns the reason.
  std::string stop_of(node_id id, duration limit = 60s) {
    const std::string name = group.member(id).name;
    wait_until([&] { return stops.contains(name); }, limit);
    return stops.at(name);
  }
  /// What one member's state answers, once it has caught up.
  template <class Service, class Request>
  auto show(node_id id, const Request& asked) {
    auto client = client_of<Service>(at(id));
    run.in().run_for(1s);
    return get(client.read_stale(asked, 5s)).answer;
  }
  void expect_no_divergence() {
    run.in().run_for(3s);
    group.require_equal_states();
    EXPECT_THAT(stops, testing::IsEmpty());
  }

  sim::simulation run{sim::run_options()};
  const sim::service_group group{run, 3, "bank"};
  sim::node* visitors_machine = nullptr;
  std::map<std::string, std::string> stops;  // the first reason of each machine

 private:
  template <class T>
  static awaitable<void> finish(awaitable<T> work, std::shared_ptr<later<T>> result) {
    try {
      if constexpr (std::is_void_v<T>) {
        co_await std::move(work);
      } else {
        T value = co_await std::move(work);
        result->value.emplace(std::move(value));
      }
    } catch (...) {
      result->failure = std::current_exception();
    }
    result->ended = true;
  }

  sim::env* visitor_ = nullptr;
};

}  // namespace lockstep::raft::test
