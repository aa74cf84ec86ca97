// The bodies of service/member.hpp.
#pragma once

#include "lockstep/service/member.hpp"
#include "lockstep/state/detail/limits.hpp"

#include <algorithm>

namespace lockstep::replicated {

template <environment Env>
basic_serving_member<Env>::basic_serving_member(Env& env, member_options serving,
                                                std::unique_ptr<basic_engine<Env>> unopened,
                                                const detail::machine_access& machine)
    : basic_leader_route<Env>(env),
      options_(std::move(serving)),
      machine_(machine),
      engine_(std::move(unopened)),
      leading_(env, *engine_, machine_, options_.max_sessions, options_.max_response_bytes),
      commands_(env, *this, options_.session),
      served_commands_(env, propose_method),
      served_reads_(env, read_method),
      closing_(env.get_executor()) {
  if (!options_.operators.on_event) options_.operators.on_event = options_.on_event;
  if (machine_.feed) machine_.feed->keep(options_.kept_changes);
  if (machine_.service) machine_.service->rejected_records = options_.rejected_records;
  serve_clients();
  serve_batches();
}

template <environment Env>
basic_serving_member<Env>::~basic_serving_member() = default;

template <environment Env>
void basic_serving_member<Env>::serve_clients() {
  for (const std::uint32_t method : {propose_method, change_method, transfer_method, shape_method, snapshot_method}) {
    service_.on(method,
                [this, method](const rpc_request& in, rpc_reply& out) { return answer_as_leader(method, in, out); });
  }
  service_.on(find_leader_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    write_value(out.body(), group_view{leader(), engine_->status().term, engine_->addresses()});
    co_return;
  });
  service_.on(member_view_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    write_value(out.body(), engine_->view());
    co_return;
  });
  service_.on(log_writes_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    write_value(out.body(), engine_->writes_directly());
    co_return;
  });
  if (const detail::service_rules* const rules = machine_.service) {
    service_.on(versions_method, [rules](const rpc_request&, rpc_reply& out) -> awaitable<void> {
      write_value(out.body(), member_versions{rules->own().version, rules->effective().version});
      co_return;
    });
  }
  service_.on(read_method, [this](const rpc_request& in, rpc_reply& out) { return answer_read(in, out); });
  service_.on(stale_read_method, [this](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
    co_return answer_from_state(in, out);
  });
  service_.on(any_shape_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    if (!begin_answer_from_state(out) || !machine_.service) co_return;
    out.body().append(as_bytes(machine_.service->effective().text()));
  });
  for (const std::uint32_t method : {watch_method, resume_watch_method}) {
    service_.on_stream(
        method, [this, method](const rpc_request& in, rpc_item_writer& out) { return answer_watch(method, in, out); });
  }
}

template <environment Env>
void basic_serving_member<Env>::serve_on(basic_server<Env>& port) {
  operators().warn_if_open(this->env());
  engine_->serve_on(port);
  port.on(options_.client_purpose, service_, options_.clients);
}

template <environment Env>
awaitable<void> basic_serving_member<Env>::run() {
  replays_up_to_ = engine_->last_index() - engine_->status().index_base;
  task_group running(this->env().get_executor());
  running.spawn(engine_->run());
  running.spawn(follow_node(running));
  for (const auto& each : leaders_work_) running.spawn(run_while_leading(each));
  co_await running.join_passing_cancellation();
}

template <environment Env>
awaitable<void> basic_serving_member<Env>::close_parts() {
  const std::array batches{&commands_.batches(), &served_commands_, &served_reads_};
  for (auto* const each : batches) each->close();
  first_failure failure;
  co_await failure.of(engine_->close());
  for (auto& [id, to] : connections_) co_await failure.of(to.rpc->close());
  for (auto* const each : batches) co_await each->join();
  failure.rethrow();
}

// One loop serves all who wait for changes of the node, because each step wakes every such loop.
template <environment Env>
awaitable<void> basic_serving_member<Env>::follow_node(task_group& tasks) {
  for (engine_status seen;;) {
    const engine_status before = std::exchange(seen, engine_->status());
    const bool has_new_leader = seen.leader != before.leader;
    if (has_new_leader || seen.members_index != before.members_index) follow_leader(before.leader, seen.leader);
    engine_->look();
    time_point next = leading_.look(tasks);
    if (options_.on_event) next = std::min(next, report_events(has_new_leader));
    const error_code closed = co_await engine_->changed(next);
    if (closed) co_return;
  }
}

/// Drops the connection to a deposed leader, so that its pending requests are retried at the new one.
template <environment Env>
void basic_serving_member<Env>::follow_leader(node_id before, node_id next) {
  const auto left = connections_.find(before);
  if (next != before && left != connections_.end()) left->second.rpc->reset();
  if (next != 0 && next != id()) (void)connection_to(next);
}

/// A status is too expensive for every step. @return when to call this again.
template <environment Env>
time_point basic_serving_member<Env>::report_events(bool is_urgent) {
  const time_point now = this->env().now();
  if (now < next_report_ && !is_urgent) return next_report_;
  next_report_ = now + std::chrono::milliseconds(250);
  const time_point next = engine_->report_events(now);
  const std::string& blocked = leading_.blocked();
  if (std::exchange(reported_block_, blocked) != blocked && !blocked.empty()) {
    lockstep::detail::report_event(options_.on_event, member_event::about::refusal, true, blocked);
  }
  const std::string& agreed = machine_.table->agreed();
  const index_t agreed_at = machine_.table->agreed_at();  // 0: it came with a snapshot
  const bool is_replayed =
      agreed_at != 0 ? agreed_at <= replays_up_to_ : reported_shape_.empty() && replays_up_to_ != 0;
  if (std::exchange(reported_shape_, agreed) != agreed && !agreed.empty() && !is_replayed) {
    lockstep::detail::report_event(options_.on_event, member_event::about::upgrade, false,
                                   "the group has agreed on the types of " + agreed.substr(0, agreed.find('\n')));
  }
  return next;
}

template <environment Env>
awaitable<void> basic_serving_member<Env>::run_while_leading(const std::function<awaitable<void>()>& work) {
  for (;;) {
    while (!leading_.is_ready()) {
      const error_code closed = co_await engine_->changed(time_point::max());
      if (closed) co_return;
    }
    const epoch_t term = engine_->status().term;
    task_group working(this->env().get_executor());
    working.spawn(cancel_when_deposed(working, term));
    working.spawn(work());
    try {
      co_await working.join_passing_cancellation();
    } catch (const system_error&) {
      if (is_established_in(term)) throw;
    }
    if (engine_->status().has_stopped) co_return;
  }
}

template <environment Env>
awaitable<void> basic_serving_member<Env>::cancel_when_deposed(task_group& working, epoch_t term) {
  while (is_established_in(term)) (void)co_await engine_->changed(time_point::max());
  working.cancel();
}

// --- requests to the leader

template <environment Env>
awaitable<group_answer> basic_serving_member<Env>::apply(bytes_view command, duration limit, std::uint64_t client_id) {
  return commands_.apply(command, saturating_add(this->env().now(), limit), client_id);
}

template <environment Env>
awaitable<group_answer> basic_serving_member<Env>::ask_once(std::uint32_t method, bytes_view arguments,
                                                            duration limit) {
  // A closed node still reports its last leader.
  if (closing_.has_begun()) throw system_error(errc::closed, "this node is stopping");
  if (!leads() && !engine_->operates_anywhere(method)) return forward(leader(), method, arguments, limit);
  if (method != propose_method || !detail::command_in(arguments)) return execute(method, arguments, limit);
  return execute_command(arguments, saturating_add(this->env().now(), limit), sent_by::this_member);
}

template <environment Env>
awaitable<group_answer> basic_serving_member<Env>::forward(node_id to, std::uint32_t method, bytes_view arguments,
                                                           duration limit) {
  if (to == 0) co_return detail::answer_of_node(errc::not_leader);
  byte_buffer result;
  const rpc_status status = co_await call(to, method, arguments, result, limit);
  group_answer answer = detail::answer_of(method, status, result.view());
  const bool is_refused = !answer.ok() && answer.error != errc::not_leader && answer.error != errc::timed_out;
  if (answer.ok() || is_refused) co_return answer;
  const std::string trouble = trouble_with(to);
  answer.text.clear();
  if (!trouble.empty()) {
    answer.text = "node " + std::to_string(to) + " leads, and this node cannot reach it: " + trouble;
  }
  co_return answer;
}

template <environment Env>
awaitable<bool> basic_serving_member<Env>::find_leader(time_point deadline) {
  if (leader() != 0) {
    // Pause: the known leader may be not ready yet, deposed or overloaded.
    typename Env::timer pause(this->env());
    pause.expires_at(std::min(deadline, saturating_add(this->env().now(), std::chrono::milliseconds(20))));
    if (const error_code cancelled = co_await pause.wait()) throw system_error(cancelled, "raft member");
    co_return true;
  }
  while (leader() == 0 && this->env().now() < deadline) {
    if (engine_->is_removed()) co_return false;
    const error_code closed = co_await engine_->changed(deadline);
    if (closed) throw system_error(closed, "this node is stopping");
  }
  co_return true;
}

// Only commands wait for their turn. The requests that open and keep sessions pass them.
template <environment Env>
awaitable<group_answer> basic_serving_member<Env>::execute_command(bytes_view request, time_point deadline,
                                                                   sent_by origin) {
  group_answer done;
  if (leading_.answer_repetition(request, done)) co_return done;
  const time_point now = this->env().now();
  intake_pass pass(engine_->intake(), {1, request.size()}, detail::answer_by(deadline, now));
  if (request.size() <= engine_->max_record_bytes() && !pass.try_enter(now)) {
    co_await pass.wait(detail::session_of(request));
    if (leading_.answer_repetition(request, done)) co_return done;
    if (!pass.is_admitted()) co_return busy_answer();
  }
  std::optional<seat> place;
  if (origin == sent_by::remote) {
    place.emplace(served_commands_, deadline, done);
    place->enter(request);
    while (place->must_wait()) co_await place->wait();
    if (place->is_doubtful()) co_return detail::answer_of_node(errc::timed_out);
  }
  if (!place || !place->is_answered()) done = co_await execute(propose_method, request, deadline - this->env().now());
  if (done.ok()) pass.finish();
  co_return done;
}

template <environment Env>
awaitable<group_answer> basic_serving_member<Env>::execute(std::uint32_t method, bytes_view arguments, duration limit) {
  if (method != propose_method) co_return co_await execute_other(method, arguments, limit);
  group_answer answer;
  if (!leading_.is_ready()) {
    const time_point began = this->env().now();
    answer = co_await wait_until_ready(limit - limit / 8);
    limit -= this->env().now() - began;
  }
  byte_buffer rewritten;
  if (!answer.ok() || !leading_.admit(arguments, rewritten, answer)) co_return answer;
  answer = co_await engine_->propose(arguments, limit);
  if (answer.error == errc::record_too_large) {
    answer = lockstep::detail::too_large_answer(arguments.size(), engine_->max_record_bytes());
  }
  co_return answer;
}

template <environment Env>
awaitable<group_answer> basic_serving_member<Env>::wait_until_ready(duration limit) {
  const time_point deadline = saturating_add(this->env().now(), limit);
  while (!leading_.is_ready()) {
    if (!leads() || this->env().now() >= deadline) co_return detail::answer_of_node(errc::not_leader);
    const error_code closed = co_await engine_->changed(deadline);
    if (closed) co_return detail::answer_of_node(closed);
  }
  co_return group_answer();
}

template <environment Env>
awaitable<group_answer> basic_serving_member<Env>::execute_other(std::uint32_t method, bytes_view arguments,
                                                                 duration limit) {
  if (method == change_method || method == transfer_method || method == snapshot_method) {
    co_return co_await engine_->operate(method, arguments, limit);
  }
  if (method == read_method && machine_.read) co_return co_await execute_read(arguments, limit);
  group_answer answer = co_await wait_until_ready(limit);
  if (answer.ok()) answer.result.append(as_bytes(leading_.allowed()));
  co_return answer;
}

template <environment Env>
awaitable<group_answer> basic_serving_member<Env>::execute_read(bytes_view query, duration limit) {
  const error_code late = co_await read_barrier(limit);
  group_answer answer = detail::answer_of_node(late);
  answer.at = engine_->status().applied;
  if (answer.ok()) read_state(query, answer.result);
  co_return answer;
}

template <environment Env>
awaitable<error_code> basic_serving_member<Env>::read_barrier(duration limit) {
  const time_point deadline = saturating_add(this->env().now(), limit);
  for (;;) {
    const duration left = std::max<duration>(deadline - this->env().now(), std::chrono::milliseconds(1));
    const error_code refused = co_await engine_->read_barrier(left, /*may_refer=*/false);
    if (!refused || refused == errc::closed || refused == errc::wrong_node) co_return refused;
    if (this->env().now() >= deadline || engine_->is_removed()) co_return errc::not_leader;
    if (!engine_->status().followers_read && !leads()) co_return errc::not_leader;
    const bool retries = co_await find_leader(deadline);
    if (!retries) co_return errc::not_leader;
  }
}

// --- connections to other members

template <environment Env>
basic_rpc_client<Env>* basic_serving_member<Env>::connection_to(node_id to) {
  const auto& addresses = engine_->addresses();
  const auto known = addresses.find(to);
  if (known == addresses.end()) return nullptr;
  if (const auto made = connections_.find(to); made != connections_.end() && made->second.aimed_at == known->second) {
    return made->second.rpc.get();
  }
  const std::optional<address> where = address::parse(known->second);
  if (!where) return nullptr;
  auto& [rpc, aimed_at] = connections_[to];
  if (!rpc) {
    rpc_client_options options({*where}, options_.client_purpose);
    options.channel = engine_->hello();
    options.channel.purpose = options_.client_purpose;
    options.channel.expected_node = to;
    options.backoff_max = std::chrono::milliseconds(500);
    rpc = std::make_unique<basic_rpc_client<Env>>(this->env(), std::move(options));
  }
  if (rpc->where() != *where) {
    rpc->set_servers({*where});
    rpc->prefer(*where);
  }
  rpc->connect();
  aimed_at = known->second;
  return rpc.get();
}

template <environment Env>
awaitable<rpc_status> basic_serving_member<Env>::call(node_id peer_id, std::uint32_t method, bytes_view arguments,
                                                      byte_buffer& result, duration timeout) {
  basic_rpc_client<Env>* const rpc = connection_to(peer_id);
  if (!rpc) co_return rpc_status(errc::closed);
  if (const auto open = rpc->open_connection(); open && timeout > duration(0)) {
    rpc_status status = co_await open->call(method, arguments, result, timeout);
    // A call may be refused without suspending. A caller that retries in a loop must not starve the connection.
    if (!status.ok()) co_await asio::post(this->env().get_executor(), use_awaitable);
    co_return status;
  }
  const time_point deadline = saturating_add(this->env().now(), timeout);
  const auto peer = co_await rpc->connection(std::min(deadline, saturating_add(this->env().now(), connect_limit)));
  const duration left = deadline - this->env().now();
  if (!peer || left <= duration(0)) co_return rpc_status(errc::closed);
  co_return co_await peer->call(method, arguments, result, left);
}

template <environment Env>
std::string basic_serving_member<Env>::trouble_with(node_id peer_id) const {
  constexpr unsigned tolerated = 3;  // a new leader may be too busy to accept at once
  const auto found = connections_.find(peer_id);
  if (found == connections_.end()) return {};
  const basic_rpc_client<Env>& rpc = *found->second.rpc;
  return rpc.is_connected() || rpc.failures() < tolerated ? std::string() : rpc.why_down();
}

// --- operators

template <environment Env>
void basic_serving_member<Env>::check_operator(const rpc_request& request) const {
  const std::string operation = detail::operation_of(request.method, request.arguments);
  if (operation.empty()) return;
  const std::string objection = operators().check(*request.peer, operation);
  if (!objection.empty()) throw rpc_error(refused_request, objection);
}

template <environment Env>
channel_options basic_serving_member<Env>::hello() const {
  channel_options made = engine_->hello();
  const bool has_fixed_members = engine_->operates_anywhere(change_method);
  if (operators().names.empty() || !has_fixed_members) return made;
  made.admit = [this, of_engine = made.admit](const peer_info& peer) {
    const std::optional<refusal> refused = check_purpose(peer);
    return refused || !of_engine ? refused : of_engine(peer);
  };
  return made;
}

template <environment Env>
std::optional<refusal> basic_serving_member<Env>::check_purpose(const peer_info& peer) const {
  if (operators().admits(peer) || !detail::is_between_fixed_members(peer.purpose)) return std::nullopt;
  for (const auto& each : engine_->addresses()) {  // some connections of a member carry no node id
    if (peer.certified_name == "node-" + std::to_string(each.first)) return std::nullopt;
  }
  const std::string why = operators().check(peer, "connect as a member, for '" + peer.purpose + "'");
  return std::make_optional<refusal>(errc::wrong_node, why);
}

// --- serving clients

template <environment Env>
awaitable<void> basic_serving_member<Env>::answer_as_leader(std::uint32_t method, const rpc_request& in,
                                                            rpc_reply& out) {
  if (!leads() && !engine_->operates_anywhere(method)) {
    out.fail(refused_not_leader, engine_->why_not_leading("this node does not lead"));
    co_return;
  }
  try {
    group_answer done;
    if (method != propose_method) {
      check_operator(in);
      done = co_await execute_other(method, in.arguments, limit_of(in));
    } else if (detail::command_in(in.arguments)) {
      done = co_await execute_command(in.arguments, in.deadline, sent_by::remote);
    } else {
      done = co_await execute(method, in.arguments, in.deadline - this->env().now());
    }
    detail::reply_with(done, out);
  } catch (const system_error& error) {
    if (error.code() != errc::closed) throw;
    out.fail(refused_unknown, "this node is stopping");
  }
}

template <environment Env>
awaitable<void> basic_serving_member<Env>::answer_read(const rpc_request& in, rpc_reply& out) {
  if (!machine_.read) co_return answer_from_state(in, out);
  if (const std::string why = engine_->why_stalled(); !why.empty()) co_return out.fail(refused_not_leader, why);
  const time_point deadline = detail::answer_by(in.deadline, this->env().now());
  group_answer done;
  seat place(served_reads_, deadline, done);
  place.enter(in.arguments);
  while (place.must_wait()) co_await place.wait();
  if (place.is_answered()) co_return detail::reply_with(done, out);
  const error_code late = co_await engine_->read_barrier(deadline - this->env().now(), /*may_refer=*/true);
  if (late) {
    out.fail(refused_not_leader, engine_->why_not_leading("this node has no leader"));
    co_return;
  }
  if (!in.has_room()) co_await in.wait_for_room();
  if (!may_still_read()) co_return out.fail(refused_not_leader, "this node does not lead");
  answer_from_state(in, out);
}

template <environment Env>
void basic_serving_member<Env>::set_read_context() {
  if (!machine_.service) return;
  const engine_status now = engine_->status();
  machine_.service->read_at = now.applied;
  machine_.service->read_at.index -= now.index_base;
  machine_.service->read_time_ns = std::max(machine_.table->time_ns(), engine_->shown_time_ns(this->env().now()));
}

template <environment Env>
void basic_serving_member<Env>::read_state(bytes_view query, byte_buffer& answer) {
  set_read_context();
  machine_.read(query, answer);
}

template <environment Env>
void basic_serving_member<Env>::answer_from_state(const rpc_request& in, rpc_reply& out) {
  if (!machine_.read) return out.fail(refused_request, "this group's state machine answers commands only");
  if (begin_answer_from_state(out)) read_state(in.arguments, out.body());
}

/// Writes the position of the state. @return false if the call has failed instead.
template <environment Env>
bool basic_serving_member<Env>::begin_answer_from_state(rpc_reply& out) {
  if (!engine_->status().has_state) {
    out.fail(refused_not_leader, "this node has no state to read at the moment");
    return false;
  }
  position at;
  at.index = engine_->status().applied.index;
  field_writer(out.body()).at(at);
  return true;
}

}  // namespace lockstep::replicated
