// service: a replicated state with typed requests. The requests, the answers and the state are plain structs, whose
// encoding the compiler derives (base/values.hpp).
//
// @code
//   struct add { std::int64_t amount; };
//   struct get {};
//   struct account {
//     std::int64_t balance = 0;
//     std::int64_t apply(const add& wanted, const raft::context&) { return balance += wanted.amount; }
//     std::int64_t read(const get&) const { return balance; }
//   };
//   using accounts = raft::service<account, add, get>;
//   const raft::cluster cluster("accounts", {{1, "10.0.0.1:7101"}, {2, "10.0.0.2:7101"}, {3, "10.0.0.3:7101"}});
//
//   co_await accounts::member(env, cluster, 1);              // on each of the three machines
//
//   accounts::client client(env, cluster);                   // anywhere
//   const std::int64_t balance = co_await client.apply(add{5});
//   const std::int64_t now = co_await client.read(get{});
// @endcode
//
// `apply` changes the state, and must depend only on the state, the request and the context. Every member calls it once
// per request, in the same order. `read` runs on one member, after it has applied all earlier requests. If the state
// has `void session_ended(raft::session_id, const raft::context&)`, that is called when a client's session ends.
//
// A state can publish its changes. `client.watch()` returns them in order, and reports a gap if some may be missing:
//
// @code
//   struct balance_is { std::string owner; std::int64_t amount; };
//   struct accounts {
//     using change = balance_is;                             // what it publishes
//     ...
//     void apply(const add& wanted, const raft::context&, raft::publisher<balance_is>& out) {
//       ...
//       out.publish({wanted.owner, now}, wanted.owner);      // clients can filter by this topic
//     }
//   };
//
//   auto watch = client.watch("ann");
//   const auto next = co_await watch.next();                 // next.change is a std::optional<balance_is>
// @endcode
//
// docs/raft.md lists the state's other functions: for timers, rejections, and large states. docs/changing.md says which
// edits of a running service are safe; the members refuse most others.
#pragma once

#include "lockstep/raft/cluster.hpp"
#include "lockstep/raft/cow_map.hpp"
#include "lockstep/raft/detail/service/machine.hpp"
#include "lockstep/raft/heal.hpp"
#include "lockstep/raft/service_client.hpp"
#include "lockstep/raft/service_context.hpp"
#include "lockstep/raft/service_member.hpp"

#include <memory>
#include <string>
#include <type_traits>
#include <utility>

namespace lockstep::raft {

/// For a state's own snapshot(): writes one value, which is in memory as a whole.
template <class T>
awaitable<void> write_snapshot(snapshot_sink& to, T value) {
  return detail::state_snapshots<T>::write(to, std::move(value));
}

/// For a state's own restore(): reads what write_snapshot() has written. @throws system_error: malformed.
template <class T>
awaitable<T> read_snapshot(snapshot_source& from) {
  return detail::state_snapshots<T>::read(from);
}

/// See the top of this file. A request in the list may be wrapped in `numbered` or `retired`.
template <class State, class... Requests>
struct service {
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

  /// See service_client.
  template <environment Env>
  class client : public service_client<Env, service> {
   public:
    client(Env& env, const cluster& of, client_options options = client_options())
        : service_client<Env, service>(env, of, std::move(options)) {}
  };
  template <environment Env>
  client(Env&, const cluster&) -> client<Env>;
  template <environment Env>
  client(Env&, const cluster&, client_options) -> client<Env>;

  /// Runs a founding member until it is cancelled; then hands leadership over and stops. Unless `with` has an on_event,
  /// it prints elections and trouble to standard error. After damage to its files it starts over; see raft::heal().
  /// @param directory  used by this member only; created if missing, but its parent must exist. The default is the
  ///   group's name and the member's id, such as "locks-1".
  /// @param options  timeouts and sizes; the identity and the members are filled in.
  /// @throws the errors of basic_node::open() and run(), and of listening on the address.
  template <environment Env>
  static awaitable<void> member(Env& env, cluster of, node_id id, std::string directory = {},
                                node_options options = node_options(), member_options with = member_options()) {
    options.members = of.members;
    return run_member(env, detail::member_setup(of, id, std::move(directory), std::move(options), std::move(with)));
  }

  /// Like member(), for a node that joins an existing group. It waits until a client adds it, first with
  /// `client.untyped().change({raft::change_type::add_learner, 4, "10.0.0.4:7101"}, 5s)`, and then as a voter.
  /// @param of  must include this member and its address.
  template <environment Env>
  static awaitable<void> join(Env& env, cluster of, node_id id, std::string directory = {},
                              node_options options = node_options(), member_options with = member_options()) {
    options.members.clear();
    return run_member(env, detail::member_setup(of, id, std::move(directory), std::move(options), std::move(with)));
  }

  /// Opens a founding member as an object, which prints nothing. Its run() then does what member() does.
  /// @param state  must outlive the member. It must be the initial state, unless it is on disk (stored_machine).
  template <environment Env>
  static awaitable<std::unique_ptr<service_member<Env, service>>> open(Env& env, const cluster& of, node_id id,
                                                                       State& state, std::string directory = {},
                                                                       node_options options = node_options(),
                                                                       member_options with = member_options()) {
    options.members = of.members;
    return service_member<Env, service>::open(
        env, state, detail::member_setup(of, id, std::move(directory), std::move(options), std::move(with)));
  }

  /// Like open(), for a node that joins an existing group; see join().
  template <environment Env>
  static awaitable<std::unique_ptr<service_member<Env, service>>> open_to_join(Env& env, const cluster& of, node_id id,
                                                                               State& state, std::string directory = {},
                                                                               node_options options = node_options(),
                                                                               member_options with = member_options()) {
    options.members.clear();
    return service_member<Env, service>::open(
        env, state, detail::member_setup(of, id, std::move(directory), std::move(options), std::move(with)));
  }

 private:
  template <environment Env>
  static awaitable<void> run_member(Env& env, detail::member_setup setup) {
    setup.check();
    if (!setup.with.on_event && !simulated_environment<Env>) setup.print_events();
    if (!simulated_environment<Env>) detail::crash_note::print_on_crash();
    const std::function<awaitable<void>()> start = [&] { return run_incarnation(env, setup); };
    const std::function<void(const std::string&)> warn = setup.warnings();
    co_await heal(start, warn);
  }

  template <environment Env>
  static awaitable<void> run_incarnation(Env& env, const detail::member_setup& setup) {
    machine state;
    state.start(setup.warnings());
    const address listen(setup.with.listen);
    const auto opened = co_await basic_member<Env, machine>::open(env, setup.options, state, setup.with);
    first_failure failure;
    co_await failure.of(detail::serve_service(env, *opened, listen, setup.certain_address));
    if (!failure.has_failed()) co_return;
    const bool throws = co_await this_coro::throw_if_cancelled();
    co_await this_coro::throw_if_cancelled(false);
    co_await failure.of(opened->close());  // it is still open if serve() could not listen
    co_await this_coro::throw_if_cancelled(throws);
    failure.rethrow();
  }
};

}  // namespace lockstep::raft
