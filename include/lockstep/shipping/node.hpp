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
/// writes and follows its successor, also after a restart. shipping/succession.hpp decides that. With min_followers
/// above 0, the log records which members count (shipping/rule.hpp), and a node applies only acknowledged records.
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
  /// Whether the state of a leader has all writes that it or its predecessors may have acknowledged.
  [[nodiscard]] bool is_current() { return !is_changing() || state_.at().index >= store_.summarize().last_write.index; }
  /// Waits for comparison(), and for the followers that is_current() needs. @throws error: not_leader, unavailable.
  awaitable<void> become_current();
  /// Decides whether a follower that has connected may get the log.
  /// @param follower_claim  its latest claim, if it tells that.
  /// @throws error if it is refused.
  awaitable<void> admit(std::string name, claim follower_claim);
  /// Ships the log to an admitted follower until its connection ends.
  awaitable<void> serve(std::string name, basic_channel<Env>& connection);

  /// Ends the membership of a follower that is not connected, so that no promotion needs it. If the change cannot be
  /// stored without that follower, it is forced. A follower that connects again becomes a member again.
  /// @return a warning if it was forced. @throws error: not_leader, refused, invalid, unavailable, outcome_unknown.
  awaitable<std::string> retire(std::string name);

  // --- changing the leader

  /// Makes this node the leader, with the best log of the members that it reaches.
  /// @param forces  goes on if too few answer, or if their writes cannot be fetched. A leader too begins a new epoch.
  /// @return why writes may be missing; empty: none is. @throws error, which nests its cause. It may be repeated:
  /// a leader gives the answer of its last promotion.
  /// Cancellation: ends the wait only; a promotion that has begun goes on.
  awaitable<std::string> promote(bool forces) { return promote_until(time_point::max(), forces); }
  /// The same, but the wait ends at `deadline` with error: outcome_unknown.
  awaitable<std::string> promote_until(time_point deadline, bool forces);
  /// Whether this node has begun to lead by a promotion that found all acknowledged writes.
  [[nodiscard]] bool has_lost_nothing() const {
    return owns_latest() && own_origin().lossy_epoch < own_origin().promoted_in;
  }
  /// Whether a promotion may have lost acknowledged writes since the last write in this log.
  [[nodiscard]] bool may_lack_writes() { return own_origin().lossy_epoch > store_.summarize().last_write.epoch; }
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
  /// The last claim in the log, which names the leader of its newest epoch.
  [[nodiscard]] const claim& latest() const { return leaders().latest; }
  /// The claims in the log, for a greeting. With min_followers above 0, the state may not have the last ones yet.
  [[nodiscard]] const lineage& leaders() const;
  /// The members that count for a write and for a promotion. Empty without min_followers, and in a group that still
  /// has members of an earlier release.
  [[nodiscard]] std::vector<seat> members() const;
  /// The names and addresses of the other nodes that this one knows, whether they count or not.
  [[nodiscard]] std::map<std::string, std::string> known_nodes() const { return peers_.by_name(); }
  /// False while the group needs followers, and has not confirmed a rule with this node's directory.
  [[nodiscard]] bool counts() const;
  /// Whether one of members() does: its seat is confirmed, and this node knows of no later directory of it.
  [[nodiscard]] bool counts(const seat& member) const;
  /// The last claim of another node that this one has heard of.
  [[nodiscard]] const claim& successor() const noexcept { return role_->successor; }
  /// The number that holds for the group, as far as this node knows.
  [[nodiscard]] std::size_t min_followers() const {
    return std::max(followers_in_force(), leads() ? wanted_followers() : 0);
  }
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
    std::size_t answers = 0;
  };

  // detail/node_roles.hpp
  [[nodiscard]] succession::options rules() const {
    return {options_.promotion_step, options_.start == start_as::member};
  }
  [[nodiscard]] bool wants_to_lead() const;
  void check_stored_role();
  awaitable<void> look_for_successor();
  awaitable<void> take_role();
  void draw_directory() { role_->directory = env_.random() | 1; }
  void forget_directory();
  void append_claim(epoch_t epoch, std::optional<group_rule> rule);
  awaitable<void> begin_epoch(epoch_t epoch, std::optional<group_rule> rule);
  [[nodiscard]] std::optional<group_rule> first_rule() const;
  void note_applied(index_t last);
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

  // detail/node_rules.hpp
  [[nodiscard]] std::size_t followers_in_force() const;
  [[nodiscard]] std::size_t wanted_followers() const;
  [[nodiscard]] bool is_changing() const { return is_writer_ && (must_change_ || state_.at().index < inherited_); }
  void report_lowering(std::uint64_t from, std::uint64_t to);
  [[nodiscard]] origin own_origin() const;
  [[nodiscard]] seat own_seat() const;
  [[nodiscard]] bool is_detached() const;
  [[nodiscard]] roster wanted_roster() const;
  [[nodiscard]] std::vector<seat> present_members() const;
  void expect_members(const std::vector<summary>& answers);
  [[nodiscard]] std::optional<group_rule> plan_change();
  void review_rule();
  awaitable<void> change_rule();
  [[nodiscard]] std::string name_of_absent(const std::string& name) const;
  [[nodiscard]] std::string warning_of(const group_rule& made) const;
  void report_change(std::uint64_t followers_before, const group_rule& made);

  // detail/node_writes.hpp
  [[nodiscard]] bool awaits_change() const;
  awaitable<void> change_within(time_point deadline);
  [[nodiscard]] std::string missing_followers() const;
  void require_writable() const;
  void update_intake();
  [[nodiscard]] bool claim_room_now(std::size_t bytes);
  [[nodiscard]] bool stage(std::span<const bytes_view> pieces, record_kind kind, std::size_t bytes);
  awaitable<void> acknowledged(position at, std::size_t bytes, time_point deadline);
  std::string note_write_failure(const system_error& why, std::size_t bytes);

  // detail/node_succession.hpp
  awaitable<void> govern();
  awaitable<void> found_history();
  void add_seats_of(const claim& found, std::set<std::string>& addresses) const;
  awaitable<detail::replies> survey(bool doubts_own_log);
  awaitable<void> note_own_loss(succession::answers members);
  [[nodiscard]] bool ends_node(const std::runtime_error& why) const;
  awaitable<void> compare();
  awaitable<void> carry_out(promotion& order);
  [[nodiscard]] std::string with_last_write(const std::string& loss) const;
  void report_loss(const std::string& loss);
  void overrule(promotion& order, const std::runtime_error& why);
  awaitable<bool> hears_leader(time_point asked_at);
  awaitable<detail::replies> prepare(promotion& order);
  awaitable<detail::replies> collect_promises(const std::vector<summary>& members);
  [[nodiscard]] std::string writes_left_with(succession::answers members, bool has_warned);
  awaitable<void> succeed(const std::vector<summary>& members, promotion& order);
  awaitable<void> fetch_up_to(position last);
  [[nodiscard]] std::string explain(const step& refused) const;
  void require(const step& next) const;

  // detail/node_meetings.hpp
  [[nodiscard]] bool owns_latest() const;
  [[nodiscard]] summary own_summary();
  [[nodiscard]] bool has_forked_from(const summary& other);
  awaitable<void> promise(claim wanted);
  [[nodiscard]] bool was_promoted(const claim& leader) const;
  [[nodiscard]] bool has_founded_beside(const summary& stranger) const;
  void complete(summary& other);
  void note_stranger(const summary& other);
  bool learn_address(const seat& of);
  bool note_meeting(summary& other);
  void hear_of_leader(const summary& leader);
  void note_successor(const claim& next);
  awaitable<void> patrol();
  awaitable<void> visit(std::string where);
  void ask_all_again();
  awaitable<void> introduce(std::string where) override;
  awaitable<std::optional<detail::identity>> accept(const lineage& theirs, const address& where) override;
  void check_own_entry(const summary_details& of_leader, const claim& its_claim);
  awaitable<void> truncate(const claim& source, index_t shared) override;
  void on_received(std::size_t bytes) override { room_.on_received(bytes); }
  template <class Result>
  static awaitable<Result> for_rpc(awaitable<Result> call);
  awaitable<void> answer_call(const rpc_request& in, rpc_reply& out);

  // detail/node_rivals.hpp
  void note_rival(const summary& holder);
  [[nodiscard]] bool knows_rivals() const { return !role_->rivals.empty(); }
  [[nodiscard]] std::string other_writes(succession::answers except = {}) const;
  [[nodiscard]] summary summary_for(const summary& other);
  void add_rivals(summary& own) const;
  void adopt(const summary& leader);
  void learn_rivals(succession::answers members);

  // detail/node_older_peers.hpp
  [[nodiscard]] bool goes_by_options() const;
  void require_followers(std::uint64_t count);
  [[nodiscard]] std::string other_guarantee(const summary& other) const;
  void complete_older_role();
  void note_older_member();
  [[nodiscard]] bool knows_source() const { return source_ && !source_->is_legacy(); }
  void check_options_of_source() const;
  void adopt_options_of_source();
  [[nodiscard]] std::string older_members() const;
  [[nodiscard]] bool has_only_new_members() const;
  void report_older_members();
  void review_options();
  awaitable<position> tell_last();

  Env& env_;
  const node_options options_;
  state& state_;
  basic_program<Env>& program_;
  mutable basic_store<Env> store_;  // it caches what it reads
  detail::own_room<Env> room_{env_, store_.snapshots()};
  detail::role_file<Env> role_;
  detail::peers<Env> peers_;
  detail::followers<Env> followers_;
  std::optional<detail::following<Env>> following_;  // once the store is open
  rpc_service service_;
  const std::uint64_t instance_ = detail::instance_from(env_.random(), state_.claim_kind().has_value());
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
  bool lowers_ = false;                         // the options propose a lower number than the group's
  bool may_force_ = false;                      // that change, until it has been tried

  // As a leader:
  bool was_leader_ = false;    // until it follows another
  bool is_writer_ = false;     // its followers' acknowledgements count
  std::uint64_t tenures_ = 0;  // how often that has become true
  bool has_acknowledged_ = false;
  bool is_challenged_ = false;  // a member has other writes, or has accepted another node for this epoch or a later one
  bool is_unreachable_ = false;  // its certificate has expired
  index_t inherited_ = 0;        // the record that it must apply before it writes
  bool needs_epoch_ = false;     // a follower may have records of the present one that this log has lost
  bool must_change_ = false;     // plan_change() has a rule
  bool was_changing_ = false;    // when records were last applied
  std::uint64_t retiring_ = 0;   // the directory of that member
  bool has_reported_older_ = false;
  std::vector<seat> expected_;  // the members that have answered its last survey
  time_point expected_until_{};
  gate draining_{env_.get_executor()};
  std::uint64_t rounds_ = 1;                            // rises when all peers must be asked again
  std::set<std::pair<epoch_t, std::string>> reported_;  // the other leaders that it has logged

  // As a follower:
  bool supplies_ = false;  // from a promise until it follows
  std::optional<summary> source_;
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
#include "lockstep/shipping/detail/node_older_peers.hpp"
#include "lockstep/shipping/detail/node_rivals.hpp"
#include "lockstep/shipping/detail/node_roles.hpp"
#include "lockstep/shipping/detail/node_rules.hpp"
#include "lockstep/shipping/detail/node_succession.hpp"
#include "lockstep/shipping/detail/node_writes.hpp"

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::shipping::basic_node<lockstep::real::env>;
#endif
