// A state under the sequencer through its whole life. See state_life.hpp.
#include "state_life.hpp"

namespace lockstep::scenarios {
namespace state_group {

class sequenced_life final : public life<by_sequencer> {
 public:
  explicit sequenced_life(sim::simulation& run) : life(run) {
    options.ordering.checkpoint_after = 1 + random_.below(200);
  }

 private:
  [[nodiscard]] node_id leader() const override {
    for (node_id id = 1; id <= 3; ++id) {
      if (at(id) && at(id)->member->node().status().leader == id) return id;
    }
    return 0;
  }
  [[nodiscard]] bool acknowledges_alone() const override { return !options.quorum_acks; }
  void during_stall(node_id /*of*/) override { run_.require(takes_writes(15s), "one stalled disk stops the group"); }
};

}  // namespace state_group

sim::scenario sequencer_lifetime() {
  return {"lifetime_sequencer", "a state under the sequencer through faults and replaced disks",
          &state_group::live<state_group::sequenced_life>};
}

}  // namespace lockstep::scenarios
