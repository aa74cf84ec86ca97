// Compares four ways to choose a leader under a partition. Each group has three nodes that keep submitting messages,
// and its leader is cut off from the other two for a while.
//   bully         the bully algorithm alone: the highest reachable node leads
//   bully_gate    the same with the majority gate
//   bully_quorum  the same with the majority gate, and a sequencer with quorum_acks
//   raft
// The first two must lose acknowledged messages; the second loses only those that its old leader accepted before it
// stepped down. The others must lose none. The timeline's notes give the counts.
#include "scenarios.hpp"

#include "lockstep/base/fields.hpp"
#include "lockstep/election/node.hpp"
#include "lockstep/raft/node.hpp"
#include "lockstep/rpc/mesh.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/sequencer/node.hpp"

#include <array>
#include <deque>
#include <exception>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::scenarios {
namespace partition_scenario {

constexpr std::uint16_t port = 5001;
constexpr std::size_t group_size = 3;
constexpr auto answer_limit = 300ms;

enum class way : std::uint8_t { bully, bully_gate, bully_quorum, raft };

// The scenario's view of a group.
struct group {
  std::string name;
  way chosen = way::bully;
  std::map<node_id, std::vector<std::string>> orders;  // the messages that each node has delivered
  std::vector<std::pair<std::string, index_t>> acked;  // the messages and their numbers
  std::map<node_id, std::size_t> acked_by;             // their count, by node
  std::set<std::string, std::less<>> saved;            // truncated messages that a program saved
  std::map<node_id, bool> leads;
  bool talks = true;
  std::vector<sim::node*> machines;  // by id - 1
  node_id cut_off = 0;               // the leader when the partition began
  std::size_t acked_before = 0;      // when the partition began
  std::size_t conflicts = 0;         // contradictions() when the partition ended

  void acknowledge(node_id by, const std::string& text, index_t index) {
    acked.emplace_back(text, index);
    ++acked_by[by];
  }
  [[nodiscard]] std::string host(node_id id) const { return name + std::to_string(id); }
  [[nodiscard]] address where(node_id id) const { return {host(id), port}; }
  [[nodiscard]] std::size_t leaders() const {
    return static_cast<std::size_t>(
        std::count_if(leads.begin(), leads.end(), [](const auto& each) { return each.second; }));
  }
  [[nodiscard]] bool is_agreed() const {
    return std::all_of(orders.begin(), orders.end(),
                       [this](const auto& each) { return each.second == orders.begin()->second; });
  }
  // Counts the numbers under which two nodes delivered different messages.
  [[nodiscard]] std::size_t contradictions() const {
    std::map<index_t, std::set<std::string>> all;
    for (const auto& [id, order] : orders) {
      for (std::size_t i = 0; i != order.size(); ++i) all[i + 1].insert(order[i]);
    }
    return static_cast<std::size_t>(
        std::count_if(all.begin(), all.end(), [](const auto& each) { return each.second.size() > 1; }));
  }
  // Counts the acknowledged messages that are neither in the order nor saved.
  [[nodiscard]] std::size_t gone() const {
    const std::vector<std::string>& order = orders.begin()->second;
    return static_cast<std::size_t>(std::count_if(acked.begin(), acked.end(), [&](const auto& each) {
      return std::find(order.begin(), order.end(), each.first) == order.end() && !saved.contains(each.first);
    }));
  }
  // Counts the acknowledged messages that are not in the order under their number.
  [[nodiscard]] std::size_t lost() const {
    const std::vector<std::string>& order = orders.begin()->second;
    return static_cast<std::size_t>(std::count_if(acked.begin(), acked.end(), [&order](const auto& each) {
      return each.second > order.size() || order[each.second - 1] != each.first;
    }));
  }
};

// --- groups that choose the highest node

using sequencer_node = sequencer::basic_node<sim::env>;
using elector_type = election::basic_elector<sim::env>;

struct orderly final : sequencer::program {
  orderly(group& of, node_id its_id, basic_mesh<sim::env>& over) : in(of), id(its_id), mesh(over) {}
  void deliver(const sequencer::delivered& next) override { in.orders[id].emplace_back(as_text(next.message.payload)); }
  void taken_back(index_t keep) override { in.orders[id].resize(keep); }
  void truncating(index_t first, index_t last) override {
    sequencer_node::log_type::read_place place;
    for (place.next = first; place.next <= last;) {
      for (const record each : node->log().read(place, 1 << 16, visibility::staged)) {
        in.saved.emplace(as_text(sequencer::decode_entry(each.payload).value().payload));
      }
    }
  }
  bool post(const sequencer::message& of) override {
    return mesh.post(of.to, static_cast<std::uint8_t>(mesh_kind::sequencer), 0, sequencer::encoded_message(of).parts());
  }

  group& in;
  const node_id id;
  basic_mesh<sim::env>& mesh;
  sequencer_node* node = nullptr;
};

awaitable<void> follow_election(group& in, elector_type& elector, sequencer_node& node, node_id id) {
  for (election::leadership known;;) {
    const error_code closed = co_await elector.changed(known);
    if (closed) co_return;
    in.leads[id] = known.role == election::role::leader;
    error_code refused;
    if (in.leads[id])
      refused = node.lead(known.epoch);
    else
      refused = node.follow(known.leader, known.epoch);
    sim::simulation::require(!refused || refused == errc::stale_epoch, "the sequencer refuses the election's leader");
  }
}

// Submits one message at a time, and retries it until it is ordered.
awaitable<void> talk_to_sequencer(sim::env& on, group& in, sequencer_node& node, node_id id) {
  sequencer::submission of;
  of.sender = 100 + id;
  for (of.n = 1;; ++of.n) {
    const std::string text = std::to_string(id) + "/" + std::to_string(of.n);
    of.payload = as_bytes(text);
    for (bool is_ordered = false; !is_ordered;) {
      if (in.talks) {
        const sequencer::outcome done = co_await node.submit(of, answer_limit);
        is_ordered = done.ordered();
        if (is_ordered) in.acknowledge(id, text, done.index);
      }
      co_await sleep_for(on, 50ms);
    }
  }
}

awaitable<void> live_by_bully(sim::env& on, group& in, node_id id) {
  mesh_options meeting;
  meeting.cluster = in.name;
  meeting.id = id;
  basic_mesh<sim::env> mesh(on, meeting);
  orderly program(in, id, mesh);
  election::elector_options electing;
  electing.core.majority_gate = in.chosen != way::bully;
  electing.directory = "/election";
  sequencer::node_options ordering;
  ordering.core.id = id;
  ordering.core.quorum_acks = in.chosen == way::bully_quorum;
  ordering.cluster = in.name;
  ordering.directory = "/order";
  std::map<node_id, address> members;
  for (node_id each = 1; each <= group_size; ++each) {
    electing.members.insert(each);
    ordering.members[each] = in.where(each).to_string();
    members[each] = in.where(each);
  }
  in.orders[id].clear();
  const auto elector = co_await elector_type::open(on, electing, mesh);
  const auto node = co_await sequencer_node::open(on, ordering, program);
  program.node = node.get();
  mesh.on(mesh_kind::sequencer, [&node](node_id from, const frame_view& frame) { return node->hear(from, frame); });
  server_options serving;
  serving.channel = mesh.hello();
  error_code ec;
  basic_server<sim::env> server(on, on.listen(address("0.0.0.0", port), ec), serving);
  if (ec) throw system_error(ec, "listen");
  server.on(meeting.purpose, [&mesh](basic_channel<sim::env>& from) { return mesh.serve(from); });
  server.on(sequencer::catch_up_purpose, [&node](basic_channel<sim::env>& from) { return node->serve(from); });
  mesh.set_members(members);
  task_group running(on.get_executor());
  running.spawn(server.run());
  running.spawn(node->run());
  running.spawn(elector->run());
  running.spawn(follow_election(in, *elector, *node, id));
  running.spawn(talk_to_sequencer(on, in, *node, id));
  std::exception_ptr failure;
  try {
    co_await running.join();
  } catch (...) {
    failure = std::current_exception();
  }
  co_await elector->close();
  co_await server.close();
  co_await mesh.close();
  if (failure) std::rethrow_exception(failure);
}

// --- the group that runs Raft

// Its numbers count commands, not records.
struct raft_order {
  group& in;
  node_id id = 0;

  void apply(const raft::entry& next, byte_buffer& result) {
    std::vector<std::string>& order = in.orders[id];
    order.emplace_back(as_text(next.payload));
    field_writer(result).number(std::uint64_t{order.size()});
  }
  awaitable<void> snapshot(raft::snapshot_sink&) { co_return; }  // the log stays too short for one
  awaitable<void> restore(raft::snapshot_source&) { co_return; }
};
using raft_node = raft::basic_node<sim::env, raft_order>;

// Proposes only at the leader, and never retries.
awaitable<void> talk_to_raft(sim::env& on, group& in, raft_node& node, node_id id) {
  for (std::uint64_t n = 1;; ++n) {
    in.leads[id] = node.core().role() == raft::role::leader;
    if (in.talks && in.leads[id]) {
      const std::string text = std::to_string(id) + "/" + std::to_string(n);
      const raft::outcome done = co_await node.propose(as_bytes(text), answer_limit);
      if (done.ok()) in.acknowledge(id, text, field_reader(done.result.view()).number<std::uint64_t>());
    }
    co_await sleep_for(on, 50ms);
  }
}

awaitable<void> live_by_raft(sim::env& on, group& in, node_id id) {
  raft::node_options options;
  options.core.id = id;
  options.cluster = in.name;
  options.directory = "/raft";
  for (node_id each = 1; each <= group_size; ++each) options.members[each] = in.where(each).to_string();
  in.orders[id].clear();
  raft_order order{in, id};
  const auto node = co_await raft_node::open(on, options, order);
  server_options serving;
  serving.channel = node->hello();
  error_code ec;
  basic_server<sim::env> server(on, on.listen(address("0.0.0.0", port), ec), serving);
  if (ec) throw system_error(ec, "listen");
  server.on(raft::raft_purpose, [&node](basic_channel<sim::env>& from) { return node->serve(from); });
  task_group running(on.get_executor());
  running.spawn(server.run());
  running.spawn(node->run());
  running.spawn(talk_to_raft(on, in, *node, id));
  co_await running.join();
}

// --- the scenario

void note(sim::simulation& of, const group& in, const std::string& text) {
  sim::timeline_entry entry;
  entry.kind = "note";
  entry.text = in.name + ": " + text;
  of.in().note(std::move(entry));
}

void isolate_leaders(sim::simulation& of, std::array<group, 4>& groups) {
  for (group& in : groups) {
    const bool begins = of.in().run_until([&] { return in.leaders() == 1 && in.acked.size() > 20; }, 30s);
    of.require(begins, in.name + " has no leader after 30 s");
    const auto leader = std::find_if(in.leads.begin(), in.leads.end(), [](const auto& each) { return each.second; });
    in.cut_off = leader->first;
  }
  for (group& in : groups) {
    in.acked_before = in.acked.size();
    note(of, in, in.host(in.cut_off) + " leads, and is cut off from now on");
    of.in().net().isolate(*in.machines[in.cut_off - 1]);
  }
}

void run_partitioned(sim::simulation& of, std::array<group, 4>& groups) {
  of.in().run_for(3s);  // an election timeout of 1 s is over
  const auto acked_alone = [&](group& in) { return in.acked_by[in.cut_off]; };
  std::map<const group*, std::size_t> first_acked_alone;
  for (group& in : groups) first_acked_alone[&in] = acked_alone(in);
  of.in().run_for(12s);
  for (group& in : groups) {
    const bool goes_on = acked_alone(in) != first_acked_alone.at(&in);
    of.require(goes_on == (in.chosen == way::bully),
               in.name + ": an isolated leader must keep acknowledging with plain bully, and only there");
  }
}

void heal(sim::simulation& of, std::array<group, 4>& groups) {
  for (group& in : groups) {
    in.talks = false;
    in.conflicts = in.contradictions();
    note(of, in,
         std::to_string(in.leaders()) + " nodes lead; " + std::to_string(in.acked.size() - in.acked_before) +
             " messages were acknowledged since, and " + std::to_string(in.conflicts) +
             " numbers stand for different messages");
    of.require(in.acked.size() > in.acked_before + 20, in.name + " does not go on without its leader");
    of.in().net().rejoin(*in.machines[in.cut_off - 1]);
  }
  of.in().run_for(answer_limit + 100ms);  // lets the pending requests finish
  for (const group& in : groups) {
    const bool agreed = of.in().run_until([&] { return in.is_agreed(); }, 60s);
    of.require(agreed, "the nodes of " + in.name + " do not agree 60 s after the partition");
    note(of, in, "all agree again; " + std::to_string(in.lost()) + " acknowledged messages are lost");
  }
}

void check_losses(sim::simulation& of, std::array<group, 4>& groups) {
  for (const group& in : groups) {
    of.require(in.gone() == 0, in.name + " dropped acknowledged messages before a program could save them");
    const bool is_safe = in.chosen == way::bully_quorum || in.chosen == way::raft;
    const bool is_right = (in.conflicts == 0) == is_safe && (in.lost() == 0) == is_safe;
    of.require(is_right, in.name + (is_safe ? " has lost what it had acknowledged, or had two orders"
                                            : " is safe under a partition, which it does not promise"));
  }
}

void run(sim::simulation& of) {
  const auto groups = std::make_shared<std::array<group, 4>>();
  of.keep(groups);
  const std::array<std::pair<const char*, way>, 4> ways{{{"bully", way::bully},
                                                         {"bully_gate", way::bully_gate},
                                                         {"bully_quorum", way::bully_quorum},
                                                         {"raft", way::raft}}};
  for (std::size_t i = 0; i != groups->size(); ++i) {
    group& in = (*groups)[i];
    in.name = ways[i].first;
    in.chosen = ways[i].second;
    for (node_id id = 1; id <= group_size; ++id) {
      in.machines.push_back(&of.add(in.host(id), [&in, id](sim::env& on) {
        return in.chosen == way::raft ? live_by_raft(on, in, id) : live_by_bully(on, in, id);
      }));
    }
  }
  of.on_end = [](const sim::node& ended) {
    sim::simulation::require(false, ended.name + " has ended: " + ended.failure_text());
  };

  isolate_leaders(of, *groups);
  run_partitioned(of, *groups);
  heal(of, *groups);
  check_losses(of, *groups);
}

}  // namespace partition_scenario

sim::scenario partitions() {
  return {"partition", "what is lost when the network is cut in two, with each way to choose a leader",
          &partition_scenario::run};
}

}  // namespace lockstep::scenarios
