// [building material] service_member: a member of a raft::service as an object, for a program that does more than run
// it.
//
// @code
//   bank state("accounts.db");
//   raft::member_options with;
//   with.on_event = [](const raft::member_event& it) { spdlog::info("{}", it.text); };
//   const auto member = co_await banking::open(env, cluster, 1, state, "bank-1", raft::node_options(), with);
//   member->while_leading([&] { return pay_interest(*member); });
//   tasks.spawn(member->run());
//   ...
//   const std::int64_t balance = co_await member->apply(deposit);
// @endcode
#pragma once

#include "lockstep/raft/cluster.hpp"
#include "lockstep/raft/member.hpp"
#include "lockstep/raft/service_client.hpp"

#include <cstdio>
#include <functional>
#include <memory>
#include <stdexcept>
#include <string>
#include <utility>

namespace lockstep::raft {

namespace detail {

/// The options of a service's member, with its identity and the defaults filled in.
struct member_setup {
  member_setup(const cluster& of, node_id id, std::string directory, node_options of_node, member_options of_member)
      : options(std::move(of_node)), with(std::move(of_member)), is_listed(of.members.contains(id)) {
    options.core.id = id;
    options.cluster = of.name;
    options.directory = directory.empty() ? of.name + "-" + std::to_string(id) : std::move(directory);
    if (with.listen.empty() && is_listed) with.listen = of.members.at(id);
    if (is_listed && with.listen == of.members.at(id)) certain_address = with.listen;
  }

  void check() const {
    if (is_listed) return;
    throw std::invalid_argument("node " + std::to_string(options.core.id) + " is not a member of " + options.cluster);
  }
  void print_events() {
    with.on_event = [name = options.cluster + " " + std::to_string(options.core.id)](const member_event& it) {
      if (it.is != member_event::about::snapshot) std::fprintf(stderr, "%s: %s\n", name.c_str(), it.text.c_str());
    };
  }
  [[nodiscard]] std::function<void(const std::string&)> warnings() const {
    return [on_event = with.on_event](const std::string& text) {
      if (on_event) on_event({member_event::about::own_trouble, true, text});
    };
  }

  node_options options;
  member_options with;
  bool is_listed;
  std::string
      certain_address;  ///< the listed one, if the member listens exactly there; otherwise the list may be stale
};

template <class Node>
bool is_known_elsewhere(const Node& node, const std::string& where) {
  const auto& known = node.core().members().addresses;
  const auto own = known.find(node.core().id());
  return !where.empty() && own != known.end() && own->second != where;
}

// Only a ready member knows that it has not been removed, and so does not add itself again.
template <environment Env, class Member>
awaitable<void> announce_address(Env& env, Member& member, std::string where) {
  auto& node = member.node();
  const change moved{change_type::add_learner, node.core().id(), where};
  term_t accepted_in = 0;  // a leader of an earlier release accepts this, and keeps the address
  for (time_point next = env.now(); is_known_elsewhere(node, where);) {
    const term_t term = node.core().term();
    if (env.now() >= next && term != accepted_in && node.status().not_ready.empty()) {
      try {
        const group_answer done = co_await member.change(moved, std::chrono::seconds(5));
        if (done.ok()) accepted_in = term;
      } catch (const system_error& error) {
        if (error.code() != errc::closed) throw;
      }
      next = env.now() + std::chrono::seconds(1);
    }
    const error_code closed = co_await node.changed(env.now() + std::chrono::seconds(1));
    if (closed) co_return;
  }
}

template <environment Env, class Member>
awaitable<void> serve_after_move(Env& env, Member& member, std::string where, server_options options) {
  task_group running(env.get_executor());
  running.spawn(serve(env, member, address(where), std::move(options)));
  running.spawn(announce_address(env, member, where));
  co_await running.join_passing_cancellation();
}

/// As serve(). A member that has moved also gives the group its new address.
template <environment Env, class Member>
awaitable<void> serve_service(Env& env, Member& member, address listen, const std::string& certain_address,
                              server_options options = server_options()) {
  if (!is_known_elsewhere(member.node(), certain_address))
    return serve(env, member, std::move(listen), std::move(options));
  return serve_after_move(env, member, certain_address, std::move(options));
}

template <environment Env>
class local_calls final : public service_calls<Env> {
 public:
  local_calls(Env& env, service_shape own, basic_member_base<Env>& over)
      : service_calls<Env>(env, std::move(own)), env_(env), member_(over) {}

 private:
  awaitable<group_answer> send(const service_call&, bytes_view bytes, duration limit) override {
    return member_.apply(bytes, limit);
  }
  awaitable<group_answer> ask_shape(std::uint32_t, duration limit) override {
    return member_.ask(shape_method, {}, saturating_add(env_.now(), limit));
  }
  [[nodiscard]] bool waits_for_upgrade() const noexcept override { return true; }

  Env& env_;
  basic_member_base<Env>& member_;
};

}  // namespace detail

/// Made by service::open(). Thread safety: none; use it on the environment's executor only.
template <environment Env, class Service>
class service_member {
  using state_type = typename Service::state_type;
  using typed = detail::typed_calls<Service>;

 public:
  using untyped_member = basic_member<Env, typename Service::machine>;

  /// Listens and takes part in the group; see serve(). Call it once. Cancel it to stop the member.
  /// If it cannot listen, call it again or await untyped().close().
  /// @param options  the limits and events of the server.
  awaitable<void> run(server_options options = server_options()) {
    return detail::serve_service(env_, *member_, listen_, certain_address_, std::move(options));
  }

  /// Applies `wanted` exactly once, through the leader; see service_client::apply(). The member's own session expires
  /// when it is idle. A request that not every member has yet waits for their upgrade, within `limit`.
  template <class Request>
  auto apply(const Request& wanted, duration limit = duration::max()) {
    return typed::template call<detail::applied_answer<state_type, Request>>(
        calls_, typed::encode(detail::service_part::apply, wanted), limit);
  }
  /// A linearizable read of the local state. @throws call_error: not_leader, closed; and what the state throws.
  template <class Request>
  awaitable<detail::read_answer<state_type, Request>> read(Request wanted, duration limit = duration::max()) {
    const error_code late = co_await member_->read_barrier(limit);
    if (late) throw call_error(late, late.message(), call_effect::not_applied);
    co_return machine_.answer_to(wanted);
  }
  /// The local state. It may lag, and may change at the caller's next suspension. Before the group has migrated
  /// it from its `previous` type, each call after a change migrates a copy.
  [[nodiscard]] const state_type& state() const noexcept(!detail::migrates<state_type>) { return machine_.state(); }

  /// See basic_member_base::while_leading().
  void while_leading(std::function<awaitable<void>()> work) { member_->while_leading(std::move(work)); }

  [[nodiscard]] node_status status() const { return member_->node().status(); }
  /// A deposed leader notices late.
  [[nodiscard]] bool leads() const { return member_->leads(); }
  /// Why clients should use another member. Empty: this one is ready.
  [[nodiscard]] std::string not_ready() const { return member_->not_ready(); }
  /// See raft::metrics_text().
  [[nodiscard]] std::string metrics_text() const { return member_->metrics_text(); }
  /// Compares the whole states of all members; see basic_node::check_state().
  awaitable<error_code> check_state(duration limit) { return member_->node().check_state(limit); }

  /// The underlying member, for own rpc methods, membership changes, local watches, and its node().
  [[nodiscard]] untyped_member& untyped() noexcept { return *member_; }

 private:
  friend Service;

  service_member(Env& env, state_type& state, const detail::member_setup& setup)
      : env_(env), machine_(state), listen_(setup.with.listen), certain_address_(setup.certain_address) {}

  static awaitable<std::unique_ptr<service_member>> open(Env& env, state_type& state, detail::member_setup setup) {
    setup.check();
    std::unique_ptr<service_member> made(new service_member(env, state, setup));
    made->machine_.start(setup.warnings());
    made->member_ = co_await untyped_member::open(env, setup.options, made->machine_, setup.with);
    made->calls_ = std::make_shared<detail::local_calls<Env>>(
        env, Service::request_list::template shape_for_clients<state_type>(), *made->member_);
    co_return made;
  }

  Env& env_;
  typename Service::machine machine_;
  const address listen_;
  const std::string certain_address_;
  std::unique_ptr<untyped_member> member_;
  std::shared_ptr<detail::service_calls<Env>> calls_;
};

}  // namespace lockstep::raft
