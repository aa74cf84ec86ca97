// following: a follower's connections to its leader. It tries each address in turn.
//
// follow() finds the records that the leader lacks, and basic_node::truncate() in node_meetings.hpp truncates them.
#pragma once

#include "lockstep/catchup/follower.hpp"
#include "lockstep/shipping/detail/messages.hpp"
#include "lockstep/shipping/store.hpp"
#include "lockstep/state/detail/readiness.hpp"

namespace lockstep::shipping::detail {

/// The node's say in whom it follows. A runtime_error refuses that source.
class source_checks {
 public:
  virtual awaitable<void> introduce(std::string where) = 0;
  /// @return what this node tells that source before it subscribes, if anything.
  virtual awaitable<std::optional<identity>> accept(const lineage& theirs, const address& where) = 0;
  /// Removes the records after `shared`, which a log with that latest claim lacks.
  virtual awaitable<void> truncate(const claim& source, index_t shared) = 0;
  virtual void on_received(std::size_t bytes) = 0;

 protected:
  ~source_checks() = default;
};

template <environment Env>
class following final : follower_events {
 public:
  /// The store is open.
  following(Env& env, const node_options& options, basic_store<Env>& store, const state& data, basic_program<Env>& to,
            source_checks& checks)
      : env_(env),
        options_(options),
        store_(store),
        state_(data),
        program_(to),
        checks_(checks),
        copy_(env, store.log(), *this, copying(options, store)),
        woken_(env) {
    if (!options.leaders.empty()) current_ = options.leaders.front();
  }

  /// Runs until it is cancelled. @throws when the store has failed.
  awaitable<void> run() {
    for (;;) {
      if (is_interrupted_) {
        co_await rest();
      } else if (is_stopped_ || (env_.now() < next_round_ && !is_hurried_)) {
        (void)co_await woken_.wait(is_stopped_ ? time_point::max() : next_round_);
      } else {
        co_await try_all();
      }
    }
  }

  // --- These four end the present connection at once, so nothing more is acknowledged on it.

  void start(duration after = {}) {
    interrupt(false);
    next_round_ = env_.now() + after;
  }
  void stop() {
    if (!is_stopped_) interrupt(true);
  }
  /// Like stop(), but keeps a partial snapshot for the next process.
  void close() {
    is_closing_ = true;
    stop();
  }
  /// Copies the log of this one node, which need not lead.
  void fetch_from(const std::string& source) {
    start();
    only_ = address::parse(source);
  }
  /// Completes when all that the ended connection has brought is durable and applied.
  awaitable<void> come_to_rest() {
    while (is_interrupted_) co_await store_.wait_for_change();
  }

  /// Tries this address first, also if it is none of node_options::leaders.
  void prefer(const std::string& leader) {
    if (const std::optional<address> at = address::parse(leader)) current_ = at;
  }
  /// Ends the pause between two polls or two retries.
  void hurry() {
    const bool pauses = options_.follow.mode == catchup::mode::pull && options_.follow.long_poll == duration(0);
    if (is_connected_ && (!pauses || !copy_.state().connected)) return;
    is_hurried_ = true;
    if (is_connected_) channel_->abort();
    woken_.notify_all();
  }

  /// Rises with all that arrives from the leader, except heartbeats.
  [[nodiscard]] std::uint64_t progress() const noexcept { return progress_; }
  /// See basic_channel::flowed_at().
  [[nodiscard]] time_point flowed_at() const noexcept { return channel_ ? channel_->flowed_at() : time_point(); }
  [[nodiscard]] bool has_heard_since(time_point then) const {
    return is_connected() && std::max(heard_at_, flowed_at()) >= then;
  }
  /// Whether a frame has been arriving for a while. All that the leader says meanwhile waits behind it.
  [[nodiscard]] bool receives_long_frame() const {
    constexpr duration moment = std::chrono::milliseconds(100);
    return is_connected() && flowed_at() > heard_at_ + moment && env_.now() < flowed_at() + 4 * moment;
  }
  /// The address that has last answered as the leader; at first, the first one.
  [[nodiscard]] std::string leader_address() const { return current_ ? current_->to_string() : std::string(); }
  [[nodiscard]] bool is_connected() const noexcept { return is_connected_ && !is_interrupted_; }
  [[nodiscard]] bool is_calling(const std::string& where) const {
    return channel_ && !is_interrupted_ && called_ == where;
  }
  /// Whether it has had all of the leader's records during this connection, and has applied those.
  [[nodiscard]] bool has_caught_up() const { return caught_up_at_ && state_.at().index >= due(*caught_up_at_); }
  /// Whether a record that the leader had 2 s ago is not applied here.
  [[nodiscard]] bool lags() const { return lag_.lags(env_.now()); }
  void on_applied(index_t last, time_point now) noexcept { lag_.on_applied(last, now); }
  [[nodiscard]] follower_state lag() const { return copy_.state(); }
  /// The writes that the leader is known to have, and this node has not applied.
  [[nodiscard]] std::uint64_t behind() const { return theirs_.writes_between(state_.at().index, due(leader_last_)); }
  /// Why the last connection has ended, or why each address has failed.
  [[nodiscard]] const std::string& trouble() const noexcept { return trouble_; }

 private:
  static follower_options copying(const node_options& options, basic_store<Env>& store) {
    follower_options made = options.follow;
    made.on_divergence = repair::stop;
    made.scrubber = &store.scrubber();
    return made;
  }

  void interrupt(bool stops) {
    is_interrupted_ = true;
    is_stopped_ = stops;
    only_.reset();
    if (channel_) channel_->abort();
    if (dialing_) dialing_->cancel();
    woken_.notify_all();
  }

  awaitable<void> rest() {
    if (is_stopped_ && !is_closing_) store_.snapshots().abandon_install();
    try {
      co_await store_.settle();
      is_interrupted_ = is_hurried_ = false;
      co_return store_.notify();
    } catch (const system_error& why) {
      if (store_.has_failed() || !is_disk_full(why.code())) throw;
    }
    co_await sleep_for(env_, std::chrono::seconds(1));
  }

  [[nodiscard]] std::vector<address> sources() const {
    if (only_) return {*only_};
    std::vector<address> all = options_.leaders;
    const auto first = std::find(all.begin(), all.end(), current_);
    if (first != all.end()) std::rotate(all.begin(), first, all.end());
    if (first == all.end() && current_) all.insert(all.begin(), *current_);
    return all;
  }

  awaitable<void> try_all() {
    is_hurried_ = false;
    failures_.clear();
    const std::vector<address> all = sources();
    for (const address& each : all) {
      if (!is_interrupted_ && !is_hurried_) co_await attempt(each);
    }
    if (is_interrupted_ || is_hurried_) co_return;
    next_round_ = all.empty() ? time_point::max() : saturating_add(env_.now(), program_.cannot_follow(failures_));
  }

  awaitable<void> attempt(const address& leader) {
    failure now{leader, {}, {}};
    const std::uint64_t received = partial_snapshot()->received;
    shared_.reset();
    try {
      co_await follow(leader);
    } catch (const system_error& why) {
      const error_code own = store_.log().failure();
      if (own && why.code() != own && why.code() != errc::log_failed) throw system_error(own, store_.log().directory());
      if (store_.has_failed()) throw;
      now.code = why.code();
      now.text = why.code() == asio::error::eof ? "it has closed the connection" : why.what();
    } catch (const std::runtime_error& why) {
      now.text = why.what();
    }
    // A leader that stops or hands over closes the connection. It may have more records, or a successor.
    const bool was_dismissed = now.code == asio::error::eof || now.code == asio::error::connection_reset;
    const bool may_resume = partial_snapshot()->name != 0 && partial_snapshot()->received > received;
    if ((was_dismissed || may_resume) && is_connected_ && env_.now() >= reconnects_at_once_from_) {
      reconnects_at_once_from_ = env_.now() + std::chrono::seconds(2);
      is_hurried_ = true;
    }
    // After a refusal in the handshake, the two have not heard of each other yet.
    const bool must_tell =
        now.code == errc::stale_epoch || now.code == errc::diverged || now.code == errc::remote_failure;
    if (is_connected_) failures_.clear();  // those before this connection are history
    if (is_connected_) reasons_.clear();
    if (!is_interrupted_) note_reason(now);
    failures_.push_back(std::move(now));
    disconnect();
    store_.snapshots().suspend_install();
    if (must_tell) co_await until_interrupted(checks_.introduce(leader.to_string()));
  }

  void note_reason(const failure& now) {
    reasons_[now.leader.to_string()] = now.text;
    trouble_.clear();
    for (const auto& [where, text] : reasons_) {
      if (reasons_.size() > 1) trouble_.append(trouble_.empty() ? "" : "; ").append(where).append(": ");
      trouble_ += text;
    }
  }

  void disconnect() {
    channel_.reset();
    caught_up_at_.reset();
    told_ = {};
    is_subscribed_ = false;
    if (std::exchange(is_connected_, false)) program_.changed();
  }

  awaitable<void> until_interrupted(awaitable<void> work) {
    if (is_interrupted_) co_return;
    dialing_.emplace(env_.get_executor()).spawn(std::move(work));
    co_await dialing_->join_passing_cancellation();
  }

  awaitable<void> dial(address leader) {
    const channel_options hello = program_.hello_to_leader();
    typename Env::stream stream = co_await env_.connect(leader, hello.handshake_timeout);
    channel_.emplace(env_, std::move(stream), hello);
    called_.clear();
    (void)co_await channel_->handshake();
    called_ = leader.to_string();
    co_await checks_.introduce(leader.to_string());
  }

  // Connects again at once after a truncation.
  awaitable<void> follow(const address& leader) {
    for (;;) {
      co_await store_.settle();
      if (is_interrupted_) break;
      if (const std::optional<index_t> shared = std::exchange(shared_, std::nullopt)) {
        disconnect();
        co_await checks_.truncate(theirs_.latest, *shared);
        continue;
      }
      co_await until_interrupted(dial(leader));
      if (is_interrupted_ || dialing_->cancelled()) break;
      theirs_ = co_await program_.greet(*channel_);
      if (is_interrupted_) break;
      const std::optional<identity> own = co_await checks_.accept(theirs_, leader);
      if (is_interrupted_) break;
      current_ = leader;
      shared_ = store_.leaders().last_shared(theirs_);
      if (shared_ && *shared_ < store_.log().last().index) continue;
      shared_.reset();
      if (own) {
        const byte_buffer said = value_bytes(*own);
        co_await channel_->send(identity_frame, 0, said.view());
        if (is_interrupted_) break;
      }
      lag_ = lockstep::detail::lag_watch();  // this leader may have a shorter log
      lag_.on_applied(state_.at().index, env_.now());
      is_connected_ = true;
      is_hurried_ = false;
      program_.changed();
      try {
        co_await copy_.run(*channel_);
      } catch (const system_error&) {
        if (!shared_) throw;
      }
    }
  }

  // The last of the leader's records up to `last` that this node may apply.
  [[nodiscard]] index_t due(index_t last) const { return told_.holds ? std::min(last, told_.acknowledged) : last; }
  // Before the subscription, this log may still have other records than the leader's.
  void note_acknowledged() {
    if (is_subscribed_ && told_.acknowledged != 0) store_.acknowledge(told_.acknowledged);
  }
  bool other_frame(std::uint8_t kind, bytes_view payload) override {
    const auto said = kind == progress_frame ? read_value<detail::progress>(payload) : std::nullopt;
    if (!said) return false;
    told_ = *said;
    if (is_subscribed_) lag_.on_commit(told_.acknowledged, env_.now());
    note_acknowledged();
    return true;
  }

  void subscribed(const position& have, index_t source_last) override {
    is_subscribed_ = true;
    note_acknowledged();
    store_.snapshots().abandon_install();
    program_.subscribed(have, source_last);
  }
  bool follows_older_source() override { return only_.has_value(); }
  void fetch_begun() override { program_.fetch_begun(); }
  void heartbeat_heard(index_t source_last) override {
    leader_last_ = source_last;
    heard_at_ = env_.now();
    lag_.on_commit(due(source_last), heard_at_);
    program_.heartbeat_heard(source_last);
  }
  void received(index_t first, index_t last, std::size_t bytes) override {
    ++progress_;
    leader_last_ = std::max(leader_last_, last);
    heard_at_ = env_.now();
    lag_.on_commit(due(last), heard_at_);
    note_acknowledged();
    if (store_.holds()) store_.notify();  // a successor waits for records that it cannot apply yet
    program_.received(first, last, bytes);
    checks_.on_received(bytes);
  }
  void caught_up(const position& at) override {
    if (!caught_up_at_) caught_up_at_ = at.index;
    program_.caught_up(at);
  }
  awaitable<void> diverged(position common, index_t, index_t, std::string) override {
    shared_ = common.index;
    co_return;
  }
  void snapshot_resumed(const position& upto) override {
    arriving_ = upto;
    leader_last_ = std::max(leader_last_, upto.index);
    lag_.on_backlog(upto.index, env_.now());
  }
  awaitable<void> snapshot_begin(position upto, std::uint64_t size) override {
    snapshot_resumed(upto);
    has_announced_ = true;
    co_await program_.snapshot_begin(upto, size);
    store_.snapshots().begin_install(size);
  }
  // The program has not heard of a snapshot that an earlier process has begun.
  awaitable<void> announce_once() {
    if (!std::exchange(has_announced_, true))
      co_await program_.snapshot_begin(arriving_, store_.snapshots().arriving_bytes());
  }
  void snapshot_advanced() override { store_.snapshots().store_progress(); }
  catchup::progress_message* partial_snapshot() override { return &store_.snapshots().partial(); }
  awaitable<void> snapshot_chunk(bytes_view bytes) override {
    ++progress_;
    co_await announce_once();
    co_await store_.snapshots().receive(bytes);
    co_await program_.snapshot_chunk(bytes);
  }
  awaitable<void> snapshot_end() override {
    co_await announce_once();
    co_await store_.snapshots().install(arriving_);
    co_await program_.snapshot_end();
  }

  Env& env_;
  const node_options& options_;
  basic_store<Env>& store_;
  const state& state_;
  basic_program<Env>& program_;
  source_checks& checks_;
  basic_follower<Env> copy_;

  std::optional<address> current_;
  std::optional<address> only_;
  bool is_interrupted_ = false;  // until the store has settled
  time_point next_round_{};
  bool is_stopped_ = true;
  bool is_closing_ = false;
  bool is_hurried_ = false;
  time_point reconnects_at_once_from_{};
  std::vector<failure> failures_;
  std::map<std::string, std::string> reasons_;  // by address
  std::string trouble_;
  timed_waits<Env> woken_;

  std::optional<task_group> dialing_;
  std::optional<basic_channel<Env>> channel_;
  std::string called_;
  bool is_connected_ = false;  // the leader has welcomed this node
  bool is_subscribed_ = false;
  detail::progress told_;
  std::optional<index_t> caught_up_at_;
  lockstep::detail::lag_watch lag_;
  lineage theirs_;
  std::optional<index_t> shared_;  // set when this node has later records that the leader lacks
  index_t leader_last_ = 0;
  time_point heard_at_{};
  position arriving_;
  bool has_announced_ = false;
  std::uint64_t progress_ = 0;
};

}  // namespace lockstep::shipping::detail

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::shipping::detail::following<lockstep::real::env>;
#endif
