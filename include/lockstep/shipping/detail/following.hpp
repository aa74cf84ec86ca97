// following: a follower's connections to its leader. It tries each address in turn, and rewinds what the leader lacks.
#pragma once

#include "lockstep/catchup/follower.hpp"
#include "lockstep/shipping/store.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class following final : follower_events {
 public:
  /// The store is open.
  following(Env& env, const node_options& options, basic_store<Env>& store, const state& data, basic_program<Env>& to)
      : env_(env),
        options_(options),
        store_(store),
        state_(data),
        program_(to),
        copy_(env, store.log(), *this, copying(options, store)),
        woken_(env) {}

  /// Runs from start() until stop(). @throws when the store has failed.
  awaitable<void> run() {
    while (!is_stopped_) {
      failures_.clear();
      const std::size_t first = current_, count = options_.leaders.size();
      for (std::size_t i = 0; i < count && !is_stopped_ && !is_hurried_; ++i) co_await attempt((first + i) % count);
      if (is_stopped_ || std::exchange(is_hurried_, false)) continue;
      const time_point next = saturating_add(env_.now(), program_.cannot_follow(failures_));
      if (!is_stopped_ && !is_hurried_) (void)co_await woken_.wait(next);
    }
  }
  void start() noexcept { is_stopped_ = false; }
  void stop() {
    is_stopped_ = true;
    if (channel_) channel_->abort();
    woken_.notify_all();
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
  /// The address that has last answered as the leader; at first, the first one.
  [[nodiscard]] std::string leader_address() const {
    return options_.leaders.empty() ? std::string() : options_.leaders[current_].to_string();
  }
  [[nodiscard]] bool is_connected() const noexcept { return is_connected_; }
  /// Whether it has had all of the leader's records during this connection.
  [[nodiscard]] bool has_caught_up() const noexcept { return has_caught_up_; }
  [[nodiscard]] follower_state lag() const { return copy_.state(); }
  /// The writes that the leader is known to have, and this node has not applied.
  [[nodiscard]] std::uint64_t behind() const { return theirs_.writes_between(state_.at().index, leader_last_); }
  /// Why the last connection has ended, or the last attempt has failed.
  [[nodiscard]] const std::string& trouble() const noexcept { return trouble_; }

 private:
  static follower_options copying(const node_options& options, basic_store<Env>& store) {
    follower_options made = options.follow;
    made.on_divergence = repair::stop;
    made.scrubber = &store.scrubber();
    return made;
  }

  awaitable<void> attempt(std::size_t leader) {
    failure now{options_.leaders[leader], {}, {}};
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
    if (was_dismissed && is_connected_ && env_.now() >= reconnects_at_once_from_) {
      reconnects_at_once_from_ = env_.now() + std::chrono::seconds(2);
      is_hurried_ = true;
    }
    if (is_connected_) failures_.clear();  // those before this connection are history
    trouble_ = now.text;
    failures_.push_back(std::move(now));
    disconnect();
    store_.snapshots().abandon_install();
  }

  void disconnect() {
    channel_.reset();
    has_caught_up_ = false;
    if (std::exchange(is_connected_, false)) program_.changed();
  }

  // Connects again at once after a rewind.
  awaitable<void> follow(std::size_t leader) {
    while (!is_stopped_) {
      co_await store_.settle();
      if (const std::optional<index_t> shared = std::exchange(shared_, std::nullopt)) {
        disconnect();
        co_await program_.give_up(*shared);
        co_await store_.snapshots().rewind(*shared);
        continue;
      }
      const channel_options hello = program_.hello_to_leader();
      typename Env::stream stream = co_await env_.connect(options_.leaders[leader], hello.handshake_timeout);
      if (is_stopped_) break;
      channel_.emplace(env_, std::move(stream), hello);
      (void)co_await channel_->handshake();
      theirs_ = co_await program_.greet(*channel_);
      current_ = leader;
      shared_ = state_.leaders().last_shared(theirs_);
      if (shared_ && *shared_ < store_.log().last().index) continue;
      shared_.reset();
      is_connected_ = true;
      program_.changed();
      try {
        co_await copy_.run(*channel_);
      } catch (const system_error&) {
        if (!shared_) throw;
      }
    }
  }

  void subscribed(const position& have, index_t source_last) override { program_.subscribed(have, source_last); }
  void fetch_begun() override { program_.fetch_begun(); }
  void heartbeat_heard(index_t source_last) override {
    leader_last_ = source_last;
    program_.heartbeat_heard(source_last);
  }
  void received(index_t first, index_t last, std::size_t bytes) override {
    ++progress_;
    leader_last_ = std::max(leader_last_, last);
    program_.received(first, last, bytes);
  }
  void caught_up(const position& at) override {
    has_caught_up_ = true;
    program_.caught_up(at);
  }
  awaitable<void> diverged(position common, index_t, index_t, std::string) override {
    shared_ = common.index;
    co_return;
  }
  awaitable<void> snapshot_begin(position upto, std::uint64_t size) override {
    arriving_ = upto;
    leader_last_ = std::max(leader_last_, upto.index);
    co_await program_.snapshot_begin(upto, size);
    store_.snapshots().begin_install(size);
  }
  awaitable<void> snapshot_chunk(bytes_view bytes) override {
    ++progress_;
    co_await store_.snapshots().receive(bytes);
    co_await program_.snapshot_chunk(bytes);
  }
  awaitable<void> snapshot_end() override {
    co_await store_.snapshots().install(arriving_);
    co_await program_.snapshot_end();
  }

  Env& env_;
  const node_options& options_;
  basic_store<Env>& store_;
  const state& state_;
  basic_program<Env>& program_;
  basic_follower<Env> copy_;

  std::size_t current_ = 0;
  bool is_stopped_ = true;
  bool is_hurried_ = false;
  time_point reconnects_at_once_from_{};
  std::vector<failure> failures_;
  std::string trouble_;
  timed_waits<Env> woken_;

  std::optional<basic_channel<Env>> channel_;
  bool is_connected_ = false;  // the leader has welcomed this node
  bool has_caught_up_ = false;
  lineage theirs_;
  std::optional<index_t> shared_;  // set when this node has later records that the leader lacks
  index_t leader_last_ = 0;
  position arriving_;
  std::uint64_t progress_ = 0;
};

}  // namespace lockstep::shipping::detail
