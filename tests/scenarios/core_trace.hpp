// core_trace: adds every step of a cluster of pure cores to the world's trace hash.
//
// Such a cluster has its own network and clock, so the world sees none of its events.
#pragma once

#include "lockstep/sim/world.hpp"

#include "../support/core_cluster.hpp"

#include <cstdint>

namespace lockstep::scenarios {

/// Traces the inputs with their time. A protocol's class adds the fields of its messages and the state of its cores.
template <class Cluster>
class core_trace : public core_test::cluster_observer<typename Cluster::message_t, typename Cluster::effects_t> {
 public:
  using message = typename Cluster::message_t;
  using effects = typename Cluster::effects_t;

  /// Observes `group` until this object is destroyed.
  core_trace(sim::world& in, Cluster& group) : in_(in), group_(group) { group_.observer = this; }
  core_trace(const core_trace&) = delete;
  core_trace& operator=(const core_trace&) = delete;
  ~core_trace() override { group_.observer = nullptr; }

 protected:
  virtual void trace_fields(const message& out) = 0;
  virtual void trace_state(Cluster& group, node_id id) = 0;

  template <class... Values>
  void trace(Values... values) {
    (in_.traced(static_cast<std::uint64_t>(values)), ...);
  }

 private:
  enum class step { tick, sync, receive, state, send };

  void on_tick(node_id id) override { trace(step::tick, id, group_.now.count()); }
  void on_sync(node_id id) override { trace(step::sync, id); }
  void on_receive(const message& arrived) override {
    trace(step::receive, arrived.from, arrived.to, arrived.type, group_.now.count());
  }
  void on_effects(node_id id, const effects&) override {
    trace(step::state, id);
    trace_state(group_, id);
  }
  void on_send(const message& out) override {
    trace(step::send, out.from, out.to, out.type);
    trace_fields(out);
  }

  sim::world& in_;
  Cluster& group_;
};

}  // namespace lockstep::scenarios
