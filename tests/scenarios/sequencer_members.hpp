// The members of the `sequencer` scenario, the appointment of leaders, and the safety checks.
#pragma once

#include "scenarios.hpp"

#include "../sequencer/wires.hpp"

#include "lockstep/base/fields.hpp"
#include "lockstep/sequencer/session.hpp"
#include "lockstep/sim/check/durability.hpp"
#include "lockstep/sim/check/total_order.hpp"
#include "lockstep/sim/durable_view.hpp"

#include <map>
#include <set>

namespace lockstep::scenarios::sequencer_scenario {

using namespace sequencer;
using sequencer::test::channel_type;
using sequencer::test::node_type;
using sequencer::test::wires;

inline constexpr const char* client_purpose = "client";
inline constexpr std::uint8_t hello_kind = 1;   // node: log time
inline constexpr std::uint8_t submit_kind = 2;  // client: sender, n, since_ns, payload
inline constexpr std::uint8_t answer_kind = 3;  // node: sender, n, status, index

struct member;

// Identifies a message.
struct message_name {
  sender_id sender = 0;
  std::uint64_t n = 0;
  friend bool operator==(const message_name&, const message_name&) = default;
};

// An application's state. It survives restarts if `remembers` is set.
struct memory {
  std::vector<message_name> messages;
  position last;
  std::map<sender_id, std::uint64_t> newest;
  bool has_order = false;  // the node has accepted an epoch
  epoch_t epoch = 0;       // the node's epoch; never decreases
};

// The state of the stand-in for an election.
struct appointments {
  duration patience = 3s;  // a new leader is appointed after this long without progress
  double restless = 0;     // the probability of a needless appointment
  epoch_t last_epoch = 0;
  node_id last_leader = 0;
  duration progress_at{0};
};

// The clients' pace and progress.
struct workload {
  duration slow = 100ms;                // the longest pause between a client's messages
  bool quiet = false;                   // the clients submit no new messages
  std::vector<std::uint64_t> ordered;   // messages of each client
  std::vector<sender_id> last_senders;  // by client
};

// The scenario's model of the group, and its invariants.
struct model {
  explicit model(sim::simulation& of) : run(of), random(of.random("election")) {}

  sim::simulation& run;
  sim::random_stream random;
  node_options options;
  channel_options channel;
  std::size_t nodes = 3;
  bool quorum = true;
  bool remembers = false;  // applications keep their state across restarts
  workload load;
  appointments appointing;
  bool closes = false;           // nodes are sometimes closed gracefully
  std::vector<member*> live;     // by id - 1; null: down
  std::vector<memory> programs;  // by id - 1
  std::vector<std::size_t> pending;
  sender_id senders = 1000;  // the last id; distinct from node ids
  std::map<sender_id, std::uint64_t> hashes;
  std::map<sender_id, std::uint64_t> spoke_ns;  // when each was last delivered, in log time
  std::uint64_t log_time_ns = 0;
  sim::check::total_order order;
  std::vector<std::pair<position, message_name>> places;  // by index - 1, as first delivered
  std::map<epoch_t, node_id> leaders;
  index_t everywhere = 0;  // all nodes have delivered this message under one leader, so no mode may lose it
  std::vector<sim::durable_view> disks;
  std::vector<std::unique_ptr<sim::check::durability_oracle<sim::durable_view>>> oracles;

  [[nodiscard]] std::uint64_t now() const { return static_cast<std::uint64_t>(run.in().elapsed().count()); }

  void deliver(node_id to, const sequencer::delivered& next);
  void roll_back(node_id from, index_t keep);
  void announced_epoch(node_id by, epoch_t epoch);
  void acknowledged(const message_name& what, index_t index);
  void session_ended(sender_id sender) const;
  void look();
  void note_common_messages();
  void look_at(const member& at);
  void keep_looking() {
    look();
    run.in().at(run.in().elapsed() + 5ms, [this] { keep_looking(); });
  }
  void keep_electing() {
    const bool wanted = std::any_of(pending.begin(), pending.end(), [](std::size_t each) { return each != 0; });
    if (!wanted && !load.quiet) appointing.progress_at = run.in().elapsed();
    if (run.in().elapsed() - appointing.progress_at > appointing.patience ||
        (appointing.restless != 0 && random.chance(appointing.restless)))
      appoint();
    run.in().at(run.in().elapsed() + 50ms, [this] { keep_electing(); });
  }
  void appoint();
  void keep_closing();
  void close(node_id id);
  void close_alone(node_id id);
};

inline std::uint64_t hash_of(const message_name& what, bytes_view payload) {
  return xxh3_64(payload) + what.sender * 31 + what.n;
}

// --- nodes

struct member final : program {
  member(sim::env& on, model& in, node_id its_id)
      : env(on), group(in), id(its_id), over(on, its_id, in.options.members, in.channel) {}
  member(const member&) = delete;
  ~member() override {
    if (node) group.live[id - 1] = nullptr;
  }

  void deliver(const sequencer::delivered& next) override { group.deliver(id, next); }
  void taken_back(index_t keep) override {
    // truncating() cannot show messages that the application remembers from before a restart.
    const bool is_shown = keep == 0 || truncated_after == keep;
    sim::simulation::require(is_shown,
                             "node " + std::to_string(id) + " rolls back messages without calling truncating() first");
    group.roll_back(id, keep);
  }
  void truncating(index_t first, index_t last) override {
    truncated_after = first - 1;
    sim::simulation::require(first > group.everywhere, "a message that all nodes have delivered is truncated");
    const bool is_there = node->log().last().index == last && node->log().position_at(first);
    sim::simulation::require(is_there, "truncating() names messages that are no longer in the log");
  }
  bool post(const message& of) override {
    group.announced_epoch(id, of.epoch);
    return over.post(of);
  }
  void answered(const answer& of) override {
    const auto to = clients->find(of.sender);
    if (to != clients->end()) say(*to->second, of);
  }

  static void say(channel_type& to, const answer& of) {
    byte_buffer bytes;
    field_writer(bytes).number(of.sender).number(of.n).number(std::uint64_t(of.status)).number(of.index);
    (void)to.try_send(answer_kind, 0, bytes.view());
  }

  /// Serves a client. The coroutine may outlive this object, so it shares ownership of `clients`.
  awaitable<void> serve(channel_type& from) {
    struct place {
      std::shared_ptr<std::map<sender_id, channel_type*>> of;
      channel_type& gone;
      ~place() {
        std::erase_if(*of, [this](const auto& each) { return each.second == &gone; });
      }
    } const shown{clients, from};
    byte_buffer hello;
    field_writer(hello).number(node->log_time_ns());
    co_await from.send(hello_kind, 0, hello.view());
    for (;;) {
      const frame_view frame = co_await from.receive();
      field_reader fields(frame.payload);
      submission of;
      of.sender = fields.number<sender_id>();
      of.n = fields.number<std::uint64_t>();
      of.since_ns = fields.number<std::uint64_t>();
      of.payload = fields.rest();
      (*clients)[of.sender] = &from;
      if (!node->try_submit(of)) say(from, {of.sender, of.n, submit_status::not_leader, 0});
    }
  }

  sim::env& env;
  model& group;
  const node_id id;
  wires over;
  std::shared_ptr<std::map<sender_id, channel_type*>> clients = std::make_shared<std::map<sender_id, channel_type*>>();
  std::unique_ptr<node_type> node;
  index_t truncated_after = 0;  // the last index that the latest truncating() kept
};

inline awaitable<void> live(sim::env& on, model& in, node_id id) {
  member self(on, in, id);
  node_options options = in.options;
  options.core.id = id;
  memory& has = in.programs[id - 1];
  if (!in.remembers) {
    has.messages.clear();
    has.newest.clear();
    has.last = position();
  }
  options.has = has.last;
  if (in.quorum) sim::simulation::require(in.order.restarted(id, has.last.index));
  self.node = co_await node_type::open(on, options, self);
  in.live[id - 1] = &self;
  self.over.on_purpose(client_purpose, [&self](channel_type& from) { return self.serve(from); });
  task_group connections(on.get_executor());
  connections.spawn(self.over.run(on, *self.node));
  std::exception_ptr failure;
  try {
    co_await self.node->run();
  } catch (...) {
    failure = std::current_exception();  // rethrown when the node is closed
  }
  connections.cancel();
  try {
    co_await connections.join();
    co_await self.node->close();
  } catch (const system_error&) {
    // The error that ended the node is the root cause.
  }
  if (failure) std::rethrow_exception(failure);
}

// A node may stop on a disk error, but not on a protocol violation.
inline void may_end(sim::node& ended) {
  if (!ended.failure()) return;
  try {
    std::rethrow_exception(ended.failure());
  } catch (const system_error& error) {
    const bool is_ours = error.code().category() == lockstep_category();
    const bool forgiven = !is_ours || error.code() == errc::log_failed || error.code() == errc::closed;
    sim::simulation::require(forgiven, ended.name + " has ended: " + error.what());
    const bool for_checkpoint = std::string_view(error.what()).find("checkpoint") != std::string_view::npos;
    sim::simulation::require(!for_checkpoint || !is_disk_full(error.code()),
                             ended.name + " stopped because an optional checkpoint did not fit on the disk");
  }
}

inline void model::deliver(node_id to, const sequencer::delivered& next) {
  const std::string name = "node " + std::to_string(to);
  const message_name what{next.message.sender, next.message.n};
  memory& has = programs[to - 1];
  const std::uint64_t hash = hash_of(what, next.message.payload);
  if (quorum) {
    sim::simulation::require(order.delivered(to, next.at.index, what.sender, what.n, hash, now()));
    if (places.size() < next.at.index) places.emplace_back(next.at, what);
    sim::simulation::require(places[next.at.index - 1].first == next.at,
                             name + " has another history up to message " + std::to_string(next.at.index));
  }
  sim::simulation::require(next.at.index == has.last.index + 1, name + " leaves a gap");
  sim::simulation::require(hashes.contains(hash), name + " delivers a message that was never submitted");
  sim::simulation::require(next.at.epoch >= has.last.epoch, name + " goes back to an older epoch");
  std::uint64_t& newest = has.newest[what.sender];
  sim::simulation::require(what.n == newest + 1, name + " delivers message " + std::to_string(what.n) + " of sender " +
                                                     std::to_string(what.sender) + " after its message " +
                                                     std::to_string(newest));
  newest = what.n;
  log_time_ns = std::max(log_time_ns, next.message.time_ns);
  spoke_ns[what.sender] = std::max(spoke_ns[what.sender], next.message.time_ns);
  has.messages.push_back(what);
  has.last = next.at;
  appointing.progress_at = run.in().elapsed();
}

inline void model::roll_back(node_id from, index_t keep) {
  sim::simulation::require(!quorum, "node " + std::to_string(from) + " rolls back delivered messages");
  memory& has = programs[from - 1];
  for (; has.messages.size() > keep; has.messages.pop_back()) --has.newest[has.messages.back().sender];
  has.last = keep == 0 ? position() : *live[from - 1]->node->log().position_at(keep);
}

// An epoch must be durable before a node sends it to others.
inline void model::announced_epoch(node_id by, epoch_t epoch) {
  epoch_t& latest = programs[by - 1].epoch;
  if (epoch <= latest) return;
  latest = epoch;
  const auto file = run.in().nodes()[by - 1]->storage.bytes("/data/hard_state", sim::view::durable);
  epoch_t durable = 0;
  for (std::size_t slot = 0; file && slot < raft::hard_state_format::slots; ++slot) {
    const std::size_t size = raft::hard_state_format::slot_bytes;
    if (file->size() < (slot + 1) * size) break;
    const auto found =
        raft::hard_state_format::slot<hard_state>::decode(bytes_view(*file).subspan(slot * size, size), slot);
    if (found) durable = std::max(durable, found->state.epoch);
  }
  sim::simulation::require(durable >= epoch, "node " + std::to_string(by) + " announces epoch " +
                                                 std::to_string(epoch) + ", which is not durable");
}

// An acknowledged message must be delivered, and durable on a majority.
inline void model::acknowledged(const message_name& what, index_t index) {
  if (!quorum || index == 0) return;
  const std::string name = "message " + std::to_string(index);
  sim::simulation::require(index <= places.size() && places[index - 1].second == what,
                           name + " was acknowledged, but no node has delivered it");
  if (random.below(5) != 0) return;  // the oracles are expensive
  const auto holds = [&](const auto& each) { return !each->must_hold(places[index - 1].first); };
  const auto have = static_cast<std::size_t>(std::count_if(oracles.begin(), oracles.end(), holds));
  sim::simulation::require(have > nodes / 2, name + " was acknowledged, and is not durable on a majority");
}

// A session may end only when it has expired, even at a leader that was cut off.
inline void model::session_ended(sender_id sender) const {
  const auto spoke = spoke_ns.find(sender);
  if (!quorum || spoke == spoke_ns.end()) return;
  constexpr std::uint64_t some = 10'000'000;  // log time runs a little ahead of the messages' timestamps
  sim::simulation::require(log_time_ns - spoke->second + some > options.core.senders.expiry_ns,
                           "a session has ended before it expired");
}

inline void model::note_common_messages() {
  index_t common = std::numeric_limits<index_t>::max();
  for (const member* const each : live) {
    if (!each || !each->node->settled()) return;
    const auto& core = each->node->core();
    if (core.hard().accepted != core.epoch() || core.hard() != live[0]->node->core().hard()) return;
    common = std::min(common, core.delivered());
  }
  everywhere = std::max(everywhere, common);
}

inline void model::look() {
  note_common_messages();
  const member* other = nullptr;
  for (const member* const each : live) {
    if (!each) continue;
    look_at(*each);
    if (!quorum || !each->node->settled() || random.below(10) != 0) continue;
    if (other && other->node->core().delivered() == each->node->core().delivered()) {
      sim::simulation::require(other->node->core().senders() == each->node->core().senders(),
                               "two nodes have delivered the same, but their sender tables differ");
    }
    other = each;
  }
}

inline void model::look_at(const member& at) {
  const auto& core = at.node->core();
  const std::string name = "node " + std::to_string(at.id);
  if (!at.node->settled()) return;
  const std::string broken = core.broken_rule();
  sim::simulation::require(broken.empty(), name + ": " + broken);
  epoch_t& epoch = programs[at.id - 1].epoch;
  sim::simulation::require(core.epoch() >= epoch, name + " has forgotten an epoch");
  epoch = core.epoch();
  programs[at.id - 1].has_order = core.hard().accepted != 0;
  if (core.role() != role::leader) return;
  const auto [leader, is_new] = leaders.try_emplace(core.epoch(), at.id);
  sim::simulation::require(leader->second == at.id, "two nodes have led epoch " + std::to_string(core.epoch()));
}

// Appoints a leader and notifies some nodes. The others learn of it from the leader's messages.
inline void model::appoint() {
  appointing.progress_at = run.in().elapsed();
  std::vector<member*> candidates;
  for (member* const each : live) {
    const auto& machine = run.in().nodes()[each ? each->id - 1 : 0];
    if (each && machine->running() && !machine->paused()) candidates.push_back(each);
  }
  if (candidates.empty()) return;
  // An election may miss its leader's restart and appoint it again in the same epoch.
  const auto again = std::find_if(candidates.begin(), candidates.end(),
                                  [this](const member* each) { return each->id == appointing.last_leader; });
  const bool is_again = again != candidates.end() && random.chance(0.1);
  const node_id chosen = is_again ? appointing.last_leader : candidates[random.below(candidates.size())]->id;
  const epoch_t epoch = is_again ? appointing.last_epoch : appointing.last_epoch += 1 + random.below(2);
  appointing.last_leader = chosen;
  for (member* const each : candidates) {
    if (each->id != chosen && !random.chance(0.3)) continue;
    const auto notify = [each, chosen, epoch] {
      if (each->id == chosen)
        (void)each->node->lead(epoch);
      else
        (void)each->node->follow(chosen, epoch);
    };
    asio::post(each->env.get_executor(), notify);
  }
}

// Closes a node gracefully. The simulation restarts it.
inline void model::close(node_id id) {
  member* const chosen = live[id - 1];
  if (!chosen || run.in().nodes()[id - 1]->paused()) return;
  asio::co_spawn(chosen->env.get_executor(), chosen->node->close(), asio::detached);
}

inline void model::keep_closing() {
  if (!closes) return;
  node_id chosen = 1 + random.below(nodes);
  bool leads = false;
  for (member* const each : live) {  // prefer a leader
    if (!each || each->node->core().role() != role::leader || !random.chance(0.3)) continue;
    chosen = each->id;
    leads = true;
  }
  if (leads && !quorum && random.chance(0.5))
    close_alone(chosen);
  else
    close(chosen);
  run.in().at(run.in().elapsed() + std::chrono::milliseconds(500 + random.below(5000)), [this] { keep_closing(); });
}

// Isolates a leader and closes it, so the others continue without its last messages. Kills it again when their log may
// be as long as its own was, while its checkpoint still covers the truncated messages.
inline void model::close_alone(node_id id) {
  sim::world& world = run.in();
  const auto with_others = [this, &world, id](auto act) {
    sim::node& alone = *world.nodes()[id - 1];
    for (std::size_t other = 0; other != nodes; ++other) {
      if (other == id - 1) continue;
      act(alone, *world.nodes()[other]);
      act(*world.nodes()[other], alone);
    }
  };
  with_others([&world](auto& from, auto& to) { world.net().block(from, to); });
  duration at = world.elapsed() + std::chrono::milliseconds(random.below(500));
  world.at(at, [this, id] { close(id); });
  world.at(at += 10ms, [this, &world, with_others] {
    with_others([&world](auto& from, auto& to) { world.net().unblock(from, to); });
    appoint();
  });
  world.at(at += std::chrono::milliseconds(random.below(3000)), [this, &world, id] {
    if (!closes) return;
    world.nodes()[id - 1]->crash();
    world.nodes()[id - 1]->start();
  });
}

}  // namespace lockstep::scenarios::sequencer_scenario
