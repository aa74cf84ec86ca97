// member_parts: all of a member except the ordering of its records, assembled for a leader with followers and for the
// sequencer. A Raft node has the same applied_state, peer_facts, log_clock and rule for room.
#pragma once

#include "lockstep/env/detail/member_metrics.hpp"
#include "lockstep/state/detail/applied_state.hpp"
#include "lockstep/state/detail/fact_exchange.hpp"
#include "lockstep/state/detail/kept_results.hpp"
#include "lockstep/state/detail/room_keeper.hpp"
#include "lockstep/storage/commit_file.hpp"

namespace lockstep::detail {

template <environment Env>
class member_parts final : replicated::detail::state_owner, fact_exchange<Env>::listener {
 public:
  /// @param options  has `cluster`, `id`, `members`, `directory`, `checks`, `log_time_follows_calendar` and `on_event`.
  template <class Options>
  member_parts(Env& env, const Options& options, std::unique_ptr<replicated::detail::any_machine> machine,
               basic_snapshots<Env>& snapshots, room_rules rules)
      : env_(env),
        id_(options.id),
        directory_(options.directory),
        on_event_(options.on_event),
        snapshots_(snapshots),
        clock_(env, options.log_time_follows_calendar),
        state_(env, id_, options.checks, std::move(machine),
               {*this, facts_, clock_, markers_, snapshots.lock(), snapshots.holds()}),
        room_(
            env, id_, rules, snapshots, facts_, [this] { exchange_.send_changes(); },
            [this] { warn(about::own_trouble, no_room_text); }),
        exchange_(env, options.cluster, id_, options.members, facts_, *this) {
    for (const auto& each : options.members) members_.voters.incoming.insert(each.first);
    announce("\n");
  }

  /// Call it once the directory is locked, and before the first record. @throws state_diverged.
  awaitable<void> open();
  void serve_on(basic_server<Env>& server) { exchange_.serve_on(server); }
  /// Runs until it is cancelled. @throws state_diverged.
  awaitable<void> run();
  /// Call it before the log is closed, unless run() has ended.
  void stop();
  /// Call it after run() has ended.
  awaitable<void> close() { return markers_.keep_verdict(); }

  [[nodiscard]] replicated::detail::applied_state<Env>& state() noexcept { return state_; }
  [[nodiscard]] const position& at() const noexcept { return state_.at(); }
  [[nodiscard]] basic_snapshots<Env>& snapshots() noexcept { return snapshots_; }
  [[nodiscard]] log_clock<Env>& clock() noexcept { return clock_; }
  [[nodiscard]] room_keeper<Env>& room() noexcept { return room_; }
  [[nodiscard]] kept_results& results() noexcept { return results_; }
  /// Tells a follower to let its leader hash first. Null: no member does.
  std::function<bool()> leads;
  /// For a log that may end with other records than commands.
  std::function<position()> last_command;
  /// Called when another member's facts have changed.
  std::function<void()> on_facts;

  // --- the other members

  [[nodiscard]] const replicated::detail::peer_facts& facts() const noexcept { return facts_; }
  [[nodiscard]] older_members<Env>& older() noexcept { return exchange_.older(); }
  /// @param text  as member_facts::announcement, without the features of this layer.
  void announce(const std::string& text) {
    facts_.change_own().announcement = std::string(senders_feature) + " " + text;
    exchange_.send_changes();
  }
  void set(replicated::detail::trait own, bool has_it) {
    if (facts_.set(own, has_it)) exchange_.send_changes();
  }
  [[nodiscard]] std::vector<replicated::detail::announcement> announcements() const;

  /// Whether a leader must ask_others() before it appends a command.
  [[nodiscard]] bool must_ask_others() const noexcept { return is_new() || !(has_asked_ || exchange_.has_heard()); }
  /// The first command of a history needs to know the founders' features, and the first of a process their log time.
  /// Silent members delay that briefly, and by half of the time until `deadline` at most.
  /// Cancellation: throws operation_aborted.
  awaitable<void> ask_others(time_point deadline);
  /// Waits until each member has sent its facts, or has failed to.
  awaitable<void> ask_all(time_point until = time_point::max());

  // --- records

  /// Version 0.3.0 refuses a session_record, whose sender becomes entry::session. A data_record keeps session 0, so
  /// older logs replay as before. A history that has a session_record never goes back.
  /// @param last  the kind of the log's last command, if that may not be applied yet.
  [[nodiscard]] record_kind kind_of_next(std::optional<record_kind> last = std::nullopt) const;
  /// The log is open, and ends at `last`.
  void replays(index_t last) noexcept { last_old_ = last; }
  /// See applied_state::may_apply(). @throws the failure of an earlier apply().
  [[nodiscard]] bool may_apply(std::uint64_t time_ns) {
    if (failure_) throw replicated::apply_failed(*failure_);
    return state_.may_apply(time_ns);
  }
  /// @param next  its session is the sender. @throws apply_failed.
  void apply(replicated::entry next, record_kind kind);
  /// Call it after each batch of records, and after the state was replaced.
  void end_batch();

  // --- snapshots

  /// | an empty text, if the history has sessions | the engine's head (text) | the machine's bytes |
  struct snapshot_parts {
    bool has_sessions = false;
    bytes_view head;
    bytes_view machine;
  };
  /// @param head  is copied before this returns.
  awaitable<void> snapshot(snapshot_writer& to, bytes_view head);
  static snapshot_parts split(bytes_view snapshot);
  /// @param time_ns  of the snapshot's last command; 0: it has none.
  awaitable<void> restore(snapshot_parts parts, position upto, std::uint64_t time_ns);
  awaitable<void> clear() { return restore({false, {}, initial_.view()}, position(), 0); }

  // --- for operators

  /// @param of_node  the engine's own reason, or empty.
  [[nodiscard]] std::string not_ready(const std::string& of_node) const {
    return state_.is_disputed() ? state_.difference() : of_node;
  }
  /// Completes the member's metrics.
  [[nodiscard]] std::string metrics_text(member_metrics all) const {
    all.add_state(snapshots_.at().index, state_.equal_at(), !state_.difference().empty());
    return all.text_with(vitals_of(env_, snapshots_.log().directory()));
  }

 private:
  using about = replicated::member_event::about;
  using configuration = replicated::configuration;
  /// The commands of a history.
  enum class history : std::uint8_t { empty, without_sessions, with_sessions };

  static history history_of(record_kind command) noexcept {
    return command == session_record ? history::with_sessions : history::without_sessions;
  }
  [[nodiscard]] bool is_new() const noexcept { return history_ == history::empty; }
  void warn(about is, const std::string& text) const {
    if (on_event_) on_event_({is, true, text});
  }

  void notify_changed() override {
    exchange_.send_changes();
    changed_.notify_all();
  }
  awaitable<error_code> wait_for_change(time_point until) override { return changed_.wait(until); }
  [[nodiscard]] bool has_stopped() const override { return has_stopped_; }
  void spawn(awaitable<void> task) override {
    if (!tasks_.idle()) tasks_.spawn(std::move(task));
  }
  [[nodiscard]] const configuration& current_members() const override { return members_; }
  [[nodiscard]] index_t last_index() const override { return snapshots_.log().last().index; }
  [[nodiscard]] bool is_awaited() const override { return !leads || leads(); }
  [[nodiscard]] replicated::detail::clock_reading own_clock() const override {
    return {followed(), state_.is_torn() ? 0 : clock_.read(env_.now())};
  }
  void on_facts_of(node_id id) override;

  awaitable<void> write_state(snapshot_writer& to);
  awaitable<void> keep_comparing();
  /// The last record that the clock has accounted for.
  [[nodiscard]] position followed() const {
    const position end = snapshots_.log().last();
    return clock_.covers(last_command && at() != end ? last_command() : end) ? end : at();
  }
  void take_clock_offers();
  void open_clock_file();
  awaitable<void> keep_clock_file();

  Env& env_;
  const node_id id_;
  const std::string directory_;
  const std::function<void(const replicated::member_event&)> on_event_;
  basic_snapshots<Env>& snapshots_;
  configuration members_;
  replicated::detail::peer_facts facts_;
  log_clock<Env> clock_;
  std::optional<replicated::basic_commit_file<Env>> clock_file_;
  replicated::detail::node_markers<Env> markers_{env_, directory_};
  replicated::detail::applied_state<Env> state_;
  room_keeper<Env> room_;
  fact_exchange<Env> exchange_;

  byte_buffer initial_;  // the state before the first record
  index_t last_old_ = 0;
  history history_ = history::empty;
  std::optional<replicated::apply_failed> failure_;  // that record may be half applied, so it is not tried again
  byte_buffer result_;
  kept_results results_;
  bool is_open_ = false;
  bool has_asked_ = false;
  bool has_stopped_ = false;
  timed_waits<Env> changed_{env_};
  task_group tasks_{env_.get_executor()};
};

}  // namespace lockstep::detail

#include "lockstep/state/detail/member_parts_impl.hpp"

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::detail::member_parts<lockstep::real::env>;
#endif
