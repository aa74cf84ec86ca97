// How a sequencer node opens, starts its tasks and closes. See sequencer/node.hpp.
#pragma once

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

}  // namespace detail

template <environment Env>
basic_node<Env>::basic_node(Env& env, node_options options, program& around, files& opened)
    : env_(env),
      options_(std::move(options)),
      program_(around),
      lock_(std::move(opened.lock)),
      hard_(std::move(opened.hard)),
      log_(std::move(opened.log)),
      log_view_{log_.get()},
      outbox_(env, options_, *log_, around),
      deliverer_(*log_, around),
      submissions_(env),
      transfer_(env, options_, *log_, around),
      checkpoint_(env, options_, *log_),
      checkpoint_due_(env.get_executor()),
      driver_(env, *this) {
  driver_.pause();  // until start() has delivered the earlier messages
}

template <environment Env>
auto basic_node<Env>::open(Env& env, node_options options, program& around) -> awaitable<std::unique_ptr<basic_node>> {
  options.directory = absolute_path(env, std::move(options.directory));
  options.core.members = {};
  for (const auto& [id, where] : options.members) options.core.members.insert(id);
  if (!options.core.members.contains(options.core.id)) {
    throw std::system_error(errc::wrong_node, "node " + std::to_string(options.core.id) + " is no member");
  }
  node_storage::node_identity identity;
  identity.cluster = options.cluster;
  identity.node = options.core.id;
  files opened;
  opened.lock = node_storage::lock_node_directory(env, options.directory);
  opened.hard = co_await state_file::open(env, options.directory, identity);
  options.core.seed = env.random();
  const std::string directory = file_paths::join(options.directory, "log");
  const log_options limits = detail::log_options_of(options);
  auto recovered = co_await log_type::open(env, directory, limits);
  if (!recovered.log) throw std::system_error(errc::corrupt, directory + ": " + recovered.report.reason);
  opened.log = std::move(recovered.log);

  std::unique_ptr<basic_node> made(new basic_node(env, std::move(options), around, opened));
  std::exception_ptr failure;
  try {
    co_await made->restore();
    co_return made;
  } catch (...) {
    failure = std::current_exception();
  }
  try {
    co_await made->log_->close();
  } catch (const std::system_error&) {
    // The first error is the more useful one.
  }
  std::rethrow_exception(failure);
}

template <environment Env>
awaitable<void> basic_node<Env>::restore() {
  stored_state stored = checkpoint_.read();
  co_await start_core(std::move(stored));
  if (log_->position_at(options_.has.index) == options_.has) deliverer_.start_after(options_.has);
}

// Makes a new core, and replays the records after `stored.delivered` into it.
template <environment Env>
awaitable<void> basic_node<Env>::start_core(stored_state stored) {
  stored.hard = hard_->state();
  position before = *log_->position_at(stored.delivered);
  core_.emplace(options_.core, log_view_, std::move(stored), driver_.now());
  typename log_type::read_place place;
  place.next = before.index + 1;
  while (place.next <= log_->last().index) {
    const record_batch batch = log_->read(place, std::size_t{1} << 20, visibility::staged);
    auto records = deliverer_.verifier(batch, before);
    for (const record each : batch) {
      records.verify(each, log_->directory());
      if (!core_->replay(each)) {
        throw std::system_error(errc::malformed, "record " + std::to_string(each.index) + " in " + log_->directory() +
                                                     " is no message; another version may have written it");
      }
      before = each.position();
    }
    co_await asio::post(env_.get_executor(), use_awaitable);  // yields
  }
  // Writes the first hard state now, so that no message has to wait for it.
  const effects& first = core_->tick(driver_.now());
  if (first.persist) co_await hard_->write(*first.persist);
}

template <environment Env>
awaitable<void> basic_node<Env>::run() {
  driver_.spawn(start());
  co_await driver_.run();
}

template <environment Env>
awaitable<void> basic_node<Env>::start() {
  if (options_.has.index != 0 && log_->position_at(options_.has.index) != options_.has) program_.taken_back(0);
  while (delivered().index < core_->delivered()) {
    constexpr index_t batch = 1000;
    deliverer_.deliver_up_to(std::min(core_->delivered(), delivered().index + batch));
    co_await asio::post(env_.get_executor(), use_awaitable);  // yields
  }
  if (driver_.stopped()) co_return;
  const auto persisted = [this]() -> const effects& { return core_->persisted(driver_.now()); };
  driver_.spawn(lockstep::detail::report_durable_records(driver_, *log_, persisted));
  driver_.spawn(lockstep::detail::stop_on_log_failure(driver_, *log_));
  driver_.spawn(outbox_.run());
  driver_.spawn(write_checkpoints());
  report_leader();
  driver_.resume();
}

template <environment Env>
awaitable<void> basic_node<Env>::write_checkpoints() {
  while (!driver_.stopped()) {
    // Waits even if a checkpoint is still due: write() skips it during a truncation.
    (void)co_await checkpoint_due_.wait();
    if (checkpoint_.is_due(core_->delivered())) co_await checkpoint_.write(core_->delivered(), core_->senders());
  }
}

template <environment Env>
awaitable<void> basic_node<Env>::serve(channel_type& from) {
  if (driver_.stopped()) throw std::system_error(errc::closed);
  co_await transfer_.serve(from, driver_.callers());
}

template <environment Env>
awaitable<void> basic_node<Env>::close() {
  return driver_.close();
}

template <environment Env>
void basic_node<Env>::on_stop() {
  submissions_.stop();
  transfer_.abort_served();
}

template <environment Env>
awaitable<void> basic_node<Env>::release() {
  co_await submissions_.join();
  first_failure of_checkpoint, of_log;
  if (!driver_.failure() && !log_->failure()) {
    co_await of_checkpoint.of(checkpoint_.write(core_->delivered(), core_->senders()));
  }
  co_await of_log.of(log_->close());
  lock_ = {};
  of_log.rethrow();  // the more serious one
  of_checkpoint.rethrow();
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
  made.trouble = checkpoint_.trouble();
  if (made.role != role::leader) return made;
  for (const auto& [id, where] : options_.members) {
    if (id != options_.core.id) made.acked[id] = core_->acked_by(id);
  }
  return made;
}

}  // namespace lockstep::sequencer
