// Finds the functions of a service's state that have a reserved name, but that the service never calls: their
// signature is wrong, they are private, or the other half of their pair is missing. Each gives a compiler warning, also
// from a system header. -Werror does not make it an error, because such programs have always compiled.
#pragma once

#include "lockstep/service/detail/requests.hpp"

#include <string>
#include <type_traits>
#include <vector>

namespace lockstep::replicated::detail {

struct reserved_names {
  int session_ended, next_deadline, on_deadline, upgraded, migrate, snapshot, restore, digest, stored, commit, sync;
};

/// A name is ambiguous in here if the state has it too, even as a template, overloaded or private.
template <class State>
struct beside_reserved_names : State, reserved_names {};

template <class State>
concept is_derivable = std::is_class_v<State> && !std::is_final_v<State> && !std::is_polymorphic_v<State>;

#pragma GCC diagnostic push
#ifdef __clang__
#pragma GCC diagnostic ignored "-Wgcc-compat"
#pragma GCC diagnostic warning "-Wuser-defined-warnings"
#define LOCKSTEP_DETAIL_WARNING(text) __attribute__((diagnose_if(true, text, "warning")))
#else
// g++ is silent in system headers. A line marker without flags makes the rest of this file an ordinary header, and
// the pragma hides that marker from -Wpedantic. A pragma for -Wsystem-headers would outlast its pop.
#pragma GCC system_header
# 35 __FILE__
#pragma GCC diagnostic warning "-Wdeprecated-declarations"
#define LOCKSTEP_DETAIL_WARNING(text) [[deprecated(text)]]
#endif

// Defines check_NAME<State, IsCalled>(found). A public field or type of that name is no near miss.
// NOLINTBEGIN(bugprone-macro-parentheses)
// clang-format off
#define LOCKSTEP_DETAIL_NEAR_MISS(name, right)                                                         \
  template <class State>                                                                               \
  concept has_function_##name =                                                                        \
      (requires { &State::name; } ||                                                                   \
       (is_derivable<State> && !requires { &beside_reserved_names<State>::name; })) &&                 \
      !requires { typename State::name; } && !requires(State& state) { sizeof(state.name); };          \
  template <class State>                                                                               \
  LOCKSTEP_DETAIL_WARNING("the state's " #name "() is never called: it needs " right)                  \
  const char* uncalled_##name() {                                                                      \
    return "the state's " #name "() is never called: it needs " right;                                 \
  }                                                                                                    \
  template <class State, bool IsCalled>                                                                \
  void check_##name([[maybe_unused]] std::vector<std::string>& found) {                                \
    if constexpr (!IsCalled && has_function_##name<State>) found.emplace_back(uncalled_##name<State>()); \
  }

LOCKSTEP_DETAIL_NEAR_MISS(session_ended, "`void session_ended(raft::session_id, const raft::context&)`")
LOCKSTEP_DETAIL_NEAR_MISS(next_deadline, "`void on_deadline(const raft::context&)` beside it")
LOCKSTEP_DETAIL_NEAR_MISS(on_deadline, "`void on_deadline(const raft::context&)` and "
                                       "`std::optional<raft::log_time> next_deadline() const`")
LOCKSTEP_DETAIL_NEAR_MISS(upgraded, "`void upgraded(unsigned from, const raft::context&)`")
LOCKSTEP_DETAIL_NEAR_MISS(migrate, "`using previous = OldState;` and `static State migrate(previous)`")
LOCKSTEP_DETAIL_NEAR_MISS(snapshot, "`awaitable<void> snapshot(raft::snapshot_sink&)` and "
                                    "`awaitable<void> restore(raft::snapshot_source&)`")
LOCKSTEP_DETAIL_NEAR_MISS(restore, "`awaitable<void> restore(raft::snapshot_source&)` and "
                                   "`awaitable<void> snapshot(raft::snapshot_sink&)`")
LOCKSTEP_DETAIL_NEAR_MISS(digest, "`awaitable<void> digest(raft::snapshot_sink&)`")
LOCKSTEP_DETAIL_NEAR_MISS(stored, "`std::string stored()` and `void commit(std::string_view)`")
LOCKSTEP_DETAIL_NEAR_MISS(commit, "`void commit(std::string_view)` and `std::string stored()`")
LOCKSTEP_DETAIL_NEAR_MISS(sync, "`awaitable<void> sync()`")
// clang-format on
// NOLINTEND(bugprone-macro-parentheses)

#undef LOCKSTEP_DETAIL_NEAR_MISS
#undef LOCKSTEP_DETAIL_WARNING
#pragma GCC diagnostic pop

template <class State>
concept has_sync = requires(State& state) {
  state.sync();
};

// A coroutine would be called, but never awaited.
template <class State, class... Out>
concept session_ended_suspends = requires(State& state, session_id gone, const context& now, Out&... out) {
  requires is_awaitable<decltype(state.session_ended(gone, now, out...))>;
};
template <class State, class... Out>
concept on_deadline_suspends = requires(State& state, const context& now, Out&... out) {
  requires is_awaitable<decltype(state.on_deadline(now, out...))>;
};
template <class State>
concept upgraded_suspends = requires(State& state, unsigned from, const context& now) {
  requires is_awaitable<decltype(state.upgraded(from, now))>;
};
template <class State>
concept commit_suspends = requires(State& state, std::string_view mark) {
  requires is_awaitable<decltype(state.commit(mark))>;
};

/// A migrate() that is not static may be a helper of the state.
template <class State>
concept means_to_migrate = has_previous<State> || std::is_pointer_v<decltype(&State::migrate)>;

/// The texts of the compiler's warnings.
template <class State>
std::vector<std::string> near_misses() {
  std::vector<std::string> found;
  using out = publisher_of<State>;
  constexpr bool end_suspends = session_ended_suspends<State> || session_ended_suspends<State, out>;
  constexpr bool timer_suspends = on_deadline_suspends<State> || on_deadline_suspends<State, out>;
  check_session_ended<State, watches_sessions<State> && !end_suspends>(found);
  check_next_deadline<State, has_timers<State>>(found);
  check_on_deadline<State, has_timers<State> && !timer_suspends>(found);
  check_upgraded<State, has_upgraded<State> && !upgraded_suspends<State>>(found);
  check_migrate<State, migrates<State> || !means_to_migrate<State>>(found);
  check_snapshot<State, has_snapshots<State>>(found);
  check_restore<State, has_snapshots<State>>(found);
  check_digest<State, digesting_machine<State>>(found);
  check_stored<State, stored_machine<State>>(found);
  check_commit<State, stored_machine<State> && !commit_suspends<State>>(found);
  check_sync<State, has_sync<State> || !stored_machine<State>>(found);
  return found;
}

}  // namespace lockstep::replicated::detail
