// Runs work on one elected node of a group.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/base/member_event.hpp"
#include "lockstep/election/node.hpp"
#include "lockstep/env/detail/member_metrics.hpp"
#include "lockstep/env/sleep.hpp"
#include "lockstep/rpc/serve.hpp"

#include <map>
#include <stdexcept>
#include <vector>

namespace lockstep::election {

/// The group, this node's place in it, and the timeout after which a silent leader is replaced.
struct member_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  member_options() {}
  /// Sets `cluster`, `id` and `members`, which are all that a member needs.
  member_options(std::string group, node_id own_id, std::map<node_id, address> addresses)
      : cluster(std::move(group)), id(own_id), members(std::move(addresses)) {}

  std::string cluster;  ///< the same on every member
  node_id id = 0;
  std::map<node_id, address> members;  ///< all, including this one; the same ids on every member
  std::string directory;               ///< created if missing; its parent must exist. Empty: CLUSTER-ID-election

  duration leader_timeout = std::chrono::seconds(1);  ///< the same on every member; at least 10 ms
  epoch_t known_epoch = 0;  ///< for an emptied or restored directory: the highest token in use
  /// Called on the environment's executor. It must not throw or destroy the member.
  std::function<void(const member_event&)> on_event;
};

/// One node of a group that elects a leader by majority, and runs work on that leader. It assembles the connections and
/// the elector.
///
/// @code
///   election::member_options options("cron", 1, {{1, address("10.0.0.1:5001")}, {2, address("10.0.0.2:5001")}, …});
///   const auto member = co_await election::member::open(env, options);
///   member->while_leading([&](epoch_t token) { return send_invoices(token); });
///   co_await serve(env, options.members.at(1), *member);
/// @endcode
///
/// Members with other ids or another timeout refuse each other. docs/election.md has the guarantees.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_member {
 public:
  /// Opens or creates the directory. The member makes no connection before run().
  /// @param env  outlives the member. @throws invalid_argument for the options; what basic_elector::open() throws.
  static awaitable<std::unique_ptr<basic_member>> open(Env& env, member_options options);
  basic_member(const basic_member&) = delete;

  /// Starts `work(token)` each time this node is elected, and cancels it when its lease ends. Call it before run().
  /// The token is the epoch, which is higher for each leader. A node whose work returns keeps leading.
  /// An exception stops the member, unless it is a system_error after the leadership has ended.
  void while_leading(std::function<awaitable<void>(epoch_t token)> work) { work_.push_back(std::move(work)); }
  /// Cancels the work, and lets another node lead once it has ended. The work may call this. A sole member is elected
  /// again. On other nodes than the leader it does nothing.
  void resign() {
    if (!leads()) return;
    resigned_in_ = elector_->epoch();
    changed_.notify_all();
  }

  /// True on at most one node at a time. It reads the clock, so it is right even after a pause of the process.
  [[nodiscard]] bool leads() const noexcept { return elector_->leads() && holds(elector_->epoch()); }
  /// The leader as far as this node knows, or 0 if it knows none.
  [[nodiscard]] node_id leader() const noexcept { return elector_->leader(); }
  /// Why this node takes no part in a working group. Empty: it is ready.
  [[nodiscard]] std::string not_ready() const;
  /// The member's metrics in Prometheus' text format; docs/embedding.md has the names.
  [[nodiscard]] std::string metrics_text() const;

  /// The server's handshake options, with this member's identity. serve() calls it.
  [[nodiscard]] channel_options hello() const { return mesh_.hello(); }
  /// Registers the connections between members with a server that does not run yet. serve() calls it.
  void serve_on(basic_server<Env>& port) {
    port.on(purpose, [this](basic_channel<Env>& peer) { return mesh_.serve(peer); });
    port.reserve(purpose, options_.members.size());
  }
  /// Connects to the other members, takes part in elections and runs the leader's work, until close(). Call it once.
  awaitable<void> run();
  /// Cancels the work and closes the connections. It keeps the lease until the work has ended, so the work must not
  /// await it. Idempotent.
  awaitable<void> close() { return closing_.run(close_parts()); }

 private:
  static constexpr const char* purpose = "election";

  basic_member(Env& env, member_options options);
  [[nodiscard]] mesh_options for_mesh() const;
  [[nodiscard]] bool holds(epoch_t token) const noexcept {
    return elector_->now() == leadership{role::leader, options_.id, token} && token != resigned_in_ &&
           !working_.is_closed();
  }
  awaitable<void> watch_election();
  awaitable<void> work_when_elected();
  awaitable<void> run_work(const std::function<awaitable<void>(epoch_t)>& work, epoch_t token);
  awaitable<void> cancel_when_deposed(task_group& tasks, epoch_t token);
  awaitable<void> close_parts();

  Env& env_;
  const member_options options_;
  basic_mesh<Env> mesh_;
  std::unique_ptr<basic_elector<Env>> elector_;
  std::vector<std::function<awaitable<void>(epoch_t)>> work_;
  epoch_t resigned_in_ = 0;
  wait_list changed_{env_.get_executor()};  // the result of holds()
  gate working_{env_.get_executor()};
  gate running_{env_.get_executor()};
  close_once closing_{env_.get_executor()};
};

using member = basic_member<real::env>;

// --- implementation

template <environment Env>
basic_member<Env>::basic_member(Env& env, member_options options)
    : env_(env), options_(std::move(options)), mesh_(env, for_mesh()) {
  mesh_.on_event([this](const mesh_event& event) {
    const bool is_trouble = event.is != mesh_event::what::connected;
    lockstep::detail::report_event(options_.on_event, member_event::about::peer, is_trouble, event.text);
  });
}

// A lease is safe only if all members count the same majority and the same time.
template <environment Env>
mesh_options basic_member<Env>::for_mesh() const {
  std::string ids;
  for (const auto& [id, where] : options_.members) ids.append(ids.empty() ? "" : ",").append(std::to_string(id));
  if (ids.size() > 60) ids = "with hash " + std::to_string(xxh3_64(as_bytes(ids)));
  mesh_options made;
  made.cluster = options_.cluster;
  made.id = options_.id;
  made.purpose = purpose;
  made.silence_limit = std::max<duration>(options_.leader_timeout, std::chrono::milliseconds(500));
  made.channel.settings = "members " + ids + "; leader_timeout " +
                          std::to_string(options_.leader_timeout / std::chrono::milliseconds(1)) + " ms";
  made.channel.admit = [own = made.channel.settings](const peer_info& peer) -> std::optional<refusal> {
    if (peer.settings == own) return std::nullopt;
    return refusal(errc::remote_failure, "the election's settings differ: [" + peer.settings + "] and [" + own + "]");
  };
  return made;
}

template <environment Env>
auto basic_member<Env>::open(Env& env, member_options options) -> awaitable<std::unique_ptr<basic_member>> {
  if (options.members.contains(0)) throw std::invalid_argument("the ids of members begin at 1");
  if (!options.members.contains(options.id)) {
    throw std::invalid_argument("node " + std::to_string(options.id) + " is no member of " + options.cluster);
  }
  if (options.leader_timeout < std::chrono::milliseconds(10))
    throw std::invalid_argument("leader_timeout is below 10 ms");
  if (options.directory.empty()) options.directory = options.cluster + "-" + std::to_string(options.id) + "-election";
  options.directory = absolute_path(env, options.directory);
  elector_options electing;
  electing.directory = options.directory;
  electing.known_epoch = options.known_epoch;
  electing.core.election_timeout = options.leader_timeout;
  electing.core.answer_timeout = options.leader_timeout / 4;
  electing.core.heartbeat_interval = options.leader_timeout / 10;
  for (const auto& [id, where] : options.members) electing.members.insert(id);
  std::unique_ptr<basic_member> made(new basic_member(env, std::move(options)));
  made->elector_ = co_await basic_elector<Env>::open(env, std::move(electing), made->mesh_);
  co_return made;
}

template <environment Env>
std::string basic_member<Env>::not_ready() const {
  if (working_.is_closed()) return "this node is closed";
  if (leader() != 0) return certificate_trouble(env_);
  std::string why = "no leader";
  for (const mesh_peer& each : mesh_.status()) {
    if (!each.connected && !each.trouble.empty()) why += "; " + each.trouble;
  }
  return lockstep::detail::without_controls(std::move(why));
}

template <environment Env>
std::string basic_member<Env>::metrics_text() const {
  lockstep::detail::member_metrics all(options_.cluster, options_.id);
  all.add_role(leads(), leader() != 0, elector_->epoch(), not_ready());
  return all.text_with(vitals_of(env_, options_.directory));
}

template <environment Env>
awaitable<void> basic_member<Env>::run() {
  const gate::holder inside(running_);
  if (working_.is_closed()) co_return;
  mesh_.set_members(options_.members);
  task_group tasks(env_.get_executor());
  tasks.spawn(elector_->run());
  tasks.spawn(watch_election());
  tasks.spawn(work_when_elected());
  co_await tasks.join_passing_cancellation();
}

template <environment Env>
awaitable<void> basic_member<Env>::watch_election() {
  for (leadership known;;) {
    const node_id before = known.leader;
    const error_code ended = co_await elector_->changed(known);
    if (ended) co_return;
    if (known.leader != 0 || before != 0) lockstep::detail::report_leader(options_.on_event, known.leader, known.epoch);
    changed_.notify_all();
  }
}

template <environment Env>
awaitable<void> basic_member<Env>::work_when_elected() {
  const gate::holder inside(working_);
  while (!working_.is_closed()) {
    const epoch_t token = elector_->epoch();
    if (!leads()) {
      if (token == resigned_in_) elector_->resign();
      (void)co_await changed_.wait();
      continue;
    }
    task_group tasks(env_.get_executor());
    tasks.spawn(cancel_when_deposed(tasks, token));
    for (const auto& work : work_) tasks.spawn(run_work(work, token));
    co_await tasks.join_passing_cancellation();
    co_await lockstep::detail::cancellation_point();
  }
}

template <environment Env>
awaitable<void> basic_member<Env>::run_work(const std::function<awaitable<void>(epoch_t)>& work, epoch_t token) {
  try {
    co_await work(token);
  } catch (const system_error&) {
    if (holds(token) && elector_->leads()) throw;
  }
}

template <environment Env>
awaitable<void> basic_member<Env>::cancel_when_deposed(task_group& tasks, epoch_t token) {
  while (holds(token)) (void)co_await changed_.wait();
  tasks.cancel();
}

template <environment Env>
awaitable<void> basic_member<Env>::close_parts() {
  working_.close();
  changed_.notify_all();
  co_await working_.join();
  first_failure failure;
  co_await failure.of(elector_->close());
  co_await failure.of(mesh_.close());
  co_await running_.join();
  failure.rethrow();
}

}  // namespace lockstep::election
