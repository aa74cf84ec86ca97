// A sequencer node without connections or an election of its own.
#pragma once

#include "lockstep/driver/driver.hpp"
#include "lockstep/env/real.hpp"
#include "lockstep/log/scrubber.hpp"
#include "lockstep/sequencer/codec.hpp"
#include "lockstep/sequencer/core.hpp"
#include "lockstep/sequencer/detail/node_catch_up.hpp"
#include "lockstep/sequencer/detail/node_checkpoint.hpp"
#include "lockstep/sequencer/detail/node_deliverer.hpp"
#include "lockstep/sequencer/detail/node_delivery_mark.hpp"
#include "lockstep/sequencer/detail/node_intake.hpp"
#include "lockstep/sequencer/detail/node_outbox.hpp"
#include "lockstep/sequencer/detail/node_submissions.hpp"
#include "lockstep/sequencer/node_options.hpp"
#include "lockstep/sequencer/program.hpp"
#include "lockstep/state/detail/readiness.hpp"
#include "lockstep/storage/node_directory.hpp"
#include "lockstep/storage/state_file.hpp"

#include <array>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

/// "LOCKQST1"; the words are epoch, leader, accepted epoch. Bit 63 of the last one is `lost`.
template <>
struct lockstep::node_storage::state_layout<lockstep::sequencer::hard_state> {
  static constexpr std::uint64_t magic = 0x31545351'4b434f4c;
  static constexpr std::uint64_t lost_bit = std::uint64_t{1} << 63;
  using words = std::array<std::uint64_t, 3>;

  /// The words that the state file stores.
  static words encode(const sequencer::hard_state& value) noexcept {
    return {value.epoch, value.leader, value.accepted | (value.lost ? lost_bit : 0)};
  }
  /// The inverse of encode().
  static sequencer::hard_state decode(const words& fields) noexcept {
    return {fields[0], fields[1], fields[2] & ~lost_bit, (fields[2] & lost_bit) != 0};
  }
  /// Whether `next` may replace `current`. The epoch never falls and keeps its leader, and `accepted` falls only with a
  /// loss.
  static bool may_follow(const sequencer::hard_state& next, const sequencer::hard_state& current) noexcept {
    const bool same_epoch = next.epoch == current.epoch && (current.leader == 0 || next.leader == current.leader);
    return (next.epoch > current.epoch || same_epoch) && (next.accepted >= current.accepted || next.lost);
  }
};
/// Superseded by the node_storage::state_layout of this type.
template <>
struct lockstep::raft::stored_hard_state<lockstep::sequencer::hard_state>
    : node_storage::state_layout<sequencer::hard_state> {};

namespace lockstep::sequencer {

/// A node of a group that delivers all senders' messages in one order. It runs sequencer::core, which has the
/// guarantees, on a log. Most programs use sequencer::basic_member, which assembles a node with its connections and its
/// election. A program that has its own does this:
///
/// @code
///   struct chat final : sequencer::program {
///     void deliver(const sequencer::delivered& next) override { … }
///     bool post(const sequencer::message& out) override {
///       return mesh.post(out.to, static_cast<std::uint8_t>(mesh_kind::sequencer), 0, encoded_message(out).parts());
///     }
///     mesh_link link_to(node_id other) const override { return mesh.link_to(other); }
///   };
///   sequencer::node_options options;
///   options.core.id = 1;
///   options.cluster = "chat";
///   options.directory = "/var/lib/chat";
///   options.members = {{1, "10.0.0.1:5001"}, {2, "10.0.0.2:5001"}, {3, "10.0.0.3:5001"}};
///   auto node = co_await sequencer::node::open(env, options, program);
///   mesh.on(mesh_kind::sequencer, [&](node_id from, const frame_view& frame) { return node->hear(from, frame); });
///   mesh.on_renewal([&](node_id other) { node->reconnected(other); });
///   server.on(sequencer::catch_up_purpose, [&](lockstep::channel& from) { return node->serve(from); });
///   group.spawn(node->run());
///   ...
///   node->lead(epoch);  or  node->follow(leader, epoch);   // the election's result; leader 0: there is none
///   const sequencer::outcome done = co_await node->submit(message, 2s);
/// @endcode
///
/// The node owns only the connections for catching up: messages leave through program::post() and arrive through
/// hear(). It refuses submissions while it waits for its disk, catches up, or backs off after damaged records.
///
/// It rereads its log, and repairs damaged records from the other members, also in open().
///
/// Limits, besides those of the core: a program that forgets its last message gets messages again (see
/// node_options::has). Only sequencer/state_member.hpp compacts the log.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_node : lockstep::detail::core_host<effects> {
 public:
  using log_type = basic_append_log<Env>;
  using channel_type = basic_channel<Env>;
  /// The log as the core sees it.
  struct log_view {
    log_type* log = nullptr;

    /// The position before the first record that is kept.
    [[nodiscard]] position base() const { return log->base(); }
    /// The last record, which may not be durable yet.
    [[nodiscard]] position last() const { return log->last(); }
    /// The last record that the log has acknowledged under its sync policy.
    [[nodiscard]] position acked() const { return log->acked(); }
    /// The position of a record, or nothing if `index` is outside the log.
    [[nodiscard]] std::optional<position> position_at(index_t index) { return log->position_at(index); }
  };
  using core_type = sequencer::core<log_view>;

  /// Opens or creates the directory. Does not call the program. If the log is damaged, it waits for the other members'
  /// copies for up to ten takeover limits, and listens at its own address meanwhile: see catchup/mend.hpp.
  /// @param env, application, state  outlive the node.
  /// @throws system_error: wrong_cluster, wrong_node (the directory is another node's), log_locked (the text names the
  ///   holder's pid), corrupt (no member has helped), or the file system's error.
  /// Cancellation: closes what it has opened, and throws operation_aborted.
  static awaitable<std::unique_ptr<basic_node>> open(Env& env, node_options options, program& application,
                                                     detail::kept_state<Env>* state = nullptr);
  basic_node(const basic_node&) = delete;
  basic_node& operator=(const basic_node&) = delete;
  virtual ~basic_node() = default;

  /// Takes part until close(). Call it once. First it delivers the earlier messages that the program does not have.
  /// @throws the reason for a stop: an error of the disk or the program; diverged: the group's order lacks a
  ///   message that this node has delivered with quorum_acks.
  /// Cancellation: the node stops taking part, and this returns. close() must still be called.
  awaitable<void> run();

  /// Stops taking part, ends all waiting calls and serve(), and closes the log. Idempotent, and allowed in any state.
  /// The node may be destroyed as soon as one call has returned, even if others have not.
  /// Cancellation: not honoured.
  /// @throws system_error: the file system's error, if the last messages could not be made durable.
  awaitable<void> close();

  // --- the election's results

  /// Makes this node the leader of `epoch`. No other node may lead that epoch, and this one must not have led it before
  /// a restart.
  /// @return no error: the node takes over, now or when it has caught up, and calls program::led_by() or
  ///   program::refused_leader(); stale_epoch: it knows a later epoch or another leader, and nothing happens; closed.
  error_code lead(epoch_t epoch);
  /// Follows another node. @param leader  0: there is none; if this node led, it takes no more messages in that epoch.
  /// @return as lead(); wrong_node: `leader` is this node, or is no member.
  error_code follow(node_id leader, epoch_t epoch);
  /// Names the members to which the program has a connection. A takeover waits for their answers.
  void set_reachable(const quorums::id_set& members) { core_->set_reachable(reachable_ = members); }
  /// Tells why the election has no leader, for node_status::not_ready. Empty: it has one, or no reason is known.
  void explain_no_leader(std::string reason) { why_no_leader_ = std::move(reason); }

  // --- messages

  /// Receives a frame that another node's program has posted. Fits a mesh's handler. Never suspends.
  /// @throws system_error: malformed. The frame has no effect; close its connection.
  awaitable<void> hear(node_id sender, const frame_view& frame);
  /// Receives a decoded message. @param incoming  is copied if the node must keep it.
  void receive(const message& incoming);
  /// Reports a new connection to or from `other`. The node repeats the requests that the old one may have lost.
  void reconnected(node_id other);

  /// Submits a message for ordering, on any node. If the leader changes before the outcome is known, the node submits
  /// it to the new leader too. It then retries while that one takes over, and never reports a refusal: the outcome is
  /// ordered or unknown. sequencer/session.hpp numbers and retries the messages of one sender.
  /// @param request     its payload must stay valid until this completes.
  /// @param limit  how long to wait for the outcome. Under load the senders take turns, and a message that could not
  ///   finish in time is refused as overloaded (flow/admission_queue.hpp).
  /// @throws system_error: as try_submit(). Cancellation: as a timeout: it may still be ordered.
  awaitable<outcome> submit(submission request, duration limit) { return submit_as(admission::needed, request, limit); }
  /// Submits without waiting, which is the cheapest way. program::answered() gets the answer.
  /// @param request  copied.
  /// @return false, and nothing has happened: the node waits for its disk, catches up or is closed, or the log has no
  ///   room. Try again later.
  /// @throws system_error: record_too_large; malformed: n is 0.
  bool try_submit(const submission& request);

  /// Sends this node's log to a node that is far behind. Register it with the server under catch_up_purpose.
  awaitable<void> serve(channel_type& connection);

  // --- state

  /// The last message that the program was given.
  [[nodiscard]] const position& delivered() const noexcept { return deliverer_.last(); }
  /// Log time, for submission::since_ns of a new sender.
  [[nodiscard]] std::uint64_t log_time_ns() const noexcept { return core_->log_time_ns(); }
  /// Copies the node's role, progress and trouble for monitoring, which allocates.
  [[nodiscard]] node_status status() const;
  /// How long the disk has owed this node a write without finishing one.
  [[nodiscard]] duration disk_wait() const;
  /// The log, for reading only. Up to delivered().index it holds the order.
  [[nodiscard]] log_type& log() noexcept { return *log_; }
  /// Rereads and repairs the record now. Call it when log() has returned a damaged one.
  void suspect(index_t index) { scrubber_.suspect(index); }
  /// The pure core, for inspection. The node replaces its content after a catch-up or a rollback.
  [[nodiscard]] const core_type& core() const noexcept { return *core_; }
  /// Whether the core's effects are all performed. Until then log() may differ from what core() assumes.
  [[nodiscard]] bool settled() const noexcept { return !driver_.busy(); }

  /// @cond
  // Not part of the interface: for basic_member, which admits its own messages, and minds the election.
  enum class admission : std::uint8_t { needed, granted };
  awaitable<outcome> submit_as(admission is, submission of, duration limit);
  [[nodiscard]] detail::intake<Env>& intake() noexcept { return intake_; }
  // A follower's core keeps the leader of its epoch when the election has lost it.
  [[nodiscard]] bool has_lost_leader() const {
    return core_->role() == role::follower && leaders_.elected && leaders_.elected->leader == 0;
  }
  /// The epoch in which the last append has found no space, if it has not.
  [[nodiscard]] std::optional<epoch_t> lacks_space_in() const {
    return no_space_.empty() ? std::nullopt : std::optional(no_space_in_);
  }
  void on_long_delivery(std::function<void(duration took)> call) { on_long_delivery_ = std::move(call); }
  /// @endcond

 private:
  using state_file = node_storage::basic_state_file<Env, hard_state>;
  struct files {
    typename Env::file_lock lock;
    std::unique_ptr<state_file> hard;
    std::unique_ptr<log_type> log;
    detail::kept_state<Env>* state = nullptr;
    scrub_options scrubbing;
  };
  struct leader_epoch {
    node_id leader = 0;
    epoch_t epoch = 0;
    bool operator==(const leader_epoch&) const = default;
  };
  struct known_leaders {
    std::optional<leader_epoch> elected;  // the last result of the election that a core has accepted
    std::optional<leader_epoch> pending;  // a later result that waits for the driver
    leader_epoch reported;                // to the program
  };

  // Opening, running and closing: detail/node_lifetime.hpp.
  basic_node(Env& env, node_options options, program& around, files& opened);
  static awaitable<std::exception_ptr> try_open(Env& env, const node_options& options, program& around, files& opened,
                                                std::unique_ptr<basic_node>& made);
  static awaitable<void> note_loss(const node_options& options, state_file& hard);
  awaitable<void> start_core(stored_state stored);
  awaitable<void> restore();
  awaitable<void> reload_state(stored_state& stored);
  awaitable<void> verify_old(index_t end);
  void mark_if_damaged(std::exception_ptr failure);
  awaitable<void> start();
  awaitable<void> deliver_all_old();
  awaitable<void> deliver_old(index_t end);
  [[nodiscard]] bool has_complete_log() const;
  [[nodiscard]] std::string why_not_ready() const;
  awaitable<void> write_checkpoints();
  void on_stop() override;
  awaitable<void> release() override;

  // The path of a message: detail/node_ordering.hpp.
  [[nodiscard]] instant time_of_submission();
  [[nodiscard]] bool can_submit(const submission& of) const;
  bool submit_in_turn(const submission& of);
  void dispatch(const message& of);
  awaitable<void> await_turn();
  void take_turn(const message& of, const admission_window::ticket& admitted);
  awaitable<void> resume_turns(time_point at);
  void step_message(const message& of);
  void perform(const effects& decided) override;
  void append(const effects& decided, const std::vector<record_batch>& records);
  void stage(const effects& decided, const std::vector<record_batch>& records);
  void deliver_some();
  awaitable<void> pause_delivery(time_slice<Env> after);
  void pass_answers(const effects& decided);

  // Changes of leader: detail/node_steps.hpp.
  error_code on_election(leader_epoch next);
  error_code step_leader(leader_epoch next);
  void step_pending_leader();
  void retry_submissions();
  [[nodiscard]] instant deadline() const override { return core_->deadline(); }
  const effects& tick() override;
  void tick_soon();
  detail::traffic traffic_since(time_point then);
  [[nodiscard]] bool must_persist(const effects& decided) const override;
  awaitable<void> persist(const effects& decided) override;
  awaitable<void> persist_copies(const effects& decided, std::vector<record_batch> records);
  awaitable<void> save_records_after(index_t keep);
  awaitable<void> start_over();
  awaitable<void> replace_core(const effects& last);
  void report_leader();
  void report_refill(bool lost);

  Env& env_;
  const node_options options_;
  program& program_;
  typename Env::file_lock lock_;
  std::unique_ptr<state_file> hard_;
  std::unique_ptr<log_type> log_;
  detail::kept_state<Env>* const state_;  // may be null
  log_view log_view_;
  std::optional<core_type> core_;
  bool log_lacks_records_ = false;  // the core counts records that arrived damaged, or found no space
  bool replays_ = true;             // the program lacks messages that the core counts as delivered
  std::uint64_t posted_bytes_ = 0;  // of the messages that wait for the driver
  known_leaders leaders_;
  quorums::id_set reachable_;
  std::string why_no_leader_;
  lockstep::detail::disk_watch disk_;
  std::string no_space_;  // why the last append has failed
  epoch_t no_space_in_ = 0;
  bool delivery_pauses_ = false;
  std::function<void(duration took)> on_long_delivery_;
  index_t delivered_at_last_look_ = 0;  // see traffic_since()
  lockstep::detail::lag_watch lag_;
  bool was_behind_ = false;
  std::uint64_t repairs_ = 0;  // besides the scrubber's

  basic_scrubber<Env> scrubber_;
  detail::outbox<Env> outbox_;
  detail::deliverer<Env> deliverer_;
  detail::submissions<Env> submissions_;
  detail::intake<Env> intake_{env_};  // for the messages that are submitted here
  detail::intake<Env> turns_{env_};   // for those that this node numbers
  std::optional<typename admission_queue<Env>::pause> turns_pause_;
  std::deque<detail::held_message> arriving_;  // until their await_turn() starts, which may be in any order
  detail::log_transfer<Env> transfer_;
  detail::checkpoint_file<Env> checkpoint_;
  detail::delivery_mark<Env> mark_;
  wait_list checkpoint_due_;
  lockstep::detail::driver<Env, effects> driver_;
};

using node = basic_node<real::env>;
#ifdef LOCKSTEP_SEPARATE_SEQUENCER  // see lockstep/compiled.hpp
extern template class basic_node<real::env>;
#endif

}  // namespace lockstep::sequencer

#include "lockstep/sequencer/detail/node_lifetime.hpp"
#include "lockstep/sequencer/detail/node_ordering.hpp"
#include "lockstep/sequencer/detail/node_steps.hpp"
