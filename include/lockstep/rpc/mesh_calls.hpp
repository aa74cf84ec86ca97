// mesh_calls: requests and replies between the members of a mesh, over its existing connections.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/rpc/mesh.hpp"

#include <algorithm>
#include <cstdint>
#include <exception>
#include <functional>
#include <map>
#include <optional>
#include <utility>

namespace lockstep {

/// Requests and replies between the members of a mesh, over its existing connections.
///
/// @code
/// lockstep::mesh_calls calls(env, mesh, 20, 21);   // the kinds of the frames with questions and with answers
/// calls.serve([&](node_id from, bytes_view question, byte_buffer& answer) -> awaitable<void> { … });
/// lockstep::byte_buffer answer;
/// const error_code failed = co_await calls.ask(3, question, answer, 2s);
/// @endcode
///
/// Use it for short requests between nodes, which handle them concurrently. Clients and streams use rpc/client.hpp.
///
/// Limits: a node may have acted on a request that it did not answer.
///
/// Thread safety: none; everything on the environment's executor.
template <environment Env>
class basic_mesh_calls {
 public:
  /// Answers one request. `question` stays valid until the handler ends.
  using handler = std::function<awaitable<void>(node_id sender, bytes_view question, byte_buffer& answer)>;
  /// The same, with the caller's limit. Earlier releases do not state one.
  using limited_handler = std::function<awaitable<void>(node_id sender, bytes_view question, byte_buffer& answer,
                                                        std::optional<duration> limit)>;

  /// Construct it before the mesh's first connection. `env` and `transport` must outlive this object, and the mesh must
  /// be closed before this object is destroyed.
  basic_mesh_calls(Env& env, basic_mesh<Env>& transport, std::uint8_t question_kind, std::uint8_t answer_kind);
  basic_mesh_calls(const basic_mesh_calls&) = delete;

  /// Sets the handler; call it before the first connection. A request gets no reply if the handler is unset or throws.
  void serve(handler callback) {
    if (!callback) return serve_with_limit({});
    serve_with_limit([plain = std::move(callback)](node_id from, bytes_view question, byte_buffer& answer,
                                                   std::optional<duration>) { return plain(from, question, answer); });
  }
  /// Like serve(), for a handler that needs to know how long its caller waits.
  void serve_with_limit(limited_handler callback) { answers_ = std::move(callback); }

  /// Sends `question`, and appends the reply to `answer`. Waits while the connection has no room.
  /// @param limit  may be duration::max(): the call still ends if its reply may have been lost.
  /// @return no error; not_connected if it was not sent; timed_out; or closed if the connection broke or after close().
  /// Cancellation: operation_aborted.
  awaitable<error_code> ask(node_id receiver, bytes_view question, byte_buffer& answer, duration limit);

  /// Fails the pending requests to one node with `closed`. @param gone  0: to all nodes.
  void fail_calls_to(node_id gone);

  /// Fails this node's pending requests with `closed`, and waits for the running handlers. Idempotent.
  /// Cancellation: not honoured.
  awaitable<void> close();

 private:
  struct waiting {
    waiting(Env& env, node_id to, byte_buffer& into) : asked(to), began(env.now()), answer(into), until(env) {}
    const node_id asked;
    const time_point began;
    byte_buffer& answer;
    typename Env::timer until;  // cancelled when the request is answered or lost, and when lost_at is set
    bool is_answered = false;
    bool is_lost = false;
    time_point lost_at = time_point::max();  // set once its reply may have been dropped

    void lose() {
      is_lost = true;
      until.cancel();
    }
  };

  // For a call without a limit. It exceeds what the largest record needs of a slow link.
  static constexpr duration silence_limit = std::chrono::seconds(90);
  // On a busy connection, a lost reply shows only in that later calls are answered.
  static constexpr duration overtaken_limit = std::chrono::minutes(5);

  // For a call with a limit, after a new connection: its reply may have found none.
  static constexpr duration renewal_limit = std::chrono::seconds(10);

  // A frame's id is a counter, and above it the limit in milliseconds: 0 if it is not stated, all ones for none.
  static constexpr int counter_bits = 40;
  static constexpr std::int64_t no_limit_ms = (1 << 24) - 1;
  std::uint64_t next_id(duration limit) noexcept {
    const auto ms = std::clamp<std::int64_t>(limit / std::chrono::milliseconds(1), 1, no_limit_ms);
    return static_cast<std::uint64_t>(ms) << counter_bits | ++last_ % (std::uint64_t{1} << counter_bits);
  }
  static std::optional<duration> limit_in(std::uint64_t id) noexcept {
    const auto ms = static_cast<std::int64_t>(id >> counter_bits);
    if (ms == 0) return std::nullopt;
    return ms == no_limit_ms ? duration::max() : duration(std::chrono::milliseconds(ms));
  }

  awaitable<error_code> send_later(node_id to, std::uint8_t kind, std::uint64_t id, bytes_view payload,
                                   time_point deadline);
  awaitable<void> on_question(node_id from, const frame_view& frame);
  awaitable<void> on_answer(node_id from, const frame_view& frame);
  awaitable<void> answer(node_id from, std::uint64_t id, byte_buffer question);

  Env& env_;
  basic_mesh<Env>& mesh_;
  const std::uint8_t question_kind_;
  const std::uint8_t answer_kind_;
  limited_handler answers_;
  std::map<std::uint64_t, waiting*> waiting_;
  std::uint64_t last_ = 0;
  time_point answered_at_{};
  std::map<node_id, time_point> newest_answered_;  // when that call began
  task_group answering_;
  gate callers_;
};

using mesh_calls = basic_mesh_calls<real::env>;

// --- implementation

template <environment Env>
basic_mesh_calls<Env>::basic_mesh_calls(Env& env, basic_mesh<Env>& transport, std::uint8_t question_kind,
                                        std::uint8_t answer_kind)
    : env_(env),
      mesh_(transport),
      question_kind_(question_kind),
      answer_kind_(answer_kind),
      answering_(env.get_executor()),
      callers_(env.get_executor()) {
  mesh_.on(question_kind, [this](node_id from, const frame_view& frame) { return on_question(from, frame); });
  mesh_.on(answer_kind, [this](node_id from, const frame_view& frame) { return on_answer(from, frame); });
  mesh_.on_event([this](const mesh_event& event) {
    if (event.is == mesh_event::what::lost) fail_calls_to(event.node);
  });
  mesh_.on_renewal([this](node_id other) {
    for (const auto& [id, each] : waiting_) {
      if (each->asked != other) continue;
      if (limit_in(id) == duration::max()) {
        each->lose();
      } else if (limit_in(id) > renewal_limit && each->lost_at == time_point::max()) {
        each->lost_at = env_.now() + renewal_limit;
        each->until.cancel();
      }
    }
  });
}

template <environment Env>
awaitable<error_code> basic_mesh_calls<Env>::ask(node_id receiver, bytes_view question, byte_buffer& answer,
                                                 duration limit) {
  if (callers_.is_closed()) co_return errc::closed;
  struct entry {
    entry(basic_mesh_calls& in, waiting& one, std::uint64_t as) : of(in), inside(in.callers_), id(as) {
      of.waiting_.emplace(id, &one);
    }
    entry(const entry&) = delete;
    ~entry() {
      if (!inside.owner_is_gone()) of.waiting_.erase(id);
    }
    basic_mesh_calls& of;
    const gate::holder inside;
    const std::uint64_t id;
  };
  waiting self(env_, receiver, answer);
  const entry listed(*this, self, next_id(limit));
  const time_point deadline = saturating_add(env_.now(), limit);
  if (!mesh_.post(receiver, question_kind_, listed.id, question)) {
    const error_code failed = co_await send_later(receiver, question_kind_, listed.id, question, deadline);
    if (failed) co_return failed;
  }
  const auto caller = co_await this_coro::cancellation_state;
  // A handler that throws sends no reply, and earlier releases drop one that finds their queue full.
  for (time_point heard = env_.now(); !self.is_answered && !self.is_lost;) {
    self.until.expires_at(deadline == time_point::max() ? heard + silence_limit : std::min(deadline, self.lost_at));
    const error_code woken = co_await self.until.wait();
    if (woken && caller.cancelled() == asio::cancellation_type::none) continue;
    if (!woken && env_.now() >= self.lost_at) self.is_lost = true;
    if (woken || deadline != time_point::max()) break;
    heard = std::max(answered_at_, mesh_.link_to(receiver).flowed_at());
    if (env_.now() - heard >= silence_limit || newest_answered_[receiver] >= self.began + overtaken_limit)
      self.is_lost = true;
  }
  if (self.is_answered) co_return error_code();
  if (self.is_lost) co_return errc::closed;
  if (caller.cancelled() != asio::cancellation_type::none) co_return asio::error::operation_aborted;
  co_return errc::timed_out;
}

// Returns the errors of ask().
template <environment Env>
awaitable<error_code> basic_mesh_calls<Env>::send_later(node_id to, std::uint8_t kind, std::uint64_t id,
                                                        bytes_view payload, time_point deadline) {
  const std::span<const bytes_view> parts(&payload, 1);
  error_code failed;
  try {
    failed = co_await mesh_.send(to, kind, id, parts, frame_flag::none, deadline);
  } catch (const system_error& cancelled) {
    co_return cancelled.code();
  }
  if (!failed) co_return failed;
  const bool is_unsent =
      failed == std::errc::not_connected || failed == errc::timed_out || failed == errc::frame_too_large;
  co_return is_unsent ? generic_error(std::errc::not_connected) : make_error_code(errc::closed);
}

template <environment Env>
void basic_mesh_calls<Env>::fail_calls_to(node_id gone) {
  for (const auto& [id, each] : waiting_) {
    if (gone == 0 || each->asked == gone) each->lose();
  }
}

template <environment Env>
awaitable<void> basic_mesh_calls<Env>::on_answer(node_id from, const frame_view& frame) {
  const auto found = waiting_.find(frame.id);
  if (found == waiting_.end() || found->second->asked != from) co_return;  // too late
  found->second->answer.append(frame.payload);
  found->second->is_answered = true;
  answered_at_ = env_.now();
  time_point& newest = newest_answered_[from];
  newest = std::max(newest, found->second->began);
  found->second->until.cancel();
}

template <environment Env>
awaitable<void> basic_mesh_calls<Env>::on_question(node_id from, const frame_view& frame) {
  if (callers_.is_closed() || !answers_) co_return;
  byte_buffer question;
  question.append(frame.payload);
  answering_.spawn(answer(from, frame.id, std::move(question)));
}

template <environment Env>
awaitable<void> basic_mesh_calls<Env>::answer(node_id from, std::uint64_t id, byte_buffer question) {
  byte_buffer answer;
  try {
    co_await answers_(from, question.view(), answer, limit_in(id));
  } catch (const std::exception&) {
    co_return;
  }
  if (mesh_.post(from, answer_kind_, id, answer.view())) co_return;
  const time_point deadline = saturating_add(env_.now(), limit_in(id).value_or(duration(0)));
  (void)co_await send_later(from, answer_kind_, id, answer.view(), deadline);
}

template <environment Env>
awaitable<void> basic_mesh_calls<Env>::close() {
  callers_.close();
  fail_calls_to(0);
  co_await answering_.join();
}

}  // namespace lockstep
