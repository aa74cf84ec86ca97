// What a service derives from its state and its list of requests: their functions, numbers and shapes.
#pragma once

#include "lockstep/service/context.hpp"
#include "lockstep/service/detail/shape_of.hpp"
#include "lockstep/service/service_shape.hpp"
#include "lockstep/state/state_machine.hpp"

#include <array>
#include <concepts>
#include <optional>
#include <type_traits>

namespace lockstep::replicated::detail {

// --- the state's functions

template <class State>
concept publishes = requires {
  typename State::change;
};

template <class State>
concept has_rejection = requires {
  typename State::rejection;
};

template <class State>
struct publisher_of {  // for a state that publishes nothing
  publisher_of(change_feed&, const service_rules&) noexcept {}
};
template <publishes State>
struct publisher_of<State> : publisher<typename State::change> {
  using publisher<typename State::change>::publisher;
};

template <class State, class Request>
concept applies_silently = requires(State& state, const Request& request, const context& now) {
  state.apply(request, now);
};
template <class State, class Request>
concept applies_and_publishes = requires(State& state, const Request& request, const context& now,
                                         publisher_of<State>& out) {
  state.apply(request, now, out);
};
template <class State, class Request>
concept applies = applies_silently<State, Request> || applies_and_publishes<State, Request>;

template <class State, class Request>
concept reads_plainly = requires(const State& state, const Request& request) {
  state.read(request);
};
template <class State, class Request>
concept reads_in_context =
    !reads_plainly<State, Request> && requires(const State& state, const Request& request, const context& now) {
  state.read(request, now);
};
template <class State, class Request>
concept reads = reads_plainly<State, Request> || reads_in_context<State, Request>;

template <class T>
inline constexpr bool is_awaitable = false;
template <class T, class Executor>
inline constexpr bool is_awaitable<asio::awaitable<T, Executor>> = true;

template <class State, class Request>
decltype(auto) apply_to(State& state, const Request& request, const context& now, publisher_of<State>& out) {
  if constexpr (applies_and_publishes<State, Request>) {
    static_assert(!is_awaitable<decltype(state.apply(request, now, out))>,
                  "apply() cannot be a coroutine: return the answer itself");
    return state.apply(request, now, out);
  } else if constexpr (applies_silently<State, Request>) {
    static_assert(!is_awaitable<decltype(state.apply(request, now))>,
                  "apply() cannot be a coroutine: return the answer itself");
    return state.apply(request, now);
  } else {
    static_assert(!reads<State, Request>, "the state only answers this request: use read()");
    static_assert(reads<State, Request>,
                  "the state needs a public `Answer apply(const Request&, const raft::context&)` for this request");
  }
}

template <class State, class Request>
using applied_answer = std::remove_cvref_t<decltype(apply_to(std::declval<State&>(), std::declval<const Request&>(),
                                                             context(), std::declval<publisher_of<State>&>()))>;
template <class State, class Request>
decltype(auto) read_from(const State& state, const Request& request, [[maybe_unused]] const context& now) {
  static_assert(reads<State, Request> || !applies<State, Request>,
                "the state has no read() for this request: use apply()");
  static_assert(reads<State, Request> || applies<State, Request>,
                "the state needs a public `Answer read(const Request&) const` for this request");
  if constexpr (reads_in_context<State, Request>) {
    static_assert(!is_awaitable<decltype(state.read(request, now))>,
                  "read() cannot be a coroutine: return the answer itself");
    return state.read(request, now);
  } else {
    static_assert(!is_awaitable<decltype(state.read(request))>,
                  "read() cannot be a coroutine: return the answer itself");
    return state.read(request);
  }
}
template <class State, class Request>
using read_answer =
    std::remove_cvref_t<decltype(read_from(std::declval<const State&>(), std::declval<const Request&>(), context()))>;

template <class State>
concept has_snapshots = requires(State& state, snapshot_sink& to, snapshot_source& from) {
  { state.snapshot(to) } -> std::same_as<awaitable<void>>;
  { state.restore(from) } -> std::same_as<awaitable<void>>;
};

template <class State>
concept publishes_on_deadline = requires(State& state, const context& now, publisher_of<State>& out) {
  state.on_deadline(now, out);
};
template <class State>
concept has_timers = publishes_on_deadline<State> || requires(State& state, const context& now) {
  state.on_deadline(now);
};

template <class State>
concept has_next_deadline = requires(const State& state) {
  state.next_deadline();
};

template <class State>
concept publishes_on_session_end = requires(State& state, session_id gone, const context& now,
                                            publisher_of<State>& out) {
  state.session_ended(gone, now, out);
};
template <class State>
concept watches_sessions = publishes_on_session_end<State> ||
    requires(State& state, session_id gone, const context& now) {
  state.session_ended(gone, now);
};

template <class State>
concept has_upgraded = requires(State& state, const unsigned from, const context& now) {
  state.upgraded(from, now);
};

template <class State>
concept has_static_oldest_version = std::is_pointer_v<decltype(&State::oldest_version)>;
template <class State>
concept has_oldest_version = has_static_oldest_version<State> && requires {
  typename std::integral_constant<unsigned, State::oldest_version>;
};

template <class State>
concept has_previous = requires {
  typename State::previous;
};
template <class State>
concept migrates = requires(typename State::previous old) {
  { State::migrate(std::move(old)) } -> std::same_as<State>;
};

// --- the list of requests

/// An entry of the list. `type` is void if only its number is left.
template <class Entry>
struct listed {
  using type = Entry;
  static constexpr std::optional<unsigned> number{};
  static constexpr bool is_retired = false;
};
template <unsigned Number, class Request>
struct listed<numbered<Number, Request>> : listed<Request> {
  static constexpr std::optional<unsigned> number{Number};
};
template <unsigned Number, class Request>
struct listed<retired<Number, Request>> : listed<numbered<Number, Request>> {
  static constexpr bool is_retired = true;
};

template <class State, class Request>
concept is_served = std::is_void_v<Request> || applies<State, Request> || reads<State, Request>;

struct any_publisher {
  template <class Change>
  operator publisher<Change>&() const;  // NOLINT(google-explicit-constructor)
};
template <class State, class Request>
concept takes_some_publisher = requires(State& state, const Request& request, const context& now) {
  state.apply(request, now, any_publisher());
};

/// One instantiation for each request, so that the compiler's error names the request.
template <class State, class Request>
constexpr bool require_served() {
  if constexpr (!is_served<State, Request>) {
    static_assert(!takes_some_publisher<State, Request>,
                  "apply() takes a raft::publisher<Change>&, so the state needs `using change = Change;`");
    static_assert(is_served<State, Request> || takes_some_publisher<State, Request>,
                  "the state has no apply(const Request&, const raft::context&) and no read(const Request&) const for "
                  "this request");
  }
  return true;
}

template <class... Entries>
struct request_list {
  static constexpr std::size_t size = sizeof...(Entries);

  /// A request without a number follows the one before it.
  static constexpr std::array<unsigned, size> numbers = [] {
    [[maybe_unused]] unsigned next = 0;
    return std::array<unsigned, size>{((next = listed<Entries>::number.value_or(next) + 1) - 1)...};
  }();
  static constexpr bool are_numbers_sound = [] {
    std::array<bool, 256> is_taken{};
    for (const unsigned each : numbers) {
      if (each >= is_taken.size() || std::exchange(is_taken[each], true)) return false;
    }
    return true;
  }();
  static_assert(are_numbers_sound, "two requests have the same number, or one has a number above 255");

  template <class Entry>
  static constexpr std::uint8_t number_of_entry = [] {
    std::size_t place = 0;
    (void)((std::is_same_v<Entry, Entries> || (++place, false)) || ...);
    return static_cast<std::uint8_t>(numbers[place]);
  }();

  /// The number under which a client sends a Request.
  template <class Request>
  static constexpr std::uint8_t number_of() {
    constexpr std::array<bool, size> matches{
        (std::is_same_v<Request, typename listed<Entries>::type> && !listed<Entries>::is_retired)...};
    constexpr auto place = static_cast<std::size_t>(std::find(matches.begin(), matches.end(), true) - matches.begin());
    static_assert(place != size, "this request is not one of the service's, or it is retired");
    return static_cast<std::uint8_t>(numbers[place == size ? 0 : place]);
  }

  static std::vector<std::uint8_t> retired_numbers() {
    std::vector<std::uint8_t> found;
    ((listed<Entries>::is_retired ? found.push_back(number_of_entry<Entries>) : void()), ...);
    return found;
  }

  /// The parts that a client needs.
  template <class State>
  static service_shape shape_for_clients() {
    service_shape found;
    found.version = version_of<State>();
    if constexpr (publishes<State>) found.add(service_part::change, 0, {}, shape_of<typename State::change>(), {});
    if constexpr (has_rejection<State>) {
      found.add(service_part::rejection, 0, {}, shape_of<typename State::rejection>(), {});
    }
    (add_request<State, typename listed<Entries>::type>(found, number_of_entry<Entries>), ...);
    return found;
  }
  template <class State>
  static service_shape whole_shape() {
    service_shape found = shape_for_clients<State>();
    if constexpr (!has_snapshots<State>) found.add(service_part::state, 0, {}, shape_of<State>(), {});
    if constexpr (has_timers<State>) found.add(service_part::timers, 0, {}, {}, {});
    return found;
  }

 private:
  template <class State, class Request>
  static void add_request([[maybe_unused]] service_shape& to, [[maybe_unused]] std::uint8_t number) {
    if constexpr (applies<State, Request>) {
      to.add(service_part::apply, number, type_name<Request>(), shape_of<Request>(),
             shape_of<applied_answer<State, Request>>());
    }
    if constexpr (reads<State, Request>) {
      to.add(service_part::read, number, type_name<Request>(), shape_of<Request>(),
             shape_of<read_answer<State, Request>>());
    }
  }
};

}  // namespace lockstep::replicated::detail
