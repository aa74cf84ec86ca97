// The `cityhall` scenario's model of the leader's history and the nodes' states.
#pragma once

#include "scenarios.hpp"

#include "cityhall/node.hpp"
#include "lockstep/rpc/peer.hpp"
#include "lockstep/sim/check/convergence.hpp"
#include "lockstep/sim/check/durability.hpp"
#include "lockstep/sim/check/linearizability.hpp"
#include "lockstep/sim/check/read_your_writes.hpp"
#include "lockstep/sim/durable_view.hpp"

namespace lockstep::scenarios::cityhall_scenario {

using namespace cityhall;
using peer_type = basic_rpc_peer<sim::env>;
using sim::check::value_id;

inline void must(const sim::check::violation& found) { sim::simulation::require(found); }

inline value_id value_of(std::string_view text) {
  value_id number = 0;
  std::from_chars(text.data(), text.data() + text.size(), number);
  return number;
}

// The leader's epochs across restarts and restores.
struct leader_epochs {
  epoch_t last = 0;     // on its current disk
  epoch_t highest = 0;  // on any of its disks
  epoch_t lost = 0;     // the highest epoch before the last restore
  epoch_t least = 0;    // the minimum for the leader's next start
};

// The shape of the clients' requests.
struct workload {
  std::size_t keys = 1;
  std::size_t value_bytes = 1;
  duration slow = 100ms;  // the longest pause between a client's requests
};

// The scenario's model of the cluster.
struct city {
  explicit city(sim::simulation& of) : run(of) {}

  using writes = std::map<std::string, value_id>;
  struct known_record {
    position at;
    writes changes;
    std::uint64_t batches = 0;  // the data records up to here
  };

  sim::simulation& run;
  shipping::node_options options;
  workload load;
  std::vector<node*> stores;           // by node; null while down
  std::vector<bool> went_along;        // by node: it has joined the history after the last restore
  std::vector<std::uint64_t> answers;  // by client
  std::vector<position> remembered;    // each client's last position; survives its restarts
  position last_before_restore;        // lost, unless the copy was recent
  value_id values = 0;
  std::uint64_t conversations = 0;
  std::vector<known_record> records;  // the leader's history, from index 1
  sim::check::kv_history history;
  sim::check::read_your_writes sessions;
  sim::check::convergence nodes;
  std::optional<sim::durable_view> leader_disk;
  std::optional<sim::check::durability_oracle<sim::durable_view>> oracle;
  std::size_t restores = 0;     // how often the leader's disk was replaced
  bool chaotic = true;          // until the faults are over
  bool continues_copy = false;  // the leader has not started since the last restore
  leader_epochs epochs;
  bool leader_is_foreign = false;           // its history shares nothing with the replicas'
  bool may_replace = false;                 // replicas may take any history
  std::vector<std::uint64_t> kept_entries;  // by node: the entries that it must keep until may_replace

  [[nodiscard]] std::uint64_t now() const { return static_cast<std::uint64_t>(run.in().elapsed().count()); }

  // Adds a record that is durable at the leader.
  void add_record(const record& applied) {
    if (applied.index <= records.size()) return;
    sim::simulation::require(applied.index == records.size() + 1, "the leader passed over a record");
    const std::uint64_t earlier = records.empty() ? 0 : records.back().batches;
    known_record& added = records.emplace_back();
    added.batches = earlier + (applied.kind == data_record ? 1 : 0);
    added.at = applied.position();
    if (applied.kind == data_record) {
      const std::optional<write_batch_view> segment = write_batch_view::parse(applied.payload);
      segment->for_each([&added](const entry& each) {
        added.changes[std::string(each.key)] = each.op == operation::del ? sim::check::absent : value_of(each.value);
      });
    }
    commit(added);
  }
  void commit(const known_record& added) {
    for (const auto& [key, value] : added.changes) must(sessions.committed(key, added.at.index, value));
  }

  [[nodiscard]] bool has(const position& at) const {
    return at.index == 0 || (at.index <= records.size() && records[at.index - 1].at == at);
  }
  // Whether a replica's position can be checked. After a restore it may belong to the lost history.
  [[nodiscard]] bool knows(const position& at) const { return restores == 0 || has(at); }

  // The leader may compact only the records that its snapshot covers.
  void look_at_compaction() const {
    if (!stores[0] || stores[0]->replication().log().base().index == 0) return;
    const auto stored = run.in().nodes()[0]->storage.bytes("/data/snapshot", sim::view::cached);
    const auto snapshot = stored ? read_snapshot_summary(*stored) : std::nullopt;
    sim::simulation::require(snapshot && snapshot->at.index >= stores[0]->replication().log().base().index,
                             "the leader has compacted records that no snapshot covers");
    sim::simulation::require(
        options.snapshots.snapshot_after_records != 0 && options.snapshots.keep_log_bytes != UINT64_MAX,
        "the leader has compacted a log that it was told to keep");
  }

  // Nodes at the same record must have the same history and the same state.
  void look() {
    look_at_compaction();
    for (std::size_t i = 0; i < stores.size(); ++i) {
      if (!stores[i]) continue;
      const kv_state& state = stores[i]->data().data();
      if (leader_is_foreign && !may_replace) {
        sim::simulation::require(i == 0 || state.counts().entries >= kept_entries[i],
                                 "a replica gave up its data for a leader that shares nothing with it");
      }
      if (state.at().index == 0 || !knows(state.at())) continue;
      if (state.at().epoch > epochs.lost) went_along[i] = true;
      byte_buffer bytes = flat_bytes(snapshot_head{state.counts(), state.leader_clients(), state.bytes()});
      for (const auto& [key, value] : state.pairs()) field_writer(bytes).text(key).text(value);
      must(nodes.holds(i + 1, state.at(), now(), xxh3_64(bytes.view())));
    }
  }

  // Checks a node that has opened its store at position `at`.
  void opened(std::size_t number, const position& at) const {
    sim::simulation::require(!went_along[number] || at.epoch > epochs.lost || has(at),
                             "a node has gone back to the history that was lost");
  }

  // Resets the model to the records in the restored copy of the leader's disk.
  void restored(std::vector<known_record> kept) {
    must(sim::check::check_linearizable(history).broken());
    ++restores;
    leader_is_foreign = false;
    continues_copy = true;
    epochs.last = 0;
    epochs.lost = epochs.highest;
    went_along.assign(stores.size(), false);
    if (!records.empty()) last_before_restore = records.back().at;
    records = std::move(kept);
    history = sim::check::kv_history();
    sessions = sim::check::read_your_writes();
    for (const known_record& each : records) commit(each);
    nodes = sim::check::convergence();
    oracle->forget();
  }
};

// Publishes a store to the model for as long as it is open.
struct shown {
  node*& place;
  shown(city& in, std::size_t number, node& of) : place(in.stores[number]) { place = &of; }
  shown(const shown&) = delete;
  ~shown() { place = nullptr; }
};

}  // namespace lockstep::scenarios::cityhall_scenario
