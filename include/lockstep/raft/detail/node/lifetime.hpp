// Opening, running and closing a Raft node. See raft/node.hpp.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/raft/node.hpp"

#include <exception>

namespace lockstep::raft {

template <environment Env>
basic_node_base<Env>::basic_node_base(Env& env, node_options options, std::unique_ptr<detail::any_machine> machine)
    : node_(env, std::move(options), *this),
      applier_(node_, std::move(machine)),
      snapshots_(node_, applier_, [this](node_id id) { return links_.hears(id); }),
      admission_(node_, applier_),
      links_(node_, snapshots_, admission_),
      repair_(node_, applier_, snapshots_, links_) {}

template <environment Env>
basic_node_base<Env>::~basic_node_base() {
  node_.driver().callers().abandon();  // pending calls must not touch the applier, which is destroyed before the gate
}

// --- opening

template <environment Env>
awaitable<void> basic_node_base<Env>::open_directory() {
  detail::node_storage<Env>& files = node_.storage();
  co_await files.open_identity();
  node_.markers().load_for_start();
  std::exception_ptr failure;
  try {
    co_await lockstep::detail::close_on_failure(load(), files.close_log());
    co_return;
  } catch (...) {
    failure = std::current_exception();
  }
  const std::optional<system_error> damage = detail::as_damage(failure);
  if (!damage) std::rethrow_exception(failure);
  const detail::salvaged_state found = files.salvage();
  if (!files.can_repair(found) && !node_.markers().has(detail::marker::grown)) std::rethrow_exception(failure);
  co_await files.begin_repair(found);
  throw refill_begun(*damage);  // this call cannot start over: the state machine may hold part of a snapshot
}

template <environment Env>
awaitable<void> basic_node_base<Env>::load() {
  detail::node_storage<Env>& files = node_.storage();
  co_await files.open_data();
  const std::optional<snapshot_info> newest = files.snapshots().newest();
  co_await snapshots_.load(newest);
  co_await files.prepare_log(newest);
  const bool would_replay = !newest && log().last().epoch != 0 && !node_.condition().has_lost_records();
  if (would_replay) node_.markers().check_replay(node_.options().snapshot_after_bytes != 0);
  node_.start_core(files.recover(newest, node_.clock()));
  files.check_founders(core().members());
  applier_.check_stored_against_log();
  applier_.apply_up_to(core().applicable());
  node_.health().on_applied(applied(), node_.env().now());
  node_.health().on_backlog(core().applicable(), node_.env().now());
  if (node_.options().members.size() == 1) applier_.note_growth();  // 0.3.0 has left no marker
  admission_.open();
}

// --- running

template <environment Env>
awaitable<void> basic_node_base<Env>::run() {
  auto& driver = node_.driver();
  const gate::holder inside(driver.callers());
  const auto persisted = [this]() -> const effects& {
    const instant now = node_.now();
    node_.health().log_moved(time_point(now));
    return node_.core_for_step().persisted(now);
  };
  driver.spawn(lockstep::detail::report_durable_records(driver, log(), persisted));
  driver.spawn(lockstep::detail::stop_on_log_failure(driver, log()));
  driver.spawn(applier_.run());
  driver.spawn(snapshots_.run());
  driver.spawn(links_.run());
  driver.spawn(publish_moves());
  if (!listed_elsewhere().empty()) driver.spawn(follow_listed_moves());
  admission_.start();
  if (lockstep::detail::has_certificate(node_.env())) driver.spawn(mind_certificate());
  if (node_.markers().has(detail::marker::promoting)) driver.spawn(promote_founders());
  if (node_.condition().is == detail::member_is::copying) driver.spawn(repair_.copy_old_files());
  if (node_.options().scrub_pause > duration(0)) driver.spawn(repair_.scrub());

  std::optional<system_error> damage;
  detail::salvaged_state found;
  try {
    co_await driver.run();
    co_return;
  } catch (const system_error&) {
    found.last = log().last().index;
    if (!core().members().voters.incoming.empty()) found.members = core().members();
    damage = detail::as_damage(std::current_exception());
    if (!damage || !node_.storage().can_repair(found)) throw;
  }
  co_await node_.storage().begin_repair(found);
  throw refill_begun(*damage);
}

template <environment Env>
awaitable<void> basic_node_base<Env>::serve(channel_type& connection) {
  return links_.serve(connection);
}

template <environment Env>
awaitable<void> basic_node_base<Env>::serve_opened(any_channel& connection) {
  return links_.serve(connection);
}

template <environment Env>
channel_options basic_node_base<Env>::hello() const {
  return links_.hello();
}

// --- closing

template <environment Env>
awaitable<void> basic_node_base<Env>::close() {
  return node_.driver().close();
}

template <environment Env>
void basic_node_base<Env>::on_stop() {
  node_.callers().deadlines().stop();
  node_.wake_callers();
  node_.follow_role();
  if (!node_.driver().failure() || node_.may(detail::right::be_relied_on)) return;
  try {
    std::rethrow_exception(node_.driver().failure());
  } catch (const std::exception& error) {
    links_.refuse_leader(error.what());  // an operator may be waiting there to promote this node
  } catch (...) {                        // it has no text
  }
}

template <environment Env>
awaitable<void> basic_node_base<Env>::release() {
  co_await links_.close();
  co_await node_.callers().deadlines().join();
  co_await node_.markers().keep_verdict();
  co_await log().close();
}

}  // namespace lockstep::raft
