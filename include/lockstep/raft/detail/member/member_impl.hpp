// The bodies of raft/member.hpp.
#pragma once

#include "lockstep/raft/member.hpp"
#include "lockstep/state/detail/limits.hpp"
#include "lockstep/state/detail/member_port.hpp"

#include <algorithm>

namespace lockstep::raft {

template <environment Env>
basic_member_base<Env>::basic_member_base(Env& env, member_options with, std::unique_ptr<basic_node_base<Env>> unopened,
                                          machine_access machine)
    : basic_leader_route<Env>(env),
      options_(std::move(with)),
      machine_(std::move(machine)),
      node_(std::move(unopened)),
      leading_(*node_, machine_.sessions, options_.max_sessions, options_.max_response_bytes),
      watcher_(options_.on_event),
      commands_(env, *this, options_.session),
      served_commands_(env, propose_method),
      served_reads_(env, read_method),
      closing_(env.get_executor()) {
  if (machine_.feed) machine_.feed->keep(options_.kept_changes);
  if (machine_.sessions.service) machine_.sessions.service->rejected_records = options_.rejected_records;
  serve_clients();
  serve_batches();
}

template <environment Env>
basic_member_base<Env>::~basic_member_base() = default;

template <environment Env>
void basic_member_base<Env>::serve_clients() {
  // A command that a follower forwards may crowd its heartbeats' answers off the link.
  service_.on_arriving = [this](const peer_info& from) {
    if (node_->node_.leads()) node_->node_.core_for_step().note_transfer(from.node, node_->node_.now());
  };
  for (const std::uint32_t method : {propose_method, change_method, transfer_method, shape_method, snapshot_method}) {
    service_.on(method,
                [this, method](const rpc_request& in, rpc_reply& out) { return answer_as_leader(method, in, out); });
  }
  service_.on(find_leader_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    write_value(out.body(), detail::group_view_of(*node_));
    co_return;
  });
  service_.on(member_view_method, [this](const rpc_request&, rpc_reply& out) -> awaitable<void> {
    write_value(out.body(), detail::member_view_of(id(), node_->status()));
    co_return;
  });
  service_.on(check_state_method, [this](const rpc_request& in, rpc_reply& out) {
    return detail::answer_check_state(*node_, limit_of(in), out);
  });
  service_.on(own_snapshot_method, [this](const rpc_request& in, rpc_reply& out) {
    return detail::answer_snapshot(*node_, limit_of(in), out);
  });
  if (const detail::service_rules* const rules = machine_.sessions.service) {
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
    if (!begin_answer_from_state(out) || !machine_.sessions.service) co_return;
    out.body().append(as_bytes(machine_.sessions.service->effective().text()));
  });
  service_.on_stream(backup_method,
                     [this](const rpc_request& in, rpc_item_writer& out) { return answer_backup(in, out); });
  for (const std::uint32_t method : {watch_method, resume_watch_method}) {
    service_.on_stream(
        method, [this, method](const rpc_request& in, rpc_item_writer& out) { return answer_watch(method, in, out); });
  }
}

template <environment Env>
void basic_member_base<Env>::serve_on(basic_server<Env>& by) {
  constexpr std::size_t usual_members = 5;  // the group may grow, and a joining node knows no member yet
  const std::size_t members = std::max(node_->core().members().addresses.size(), usual_members);
  lockstep::detail::serve_members(by, node_->purpose(), members,
                                  [this](basic_channel<Env>& from) { return node_->serve(from); });
  by.on(options_.client_purpose, service_, options_.clients);
}

template <environment Env>
awaitable<void> basic_member_base<Env>::run() {
  task_group running(this->env().get_executor());
  running.spawn(node_->run());
  running.spawn(follow_node(running));
  for (const auto& each : leaders_work_) running.spawn(run_while_leading(each));
  co_await running.join_passing_cancellation();
}

template <environment Env>
awaitable<void> basic_member_base<Env>::close_parts() {
  const std::array batches{&commands_.batches(), &served_commands_, &served_reads_};
  for (auto* const each : batches) each->close();
  first_failure failure;
  co_await failure.of(node_->close());
  for (auto& [id, to] : connections_) co_await failure.of(to.rpc->close());
  for (auto* const each : batches) co_await each->join();
  failure.rethrow();
}

// One loop serves all who wait for changes of the node, because each step wakes every such loop.
template <environment Env>
awaitable<void> basic_member_base<Env>::follow_node(task_group& tasks) {
  index_t members_index = 0;
  for (node_id leader = 0;;) {
    const node_id before = std::exchange(leader, node_->core().leader());
    const bool may_have_moved = members_index != node_->core().members_index();
    members_index = node_->core().members_index();
    if (leader != before || may_have_moved) follow_leader(before, leader);
    time_point next = leading_.look(tasks);
    if (watcher_.is_wanted()) next = std::min(next, report_events(leader != before));
    const error_code closed = co_await node_->changed(next);
    if (closed) co_return;
  }
}

/// Drops the connection to a deposed leader, so that its pending requests are retried at the new one.
template <environment Env>
void basic_member_base<Env>::follow_leader(node_id before, node_id leader) {
  const auto left = connections_.find(before);
  if (leader != before && left != connections_.end()) left->second.rpc->reset();
  if (leader != 0 && leader != id()) (void)connection_to(leader);
}

/// A status is too expensive for every step. @return when to call this again.
template <environment Env>
time_point basic_member_base<Env>::report_events(bool is_urgent) {
  const time_point now = this->env().now();
  if (now < next_report_ && !is_urgent) return next_report_;
  next_report_ = now + std::chrono::milliseconds(250);
  return watcher_.look(node_->status(), machine_.sessions.table->agreed(), leading_.blocked(), now);
}

template <environment Env>
awaitable<void> basic_member_base<Env>::run_while_leading(const std::function<awaitable<void>()>& work) {
  for (;;) {
    while (!leading_.is_established() || !leading_.is_ready()) {
      const error_code closed = co_await node_->changed(time_point::max());
      if (closed) co_return;
    }
    const term_t term = node_->core().term();
    task_group working(this->env().get_executor());
    working.spawn(cancel_when_deposed(working, term));
    working.spawn(work());
    try {
      co_await working.join_passing_cancellation();
    } catch (const system_error&) {
      if (leading_.is_established() && node_->core().term() == term) throw;
    }
    if (leading_.has_stopped()) co_return;
  }
}

template <environment Env>
awaitable<void> basic_member_base<Env>::cancel_when_deposed(task_group& working, term_t term) {
  while (leading_.is_established() && node_->core().term() == term) (void)co_await node_->changed(time_point::max());
  working.cancel();
}

// --- requests to the leader

template <environment Env>
awaitable<group_answer> basic_member_base<Env>::apply(bytes_view command, duration limit, std::uint64_t client_id) {
  return commands_.apply(command, saturating_add(this->env().now(), limit), client_id);
}

template <environment Env>
awaitable<group_answer> basic_member_base<Env>::ask_once(std::uint32_t method, bytes_view arguments, duration limit) {
  // A closed node still reports its last leader.
  if (closing_.has_begun()) throw system_error(errc::closed, "this node is stopping");
  const node_id leader = node_->core().leader();
  if (leader != id()) return forward(leader, method, arguments, limit);
  if (method != propose_method || !detail::command_in(arguments)) return execute(method, arguments, limit);
  return execute_command(arguments, saturating_add(this->env().now(), limit), sent_by::this_member);
}

template <environment Env>
awaitable<group_answer> basic_member_base<Env>::forward(node_id leader, std::uint32_t method, bytes_view arguments,
                                                        duration limit) {
  if (leader == 0) co_return detail::answer_of_node(errc::not_leader);
  byte_buffer result;
  const rpc_status status = co_await call(leader, method, arguments, result, limit);
  group_answer answer = detail::answer_of(method, status, result.view());
  const bool is_refused = !answer.ok() && answer.error != errc::not_leader && answer.error != errc::timed_out;
  if (answer.ok() || is_refused) co_return answer;
  const std::string trouble = trouble_with(leader);
  answer.text.clear();
  if (!trouble.empty()) {
    answer.text = "node " + std::to_string(leader) + " leads, and this node cannot reach it: " + trouble;
  }
  co_return answer;
}

template <environment Env>
awaitable<bool> basic_member_base<Env>::find_leader(time_point deadline) {
  if (node_->core().leader() != 0) {
    // Pause: the known leader may be not ready yet, deposed or overloaded.
    typename Env::timer pause(this->env());
    pause.expires_at(std::min(deadline, saturating_add(this->env().now(), std::chrono::milliseconds(20))));
    if (const error_code cancelled = co_await pause.wait()) throw system_error(cancelled, "raft member");
    co_return true;
  }
  while (node_->core().leader() == 0 && this->env().now() < deadline) {
    if (node_->status().removed) co_return false;
    const error_code closed = co_await node_->changed(deadline);
    if (closed) throw system_error(closed, "this node is stopping");
  }
  co_return true;
}

// Only commands wait for their turn. The requests that open and keep sessions pass them.
template <environment Env>
awaitable<group_answer> basic_member_base<Env>::execute_command(bytes_view request, time_point deadline,
                                                                sent_by origin) {
  group_answer done;
  if (leading_.answer_repetition(request, done)) co_return done;
  const time_point now = this->env().now();
  intake_pass pass(node_->node_.intake(), {1, request.size()}, detail::answer_by(deadline, now));
  if (request.size() <= leading_.max_command_bytes() && !pass.try_enter(now)) {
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
awaitable<group_answer> basic_member_base<Env>::execute(std::uint32_t method, bytes_view arguments, duration limit) {
  if (method != propose_method) co_return co_await execute_other(method, arguments, limit);
  group_answer answer;
  if (!leading_.is_ready()) {
    const time_point began = this->env().now();
    answer = co_await wait_until_ready(limit - limit / 8);
    limit -= this->env().now() - began;
  }
  byte_buffer rewritten;
  if (!answer.ok() || !leading_.admit(arguments, rewritten, answer)) co_return answer;
  if (leading_.keepalives().take(arguments)) co_return co_await leading_.keepalives().confirm(limit);
  leading_.guard_sessions_from(arguments);
  outcome done = co_await node_->propose_for(detail::called_by::member, arguments, limit);
  if (done.error) answer = detail::answer_of_node(done.error);
  if (done.error == errc::record_too_large) {
    answer = lockstep::detail::too_large_answer(arguments.size(), leading_.max_command_bytes());
  }
  answer.at = done.at;
  answer.result = std::move(done.result);
  co_return answer;
}

template <environment Env>
awaitable<group_answer> basic_member_base<Env>::wait_until_ready(duration limit) {
  const time_point deadline = saturating_add(this->env().now(), limit);
  while (!leading_.is_ready()) {
    if (node_->core().leader() != id() || this->env().now() >= deadline)
      co_return detail::answer_of_node(errc::not_leader);
    const error_code closed = co_await node_->changed(deadline);
    if (closed) co_return detail::answer_of_node(closed);
  }
  co_return group_answer();
}

template <environment Env>
awaitable<group_answer> basic_member_base<Env>::execute_other(std::uint32_t method, bytes_view arguments,
                                                              duration limit) {
  if (method == change_method) co_return co_await detail::execute_change(*node_, arguments, limit);
  if (method == transfer_method) co_return co_await detail::execute_transfer(*node_, arguments, limit);
  if (method == snapshot_method) {
    const error_code late = co_await node_->snapshot(limit);
    group_answer answer = detail::answer_of_node(late);
    answer.at.index = node_->snapshot_index();
    co_return answer;
  }
  group_answer answer = co_await wait_until_ready(limit);
  if (answer.ok()) answer.result.append(as_bytes(leading_.allowed()));
  co_return answer;
}

template <environment Env>
awaitable<error_code> basic_member_base<Env>::read_barrier(duration limit) {
  const time_point deadline = saturating_add(this->env().now(), limit);
  for (;;) {
    const duration left = std::max<duration>(deadline - this->env().now(), std::chrono::milliseconds(1));
    const error_code refused = co_await node_->read_barrier(left);
    if (!refused || refused == errc::closed || refused == errc::wrong_node) co_return refused;
    if (this->env().now() >= deadline || node_->status().removed) co_return errc::not_leader;
    const bool retries = co_await find_leader(deadline);
    if (!retries) co_return errc::not_leader;
  }
}

// --- connections to other members

template <environment Env>
basic_rpc_client<Env>* basic_member_base<Env>::connection_to(node_id to) {
  const auto& addresses = node_->core().members().addresses;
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
    options.channel = node_->hello();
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
awaitable<rpc_status> basic_member_base<Env>::call(node_id to, std::uint32_t method, bytes_view arguments,
                                                   byte_buffer& result, duration timeout) {
  basic_rpc_client<Env>* const rpc = connection_to(to);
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
std::string basic_member_base<Env>::trouble_with(node_id to) const {
  constexpr unsigned tolerated = 3;  // a new leader may be too busy to accept at once
  const auto found = connections_.find(to);
  if (found == connections_.end()) return {};
  const basic_rpc_client<Env>& rpc = *found->second.rpc;
  return rpc.is_connected() || rpc.failures() < tolerated ? std::string() : rpc.why_down();
}

// --- serving clients

template <environment Env>
awaitable<void> basic_member_base<Env>::answer_as_leader(std::uint32_t method, const rpc_request& in, rpc_reply& out) {
  if (node_->core().leader() != id()) {
    out.fail(refused_not_leader, "this node does not lead");
    co_return;
  }
  try {
    group_answer done;
    if (method != propose_method) {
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
awaitable<void> basic_member_base<Env>::answer_read(const rpc_request& in, rpc_reply& out) {
  if (!machine_.read) co_return answer_from_state(in, out);
  if (node_->is_stalled()) co_return out.fail(refused_not_leader, node_->status().trouble);
  const time_point deadline = detail::answer_by(in.deadline, this->env().now());
  group_answer done;
  seat place(served_reads_, deadline, done);
  place.enter(in.arguments);
  while (place.must_wait()) co_await place.wait();
  if (place.is_answered()) co_return detail::reply_with(done, out);
  const error_code late = co_await node_->read_barrier_for(detail::called_by::member, deadline - this->env().now());
  if (late) {
    out.fail(refused_not_leader, "this node has no leader");
    co_return;
  }
  if (!in.has_room()) co_await in.wait_for_room();
  answer_from_state(in, out);
}

template <environment Env>
void basic_member_base<Env>::answer_from_state(const rpc_request& in, rpc_reply& out) {
  if (!machine_.read) return out.fail(refused_request, "this group's state machine answers commands only");
  if (begin_answer_from_state(out)) machine_.read(in.arguments, out.body());
}

/// Writes the position of the state. @return false if the call has failed instead.
template <environment Env>
bool basic_member_base<Env>::begin_answer_from_state(rpc_reply& out) {
  if (!leading_.has_state()) {
    out.fail(refused_not_leader, "this node has no state to read at the moment");
    return false;
  }
  position at;
  at.index = node_->applied();
  field_writer(out.body()).at(at);
  return true;
}

template <environment Env>
awaitable<void> basic_member_base<Env>::answer_backup(const rpc_request& in, rpc_item_writer& out) {
  co_await catch_up();
  detail::outgoing_backup<Env> backup(in.arguments);
  co_await backup.open(*node_);
  co_await backup.send(out);
}

}  // namespace lockstep::raft
