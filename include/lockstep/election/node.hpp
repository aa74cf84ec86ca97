// The elector, which runs the election core on a network and a disk.
#pragma once

#include "lockstep/async/detail/cancellation_point.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/driver/driver.hpp"
#include "lockstep/election/codec.hpp"
#include "lockstep/election/core.hpp"
#include "lockstep/election/failure_detector.hpp"
#include "lockstep/env/detail/no_listener.hpp"
#include "lockstep/flow/detail/stall.hpp"
#include "lockstep/rpc/mesh.hpp"
#include "lockstep/storage/node_directory.hpp"
#include "lockstep/storage/state_file.hpp"

#include <algorithm>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

namespace lockstep::election {

/// The voters, the directory and the timeouts of a basic_elector.
struct elector_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  elector_options() {}

  core_options core;      ///< times and priority; the id comes from the mesh; seed 0 draws a random one
  std::string directory;  ///< for the elector alone; created if missing; its parent must exist
  /// The nodes that vote and may lead. Other nodes follow. With the majority gate, every node needs the same set.
  quorums::majority members;
  epoch_t known_epoch = 0;  ///< the latest epoch that this node has seen elsewhere, for example in a log
  /// When to suspect the leader. `heartbeat_interval` is taken from `core`. With the majority gate, the default timeout
  /// is core.election_timeout, and no suspicion takes effect before that.
  detector_options detector;

  // Hooks for logging. They must not throw or call the elector.
  std::function<void(const event& what, const std::string& why)> on_event;
  std::function<void(node_id leader, const suspicion& why)> on_suspicion;
  std::function<void(const message&)> on_received;
  std::function<void(const message&)> on_sent;
};

/// A node's view of the leadership.
struct leadership {
  election::role role = election::role::joining;
  node_id leader = 0;  ///< 0: none is known
  epoch_t epoch = 0;   ///< the node's epoch, which is the leader's if there is one

  friend bool operator==(const leadership&, const leadership&) = default;
};

/// An elector's durable state.
struct stored_state {
  hard_state hard;
  std::uint64_t life = 0;  ///< random, drawn with the directory: distinguishes two nodes that use the same id

  friend bool operator==(const stored_state&, const stored_state&) = default;
};

/// One node's part in electing a leader. It runs election::core with a failure detector over a mesh that the program
/// owns. A program without a mesh of its own uses election::basic_member, which assembles all of this.
///
/// @code
///   lockstep::mesh mesh(env, mesh_options);
///   election::elector_options options;
///   options.directory = "/var/lib/chat/election";
///   options.members = {1, 2, 3};
///   auto elector = co_await election::elector::open(env, options, mesh);
///   ... a server that serves the mesh, mesh.set_members() ...
///   group.spawn(elector->run());
///   for (election::leadership known;;) {
///     const error_code closed = co_await elector->changed(known);
///     if (closed) break;
///     if (known.role == election::role::leader) lead(known.epoch);
///     else follow(known.leader, known.epoch);                // leader 0: there is none
///   }
/// @endcode
///
/// An epoch is durable before any other node learns of it. A member whose address refuses connections counts as failed,
/// so a dead process is noticed before its heartbeats time out. A node that was paused itself suspects no other node:
/// see election/failure_detector.hpp.
///
/// docs/election.md has the guarantees.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_elector : lockstep::detail::core_host<effects> {
 public:
  using mesh_type = basic_mesh<Env>;

  /// Opens or creates the directory, and passes stored_state::life to the mesh.
  /// @param mesh  has no connection yet, and its hello() was not called. Close it before the elector is destroyed.
  /// @throws system_error: wrong_cluster, wrong_node (the directory belongs to another node), log_locked (the text
  ///   names the holder's pid), corrupt (nothing was changed), or the file system's error.
  /// Cancellation: throws operation_aborted, and leaves the mesh unchanged.
  static awaitable<std::unique_ptr<basic_elector>> open(Env& env, elector_options options, mesh_type& mesh);
  basic_elector(const basic_elector&) = delete;
  basic_elector& operator=(const basic_elector&) = delete;
  virtual ~basic_elector() = default;

  /// Takes part until close(). Call it once.
  /// @throws system_error: the disk's error; diverged: two nodes lead one epoch in spite of the majority gate.
  /// Cancellation: as close(), and throws operation_aborted.
  awaitable<void> run();

  /// Changes the voters. The limits of election::core say when that is safe with the majority gate.
  void set_members(quorums::majority members);

  /// Reports that `epoch` has had a leader, which may be gone. See core::hear_of_epoch().
  void hear_of_epoch(epoch_t epoch);
  /// Deposes the leader of `epoch`, which may be this node. See core::end_epoch().
  void end_epoch(epoch_t epoch);
  /// Steps down soon if this node leads, and lets the others win the next election. It keeps voting.
  void resign() {
    post([this, epoch = now_.epoch]() -> const effects& { return core_->resign(epoch, clock()); });
  }

  /// Long frames on `other`, a second mesh between the same nodes, then count as contact with a leader. They do not
  /// extend its lease, so leads() may be false for a while without an election. @param other  must outlive run().
  void share_links_with(const mesh_type& other) noexcept { beside_ = &other; }
  /// Reports that this node has just blocked its thread with work that the others do too. For a while it then tolerates
  /// more silence: twice `elapsed`, and at most an election timeout. That does not extend the lease.
  void note_shared_work(duration elapsed);

  /// Gives up a leadership, and stays silent until resume(), so that the others elect another node. Needs no disk.
  void suspend();
  /// Takes part again after suspend(). Messages that arrived in between are lost.
  void resume();

  /// Waits until the leadership differs from `known`, and stores it there. @return no error; closed.
  /// Cancellation: operation_aborted is returned, and `known` is unchanged.
  awaitable<error_code> changed(leadership& known);

  /// Stops taking part; the others notice when the connections end. Idempotent. Cancellation: not honoured.
  awaitable<void> close();

  /// This node's view of the leadership, which is never ahead of its durable state.
  [[nodiscard]] const leadership& now() const noexcept { return now_; }
  /// The leader in now(), or 0 if none is known.
  [[nodiscard]] node_id leader() const noexcept { return now_.leader; }
  /// The epoch in now(). A leader can use it as a fencing token.
  [[nodiscard]] epoch_t epoch() const noexcept { return now_.epoch; }
  /// With the majority gate, true on at most one node at a time. Unlike now(), it reads the clock.
  [[nodiscard]] bool leads() const noexcept {
    return now_.role == role::leader && !driver_.stopped() && clock() < core_->lease_end();
  }
  /// Whether a leader needs the consent of a majority; see core_options::majority_gate.
  [[nodiscard]] bool has_majority_gate() const noexcept { return options_.core.majority_gate; }
  /// Copies the core's state for monitoring, with its view of each peer.
  [[nodiscard]] core_status status() const { return core_->status(); }
  /// The pure core, for inspection. It is ahead of now() while a write waits for the disk.
  [[nodiscard]] const election::core& core() const noexcept { return *core_; }

 private:
  using file_type = node_storage::basic_state_file<Env, stored_state>;
  static constexpr std::size_t max_waiting_messages = 4096;

  basic_elector(Env& env, elector_options options, mesh_type& mesh);
  // Steps in a later turn of the event loop, so that no hook runs inside a call from the mesh or the membership.
  template <class Input>
  void post(Input input) {
    driver_.post_later([this, kept = std::move(input)] { driver_.step(kept); });
  }
  void on_frame(node_id from, const frame_view& frame);
  void on_connection(const mesh_event& event);

  [[nodiscard]] instant deadline() const override { return std::min(core_->deadline(), detector_.deadline()); }
  const effects& tick() override;
  [[nodiscard]] bool must_persist(const effects& decided) const override {
    return decided.persist && decided.broken.empty();
  }
  awaitable<void> persist(const effects& decided) override;
  void perform(const effects& decided) override;
  void on_stop() override { leadership_changed_.notify_all(); }

  void publish(election::role role, node_id leader, epoch_t epoch);
  void send(const message& of);
  void watch_leader();
  [[nodiscard]] instant contact_by(time_point flowed_at, duration round_trip) const;
  [[nodiscard]] instant contact_during_work(node_id other) const;
  [[nodiscard]] bool is_leader_sending() const;
  static elector_options completed(elector_options options);
  [[nodiscard]] instant clock() const { return env_.now().time_since_epoch(); }

  Env& env_;
  elector_options options_;
  mesh_type& mesh_;
  const mesh_type* beside_ = nullptr;
  std::map<node_id, instant> heard_at_;  // a heartbeat, or a reply that names this node as the leader
  duration work_slack_{};
  instant work_slack_until_ = instant::min();
  typename Env::file_lock lock_;
  std::unique_ptr<file_type> file_;
  std::optional<election::core> core_;
  failure_detector detector_;
  node_id watched_ = 0;  // the leader that the detector watches
  bool is_suspended_ = false;
  leadership now_;  // never ahead of the durable state
  wait_list leadership_changed_;
  lockstep::detail::driver<Env, effects> driver_;
};

using elector = basic_elector<real::env>;
#ifdef LOCKSTEP_SEPARATE_SEQUENCER  // see lockstep/compiled.hpp
extern template class basic_elector<real::env>;
#endif

}  // namespace lockstep::election

/// The layout of an elector's state file, "LOCKELE1". The words are `epoch`, `agreed` and `life`.
template <>
struct lockstep::node_storage::state_layout<lockstep::election::stored_state> {
  using state = lockstep::election::stored_state;
  static constexpr std::uint64_t magic = 0x31454c45'4b434f4c;
  using words = std::array<std::uint64_t, 3>;

  /// The words that the state file stores.
  static words encode(const state& value) noexcept { return {value.hard.epoch, value.hard.agreed, value.life}; }
  /// The inverse of encode().
  static state decode(const words& fields) noexcept { return {{fields[0], fields[1]}, fields[2]}; }
  /// Whether `next` may replace `current`. The incarnation stays, the epoch never falls, and an agreement holds for its
  /// whole epoch.
  static bool may_follow(const state& next, const state& current) noexcept {
    const auto& [epoch, agreed] = current.hard;
    return (current.life == 0 || next.life == current.life) &&
           (next.hard.epoch > epoch || (next.hard.epoch == epoch && (agreed == 0 || next.hard.agreed == agreed)));
  }
};

// --- implementation

namespace lockstep::election {

template <environment Env>
basic_elector<Env>::basic_elector(Env& env, elector_options options, mesh_type& mesh)
    : env_(env),
      options_(completed(std::move(options))),
      mesh_(mesh),
      detector_(options_.detector, clock()),
      leadership_changed_(env.get_executor()),
      driver_(env, *this) {
  driver_.pause();  // until run()
}

template <environment Env>
elector_options basic_elector<Env>::completed(elector_options options) {
  core_options& core = options.core;
  core.leases = core.majority_gate;
  if (core.leases) {
    core.heartbeat_interval = std::min(core.heartbeat_interval, core.election_timeout / 2);
    timeout_policy* const fixed = std::get_if<timeout_policy>(&options.detector.by);
    if (fixed && fixed->timeout == timeout_policy().timeout) fixed->timeout = core.election_timeout;
  }
  options.detector.heartbeat_interval = core.heartbeat_interval;
  return options;
}

template <environment Env>
auto basic_elector<Env>::open(Env& env, elector_options options, mesh_type& mesh)
    -> awaitable<std::unique_ptr<basic_elector>> {
  options.directory = absolute_path(env, std::move(options.directory));
  std::unique_ptr<basic_elector> made(new basic_elector(env, std::move(options), mesh));
  basic_elector& self = *made;
  node_storage::node_identity identity;
  identity.cluster = mesh.cluster();
  identity.node = mesh.id();
  self.lock_ = node_storage::lock_node_directory(env, self.options_.directory);
  self.file_ = co_await file_type::open(env, self.options_.directory, identity);
  stored_state stored = self.file_->state();
  if (stored.hard.epoch < self.options_.known_epoch) stored.hard = {self.options_.known_epoch, 0};
  while (stored.life == 0) stored.life = env.random();
  if (stored != self.file_->state()) co_await self.file_->write(stored);
  co_await lockstep::detail::cancellation_point();  // or the mesh would keep the handlers of a discarded elector
  mesh.set_life(stored.life);

  core_options core = self.options_.core;
  core.id = mesh.id();
  if (core.seed == 0) core.seed = env.random();
  self.core_.emplace(core, self.options_.members, stored.hard, self.clock());
  self.now_.epoch = stored.hard.epoch;
  mesh.on(mesh_kind::election, [&self](node_id from, const frame_view& frame) -> awaitable<void> {
    self.on_frame(from, frame);
    co_return;
  });
  mesh.on_event([&self](const mesh_event& event) { self.on_connection(event); });
  co_return made;
}

// --- inputs

template <environment Env>
void basic_elector<Env>::on_frame(node_id from, const frame_view& frame) {
  const std::optional<message> received = decode_message(frame.payload, from, mesh_.id());
  if (!received) throw system_error(errc::malformed, "an election message of node " + std::to_string(from));
  if (received->type == message_type::heartbeat)
    detector_.beat(from, clock());
  else
    detector_.contact(from, clock());
  if (received->type == message_type::heartbeat ||
      (received->type == message_type::heartbeat_reply && received->leader == mesh_.id())) {
    heard_at_[from] = clock();
    if (core_->role() == role::leader) core_->note_transfer(from, contact_during_work(from));
  }
  if (options_.on_received) options_.on_received(*received);
  if (is_suspended_ || driver_.posted() >= max_waiting_messages) return;  // counts as lost
  post([this, of = *received]() -> const effects& { return core_->receive(of, clock()); });
}

// A refused connection or a missing socket file means that the process has ended. Any other error may be the network's,
// perhaps in one direction only, so it is left to the failure detector.
template <environment Env>
void basic_elector<Env>::on_connection(const mesh_event& event) {
  const bool is_up = event.is == mesh_event::what::connected;
  if (event.node == 0 || (!is_up && !lockstep::detail::shows_no_listener(event.error, event.where))) return;
  post([this, id = event.node, is_up]() -> const effects& {
    return is_up ? core_->connected(id, clock()) : core_->disconnected(id, clock());
  });
}

template <environment Env>
void basic_elector<Env>::set_members(quorums::majority members) {
  post([this, voters = std::move(members)]() -> const effects& { return core_->change_members(voters, clock()); });
}

template <environment Env>
void basic_elector<Env>::hear_of_epoch(epoch_t epoch) {
  post([this, epoch]() -> const effects& { return core_->hear_of_epoch(epoch, clock()); });
}

template <environment Env>
void basic_elector<Env>::end_epoch(epoch_t epoch) {
  post([this, epoch]() -> const effects& { return core_->end_epoch(epoch, clock()); });
}

template <environment Env>
void basic_elector<Env>::suspend() {
  if (std::exchange(is_suspended_, true)) return;
  driver_.pause();
  publish(role::joining, 0, now_.epoch);
  if (core_->role() != role::leader) return;
  driver_.post_first(
      [this] { driver_.step([this]() -> const effects& { return core_->end_epoch(core_->epoch(), clock()); }); });
}

template <environment Env>
void basic_elector<Env>::resume() {
  if (std::exchange(is_suspended_, false)) driver_.resume();
}

template <environment Env>
instant basic_elector<Env>::contact_by(time_point flowed_at, duration round_trip) const {
  if (flowed_at == time_point()) return instant::min();
  return flowed_at.time_since_epoch() + lockstep::detail::time_for_stalls(round_trip, options_.core.election_timeout);
}

template <environment Env>
void basic_elector<Env>::note_shared_work(duration elapsed) {
  if (elapsed < options_.core.election_timeout / 10) return;
  work_slack_ = std::min<duration>(2 * elapsed, options_.core.election_timeout);
  work_slack_until_ = clock() + 2 * options_.core.election_timeout;
  if (core_->role() != role::leader) return;
  for (const node_id id : core_->members()) core_->note_transfer(id, contact_during_work(id));
}

template <environment Env>
instant basic_elector<Env>::contact_during_work(node_id other) const {
  const auto heard = heard_at_.find(other);
  return heard != heard_at_.end() && clock() < work_slack_until_ ? heard->second + work_slack_ : instant::min();
}

// Frames to the leader do not count, because it takes them also after it has stepped down.
template <environment Env>
bool basic_elector<Env>::is_leader_sending() const {
  const mesh_link link = beside_ ? beside_->link_to(watched_) : mesh_link();
  const instant contact = std::max(contact_by(link.received_at, link.round_trip), contact_during_work(watched_));
  return clock() < contact + options_.core.election_timeout;
}

template <environment Env>
const effects& basic_elector<Env>::tick() {
  if (beside_ && core_->role() == role::leader) {
    for (const node_id id : core_->members()) {
      const mesh_link link = beside_->link_to(id);
      core_->note_transfer(id, contact_by(link.flowed_at(), link.round_trip));
    }
  }
  detector_.tick(clock());
  const auto why = detector_.suspects(watched_);
  if (!why || core_->is_bound_at(clock()) || is_leader_sending()) return core_->tick(clock());
  if (options_.on_suspicion) options_.on_suspicion(watched_, *why);
  return core_->suspect(watched_, describe(*why), clock());
}

// --- effects

template <environment Env>
awaitable<void> basic_elector<Env>::persist(const effects& decided) {
  // The old leadership is in doubt already, however long the disk takes.
  publish(role::joining, 0, now_.epoch);
  stored_state next = file_->state();
  next.hard = *decided.persist;
  return file_->write(next);
}

template <environment Env>
void basic_elector<Env>::perform(const effects& decided) {
  if (!decided.broken.empty()) throw system_error(errc::diverged, decided.broken);
  if (is_suspended_) return;  // since persist() began
  for (const message& each : decided.send) send(each);
  assert(core_->broken_rule().empty());
  watch_leader();
  publish(core_->role(), core_->leader(), core_->epoch());
  if (!options_.on_event) return;
  for (const event& each : decided.events) options_.on_event(each, core_->last_change());
}

template <environment Env>
void basic_elector<Env>::publish(election::role role, node_id leader, epoch_t epoch) {
  leadership next;
  next.role = role;
  next.leader = leader;
  next.epoch = epoch;
  if (std::exchange(now_, next) != next) leadership_changed_.notify_all();
}

template <environment Env>
void basic_elector<Env>::send(const message& of) {
  byte_buffer bytes;
  encode_message(bytes, of);
  const bool is_sent = mesh_.post(of.to, static_cast<std::uint8_t>(mesh_kind::election), 0, bytes.view());
  if (is_sent && options_.on_sent) options_.on_sent(of);
}

template <environment Env>
void basic_elector<Env>::watch_leader() {
  const node_id leader = core_->role() == role::leader ? 0 : core_->leader();
  if (leader == watched_) return;
  detector_.forget(watched_);
  if (leader != 0) detector_.watch(leader, clock());
  watched_ = leader;
}

// --- running and closing

template <environment Env>
awaitable<void> basic_elector<Env>::run() {
  driver_.resume();
  co_await driver_.run();
  const asio::cancellation_state caller = co_await this_coro::cancellation_state;
  if (caller.cancelled() != asio::cancellation_type::none) throw system_error(asio::error::operation_aborted);
}

template <environment Env>
awaitable<error_code> basic_elector<Env>::changed(leadership& known) {
  const auto has_changed = [&] { return known != now_ || driver_.stopped(); };
  const error_code ec = co_await leadership_changed_.wait_until(has_changed);
  if (ec) co_return ec;
  const asio::cancellation_state caller = co_await this_coro::cancellation_state;
  if (caller.cancelled() != asio::cancellation_type::none) co_return asio::error::operation_aborted;
  known = now_;
  co_return driver_.stopped() ? errc::closed : error_code();
}

template <environment Env>
awaitable<void> basic_elector<Env>::close() {
  return driver_.close();
}

}  // namespace lockstep::election
