// A member of a service as an object.
#pragma once

#include "lockstep/service/cluster.hpp"
#include "lockstep/service/member.hpp"
#include "lockstep/service/typed_client.hpp"

#include <cstdio>
#include <functional>
#include <memory>
#include <stdexcept>
#include <string>
#include <utility>

namespace lockstep::replicated {

namespace detail {

struct simulator_access;

enum class starts : std::uint8_t { as_founder, by_joining };

inline std::function<void(const member_event&)> event_printer(const cluster& group, node_id id) {
  return [name = group.name + " " + std::to_string(id)](const member_event& it) {
    if (it.is != member_event::about::snapshot) std::fprintf(stderr, "%s: %s\n", name.c_str(), it.text.c_str());
  };
}

/// The options of a service's member, with its identity and the defaults filled in.
template <class Engine>
struct member_setup {
  member_setup(cluster of, node_id member, std::string directory, typename Engine::options of_engine,
               member_options of_member, starts start)
      : group(std::move(of)), id(member), how(start), options(std::move(of_engine)), with(std::move(of_member)) {
    options.cluster = group.name;
    options.directory = directory.empty() ? group.name + "-" + std::to_string(id) : std::move(directory);
  }

  /// @throws invalid_argument.
  void complete() {
    if (!group.members.contains(id)) {
      throw std::invalid_argument("node " + std::to_string(id) + " is not a member of " + group.name);
    }
    Engine::place(options, group, id, how);
    if (with.listen.empty()) with.listen = group.members.at(id);
    if (with.listen == group.members.at(id)) certain_address = with.listen;
  }
  void print_events() { with.on_event = event_printer(group, id); }
  [[nodiscard]] std::function<void(const std::string&)> warnings() const {
    return [on_event = with.on_event](const std::string& text) {
      if (on_event) on_event({member_event::about::own_trouble, true, text});
    };
  }

  cluster group;
  node_id id;
  starts how;
  typename Engine::options options;
  member_options with;
  /// The listed address, if the member listens exactly there. Otherwise the list may be stale.
  std::string certain_address;
};

template <environment Env>
class local_calls final : public service_calls<Env> {
 public:
  local_calls(Env& env, service_shape own, basic_serving_member<Env>& over)
      : service_calls<Env>(env, std::move(own)), env_(env), member_(over) {}

 private:
  awaitable<group_answer> send(const service_call& request, bytes_view bytes, duration limit) override {
    return request.is == service_part::apply ? member_.apply(bytes, limit) : read(bytes, limit);
  }
  awaitable<group_answer> read(bytes_view query, duration limit) {
    group_answer answer = co_await member_.ask(read_method, query, saturating_add(env_.now(), limit));
    answer.outcome_unknown = false;  // it changes nothing
    co_return answer;
  }
  awaitable<group_answer> ask_shape(std::uint32_t, duration limit) override {
    return member_.ask(shape_method, {}, saturating_add(env_.now(), limit));
  }
  [[nodiscard]] bool waits_for_upgrade() const noexcept override { return true; }

  Env& env_;
  basic_serving_member<Env>& member_;
};

}  // namespace detail

/// A member of a service as an object, for a program that does more than run it. basic_service::open() makes one.
///
/// @code
///   bank state("accounts.db");
///   replicated::member_options serving;
///   serving.on_event = [](const replicated::member_event& it) { spdlog::info("{}", it.text); };
///   const auto member = co_await banking::open(env, cluster, 1, state, "bank-1", raft::node_options(), serving);
///   member->while_leading([&] { return pay_interest(*member); });
///   tasks.spawn(member->run());
///   ...
///   const std::int64_t balance = co_await member->apply(deposit);
/// @endcode
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env, class Service>
class service_member {
  using state_type = typename Service::state_type;
  using typed = detail::typed_calls<Service>;
  using engine = typename Service::engine;

 public:
  using untyped_member = typename engine::template member<Env, typename Service::machine>;

  /// Listens and takes part in the group; see serve(). Call it once. Cancel it to stop the member.
  /// If it cannot listen, call it again or await untyped().close().
  /// @param options  the limits and events of the server.
  awaitable<void> run(server_options options = server_options()) {
    return engine::serve(env_, *member_, listen_, certain_address_, std::move(options));
  }

  /// Applies `request` exactly once, through the leader; see service_client::apply(). The member's own session expires
  /// when it is idle. A request that not every member has yet waits for their upgrade, within `limit`.
  template <class Request>
  auto apply(const Request& request, duration limit = duration::max()) {
    return typed::template call<detail::applied_answer<state_type, Request>>(
        calls_, typed::encode(detail::service_part::apply, request), limit);
  }
  /// A linearizable read: under Raft of the local state, otherwise at the leader.
  /// @throws call_error: not_leader, closed; and what the state throws.
  template <class Request>
  awaitable<detail::read_answer<state_type, Request>> read(Request request, duration limit = duration::max()) {
    if constexpr (engine::followers_read) {
      const error_code late = co_await member_->read_barrier(limit);
      if (late) throw call_error(late, late.message(), call_effect::not_applied);
      member_->set_read_context();
      co_return machine_.answer_to(request);
    } else {
      auto asking = typed::template call<detail::read_answer<state_type, Request>>(
          calls_, typed::encode(detail::service_part::read, request), limit);
      co_return co_await std::move(asking);
    }
  }
  /// The local state. It may lag, and may change at the caller's next suspension. Before the group has migrated
  /// it from its `previous` type, each call after a change migrates a copy.
  [[nodiscard]] const state_type& state() const noexcept(!detail::migrates<state_type>) { return machine_.state(); }

  /// Runs `work` while this member leads. Call it before run(); see basic_serving_member::while_leading().
  void while_leading(std::function<awaitable<void>()> work) { member_->while_leading(std::move(work)); }

  /// A raft::node_status under Raft, otherwise a member_view.
  [[nodiscard]] auto status() const { return member_->status(); }
  /// Whether this member believes that it leads. A deposed leader notices late.
  [[nodiscard]] bool leads() const { return member_->leads(); }
  /// Why clients should use another member. Empty: this one is ready.
  [[nodiscard]] std::string not_ready() const { return member_->not_ready(); }
  /// The member's metrics in Prometheus' text format; docs/embedding.md has the names.
  [[nodiscard]] std::string metrics_text() const { return member_->metrics_text(); }
  /// Compares the whole states of all members; see raft::basic_node_base::check_state().
  awaitable<error_code> check_state(duration limit) { return member_->check_state(limit); }

  /// The underlying member, for own rpc methods, membership changes, local watches, and its node().
  [[nodiscard]] untyped_member& untyped() noexcept { return *member_; }

 private:
  template <class, class, class, class...>
  friend struct basic_service;
  friend struct detail::simulator_access;

  service_member(Env& env, state_type& state, const detail::member_setup<engine>& setup)
      : env_(env), machine_(state), listen_(setup.with.listen), certain_address_(setup.certain_address) {}

  static awaitable<std::unique_ptr<service_member>> open(Env& env, state_type& state,
                                                         detail::member_setup<engine> setup) {
    setup.complete();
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

}  // namespace lockstep::replicated
