// The commands and the output of the election_*.txt traces.
#include "trace.hpp"

#include "../election/cluster.hpp"

#include <array>

namespace lockstep::traces {
namespace {

class election_tracer : public tracer<election::test::cluster> {
  bool run_own(const std::string& command, std::istream& words) override {
    if (command != "suspect") return false;
    const node_id id = live_node(words);
    group().perform(id, group()[id].suspect(argument(words), "silent", group().now));
    return true;
  }

  std::string type_of(const message& any) override {
    constexpr std::array names{"probe",   "election",    "answer",    "claim",
                               "consent", "coordinator", "heartbeat", "heartbeat_reply"};
    return names.at(static_cast<std::size_t>(any.type) - 1);
  }

  std::string fields_of(const message& any) override {
    using type = election::message_type;
    std::string epoch = concat("epoch=", any.epoch);
    switch (any.type) {
      case type::election: return concat(epoch, " priority=", any.priority);
      case type::answer: return concat(epoch, " priority=", any.priority, " leader=", any.leader);
      case type::consent: return concat(epoch, any.granted ? " granted" : " rejected");
      case type::heartbeat_reply: return concat(epoch, " leader=", any.leader);
      default: return epoch;
    }
  }

  std::string state_of(node_id id) override {
    constexpr std::array roles{"joining", "candidate", "follower", "leader"};
    const auto& core = group()[id];
    return concat(roles.at(static_cast<std::size_t>(core.role())), " epoch=", core.epoch(), " leader=", core.leader());
  }

  void print_effects(node_id id, const effects& work) override {
    if (work.persist) print(id, "persist epoch=", work.persist->epoch, " agreed=", work.persist->agreed);
  }
};

TEST(election_trace, the_highest_survivor_takes_over) { election_tracer().check("election_failover.txt"); }

}  // namespace
}  // namespace lockstep::traces
