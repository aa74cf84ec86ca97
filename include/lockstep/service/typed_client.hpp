// The base of the class `client` of a service.
#pragma once

#include "lockstep/service/client.hpp"
#include "lockstep/service/cluster.hpp"
#include "lockstep/service/detail/calls.hpp"
#include "lockstep/service/detail/requests.hpp"

#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>

namespace lockstep::replicated {

/// An answer, and the last record that the state had applied. The answer reflects every change up to `index`.
template <class Answer>
struct answer_at {
  Answer answer;
  index_t index = 0;
};

namespace detail {

/// Encodes a request at once, and returns the coroutine that sends it and decodes its answer.
template <class Service>
struct typed_calls {
  using state = typename Service::state_type;

  template <class Request>
  static service_call encode(service_part is, const Request& wanted) {
    service_call made;
    made.is = is;
    write_value(made.bytes, Service::request_list::template number_of<Request>());
    write_value(made.bytes, wanted);
    made.complete = [](bytes_view shorter, byte_buffer& to) {
      const std::optional<Request> decoded = read_value<Request>(shorter);
      if (decoded) write_value(to, *decoded);
      return decoded.has_value();
    };
    return made;
  }

  /// @tparam Result  Answer, or answer_at<Answer>.
  template <class Answer, class Result = Answer, environment Env>
  static awaitable<Result> call(std::shared_ptr<service_calls<Env>> by, service_call request, duration limit) {
    const bool is_plain = by->is_plain();
    awaitable<group_answer> first =
        is_plain ? by->send(request, request.bytes.view(), limit) : by->call(request, limit);
    group_answer done = co_await std::move(first);
    if (is_plain && by->must_repeat(request, done)) done = co_await by->call(request, limit);
    throw_if_rejected<state>(done.result.view(), by->own());
    if constexpr (!std::is_void_v<Answer>) {
      const part_shape& own = *by->own().find(request.is, static_cast<std::uint8_t>(request.bytes.view().front()));
      std::optional<Answer> answer = read_known_fields<Answer>(done.result.view().subspan(1), own.answer);
      if (!answer) throw undecodable_answer(request.is, refusal_of<Answer>(done.result.view().subspan(1)));
      if constexpr (std::is_same_v<Result, Answer>) {
        co_return std::move(*answer);
      } else {
        Result found{std::move(*answer), done.at.index};
        co_return found;
      }
    }
  }
};

template <environment Env>
class remote_calls final : public service_calls<Env> {
 public:
  remote_calls(Env& env, service_shape own, basic_group_client<Env>& over)
      : service_calls<Env>(env, std::move(own)), client_(over) {}

 private:
  awaitable<group_answer> send(const service_call& request, bytes_view bytes, duration limit) override {
    if (request.is == service_part::apply) return client_.apply(bytes, limit);
    return request.may_be_stale ? client_.read_stale(bytes, limit) : client_.read(bytes, limit);
  }
  awaitable<group_answer> ask_shape(std::uint32_t method, duration limit) override {
    return client_.ask(method, {}, limit);
  }

  basic_group_client<Env>& client_;
};

/// A watch that decodes each change.
template <environment Env, class Change>
class typed_watch {
 public:
  typed_watch(basic_watch<Env> of, const std::shared_ptr<service_calls<Env>>& by)
      : all_(std::move(of)), own_(by->own().find(service_part::change)->value), unchecked_(by) {}

  /// See basic_watch::next(). Also throws remote_failure or malformed if the group's changes are of another type.
  awaitable<watched<Change>> next() {
    if (const std::shared_ptr<service_calls<Env>> by = unchecked_.lock()) {
      all_.note_search();
      try {
        co_await by->check_changes();
      } catch (const call_error&) {
        if (all_.line().report().state != link_state::closed) throw;  // otherwise all_ reports that
      }
      unchecked_.reset();
    }
    const watched<published_change> raw = co_await all_.next();
    watched<Change> next;
    next.index = raw.index;
    next.resume_after = raw.resume_after;
    if (raw.change) {
      next.change = read_known_fields<Change>(as_bytes(raw.change->body), own_);
      if (!next.change) throw system_error(errc::malformed, "cannot decode a change of a service's state");
    }
    co_return next;
  }

 private:
  basic_watch<Env> all_;
  shape own_;
  std::weak_ptr<service_calls<Env>> unchecked_;  // a watch may outlive its client
};

}  // namespace detail

/// A client that sends a service's typed requests, and returns their typed answers. Before its first request it
/// compares its types with the group's, and refuses a request that would be misread. basic_service has an example.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env, class Service>
class service_client {
  using state = typename Service::state_type;
  using typed = detail::typed_calls<Service>;
  using part = detail::service_part;
  using untyped_client = typename Service::engine::template client<Env>;

 public:
  /// Takes the group's name from `group`, and also the addresses unless `options` has some.
  /// @param env  must exist for as long as its executor runs.
  service_client(Env& env, const cluster& group, client_options options)
      : parts_(std::make_shared<parts>(env, with_members(group, std::move(options)))) {}
  service_client(const service_client&) = delete;
  service_client& operator=(const service_client&) = delete;

  /// Applies `request` exactly once, retrying across leader changes and lost connections.
  /// @param request  is encoded before this returns, so it may be a temporary, also in a call of co_spawn.
  /// @param limit  how long to retry.
  /// @throws rejected: the state has thrown it.
  /// @throws call_error, whose effect() says whether `request` was applied. Its codes are those of group_answer, and
  ///   remote_failure when not all members can apply this request.
  /// Cancellation: throws operation_aborted; the outcome is unknown.
  template <class Request>
  auto apply(const Request& request, duration limit = duration::max()) {
    return typed::template call<detail::applied_answer<state, Request>>(calls(), typed::encode(part::apply, request),
                                                                        limit);
  }
  /// A linearizable read: it sees every request that was applied before. Otherwise as apply().
  template <class Request>
  auto read(const Request& request, duration limit = duration::max()) {
    return typed::template call<read_answer<Request>>(calls(), query(request), limit);
  }
  /// Like read(), and also returns the last record that the answer reflects.
  template <class Request>
  auto read_at(const Request& request, duration limit = duration::max()) {
    return typed::template call<read_answer<Request>, answer_at<read_answer<Request>>>(calls(), query(request), limit);
  }
  /// Like read_at(), from any member that is up, even without a quorum. It may miss any number of requests.
  template <class Request>
  auto read_stale(const Request& request, duration limit = duration::max()) {
    detail::service_call asked = query(request);
    asked.may_be_stale = true;
    return typed::template call<read_answer<Request>, answer_at<read_answer<Request>>>(calls(), std::move(asked),
                                                                                       limit);
  }

  /// Watches the state's changes; see basic_group_client::watch(). `next()` returns a `watched<change>`, whose `change`
  /// is empty at a gap.
  [[nodiscard]] auto watch(std::string topic = {}, std::optional<index_t> last_seen = std::nullopt) {
    static_assert(detail::publishes<state>, "the state publishes nothing: it has no type `change`");
    return detail::typed_watch<Env, typename state::change>(untyped().watch(std::move(topic), last_seen), calls());
  }

  /// The current session; 0 before the first apply(). A lost session is replaced by a new one.
  [[nodiscard]] session_id session() const noexcept { return parts_->client.session(); }
  /// Completes when the current session has ended, or may have; see basic_group_client::session_lost().
  awaitable<void> session_lost() { return untyped().session_lost(session()); }
  /// Ends the session, which calls the state's session_ended().
  awaitable<void> close() { return untyped().close(); }
  /// The underlying client, for membership changes, leadership transfers, snapshots and backups.
  [[nodiscard]] untyped_client& untyped() noexcept { return parts_->client; }

 private:
  struct parts {
    parts(Env& env, client_options options)
        : client(env, std::move(options)),
          calls(env, Service::request_list::template shape_for_clients<state>(), client) {}
    untyped_client client;
    detail::remote_calls<Env> calls;
  };

  template <class Request>
  using read_answer = detail::read_answer<state, Request>;

  static client_options with_members(const cluster& of, client_options options) {
    options.cluster = of.name;
    if (options.members.empty()) options.members = of.addresses();
    return options;
  }
  template <class Request>
  static detail::service_call query(const Request& wanted) {
    return typed::encode(part::read, wanted);
  }
  [[nodiscard]] std::shared_ptr<detail::service_calls<Env>> calls() const { return {parts_, &parts_->calls}; }

  const std::shared_ptr<parts> parts_;
};

}  // namespace lockstep::replicated
