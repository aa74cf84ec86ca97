// faults: the families of faults in a simulated world, and the fault plan of a seed.
//
// A plan is drawn before the run, each family from a stream of its own: switching a family off, or leaving single
// events out, does not move the others. So a failing plan can be shrunk to the few events that matter.
#pragma once

#include "lockstep/sim/env.hpp"

#include <array>
#include <cmath>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace lockstep::sim {

enum class fault_family : std::uint8_t {
  crash,         ///< a process dies; its page cache survives
  power_loss,    ///< a machine dies; its disk keeps the synced state and a random part of the rest
  pause,         ///< a machine freezes, like a suspended virtual machine
  partition,     ///< some machines cannot reach others: both ways, one way, or in groups
  reset,         ///< the connections between two machines are reset
  slow_network,  ///< a path has higher latency or lower bandwidth
  partial_io,    ///< socket reads and writes are short
  clock,         ///< a wall clock jumps; the monotonic clock drifts after the next start
  sync_failure,  ///< a datasync fails once, and its pages count as clean
  disk_full,     ///< no space for a while
  slow_disk,     ///< syncs are slow, or stall for a while
  bit_rot,       ///< stored data decays: a bit flips, a file loses its end, or a sector fails one read
  misdirected,   ///< a write lands elsewhere, or nowhere
  corruption,    ///< a path alters bytes, and TCP's checksum does not notice; only for scenarios that ask for it
};
inline constexpr std::size_t fault_families = 14;

inline constexpr std::array<std::string_view, fault_families> fault_family_names = {
    "crash", "power_loss",   "pause",     "partition", "reset",   "slow_network", "partial_io",
    "clock", "sync_failure", "disk_full", "slow_disk", "bit_rot", "misdirected",  "corruption"};

/// Whether the family destroys stored data. A single copy cannot survive that; see simulation::allow_damage().
constexpr bool damages(fault_family family) noexcept {
  return family == fault_family::bit_rot || family == fault_family::misdirected;
}

/// The enumerator's name, which parse_fault_family() accepts.
constexpr std::string_view to_string(fault_family family) {
  return fault_family_names[static_cast<std::size_t>(family)];
}

/// Returns nothing unless `name` is one of fault_family_names.
inline std::optional<fault_family> parse_fault_family(std::string_view name) {
  for (std::size_t i = 0; i < fault_families; ++i) {
    if (fault_family_names[i] == name) return static_cast<fault_family>(i);
  }
  return std::nullopt;
}

/// A set of families.
class fault_set {
 public:
  constexpr fault_set() = default;
  /// Every family, including corruption, which a plan leaves out by default.
  static constexpr fault_set all() noexcept { return fault_set((1u << fault_families) - 1); }
  /// Returns a copy that includes this family.
  [[nodiscard]] constexpr fault_set with(fault_family f) const noexcept { return fault_set(bits_ | bit(f)); }
  /// Returns a copy that lacks this family.
  [[nodiscard]] constexpr fault_set without(fault_family f) const noexcept { return fault_set(bits_ & ~bit(f)); }
  /// Whether the set includes this family.
  [[nodiscard]] constexpr bool has(fault_family f) const noexcept { return (bits_ & bit(f)) != 0; }

 private:
  explicit constexpr fault_set(std::uint32_t bits) noexcept : bits_(bits) {}
  static constexpr std::uint32_t bit(fault_family f) noexcept { return 1u << static_cast<unsigned>(f); }
  std::uint32_t bits_ = 0;
};

/// One planned fault.
struct fault_event {
  std::uint32_t number = 0;  ///< stays the same when other faults are left out
  fault_family family{};
  duration at{0};            ///< since the world started
  duration lasts{0};         ///< until the fault ends, or the node restarts
  std::uint32_t target = 0;  ///< the node's number
  std::uint64_t detail = 0;  ///< random bits that choose the fault's parameters
};

/// Selects when faults happen, how often, and from which families.
struct fault_plan_options {
  fault_plan_options() {}

  duration begin{0};  ///< the earliest world time of a fault
  duration lasts = std::chrono::seconds(30);
  /// The families that the system under test claims to tolerate.
  fault_set families = fault_set::all().without(fault_family::corruption);
  fault_set without;                           ///< those switched off for this run
  double often = 1.0;                          ///< multiplies the rate of faults
  duration longest = std::chrono::seconds(5);  ///< of one fault
  std::vector<std::uint32_t> damaged;          ///< the nodes whose disks may be damaged, see damages()
};

/// Draws the enabled families, their rates, and the time and target of each fault. The plan is sorted by time.
std::vector<fault_event> draw_fault_plan(const world& owner, std::size_t nodes, const fault_plan_options& options);

}  // namespace lockstep::sim

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/faults_impl.hpp"
#endif
