// The commands and the output of the raft_*.txt traces.
#include "trace.hpp"

#include "../raft/cluster.hpp"

#include <array>

namespace lockstep::traces {
namespace {

class raft_tracer : public tracer<raft::test::cluster> {
  bool run_own(const std::string& command, std::istream& words) override {
    if (command == "elect") {
      group().elect(live_node(words));
    } else if (command == "propose") {
      const node_id id = live_node(words);
      if (!group().propose(id, argument<std::string>(words))) print(id, "refuse the proposal");
    } else if (command == "transfer") {
      const node_id id = live_node(words);
      if (group().transfer(id, argument(words))) print(id, "refuse the transfer");
    } else if (command == "sync") {
      group().sync(live_node(words));
    } else if (command == "deliver") {
      const node_id to = live_node(words);
      for (const node_id from : group().all()) {
        while (group().deliver(from, to)) continue;
      }
    } else if (command == "logs") {
      for (const auto& [id, each] : group().nodes) print(id, show_records(each.log.batch(1, group().last(id))));
    } else {
      return false;
    }
    return true;
  }

  std::string type_of(const message& any) override {
    constexpr std::array names{"vote_request", "vote_response",      "append",       "append_response",
                               "heartbeat",    "heartbeat_response", "read_request", "read_response",
                               "timeout_now",  "snapshot_offer"};
    return names.at(static_cast<std::size_t>(any.type) - 1);
  }

  std::string fields_of(const message& any) override {
    using type = raft::message_type;
    std::string term = concat("term=", any.term);
    switch (any.type) {
      case type::vote_request:
        return concat(term, " last=", show(any.at), flag(any.pre, "pre"), flag(any.transfer, "transfer"));
      case type::vote_response: return concat(term, flag(any.pre, "pre"), any.granted ? " granted" : " rejected");
      case type::append:
        return concat(term, " after=", show(any.at), " commit=", any.commit, " ", show_records(any.records));
      case type::append_response:
        return concat(term, " index=", any.index, any.rejected ? concat(" rejected hint=", show(any.at)) : "");
      case type::heartbeat: return concat(term, " commit=", any.commit);
      case type::heartbeat_response: return concat(term, " index=", any.index);
      default: return term;
    }
  }

  std::string state_of(node_id id) override {
    constexpr std::array roles{"follower", "pre_candidate", "candidate", "leader"};
    const auto& core = group()[id];
    return concat(roles.at(static_cast<std::size_t>(core.role())), " term=", core.term(), " leader=", core.leader(),
                  " commit=", core.commit());
  }

  void print_effects(node_id id, const effects& work) override {
    if (work.persist) print(id, "persist term=", work.persist->term, " vote=", work.persist->vote);
    if (work.truncate) print(id, "truncate after ", *work.truncate);
    if (!work.append.empty()) print(id, "append ", show_records(work.append));
    index_t index = group().last(id);
    for (const raft::own_record& each : work.append_own) {
      print(id, "append [", group()[id].term(), "/", ++index, "] ",
            each.kind == epoch_record ? "(epoch record)" : as_text(each.payload));
    }
  }
};

TEST(raft_trace, a_node_wins_an_election) { raft_tracer().check("raft_election.txt"); }
TEST(raft_trace, a_proposal_is_committed) { raft_tracer().check("raft_replication.txt"); }
TEST(raft_trace, a_conflict_is_truncated) { raft_tracer().check("raft_conflict.txt"); }
TEST(raft_trace, leadership_is_transferred) { raft_tracer().check("raft_transfer.txt"); }

TEST(raft_trace, malformed_commands_are_refused) {
  raft_tracer trace;
  EXPECT_THROW(trace.run("settle"), core_test::rule_broken);
  trace.run("cluster 3");
  for (const char* const line : {"unknown", "timeout", "timeout 4", "timeout one", "settle 1"}) {
    EXPECT_THROW(trace.run(line), core_test::rule_broken) << line;
  }
}

}  // namespace
}  // namespace lockstep::traces
