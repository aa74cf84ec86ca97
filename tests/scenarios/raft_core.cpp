// Groups of Raft's pure cores, without disks or connections: tests/raft/chaos.hpp has what goes wrong there and which
// rules hold all the same.
#include "scenarios.hpp"

#include "../raft/chaos.hpp"
#include "core_trace.hpp"

#include <limits>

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

// Random runs hardly reach this: a damaged node first hears from a new leader that knows of no commit yet, and has
// already gone back to the start of its log.
void refill_by_a_new_leader(index_t committed) {
  raft::test::memory_log leaders;
  for (index_t i = 0; i < committed; ++i) leaders.append(1, data_record, as_bytes("x"));
  leaders.append(2, epoch_record, bytes_view());
  raft::core_options options;
  options.id = 2;
  options.must_refill = std::numeric_limits<index_t>::max();
  raft::stored_state stored;
  stored.hard.term = 1;
  stored.configurations.emplace_back();
  raft::test::memory_log own;
  raft::core<raft::test::memory_log> damaged(options, own, stored, instant());
  while (own.last() != leaders.last()) {
    sim::simulation::require(damaged.must_refill() != 0, "a refill ends without what an earlier leader has committed");
    raft::message in;
    in.type = raft::message_type::append;
    in.from = 1;
    in.to = 2;
    in.term = 2;
    in.at = own.last();
    in.records = leaders.batch(in.at.index + 1, 1);
    (void)own.append(damaged.receive(in, instant()).append);
    own.sync(own.last().index);
    (void)damaged.persisted(instant());
  }
  sim::simulation::require(damaged.must_refill() == 0, "a refill does not end");
}

void run_cores(sim::simulation& of) {
  refill_by_a_new_leader(1 + of.random("refill").below(10));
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
