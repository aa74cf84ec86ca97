// The function bodies of lockstep/service/detail/fixed_engine.hpp.
#pragma once

#include "lockstep/service/detail/fixed_engine.hpp"
#include "lockstep/service/detail/history_record.hpp"

namespace lockstep::replicated::detail {

template <environment Env>
template <class Options>
fixed_engine<Env>::fixed_engine(Env& env, Options& options, const member_options& with, const machine_access& machine)
    : env_(env),
      id_(options.id),
      cluster_(options.cluster),
      client_purpose_(with.client_purpose),
      machine_(machine),
      rejected_records_(with.rejected_records),
      on_event_(with.on_event) {
  for (const auto& [member, where] : options.members) {
    addresses_[member] = where.to_string();
    if (member != id_) peers_.add(member, where, cluster_, id_);
  }
  all_members_ = addresses_;
  options.on_event = [this, of_engine = options.on_event, of_service = with.on_event](const member_event& event) {
    notify_changed();
    if (of_engine) of_engine(event);
    if (of_service) of_service(event);
  };
  peer_calls_.on(transfer_method, [this](const rpc_request& in, rpc_reply& out) { return answer_transfer(in, out); });
  peer_calls_.on(ask_peer, [this](bool wants_announcement) -> awaitable<peer_report> {
    peer_report own;
    own.promised = ordering_->role().promised;
    if (wants_announcement) own.announcement = announcement_of(machine_);
    co_return own;
  });
}

template <environment Env>
std::unique_ptr<any_machine> fixed_engine<Env>::with_history(std::unique_ptr<any_machine> machine) {
  return std::make_unique<history_machine>(std::move(machine), machine_, rejected_records_, [this](index_t applied) {
    intake_.on_applied(applied);
    notify_changed();
  });
}

template <environment Env>
void fixed_engine<Env>::stand_on(std::unique_ptr<lockstep::detail::fixed_ordering<Env>> opened) {
  ordering_ = std::move(opened);
  parts_ = &ordering_->parts();
  ordering_->on_change = parts_->on_facts = [this] { notify_changed(); };
  parts_->announce(announcement_of(machine_));
  parts_->older().ask_service = [this](node_id other) { return peers_.ask_for_announcement(other); };
}

// --- running

template <environment Env>
awaitable<void> fixed_engine<Env>::run() {
  if (has_stopped_) co_return;
  tasks_.spawn(follow_role());
  peers_.start(tasks_);
  task_group running(env_.get_executor());
  running.spawn(tasks_.join_passing_cancellation());
  running.spawn(run_until_stopped());
  co_await running.join_passing_cancellation();
}

template <environment Env>
awaitable<void> fixed_engine<Env>::run_until_stopped() {
  first_failure failure;
  co_await failure.of(ordering_->run());
  stop();
  failure.rethrow();
}

template <environment Env>
void fixed_engine<Env>::stop() {
  has_stopped_ = true;
  intake_.set_leading(false);
  notify_changed();
  tasks_.cancel();
}

template <environment Env>
awaitable<void> fixed_engine<Env>::close() {
  stop();
  first_failure failure, reported_by_run;
  co_await reported_by_run.of(tasks_.join());
  co_await failure.of(ordering_->close());
  co_await peers_.close();
  co_await callers_.join();
  failure.rethrow();
}

template <environment Env>
engine_status fixed_engine<Env>::status() const {
  const log_role now = ordering_->role();
  engine_status made;
  made.id = id_;
  made.leader = has_stopped_ ? 0 : now.appends ? id_ : ordering_->leader();
  made.term = now.term;
  made.applied = shifted(parts_->at());
  made.index_base = machine_.table->id_base();
  made.has_state = now.has_state && !has_stopped_ && !ordering_->is_between_histories();
  made.is_established = now.appends && now.tenure == established_in_ && made.has_state;
  made.owes_first_record = !has_stopped_ && owes_first_record(now);
  made.may_lack_records =
      made.owes_first_record && (was_restored_ || (!ordering_->has_written() && ordering_->may_lack_records()));
  made.has_predecessor = made.owes_first_record && ordering_->is_just_restored();
  made.may_lack_records = made.may_lack_records || made.has_predecessor;
  made.has_stopped = has_stopped_;
  made.announcements = parts_->facts().announcements();
  return made;
}

template <environment Env>
awaitable<error_code> fixed_engine<Env>::changed(time_point until) {
  const gate::holder inside(callers_);
  is_awaited_ = true;
  if (!has_stopped_) (void)co_await changed_.wait(until);
  co_return has_stopped_ ? errc::closed : error_code();
}

// No event says that followers have fallen silent, or that a record is durable, so this also looks by the clock.
template <environment Env>
awaitable<void> fixed_engine<Env>::follow_role() {
  std::pair<index_t, index_t> seen;
  epoch_t term = 0;
  for (node_id leader = 0; !has_stopped_;) {
    const log_role now = ordering_->role();
    if (const node_id next = ordering_->leader(); std::exchange(leader, next) != next) notify_changed();
    if (std::exchange(term, now.term) != now.term) {
      all_members_ = addresses_;
      all_members_.merge(ordering_->recorded_members());
    }
    const auto progress = std::pair(log().acked().index, ordering_->acknowledged());
    if (std::exchange(seen, progress) != progress && !has_applied_log()) notify_changed();
    intake_.set_leading(now.appends);
    const bool is_unprepared = now.appends && now.tenure != prepared_in_ && now.has_state && has_applied_log();
    if (is_unprepared && !std::exchange(is_preparing_, true)) tasks_.spawn(prepare(now.tenure));
    if (must_seal() && now.has_state && !std::exchange(is_sealing_, true)) tasks_.spawn(seal_upgrade());
    (void)co_await changed(env_.now() + 5 * poll_period);
  }
}

template <environment Env>
awaitable<void> fixed_engine<Env>::prepare(std::uint64_t tenure) {
  const bool is_new = machine_.table->time_ns() == 0;  // its first record fixes the types, so it asks each founder
  if (is_new) co_await parts_->ask_all();
  if (!is_new) co_await parts_->ask_others(time_point::max());
  if (leads_in(tenure)) {
    prepared_in_ = tenure;
    was_restored_ = false;
    // On an older disk, a needless record would conflict with the followers' logs.
    if (ordering_->has_written() && ordering_->copies() == 1) established_in_ = tenure;
  }
  is_preparing_ = false;
  notify_changed();
}

template <environment Env>
bool fixed_engine<Env>::must_seal() const {
  const service_rules* const rules = machine_.service;
  if (!rules || lockstep::detail::keeps_whole_log(snapshots().options())) return false;
  return rules->unsaved_upgrade != 0 || (rules->version() != 0 && log().base().index == 0);
}

// A later release must replay neither an upgrade nor the records before it, here or on a member that copies this log.
template <environment Env>
awaitable<void> fixed_engine<Env>::seal_upgrade() {
  const index_t upgrade = machine_.service->unsaved_upgrade;
  const index_t applied = parts_->at().index;
  const std::uint64_t rewinds = log().rewinds();
  index_t sealed = 0;
  try {
    sealed = co_await lockstep::detail::seal_log(log());
    // A snapshot shows before it is durable. Beginning again then would only ask for another one.
    while (log().rewinds() == rewinds) {
      if (snapshots().at().index >= sealed) {
        const bool has_dropped = co_await snapshots().drop_covered();
        if (has_dropped) break;
      }
      (void)snapshots().request(sealed);
      co_await sleep_for(env_, poll_period);
    }
  } catch (const system_error& error) {  // the member reports its disk's errors
    if (is_cancelled(error.code())) throw;
  }
  const bool is_done = sealed != 0 && log().base().index >= applied;  // a full disk may have kept the segment open
  if (is_done && machine_.service->unsaved_upgrade == upgrade) machine_.service->unsaved_upgrade = 0;
  if (!is_done) co_await sleep_for(env_, std::chrono::seconds(1));
  is_sealing_ = false;
}

// --- records

template <environment Env>
awaitable<group_answer> fixed_engine<Env>::propose(bytes_view record, duration limit) {
  if (record.size() > this->max_record_bytes()) co_return answer_of_node(errc::record_too_large);
  const time_point deadline = saturating_add(env_.now(), limit);
  const gate::holder inside(callers_);
  if (!command_in(record) && status().is_established && keepalives_.take(record))
    co_return co_await keepalives_.confirm(limit);
  const log_role began = ordering_->role();
  const std::uint64_t tenure = began.tenure;
  const bool is_first =
      owes_first_record(began) && (!status().may_lack_records || as_text(record).starts_with(history_request));
  room_claim room(parts_->room(), record.size());
  if (!is_first && !room.try_enter(env_.now())) {  // the reserve has room for a leader's first record
    const std::function<bool()> is_deposed = [this, tenure] { return !leads_in(tenure); };
    group_answer granted = co_await room.wait(deadline, &is_deposed);
    if (!granted.ok() && !is_deposed()) co_return granted;
  }
  if (record.size() >= long_record_bytes && status().is_established) keepalives_.guard_sessions_from(record);
  while (leads_in(tenure) && !log().has_room_for(record.size() + head_bytes) && env_.now() < deadline) {
    (void)co_await changed(std::min(deadline, env_.now() + poll_period));
  }
  const auto results = parts_->results().claim_after(parts_->at().index);
  if (!leads_in(tenure) || !append(record)) {
    group_answer refused = answer_of_node(errc::not_leader);
    if (!has_stopped_) refused.text = ordering_->not_ready();
    co_return refused;
  }
  const position at = log().last();
  intake_.on_appended(at.index);
  const bool is_confirmed = co_await ordering_->confirm(at, deadline);
  group_answer answer = parts_->results().take(results, at.index);
  if (!is_confirmed || answer.at != at) co_return lockstep::detail::timed_out_answer();
  if (is_first) established_in_ = tenure;
  answer.at = shifted(at);
  co_return answer;
}

template <environment Env>
awaitable<std::size_t> fixed_engine<Env>::propose_many(std::span<const bytes_view> records, byte_buffer& results,
                                                       duration limit) {
  room_claim room(parts_->room(), load_of(records).bytes + records.size() * head_bytes);
  if (records.empty() || !room.try_enter(env_.now())) co_return 0;
  const gate::holder inside(callers_);
  const auto claim = parts_->results().claim_after(parts_->at().index);
  std::size_t taken = 0;
  while (taken < records.size() && records[taken].size() <= this->max_record_bytes() && append(records[taken])) ++taken;
  if (taken == 0) co_return 0;
  const position last = log().last();
  intake_.on_appended(last.index);
  const bool is_confirmed = co_await ordering_->confirm(last, saturating_add(env_.now(), limit));
  const auto write = [&](const position& at, byte_buffer result) {
    field_writer(results).at(shifted(at)).text(as_text(result.view()));
  };
  if (is_confirmed) parts_->results().take(claim, last.index + 1 - taken, last.index, write);
  co_return taken;
}

template <environment Env>
awaitable<error_code> fixed_engine<Env>::read_barrier(duration limit, bool /*may_refer*/) {
  const time_point deadline = saturating_add(env_.now(), limit);
  const log_role began = ordering_->role();
  const std::size_t needed = ordering_->copies() - 1;
  std::optional<typename fixed_rounds<Env>::round> asked;
  if (needed != 0 && began.appends) asked.emplace(peers_, began.term);
  const auto counts = [this](node_id other) { return ordering_->counts(other); };
  while (leads_in(began.tenure)) {
    const bool is_confirmed =
        (!asked || asked->count_loyal(counts) >= needed) && ordering_->role().promised == began.term;
    if (is_confirmed && status().is_established) co_return error_code();
    if (env_.now() >= deadline) co_return errc::timed_out;
    (void)co_await changed(deadline);
  }
  co_return has_stopped_ ? errc::closed : errc::not_leader;
}

// --- operators

template <environment Env>
void fixed_engine<Env>::serve_operators(rpc_service& calls) {
  calls.on(own_snapshot_method, [this](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
    const group_answer done = co_await snapshot(limit_of(in, env_.now()));
    reply_with(done, out);
  });
  calls.on(check_state_method, [this](const rpc_request& in, rpc_reply& out) -> awaitable<void> {
    const group_answer done = co_await check_state(limit_of(in, env_.now()));
    if (done.error == errc::diverged) co_return out.fail(refused_diverged, done.text);
    if (done.outcome_unknown) co_return out.fail(refused_unknown, "not every member has reported its state in time");
    reply_with(done, out);
  });
}

template <environment Env>
awaitable<void> fixed_engine<Env>::send_backup(bytes_view arguments, rpc_item_writer& out) {
  const backup_head delivered = backup_head::of_request(arguments);
  if (!delivered.is_named) throw rpc_error(refused_request, "this client takes only Raft's backups: upgrade it");
  if (snapshots().options().read_own_format) {
    throw rpc_error(refused_request, "a backup needs snapshots without compaction_options::read_own_format");
  }
  const std::uint64_t tenure = ordering_->role().tenure;
  for (bool may_resume = delivered.skipped != 0;; may_resume = false) {
    if (!may_resume) co_await take_snapshot_for_backup();
    // A deposed leader may have rolled records back.
    if (!leads_in(tenure)) throw rpc_error(refused_not_leader, "this node does not lead");
    if (parts_->state().is_disputed()) throw rpc_error(refused_diverged, parts_->state().difference());
    backup_head head;
    head.name = {ordering_->engine(), stable_group(*machine_.table), cluster_};
    head.log_time = parts_->clock().read(env_.now());
    fixed_backup<Env> backup(env_, *ordering_);
    const bool is_intact = co_await backup.examine(head);
    if (!is_intact) {
      snapshots().suspect();
      if (may_resume) continue;
      throw rpc_error(refused_unknown, "this node's snapshot is damaged");
    }
    if (may_resume && !head.is_same_snapshot(delivered)) continue;
    if (may_resume) head.skipped = delivered.skipped;
    co_return co_await backup.send(head, out);
  }
}

template <environment Env>
awaitable<void> fixed_engine<Env>::take_snapshot_for_backup() {
  const gate::holder inside(callers_);
  co_await parts_->state().compare_if_idle(10 * poll_period);
  const index_t wanted = parts_->at().index;
  parts_->room().renew_allowance();
  while (status().is_established && snapshots().at().index < wanted) {
    if (const auto& failure = snapshots().failure()) {
      throw rpc_error(refused_unknown, std::string("cannot take a snapshot: ") + failure->what());
    }
    (void)snapshots().request(wanted);
    (void)co_await changed(env_.now() + poll_period);
  }
  if (!status().is_established) throw rpc_error(refused_not_leader, "this node does not lead");
}

template <environment Env>
awaitable<group_answer> fixed_engine<Env>::operate(std::uint32_t method, bytes_view arguments, duration limit) {
  if (method == change_method) co_return refused_answer(fixed_members_text);
  if (method == snapshot_method) co_return co_await snapshot(limit);
  const time_point deadline = saturating_add(env_.now(), limit);
  const gate::holder inside(callers_);
  const node_id leader = ordering_->leader();
  const bool is_sending_long_record = machine_.table->promises_grace() || ordering_->receives_long_record();
  if (is_sending_long_record && leader != 0 && leader != id_) {
    group_answer done = co_await forward_transfer(leader, arguments, deadline);
    const bool has_answered = done.error != errc::not_leader && done.error != errc::timed_out;
    if (has_answered || has_stopped_ || env_.now() >= deadline) co_return done;
  }
  co_return co_await transfer(arguments, deadline);
}

// The successor carries it out, because the leader may be gone. A leader first lets the records on their way arrive,
// because no member can keep sessions alive during the promotion.
template <environment Env>
awaitable<group_answer> fixed_engine<Env>::transfer(bytes_view arguments, time_point deadline) {
  const gate::holder inside(callers_);
  field_reader from(arguments);
  const auto to = from.number<node_id>();
  const bool forces = from.left() != 0 && from.number<std::uint8_t>() != 0;
  if (!from.complete()) co_return answer_of_node(errc::malformed);
  if (!addresses_.contains(to)) co_return refused_answer("node " + std::to_string(to) + " is not a member");
  if (to == id_) co_return co_await take_lead(forces, deadline);
  if (forces || !ordering_->is_receiving(to, log().last().index))
    co_return co_await forward_transfer(to, arguments, deadline);
  co_await let_log_arrive(to, deadline);  // a successor that lags far must not hold up the writers
  const auto paused = intake_.pause();
  co_await let_log_arrive(to, deadline);
  if (env_.now() >= deadline) co_return refused_answer("node " + std::to_string(to) + " is still receiving records");
  co_return co_await forward_transfer(to, arguments, deadline);
}

template <environment Env>
awaitable<void> fixed_engine<Env>::let_log_arrive(node_id successor, time_point deadline) {
  const index_t last = log().last().index;
  while (!has_stopped_ && ordering_->is_receiving(successor, last) && env_.now() < deadline) {
    (void)co_await changed(std::min(deadline, env_.now() + poll_period));
  }
}

template <environment Env>
awaitable<group_answer> fixed_engine<Env>::forward_transfer(node_id to, bytes_view arguments, time_point deadline) {
  const duration limit = std::max<duration>(deadline - env_.now(), std::chrono::milliseconds(1));
  byte_buffer result;
  const rpc_status ended = co_await peers_.connection_to(to).call(transfer_method, arguments, result, limit);
  co_return answer_of(transfer_method, ended, result.view());
}

template <environment Env>
awaitable<void> fixed_engine<Env>::answer_transfer(const rpc_request& in, rpc_reply& out) {
  if (!addresses_.contains(in.peer->node)) co_return out.fail(refused_request, "only a member may forward a transfer");
  const group_answer done = co_await transfer(in.arguments, saturating_add(env_.now(), limit_of(in, env_.now())));
  reply_with(done, out);
}

// Force on a leader that keeps its term means that its whole group has gone back to copies of its directories.
template <environment Env>
awaitable<group_answer> fixed_engine<Env>::take_lead(bool forces, time_point deadline) {
  const std::uint64_t tenure = ordering_->role().tenure;
  group_answer done = co_await ordering_->take_lead(forces, deadline);
  if (!done.ok() || !forces || tenure == 0 || ordering_->role().tenure != tenure) co_return done;
  if (!status().is_established) co_return answer_of_node(errc::not_leader);
  was_restored_ = true;
  established_in_ = 0;
  notify_changed();
  while (leads_in(tenure) && established_in_ != tenure && env_.now() < deadline) (void)co_await changed(deadline);
  if (established_in_ != tenure) co_return lockstep::detail::timed_out_answer();
  done.at = status().applied;
  co_return done;
}

template <environment Env>
awaitable<group_answer> fixed_engine<Env>::snapshot(duration limit) {
  const time_point deadline = saturating_add(env_.now(), limit);
  parts_->room().renew_allowance();
  for (const index_t wanted = parts_->at().index; snapshots().at().index < wanted;) {
    if (has_stopped_ || env_.now() >= deadline) co_return lockstep::detail::timed_out_answer();
    (void)snapshots().request(wanted);
    (void)co_await changed(std::min(deadline, env_.now() + poll_period));
  }
  group_answer done;
  done.at = snapshots().at();
  co_return done;
}

template <environment Env>
awaitable<group_answer> fixed_engine<Env>::check_state(duration limit) {
  applied_state<Env>& state = parts_->state();
  if (!state.compares()) co_return refused_answer("this node does not compare states");
  const gate::holder inside(callers_);
  const error_code found = co_await state.check_state(saturating_add(env_.now(), limit));
  if (found && found != errc::diverged) co_return lockstep::detail::timed_out_answer();
  group_answer done;
  done.error = found;
  done.at.index = state.equal_at();
  done.text = state.difference();
  co_return done;
}

template <environment Env>
member_view fixed_engine<Env>::view() {
  const engine_status now = status();
  std::string why = has_stopped_ ? "this node is closed" : ordering_->not_ready();
  if (why.empty() && now.leader == id_ && !now.is_established) why = "this node begins to lead";
  const group_id group = ordering_->is_just_restored() ? 0 : stable_group(*machine_.table);  // its leader draws one
  return {id_, group, now.leader == id_, ordering_->counts(id_), now.term, parts_->at().index, std::move(why)};
}

template <environment Env>
time_point fixed_engine<Env>::report_events(time_point now) {
  if (has_stopped_) return time_point::max();
  if (const auto due = readiness_.look(view().not_ready, now.time_since_epoch())) on_event_(*due);
  return now + std::chrono::seconds(1);
}

template <environment Env>
std::string fixed_engine<Env>::metrics_text() {
  lockstep::detail::member_metrics own(cluster_, id_);
  own.add_sessions(machine_.table->size());
  return ordering_->metrics_text() + own.text();
}

}  // namespace lockstep::replicated::detail
