// How a sequencer node opens, starts its tasks and closes. See sequencer/node.hpp.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/log/verified_records.hpp"
#include "lockstep/sequencer/node.hpp"

#include <algorithm>
#include <utility>

namespace lockstep::sequencer {

namespace detail {

// The log must have room for all that the core may append at once: the held-back records and one more message.
inline log_options log_options_of(const node_options& node) {
  log_options log = node.log;
  const std::uint64_t largest_step =
      node.core.holdback_bytes + node.max_batch_bytes + 2 * log_format::record_bytes(log.max_payload_bytes);
  log.max_unsynced_bytes = std::max<std::uint64_t>(log.max_unsynced_bytes, largest_step);
  return log;
}

inline constexpr const char* suspect_marker = "suspect";  ///< the next start verifies the whole log

}  // namespace detail

template <environment Env>
basic_node<Env>::basic_node(Env& env, node_options options, program& around, files& opened)
    : env_(env),
      options_(std::move(options)),
      program_(around),
      lock_(std::move(opened.lock)),
      hard_(std::move(opened.hard)),
      log_(std::move(opened.log)),
      state_(opened.state),
      log_view_{log_.get()},
      scrubber_(env, *log_, detail::scrubbing_of(env, options_, opened.scrubbing)),
      outbox_(env, options_, *log_, around, scrubber_),
      deliverer_(*log_, around, state_),
      submissions_(
          env, [this] { driver_.post([this] { retry_submissions(); }); },
          [this](time_point then) { return traffic_since(then); }),
      transfer_(env, options_, *log_, around, scrubber_, state_, [this] { return has_complete_log(); }),
      checkpoint_(env, options_, *log_),
      mark_(env, options_.directory, *log_),
      checkpoint_due_(env.get_executor()),
      driver_(env, *this) {
  driver_.pause();  // until start() has delivered the earlier messages
}

template <environment Env>
auto basic_node<Env>::open(Env& env, node_options options, program& application, detail::kept_state<Env>* state)
    -> awaitable<std::unique_ptr<basic_node>> {
  options.directory = absolute_path(env, std::move(options.directory));
  options.core.members = {};
  for (const auto& [id, where] : options.members) options.core.members.insert(id);
  if (!options.core.members.contains(options.core.id)) {
    throw system_error(errc::wrong_node, "node " + std::to_string(options.core.id) + " is no member");
  }
  node_storage::node_identity identity;
  identity.cluster = options.cluster;
  identity.node = options.core.id;
  files opened;
  opened.state = state;
  opened.lock = node_storage::lock_node_directory(env, options.directory);
  opened.hard = co_await state_file::open(env, options.directory, identity);
  options.core.seed = env.random();

  std::unique_ptr<basic_node> made;
  const open_attempt attempt = [&] { return try_open(env, options, application, opened, made); };
  const mend_options<Env> mending = detail::mending_of(env, options);
  const auto open_files = [&]() -> awaitable<void> {
    const std::uint64_t repairs = co_await open_or_mend(env, mending, attempt);
    made->repairs_ = repairs;
  };
  const auto close_log = [&]() -> awaitable<void> {
    if (made) co_await made->log_->close();
  };
  co_await lockstep::detail::close_on_failure(open_files(), close_log());
  co_return made;
}

// See open_attempt. After a failure `opened` has its files again.
template <environment Env>
awaitable<std::exception_ptr> basic_node<Env>::try_open(Env& env, const node_options& options, program& around,
                                                        files& opened, std::unique_ptr<basic_node>& made) {
  const std::string directory = file_paths::join(options.directory, "log");
  // A node creates its log before it enters an epoch. Opening makes a new log, and destroys this evidence.
  const bool is_missing = !lockstep::detail::segment_files<Env>(env, directory).has_segment();
  if (is_missing && (options.has_run || opened.hard->state().epoch != 0)) {
    if (options.members.size() == 1) {
      throw system_error(errc::corrupt, directory +
                                            " is missing or empty, and no other member has a copy. Put it back, or "
                                            "move the node's whole directory away to begin again");
    }
    co_await note_loss(options, *opened.hard);
  }
  const log_options limits = detail::log_options_of(options);
  auto recovered = co_await log_type::open(env, directory, limits);
  if (!recovered.log) {
    co_return std::make_exception_ptr(system_error(errc::corrupt, directory + ": " + recovered.report.reason));
  }
  if (!recovered.report.warning.empty() && options.on_damage) options.on_damage(recovered.report.warning);
  opened.log = std::move(recovered.log);

  first_failure failure;
  if (opened.state) co_await failure.of(opened.state->open(*opened.log, opened.scrubbing));
  made.reset(new basic_node(env, options, around, opened));
  if (!failure.has_failed()) co_await failure.of(made->restore());
  if (!failure.has_failed()) co_return nullptr;
  co_await failure.of(made->log_->close());
  opened.lock = std::move(made->lock_);
  opened.hard = std::move(made->hard_);
  made.reset();
  co_return failure.rethrow_unless(errc::corrupt);
}

template <environment Env>
awaitable<void> basic_node<Env>::note_loss(const node_options& options, state_file& hard) {
  const hard_state lost{hard.state().epoch, hard.state().leader, 0, true};
  if (hard.state() != lost) co_await hard.write(lost);
  if (options.on_damage) options.on_damage(detail::loss_text(options));
}

template <environment Env>
awaitable<void> basic_node<Env>::restore() {
  if (log_->base().index != 0 && !state_) {
    throw system_error(errc::corrupt, log_->directory() + " begins after record " + std::to_string(log_->base().index));
  }
  stored_state stored = checkpoint_.read();
  // In other modes a delivered message may be rolled back, or be lost with the power.
  const bool keeps_delivered = options_.core.quorum_acks && options_.log.sync == sync_policy::always;
  if (keeps_delivered) mark_.open(options_.ran_without_quorum_acks ? position() : options_.has);
  const index_t had = std::max(std::max(checkpoint_.named(), mark_.named()), options_.has.index);
  if (keeps_delivered && !options_.ran_without_quorum_acks && had > log_->last().index)
    co_await note_loss(options_, *hard_);
  if (log_->position_at(options_.has.index) == options_.has) deliverer_.start_after(options_.has);
  if (state_) co_await reload_state(stored);
  co_await verify_old(stored.delivered);
  co_await start_core(std::move(stored));
}

// Reads the messages that start() will deliver. If the others have compacted a damaged one, only open() can replace the
// log by their snapshot.
template <environment Env>
awaitable<void> basic_node<Env>::verify_old(index_t end) {
  typename log_type::read_place place;
  const std::string marker = file_paths::join(options_.directory, detail::suspect_marker);
  error_code is_unmarked;
  (void)env_.open(marker, open_mode::read, is_unmarked);
  place.next = is_unmarked ? delivered().index + 1 : log_->first_index();
  while (place.next <= end) {
    (void)log_->read(place, std::size_t{1} << 20, visibility::staged);
    co_await asio::post(env_.get_executor(), use_awaitable);  // yields
  }
  if (!is_unmarked) (void)lockstep::detail::remove_if_present(env_, marker);
}

// The core cannot wait for the repair of a record that it compares, and would meet it again after each start.
template <environment Env>
void basic_node<Env>::mark_if_damaged(std::exception_ptr failure) {
  try {
    std::rethrow_exception(std::move(failure));
  } catch (const system_error& why) {
    if (why.code() != errc::corrupt || options_.members.size() == 1) return;
    error_code ignored;
    (void)env_.open(file_paths::join(options_.directory, detail::suspect_marker), open_mode::truncate, ignored);
  } catch (...) {
    // run() reports it.
  }
}

// If the state is replaced by its snapshot, the core starts from the newer of that and the checkpoint.
template <environment Env>
awaitable<void> basic_node<Env>::reload_state(stored_state& stored) {
  std::optional<stored_state> snapshot = co_await state_->reload();
  if (!snapshot) co_return;
  deliverer_.start_after(*log_->position_at(snapshot->delivered));
  stored = checkpoint_.read();
  if (stored.delivered < snapshot->delivered) stored = std::move(*snapshot);
}

// Makes a new core, and replays the records after `stored.delivered` into it.
template <environment Env>
awaitable<void> basic_node<Env>::start_core(stored_state stored) {
  co_await checkpoint_.remove_if_ahead();
  stored.hard = hard_->state();
  stored.certain = mark_.index();
  stored.was_acknowledged_alone = core_ ? !core_->keeps_delivered() : options_.ran_without_quorum_acks;
  typename log_type::read_place place;
  place.next = stored.delivered + 1;
  core_.emplace(options_.core, log_view_, std::move(stored), driver_.now());
  core_->set_reachable(reachable_);
  core_->pace_delivery();
  if (state_ && state_->has_first_records()) core_->await_first_records();
  while (place.next <= log_->last().index) {
    const record_batch batch = log_->read(place, std::size_t{1} << 20, visibility::staged);
    for (const record each : batch) {
      if (!core_->replay(each)) {
        throw system_error(errc::malformed, "record " + std::to_string(each.index) + " in " + log_->directory() +
                                                " is no message; another version may have written it");
      }
    }
    co_await asio::post(env_.get_executor(), use_awaitable);  // yields
  }
  // Writes the first hard state now, so that no message has to wait for it.
  const effects& first = core_->tick(driver_.now());
  if (first.persist) co_await hard_->write(*first.persist);
}

template <environment Env>
awaitable<void> basic_node<Env>::run() {
  driver_.spawn(scrubber_.run());
  driver_.spawn(start());
  co_await driver_.run();
}

template <environment Env>
awaitable<void> basic_node<Env>::start() {
  if (options_.has.index != 0 && log_->position_at(options_.has.index) != options_.has) program_.taken_back(0);
  co_await deliver_all_old();
  if (driver_.stopped()) co_return;
  const auto persisted = [this]() -> const effects& {
    const time_point now = env_.now();
    disk_.log_moved(now);
    return core_->persisted(now.time_since_epoch());
  };
  driver_.spawn(lockstep::detail::report_durable_records(driver_, *log_, persisted));
  driver_.spawn(lockstep::detail::stop_on_log_failure(driver_, *log_));
  driver_.spawn(outbox_.run());
  driver_.spawn(outbox_.retry_full_connections());
  driver_.spawn(write_checkpoints());
  report_leader();
  driver_.resume();
}

template <environment Env>
awaitable<void> basic_node<Env>::deliver_all_old() {
  replays_ = true;
  while (delivered().index < core_->delivered()) {
    co_await deliver_old(core_->delivered());
    co_await asio::post(env_.get_executor(), use_awaitable);  // yields
  }
  replays_ = false;
}

// Delivers for one time slice. A message may have been damaged since open().
template <environment Env>
awaitable<void> basic_node<Env>::deliver_old(index_t end) {
  const time_point until = saturating_add(env_.now(), detail::repair_patience(options_));
  for (;;) {
    try {
      if (state_ && state_->is_held()) co_await state_->wait_while_held();
      time_slice<Env> slice(env_);
      if (deliverer_.deliver_up_to(end, slice, submissions_)) co_await slice.yield();
      co_return;
    } catch (const system_error& error) {
      const bool is_damaged =
          error.code() == errc::corrupt && !lockstep::detail::is_intact(*log_, delivered().index + 1);
      if (!is_damaged || options_.members.size() == 1 || env_.now() >= until) throw;
    }
    (void)co_await scrubber_.repair(delivered().index + 1);
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::write_checkpoints() {
  while (!driver_.stopped()) {
    // Waits even if a checkpoint is still due: write() skips it during a truncation.
    (void)co_await checkpoint_due_.wait();
    const bool fits_log = !state_ || core_->role() != role::retired;  // a snapshot may have replaced the log
    if (fits_log && checkpoint_.is_due(core_->delivered()))
      co_await checkpoint_.write(core_->delivered(), core_->senders());
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::serve(channel_type& connection) {
  if (driver_.stopped()) throw system_error(errc::closed);
  co_await transfer_.serve(connection, driver_.callers());
}

template <environment Env>
awaitable<void> basic_node<Env>::close() {
  return driver_.close();
}

template <environment Env>
void basic_node<Env>::on_stop() {
  submissions_.stop();
  intake_.set_bypassed(true);
  transfer_.abort_served();
}

template <environment Env>
awaitable<void> basic_node<Env>::release() {
  co_await submissions_.join();
  first_failure of_checkpoint, of_log;
  if (!driver_.failure() && !log_->failure() && (!state_ || core_->role() != role::retired)) {
    co_await of_checkpoint.of(checkpoint_.write(core_->delivered(), core_->senders()));
  }
  if (driver_.failure() && !log_->failure()) co_await mark_.try_sync();
  if (driver_.failure()) mark_if_damaged(driver_.failure());
  co_await of_log.of(log_->close());
  lock_ = {};
  of_log.rethrow();  // the more serious one
  of_checkpoint.rethrow();
}

template <environment Env>
bool basic_node<Env>::has_complete_log() const {
  return detail::condition_of(hard_->state(), !options_.core.quorum_acks).may(replicated::detail::right::count);
}

template <environment Env>
duration basic_node<Env>::disk_wait() const {
  const bool log_waits = log_->acked().index < log_->last().index && transfer_.copies_from() == 0;
  return disk_.waited(log_waits, env_.now());
}

template <environment Env>
std::string basic_node<Env>::why_not_ready() const {
  if (!why_no_leader_.empty()) return "no leader: " + why_no_leader_;
  if (replays_) return "this node replays its log";
  if (hard_->state().lost) return "this node has lost records, and waits for the group to repair it";
  if (const node_id from = transfer_.copies_from()) return "this node catches up from node " + std::to_string(from);
  if (core_->role() == role::taking_over) {
    std::string text = "this node takes over as leader";
    for (const node_id id : core_->awaited()) text += "; node " + std::to_string(id) + " has not answered";
    return text;
  }
  if (core_->leader() == 0 || has_lost_leader()) return "no leader";
  if (delivered().index < core_->ever_delivered()) return "this node replays its log";
  if (delivered().index < core_->bound() && lag_.lags(env_.now())) return "this node lags behind the order";
  const bool lacks_order = options_.core.quorum_acks && core_->hard().accepted != core_->epoch();
  return lacks_order ? "this node waits for the order of node " + std::to_string(core_->leader()) : "";
}

template <environment Env>
node_status basic_node<Env>::status() const {
  node_status made;
  made.role = core_->role();
  made.leader = core_->leader();
  made.epoch = core_->epoch();
  made.accepted = core_->hard().accepted;
  made.delivered = delivered();
  made.last = log_->last().index;
  made.durable = log_->acked().index;
  made.held_back = core_->held_bytes();
  made.catching_up = transfer_.copies_from();
  made.trouble = no_space_.empty() ? checkpoint_.trouble() : no_space_;
  made.not_ready = lockstep::detail::why_not_ready(env_, disk_wait() >= disk_.patience(), why_not_ready());
  made.refills = hard_->state().lost;
  made.damaged = scrubber_.damaged();
  made.repairs = repairs_ + scrubber_.repairs();
  if (made.role != role::leader) return made;
  for (const auto& [id, where] : options_.members) {
    if (id != options_.core.id) made.acked[id] = core_->acked_by(id);
  }
  return made;
}

}  // namespace lockstep::sequencer
