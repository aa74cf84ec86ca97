// The members of the `raft` scenario, and the safety checks on them.
#pragma once

#include "scenarios.hpp"

#include "kit/kv/kv.hpp"
#include "lockstep/raft/node.hpp"
#include "lockstep/rpc/peer.hpp"
#include "lockstep/service/sessions.hpp"
#include "lockstep/sim/check/durability.hpp"
#include "lockstep/sim/check/linearizability.hpp"
#include "lockstep/sim/durable_view.hpp"

#include <map>
#include <set>

namespace lockstep::scenarios::raft_scenario {

using namespace raft;
using peer_type = basic_rpc_peer<sim::env>;
using sim::check::value_id;

inline constexpr const char* cluster_name = "raft";
inline constexpr const char* client_purpose = "client";
inline constexpr std::uint32_t propose_method = 1;   // a session_request -> a session_response
inline constexpr std::uint32_t read_method = 2;      // a key -> a value; not found: nothing
inline constexpr std::uint32_t change_method = 3;    // a change_list; none: leave the joint configuration
inline constexpr std::uint32_t transfer_method = 4;  // a node
inline constexpr std::uint32_t refused_leader = 1;   // this node is not the leader
inline constexpr std::uint32_t refused_unknown = 2;

inline value_id value_of(std::string_view text) {
  value_id number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

struct member;

// The facts collected from the nodes so far, for the safety checks.
struct observations {
  std::map<term_t, node_id> leaders;
  std::map<term_t, index_t> committed_in;                      // as far as nodes of that term knew
  std::map<std::pair<term_t, index_t>, std::uint64_t> chains;  // from the last record of each log
  std::map<node_id, std::pair<term_t, index_t>> led;           // by leader: its term and its last index
  placed_configuration in_force;                               // the last that is known to be committed
  std::vector<placed_configuration> may_come;                  // later ones in any node's log
};

// The scenario's model of the group, and its invariants.
struct model {
  explicit model(sim::simulation& of) : run(of) {}

  sim::simulation& run;
  node_options options;
  std::size_t keys = 1;
  std::size_t filler = 1;              // the bound of the random padding of values
  duration slow = 100ms;               // the longest pause between a client's requests
  std::size_t members = 3;             // at first
  std::size_t nodes = 3;               // those, and others that may become members
  node_id damaged = 0;                 // the node whose disk has lost data
  index_t held_by_damaged = 0;         // its acknowledged index before that, until it is checked
  index_t provable_by_damaged = 0;     // how much of that its files still prove
  node_id witness = 0;                 // the only one that may become a witness
  node_id firewalled = 0;              // no member can connect to it; it connects to them
  bool changes = false;                // the operator changes members and transfers leadership
  bool eager_snapshots = false;        // the leader takes one after each proposal, so transfers are common
  std::vector<member*> live;           // by id - 1; null: down
  std::vector<position> applied;       // by index - 1, by whichever node was first
  std::vector<std::uint64_t> answers;  // by client
  value_id values = 0;
  std::uint64_t conversations = 0;
  sim::check::kv_history history;
  std::vector<sim::durable_view> disks;
  std::vector<std::unique_ptr<sim::check::durability_oracle<sim::durable_view>>> oracles;

  observations observed;

  [[nodiscard]] std::uint64_t now() const { return static_cast<std::uint64_t>(run.in().elapsed().count()); }
  [[nodiscard]] std::string text_of(value_id value) const {
    return value == sim::check::absent ? "" : std::to_string(value) + std::string(value * 7919 % filler, '.');
  }
  /// The members as the latest leader knows them. Empty if there is no leader.
  [[nodiscard]] configuration now_members() const;

  // State machine safety: no two nodes apply different records of one index (paper, figure 3).
  void saw(const position& at) {
    if (applied.size() < at.index) applied.resize(at.index);
    position& first = applied[at.index - 1];
    if (first.index == 0) first = at;
    sim::simulation::require(first == at,
                             "two nodes have applied different records of index " + std::to_string(at.index));
  }

  // An acknowledged record must be durable on a quorum of the committed configuration or of the latest one.
  void acknowledged(const position& at, const configuration& committed, const configuration& counting) {
    const auto holds = [&](node_id id) -> std::optional<bool> {
      auto& oracle = *oracles[id - 1];
      if (id == damaged) return true;
      if (id != witness) return !oracle.must_hold(at);
      const std::optional<position> last = oracle.last_durable();  // a witness stores different records
      return last && last->index >= at.index;
    };
    const bool enough =
        committed.voters.vote(holds) == vote_result::won || counting.voters.vote(holds) == vote_result::won;
    sim::simulation::require(
        enough, "record " + std::to_string(at.index) + " was acknowledged, and is not durable on a quorum");
  }

  void keep_looking() {
    look();
    run.in().at(run.in().elapsed() + 5ms, [this] { keep_looking(); });
  }
  void look();
  void look_at(const member& at);
};

// A state machine that lets the scenario see what is applied.
template <class Machine>
struct watched {
  Machine& machine;
  model& in;

  void apply(const entry& next, byte_buffer& result) {
    in.saw(next.at);
    machine.apply(next, result);
  }
  awaitable<void> snapshot(snapshot_sink& to) { return machine.snapshot(to); }
  awaitable<void> restore(snapshot_source& from) { return machine.restore(from); }
};

// --- members

inline std::string address_of(node_id id) { return "n" + std::to_string(id) + ":7000"; }

struct member {
  member(sim::env& on, model& in) : env(on), group(in), sessions(keys), seen{sessions, in} {}
  member(const member&) = delete;
  ~member() {
    if (node) group.live[node->core().id() - 1] = nullptr;
  }

  using machine_type = watched<raft::sessions<kv::machine>>;
  using node_type = basic_node<sim::env, machine_type>;

  sim::env& env;
  model& group;
  kv::machine keys;
  raft::sessions<kv::machine> sessions;
  machine_type seen;
  std::unique_ptr<node_type> node;
  rpc_service service;

  static void refuse(rpc_reply& out, error_code why) {
    out.fail(why == errc::timed_out ? refused_unknown : refused_leader, why.message());
  }

  awaitable<void> propose(const rpc_request& in, rpc_reply& out) {
    const raft::outcome done = co_await node->propose(in.arguments, 2s);
    if (!done.ok()) {
      refuse(out, done.error);
      co_return;
    }
    group.acknowledged(done.at, node->core().members_at(node->core().commit()), node->core().members());
    out.body().append(done.result.view());
    if (group.eager_snapshots) (void)co_await node->snapshot(0s);
  }

  awaitable<void> read(const rpc_request& in, rpc_reply& out) {
    const error_code ec = co_await node->read_barrier(2s);
    if (ec) {
      refuse(out, ec);
      co_return;
    }
    if (const kv::item* const found = keys.find(as_text(in.arguments))) out.body().append(as_bytes(found->value));
  }

  awaitable<void> change_members(const rpc_request& in, rpc_reply& out) {
    const std::optional<change_list> list = decode_changes(in.arguments);
    sim::simulation::require(list.has_value(), "a list of changes could not be decoded");
    change_error why{};
    error_code ec = errc::not_leader;
    if (!group.changes) {
      // The request arrived after the scenario stopped making changes.
    } else if (list->changes.empty())
      ec = co_await node->leave_joint(2s, why);
    else
      ec = co_await node->change_members(*list, 2s, why);
    if (ec) refuse(out, ec);
  }

  awaitable<void> transfer(const rpc_request& in, rpc_reply& out) {
    const error_code ec = co_await node->transfer(load_le<node_id>(in.arguments.data()));
    if (ec) refuse(out, ec);
  }
};

inline configuration model::now_members() const {
  term_t newest = 0;
  configuration found;
  for (const member* const each : live) {
    if (!each || each->node->core().role() != role::leader || each->node->core().term() <= newest) continue;
    newest = each->node->core().term();
    found = each->node->core().members();
  }
  return found;
}

inline void model::look() {
  for (const member* const each : live) {
    if (each) look_at(*each);
  }
}

// Checks the invariants of one node (paper, figure 3).
inline void model::look_at(const member& at) {
  const auto& core = at.node->core();
  const std::string name = "node " + std::to_string(core.id());
  const std::string broken = at.node->settled() ? core.broken_rule() : "";
  sim::simulation::require(broken.empty(), name + ": " + broken);
  // Log matching: a record's chain covers all earlier records.
  const position last = at.node->log().last();
  if (core.id() != witness && last.index != 0) {
    const auto [first, is_new] = observed.chains.try_emplace({last.epoch, last.index}, last.chain);
    sim::simulation::require(first->second == last.chain, name + " has another history up to record " +
                                                              std::to_string(last.index) + " of the same term");
  }
  const placed_configuration its{core.members_index(), core.members()};
  if (its.index > observed.in_force.index) {
    if (its.index <= core.commit()) {
      observed.in_force = its;
      std::erase_if(observed.may_come, [&](const auto& each) { return each.index <= its.index; });
    } else if (std::none_of(observed.may_come.begin(), observed.may_come.end(),
                            [&](const auto& each) { return each.index == its.index && each.config == its.config; })) {
      observed.may_come.push_back(its);
    }
  }
  index_t& upto = observed.committed_in[core.term()];
  upto = std::max(upto, core.commit());
  if (core.role() != role::leader) return;
  const auto [leader, is_new] = observed.leaders.try_emplace(core.term(), core.id());
  sim::simulation::require(leader->second == core.id(), "two nodes have led term " + std::to_string(core.term()));
  auto& [term, reached] = observed.led[core.id()];
  if (std::exchange(term, core.term()) == core.term()) {
    sim::simulation::require(last.index >= reached, name + " has truncated records while it led");
  } else {
    // Leader completeness. The length is enough, since saw() would catch a different record. Only earlier terms count:
    // a late vote may elect this node after a later leader has committed more.
    for (const auto& [in_term, index] : observed.committed_in) {
      sim::simulation::require(in_term >= core.term() || last.index >= index,
                               name + " leads and lacks a committed record");
    }
  }
  reached = last.index;
}

inline void add_methods(member& self) {
  self.service.on(propose_method,
                  [&self](const rpc_request& asked, rpc_reply& out) { return self.propose(asked, out); });
  self.service.on(read_method, [&self](const rpc_request& asked, rpc_reply& out) { return self.read(asked, out); });
  self.service.on(change_method,
                  [&self](const rpc_request& asked, rpc_reply& out) { return self.change_members(asked, out); });
  self.service.on(transfer_method,
                  [&self](const rpc_request& asked, rpc_reply& out) { return self.transfer(asked, out); });
}

inline awaitable<void> live(sim::env& on, model& in, node_id id) {
  member self(on, in);
  node_options options = in.options;
  options.cluster = cluster_name;
  options.directory = "/data";
  options.log.max_unsynced_bytes = 16u << 20;
  options.core.id = id;
  options.witness = id == in.witness;
  for (node_id each = 1; each <= in.members && id <= in.members; ++each) options.members[each] = address_of(each);
  self.node = co_await member::node_type::open(on, options, self.seen);
  in.live[id - 1] = &self;
  if (id == in.damaged) {
    const index_t held = std::exchange(in.held_by_damaged, 0);
    const node_status has = self.node->status();
    sim::simulation::require(has.durable >= held || has.refill >= in.provable_by_damaged,
                             "a damaged node has forgotten what it has lost");
  }
  add_methods(self);
  error_code ec;
  server_options serving;
  serving.channel = self.node->hello();
  basic_server<sim::env> server(on, on.listen(address("0.0.0.0", 7000), ec), serving);
  if (ec) throw system_error(ec, "listen");
  if (id != in.firewalled) {
    server.on(raft_purpose, [&self](basic_channel<sim::env>& from) { return self.node->serve(from); });
  }
  server.on(client_purpose, self.service);
  task_group running(on.get_executor());
  running.spawn(server.run());
  running.spawn(self.node->run());
  std::exception_ptr failure;
  try {
    co_await running.join();
  } catch (...) {
    failure = std::current_exception();  // rethrown when the node is closed
  }
  try {
    co_await self.node->close();
  } catch (const system_error&) {
    // The error that ended the node is the root cause.
  }
  if (failure) std::rethrow_exception(failure);
}

// A node may stop on a disk error. Only the damaged node may find corruption, and none may break Raft's rules.
inline void may_end(const model& in, sim::node& ended) {
  if (!ended.failure()) return;
  try {
    std::rethrow_exception(ended.failure());
  } catch (const system_error& error) {
    const bool is_ours = error.code().category() == lockstep_category();
    const bool forgiven = !is_ours || error.code() == errc::log_failed || error.code() == errc::closed ||
                          (error.code() == errc::corrupt && ended.index + 1 == in.damaged);
    sim::simulation::require(forgiven, ended.name + " has ended: " + error.what());
  }
}

// --- steps of a scenario, in raft.cpp

/// Starts the members, the clients and the operator.
void add_nodes(model& in, std::size_t clients);
/// Requires that every client gets more answers.
void served_again(model& in, const std::string& when);
/// Requires that every member catches up with what is committed by now.
void all_catch_up(model& in);

}  // namespace lockstep::scenarios::raft_scenario
