// simulation: one run of a scenario with one seed: its world, its faults and its requirements.
#pragma once

#include "lockstep/sim/faults.hpp"

#include <algorithm>
#include <functional>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sim {

/// How a seed is run.
struct run_options {
  run_options() {}

  std::uint64_t seed = 1;
  fault_set without;                               ///< families switched off
  std::optional<std::vector<std::uint32_t>> only;  ///< the numbers of the faults to inject; unset: all
  bool keep_timeline = false;
};

/// One run of a scenario with one seed: its world, its faults and its requirements.
///
/// @code
/// void my_scenario(sim::simulation& run) {
///   sim::node& server = run.add("server", [](sim::env& on) { return my_server(on); });
///   sim::node& client = run.add("client", [](sim::env& on) { return my_client(on); });
///   run.chaos();                                        // faults for half a minute, by this seed
///   run.calm();                                         // ends all faults
///   run.require(run.in().run_until([&] { return done(); }, 30s), "the client got no answer after the faults");
/// }
/// @endcode
///
/// explore.hpp runs a scenario for many seeds. docs/simulation.md has a whole program, tests/scenarios larger ones.
class simulation {
 public:
  /// Starts with no nodes and no faults. explore() and run_seed() make one for each seed.
  explicit simulation(const run_options& options);
  simulation(const simulation&) = delete;

  /// The world, through which a scenario advances time and reaches the network.
  [[nodiscard]] world& in() noexcept { return world_; }
  /// The number that replays this run.
  [[nodiscard]] std::uint64_t seed() const noexcept { return options_.seed; }
  /// Returns this seed's stream for `domain`, at its start. Keep it: a second call gives the same numbers again.
  [[nodiscard]] random_stream random(std::string_view domain) const { return world_.random(domain); }
  /// The faults that were planned, including those that run_options::only leaves out.
  [[nodiscard]] const std::vector<fault_event>& plan() const noexcept { return plan_; }

  /// Adds a node and starts its program. Whenever the program ends, it restarts after a delay.
  node& add(std::string name, node::program runs);
  /// Like add(), for a node that exists already.
  void run(node& host, node::program runs);

  /// Keeps an object alive until the nodes are destroyed.
  void keep(std::shared_ptr<void> used);

  /// Called when a node's program returns or throws, before its restart. Throw to fail the run. The default rethrows
  /// every exception except a system_error, since connections break and disks fail.
  std::function<void(node& ended)> on_end = &forgive_system_errors;
  /// Called when a fault begins, before it changes anything. After a fault that damages(), the node's disk may have
  /// lost data. A checker should then excuse missing data on that copy, but never invented data.
  std::function<void(const fault_event& fault, node& target)> on_fault;

  /// Lets bit_rot and misdirected damage the disks of at most `most` of these nodes, chosen by the seed. Pass the
  /// number of damaged copies that the system tolerates. Call it once, before chaos(); without it no disk is damaged.
  void allow_damage(std::vector<const node*> nodes, std::size_t most);

  /// Runs with this seed's faults for `options.lasts`.
  void chaos(fault_plan_options options = {});

  /// Plans a burst of faults on `targets`, and returns at once, so that the scenario can act meanwhile. Each call draws
  /// other faults, also after calm(). It damages no disk. Do not use chaos() in the same run.
  void disturb(const std::vector<node*>& targets, fault_plan_options options = {});

  /// Ends every fault: partitions end, disks regain their space and speed, and stopped nodes start.
  void calm();

  /// Ends the faults of `survivors` only. The seed leaves each other node crashed, powered off, paused or isolated
  /// until calm(). Use it to check that a quorum makes progress on its own.
  void calm(const std::vector<node*>& survivors);

  /// Adds a line to the timeline and to the run's story, which explain() prints whole.
  void tell(std::string text);
  /// The lines given to tell(), in order.
  [[nodiscard]] const std::vector<timeline_entry>& story() const noexcept { return story_; }

  /// Notes that this run has tried `feature`; see exploration::met.
  void cover(std::string feature) { covered_.insert(std::move(feature)); }
  /// The features given to cover() so far.
  [[nodiscard]] const std::set<std::string>& covered() const noexcept { return covered_; }

  /// @throws requirement_failed with `text` unless `holds`.
  static void require(bool holds, const std::string& text) {
    if (!holds) throw requirement_failed(text);
  }
  /// Throws requirement_failed if a checker found a violation.
  static void require(const std::optional<std::string>& found) {
    if (found) throw requirement_failed(*found);
  }

 private:
  [[nodiscard]] bool is_on(const fault_event& fault) const;
  static schedule_options schedule_of(std::uint64_t seed);
  void draw_network();
  static void forgive_system_errors(node& ended);
  void program_ended(node& ended);
  void restart_later(node& down, duration after);

  // Ends the active faults and disables the planned ones.
  void end_all_faults();
  static void heal(node& broken);
  void keep_down(node& broken, random_stream& random);

  // Reports the start of a fault to the timeline and to on_fault.
  void announce(const fault_event& fault, node& on, std::string text);
  void note(const fault_event& fault, const node& on, std::string text);

  // Runs `undo` when the fault expires, or in calm().
  void undo_later(const fault_event& fault, std::function<void()> undo);
  void begin(const fault_event& fault);
  void reset_connections(const fault_event& fault, node& target);
  void skew_clocks(const fault_event& fault, node& target);
  void fail_next_sync(const fault_event& fault, node& target);
  void fill_disk(const fault_event& fault, node& target);
  void slow_down_disk(const fault_event& fault, node& target);
  void rot(const fault_event& fault, node& target);
  void misdirect(const fault_event& fault, node& target);

  // Returns the path of a random non-empty file, or "" if there is none.
  static std::string any_file(const disk& on, random_stream& random);
  void partition(const fault_event& fault);
  void slow_path(const fault_event& fault);
  void corrupt_path(const fault_event& fault);

  const run_options options_;
  std::vector<std::shared_ptr<void>> kept_;  // outlives the world
  world world_;
  random_stream restarts_;
  std::vector<fault_event> plan_;
  std::vector<std::uint32_t> damaged_;  // the nodes whose disks may be damaged
  static constexpr std::uint32_t no_fault = std::numeric_limits<std::uint32_t>::max();
  std::vector<std::pair<std::uint32_t, std::function<void()>>> active_faults_;  // by the numbers of faults
  std::vector<const node*> kept_down_;
  std::uint32_t calms_ = 0;  // each disables the faults that were planned before it
  std::uint32_t bursts_ = 0;
  std::vector<timeline_entry> story_;
  std::set<std::string> covered_;
};

}  // namespace lockstep::sim

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/simulation_impl.hpp"
#endif
