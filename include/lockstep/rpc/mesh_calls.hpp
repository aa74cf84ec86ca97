// [building material] mesh_calls: requests and replies between the members of a mesh, over its existing connections.
//
//   lockstep::mesh_calls calls(env, mesh, 20, 21);   // the kinds of the frames with questions and with answers
//   calls.serve([&](node_id from, bytes_view question, byte_buffer& answer) -> awaitable<void> { … });
//   lockstep::byte_buffer answer;
//   const error_code failed = co_await calls.ask(3, question, answer, 2s);
//
// Use it for short requests between nodes, which handle them concurrently. Clients and streams use rpc/client.hpp.
//
// Limits: a node may have acted on a request that it did not answer.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/async/task_group.hpp"
#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/rpc/mesh.hpp"

#include <cstdint>
#include <exception>
#include <functional>
#include <map>
#include <utility>

namespace lockstep {

/// See the top of this file. Thread safety: none; everything on the environment's executor.
template <environment Env>
class basic_mesh_calls {
 public:
  /// Answers one request. `question` stays valid until the handler ends.
  using handler = std::function<awaitable<void>(node_id from, bytes_view question, byte_buffer& answer)>;

  /// Construct it before the mesh's first connection. `env` and `over` must outlive this object, and the mesh must be
  /// closed before this object is destroyed.
  basic_mesh_calls(Env& env, basic_mesh<Env>& over, std::uint8_t question_kind, std::uint8_t answer_kind);
  basic_mesh_calls(const basic_mesh_calls&) = delete;

  /// Sets the handler; call it before the first connection. A request gets no reply if the handler is unset or throws.
  void serve(handler with) { answers_ = std::move(with); }

  /// Sends a copy of `question`, and appends the reply to `answer`.
  /// @return no error; not_connected if it was not sent; timed_out; or closed if the connection broke or after close().
  /// Cancellation: operation_aborted.
  awaitable<error_code> ask(node_id whom, bytes_view question, byte_buffer& answer, duration limit);

  /// Fails this node's pending requests with `closed`, and waits for the running handlers. Idempotent.
  /// Cancellation: not honoured.
  awaitable<void> close();

 private:
  struct waiting {
    waiting(Env& env, node_id to, byte_buffer& into) : asked(to), answer(into), until(env) {}
    const node_id asked;
    byte_buffer& answer;
    typename Env::timer until;  // cancelled when the request is answered or lost
    bool is_answered = false;
    bool is_lost = false;
  };

  void fail_calls_to(node_id gone);
  awaitable<void> on_question(node_id from, const frame_view& frame);
  awaitable<void> on_answer(node_id from, const frame_view& frame);
  awaitable<void> answer(node_id from, std::uint64_t id, byte_buffer question);

  Env& env_;
  basic_mesh<Env>& mesh_;
  const std::uint8_t question_kind_;
  const std::uint8_t answer_kind_;
  handler answers_;
  std::map<std::uint64_t, waiting*> waiting_;
  std::uint64_t last_ = 0;
  task_group answering_;
  gate callers_;
};

using mesh_calls = basic_mesh_calls<real::env>;

// --- implementation

template <environment Env>
basic_mesh_calls<Env>::basic_mesh_calls(Env& env, basic_mesh<Env>& over, std::uint8_t question_kind,
                                        std::uint8_t answer_kind)
    : env_(env),
      mesh_(over),
      question_kind_(question_kind),
      answer_kind_(answer_kind),
      answering_(env.get_executor()),
      callers_(env.get_executor()) {
  mesh_.on(question_kind, [this](node_id from, const frame_view& frame) { return on_question(from, frame); });
  mesh_.on(answer_kind, [this](node_id from, const frame_view& frame) { return on_answer(from, frame); });
  mesh_.on_event([this](const mesh_event& event) {
    if (event.is == mesh_event::what::lost) fail_calls_to(event.node);
  });
}

template <environment Env>
awaitable<error_code> basic_mesh_calls<Env>::ask(node_id whom, bytes_view question, byte_buffer& answer,
                                                 duration limit) {
  if (callers_.is_closed()) co_return errc::closed;
  struct entry {
    entry(basic_mesh_calls& in, waiting& one) : of(in), inside(in.callers_), id(++in.last_) {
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
  waiting self(env_, whom, answer);
  const entry listed(*this, self);
  if (!mesh_.post(whom, question_kind_, listed.id, question)) co_return generic_error(std::errc::not_connected);
  self.until.expires_after(limit);
  (void)co_await self.until.wait();
  if (self.is_answered) co_return error_code();
  if (self.is_lost) co_return errc::closed;
  const auto caller = co_await this_coro::cancellation_state;
  if (caller.cancelled() != asio::cancellation_type::none) co_return asio::error::operation_aborted;
  co_return errc::timed_out;
}

/// @param gone  0 fails the calls to all nodes.
template <environment Env>
void basic_mesh_calls<Env>::fail_calls_to(node_id gone) {
  for (const auto& [id, each] : waiting_) {
    if (gone != 0 && each->asked != gone) continue;
    each->is_lost = true;
    each->until.cancel();
  }
}

template <environment Env>
awaitable<void> basic_mesh_calls<Env>::on_answer(node_id from, const frame_view& frame) {
  const auto found = waiting_.find(frame.id);
  if (found == waiting_.end() || found->second->asked != from) co_return;  // too late
  found->second->answer.append(frame.payload);
  found->second->is_answered = true;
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
    co_await answers_(from, question.view(), answer);
  } catch (const std::exception&) {
    co_return;
  }
  (void)mesh_.post(from, answer_kind_, id, answer.view());  // when it is lost, the other node asks again
}

template <environment Env>
awaitable<void> basic_mesh_calls<Env>::close() {
  callers_.close();
  fail_calls_to(0);
  co_await answering_.join();
}

}  // namespace lockstep
