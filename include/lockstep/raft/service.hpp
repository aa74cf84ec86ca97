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
// By default a snapshot encodes the whole state at once and blocks the member meanwhile, which suits a few megabytes. A
// larger state provides its own snapshot() and restore(), as in raft/state_machine.hpp.
//
// Add new requests at the end of the list and new fields at the end of a struct. Upgrade all members before a client
// sends them.
#pragma once

#include "lockstep/async/first_failure.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/raft/client.hpp"
#include "lockstep/raft/detail/service_machine.hpp"
#include "lockstep/raft/member.hpp"
#include "lockstep/raft/service_context.hpp"
#include "lockstep/raft/state_machine.hpp"
#include "lockstep/rpc/server.hpp"

#include <algorithm>
#include <chrono>
#include <map>
#include <memory>
#include <optional>
#include <stdexcept>
#include <string>
#include <type_traits>
#include <utility>

namespace lockstep::raft {

/// A group's name, and its founding members with their addresses.
struct cluster {
  cluster(std::string of, std::map<node_id, std::string> nodes) : name(std::move(of)), members(std::move(nodes)) {}

  std::string name;
  std::map<node_id, std::string> members;

  [[nodiscard]] std::vector<address> addresses() const {
    std::vector<address> found;
    found.reserve(members.size());
    for (const auto& [id, where] : members) found.emplace_back(where);
    return found;
  }
};

/// An answer, and the last record that the state had applied. The answer reflects every change up to `index`.
template <class Answer>
struct answer_at {
  Answer answer;
  index_t index = 0;
};

namespace detail {

/// A watch that decodes each change.
template <environment Env, class Change>
class typed_watch {
 public:
  explicit typed_watch(basic_watch<Env> of) : all_(std::move(of)) {}

  /// See basic_watch::next(). Also throws malformed if a change cannot be decoded.
  awaitable<watched<Change>> next() {
    const watched<published_change> raw = co_await all_.next();
    watched<Change> next;
    next.index = raw.index;
    if (raw.change) {
      next.change = read_value<Change>(as_bytes(raw.change->body));
      if (!next.change) throw std::system_error(errc::malformed, "cannot decode a change of a service's state");
    }
    co_return next;
  }

 private:
  basic_watch<Env> all_;
};

}  // namespace detail

/// See the top of this file.
template <class State, class... Requests>
struct service {
  using machine = detail::typed_machine<State, Requests...>;

  /// The type that the state's `apply` or `read` returns for a request.
  template <class Request>
  static auto answer_type() {
    if constexpr (detail::applies<State, Request>) {
      using type =
          decltype(detail::apply_to(std::declval<State&>(), std::declval<const Request&>(),
                                    std::declval<const context&>(), std::declval<detail::publisher_of<State>&>()));
      return std::type_identity<std::remove_cvref_t<type>>();
    } else {
      using type = decltype(std::declval<const State&>().read(std::declval<const Request&>()));
      return std::type_identity<std::remove_cvref_t<type>>();
    }
  }
  template <class Request>
  using answer_to = typename decltype(answer_type<Request>())::type;

  /// A raft::client with these requests. Thread safety: none; use it on the environment's executor only.
  template <environment Env>
  class client {
   public:
    /// @param env  must exist for as long as its executor runs.
    client(Env& env, const cluster& of, client_options options = client_options())
        : client_(env, with_members(of, std::move(options))) {}

    /// Applies `wanted` exactly once, retrying across leader changes and lost connections.
    /// @param wanted  is encoded before this returns, so it may be a temporary, also in a call of co_spawn.
    /// @param limit  how long to retry.
    /// @throws system_error: timed_out or session_lost when the outcome is unknown; not_leader or overloaded when
    ///   `wanted` was not applied; remote_failure when the members do not know this request.
    /// Cancellation: throws operation_aborted; the outcome is unknown.
    template <class Request>
    awaitable<answer_to<Request>> apply(const Request& wanted, duration limit = duration::max()) {
      static_assert(detail::applies<State, Request>, "the state only answers this request: use read()");
      return apply_encoded<answer_to<Request>>(encode(wanted), limit);
    }
    /// A linearizable read: it sees every request that was applied before. Otherwise as apply().
    template <class Request>
    awaitable<answer_to<Request>> read(const Request& wanted, duration limit = duration::max()) {
      return answer_of(read_at(wanted, limit));
    }
    /// Like read(), and also returns the last record that the answer reflects.
    template <class Request>
    awaitable<answer_at<answer_to<Request>>> read_at(const Request& wanted, duration limit = duration::max()) {
      static_assert(detail::reads<State, Request>, "the state has no read() for this request: use apply()");
      return read_encoded<answer_to<Request>>(encode(wanted), limit);
    }

    /// Watches the state's changes; see basic_client::watch(). `next()` returns a `watched<change>`, whose `change` is
    /// empty at a gap.
    [[nodiscard]] auto watch(std::string topic = {}, std::optional<index_t> after = std::nullopt) {
      static_assert(detail::publishes<State>, "the state publishes nothing: it has no type `change`");
      return detail::typed_watch<Env, typename State::change>(client_.watch(std::move(topic), after));
    }

    /// The current session; 0 before the first apply(). A lost session is replaced by a new one.
    [[nodiscard]] session_id session() const noexcept { return client_.session(); }
    /// Ends the session, which calls the state's session_ended().
    awaitable<void> close() { return client_.close(); }
    /// The underlying client, for membership changes and leadership transfers.
    [[nodiscard]] basic_client<Env>& untyped() noexcept { return client_; }

   private:
    static client_options with_members(const cluster& of, client_options options) {
      options.cluster = of.name;
      if (options.members.empty()) options.members = of.addresses();
      return options;
    }
    template <class Request>
    static byte_buffer encode(const Request& wanted) {
      byte_buffer bytes;
      write_value(bytes, detail::number_of<Request, Requests...>());
      write_value(bytes, wanted);
      return bytes;
    }
    template <class Answer>
    awaitable<Answer> apply_encoded(byte_buffer request, duration limit) {
      const group_answer done = co_await client_.apply(request.view(), limit);
      co_return decode<Answer>(done);
    }
    template <class Answer>
    awaitable<answer_at<Answer>> read_encoded(byte_buffer request, duration limit) {
      const group_answer done = co_await client_.read(request.view(), limit);
      answer_at<Answer> found{decode<Answer>(done), done.at.index};
      co_return found;
    }
    template <class Answer>
    static awaitable<Answer> answer_of(awaitable<answer_at<Answer>> reading) {
      answer_at<Answer> found = co_await std::move(reading);
      co_return std::move(found.answer);
    }
    template <class Answer>
    static Answer decode(const group_answer& done) {
      done.throw_if_failed();
      const bytes_view bytes = done.result.view();
      const bool is_known =
          !bytes.empty() && bytes.front() == std::byte{static_cast<std::uint8_t>(detail::service_verdict::answered)};
      if (!is_known) throw std::system_error(errc::remote_failure, "the group's members do not know this request");
      if constexpr (!std::is_void_v<Answer>) {
        std::optional<Answer> answer = read_value<Answer>(bytes.subspan(1));
        if (!answer) throw std::system_error(errc::malformed, "cannot decode the answer of a service's state");
        return std::move(*answer);
      }
    }

    basic_client<Env> client_;
  };
  template <environment Env>
  client(Env&, const cluster&) -> client<Env>;
  template <environment Env>
  client(Env&, const cluster&, client_options) -> client<Env>;

  /// Runs a founding member until it is cancelled; then hands leadership over and stops.
  /// @param directory  used by this member only; created if missing, but its parent must exist. The default is the
  ///   group's name and the member's id, such as "locks-1".
  /// @param options  timeouts and sizes; the identity and the members are filled in.
  /// @throws the errors of basic_node::open() and run(), and of listening on the address.
  template <environment Env>
  static awaitable<void> member(Env& env, cluster of, node_id id, std::string directory = {},
                                node_options options = node_options(), member_options with = member_options()) {
    options.members = of.members;
    return run_member(env, std::move(of), id, std::move(directory), std::move(options), std::move(with));
  }

  /// Like member(), for a node that joins an existing group. It waits until a client adds it, first with
  /// `client.untyped().change({raft::change_type::add_learner, 4, "10.0.0.4:7101"}, 5s)`, and then as a voter.
  /// @param of  must include this member and its address.
  template <environment Env>
  static awaitable<void> join(Env& env, cluster of, node_id id, std::string directory = {},
                              node_options options = node_options(), member_options with = member_options()) {
    options.members.clear();
    return run_member(env, std::move(of), id, std::move(directory), std::move(options), std::move(with));
  }

 private:
  template <environment Env>
  static awaitable<void> run_member(Env& env, cluster of, node_id id, std::string directory, node_options options,
                                    member_options with);
};

// --- implementation

namespace detail {

/// Runs `part`, and notifies `ended` however it ends.
inline awaitable<void> run_part(awaitable<void> part, wait_list& ended) {
  first_failure failure;
  co_await failure.of(std::move(part));
  ended.notify_all();
  failure.rethrow();
}

/// Serves `member` on `where` until it fails or the caller is cancelled, then shuts it down.
template <environment Env>
awaitable<void> serve_member(Env& env, basic_member_base<Env>& member, node_engine<Env>& node,
                             const std::string& where) {
  server_options serving;
  serving.channel = member.hello();
  basic_server<Env> server(env, address(where), std::move(serving));
  member.serve_on(server);

  wait_list ended(env.get_executor());
  task_group running(env.get_executor());
  running.spawn(run_part(server.run(), ended));
  running.spawn(run_part(member.run(), ended));
  co_await this_coro::throw_if_cancelled(false);
  (void)co_await ended.wait();  // or until this is cancelled
  co_await this_coro::reset_cancellation_state();
  co_await this_coro::throw_if_cancelled(true);
  (void)co_await node.hand_over(std::chrono::seconds(2));
  first_failure failure;
  co_await failure.of(member.close());
  co_await failure.of(server.close());
  co_await failure.of(running.join());
  failure.rethrow();
}

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template awaitable<void> serve_member(real::env&, basic_member_base<real::env>&, node_engine<real::env>&,
                                             const std::string&);
#endif

}  // namespace detail

template <class State, class... Requests>
template <environment Env>
awaitable<void> service<State, Requests...>::run_member(Env& env, cluster of, node_id id, std::string directory,
                                                        node_options options, member_options with) {
  const auto self = of.members.find(id);
  if (self == of.members.end()) {
    throw std::invalid_argument("node " + std::to_string(id) + " is not a member of " + of.name);
  }
  options.core.id = id;
  options.cluster = of.name;
  options.directory = directory.empty() ? of.name + "-" + std::to_string(id) : std::move(directory);
  machine state;
  const auto opened = co_await basic_member<Env, machine>::open(env, std::move(options), state, std::move(with));
  co_await detail::serve_member<Env>(env, *opened, opened->node(), self->second);
}

}  // namespace lockstep::raft
