// The function bodies of lockstep/shipping/member.hpp: commands, and their way to the leader. docs/formats.md has the
// protocol.
#pragma once

#include "lockstep/shipping/member.hpp"

namespace lockstep::shipping {

namespace detail {
inline constexpr std::uint32_t apply_method = 4;
inline constexpr std::uint32_t apply_in_session_method = 16;
inline constexpr duration retry_pause = std::chrono::milliseconds(20);

inline replicated::group_answer not_leader_answer(std::string why) {
  replicated::group_answer refused;
  refused.error = errc::not_leader;
  refused.text = std::move(why);
  return refused;
}

}  // namespace detail

template <environment Env>
basic_member<Env>::basic_member(Env& env, std::unique_ptr<detail::ordering<Env>> opened)
    : env_(env), ordering_(std::move(opened)) {
  for (const std::uint32_t method : {detail::apply_method, detail::apply_in_session_method}) {
    node_.service().on(method, [this](const rpc_request& in, rpc_reply& out) { return answer_forwarded(in, out); });
  }
}

template <environment Env>
awaitable<replicated::group_answer> basic_member<Env>::apply(bytes_view command, duration limit) {
  if (command.size() > ordering_->max_command_bytes()) {
    co_return lockstep::detail::too_large_answer(command.size(), ordering_->max_command_bytes());
  }
  const time_point deadline = saturating_add(env_.now(), limit);
  for (;;) {
    replicated::group_answer answer;
    if (node_.following().is_connected()) {
      answer = co_await forward(command, deadline);
    } else {
      answer = co_await apply_here(command, own_session_, deadline);
    }
    if (answer.error != errc::not_leader || env_.now() >= deadline) co_return answer;
    co_await sleep_for(env_, std::min<duration>(deadline - env_.now(), detail::retry_pause));
    if (env_.now() >= deadline) co_return answer;
  }
}

template <environment Env>
awaitable<replicated::group_answer> basic_member<Env>::apply_here(bytes_view command, std::uint64_t session,
                                                                  time_point deadline) {
  if (command.size() > ordering_->max_command_bytes()) {
    co_return lockstep::detail::too_large_answer(command.size(), ordering_->max_command_bytes());
  }
  if (parts_.must_ask_others() && node_.leads()) co_await parts_.ask_others(deadline);
  typename basic_node<Env>::pass pass(node_, {1, command.size()}, deadline);
  if (!pass.try_enter(env_.now())) co_await pass.wait(session);
  if (!pass.is_admitted()) co_return replicated::busy_answer();
  typename lockstep::detail::room_keeper<Env>::claim room(parts_.room(), command.size());
  if (node_.leads() && !room.try_enter(pass.admitted_at())) {
    const std::function<bool()> is_stuck = [this] { return !node_.moves_records(); };
    replicated::group_answer refusal = co_await room.wait(deadline, &is_stuck);
    if (refusal.is_busy && is_stuck()) refusal = detail::not_leader_answer(node_.not_ready());
    if (!refusal.ok()) co_return refusal;
  }
  const record_kind kind = parts_.kind_of_next();
  std::array<std::byte, sizeof(std::uint64_t)> time{}, sender{};
  if (node_.is(phase::leading) && node_.moves_records()) time = ordering_->stamp();
  store_le(sender.data(), session);
  const std::array<bytes_view, 3> payload{
      bytes_view(time), bytes_view(sender).first(kind == session_record ? sender.size() : 0), command};
  const auto results = parts_.results().claim_after(parts_.at().index);
  try {
    const position at = co_await node_.commit_until(deadline, payload, kind);
    pass.finish();
    co_return parts_.results().take(results, at.index);
  } catch (const error& why) {
    if (why.kind() == fault::outcome_unknown) co_return lockstep::detail::timed_out_answer();
    co_return detail::not_leader_answer(why.kind() == fault::not_leader ? node_.not_ready() : why.what());
  }
}

template <environment Env>
awaitable<replicated::group_answer> basic_member<Env>::forward(bytes_view command, time_point deadline) {
  const std::string leader = node_.leader_address();
  const auto is_same = [&] { return node_.following().is_connected() && node_.leader_address() == leader; };
  replicated::group_answer answer;
  answer.error = errc::not_leader;
  duration took{0};
  {
    admission_queue<Env>& queue = forwarded_.try_emplace(leader, env_).first->second;
    typename admission_queue<Env>::pass pass(queue, {1, command.size()}, deadline);
    if (!pass.try_enter(env_.now())) co_await pass.wait(0);
    if (!is_same()) co_return answer;
    if (!pass.is_admitted()) co_return replicated::busy_answer();
    // What takes longer than on a distant link of 1 Mbit/s was a pause, which need not recur.
    const duration on_slow_link = std::chrono::microseconds(400'000 + 8 * queue.window().under_way().bytes);
    answer = co_await call_leader(command, std::max<duration>(deadline - env_.now(), std::chrono::milliseconds(1)));
    if (answer.ok()) pass.finish();
    if (answer.error != errc::not_leader) co_return answer;
    took = std::min<duration>(env_.now() - pass.admitted_at(), on_slow_link);
  }
  // Refused copies of a long command must not fill the link, and the next answer must come in time.
  constexpr std::size_t long_bytes = 4096;
  time_point again = env_.now() + (command.size() < long_bytes ? duration(0) : 8 * took);
  if (again + 2 * took + detail::retry_pause >= deadline) again = deadline;
  while (is_same() && env_.now() < again)
    co_await sleep_for(env_, std::min<duration>(again - env_.now(), detail::retry_pause));
  co_return answer;
}

template <environment Env>
awaitable<replicated::group_answer> basic_member<Env>::call_leader(bytes_view command, duration limit) {
  const time_point deadline = saturating_add(env_.now(), limit);
  basic_rpc_client<Env>& leader = ordering_->connection_to_leader();
  byte_buffer request, bytes;
  field_writer(request).number(own_session_);
  request.append(command);
  rpc_status ended = co_await leader.call(detail::apply_in_session_method, request.view(), bytes, limit);
  const duration left = deadline - env_.now();
  if (ended.code() == errc::unknown_method && left > duration(0)) {  // a leader of 0.3.0
    ended = co_await leader.call(detail::apply_method, command, bytes, left);
  }
  replicated::group_answer answer;
  if (ended.ok()) {
    field_reader from(bytes.view());
    answer.at = from.at();
    answer.result.append(from.rest());
    co_return answer;
  }
  using lockstep::detail::refusal_cause;
  const refusal_cause cause = lockstep::detail::cause_in(ended.text());
  if (ended.code() == errc::overloaded || cause == refusal_cause::overloaded) co_return replicated::busy_answer();
  if (cause == refusal_cause::no_room) co_return lockstep::detail::no_room_answer();
  const auto told = static_cast<errc>(ended.remote_code());
  const bool has_run = ended.code() == errc::remote_failure;
  answer.outcome_unknown =
      has_run ? told != errc::not_leader && told != errc::record_too_large : ended.outcome_unknown();
  answer.error = answer.outcome_unknown ? errc::timed_out : has_run ? told : errc::not_leader;
  if (ended.code() == errc::frame_too_large) answer.error = errc::record_too_large;
  answer.text = ended.text();
  co_return answer;
}

template <environment Env>
awaitable<void> basic_member<Env>::answer_forwarded(const rpc_request& in, rpc_reply& out) {
  field_reader request(in.arguments);
  const std::uint64_t session = in.method == detail::apply_method ? env_.random() | 1 : request.number<std::uint64_t>();
  if (!request.good()) co_return out.fail(static_cast<std::uint32_t>(errc::malformed), "malformed request");
  const replicated::group_answer done = co_await apply_here(request.rest(), session, in.deadline);
  // Earlier versions take any other code for an unknown outcome.
  if (done.is_busy || done.error == std::errc::no_space_on_device) {
    const char* const text =
        done.is_busy ? lockstep::detail::wire_text::overloaded : lockstep::detail::wire_text::no_room;
    co_return out.fail(static_cast<std::uint32_t>(errc::not_leader), text);
  }
  if (!done.ok()) co_return out.fail(static_cast<std::uint32_t>(done.error.value()), done.text);
  field_writer(out.body()).at(done.at);
  out.body().append(done.result.view());
}

}  // namespace lockstep::shipping
