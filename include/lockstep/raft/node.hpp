// A node of a Raft group, without sessions or clients.
//
// Its six parts each own their state. They are in raft/detail/node/:
//
//   node_context    context.hpp    what the others share: the core, its driver, the files and the waiting callers
//   node_applier    applier.hpp    applies committed records, and completes the proposals and reads that wait for them
//   node_snapshots  snapshots.hpp  takes and installs snapshots, compacts the log, and keeps room on the disk
//   node_admission  admission.hpp  decides when the node may take part in elections
//   node_links      links.hpp      the connections with the other members
//   node_repair     repair.hpp     replaces damaged records with the copies of other members
//
// To follow a proposal through the code, read replication.hpp there, and then applying.hpp.
#pragma once

#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/env/vitals.hpp"
#include "lockstep/raft/detail/node/repair.hpp"
#include "lockstep/raft/member_change.hpp"
#include "lockstep/raft/node_options.hpp"
#include "lockstep/raft/node_status.hpp"
#include "lockstep/rpc/server.hpp"
#include "lockstep/state/log_role.hpp"
#include "lockstep/state/state_machine.hpp"

#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace lockstep::raft {

template <environment Env, state_machine Machine>
class basic_node;

template <environment Env>
class basic_node_base;

/// All calls of basic_node except open(). They do not depend on the state machine's type, so they are compiled once.
template <environment Env>
class basic_node_base : lockstep::detail::core_host<effects> {
 public:
  using log_type = basic_append_log<Env>;
  using channel_type = basic_channel<Env>;
  using log_view = detail::node_log_view<Env>;
  using core_type = raft::core<log_view>;
  using store_type = basic_snapshot_store<Env>;

  basic_node_base(const basic_node_base&) = delete;
  basic_node_base& operator=(const basic_node_base&) = delete;
  virtual ~basic_node_base();

  // --- running

  /// Takes part in the group until close(). Call it once.
  /// @throws the failure that stopped the node: a disk error (refill_begun as for open()), or a violation of Raft's
  ///   rules; apply_failed; state_diverged.
  /// Cancellation: the node stops taking part, and this returns normally. close() must still be called.
  awaitable<void> run();

  /// Serves a member's connection after its handshake. Call it from a server's session.
  /// @throws system_error with the reason why the connection ended. wrong_cluster: the other node belongs to a
  ///   separately founded group. diverged: it leads, but lacks records that are committed here.
  awaitable<void> serve(channel_type& connection);
  /// Like serve(), for a channel that another member has opened with node_options::connect.
  awaitable<void> serve_opened(any_channel& connection);

  /// Returns the handshake options for the server that accepts the other members. They reject a second process that
  /// uses the id of a connected member. Do not use them after the node is destroyed.
  [[nodiscard]] channel_options hello() const;

  /// Stops taking part, ends all pending calls, and closes the log. Idempotent. Cancellation: not honoured.
  awaitable<void> close();

  // --- writing and reading

  /// Replicates `command`, and waits until this node has applied it. Only the leader accepts proposals.
  /// @param command  must stay valid until this completes.
  /// @param limit    how long to wait for the outcome. Under load the command first waits for its turn, and is
  ///   refused as overloaded if it could not finish in time (flow/admission_queue.hpp).
  /// @param client_id  callers with different numbers get equal shares of a busy group.
  /// Cancellation: as after a timeout, the command may still be applied.
  awaitable<outcome> propose(bytes_view command, duration limit, std::uint64_t client_id = 0) {
    return propose_for(detail::called_by::program, command, limit, client_id);
  }
  /// Replicates several commands in one step, each as its own record, and waits until this node has applied them.
  /// @param commands  must stay valid until this completes.
  /// @param results  for each command that was applied, in order, the call appends its position and then its result as
  ///   a text (base/fields.hpp). A command that was taken and has no result may still be applied.
  /// @return how many commands were taken, from the first on. The others have changed nothing; propose() says why.
  /// Cancellation: as propose().
  awaitable<std::size_t> propose_many(std::span<const bytes_view> commands, byte_buffer& results, duration limit,
                                      std::uint64_t client_id = 0) {
    return propose_many_for(detail::called_by::program, commands, results, limit, client_id);
  }

  /// A write's pass (flow/admission_queue.hpp). Take one before append(), so that overload is refused before it enters
  /// the log.
  class pass : public lockstep::detail::leader_intake<Env>::pass {
   public:
    /// Prepares the admission of a write of this size, which must finish by `deadline`.
    pass(basic_node_base& owner, work_load load, time_point deadline)
        : lockstep::detail::leader_intake<Env>::pass(owner.intake(), load, deadline) {}
  };
  /// Whether this node may append(), and in which term.
  [[nodiscard]] log_role role() const;
  /// Appends the commands now, up to the first for which propose() would wait or give an error.
  /// @param appended  gets their positions. @return how many it has taken.
  std::size_t append(std::span<const bytes_view> commands, std::vector<position>& appended);
  /// Waits until this node has applied the records up to `last`. Call it right after append(), without a suspension.
  /// @return false: their outcome is unknown.
  awaitable<bool> confirm(position last, time_point deadline);

  /// Waits until this node has applied every command that was committed, on any node, before the call. A read of the
  /// state machine is then linearizable. A follower asks its leader.
  /// @return no error; not_leader (there is no leader, or it was deposed), timed_out, closed, witness.
  awaitable<error_code> read_barrier(duration limit) { return read_barrier_for(detail::called_by::program, limit); }

  /// Waits until this node has applied the record at `index`. @return no error; timed_out, closed.
  awaitable<error_code> applied(index_t index, duration limit);

  /// Takes a snapshot of the applied state, even if none is due, and compacts the log that it covers.
  /// @return no error once the snapshot is durable; timed_out (it is still taken), closed, malformed (see
  ///   unrestorable_state); the file system's error if that snapshot exists already and cannot be opened.
  awaitable<error_code> snapshot(duration limit);
  /// Opens a snapshot with the whole applied state, also of a state on disk. Takes one if necessary.
  /// @param time_ns  is set to a log time that no record in it exceeds.
  /// @throws system_error: closed, no_space_on_device, corrupt, diverged (another member disputes this state).
  awaitable<std::unique_ptr<typename store_type::reader>> open_snapshot(std::uint64_t& time_ns);
  /// Opens the result of an earlier open_snapshot() again. @return null if it was replaced, or is disputed by now.
  [[nodiscard]] std::unique_ptr<typename store_type::reader> reopen_snapshot(const snapshot_id& id);

  /// Compares this node's whole state with those of all other members, however large it is. That takes up to two
  /// periods of node_options::checks, plus the time to hash it.
  /// @return no error: they are equal; diverged (see status()), timed_out (a member is down or has another version),
  ///   closed, witness, wrong_node (the checks are off).
  /// Cancellation: withdraws the request for hashes, and throws operation_aborted.
  awaitable<error_code> check_state(duration limit);

  // --- leadership

  /// Starts to transfer leadership to `peer_id`. @return no error if the transfer has started; not_leader, wrong_node.
  awaitable<error_code> transfer(node_id peer_id);
  /// The same, but first waits up to `limit` for long records or a snapshot on their way to `peer_id`. A transfer that
  /// has started holds all writes back, and so is abandoned after an election timeout.
  awaitable<error_code> transfer_when_ready(node_id peer_id, duration limit);
  /// Transfers leadership to the most up-to-date voter, and waits until this node no longer leads. Call it before a
  /// shutdown, to spare the group an election timeout. Completes at once if this node is not the leader.
  /// @return no error; timed_out (this node still leads), closed.
  awaitable<error_code> hand_over(duration limit);

  // --- membership

  /// Adds a learner, promotes it or removes a member, as add(), promote() and remove() do. With an address, it moves a
  /// member. It first looks at the node at a new address, and refuses one with another id, cluster or group. A node
  /// that does not answer is accepted.
  awaitable<change_outcome> apply_change(change request, duration limit);
  /// Why this leader would refuse add(), promote() or remove() now, apart from a learner's lag.
  [[nodiscard]] change_error check_change(const change& request) const;

  /// Changes the members, and waits until the change is committed. If it enters a joint configuration that is left
  /// automatically, this also waits until that is left. If the change is invalid, `reason` has the reason and nothing
  /// happens. An empty node does not vote. So if the new majority needs such nodes, this first adds them as learners,
  /// and waits until they have caught up.
  /// @return no error; timed_out: the outcome is unknown. After these errors the change was not made: wrong_node (see
  ///   core::change_members()), change_pending, overloaded (the log has no room), not_leader, closed.
  awaitable<error_code> change_members(change_list changes, duration limit, change_error& reason);
  /// Adds a learner: a member that follows the log and has no vote. This call and the next four wait and report as
  /// change_members() does. A change that is already in effect is committed again.
  awaitable<error_code> add(node_id id, std::string address, duration limit, change_error& reason);
  /// Makes a learner a voter. Unlike change_members(), it first waits until the learner has every record that was
  /// committed before the call, and has applied those from before its start. A lagging voter would only enlarge the
  /// quorum (dissertation, 4.2.1).
  awaitable<error_code> promote(node_id id, duration limit, change_error& reason);
  /// Removes a member. Unlike change_members(), it refuses if this node cannot reach a majority of the voters that
  /// would remain: change_error::no_majority_left.
  awaitable<error_code> remove(node_id id, duration limit, change_error& reason);
  /// Changes the address at which the others connect to a member, which may be this node. Its role stays the same.
  awaitable<error_code> change_address(node_id id, std::string address, duration limit, change_error& reason);
  /// Leaves a joint configuration that is not left automatically.
  awaitable<error_code> leave_joint(duration limit, change_error& reason);

  // --- state

  /// Waits until the node's state may have changed: its role, leader, commit index, applied index or connections.
  /// Completes at `deadline` at the latest. Call it in a loop that tests a condition.
  /// @return no error; closed.
  awaitable<error_code> changed(time_point deadline);

  /// Copies the node's role, progress and trouble for monitoring, which allocates.
  [[nodiscard]] node_status status() const;
  /// The pure core, which gives the role, the term and the leader more cheaply than status().
  [[nodiscard]] const core_type& core() const noexcept { return node_.core(); }
  /// Whether all effects of core() are performed. If not, some wait for the disk, and core() is ahead of log().
  [[nodiscard]] bool settled() const noexcept { return !node_.driver().busy(); }
  /// The node's log. Its end may be uncommitted, and its beginning compacted.
  [[nodiscard]] const log_type& log() const noexcept { return node_.log(); }
  /// Use it to read applied records. Do not modify the log.
  [[nodiscard]] log_type& log() noexcept { return node_.log(); }
  /// The index of the last record that the state machine has applied.
  [[nodiscard]] index_t applied() const noexcept { return applier_.applied().index; }
  /// The last index that the newest snapshot covers; 0: there is no snapshot.
  [[nodiscard]] index_t snapshot_index() const noexcept { return snapshots_.newest_index(); }
  /// The name under which a server must pass connections to serve(); see node_options::purpose.
  [[nodiscard]] const std::string& purpose() const noexcept { return node_.options().purpose; }
  /// Whether there is a connection to that member.
  [[nodiscard]] bool connected(node_id peer_id) const;
  /// See node_status::removed.
  [[nodiscard]] bool is_removed() const { return admission_.is_removed(); }
  /// Measures the process and the disk of the node's directory, for metrics_text().
  [[nodiscard]] lockstep::vitals vitals() const { return vitals_of(node_.env(), node_.options().directory); }
  /// Whether the disk has not finished a write for a fifth of core_options::disk_stall_timeout.
  [[nodiscard]] bool is_stalled() const { return node_.is_stalled(); }
  /// When a long frame to or from another member last made progress.
  [[nodiscard]] time_point flowed_at() const { return links_.flowed_at(); }
  /// Waits this much longer for a silent leader or quorum, until the next call. Use it while the program's own
  /// transfers beside the log crowd a link. A leader whose process has ended is still replaced at once.
  void allow_delay(duration extra) noexcept { node_.core_for_step().allow_delay(extra); }
  /// From now on, a proposal that is in the log waits beyond its limit, until the time that `extension` returns for the
  /// time of its call. The limit then bounds only the wait for its turn.
  void extend_proposals(std::function<time_point(time_point called_at)> extension) {
    extension_ = std::move(extension);
  }

  /// @cond
  // Not part of the interface: for raft::basic_member and raft::basic_host.
  awaitable<void> open_directory();
  awaitable<outcome> propose_for(detail::called_by caller, bytes_view command, duration limit,
                                 std::uint64_t client_id = 0);
  awaitable<std::size_t> propose_many_for(detail::called_by caller, std::span<const bytes_view> commands,
                                          byte_buffer& results, duration limit, std::uint64_t client_id = 0);
  /// As append(), for a short record that may use the disk's reserve.
  [[nodiscard]] bool append_upkeep(bytes_view record) { return !must_wait_to_append(record) && !step_proposal(record); }
  awaitable<error_code> read_barrier_for(detail::called_by caller, duration limit);
  void notify_changed() { node_.notify_changed(); }
  void note_transfer(node_id from) { node_.core_for_step().note_transfer(from, node_.now()); }
  void note_absence(duration length) { node_.core_for_step().note_absence(length); }
  void share_thread(detail::shared_thread<Env>& with) noexcept { applier_.share_thread(with); }
  void require_features(std::string_view literal) noexcept { node_.require_features(literal); }
  void seal_upgrade(index_t upgrade, unsigned version) { snapshots_.seal_upgrade(upgrade, version); }
  [[nodiscard]] bool has_stopped() const noexcept { return node_.stopped(); }
  [[nodiscard]] const node_options& options() const noexcept { return node_.options(); }
  // The parts that a member has under each engine.
  [[nodiscard]] detail::applied_state<Env>& state() noexcept { return applier_.state(); }
  [[nodiscard]] detail::peer_facts& facts() noexcept { return node_.facts(); }
  [[nodiscard]] detail::log_clock<Env>& clock() noexcept { return node_.clock(); }
  [[nodiscard]] lockstep::detail::leader_intake<Env>& intake() noexcept { return node_.intake(); }
  /// @endcond

 protected:
  basic_node_base(Env& env, node_options options, std::unique_ptr<detail::any_machine> machine);

 private:
  using intake_pass = typename lockstep::detail::leader_intake<Env>::pass;

  // node/lifetime.hpp
  awaitable<void> load();
  void on_stop() override;
  awaitable<void> release() override;

  // node/replication.hpp
  [[nodiscard]] bool must_wait_to_append(bytes_view command) const;
  awaitable<bool> wait_to_append(detail::called_by caller, bytes_view command, time_point until);
  [[nodiscard]] error_code check_room(bytes_view command) const;
  [[nodiscard]] bool has_expired(time_point called_at, time_point& until) const;
  [[nodiscard]] error_code step_proposal(bytes_view command);
  [[nodiscard]] std::size_t step_proposals(std::span<const bytes_view> commands);
  void perform(const effects& decided) override;
  void stage(const effects& decided, detail::step_result& result);

  // node/steps.hpp
  [[nodiscard]] instant deadline() const override;
  const effects& tick() override;
  void hand_over_if_slow();
  [[nodiscard]] bool must_persist(const effects& decided) const override;
  awaitable<void> persist(const effects& decided) override;
  awaitable<void> write_and_truncate(const effects& decided);
  void stop_if_broken(const effects& decided);
  void on_append_error(const effects& decided, const detail::step_result& result);
  void adopt(const record_batch& records);
  void follow_time(const record_batch& records);

  // node/calls.hpp
  awaitable<void> mind_certificate();
  [[nodiscard]] node_id successor(std::size_t attempt) const;

  // node/membership.hpp
  using change_input = std::function<const effects&(error_code& refused)>;
  awaitable<error_code> change_one(change wanted, duration limit, change_error& why);
  awaitable<error_code> reconfigure(change_input input, duration limit, const change_error& why);
  awaitable<error_code> wait_for_configuration(index_t index, time_point until);
  [[nodiscard]] bool keeps_majority(const change_list& changes) const;
  [[nodiscard]] bool needs_unfilled_voters(const change_list& changes) const;
  awaitable<void> promote_founders();
  [[nodiscard]] bool is_lagging(node_id learner, index_t wanted) const;
  [[nodiscard]] change_list unpublished_moves() const;
  awaitable<void> publish_moves();
  [[nodiscard]] std::map<node_id, std::string> listed_elsewhere() const;
  awaitable<void> follow_listed_moves();

  detail::node_context<Env> node_;  // the core, its driver and the files
  detail::node_applier<Env> applier_;
  detail::node_snapshots<Env> snapshots_;
  detail::node_admission<Env> admission_;
  detail::node_links<Env> links_;
  detail::node_repair<Env> repair_;
  std::function<time_point(time_point)> extension_;
  time_point next_hand_over_{};
};

namespace detail {

/// Selects the constructor of a node on which open_directory() must still be called.
struct unopened {};

template <environment Env, state_machine Machine>
std::unique_ptr<basic_node<Env, Machine>> unopened_node(Env& env, node_options options, Machine& machine) {
  return std::make_unique<basic_node<Env, Machine>>(unopened(), env, std::move(options), machine);
}

template <environment Env>
using node_engine = basic_node_base<Env>;  // its former name

}  // namespace detail

/// A node of a Raft group. It runs raft::core on a log, a network and a state machine, and inherits all calls except
/// open() from basic_node_base. Most programs use raft::service or raft::basic_member, which add sessions and clients.
///
/// @code
///   raft::node_options options;
///   options.core.id = 1;
///   options.cluster = "orders";
///   options.directory = "/var/lib/orders";
///   options.members = {{1, "10.0.0.1:7101"}, {2, "10.0.0.2:7101"}, {3, "10.0.0.3:7101"}};
///   auto node = co_await raft::node<kv>::open(env, options, machine);
///   group.spawn(serve(env, address("0.0.0.0:7101"), *node));
///   ...
///   const raft::outcome done = co_await node->propose(command, 2s);
///   if (done.ok()) use(done.result.view());
/// @endcode
///
/// The leader encodes a record once: the same bytes go to its disk, to the followers and to their disks. Every node
/// applies the commands in log order, and the proposer gets the result of apply().
///
/// Limits:
/// - A command whose outcome is unknown (see outcome) may or may not be applied.
/// - A command that is proposed again may be applied twice. service/sessions.hpp prevents that.
/// - Without read_barrier(), a read of the state machine may be stale.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env, state_machine Machine>
class basic_node : public basic_node_base<Env> {
 public:
  /// Opens or creates the directory. `machine` must be in its initial state, unless it is a stored_machine: the node
  /// applies the committed commands to it again. `env` and `machine` must outlive the node.
  /// @throws system_error: wrong_cluster, wrong_node (the directory belongs to another node), invalid_argument (see
  ///   node_options::members), log_locked (the text names the holder's pid), corrupt, or a file system error.
  /// @throws state_diverged: an earlier incarnation has ended with that.
  /// @throws refill_begun: call open() again with a new state machine. The node then starts empty, and the group
  ///   repairs it. Damage to the hard state, or to the disk of the only voter, cannot be repaired that way: the error
  ///   is then a plain `corrupt`, and no file is changed.
  /// Cancellation: closes what it has opened, and throws operation_aborted. Open again with a new state machine.
  static awaitable<std::unique_ptr<basic_node>> open(Env& env, node_options options, Machine& machine) {
    std::unique_ptr<basic_node> made = detail::unopened_node(env, std::move(options), machine);
    co_await made->open_directory();
    co_return made;
  }

  /// @cond
  basic_node(detail::unopened /*tag*/, Env& env, node_options options, Machine& machine)
      : basic_node_base<Env>(env, std::move(options), std::make_unique<detail::machine_adaptor<Machine>>(machine)) {}
  /// @endcond
};

template <state_machine Machine>
using node = basic_node<real::env, Machine>;

#ifdef LOCKSTEP_SEPARATE_COMPILATION  // see lockstep/compiled.hpp
extern template class core<detail::node_log_view<real::env>>;
extern template class basic_node_base<real::env>;
#endif

}  // namespace lockstep::raft

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<lockstep::raft::basic_node_base<Env>> = true;

#include "lockstep/raft/detail/node/applying.hpp"
#include "lockstep/raft/detail/node/calls.hpp"
#include "lockstep/raft/detail/node/lifetime.hpp"
#include "lockstep/raft/detail/node/membership.hpp"
#include "lockstep/raft/detail/node/replication.hpp"
#include "lockstep/raft/detail/node/steps.hpp"
