// mutant: deliberate bugs, enabled one at a time, that measure how much a simulation detects.
//
// The library's headers contain no hooks. tests/mutants/hook.cmake writes copies of them in which each bug is guarded
// by a call of mutated(). A program compiled with LOCKSTEP_MUTANTS and those copies contains all the bugs, and
// activate_mutant() chooses one for the calling thread. tests/mutants/README.md explains how to build such a program.
//
// Define LOCKSTEP_MUTANTS for all units of a program or for none. The hooked inline functions differ from the clean
// ones, and the linker keeps an arbitrary one of each (ODR).
#pragma once

#include "lockstep/base/detail/process_wide.hpp"
#include "lockstep/base/invariants.hpp"
#include "lockstep/mutant/detail/access.hpp"
#include "lockstep/mutant/detail/batches.hpp"
#include "lockstep/mutant/detail/client.hpp"
#include "lockstep/mutant/detail/engines.hpp"
#include "lockstep/mutant/detail/groups.hpp"
#include "lockstep/mutant/detail/healing.hpp"
#include "lockstep/mutant/detail/history.hpp"
#include "lockstep/mutant/detail/load.hpp"
#include "lockstep/mutant/detail/log.hpp"
#include "lockstep/mutant/detail/ordering.hpp"
#include "lockstep/mutant/detail/raft.hpp"
#include "lockstep/mutant/detail/replication.hpp"
#include "lockstep/mutant/detail/rules.hpp"
#include "lockstep/mutant/detail/service.hpp"
#include "lockstep/mutant/detail/state.hpp"
#include "lockstep/mutant/detail/takeover.hpp"
#include "lockstep/mutant/detail/torn_tails.hpp"
#include "lockstep/mutant/detail/transport.hpp"

#include <array>
#include <cstdint>
#include <string_view>

#if defined(LOCKSTEP_MUTANTS) && !__has_include("lockstep/mutant/hooked_marker")
#pragma message("LOCKSTEP_MUTANTS has no effect without the hooked headers: see tests/mutants/README.md")
#endif

namespace lockstep {

// The order gives the values of the enum, so new mutants go at the end.
#define LOCKSTEP_DETAIL_MUTANTS(X)       \
  LOCKSTEP_DETAIL_LOG_MUTANTS(X)         \
  LOCKSTEP_DETAIL_TRANSPORT_MUTANTS(X)   \
  LOCKSTEP_DETAIL_REPLICATION_MUTANTS(X) \
  LOCKSTEP_DETAIL_STATE_MUTANTS(X)       \
  LOCKSTEP_DETAIL_RAFT_MUTANTS(X)        \
  LOCKSTEP_DETAIL_ORDERING_MUTANTS(X)    \
  LOCKSTEP_DETAIL_CLIENT_MUTANTS(X)      \
  LOCKSTEP_DETAIL_SERVICE_MUTANTS(X)     \
  LOCKSTEP_DETAIL_HEALING_MUTANTS(X)     \
  LOCKSTEP_DETAIL_BATCH_MUTANTS(X)       \
  LOCKSTEP_DETAIL_HISTORY_MUTANTS(X)     \
  LOCKSTEP_DETAIL_TAKEOVER_MUTANTS(X)    \
  LOCKSTEP_DETAIL_LOAD_MUTANTS(X)        \
  LOCKSTEP_DETAIL_ENGINE_MUTANTS(X)      \
  LOCKSTEP_DETAIL_GROUP_MUTANTS(X)       \
  LOCKSTEP_DETAIL_ACCESS_MUTANTS(X)      \
  LOCKSTEP_DETAIL_TORN_TAIL_MUTANTS(X)   \
  LOCKSTEP_DETAIL_RULE_MUTANTS(X)

#define LOCKSTEP_DETAIL_MUTANT_ID(id, name, block, bug) id,
/// One value for each entry of the lists in mutant/detail/.
enum class mutant : std::uint16_t { none, LOCKSTEP_DETAIL_MUTANTS(LOCKSTEP_DETAIL_MUTANT_ID) };
#undef LOCKSTEP_DETAIL_MUTANT_ID

/// Describes one deliberate bug, for command lines and reports.
struct mutant_info {
  mutant id;
  std::string_view name;   ///< for command lines and reports; begins with the block
  std::string_view block;  ///< the block that contains the bug
  std::string_view bug;    ///< a one-sentence description
};

#define LOCKSTEP_DETAIL_MUTANT_INFO(id, name, block, bug) {mutant::id, name, block, bug},
/// All mutants except `none`, in the order of their ids.
inline constexpr auto mutants = std::to_array<mutant_info>({LOCKSTEP_DETAIL_MUTANTS(LOCKSTEP_DETAIL_MUTANT_INFO)});
#undef LOCKSTEP_DETAIL_MUTANT_INFO

/// Returns null if no mutant has this name.
constexpr const mutant_info* find_mutant(std::string_view name) noexcept {
  for (const mutant_info& each : mutants) {
    if (each.name == name) return &each;
  }
  return nullptr;
}

#ifdef LOCKSTEP_MUTANTS

namespace detail {
struct mutant_choice {
  mutant active = mutant::none;
  std::uint64_t reached = 0;
};
LOCKSTEP_PROCESS_WIDE inline constinit thread_local mutant_choice chosen_mutant;
}  // namespace detail

/// Whether the calling thread runs with this bug. A hook calls it last in its condition, so that times_mutated() counts
/// only the cases in which the bug can make a difference.
inline bool mutated(mutant asked) noexcept {
  if (asked != detail::chosen_mutant.active) return false;
  ++detail::chosen_mutant.reached;
  return true;
}

/// From now on the calling thread runs with this bug, or with `none`.
inline void activate_mutant(mutant id) noexcept { detail::chosen_mutant = {id, 0}; }
[[nodiscard]] inline mutant active_mutant() noexcept { return detail::chosen_mutant.active; }

/// How often the active mutant's hooks were reached since it was activated. 0: the run could not have found it.
[[nodiscard]] inline std::uint64_t times_mutated() noexcept { return detail::chosen_mutant.reached; }

#else

/// Always false: without LOCKSTEP_MUTANTS, no bug can be activated.
constexpr bool mutated(mutant) noexcept { return false; }

#endif

}  // namespace lockstep
