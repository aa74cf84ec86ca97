// any_machine: hides the type of a state machine, so that the node is compiled once for all of them.
#pragma once

#include "lockstep/raft/change_feed.hpp"
#include "lockstep/raft/state_machine.hpp"

namespace lockstep::raft::detail {

class any_machine {
 public:
  virtual ~any_machine() = default;

  virtual void apply(const entry& next, byte_buffer& result) = 0;
  virtual awaitable<void> snapshot(snapshot_sink& to) = 0;
  virtual awaitable<void> restore(snapshot_source& from) = 0;

  // These two advance the machine's change feed, if it has one.
  virtual void on_applied(index_t index) = 0;
  virtual void on_restored(index_t index) = 0;
};

template <state_machine Machine>
class machine_adaptor final : public any_machine {
 public:
  explicit machine_adaptor(Machine& machine) : machine_(machine) {}

  void apply(const entry& next, byte_buffer& result) override { machine_.apply(next, result); }
  awaitable<void> snapshot(snapshot_sink& to) override { return machine_.snapshot(to); }
  awaitable<void> restore(snapshot_source& from) override { return machine_.restore(from); }

  void on_applied([[maybe_unused]] index_t index) override {
    if constexpr (publishing_machine<Machine>) machine_.changes().applied(index);
  }
  void on_restored([[maybe_unused]] index_t index) override {
    if constexpr (publishing_machine<Machine>) machine_.changes().restored(index);
  }

 private:
  Machine& machine_;
};

}  // namespace lockstep::raft::detail
