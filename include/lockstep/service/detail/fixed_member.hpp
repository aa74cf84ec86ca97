// fixed_member: a member that serves clients over a fixed_engine, and what a typed service needs to know of it.
#pragma once

#include "lockstep/service/basic_service.hpp"
#include "lockstep/service/detail/fixed_engine.hpp"

namespace lockstep::replicated::detail {

/// What service_member::untyped() returns outside Raft.
template <environment Env, class Ordering, state_machine Machine>
class fixed_member : member_sessions<Machine>, public basic_serving_member<Env> {
 public:
  static awaitable<std::unique_ptr<fixed_member>> open(Env& env, typename Ordering::options_type options,
                                                       Machine& machine, member_options with) {
    std::unique_ptr<fixed_member> made(new fixed_member(env, options, machine, with));
    auto adapted = std::make_unique<machine_adaptor<replicated::sessions<Machine>>>(made->with_sessions);
    auto opening = Ordering::open_for_service(env, options, made->own().with_history(std::move(adapted)));
    std::unique_ptr<Ordering> opened = co_await std::move(opening);
    made->ordering_ = opened.get();
    made->own().stand_on(std::move(opened));
    co_return made;
  }

  [[nodiscard]] auto& node() noexcept { return ordering_->node(); }
  [[nodiscard]] member_view status() const { return own().view(); }
  /// The number of open client sessions.
  [[nodiscard]] std::size_t sessions() const noexcept { return this->with_sessions.table().size(); }
  awaitable<error_code> snapshot(duration limit) { return error_of(own().snapshot(limit)); }
  awaitable<error_code> check_state(duration limit) { return error_of(own().check_state(limit)); }
  /// For a leader with followers: see shipping::basic_member.
  awaitable<std::string> promote(bool forces = false) requires has_promotions<typename Ordering::options_type> {
    return node().promote(forces);
  }
  awaitable<void> keep_leading() requires has_promotions<typename Ordering::options_type> {
    return ordering_->keep_leading();
  }

 private:
  using wrapped = member_sessions<Machine>;

  fixed_member(Env& env, typename Ordering::options_type& options, Machine& machine, const member_options& with)
      : wrapped(machine),
        basic_serving_member<Env>(env, with, std::make_unique<fixed_engine<Env>>(env, options, with, wrapped::access),
                                  wrapped::access) {
    own().serve_operators(this->service());
    this->service().on_stream(backup_method,
                              [this](const rpc_request& in, rpc_item_writer& out) { return answer_backup(in, out); });
  }

  awaitable<void> answer_backup(const rpc_request& in, rpc_item_writer& out) {
    this->check_operator(in);
    co_await this->catch_up();
    co_await own().send_backup(in.arguments, out);
  }

  [[nodiscard]] fixed_engine<Env>& own() const noexcept { return static_cast<fixed_engine<Env>&>(this->engine()); }
  static awaitable<error_code> error_of(awaitable<group_answer> call) {
    const group_answer done = co_await std::move(call);
    co_return done.error;
  }

  Ordering* ordering_ = nullptr;
};

/// The `Engine` of basic_service.
/// `Ordering`'s parameter has no concept: clang 14 would crash when it precompiles this header.
template <template <class> class Ordering, class Options>
struct fixed_service_engine {
  using options = Options;
  template <environment Env>
  using client = basic_group_client<Env>;
  template <environment Env, class Machine>
  using member = fixed_member<Env, Ordering<Env>, Machine>;
  static constexpr bool followers_read = false;

  static void place(options& own, const cluster& group, node_id id, starts how) {
    if (how == starts::by_joining) throw std::invalid_argument(fixed_members_text);
    if constexpr (has_promotions<options>) {
      if (own.min_followers >= group.members.size()) {
        throw std::invalid_argument("min_followers must be less than the number of members");
      }
    }
    own.id = id;
    own.members.clear();
    for (const auto& [each, where] : group.members) own.members.emplace(each, address(where));
  }
  template <environment Env, class Member>
  static awaitable<void> serve(Env& env, Member& self, address listen, const std::string& /*certain_address*/,
                               server_options port = server_options()) {
    return lockstep::serve(env, self, std::move(listen), std::move(port));
  }
  static awaitable<void> keep_running(const std::function<awaitable<void>()>& start,
                                      const std::function<void(const std::string&)>& /*warn*/) {
    return start();
  }
};

}  // namespace lockstep::replicated::detail
