// The `catchup` scenario's model of the source and its followers.
#pragma once

#include "scenarios.hpp"

#include "lockstep/catchup/follower.hpp"
#include "lockstep/catchup/source.hpp"
#include "lockstep/rpc/link.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/sim/check/convergence.hpp"
#include "lockstep/sim/check/durability.hpp"
#include "lockstep/sim/durable_view.hpp"

#include <deque>
#include <set>
#include <unordered_map>

namespace lockstep::scenarios::catchup_scenario {

using log_type = basic_append_log<sim::env>;
using sim::check::violation;
using sim::check::detail::text;

inline constexpr const char* purpose = "catchup";
inline constexpr const char* snapshot_path = "/snapshot";

// One incarnation of the source. It appends in a single epoch and never truncates.
struct incarnation {
  epoch_t epoch = 0;
  std::vector<position> records;  // from index 1, including compacted ones
  [[nodiscard]] bool holds(const position& at) const {
    if (at.index == 0) return at == position{};
    return at.index <= records.size() && records[at.index - 1] == at;
  }
};

// The scenario's view of a follower.
struct replica {
  replica(sim::node& runs, node_id number) : on(runs), id(number), disk(runs.storage), oracle(disk, "/log") {}
  sim::node& on;
  node_id id;
  sim::durable_view disk;
  sim::check::durability_oracle<sim::durable_view> oracle;
  bool stranger = false;  // it belongs to another cluster
  log_options log;
  follower_options options;
  bool keeps_all = false;  // does not follow a source that has nothing in common with it
  duration compacts_every{0};
  std::set<std::uint64_t> given_up;      // chains of the diverged records that it truncated
  std::set<std::uint64_t> snapshots{0};  // last chains of its durable snapshots; 0 is the empty log
  index_t compacted_to = 0;              // by its program
  position checked;                      // the last acknowledged position that was verified

  // These are null while it is down.
  sim::env* env = nullptr;
  log_type* keeps = nullptr;
  basic_follower<sim::env>* follows = nullptr;
};

struct model {
  struct appended {
    position at;
    std::uint64_t payload_hash = 0;
    std::uint64_t previous = 0;  // chain
  };

  sim::node* source_node = nullptr;
  std::deque<incarnation> incarnations;                 // of the source; number i uses node id first_source_id + i
  std::unordered_map<std::uint64_t, appended> records;  // by chain, including lost ones
  index_t most = 0;                                     // the highest index so far
  std::deque<replica> replicas;
  violation broken;

  log_options log;
  source_options options;
  channel_options channel;
  duration compacts_every{0};
  std::uint64_t longest = 0;  // payload of a record
  double slow = 0;            // how often the source's writer pauses
  epoch_t least_epoch = 1;    // the operator's minimum for the source's next start
  bool quiet = false;         // the writer has stopped
  bool one_more = false;      // except for one more record
  static constexpr node_id first_source_id = 100;

  // These are null while the source is down.
  log_type* log_of_source = nullptr;
  basic_source<sim::env>* source = nullptr;

  // Stores a violation for the next look(), because throwing would end the program that found it.
  void must(const violation& found) {
    if (found && !broken) broken = found;
  }
  void must(bool holds, const std::string& what) {
    if (!holds) must(violation(what));
  }
  [[nodiscard]] epoch_t highest_epoch() const {
    epoch_t highest = 0;
    for (const incarnation& each : incarnations) highest = std::max(highest, each.epoch);
    return highest;
  }

  // Checks that a source appended each record from `first` on, and that `by` holds it, if given.
  void see_copy(log_type& of, index_t first, const incarnation* by = nullptr) {
    typename log_type::read_place place;
    place.next = first;
    while (place.next <= of.last().index) {
      for (const record each : of.read(place, 64 << 10, visibility::staged)) {
        const auto known = records.find(each.chain);
        const bool true_copy = known != records.end() && known->second.payload_hash == xxh3_64(each.payload);
        if (true_copy && (!by || by->holds(each.position()))) continue;
        must(false, of.directory() + " holds " + text(each.position()) + ", which its source never appended");
      }
    }
  }
};

/// Publishes a pointer into a program for as long as the program lives.
template <class T>
struct shown {
  T*& place;
  shown(T*& pointer, T& to) : place(pointer) { place = &to; }
  shown(const shown&) = delete;
  ~shown() { place = nullptr; }
};

inline std::unique_ptr<log_type> usable(log_type::open_result opened) {
  if (!opened.log) throw std::logic_error("the log is corrupt: " + opened.report.reason);
  return std::move(opened.log);
}

inline awaitable<void> join_and_close(task_group& tasks, log_type& log) {
  std::exception_ptr failure;
  try {
    co_await tasks.join();
  } catch (...) {
    failure = std::current_exception();  // rethrown when the log is closed
  }
  try {
    co_await log.close();
  } catch (const system_error&) {
    // The error that ended the tasks is the root cause.
  }
  if (failure) std::rethrow_exception(failure);
}

}  // namespace lockstep::scenarios::catchup_scenario
