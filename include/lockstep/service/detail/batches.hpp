// A member carries out a batch of commands or reads: for a client's call of batch_method, for the single calls that it
// has gathered from its connections, and for its own commands.
#pragma once

#include "lockstep/service/member.hpp"

namespace lockstep::replicated {

template <environment Env>
void basic_serving_member<Env>::serve_batches() {
  const batch_call here = [this](bytes_view arguments, byte_buffer& answers, duration limit) {
    return execute_batch(sent_by::single_calls, arguments, answers, limit);
  };
  served_commands_.send_by(here, batch_target::this_node);
  served_reads_.send_by(here, batch_target::this_node);
  const batch_call at_leader = [this](bytes_view arguments, byte_buffer& answers, duration limit) {
    if (leads()) return execute_batch(sent_by::this_member, arguments, answers, limit);
    const basic_rpc_client<Env>* const rpc = connection_to(leader());
    return call_batch(rpc ? rpc->open_connection() : nullptr, arguments, answers, limit);
  };
  commands_.batches().send_by(at_leader, batch_target::maybe_remote);
  service_.on_stream(batch_method,
                     [this](const rpc_request& in, rpc_item_writer& out) { return answer_batch(in, out); });
}

// A stream, because the answers together may exceed a frame.
template <environment Env>
awaitable<void> basic_serving_member<Env>::answer_batch(const rpc_request& in, rpc_item_writer& out) {
  const time_point now = this->env().now();
  byte_buffer answers(lockstep::detail::block_cache::max_block_bytes);
  const call_effect effect =
      co_await execute_batch(sent_by::remote, in.arguments, answers, detail::answer_by(in.deadline, now) - now, &in);
  if (effect != call_effect::applied) throw rpc_error(refused_malformed, "malformed request");
  constexpr std::size_t item_bytes = std::size_t{64} << 10;
  co_await out.write_in_pieces(answers.view(), item_bytes);
}

/// @return applied; not_applied: `arguments` are malformed.
template <environment Env>
awaitable<call_effect> basic_serving_member<Env>::execute_batch(sent_by origin, bytes_view arguments,
                                                                byte_buffer& answers, duration limit,
                                                                const rpc_request* call) {
  const std::optional<batch_requests> requests = batch_requests::decode(arguments);
  if (!requests) co_return call_effect::not_applied;
  const std::span<const bytes_view> all = requests->all;
  batch_answers result(answers);
  std::size_t taken = 0;
  if (requests->method == propose_method && !all.empty()) {
    taken = co_await propose_batch(origin, all, result.bytes(), limit);
  } else if (requests->method == read_method && machine_.read && engine_->why_stalled().empty()) {
    const error_code late = co_await engine_->read_barrier(limit, /*may_refer=*/true);
    if (!late && call && !call->has_room()) co_await call->wait_for_room();
    if (!late && may_still_read()) taken = read_many(origin, all, result);
  } else if (requests->method == stale_read_method && machine_.read) {
    taken = read_many(origin, all, result);
  }
  result.set_taken(taken);
  co_return call_effect::applied;
}

template <environment Env>
awaitable<std::size_t> basic_serving_member<Env>::propose_batch(sent_by origin, std::span<const bytes_view> commands,
                                                                byte_buffer& results, duration limit) {
  const time_point now = this->env().now();
  const time_point deadline = saturating_add(now, limit);
  intake_pass pass(engine_->intake(), load_of(commands), detail::answer_by(deadline, now));
  if (origin != sent_by::single_calls && !pass.try_enter(now)) {  // each of those has its own pass
    co_await pass.wait(detail::session_of(commands.front()));
    if (!pass.is_admitted()) co_return 0;
    limit = deadline - this->env().now();
  }
  if (origin == sent_by::remote) {
    // A single command of the same client may have arrived just before.
    group_answer unused;
    seat place(served_commands_, time_point::max(), unused);
    place.enter_alone();
    while (place.must_wait()) co_await place.wait();
  }
  const index_t before = engine_->last_index();
  commands = commands.first(count_admitted(commands));
  const std::size_t taken = co_await engine_->propose_many(commands, results, limit);
  if (taken != 0 && engine_->status().applied.index >= before + taken) pass.finish();
  co_return taken;
}

template <environment Env>
std::size_t basic_serving_member<Env>::count_admitted(std::span<const bytes_view> commands) {
  if (!leading_.is_ready()) return 0;
  byte_buffer rewritten;  // stays empty for a command
  group_answer refusal;
  std::size_t count = 0;
  for (bytes_view each : commands) {
    if (!detail::command_in(each) || !leading_.admit(each, rewritten, refusal)) break;
    ++count;
  }
  return count;
}

template <environment Env>
std::size_t basic_serving_member<Env>::read_many(sent_by origin, std::span<const bytes_view> queries,
                                                 batch_answers& answers) {
  set_read_context();
  constexpr std::size_t most_bytes = std::size_t{1} << 20;
  if (!engine_->status().has_state) return 0;
  position at;
  at.index = engine_->status().applied.index;
  byte_buffer one;
  std::size_t count = 0;
  for (; count < queries.size() && answers.bytes().size() < most_bytes; ++count) {
    one.clear();
    try {
      machine_.read(queries[count], one);
    } catch (...) {
      break;  // it throws again when it comes alone
    }
    // Alone, it waits until its own connection has room.
    if (origin == sent_by::single_calls && one.size() >= lockstep::detail::answer_guess::large_bytes) break;
    answers.add(at, one.view());
  }
  return count;
}

}  // namespace lockstep::replicated
