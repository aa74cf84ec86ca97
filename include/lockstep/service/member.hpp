// A member that serves clients, over any engine.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/first_failure.hpp"
#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/base/member_event.hpp"
#include "lockstep/base/values.hpp"
#include "lockstep/rpc/serve.hpp"
#include "lockstep/service/client.hpp"
#include "lockstep/service/detail/leading.hpp"
#include "lockstep/service/detail/replies.hpp"
#include "lockstep/service/engine.hpp"
#include "lockstep/service/feed_watch.hpp"
#include "lockstep/service/operator_rule.hpp"
#include "lockstep/service/sessions.hpp"

#include <algorithm>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::replicated {

template <environment Env, class Service>
class service_member;

/// A state machine that answers queries without a log record.
template <class M>
concept readable_machine = requires(M& machine, bytes_view query, byte_buffer& answer) {
  { machine.read(query, answer) } -> std::same_as<void>;
};

/// How a member serves its clients: the limits of sessions and watches, its operators, and its events.
struct member_options {
  /// Sets a session window of 1,024 commands, and allows twice as many requests as calls on a client's connection.
  member_options() {
    session.window = detail::default_client_window;
    clients.max_requests = 2 * clients.max_calls;  // a released client leaves a member that refuses to name its leader
  }

  /// How many bytes of published changes are kept for watches.
  std::size_t kept_changes = change_feed::default_kept_bytes;
  std::string client_purpose = replicated::client_purpose;  ///< of client connections and forwarded requests
  session_limits session;                                   ///< for this member's own commands; its window is 1,024
  rpc_options clients;

  /// As the leader, this member refuses to open more sessions. It never evicts one.
  std::uint32_t max_sessions = 100'000;
  /// The sessions that it opens keep answers of this size for a retry, or longer ones if their client asks for that.
  std::uint32_t max_response_bytes = session_limits().max_response_bytes;

  /// Called on the environment's executor. It must not throw or destroy the member.
  std::function<void(const member_event&)> on_event;
  /// With TLS: the certificates that may change the members, move the lead, or take backups.
  operator_rule operators;

  /// For a service: the address to listen on, such as "0.0.0.0:7101". Empty: the one that the cluster has for it.
  std::string listen;
  /// For a service: these records are rejected instead of applied. Use the same list on every member, and keep it until
  /// snapshots cover them. It is the last resort for a record that stops the group: see docs/changing.md.
  std::vector<index_t> rejected_records;
};

/// A member that serves clients, over any basic_engine. It adds sessions, batches, watches, timers, upgrades and
/// forwarding to the leader. It does not depend on the state machine's type, and so is compiled only once.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_serving_member : basic_leader_route<Env> {
 public:
  ~basic_serving_member() override;

  /// The server's handshake options: this node's identity and its admission check. Valid while the member exists.
  [[nodiscard]] channel_options hello() const;
  /// Register the program's own methods here, before serve_on(). Avoid the numbers of group_calls.hpp.
  [[nodiscard]] rpc_service& service() noexcept { return service_; }
  /// The rule that a method of the program must check before it calls change() or transfer(), because the leader trusts
  /// what a member forwards.
  [[nodiscard]] const operator_rule& operators() const noexcept { return options_.operators; }
  /// Serves members and clients on `port`. Call it before the server runs; close the server before destroying the
  /// member.
  void serve_on(basic_server<Env>& port);

  /// Runs the member until close(). Call it once.
  /// @throws the error that stopped the node.
  /// Cancellation: ends it; close() must still be called.
  awaitable<void> run();
  /// Stops the member; pending calls end as `closed`. Idempotent. Cancellation: not honoured.
  awaitable<void> close() { return closing_.run(close_parts()); }

  /// Applies `command` exactly once, through the current leader.
  /// @param command  must stay valid until this completes.
  /// @param client_id  callers with different numbers get equal shares of a busy group.
  /// @throws system_error: closed.
  /// Cancellation: throws operation_aborted; the outcome is unknown.
  awaitable<group_answer> apply(bytes_view command, duration limit, std::uint64_t client_id = 0);
  /// Waits until the local state machine has applied everything that the group had committed before the call. A local
  /// read is then linearizable.
  /// @return no error; not_leader if no leader answered in time, and outside Raft on any follower; closed.
  awaitable<error_code> read_barrier(duration limit);

  /// Starts `work()` each time this node has become the leader and has applied all earlier records, and cancels it when
  /// that ends. A deposed leader notices late, so for a moment two nodes may run it. Call this before run().
  /// An exception stops the member, unless it is a system_error after the leadership has ended.
  void while_leading(std::function<awaitable<void>()> work) { leaders_work_.push_back(std::move(work)); }

  /// Whether this member believes that it leads. A deposed leader notices late.
  [[nodiscard]] bool leads() const { return leader() == id(); }
  /// Why clients should use another member. Empty: this one is ready.
  [[nodiscard]] std::string not_ready() const { return engine_->view().not_ready; }
  /// The member's metrics in Prometheus' text format; docs/embedding.md has the names.
  [[nodiscard]] std::string metrics_text() const { return engine_->metrics_text(); }

  // These are forwarded to the leader; see leader_route.hpp.
  using basic_leader_route<Env>::ask;
  using basic_leader_route<Env>::change;
  using basic_leader_route<Env>::transfer;

  /// Calls a method of another member's service() over a persistent connection. Returns `closed`, with nothing sent, if
  /// it cannot connect quickly: the leader may have changed.
  awaitable<rpc_status> call(node_id peer_id, std::uint32_t method, bytes_view arguments, byte_buffer& result,
                             duration timeout);
  /// The reason why call() cannot connect to `peer_id`. Empty while connected, and during the first few attempts.
  [[nodiscard]] std::string trouble_with(node_id peer_id) const;

  /// The number of this member's commands that wait for their turn.
  [[nodiscard]] std::size_t queued_commands() const noexcept { return commands_.queued(); }

 protected:
  basic_serving_member(Env& env, member_options serving, std::unique_ptr<basic_engine<Env>> unopened,
                       const detail::machine_access& machine);

  [[nodiscard]] basic_engine<Env>& engine() const noexcept { return *engine_; }
  [[nodiscard]] duration limit_of(const rpc_request& request) const {
    return detail::limit_of(request, this->env().now());
  }
  /// @throws rpc_error if only an operator may make this call, and the caller is none.
  void check_operator(const rpc_request& request) const;
  awaitable<void> catch_up();
  [[nodiscard]] basic_feed_watch<Env> watch_feed(std::string topic);

 private:
  template <environment, class>
  friend class service_member;

  using intake_pass = typename lockstep::detail::leader_intake<Env>::pass;
  using seat = typename request_batches<Env>::seat;
  enum class sent_by : std::uint8_t { single_calls, this_member, remote };

  struct member_connection {
    std::unique_ptr<basic_rpc_client<Env>> rpc;
    std::string aimed_at;  // the member's address, as the configuration spelled it
  };

  static constexpr duration connect_limit = std::chrono::milliseconds(100);

  awaitable<group_answer> ask_once(std::uint32_t method, bytes_view arguments, duration limit) override;
  awaitable<bool> find_leader(time_point deadline) override;
  awaitable<group_answer> forward(node_id to, std::uint32_t method, bytes_view arguments, duration limit);
  awaitable<group_answer> execute(std::uint32_t method, bytes_view arguments, duration limit);
  awaitable<group_answer> execute_command(bytes_view request, time_point deadline, sent_by origin);
  awaitable<group_answer> wait_until_ready(duration limit);
  awaitable<group_answer> execute_read(bytes_view query, duration limit);
  awaitable<group_answer> execute_other(std::uint32_t method, bytes_view arguments, duration limit);

  // detail/batches.hpp
  void serve_batches();
  awaitable<void> answer_batch(const rpc_request& in, rpc_item_writer& out);
  awaitable<call_effect> execute_batch(sent_by origin, bytes_view arguments, byte_buffer& answers, duration limit,
                                       const rpc_request* call = nullptr);
  awaitable<std::size_t> propose_batch(sent_by origin, std::span<const bytes_view> commands, byte_buffer& results,
                                       duration limit);
  [[nodiscard]] std::size_t count_admitted(std::span<const bytes_view> commands);
  std::size_t read_many(sent_by origin, std::span<const bytes_view> queries, batch_answers& answers);

  [[nodiscard]] std::optional<refusal> check_purpose(const peer_info& peer) const;
  void serve_clients();
  awaitable<void> answer_as_leader(std::uint32_t method, const rpc_request& in, rpc_reply& out);
  awaitable<void> answer_read(const rpc_request& in, rpc_reply& out);
  void set_read_context();
  void read_state(bytes_view query, byte_buffer& answer);
  void answer_from_state(const rpc_request& in, rpc_reply& out);
  bool begin_answer_from_state(rpc_reply& out);
  awaitable<void> answer_watch(std::uint32_t method, const rpc_request& in, rpc_item_writer& out);
  [[nodiscard]] node_id id() const { return engine_->status().id; }
  [[nodiscard]] node_id leader() const { return engine_->status().leader; }
  /// Whether a read barrier still holds after a wait. A deposed leader may apply records that its successor lacks.
  [[nodiscard]] bool may_still_read() const {
    const engine_status now = engine_->status();
    return now.followers_read || now.is_established;
  }
  [[nodiscard]] bool is_established_in(epoch_t term) const {
    const engine_status now = engine_->status();
    return now.is_established && now.term == term;
  }
  [[nodiscard]] basic_rpc_client<Env>* connection_to(node_id to);
  awaitable<void> follow_node(task_group& tasks);
  void follow_leader(node_id before, node_id next);
  time_point report_events(bool is_urgent);
  awaitable<void> run_while_leading(const std::function<awaitable<void>()>& work);
  awaitable<void> cancel_when_deposed(task_group& working, epoch_t term);
  awaitable<void> close_parts();

  member_options options_;
  const detail::machine_access& machine_;
  const std::unique_ptr<basic_engine<Env>> engine_;
  detail::member_leading<Env> leading_;
  std::string reported_shape_, reported_block_;
  index_t replays_up_to_ = 0;  // the end of the log when run() began
  time_point next_report_{};
  std::list<std::function<awaitable<void>()>> leaders_work_;
  rpc_service service_;
  basic_command_session<Env> commands_;
  request_batches<Env> served_commands_;  // single calls, of any connections
  request_batches<Env> served_reads_;
  std::map<node_id, member_connection> connections_;
  time_point caught_up_at_{};  // for watches: when this node last had every committed record
  close_once closing_;
};

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class basic_serving_member<real::env>;
#endif

namespace detail {

/// The first base of a member, so that the sessions outlive the engine that applies records to them.
template <state_machine Machine>
struct member_sessions {
  explicit member_sessions(Machine& machine) : with_sessions(machine) {
    access.table = &with_sessions.table();
    access.next_expiry_ns = [this](std::uint64_t now_ns) { return with_sessions.next_expiry_ns(now_ns); };
    if constexpr (service_machine<Machine>) access.service = &machine;
    if constexpr (readable_machine<Machine>) {
      access.read = [&machine](bytes_view query, byte_buffer& answer) { machine.read(query, answer); };
    }
    if constexpr (publishing_machine<Machine>) access.feed = &machine.changes();
  }

  sessions<Machine> with_sessions;
  machine_access access;
};

}  // namespace detail

}  // namespace lockstep::replicated

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<lockstep::replicated::basic_serving_member<Env>> = true;

#include "lockstep/service/detail/batches.hpp"
#include "lockstep/service/detail/member_impl.hpp"
#include "lockstep/service/detail/watches.hpp"
