// previous_state: holds a service's state in its older type, until the record at which the group migrates it.
#pragma once

#include "lockstep/service/detail/requests.hpp"
#include "lockstep/service/detail/rules.hpp"

#include <memory>

namespace lockstep::replicated::detail {

template <class State>
struct previous_state {  // of a state that has no older type
  using type = void;
};

template <migrates State>
struct previous_state<State> {
  using type = typename State::previous;
  static_assert(version_of<type>() < version_of<State>(), "a state needs a higher `version` than its `previous` type");
  static_assert(!has_snapshots<State> && !has_snapshots<type>,
                "a state with its own snapshot() migrates in restore() and upgraded(), and has no `previous` type");

  std::unique_ptr<type> value = std::make_unique<type>();  // never null
  mutable bool is_copied = false;                          // the state of the new type is a migrated copy of `value`
};

template <class State, class Request>
concept previous_reads = migrates<State> && reads<typename State::previous, Request> &&
    requires(const typename State::previous& old, const State& state, const Request& asked, const context& now) {
  { read_from(old, asked, now) } -> std::same_as<decltype(read_from(state, asked, now))>;
};

template <class State>
service_past past_of() {
  service_past past;
  if constexpr (has_oldest_version<State>) {
    static_assert(State::oldest_version <= version_of<State>(), "`oldest_version` is above the state's `version`");
    past.oldest_version = State::oldest_version;
  }
  if constexpr (migrates<State>) {
    past.previous_state = shape_of<typename State::previous>();
    past.previous_version = version_of<typename State::previous>();
  }
  return past;
}

}  // namespace lockstep::replicated::detail
