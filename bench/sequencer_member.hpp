// A sequencer node for benchmarks, with the server that the other nodes connect to.
#pragma once

#include <memory>
#include <optional>
#include <utility>

#include "common.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/sequencer/member.hpp"

namespace lockstep::bench {

struct sequencer_options : sequencer::member_options {
  sequencer_options() {
    cluster = "bench";
    patience = std::chrono::minutes(1);  // the highest leads, until it fails
  }
  sync_policy sync = sync_policy::never;
};

/// A member that ignores delivered messages. It cannot be moved.
class sequencer_member : public sequencer::receiver {
 public:
  sequencer_member(real::env& env, sequencer_options options)
      : env_(env), options_(std::move(options)), running_(env.get_executor()) {
    options_.ordering.log.sync = options_.sync;
  }

  awaitable<void> open() {
    member_ = co_await sequencer::member::open(env_, options_, *this);
    server_options serving;
    serving.channel = member_->hello();
    server_.emplace(env_, options_.members.at(options_.id), serving);
    member_->serve_on(*server_);
    running_.spawn(server_->run());
    running_.spawn(member_->run());
  }
  awaitable<void> run() { co_await running_.join_passing_cancellation(); }
  awaitable<void> close() {
    co_await member_->close();
    co_await server_->close();
    co_await running_.join();
  }

  [[nodiscard]] sequencer::node& node() noexcept { return member_->node(); }

  void deliver(const sequencer::delivered&) override {}

 protected:
  real::env& env_;

 private:
  sequencer_options options_;
  std::unique_ptr<sequencer::member> member_;
  std::optional<server> server_;
  task_group running_;
};

}  // namespace lockstep::bench
