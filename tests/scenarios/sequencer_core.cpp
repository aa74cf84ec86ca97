// Groups of the sequencer's pure cores, without disks or connections: tests/sequencer/chaos.hpp has what goes wrong
// there, and tests/sequencer/cluster.hpp the rules that hold all the same.
#include "scenarios.hpp"

#include "../sequencer/chaos.hpp"
#include "core_trace.hpp"

namespace lockstep::scenarios {
namespace sequencer_core_scenario {

class sequencer_trace final : public core_trace<sequencer::test::cluster> {
 public:
  using core_trace::core_trace;

 private:
  void trace_fields(const message& out) override {
    trace(out.epoch, out.at.epoch, out.at.index, out.at.chain, out.index, out.start.index, out.bound, out.accepted);
    trace(out.leader, out.wants_ack, out.sender, out.n, out.status);
  }
  void trace_state(sequencer::test::cluster& group, node_id id) override {
    const auto& core = group[id];
    trace(core.role(), core.epoch(), core.leader(), core.delivered(), group.last(id));
  }
};

void run_cores(sim::simulation& of) {
  sim::random_stream random = of.random("sequencer_core");
  for (int groups = 5; groups != 0; --groups) {
    for (const bool quorum : {true, false}) {
      sequencer::test::chaos cores(random(), quorum);
      sequencer_trace traced(of.in(), cores.group());
      cores.run(3000);
    }
  }
}

}  // namespace sequencer_core_scenario

sim::scenario sequencer_cores() {
  return {"sequencer_core", "groups of sequencer cores number, deliver and take over",
          &sequencer_core_scenario::run_cores};
}

}  // namespace lockstep::scenarios
