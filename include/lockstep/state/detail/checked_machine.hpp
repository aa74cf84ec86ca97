// checked_machine: a state_machine under a leader with followers, or under the sequencer. It keeps the results that
// callers wait for, and compares results and state with the other members by Raft's rules
// (state/detail/divergence.hpp). Each member polls the others' checkpoints. It also holds what both ways need for log
// time, sessions and limits.
#pragma once

#include "lockstep/env/detail/member_metrics.hpp"
#include "lockstep/rpc/client.hpp"
#include "lockstep/state/detail/any_machine.hpp"
#include "lockstep/state/detail/divergence.hpp"
#include "lockstep/state/detail/hashing_sink.hpp"
#include "lockstep/state/detail/limits.hpp"
#include "lockstep/state/detail/log_clock.hpp"
#include "lockstep/state/detail/member_port.hpp"
#include "lockstep/state/detail/room_keeper.hpp"
#include "lockstep/state/detail/session_upgrade.hpp"
#include "lockstep/state/detail/watched_sink.hpp"
#include "lockstep/state/group_answer.hpp"
#include "lockstep/state/reports.hpp"
#include "lockstep/state/snapshots.hpp"

#include <deque>

namespace lockstep::replicated::detail {
template <environment Env, class Member, class Options>
class engine_over;
}  // namespace lockstep::replicated::detail

namespace lockstep::detail {

/// Two members may have different records at one index, so each checkpoint comes with its position.
struct state_report {
  replicated::detail::member_report checkpoints;
  std::vector<position> at;
};
inline constexpr rpc_method<rpc_nothing, state_report> report_state{1};

template <environment Env>
class checked_machine {
 public:
  /// Keeps the results of the records that are applied from now on, for as long as it lives.
  using claim_on_results = std::shared_ptr<const index_t>;

  /// @param options  has `cluster`, `id`, `members`, `checks` and `on_event`.
  template <class Options>
  checked_machine(Env& env, const Options& options, std::unique_ptr<replicated::detail::any_machine> machine,
                  basic_snapshots<Env>& snapshots, room_rules rules)
      : env_(env),
        options_(options.checks),
        on_event_(options.on_event),
        machine_(std::move(machine)),
        checks_(options.id, static_cast<std::uint64_t>(std::max(options_.period, duration(1)).count())),
        room_(env, options.id, rules, snapshots, others_, [this] { warn(about::own_trouble, no_room_text); }),
        lock_(snapshots.lock()),
        holds_(snapshots.holds()),
        tasks_(env.get_executor()) {
    for (const auto& [id, where] : options.members) {
      members_.voters.incoming.insert(id);
      rpc_client_options other({where}, checks_purpose, options.cluster);
      other.waits_for_server = false;
      if (id == options.id) continue;
      others_.try_emplace(id, env, other);
      sessions_.add_member(id, other);
    }
    service_.on(report_state, [this](rpc_nothing) { return answer_report(); });
    service_.on(tell_room, [this](room_notice notice) { return room_.hear(notice); });
  }

  /// Remembers the state before the first record, for clear().
  awaitable<void> open() {
    if (machine_->stored()) throw std::invalid_argument("a state machine with its own disk needs Raft");
    copying_sink to(initial_);
    co_await machine_->snapshot(to);
  }
  void serve_on(basic_server<Env>& server) { serve_members(server, checks_purpose, others_.size() + 1, service_); }
  /// Compares until it is cancelled. @throws raft::state_diverged.
  awaitable<void> run() {
    if (compares()) tasks_.spawn(keep_comparing());
    tasks_.spawn(sessions_.run());
    tasks_.spawn(room_.run(tasks_));
    co_await tasks_.join_passing_cancellation();
  }

  /// @param of_node  the node's own reason, or empty.
  [[nodiscard]] std::string not_ready(const std::string& of_node) const {
    return trouble().empty() ? of_node : trouble();
  }
  [[nodiscard]] log_clock<Env>& clock() noexcept { return clock_; }
  [[nodiscard]] session_upgrade<Env>& sessions() noexcept { return sessions_; }
  [[nodiscard]] room_keeper<Env>& room() noexcept { return room_; }

  /// @param next  its session is the sender, which the machine sees only for a session_record.
  void apply(replicated::entry next, record_kind kind) {
    assert(holds_.empty());
    if (failure_) throw replicated::apply_failed(*failure_);
    if (kind != session_record) next.session = 0;
    sessions_.on_applied(kind);
    if (compares() && checks_.ends_period(next.time_ns)) {
      make_checkpoint();
      checks_.end_period();
    }
    result_.clear();
    try {
      const auto made = machine_->apply(next, result_);
      checks_.add_result(next.at.index, next.time_ns, made.format, made.of_result);
    } catch (const std::exception& error) {
      failure_.emplace(next.at.index, "cannot apply record " + std::to_string(next.at.index) + ": " + error.what());
      throw replicated::apply_failed(*failure_);
    }
    pass(next.at);
    room_.on_applied(next.payload.size());
    while (!claims_.empty() && claims_.front().expired()) claims_.pop_front();
    const index_t needed_after = claims_.empty() ? at_.index : *claims_.front().lock();
    if (needed_after < at_.index) results_.emplace_back(at_, std::exchange(result_, {}));
    while (!results_.empty() && results_.front().first.index <= needed_after) results_.pop_front();
  }
  /// Steps over a record that is no command.
  void pass(const position& record) {
    at_ = record;
    machine_->on_applied(at_.index);
  }
  [[nodiscard]] const position& at() const noexcept { return at_; }

  /// A snapshot: | an empty text, if the history has sessions | the way's head (text) | the machine's bytes |
  struct snapshot_parts {
    bool has_sessions = false;
    bytes_view head;
    bytes_view machine;
  };
  awaitable<void> snapshot(snapshot_writer& to, bytes_view head) {
    if (sessions_.applied() == history::with_sessions) field_writer(to.pending()).text("");
    field_writer(to.pending()).text(as_text(head));
    return write_state(to);
  }
  static snapshot_parts split(bytes_view snapshot) {
    field_reader from(snapshot);
    const bytes_view first = as_bytes(from.text());
    const bytes_view head = first.empty() ? as_bytes(from.text()) : first;
    return {first.empty(), head, from.rest()};
  }
  /// @param time_ns  of the snapshot's last command; 0: it has none.
  awaitable<void> restore(snapshot_parts parts, position upto, std::uint64_t time_ns) {
    is_whole_ = false;
    checks_.restart();
    checked_at_.clear();
    claims_.clear();
    results_.clear();
    snapshot_reader from(parts.machine);
    co_await machine_->restore(from);
    at_ = upto;
    is_too_large_ = false;
    clock_.set(upto.index, time_ns);
    const history older = time_ns == 0 ? history::empty : history::without_sessions;
    sessions_.on_restored(parts.has_sessions ? history::with_sessions : older);
    machine_->on_restored(at_.index);
    is_whole_ = true;
  }
  awaitable<void> clear() { return restore({false, {}, initial_.view()}, position(), 0); }

  [[nodiscard]] claim_on_results claim_results() {
    const auto made = std::make_shared<const index_t>(at_.index);
    claims_.push_back(made);
    return made;
  }
  /// The answer for the applied record `index`. It is lost if a snapshot has replaced the state since `claim`.
  [[nodiscard]] replicated::group_answer take_result(const claim_on_results& claim, index_t index) {
    replicated::group_answer answer;
    const auto is_before = [](const auto& each, index_t than) { return each.first.index < than; };
    const auto found = std::lower_bound(results_.begin(), results_.end(), index, is_before);
    while (!claims_.empty() && claims_.front().expired()) claims_.pop_front();
    const auto is_it = [&claim](const auto& each) { return each.lock() == claim; };
    if (found != results_.end() && found->first.index == index && std::any_of(claims_.begin(), claims_.end(), is_it)) {
      answer.at = found->first;
      answer.result = std::move(found->second);
    } else {
      answer.error = errc::answer_lost;
      answer.outcome_unknown = true;
    }
    return answer;
  }

  /// A difference that this node may be on the wrong side of. Empty: there is none.
  [[nodiscard]] std::string trouble() const {
    return checks_.found().is >= whose::undecided ? checks_.found().text : std::string();
  }
  /// Any difference, also one of another member.
  [[nodiscard]] const std::string& difference() const noexcept { return checks_.found().text; }
  [[nodiscard]] bool compares_states() const noexcept { return compares() && !is_too_large_; }
  /// The newest record after which all members had this node's state.
  [[nodiscard]] index_t equal_at() const noexcept { return checks_.equal_at(); }
  /// Completes the member's metrics.
  [[nodiscard]] std::string metrics_text(member_metrics all, basic_snapshots<Env>& snapshots) const {
    all.add_state(snapshots.at().index, equal_at(), !difference().empty());
    return all.text_with(vitals_of(env_, snapshots.log().directory()));
  }

 private:
  using about = replicated::member_event::about;
  using history = typename session_upgrade<Env>::history;
  using whose = replicated::detail::divergence::whose;

  struct copying_sink final : replicated::snapshot_sink {
    explicit copying_sink(byte_buffer& copy) : to(copy) {}
    awaitable<void> write(bytes_view bytes) override { co_return to.append(bytes); }
    byte_buffer& to;
  };

  [[nodiscard]] bool compares() const noexcept { return options_.period > duration(0); }

  void warn(about is, const std::string& text) const {
    if (on_event_) on_event_({is, true, text});
  }

  awaitable<void> write_state(replicated::snapshot_sink& file) {
    watched_sink<Env> to(env_, file, room_, holds_);
    try {
      co_await machine_->snapshot(to);
    } catch (const replicated::unrestorable_state& why) {  // the older snapshot and the log stay
      throw system_error(errc::malformed, why.what());
    }
    is_too_large_ = is_too_large_ && to.count() > options_.max_state_bytes;
    advise(to);
  }
  void advise(const watched_sink<Env>& after) {
    const std::string text = after.advice();
    if (!text.empty() && !std::exchange(has_advised_, true)) warn(about::snapshot, text);
  }

  void make_checkpoint() {
    const std::uint64_t serial = checks_.serial();
    checks_.make_checkpoint(at_.index, machine_->format());
    if (checks_.serial() != serial) checked_at_.push_back(at_);
    if (checked_at_.size() > 8) checked_at_.erase(checked_at_.begin());
    if (!tasks_.idle() && hashed_ != at_) tasks_.spawn(hash_state(at_));
  }

  // A state that is busy, has moved on or is too large is left out. The results are still compared.
  awaitable<void> hash_state(position of) {
    if (of != at_ || !lock_.empty() || is_too_large_) co_return;
    const gate::holder locked(lock_);
    hashed_ = of;
    hashing_sink<Env> to(env_, options_.max_state_bytes);
    first_failure failure;
    watched_sink<Env> watched(env_, to);
    co_await failure.of(machine_->digest(watched));
    is_too_large_ = watched.count() > options_.max_state_bytes;
    advise(watched);
    if (!failure.has_failed()) checks_.add_state(of.index, to.hash.result());
  }

  awaitable<state_report> answer_report() {
    state_report made;
    made.checkpoints = read_value<replicated::detail::member_report>(checks_.encode_report().view()).value();
    made.at = checked_at_;
    co_return made;
  }

  awaitable<void> keep_comparing() {
    for (position seen;; seen = at_) {
      co_await sleep_for(env_, options_.period / 4);
      if (at_ == seen && at_.index != 0 && is_whole_) make_checkpoint();  // an idle group stops at the same record
      std::map<node_id, state_report> reports;
      for (auto& [id, other] : others_) {
        const rpc_result<state_report> got = co_await other.call(report_state, rpc_nothing(), duration(0));
        if (got.ok()) reports[id] = got.value();
      }
      judge(reports);
    }
  }

  void judge(std::map<node_id, state_report>& reports) {
    for (const auto& [id, other] : others_) checks_.forget(id);
    for (auto& [id, report] : reports) {
      std::erase_if(report.checkpoints.checkpoints, [this, &theirs = report.at](const auto& each) {
        return std::none_of(theirs.begin(), theirs.end(), [&](const position& at) {
          return at.index == each.last && std::count(checked_at_.begin(), checked_at_.end(), at) != 0;
        });
      });
      (void)checks_.take_report(id, value_bytes(report.checkpoints).view());
    }
    const std::string before = checks_.found().text;
    const replicated::detail::divergence& found = checks_.judge(members_);
    const bool is_strict = options_.stops_without_majority.value_or(simulated_environment<Env>);
    if (found.is == whose::this_node || (is_strict && found.is == whose::undecided)) {
      throw replicated::state_diverged(found.text);
    }
    if (!found.text.empty() && found.text != before) warn(about::divergence, found.text);
  }

  Env& env_;
  const replicated::check_options options_;
  const std::function<void(const replicated::member_event&)> on_event_;
  const std::unique_ptr<replicated::detail::any_machine> machine_;
  byte_buffer initial_;
  position at_;
  bool is_whole_ = true;
  std::optional<replicated::apply_failed> failure_;  // that record may be half applied, so it is not tried again

  byte_buffer result_;
  std::deque<std::weak_ptr<const index_t>> claims_;       // oldest first
  std::deque<std::pair<position, byte_buffer>> results_;  // of the records after the oldest claim

  replicated::configuration members_;
  replicated::detail::divergence_check checks_;
  std::vector<position> checked_at_;
  position hashed_;
  bool is_too_large_ = false;  // to hash, until a snapshot shows otherwise
  bool has_advised_ = false;
  std::map<node_id, basic_rpc_client<Env>> others_;
  rpc_service service_;
  session_upgrade<Env> sessions_{env_, service_};
  log_clock<Env> clock_{env_, /*follows_calendar=*/false};
  room_keeper<Env> room_;
  gate& lock_;
  gate& holds_;
  task_group tasks_;
};

}  // namespace lockstep::detail

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::detail::checked_machine<lockstep::real::env>;
#endif
