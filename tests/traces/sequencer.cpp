// The commands and the output of the sequencer_*.txt traces.
#include "trace.hpp"

#include "../sequencer/cluster.hpp"

#include <array>

namespace lockstep::traces {
namespace {

class sequencer_tracer : public tracer<sequencer::test::cluster> {
  bool run_own(const std::string& command, std::istream& words) override {
    if (command == "appoint") {
      const node_id id = live_node(words);
      if (group().appoint(id)) print(id, "refuse to lead");
    } else if (command == "submit") {
      const node_id id = live_node(words);
      const auto sender = argument<sequencer::sender_id>(words);
      const auto n = argument<std::uint64_t>(words);
      group().submit(id, sender, n, argument<std::string>(words));
    } else {
      return false;
    }
    return true;
  }

  std::string type_of(const message& any) override {
    constexpr std::array names{"takeover", "takeover_answer", "records", "fetch",    "compacted",
                               "ack",      "refused",         "submit",  "submitted"};
    return names.at(static_cast<std::size_t>(any.type) - 1);
  }

  std::string fields_of(const message& any) override {
    using type = sequencer::message_type;
    std::string epoch = concat("epoch=", any.epoch);
    switch (any.type) {
      case type::takeover_answer: return concat(epoch, " last=", show(any.at), " accepted=", any.accepted);
      case type::records:
        return concat(epoch, " after=", show(any.at), " bound=", any.bound, " ", show_records(any.records),
                      flag(any.wants_ack, "wants_ack"));
      case type::fetch: return concat(epoch, " after=", show(any.at), " up_to=", any.index);
      case type::ack: return concat(epoch, " index=", any.index);
      case type::refused: return concat(epoch, " leader=", any.leader);
      case type::submit: return concat(epoch, " sender=", any.sender, " n=", any.n);
      case type::submitted: return concat(epoch, " ", show_answer({any.sender, any.n, any.status, any.index}));
      default: return epoch;
    }
  }

  std::string state_of(node_id id) override {
    constexpr std::array roles{"follower", "taking_over", "leader", "retired"};
    const auto& core = group()[id];
    return concat(roles.at(static_cast<std::size_t>(core.role())), " epoch=", core.epoch(), " leader=", core.leader(),
                  " delivered=", core.delivered());
  }

  void print_effects(node_id id, const effects& work) override {
    if (work.truncate) print(id, "truncate after ", *work.truncate);
    for (const record_batch& each : work.append) print(id, "append ", show_records(each));
    if (work.append_own) {
      print(id, "append [", group()[id].epoch(), "/", group().last(id) + 1, "] ", as_text(work.append_own->payload));
    }
    if (const auto& hard = work.persist) {
      print(id, "persist epoch=", hard->epoch, " leader=", hard->leader, " accepted=", hard->accepted);
    }
    for (const sequencer::answer& each : work.answers) print(id, "answer ", show_answer(each));
  }

  static std::string show_answer(const sequencer::answer& any) {
    constexpr std::array names{"ordered", "forgotten", "out_of_turn", "unknown_sender", "overloaded", "not_leader"};
    return concat("sender=", any.sender, " n=", any.n, " ", names.at(static_cast<std::size_t>(any.status)),
                  " index=", any.index);
  }
};

TEST(sequencer_trace, a_message_is_ordered_once) { sequencer_tracer().check("sequencer_order.txt"); }
TEST(sequencer_trace, a_new_leader_adopts_the_order) { sequencer_tracer().check("sequencer_takeover.txt"); }

}  // namespace
}  // namespace lockstep::traces
