#include "prkdb/node/node.hpp"

#include "kit/logging.hpp"
#include "kit/output.hpp"
#include "kit/values.hpp"
#include "prkdb/node/membership.hpp"

#include <lockstep/async/detail/close_on_failure.hpp>

namespace lockstep::prkdb {
namespace {

// For a node whose replicator has found nothing wrong.
std::optional<std::string> why_unhealthy(const node& of, const node_status& now) {
  const duration most_lag = std::max<duration>(std::chrono::seconds(10), 2 * of.config.timing.follower_poll_interval);
  if (!now.state.connected) return of.sync.last_error.empty() ? "not connected to a leader yet" : of.sync.last_error;
  if (!now.leads && !of.sync.has_been_equal) {
    if (now.health.outbox_drift == 0) return "catching up: waiting for the leader to confirm its last records";
    return fmt::format("catching up: behind by {} changes", now.health.outbox_drift);
  }
  if (of.lag() > most_lag)
    return fmt::format("lagging: behind by {:.0f} s and {} changes", now.health.lag_seconds, now.health.outbox_drift);
  if (now.unapplied.empty()) return std::nullopt;
  const auto& [collection, count] = *now.unapplied.begin();
  return fmt::format("collection {} is not registered; changes kept aside: {}", collection, count);
}

}  // namespace

node::node(env& on, storage with, registry known)
    : in(on),
      kept(std::move(with)),
      directory(in, kept.directory),
      types(std::move(known)),
      data(kept.uses_rocksdb ? open_rocksdb_engine(directory / "rocksdb") : open_memory_engine()),
      state_changed(in),
      stopped(in.get_executor()),
      keys_freed_(in.get_executor()) {
  data.on_change = [this](std::string_view collection, const position& before) { note_change(collection, before); };
}

awaitable<void> node::open() {
  const bool is_member = config.is_in_cluster();
  const std::string layout =
      fmt::format("prkdb 1, {}, partition {}", is_member ? "cluster" : "leader and followers", config.partition.text());
  co_await directory.require_layout(layout);
  role = is_member ? make_cluster_replicator(*this) : make_log_replicator(*this);
  sync.fresh_at = in.now();
  co_await role->open();
  co_await lockstep::detail::close_on_failure(directory.list_layout(), role->close());
  awaits_first_copy = role->log().last().index <= 1 && data.summary().leaders.epochs.empty();
  is_running = true;
  has_applied();
}

void node::stop() {
  if (std::exchange(is_running, false)) why_stopped = "it has stopped";
  state_changed.notify_all();
  stopped.notify_all();
  wake_idle_readers();
}

replicator& node::running() {
  if (!is_running) throw error(fault::unavailable, "the database is not available: " + why_stopped);
  return *role;
}

void node::require_leader() {
  if (running().leads()) return;
  require_membership();
  throw not_leader(config.self_node.id, role->leader_address());
}

void node::require_membership() {
  const std::string why = why_no_member();
  if (!why.empty()) throw error(fault::unavailable, config.self_node.id + " is " + why);
}

std::string node::why_no_member() {
  const membership* const cluster = running().members();
  const member_role own = cluster != nullptr ? cluster->own_role() : member_role::none;
  if (own == member_role::removed) return "no longer a member: it was removed from the cluster";
  if (own != member_role::joining) return {};
  if (cluster->awaits_repair()) return "waiting for its repair: it has lost records, and needs a leader to send them";
  return cluster->knows_leader() ? "joining: catching up with the leader"
                                 : "not a member yet: waiting for 'prkdb members add', and for the leader to connect";
}

void node::check_partition(std::string_view key) const {
  const partition owner{partition_of(key, config.partition.count), config.partition.count};
  if (owner == config.partition) return;
  throw error(fault::wrong_partition, fmt::format("the key is in partition {}; {} holds {}", owner.text(),
                                                  config.self_node.id, config.partition.text()));
}

void node::wake_idle_readers() {
  for (const auto& [name, each] : std::exchange(idle_readers_, {})) each->woken.notify_all();
}

void node::note_change(std::string_view collection, const position& before) {
  if (collection.empty()) {
    was_replaced_ = true;
    return wake_idle_readers();
  }
  if (types.find(collection) == nullptr) changed_unregistered_.emplace(collection);
  const auto waiting = idle_readers_.find(collection);
  if (waiting == idle_readers_.end()) return;
  waiting->second->before_change = before;
  waiting->second->woken.notify_all();
  idle_readers_.erase(waiting);
}

void node::has_applied() {
  state_changed.notify_all();
  const counts& changes = data.summary().changes;
  if (std::exchange(was_replaced_, false)) {
    for (const auto& [name, count] : changes) report_unregistered(name, count);
  } else {
    for (const std::string& each : changed_unregistered_) report_unregistered(each, changes.at(each));
  }
  changed_unregistered_.clear();
}

void node::report_unregistered(const std::string& collection, std::uint64_t changes) {
  if (types.find(collection) != nullptr) return;
  std::uint64_t& reported = reported_unapplied_[collection];
  if (reported == 0) warn("collection " + collection + " is not registered; its changes are kept aside");
  if (changes > reported) counted.errors[static_cast<std::size_t>(error_type::apply_failed)] += changes - reported;
  reported = std::max(reported, changes);
}

awaitable<void> node::wait_for_change(time_point deadline) {
  const std::error_code ended = co_await state_changed.wait(deadline);
  if (is_cancelled(ended)) throw std::system_error(ended);
}

duration node::failed(sync_record& of, error_type type, const std::string& why) {
  ++counted.errors[static_cast<std::size_t>(type)];
  of.last_error = fmt::format("{}: {}", error_type_names[static_cast<std::size_t>(type)], why);
  const duration wait = config.timing.backoff(++of.failures);
  warn(of.last_error + "; retrying in " + examples::format_duration(wait));
  return wait;
}

void node::split_brain(const std::string& what) {
  ++counted.split_brains;
  warn("split brain: " + what);
}

void node::inform(const std::string& text) const {
  examples::component_logger(config.self_node.id)->info(examples::escape(text));
}
void node::warn(const std::string& text) const {
  examples::component_logger(config.self_node.id)->warn(examples::escape(text));
}

duration node::lag() const { return !role || (is_running && role->leads()) ? duration(0) : in.now() - sync.fresh_at; }

node_status node::status() {
  node_status now;
  now.id = config.self_node.id;
  now.address = config.self_node.address;
  now.partition = config.partition.text();
  now.counted = counted;
  for (const std::string& name : types.names()) now.applied[name] = 0;
  for (const auto& [name, count] : data.counted) {
    if (types.find(name) != nullptr) now.applied[name] = count;
  }
  for (const auto& [name, count] : data.summary().changes)
    (types.find(name) != nullptr ? now.state.changes_applied : now.unapplied[name]) += count;
  if (!data.summary().changes.empty()) now.state.last_change_id = write_token::of(data.at(), config.partition).text();
  for (const std::uint64_t each : counted.errors) now.state.error_count += each;
  if (!sync.last_error.empty()) now.state.last_error = sync.last_error;
  now.leads = is_running && role->leads();
  const wall_time synced = now.leads ? in.wall_now() : sync.last_success;
  now.health.last_sync = now.state.last_sync_ts = synced.time_since_epoch() / std::chrono::seconds(1);
  now.health.lag_seconds = seconds_of(lag());
  if (!is_running) {
    now.health.error = is_starting ? "it is starting: it opens or repairs its files" : why_stopped;
    return now;
  }
  now.state.connected = now.leads || sync.connected;
  now.leader_address = role->leader_address();
  now.retained_bytes = role->log().size_bytes();
  role->describe(now);
  for (const auto& [id, each] : now.followers)
    now.health.outbox_drift = std::max(now.health.outbox_drift, each.pending);
  for (const auto& [name, each] : regions) now.regions[name] = {seconds_of(in.now() - each.fresh_at), each.last_error};
  for (const auto& [name, each] : clocks) {
    if (!each.warning.empty()) now.health.warning = each.warning;
    if (name == own_leader_name) now.clock_skew_seconds = seconds_of(each.skew);
  }
  if (lacks_room_ && role->members() != nullptr) now.health.warning = no_room_text;
  if (!now.health.error && lacks_room_ && now.leads && role->members() == nullptr) now.health.error = no_room_text;
  if (!now.health.error) now.health.error = why_unhealthy(*this, now);
  if (!now.health.error && !is_readable()) now.health.error = "loading a snapshot";
  now.health.healthy = !now.health.error;
  return now;
}

}  // namespace lockstep::prkdb
