// Groups of Raft's pure cores, without disks or connections: tests/raft/chaos.hpp has what goes wrong there and which
// rules hold all the same.
#include "scenarios.hpp"

#include "../raft/chaos.hpp"
#include "core_trace.hpp"

namespace lockstep::scenarios {
namespace raft_core_scenario {

class raft_trace final : public core_trace<raft::test::cluster> {
 public:
  using core_trace::core_trace;

 private:
  void trace_fields(const message& out) override {
    trace(out.term, out.at.epoch, out.at.index, out.at.chain, out.commit, out.index, out.round);
    trace(out.pre, out.quiet, out.transfer, out.granted, out.rejected, out.lost, out.records.bytes().size());
  }
  void trace_state(raft::test::cluster& group, node_id id) override {
    const auto& core = group[id];
    trace(core.role(), core.term(), core.leader(), core.commit(), group.last(id));
  }
};

void run_cores(sim::simulation& of) {
  sim::random_stream random = of.random("raft_core");
  raft::test::chaos cores([&random] { return random(); });
  raft_trace traced(of.in(), cores.group());
  cores.run(10'000);
}

}  // namespace raft_core_scenario

sim::scenario raft_cores() {
  return {"raft_core", "groups of Raft cores elect, replicate, read and change", &raft_core_scenario::run_cores};
}

}  // namespace lockstep::scenarios
