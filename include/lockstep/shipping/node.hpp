// A leader that ships its log, or a follower that copies it.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/async/recycled_frames.hpp"
#include "lockstep/flow/detail/leader_intake.hpp"
#include "lockstep/shipping/detail/disk_waits.hpp"
#include "lockstep/shipping/detail/followers.hpp"
#include "lockstep/shipping/detail/following.hpp"
#include "lockstep/shipping/detail/own_room.hpp"
#include "lockstep/shipping/detail/peers.hpp"
#include "lockstep/shipping/succession.hpp"
#include "lockstep/state/detail/readiness.hpp"
#include "lockstep/state/log_role.hpp"

#include <set>
#include <vector>

namespace lockstep::shipping {

/// A leader that ships its log, or a follower that copies it, each with a state that results from that log.
/// shipping::basic_member assembles one for a state machine. A program with formats or a protocol of its own implements
/// basic_program instead. docs/shipping.md has the guarantees.
///
/// Nothing is elected. promote() begins a new epoch, and a leader that hears of a later one is fenced: it refuses
/// writes and follows its successor, also after a restart. shipping/succession.hpp decides that.
///
/// Thread safety: none; use it on the environment's executor only.
template <environment Env>
class basic_node : detail::source_checks {
 public:
  /// Makes a node whose log is not open yet: call open() next.
  /// @param env, data, application  outlive the node.
  basic_node(Env& env, node_options options, state& data, basic_program<Env>& application);

  virtual ~basic_node() = default;

  /// Where it will look for its leader, by its stored role. Empty: it will lead. Call it before open().
  [[nodiscard]] std::vector<address> expected_leaders() const;
  /// Applies what the directory holds. A leader also makes its epoch durable.
  /// @param repair_options  where to find copies of damaged files.
  /// @throws system_error: corrupt, or the file system's error; error: invalid. Then close() is not needed.
  awaitable<void> open(mend_options<Env> repair_options);
  /// Runs until close(). @throws the error of the disk, the state or the program that has stopped the node.
  awaitable<void> run();
  /// Stops the node and closes its log. A leader first lets its connected followers finish, for as long as they make
  /// progress.
  awaitable<void> close() { return closing_.run(close_parts()); }
  /// The options as given. min_followers() may be higher than the number in them.
  [[nodiscard]] const node_options& options() const noexcept { return options_; }

  // --- the leader

  /// A write's pass (flow/admission_queue.hpp). Take one before commit(), so that overload is refused before it enters
  /// the log. A node that takes no writes admits all, and commit() gives the reason.
  class pass : public lockstep::detail::leader_intake<Env>::pass {
   public:
    /// Prepares the admission of a write of this size, which must finish by `deadline`.
    pass(basic_node& owner, work_load load, time_point deadline)
        : lockstep::detail::leader_intake<Env>::pass(owner.intake_, load, deadline) {
      owner.update_intake();
    }
  };

  /// Completes when the record is acknowledged, and applied here. @param payload  is copied.
  /// @throws error: not_leader, unavailable, outcome_unknown. Cancellation: the outcome is unknown.
  awaitable<position> commit(std::span<const bytes_view> payload) {
    return commit_until(time_point::max(), payload, data_record);
  }
  /// The same, but it ends at `deadline` even if the disk stalls.
  awaitable<position> commit_until(time_point deadline, std::span<const bytes_view> payload, record_kind kind);
  /// Commits a record for each payload with one wait, up to the first that commit() would refuse or wait for.
  /// @param appended  gets their positions, also if this throws. @throws error: outcome_unknown, for all of them.
  awaitable<void> commit_many(std::span<const bytes_view> payloads, std::vector<position>& appended);
  /// Whether this node may append(), and in which epoch.
  [[nodiscard]] log_role role();
  /// Appends a record for each payload now, up to the first that commit() would refuse or wait for.
  /// @param appended  gets their positions. @return how many it has taken.
  std::size_t append(std::span<const bytes_view> payloads, std::vector<position>& appended);
  /// The same for one record, whose payload is in pieces. @return false: it was not taken.
  bool append(std::span<const bytes_view> pieces, record_kind kind);
  /// Waits until the records up to `last` are acknowledged, and applied here. @return false: their outcome is unknown.
  awaitable<bool> confirm(position last, time_point deadline);
  /// Waits while a leader asks the other members whether it still leads, as after its start.
  awaitable<void> comparison() { return comparison_within(duration::max()); }
  /// Decides whether a follower that has connected may get the log.
  /// @param follower_claim  its latest claim, if it tells that.
  /// @throws error if it is refused.
  awaitable<void> admit(std::string name, claim follower_claim);
  /// Ships the log to an admitted follower until its connection ends.
  awaitable<void> serve(std::string name, basic_channel<Env>& connection);

  // --- changing the leader

  /// Makes this node the leader, with the best log of the members that it reaches.
  /// @param forces  goes on if too few answer, or if their writes cannot be fetched. A leader too begins a new epoch.
  /// @return why writes may be missing; empty: none is. @throws error, which nests its cause. It may be repeated:
  /// a leader gives the answer of its last promotion, if this process has made that.
  /// Cancellation: ends the wait only; a promotion that has begun goes on.
  awaitable<std::string> promote(bool forces) { return promote_until(time_point::max(), forces); }
  /// The same, but the wait ends at `deadline` with error: outcome_unknown.
  awaitable<std::string> promote_until(time_point deadline, bool forces);
  /// Whether this process has begun its latest epoch by a promotion that found all acknowledged writes.
  [[nodiscard]] bool has_lost_nothing() const { return lossless_epoch_ == latest().epoch; }
  /// For start_as::member: begins a history, with this node as its leader.
  void found() {
    must_found_ = true;
    role_changed_.notify_all();
  }
  /// Answers the calls of basic_program. Serve it under peers_purpose, or call answer(), meet() and yield_to() from a
  /// protocol of your own.
  [[nodiscard]] rpc_service& service() noexcept { return service_; }
  /// Answers another node's basic_program::consult() with this node's summary, after it has decided on a promise that
  /// the request asks for.
  /// @param seen_at  the address of the caller's connection.
  awaitable<summary> answer(question request, std::string seen_at);
  /// Answers basic_program::meet(), which nodes of earlier releases call. A later claim of the caller deposes this
  /// node.
  awaitable<standing> meet(standing other);
  /// Answers basic_program::hand_over(): promises the successor a new epoch, and lets it fetch the log.
  /// @throws error if this node has not led, the successor is no follower of it, or another promotion is under way.
  awaitable<handed_over> yield_to(claim successor);

  // --- for basic_program::greet()

  /// What the greeted node has just answered to basic_program::consult().
  [[nodiscard]] const std::optional<summary>& source() const noexcept { return source_; }
  /// Drops all records and promises, so that it can follow any leader.
  awaitable<void> start_over();

  // --- state

  /// Whether the node is in that phase of shipping::succession.
  [[nodiscard]] bool is(phase expected) const noexcept { return core_.is() == expected; }
  /// Whether this node believes that it leads. That includes the comparison() before it takes writes.
  [[nodiscard]] bool leads() const { return is(phase::leading) || is(phase::comparing); }
  /// It has led, and does not follow yet.
  [[nodiscard]] bool is_fenced() const { return was_leader_ && !leads(); }
  /// Whether followers may connect: it leads, or a successor may fetch its log.
  [[nodiscard]] bool ships() const { return !is_closed_ && (leads() || supplies_); }
  /// The last claim that the state has applied, which names the leader of its newest epoch.
  [[nodiscard]] const claim& latest() const { return state_.leaders().latest; }
  /// The last claim of another node that this one has heard of.
  [[nodiscard]] const claim& successor() const noexcept { return role_->successor; }
  /// The number that holds for the group, as far as this node knows.
  [[nodiscard]] std::size_t min_followers() const noexcept { return static_cast<std::size_t>(role_->min_followers); }
  /// Where clients should send writes: this node's address if it leads, otherwise its leader's. It may be empty.
  [[nodiscard]] std::string leader_address() const;
  /// Explains to an operator why this former leader refuses writes.
  [[nodiscard]] std::string why_fenced() const;
  /// Why the last write failed, for as long as the next one would fail too.
  [[nodiscard]] std::optional<system_error> write_failure();
  /// Why clients should use another node. Empty: this one is ready.
  [[nodiscard]] std::string not_ready() {
    return lockstep::detail::why_not_ready(env_, is_stalled(), why_not_in_role());
  }
  /// The part of not_ready() that no role explains: a stalled disk, or an expired certificate.
  [[nodiscard]] std::string own_trouble() { return lockstep::detail::why_not_ready(env_, is_stalled(), {}); }
  /// When records were last applied, or have moved towards this node or towards the followers that writes wait for.
  /// A program with its own service gives it to rpc_service::progressed_at, so that a successor waits for answer().
  [[nodiscard]] time_point progressed_at() const {
    return std::max(
        {store_.progressed_at(), followers_.progressed_at(), following_ ? following_->flowed_at() : time_point()});
  }
  /// Whether this node leads, and has the followers that acknowledge and the state that applies its records.
  [[nodiscard]] bool moves_records() const;
  /// Whether the disk is down to its reserve. Records of up to 1 KiB may still pass, so do not merge them then.
  [[nodiscard]] bool is_full() const { return room_.is_full(); }
  /// False until a node that began empty has what its leader had then.
  [[nodiscard]] bool has_copy() const;
  /// How often the log or the snapshot was repaired, in open() and since.
  [[nodiscard]] std::uint64_t repairs() {
    return repairs_ + store_.scrubber().repairs() + store_.snapshots().repairs();
  }

  /// The files and the applying of records, for example to wait until a record is applied.
  [[nodiscard]] basic_store<Env>& store() noexcept { return store_; }
  /// The log, once open() has completed. Write to it only through commit().
  [[nodiscard]] basic_append_log<Env>& log() noexcept { return store_.log(); }
  /// A leader's view of its followers, for monitoring.
  [[nodiscard]] const detail::followers<Env>& followers() const noexcept { return followers_; }
  /// A follower's view of its leader, for monitoring. It exists once open() has completed.
  [[nodiscard]] const detail::following<Env>& following() const noexcept { return *following_; }

 private:
  using about = replicated::member_event::about;
  using last_role = detail::last_role;
  using room_claim = typename detail::own_room<Env>::claim;
  static constexpr duration patrol_interval = std::chrono::seconds(1);
  static constexpr duration last_words = std::chrono::milliseconds(400);  // of a leader that has just failed
  struct promotion {
    bool forces = false;
    std::exception_ptr refusal;
    std::string loss;
  };

  // detail/node_roles.hpp
  [[nodiscard]] succession::options rules() const {
    return {options_.promotion_step, options_.start == start_as::member, options_.leaders.size()};
  }
  [[nodiscard]] bool wants_to_lead() const;
  [[nodiscard]] std::size_t own_min_followers() const;
  void require_followers(std::uint64_t count);
  void check_stored_role();
  awaitable<void> look_for_successor();
  awaitable<void> take_role();
  awaitable<void> begin_epoch(epoch_t epoch);
  void take(const step& next);
  void note_leading();
  void note_deposed();
  void start_writing();
  void stop_writing();
  void note_obstacle(const std::string& text);
  void note_change();
  awaitable<void> store_role();
  awaitable<void> comparison_within(duration limit);
  [[nodiscard]] error not_leader() const;
  [[nodiscard]] bool is_stalled() const { return disk_.is_stalled(/*log_waits=*/false, env_.now()); }
  [[nodiscard]] std::string why_not_in_role();
  awaitable<void> close_parts();

  // detail/node_writes.hpp
  void require_writable() const;
  void update_intake();
  [[nodiscard]] bool claim_room_now(std::size_t bytes);
  [[nodiscard]] bool stage(std::span<const bytes_view> pieces, record_kind kind, std::size_t bytes);
  awaitable<void> acknowledged(position at, std::size_t bytes, time_point deadline);
  std::string note_write_failure(const system_error& why, std::size_t bytes);

  // detail/node_succession.hpp
  awaitable<void> govern();
  awaitable<void> found_history();
  awaitable<detail::replies> survey(bool doubts_own_log);
  awaitable<void> compare();
  awaitable<void> carry_out(promotion& order);
  void overrule(promotion& order, const std::runtime_error& why);
  [[nodiscard]] duration time_for_announcements() const;
  awaitable<void> require_silence(time_point asked_at);
  awaitable<detail::replies> prepare(promotion& order);
  awaitable<detail::replies> collect_promises(const std::vector<summary>& members);
  awaitable<void> succeed(const std::vector<summary>& members, promotion& order);
  awaitable<void> fetch_up_to(position last);
  [[nodiscard]] std::string explain(const step& refused) const;
  void require(const step& next) const;

  // detail/node_meetings.hpp
  [[nodiscard]] bool owns_latest() const;
  [[nodiscard]] summary own_summary();
  [[nodiscard]] bool has_forked_from(const summary& other);
  [[nodiscard]] std::string other_guarantee(const summary& other) const;
  awaitable<void> promise(claim wanted);
  [[nodiscard]] bool has_founded_beside(const summary& stranger) const;
  void note_stranger(const summary& other);
  bool note_meeting(summary& other);
  void hear_of_leader(const summary& leader);
  void note_successor(const claim& next);
  awaitable<void> patrol();
  awaitable<void> visit(std::string where);
  awaitable<void> announce(std::string where);
  void note_news_for_all_but(const std::string& newcomer);
  void ask_all_again();
  awaitable<void> introduce(std::string where) override;
  awaitable<void> accept(const lineage& theirs, const address& where) override;
  void require_later(const claim& source, index_t shared) override;
  void on_received(std::size_t bytes) override { room_.on_received(bytes); }
  awaitable<position> tell_last();
  template <class Result>
  static awaitable<Result> for_rpc(awaitable<Result> call);
  awaitable<void> answer_call(const rpc_request& in, rpc_reply& out);

  Env& env_;
  const node_options options_;
  state& state_;
  basic_program<Env>& program_;
  basic_store<Env> store_;
  detail::own_room<Env> room_{env_, store_.snapshots()};
  detail::role_file<Env> role_;
  detail::peers<Env> peers_;
  detail::followers<Env> followers_;
  std::optional<detail::following<Env>> following_;  // once the store is open
  rpc_service service_;
  const std::uint64_t instance_ = env_.random() | 1;
  std::uint64_t repairs_ = 0;  // in open()
  time_point started_at_{};
  bool is_closed_ = false;

  succession core_{rules(), {}, false};
  phase taken_ = phase::following;  // the last that take() has acted on
  std::string obstacle_;            // while it waits
  bool must_found_ = false;
  std::shared_ptr<promotion> promotion_;  // until it has ended
  gate promising_{env_.get_executor()};
  bool role_is_unstored_ = false;
  bool knows_min_followers_ = role_.existed();  // 0.3.0 did not store it

  // As a leader:
  bool was_leader_ = false;     // until it follows another
  bool is_writer_ = false;      // its followers' acknowledgements count
  std::uint64_t tenures_ = 0;   // how often that has become true
  epoch_t lossless_epoch_ = 0;  // the last that it has begun with all acknowledged writes
  std::string loss_;            // the answer of its last promotion
  bool has_acknowledged_ = false;
  bool is_challenged_ = false;  // a member has accepted another node for this epoch or a later one
  index_t inherited_ = 0;       // the last record when it began to lead
  gate draining_{env_.get_executor()};
  std::set<std::string> loyal_, visited_;             // addresses: of those known to follow, and of those being asked
  std::set<std::string> uninformed_;                  // addresses: of those that would count too few promises
  std::uint64_t rounds_ = 1;                          // rises when loyal_ is emptied
  std::set<std::pair<epoch_t, std::string>> rivals_;  // that it has reported

  // As a follower:
  bool supplies_ = false;  // from a promise until it follows
  std::optional<summary> source_;
  std::set<std::string> announced_to_;       // addresses: of the members that have answered, or are being called
  std::pair<std::uint64_t, epoch_t> tried_;  // the instance and the epoch of the last leader that it has turned to

  lockstep::detail::leader_intake<Env> intake_{env_};
  lockstep::detail::disk_watch disk_;
  detail::disk_waits<Env> disk_waits_{env_};
  std::optional<system_error> write_failure_;
  time_point write_failed_at_{};
  std::size_t refused_bytes_ = 0;
  timed_waits<Env> role_changed_;
  task_group tasks_;
  close_once closing_{env_.get_executor()};
};

}  // namespace lockstep::shipping

template <lockstep::environment Env>
inline constexpr bool lockstep::recycles_frames<lockstep::shipping::basic_node<Env>> = true;

#include "lockstep/shipping/detail/node_meetings.hpp"
#include "lockstep/shipping/detail/node_roles.hpp"
#include "lockstep/shipping/detail/node_succession.hpp"
#include "lockstep/shipping/detail/node_writes.hpp"

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::shipping::basic_node<lockstep::real::env>;
#endif
