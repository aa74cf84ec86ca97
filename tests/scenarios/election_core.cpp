// Groups of the election's pure cores, without disks or connections: tests/election/chaos.hpp has what goes wrong
// there, and tests/election/cluster.hpp the rules that hold all the same.
#include "scenarios.hpp"

#include "../election/chaos.hpp"
#include "core_trace.hpp"

namespace lockstep::scenarios {
namespace election_core_scenario {

class election_trace final : public core_trace<election::test::cluster> {
 public:
  using core_trace::core_trace;

 private:
  void trace_fields(const message& out) override { trace(out.epoch, out.priority, out.round, out.leader, out.granted); }
  void trace_state(election::test::cluster& group, node_id id) override {
    const auto& core = group[id];
    trace(core.role(), core.epoch(), core.leader());
  }
};

void run_cores(sim::simulation& of) {
  sim::random_stream random = of.random("election_core");
  for (const bool gate : {true, false}) {
    election::test::chaos cores(random(), gate);
    election_trace traced(of.in(), cores.group());
    cores.run();
  }
}

}  // namespace election_core_scenario

sim::scenario election_cores() {
  return {"election_core", "groups of election cores elect, fail and meet again", &election_core_scenario::run_cores};
}

}  // namespace lockstep::scenarios
