// basic_service: a typed service under any engine. lockstep/service.hpp has an example.
#pragma once

#include "lockstep/service/cluster.hpp"
#include "lockstep/service/context.hpp"
#include "lockstep/service/detail/machine.hpp"
#include "lockstep/service/typed_client.hpp"
#include "lockstep/service/typed_member.hpp"
#include "lockstep/state/cow_map.hpp"
#include "lockstep/state/detail/crash_note.hpp"

#include <memory>
#include <string>
#include <type_traits>
#include <utility>

namespace lockstep::replicated {

namespace detail {
/// The options of an engine that elects no leader.
template <class Options>
concept has_promotions = requires(Options options) {
  options.min_followers;
};
}  // namespace detail

/// For a state's own snapshot(): writes one value, which is in memory as a whole.
template <class T>
awaitable<void> write_snapshot(snapshot_sink& sink, T value) {
  return detail::state_snapshots<T>::write(sink, std::move(value));
}

/// For a state's own restore(): reads what write_snapshot() has written. @throws system_error: malformed.
template <class T>
awaitable<T> read_snapshot(snapshot_source& source) {
  return detail::state_snapshots<T>::read(source);
}

/// A replicated state with typed requests. It is the base of raft::service, sequencer::service and shipping::service.
/// The requests, the answers and the state are plain structs, whose encoding the compiler derives.
///
/// @code
///   struct add { std::int64_t amount; };
///   struct get {};
///   struct account {
///     std::int64_t balance = 0;
///     std::int64_t apply(const add& request, const replicated::context&) { return balance += request.amount; }
///     std::int64_t read(const get&) const { return balance; }
///   };
///   using accounts = raft::service<account, add, get>;
///   const replicated::cluster cluster("accounts", {{1, "10.0.0.1:7101"}, {2, "10.0.0.2:7101"}, {3, "10.0.0.3:7101"}});
///
///   co_await accounts::member(env, cluster, 1);              // on each of the three machines
///
///   accounts::client client(env, cluster);                   // anywhere
///   const std::int64_t balance = co_await client.apply(add{5});
/// @endcode
///
/// `apply` changes the state, and must depend only on the state, the request and the context. Every member calls it
/// once per request, in the same order. `read` runs on one member, after it has applied all earlier requests.
///
/// A request in the list may be wrapped in `numbered` or `retired`. lockstep/service.hpp describes what else a state
/// may have, such as changes for watches.
template <class Service, class Engine, class State, class... Requests>
struct basic_service {
  using engine = Engine;
  /// raft::node_options, sequencer::state_options or shipping::member_options.
  using engine_options = typename Engine::options;
  using state_type = State;
  using request_list = detail::request_list<Requests...>;
  using machine = detail::typed_machine<State, Requests...>;

  /// The type that the state's `apply` or `read` returns for a request.
  template <class Request>
  static auto answer_type() {
    if constexpr (detail::applies<State, Request>) {
      return std::type_identity<detail::applied_answer<State, Request>>();
    } else {
      return std::type_identity<detail::read_answer<State, Request>>();
    }
  }
  template <class Request>
  using answer_to = typename decltype(answer_type<Request>())::type;

  /// Describes the version, and the types of the state and of each request, one a line. Compare it with a fixed text in
  /// a test, so that a review sees each change.
  static std::string shape() { return request_list::template whole_shape<State>().text(); }

  /// A client of this service in any process. service_client has its functions.
  template <environment Env>
  class client : public service_client<Env, Service> {
   public:
    /// Takes the group's name from `group`, and also the addresses unless `options` has some.
    client(Env& env, const cluster& group, client_options options = client_options())
        : service_client<Env, Service>(env, group, std::move(options)) {}
  };
  /// Deduces the environment's type, so that a program can leave it out.
  template <environment Env>
  client(Env&, const cluster&) -> client<Env>;
  /// Deduces the environment's type for a client with options.
  template <environment Env>
  client(Env&, const cluster&, client_options) -> client<Env>;

  /// Runs a founding member until it is cancelled; then hands leadership over and stops. Unless `serving` has an
  /// on_event, it prints elections and trouble to standard error. Under Raft it starts over after damage to its files;
  /// see raft::heal().
  /// @param directory  used by this member only; created if missing, but its parent must exist. The default is the
  ///   group's name and the member's id, such as "locks-1".
  /// @param options  timeouts and sizes; the identity and the members are filled in.
  /// @throws the errors of the engine's open() and run(), and of listening on the address.
  template <environment Env>
  static awaitable<void> member(Env& env, cluster group, node_id id, std::string directory = {},
                                engine_options options = engine_options(), member_options serving = member_options()) {
    return run_member(env, setup_type(std::move(group), id, std::move(directory), std::move(options),
                                      std::move(serving), detail::starts::as_founder));
  }

  /// Like member(), for a node that joins an existing group. It waits until a client adds it, first with
  /// `client.untyped().change({replicated::change_type::add_learner, 4, "10.0.0.4:7101"}, 5s)`, and then as a voter.
  /// @param group  must include this member and its address.
  /// @throws invalid_argument outside Raft, where the members are fixed.
  template <environment Env>
  static awaitable<void> join(Env& env, cluster group, node_id id, std::string directory = {},
                              engine_options options = engine_options(), member_options serving = member_options()) {
    return run_member(env, setup_type(std::move(group), id, std::move(directory), std::move(options),
                                      std::move(serving), detail::starts::by_joining));
  }

  /// Opens a founding member as an object, which prints nothing. Its run() then does what member() does.
  /// @param state  must outlive the member. It must be the initial state, unless it is on disk (stored_machine).
  template <environment Env>
  static awaitable<std::unique_ptr<service_member<Env, Service>>> open(Env& env, const cluster& group, node_id id,
                                                                       State& state, std::string directory = {},
                                                                       engine_options options = engine_options(),
                                                                       member_options serving = member_options()) {
    return service_member<Env, Service>::open(env, state,
                                              setup_type(group, id, std::move(directory), std::move(options),
                                                         std::move(serving), detail::starts::as_founder));
  }

  /// Like open(), for a node that joins an existing group; see join().
  template <environment Env>
  static awaitable<std::unique_ptr<service_member<Env, Service>>> open_to_join(
      Env& env, const cluster& group, node_id id, State& state, std::string directory = {},
      engine_options options = engine_options(), member_options serving = member_options()) {
    return service_member<Env, Service>::open(env, state,
                                              setup_type(group, id, std::move(directory), std::move(options),
                                                         std::move(serving), detail::starts::by_joining));
  }

 private:
  using setup_type = detail::member_setup<Engine>;

  template <environment Env>
  static awaitable<void> run_member(Env& env, setup_type setup) {
    setup.complete();
    if (!setup.with.on_event && !simulated_environment<Env>) setup.print_events();
    if (!simulated_environment<Env>) detail::crash_note::print_on_crash();
    const std::function<awaitable<void>()> start = [&] { return run_incarnation(env, setup); };
    const std::function<void(const std::string&)> warn = setup.warnings();
    co_await Engine::keep_running(start, warn);
  }

  template <environment Env>
  static awaitable<void> run_incarnation(Env& env, const setup_type& setup) {
    machine state;
    state.start(setup.warnings());
    const address listen(setup.with.listen);
    const auto opened = co_await Engine::template member<Env, machine>::open(env, setup.options, state, setup.with);
    first_failure failure;
    co_await failure.of(Engine::serve(env, *opened, listen, setup.certain_address));
    if (!failure.has_failed()) co_return;
    const bool throws = co_await this_coro::throw_if_cancelled();
    co_await this_coro::throw_if_cancelled(false);
    co_await failure.of(opened->close());  // it is still open if serve() could not listen
    co_await this_coro::throw_if_cancelled(throws);
    failure.rethrow();
  }
};

}  // namespace lockstep::replicated
