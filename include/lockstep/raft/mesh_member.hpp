// A Raft node without sessions that forwards requests to its leader.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/first_failure.hpp"
#include "lockstep/flow/admission_queue.hpp"
#include "lockstep/raft/detail/member/watcher.hpp"
#include "lockstep/raft/node.hpp"
#include "lockstep/rpc/mesh.hpp"
#include "lockstep/rpc/mesh_calls.hpp"
#include "lockstep/rpc/server.hpp"

#include <algorithm>
#include <chrono>
#include <functional>
#include <map>
#include <memory>
#include <utility>

namespace lockstep::raft {

/// A Raft node without sessions, with a mesh to the other members and forwarding to the leader.
///
/// Use it for a state machine that detects repeated commands itself, for example by the sender's sequence numbers. The
/// log holds the commands as they were proposed. Other programs use raft/member.hpp.
///
/// @code
///   const auto member = co_await raft::mesh_member<chat>::open(env, options, machine);   // see raft/node.hpp
///   member->on_request([&](bytes_view request, byte_buffer& reply, duration limit) -> awaitable<void> {
///     reply = (co_await member->node().propose(request, limit)).result;
///   });
///   group.spawn(serve(env, address("0.0.0.0:7101"), *member));
///   const error_code failed = co_await member->ask_leader(request, reply, 2s);     // on any member
/// @endcode
///
/// The mesh connects node_options::members. A program that changes the members also calls mesh().set_members().
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env, state_machine Machine>
class basic_mesh_member {
 public:
  using node_type = basic_node<Env, Machine>;
  /// Runs on the member that the caller believes to be the leader. `request` stays valid until it completes.
  using handler = std::function<awaitable<void>(bytes_view request, byte_buffer& reply, duration limit)>;

  /// Forwarding uses these kinds of mesh frames; the program must use other kinds.
  static constexpr std::uint8_t request_kind = 17;
  static constexpr std::uint8_t reply_kind = 18;
  /// The handler gets the caller's limit. A member of an earlier release does not state it, and is given this one.
  static constexpr duration forwarded_limit = std::chrono::seconds(2);

  /// Opens or creates the node's directory.
  /// @param env, machine  must outlive the member. @throws what basic_node::open() throws.
  static awaitable<std::unique_ptr<basic_mesh_member>> open(Env& env, node_options options, Machine& machine) {
    std::unique_ptr<node_type> opened = co_await node_type::open(env, options, machine);
    std::unique_ptr<basic_mesh_member> made(new basic_mesh_member(env, options, std::move(opened)));
    co_return made;
  }
  basic_mesh_member(const basic_mesh_member&) = delete;

  /// Sets the function that answers ask_leader() on the leader. Required before run() and ask_leader().
  void on_request(handler callback) { handler_ = std::move(callback); }
  /// Sets the function that learns of elections and trouble. Call it before run(). `report` must not throw or destroy
  /// the member.
  void on_event(std::function<void(const member_event&)> report) { events_.emplace(std::move(report)); }
  /// The server's handshake options. Valid while the member exists.
  [[nodiscard]] channel_options hello() const { return mesh_.hello(); }
  /// Registers the connections of Raft and of the mesh with a server. Call it before the server runs. Close the server
  /// before destroying the member.
  void serve_on(basic_server<Env>& port) {
    port.on(mesh_purpose(purpose_), [this](basic_channel<Env>& from) { return mesh_.serve(from); });
    port.on(purpose_, [this](basic_channel<Env>& from) { return node_->serve(from); });
  }

  /// Runs the member until close(). Call it once. Errors and cancellation: as basic_node::run().
  awaitable<void> run() {
    mesh_.set_members(members_);
    watching_.spawn(leave_former_leaders());
    if (events_) watching_.spawn(report_events(*events_));
    co_await node_->run();
  }
  /// Closes the node and the mesh, and waits for the forwarded calls to end. Idempotent. Cancellation: not honoured.
  awaitable<void> close() { return closing_.run(close_parts()); }

  /// Sends `request` to the leader's handler, without retrying.
  /// @param request  must stay valid until this completes.
  /// @param limit    may be duration::max(). A forwarded request also ends when its connection or the leader changes.
  /// @param client_id   callers with different numbers get equal shares of a busy connection.
  /// @return no error; not_leader, not_connected or overloaded: it was not sent; timed_out or closed: the outcome is
  ///   unknown.
  /// Cancellation: as mesh_calls::ask(); on the leader, as the handler.
  awaitable<error_code> ask_leader(bytes_view request, byte_buffer& reply, duration limit,
                                   std::uint64_t client_id = 0) {
    const node_id leader = node_->core().leader();
    if (leader == 0) co_return errc::not_leader;
    if (leader != node_->core().id()) co_return co_await forward(leader, request, reply, limit, client_id);
    co_await handler_(request, reply, limit);
    co_return error_code();
  }

  /// Whether this member believes that it leads. A deposed leader notices late.
  [[nodiscard]] bool leads() const { return node_->core().leader() == node_->core().id(); }
  /// Why clients should use another member. Empty: this one is ready.
  [[nodiscard]] std::string not_ready() const { return node_->status().not_ready; }
  /// The member's metrics in Prometheus' text format; docs/embedding.md has the names.
  [[nodiscard]] std::string metrics_text() const { return raft::metrics_text(node_->status(), 0, node_->vitals()); }

  /// The Raft node, on which the handler proposes commands.
  [[nodiscard]] node_type& node() noexcept { return *node_; }
  /// The connections to the other members, which can carry the program's own frames too.
  [[nodiscard]] basic_mesh<Env>& mesh() noexcept { return mesh_; }

 private:
  basic_mesh_member(Env& env, const node_options& options, std::unique_ptr<node_type> opened)
      : env_(env),
        purpose_(options.purpose),
        node_(std::move(opened)),
        mesh_(env, mesh_options_of(options, *node_)),
        calls_(env, mesh_, request_kind, reply_kind),
        forwarding_(env),
        watching_(env.get_executor()),
        callers_(env.get_executor()),
        closing_(env.get_executor()) {
    for (const auto& [id, where] : options.members) members_.emplace(id, address(where));
    calls_.serve_with_limit([this](node_id, bytes_view request, byte_buffer& reply, std::optional<duration> limit) {
      return handler_(request, reply, limit.value_or(forwarded_limit));
    });
  }

  awaitable<error_code> forward(node_id to, bytes_view request, byte_buffer& reply, duration limit,
                                std::uint64_t client_id) {
    const gate::holder inside(callers_);
    const time_point now = env_.now();
    typename admission_queue<Env>::pass pass(forwarding_, {1, request.size()}, saturating_add(now, limit));
    try {
      if (!pass.try_enter(now)) co_await pass.wait(client_id);
    } catch (const system_error& cancelled) {
      co_return cancelled.code();
    }
    if (!pass.is_admitted()) co_return errc::overloaded;
    if (node_->core().leader() != to) co_return errc::not_leader;
    if (limit != duration::max()) limit -= pass.admitted_at() - now;
    const error_code failed = co_await calls_.ask(to, request, reply, limit);
    if (!failed) pass.finish();
    co_return failed;
  }

  // A deposed leader may stay connected, and never learn the outcome.
  awaitable<void> leave_former_leaders() {
    for (node_id known = 0;;) {
      const node_id leader = node_->core().leader();
      if (leader != 0 && leader != known && known != 0) calls_.fail_calls_to(known);
      if (leader != 0) known = leader;
      const error_code closed = co_await node_->changed(time_point::max());
      if (closed) co_return;
    }
  }

  // A status is too expensive for every step.
  awaitable<void> report_events(detail::member_watcher& to) {
    for (;;) {
      (void)to.look(node_->status(), env_.now());
      co_await sleep_for(env_, std::chrono::milliseconds(250));
    }
  }

  awaitable<void> close_parts() {
    first_failure failure;
    co_await failure.of(node_->close());
    watching_.cancel();
    co_await failure.of(watching_.join());
    co_await failure.of(calls_.close());
    co_await failure.of(mesh_.close());
    co_await callers_.join();
    failure.rethrow();
  }

  /// Groups that share a port have a mesh each.
  static std::string mesh_purpose(const std::string& of_node) {
    return of_node == raft_purpose ? "mesh" : of_node + ".mesh";
  }

  static mesh_options mesh_options_of(const node_options& options, const node_type& opened) {
    mesh_options made;
    made.cluster = options.cluster;
    made.id = options.core.id;
    made.purpose = mesh_purpose(options.purpose);
    made.channel = opened.hello();
    made.silence_limit = std::max<duration>(options.core.election_timeout, std::chrono::milliseconds(500));
    return made;
  }

  Env& env_;
  const std::string purpose_;
  std::map<node_id, address> members_;
  const std::unique_ptr<node_type> node_;
  basic_mesh<Env> mesh_;
  basic_mesh_calls<Env> calls_;
  handler handler_;
  std::optional<detail::member_watcher> events_;
  admission_queue<Env> forwarding_;
  task_group watching_;
  gate callers_;  // held by forward()
  close_once closing_;
};

template <state_machine Machine>
using mesh_member = basic_mesh_member<real::env, Machine>;

}  // namespace lockstep::raft
