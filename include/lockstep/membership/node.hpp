// A member of a cluster that nodes join and leave while it runs.
#pragma once

#include "lockstep/async/task_group.hpp"
#include "lockstep/async/wait_list.hpp"
#include "lockstep/driver/driver.hpp"
#include "lockstep/election/node.hpp"
#include "lockstep/membership/codec.hpp"
#include "lockstep/membership/core.hpp"
#include "lockstep/rpc/mesh.hpp"

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::membership {

/// This node's address, the seeds that it asks, and the rules by which others may join.
struct node_options {
  /// Sets the defaults. The struct is no aggregate, because g++ 12 destroys those twice in expressions with co_await.
  node_options() {}

  address where;               ///< where the other nodes reach this one
  std::vector<address> seeds;  ///< may include this node; without another seed it founds a cluster
  core_options core;           ///< times; all else is filled in

  /// Decides which nodes may join; empty: all. Use the same rule on every node. A rejected node gets a refusal, and no
  /// member stores anything about it. It must not throw.
  std::function<bool(const member& who)> admits;
  /// Lets a node that lost its data rejoin at its old address, if its old process is not connected. Otherwise such a
  /// node is refused. Leave it off where other nodes rely on that data, as with the majority gate and quorum acks.
  bool replaces_lost = false;
  /// Has the effect of replaces_lost while it returns true.
  std::function<bool()> may_replace;

  // These hooks must not throw or call the node.
  /// Called when the list changes. This node is on the list even before it has joined.
  std::function<void(const std::vector<member>& now)> on_members;
  std::function<void(const message&)> on_received;
  std::function<void(const message&)> on_sent;
};

/// A member of a cluster that nodes join and leave while it runs. It runs membership::core, which has the guarantees,
/// over a mesh. It gives the mesh the addresses to connect to, and gives the elector its voters.
///
/// @code
///   membership::node_options options;
///   options.where = {"10.0.0.2", 5001};                     // where the others reach this node
///   options.seeds = {{"10.0.0.1", 5001}, {"10.0.0.3", 5001}};
///   membership::node node(env, options, mesh, *elector);
///   ... a server that serves the mesh ...
///   group.spawn(elector->run());
///   group.spawn(node.run());
///   const error_code refused = co_await node.joined();
///   co_await node.leave();                                   // for good; a node that only stops stays a member
/// @endcode
///
/// With the majority gate the voters stay those of elector_options, because a list that changes without consensus
/// cannot define a majority. The membership then supplies only their addresses and the nodes that follow without a
/// vote.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_node : lockstep::detail::core_host<effects> {
 public:
  using mesh_type = basic_mesh<Env>;
  using elector_type = election::basic_elector<Env>;

  /// Registers the node's handlers with the mesh.
  /// @param mesh, elector  outlive the node; the elector was opened before, and the mesh has no connection yet.
  basic_node(Env& env, node_options options, mesh_type& mesh, elector_type& elector);
  basic_node(const basic_node&) = delete;
  basic_node& operator=(const basic_node&) = delete;
  virtual ~basic_node() = default;

  /// Joins, and takes part until close(), or until this node has left. Call it once.
  /// @throws system_error when this node is refused. The text names the member and the reason. The code is
  ///   wrong_cluster, or wrong_node if another node uses its id or it is not admitted; see why_refused().
  /// Cancellation: the node stops taking part, and this returns.
  awaitable<void> run();

  /// Waits until this node is a member. @return no error; closed: it will not be, and run() throws the reason.
  /// Cancellation: operation_aborted is returned.
  awaitable<error_code> joined();

  /// Leaves for good, and waits until the others confirm it or core_options::leave_rounds have passed.
  /// Cancellation: stops the waiting only.
  awaitable<void> leave();

  /// On the leader: removes a member for good and frees its id. @return no error; not_leader; wrong_node; closed.
  error_code remove(node_id id);

  /// Stops taking part; this node stays a member. Idempotent. Cancellation: not honoured.
  awaitable<void> close();

  /// The members in ascending order of id. The list includes this node even before it has joined.
  [[nodiscard]] const std::vector<member>& members() const noexcept { return core_.members(); }
  /// How far this node is with joining or leaving.
  [[nodiscard]] membership::state state() const noexcept { return core_.state(); }
  /// Another member's refusal. Empty if there was none, or if the handshake was refused.
  [[nodiscard]] const std::optional<refused_join>& why_refused() const noexcept { return why_refused_; }
  /// The pure core, for inspection.
  [[nodiscard]] const membership::core& core() const noexcept { return core_; }

 private:
  static core_options filled_in(Env& env, const node_options& options, const mesh_type& mesh);
  void on_frame(const frame_view& frame);
  void on_connection(const mesh_event& event);
  awaitable<void> follow_election();

  [[nodiscard]] instant deadline() const override { return core_.deadline(); }
  const effects& tick() override { return core_.tick(driver_.now()); }
  void perform(const effects& decided) override;
  void publish_members();
  void fail_refused(errc why, std::string text);

  const node_options options_;
  mesh_type& mesh_;
  elector_type& elector_;
  membership::core core_;
  std::optional<refused_join> why_refused_;
  epoch_t reported_epoch_ = 0;                     // the latest epoch that was passed to the elector
  lockstep::detail::driver<Env, effects> driver_;  // never busy between calls: this core persists nothing
};

using node = basic_node<real::env>;
#ifdef LOCKSTEP_SEPARATE_SEQUENCER  // see lockstep/compiled.hpp
extern template class basic_node<real::env>;
#endif

// --- implementation

template <environment Env>
basic_node<Env>::basic_node(Env& env, node_options options, mesh_type& mesh, elector_type& elector)
    : options_(std::move(options)),
      mesh_(mesh),
      elector_(elector),
      core_(filled_in(env, options_, mesh), env.now().time_since_epoch()),
      driver_(env, *this) {
  mesh.on(mesh_kind::membership, [this](node_id, const frame_view& frame) -> awaitable<void> {
    on_frame(frame);
    co_return;
  });
  mesh.on_event([this](const mesh_event& event) { on_connection(event); });
}

template <environment Env>
core_options basic_node<Env>::filled_in(Env& env, const node_options& options, const mesh_type& mesh) {
  core_options core = options.core;
  core.self = {mesh.id(), mesh.life(), options.where};
  core.cluster = mesh.cluster();
  core.seeds = options.seeds;
  core.admits = options.admits;
  if (options.replaces_lost || options.may_replace) {
    core.is_replaceable = [&mesh, always = options.replaces_lost, now = options.may_replace](const member& old) {
      return (always || now()) && !mesh.connected_process(old.id, old.life);
    };
  }
  if (core.seed == 0) core.seed = env.random();
  return core;
}

template <environment Env>
void basic_node<Env>::on_frame(const frame_view& frame) {
  const std::optional<message> received = decode_message(frame.payload);
  if (!received) throw system_error(errc::malformed, "a membership message");
  if (driver_.stopped()) return;
  if (options_.on_received) options_.on_received(*received);
  driver_.step([&]() -> const effects& { return core_.receive(*received, driver_.now()); });
}

// A node whose handshake is refused cannot even ask to join.
template <environment Env>
void basic_node<Env>::on_connection(const mesh_event& event) {
  if (core_.state() != membership::state::joining || event.is != mesh_event::what::unreachable) return;
  if (event.error == errc::wrong_cluster) fail_refused(errc::wrong_cluster, event.text);
  if (event.error == errc::wrong_node) fail_refused(errc::wrong_node, event.text);
}

template <environment Env>
void basic_node<Env>::perform(const effects& decided) {
  assert(core_.broken_rule().empty());
  if (decided.members_changed || decided.joined || decided.left) publish_members();
  // A leader may have sent its list, and have left or failed before any elector learned of its epoch.
  if (core_.epoch() > std::max(elector_.epoch(), reported_epoch_)) {
    reported_epoch_ = core_.epoch();
    elector_.hear_of_epoch(reported_epoch_);
  }
  for (const message& each : decided.send) {
    byte_buffer bytes;
    encode_message(bytes, each);
    mesh_.post(each.to, static_cast<std::uint8_t>(mesh_kind::membership), 0, bytes.view());
    if (options_.on_sent) options_.on_sent(each);
  }
  if (decided.refused) {
    why_refused_ = decided.refused;
    const auto& [why, by] = *decided.refused;
    fail_refused(why == refusal::wrong_cluster ? errc::wrong_cluster : errc::wrong_node,
                 "node " + std::to_string(by.id) + " at " + by.where.to_string() + " refused node " +
                     std::to_string(mesh_.id()) + ": " + std::string(to_string(why)));
  }
  if (core_.state() == membership::state::left) driver_.stop();
}

template <environment Env>
void basic_node<Env>::publish_members() {
  const bool is_member = core_.state() == membership::state::joined || core_.state() == membership::state::leaving;
  std::map<node_id, address> where;
  quorums::majority voters;
  for (const member& each : core_.members()) {
    where[each.id] = each.where;
    if (is_member) voters.insert(each.id);
  }
  mesh_.set_members(where);
  if (!elector_.has_majority_gate()) elector_.set_members(std::move(voters));
  if (options_.on_members) options_.on_members(core_.members());
}

template <environment Env>
void basic_node<Env>::fail_refused(errc why, std::string text) {
  const error_code error = why;
  const std::string ending = ": " + error.message();  // system_error adds it
  if (text.ends_with(ending)) text.resize(text.size() - ending.size());
  driver_.fail(std::make_exception_ptr(system_error(error, text)));
}

template <environment Env>
awaitable<void> basic_node<Env>::run() {
  driver_.spawn(follow_election());
  co_await driver_.run();
}

template <environment Env>
awaitable<void> basic_node<Env>::follow_election() {
  for (election::leadership known; !driver_.stopped();) {
    driver_.step([&]() -> const effects& { return core_.lead_by(known.leader, known.epoch, driver_.now()); });
    const error_code closed = co_await elector_.changed(known);
    if (closed) co_return;
  }
}

template <environment Env>
awaitable<error_code> basic_node<Env>::joined() {
  return driver_.wait_until([this] { return core_.state() != membership::state::joining; });
}

template <environment Env>
awaitable<void> basic_node<Env>::leave() {
  if (driver_.stopped()) co_return;
  driver_.step([this]() -> const effects& { return core_.leave(driver_.now()); });
  const auto has_left = [this] { return core_.state() == membership::state::left; };
  (void)co_await driver_.wait_until(has_left);
}

template <environment Env>
error_code basic_node<Env>::remove(node_id id) {
  if (driver_.stopped()) return errc::closed;
  error_code ec;
  driver_.step([&]() -> const effects& { return core_.remove(id, driver_.now(), ec); });
  return ec;
}

template <environment Env>
awaitable<void> basic_node<Env>::close() {
  return driver_.close();
}

}  // namespace lockstep::membership
