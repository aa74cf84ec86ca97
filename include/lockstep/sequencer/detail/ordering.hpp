// ordering: a sequencer member with the snapshots and the other parts of a replicated state. sequencer::state_member
// and sequencer::service stand on it.
#pragma once

#include "lockstep/async/close_once.hpp"
#include "lockstep/sequencer/state_options.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/state/detail/fixed_ordering.hpp"
#include "lockstep/storage/detail/directory_owner.hpp"

namespace lockstep::sequencer::detail {

template <environment Env>
class ordering final : public lockstep::detail::fixed_ordering<Env>, receiver, snapshotted_state, kept_state<Env> {
 public:
  using options_type = state_options;

  /// See basic_state_member::open().
  static awaitable<std::unique_ptr<ordering>> open(Env& env, state_options options,
                                                   std::unique_ptr<replicated::detail::any_machine> machine) {
    return open_as(env, std::move(options), std::move(machine), false);
  }
  /// For a service, whose leaders each begin with a record: see core::await_first_records().
  static awaitable<std::unique_ptr<ordering>> open_for_service(
      Env& env, state_options options, std::unique_ptr<replicated::detail::any_machine> machine) {
    return open_as(env, std::move(options), std::move(machine), true);
  }

  [[nodiscard]] channel_options hello() const override { return member_->hello(); }
  void serve_on(basic_server<Env>& port) override {
    member_->serve_on(port);
    parts_.serve_on(port);
  }
  awaitable<void> run() override {
    report_guarantee();
    tasks_.spawn(snapshots_.run([] { return ~index_t{0}; }, [this] { return snapshot_failed(); }));
    tasks_.spawn(parts_.run());
    tasks_.spawn(member_->run());
    first_failure failure;
    co_await failure.of(tasks_.join_passing_cancellation());
    stop();
    failure.rethrow();
  }
  awaitable<void> close() override { return closing_.run(close_parts()); }
  [[nodiscard]] lockstep::detail::member_parts<Env>& parts() noexcept override { return parts_; }
  [[nodiscard]] std::string not_ready() override {
    if (!snapshots_.is_in_step()) return "this node restores its state";
    return parts_.not_ready(member_->not_ready());
  }
  [[nodiscard]] std::string metrics_text() override {
    return parts_.metrics_text(member_->metrics(not_ready(), parts_.room().is_full()));
  }

  [[nodiscard]] log_role role() override {
    const epoch_t epoch = node().core().epoch();
    return {epoch, epoch, member_->leads() ? epoch : 0, member_->leads() && node().core().numbers_messages(),
            snapshots_.is_in_step()};
  }
  [[nodiscard]] node_id leader() override {
    const node_id known = node().core().leader();
    return known != options_.id || role().appends ? known : 0;
  }
  [[nodiscard]] std::size_t max_command_bytes() const override {
    return options_.ordering.log.max_payload_bytes - entry_head_bytes;
  }
  // Not say(), which would take the command to the next leader.
  bool append(bytes_view command) override {
    basic_node<Env>& own = node();
    if (next_.n == 0 ||
        own.core().senders().check(next_.sender, next_.n, next_.since_ns).is != sender_table::what::next) {
      next_ = {env_.random() | 1, 1, own.log_time_ns(), {}};
    }
    next_.payload = command;
    const index_t before = own.log().last().index;
    if (!own.try_submit(next_) || own.log().last().index == before) return false;
    ++next_.n;
    return true;
  }
  awaitable<bool> confirm(position last, time_point deadline) override {
    const auto still_appends = [this, &last] { return !has_stopped_ && role().appends && role().tenure == last.epoch; };
    while (still_appends() && at().index < last.index && env_.now() < deadline) {
      // No event says that the followers have fallen silent.
      (void)co_await wait_until_applied(last.index, std::min(deadline, env_.now() + options_.leader_timeout / 4));
    }
    co_return still_appends() && at().index >= last.index;
  }
  /// It may return early. @return no error; timed_out, operation_aborted, closed.
  awaitable<error_code> wait_until_applied(index_t index, time_point deadline) {
    if (has_stopped_) return closed();
    return applied_.try_emplace(index, env_).first->second.wait(deadline);
  }
  [[nodiscard]] index_t acknowledged() override { return node().core().deliverable(); }

  // Not by the records' epoch: without quorum_acks, a member that has lost its disk may lead the same one again.
  [[nodiscard]] bool has_written() override { return led_epoch_ == node().core().epoch() && at().index > adopted_; }
  // A leader that has lost its disk does not know what the others ran with.
  [[nodiscard]] bool may_lack_records() override {
    const auto& others = parts_.facts().others();
    const auto doubts = [](const auto& each) { return each.second.has(trait::acknowledged_alone); };
    return node().core().may_lack_records() || std::any_of(others.begin(), others.end(), doubts);
  }
  awaitable<replicated::group_answer> take_lead(bool /*forces*/, time_point /*deadline*/) override {
    if (member_->leads()) co_return replicated::group_answer();
    co_return replicated::detail::refused_answer("the sequencer elects its leader by itself, and takes no transfers");
  }

  [[nodiscard]] lockstep::detail::way engine() const noexcept override { return lockstep::detail::way::sequencer; }
  [[nodiscard]] byte_buffer head_of_successor(bytes_view head, const position& /*first*/) const override {
    byte_buffer same;
    same.append(head);
    return same;
  }
  // No member leads the epoch of the restore.
  [[nodiscard]] bool is_just_restored() const override {
    return at().epoch != 0 && at().epoch % replicated::terms_per_history == 0;
  }

  [[nodiscard]] position at() const override { return parts_.at(); }
  [[nodiscard]] basic_member<Env>& member() noexcept { return *member_; }
  [[nodiscard]] basic_node<Env>& node() noexcept { return member_->node(); }

 private:
  using trait = replicated::detail::trait;
  using about = replicated::member_event::about;

  // Takes a snapshot in place of records that differ from it, but truncates nothing on the word of a source that may no
  // longer lead. The core does that.
  struct copying final : until_caught_up<Env> {
    copying(ordering& by, basic_channel<Env>& from) : until_caught_up<Env>(from), self(by) {}

    // An adopted order may end with an older epoch than the records that it replaces.
    bool follows_older_source() override { return true; }
    repair nothing_common(index_t, index_t, index_t snapshot) override {
      const bool is_certain = self.node().core().keeps_delivered();
      is_unrelated = snapshot == 0 && !is_certain && self.node().log().base().index != 0;
      return snapshot > (is_certain ? self.at().index : 0) ? repair::save_and_truncate : repair::stop;
    }
    awaitable<void> diverged(position common, index_t first, index_t last, std::string saved_to) override {
      if (common.index != 0) {
        error_code ignored;
        if (!saved_to.empty()) self.env_.remove(saved_to, ignored);  // the log keeps them
        throw system_error(errc::diverged, "after record " + std::to_string(common.index));
      }
      if (!saved_to.empty()) self.member_->report_saved(first, last, saved_to);
      co_return;
    }
    awaitable<void> snapshot_begin(position last, std::uint64_t size) override {
      self.report(about::snapshot, false, "receiving a snapshot of " + std::to_string(size) + " bytes");
      self.snapshots_.begin_install(size);
      upto = last;
      co_return;
    }
    catchup::progress_message* partial_snapshot() override { return &self.snapshots_.partial(); }
    void snapshot_resumed(const position& last) override { upto = last; }
    void snapshot_advanced() override { self.snapshots_.store_progress(); }
    void subscribed(const position&, index_t) override { self.snapshots_.abandon_install(); }
    awaitable<void> snapshot_chunk(bytes_view bytes) override { return self.snapshots_.receive(bytes); }
    awaitable<void> snapshot_end() override {
      return self.snapshots_.install_if_accepted(upto,
                                                 [this](bytes_view state) { self.require_delivered(state, upto); });
    }

    ordering& self;
    position upto;
    bool is_unrelated = false;
  };

  static awaitable<std::unique_ptr<ordering>> open_as(Env& env, state_options options,
                                                      std::unique_ptr<replicated::detail::any_machine> machine,
                                                      bool is_service) {
    if (options.directory.empty()) options.directory = options.cluster + "-" + std::to_string(options.id);
    options.directory = absolute_path(env, options.directory);
    lockstep::detail::directory_owner(env, options.directory, options.cluster, options.id)
        .require(lockstep::detail::way::sequencer);
    std::unique_ptr<ordering> made(new ordering(env, std::move(options), std::move(machine)));
    made->is_service_ = is_service;
    made->member_ = co_await basic_member<Env>::open(env, made->options_, *made, made.get());
    co_return made;
  }

  ordering(Env& env, state_options options, std::unique_ptr<replicated::detail::any_machine> machine)
      : env_(env),
        options_(std::move(options)),
        snapshots_(env, options_.directory + "/order", options_.snapshots, *this,
                   [this](const std::string& text) { report(about::own_trouble, true, text); }),
        parts_(env, options_, std::move(machine), snapshots_,
               {options_.quorum_acks ? options_.members.size() / 2 + 1 : 1, options_.members.size()}),
        tasks_(env.get_executor()) {
    options_.ordering.has = {};
    options_.ordering.on_damage = {};
    parts_.leads = [this] { return member_->leads(); };
  }

  static awaitable<error_code> closed() { co_return errc::closed; }
  void report_guarantee() { parts_.set(trait::acknowledged_alone, !node().core().keeps_delivered()); }

  void report(about is, bool is_trouble, std::string text) const {
    lockstep::detail::report_event(options_.on_event, is, is_trouble, std::move(text));
  }
  duration snapshot_failed() const {
    report(about::snapshot, true,
           std::string("no snapshot was taken, so the log grows: ") + snapshots_.failure()->what());
    return std::chrono::seconds(10);
  }
  void wake_up_to(index_t last) {
    for (; !applied_.empty() && applied_.begin()->first <= last; applied_.erase(applied_.begin())) {
      applied_.begin()->second.notify_all();
    }
  }

  // --- receiver

  void deliver(const delivered& next) override {
    parts_.apply({next.at, next.message.time_ns, next.message.payload, next.message.sender}, next.kind);
    snapshots_.note_applied(log_format::record_bytes(entry_head_bytes + next.message.payload.size()));
    wake_up_to(next.at.index);
    if (next.at.index > stuck_after_ && snapshots_.partial().name != 0) snapshots_.abandon_install();
  }

  void truncating(index_t first, index_t /*last*/) override { parts_.clock().truncate_after(first - 1); }
  void led_by(node_id /*leader*/, epoch_t /*epoch*/) override { wake_up_to(~index_t{0}); }

  // --- snapshotted_state: the head is the table of senders

  [[nodiscard]] bool is_stable() const override {
    const basic_node<Env>& own = member_->node();
    return own.settled() && own.core().role() != role::retired && own.core().delivered() == at().index;
  }
  awaitable<void> snapshot(snapshot_writer& to) override {
    byte_buffer senders;
    node().core().senders().encode(senders);
    return parts_.snapshot(to, senders.view());
  }
  awaitable<void> restore(snapshot_reader& from, position upto) override {
    const auto parts = parts_.split(from.rest());
    restored_ = senders_in(parts.head);
    co_await parts_.restore(parts, upto, restored_->time_ns());
  }
  awaitable<void> clear() override {
    restored_.reset();
    return parts_.clear();
  }

  [[nodiscard]] sender_table senders_in(bytes_view head) const {
    field_reader from(head);
    std::optional<sender_table> found = sender_table::decode(from, options_.ordering.core.senders);
    if (!found) throw system_error(errc::corrupt);
    return std::move(*found);
  }
  // Logs cannot be compared once the source has compacted this one's end, but the tables of senders can.
  void require_delivered(bytes_view snapshot, const position& upto) {
    const index_t last = node().core().ever_delivered();
    if (!node().core().keeps_delivered() || upto.index < last) return;
    sender_table own = node().core().senders();
    if (last > std::max(node().core().delivered(), node().log().base().index) &&
        lockstep::detail::is_intact(node().log(), last)) {
      const record_batch tail = read_from(last);
      own.deliver(decode_entry((*tail.begin()).payload).value(), last);
    }
    const index_t lost = senders_in(parts_.split(snapshot).head).find_lost(own);
    if (lost == 0) return;
    throw lost_delivery("record " + std::to_string(lost) + " was delivered, but the group's snapshot lacks it",
                        node().log().directory());
  }
  record_batch read_from(index_t first) {
    typename basic_append_log<Env>::read_place place;
    place.next = first;
    return node().log().read(place, 1, visibility::staged);
  }

  // --- kept_state

  awaitable<void> open(basic_append_log<Env>& log, scrub_options& scrubbing) override {
    co_await parts_.open();
    parts_.replays(log.last().index);
    snapshots_.drop_unfinished();
    snapshots_.join(scrubbing);
    stuck_after_ = log.last().index;
    co_await snapshots_.open(log, true);
  }
  awaitable<std::optional<stored_state>> reload() override {
    std::optional<stored_state> found;
    co_await snapshots_.settle();
    if (member_ && !snapshots_.must_reload()) co_return found;  // an earlier attempt to open may have restored it
    co_await snapshots_.reload();
    parts_.end_batch();
    wake_up_to(at().index);
    found.emplace().delivered = at().index;
    found->senders = std::move(restored_);
    co_return found;
  }
  snapshot_provider& snapshots() override { return snapshots_; }
  [[nodiscard]] bool has_first_records() const override { return is_service_; }
  [[nodiscard]] bool may_deliver(std::uint64_t time_ns) override { return parts_.may_apply(time_ns); }
  void end_deliveries() override {
    parts_.end_batch();
    report_guarantee();
  }
  [[nodiscard]] bool is_held() override { return !snapshots_.holds().empty(); }
  awaitable<void> wait_while_held() override { return snapshots_.wait_while_held(); }
  awaitable<gate::holder> freeze() override { return snapshots_.freeze(); }
  [[nodiscard]] bool can_rewind_to(index_t keep) const override { return snapshots_.can_rewind_to(keep); }
  awaitable<void> truncate(index_t keep) override { return snapshots_.rewind(keep); }
  awaitable<bool> copy(basic_channel<Env>& from) override {
    copying events(*this, from);
    follower_options repairing;
    repairing.on_divergence = repair::save_and_truncate;
    first_failure failure;
    co_await failure.of(events.follow(env_, node().log(), repairing));
    if (snapshots_.has_failed()) throw std::runtime_error(options_.directory + ": cannot sync a snapshot");
    snapshots_.suspend_install();
    stuck_after_ = node().log().last().index;
    if (!events.is_unrelated) failure.rethrow();
    co_return !events.is_unrelated;
  }

  void on_received(const record& last) override {
    parts_.clock().follow(last.index, decode_entry(last.payload).value().time_ns);
    parts_.clock().cover(last.epoch);
  }
  awaitable<void> prepare_to_lead() override { return parts_.ask_others(time_point::max()); }
  // The adopted order may end with messages that are not delivered yet.
  void begin_leading() override {
    last_kind_.reset();
    led_epoch_ = node().core().epoch();
    adopted_ = node().log().last().index;
    if (const position end = node().log().last(); end.index > at().index) {
      const record_batch tail = read_from(end.index);
      const record last = *tail.begin();
      if (!parts_.clock().covers(end)) parts_.clock().set(last.index, decode_entry(last.payload).value().time_ns);
      parts_.clock().take_offers(node().log(), end);
      last_kind_ = last.kind;
    }
    parts_.clock().cover(led_epoch_);
  }
  std::uint64_t log_time_ns(time_point now) override { return parts_.clock().time_at(now); }
  record_kind on_numbered(index_t index, std::uint64_t time_ns) override {
    parts_.clock().note_own(index, time_ns);
    return last_kind_.emplace(parts_.kind_of_next(last_kind_));
  }

  void stop() {
    has_stopped_ = true;
    wake_up_to(~index_t{0});
    parts_.stop();
  }
  awaitable<void> close_parts() {
    stop();
    tasks_.cancel();
    first_failure reported_by_run;
    co_await reported_by_run.of(tasks_.join());
    first_failure failure;
    co_await failure.of(member_->close());
    co_await parts_.close();
    failure.rethrow();
  }

  Env& env_;
  state_options options_;
  basic_snapshots<Env> snapshots_;
  lockstep::detail::member_parts<Env> parts_;
  std::optional<sender_table> restored_;  // from restore() until reload() returns it
  std::optional<record_kind> last_kind_;  // on a leader: of its log's last message
  index_t stuck_after_ = 0;               // a later message shows that a partial snapshot is no longer needed
  epoch_t led_epoch_ = 0;                 // the last one whose takeover this process has ended
  index_t adopted_ = 0;                   // the end of that epoch's initial order
  bool is_service_ = false;
  bool has_stopped_ = false;
  submission next_;  // of append()
  std::unique_ptr<basic_member<Env>> member_;
  std::map<index_t, timed_waits<Env>> applied_;  // the calls that wait until a command is applied here
  task_group tasks_;
  close_once closing_{env_.get_executor()};
};

}  // namespace lockstep::sequencer::detail

#ifdef LOCKSTEP_SEPARATE_SEQUENCER  // see lockstep/compiled.hpp
extern template class lockstep::sequencer::detail::ordering<lockstep::real::env>;
#endif
