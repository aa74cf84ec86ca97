// followers: a leader's connections to its followers, and what each has acknowledged.
#pragma once

#include "lockstep/catchup/source.hpp"
#include "lockstep/shipping/store.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class followers {
 public:
  followers(Env& env, const node_options& options, basic_store<Env>& store, basic_program<Env>& around)
      : env_(env), options_(options), store_(store), program_(around), acks_(env) {}

  /// Ships the log until the connection ends.
  awaitable<void> serve(std::string name, basic_channel<Env>& to) {
    const auto mine = std::make_shared<connection>(store_.snapshots(), to.share());
    if (const auto earlier = std::exchange(connected_[name], mine)) {
      report(true, "follower " + name + " has connected again; if this repeats, two followers have this id");
      earlier->channel.abort();
    }
    const std::string& from = to.peer().address;
    report(false, "follower " + name + " has connected" + (name.ends_with(from) ? "" : " from " + from));
    store_.notify();
    source_options shipping = options_.source;
    shipping.scrubber = &store_.scrubber();
    shipping.awaits_acks = [this] { return needed_ != 0 && confirmed_ < store_.log().last().index; };
    shipping.on_ack = [this, &name, &of = *mine](const follower_status& now) { on_ack(name, of, now.acked.index); };
    if (const auto awaited = finishing_.find(name); awaited != finishing_.end()) ++awaited->second.reconnections;
    basic_source<Env> source(env_, store_.log(), shipping, mine.get());
    std::string why;
    try {
      co_await source.serve(to);
    } catch (const system_error& failed) {
      why = std::string(": ") + failed.what();
    }
    if (mine->awaits_snapshot) store_.snapshots().suspect();
    const auto listed = connected_.find(name);
    if (listed == connected_.end() || listed->second != mine) co_return;
    connected_.erase(listed);
    const auto is_it = [&name](const auto& each) { return each.first == name; };
    if (std::any_of(options_.rivals.begin(), options_.rivals.end(), is_it)) absent_[name] = mine->acked;
    if (!is_finishing_) report(false, "follower " + name + " has left" + why);
  }

  /// Completes when the connected followers have the whole log, or make no progress.
  awaitable<void> let_finish() {
    const index_t last = store_.log().last().index;
    is_finishing_ = true;
    for (const auto& [name, each] : connected_) finishing_[name].acked = each->acked;
    co_await wait_for_finishing(last, std::chrono::milliseconds(1200));
    for (const auto& [name, each] : connected_) {  // a follower that pauses between polls reconnects at once
      if (finishing_.contains(name)) each->channel.abort();
    }
    co_await wait_for_finishing(last, options_.request_timeout);
    for (const auto& [name, its] : finishing_) {
      report(true, "stopping, although follower " + name + " lacks " + std::to_string(last - its.acked) + " records");
    }
  }

  /// From now until dismiss_all(), the records after `applied` wait for so many followers.
  void require(std::size_t needed, index_t applied) {
    needed_ = needed;
    confirmed_ = owed_ = applied;
    if (needed != 0) store_.hold_after(applied);
  }
  /// Ends the connections, and the waits for them.
  void dismiss_all() {
    needed_ = 0;
    store_.hold_after(~index_t{0});
    ++dismissals_;
    for (const auto& [name, each] : std::exchange(connected_, {})) each->channel.abort();
    acks_.notify_all();
  }

  /// The followers can fetch the records up to `index`, so their silence counts from now on.
  void expect(index_t index) {
    if (owed_ <= confirmed_) moved_at_ = env_.now();
    owed_ = std::max(owed_, index);
  }
  /// Whether records wait for followers that have made no progress for the request_timeout.
  [[nodiscard]] bool are_silent() const { return needed_ != 0 && owed_ > confirmed_ && env_.now() >= silent_at(); }
  /// @return whether the required followers have acknowledged the record before the deadline, their silence, and the
  ///   next dismissal.
  awaitable<bool> acknowledge(index_t index, time_point deadline) {
    const std::uint64_t dismissals = dismissals_;
    expect(index);
    while (dismissals == dismissals_ && needed_ != 0 && confirmed_ < index) {
      const time_point end = std::min(deadline, silent_at());
      if (env_.now() >= end) break;
      (void)co_await acks_.wait(end);
    }
    co_return confirmed_ >= index;
  }
  /// Waits for the same, until the followers have been silent for `silence`.
  awaitable<void> drain(index_t index, duration silence) {
    const std::uint64_t dismissals = dismissals_;
    for (expect(index); dismissals == dismissals_ && needed_ != 0 && confirmed_ < index;) {
      const time_point end = saturating_add(progressed_at(), silence);
      if (env_.now() >= end) break;
      (void)co_await acks_.wait(end);
    }
  }
  /// The last progress towards the next acknowledgement that writes wait for.
  [[nodiscard]] time_point progressed_at() const {
    if (needed_ == 0 || owed_ <= confirmed_) return {};
    time_point last = moved_at_;
    for (const auto& [name, each] : connected_) {
      if (each->acked <= confirmed_) last = std::max(last, each->channel.flowed_at());
    }
    return last;
  }
  /// The last record that the required followers have acknowledged.
  [[nodiscard]] index_t confirmed() const noexcept { return confirmed_; }
  /// The last record that so many of the connected followers have.
  [[nodiscard]] index_t acknowledged_by(std::size_t many) const {
    index_t last = 0;
    for (const auto& [name, one] : connected_) {
      const auto has_it = [index = one->acked](const auto& each) { return each.second->acked >= index; };
      if (one->acked > last &&
          std::cmp_greater_equal(std::count_if(connected_.begin(), connected_.end(), has_it), many))
        last = one->acked;
    }
    return last;
  }

  [[nodiscard]] std::size_t count() const noexcept { return connected_.size(); }
  [[nodiscard]] bool is_connected(const std::string& name) const { return connected_.contains(name); }
  /// Calls `visit(name, is_connected, acked)` for the connected followers, and for the known members that have left.
  template <class Visit>
  void for_each(Visit visit) const {
    for (const auto& [name, acked] : absent_) visit(name, false, acked);
    for (const auto& [name, each] : connected_) visit(name, true, each->acked);
  }

 private:
  struct connection final : snapshot_provider {
    connection(basic_snapshots<Env>& of, basic_channel<Env> to) : snapshots(of), channel(std::move(to)) {}

    std::optional<snapshot_image> latest() override {
      awaits_snapshot = true;
      return snapshots.latest();
    }
    std::optional<snapshot_image> resume(std::uint64_t name) override { return snapshots.resume(name); }
    void keep_for(const std::shared_ptr<const follower_need>& need) override { snapshots.keep_for(need); }

    basic_snapshots<Env>& snapshots;
    basic_channel<Env> channel;
    index_t acked = 0;
    bool awaits_snapshot = false;
  };

  struct finisher {
    index_t acked = 0;
    unsigned reconnections = 0;
  };

  void on_ack(const std::string& name, connection& of, index_t index) {
    const auto awaited = finishing_.find(name);
    if (awaited != finishing_.end() && std::exchange(awaited->second.acked, index) < index) finishing_at_ = env_.now();
    const index_t before = std::exchange(of.acked, index);
    of.awaits_snapshot = false;
    if (needed_ != 0) {
      const bool has_advanced = before != 0 && before < index;  // a follower that only reconnects has not
      if (before <= confirmed_ && (has_advanced || index > confirmed_)) moved_at_ = env_.now();
      store_.hold_after(confirmed_ = std::max(confirmed_, acknowledged_by(needed_)));
    }
    acks_.notify_all();
  }

  [[nodiscard]] time_point silent_at() const { return saturating_add(progressed_at(), options_.request_timeout); }

  void report(bool is_trouble, std::string text) {
    program_.report({replicated::member_event::about::peer, is_trouble, std::move(text)});
  }

  // A follower that keeps reconnecting may be failing at the same bytes, so only its acknowledgements count.
  awaitable<void> wait_for_finishing(index_t last, duration silence) {
    for (finishing_at_ = env_.now();;) {
      std::erase_if(finishing_, [last](const auto& each) { return each.second.acked >= last; });
      for (const auto& [name, its] : finishing_) {
        if (its.reconnections <= 1 && is_connected(name))
          finishing_at_ = std::max(finishing_at_, connected_.at(name)->channel.flowed_at());
      }
      const time_point end = saturating_add(finishing_at_, silence);
      if (finishing_.empty() || env_.now() >= end) co_return;
      const error_code ended = co_await acks_.wait(end);
      if (is_cancelled(ended)) co_return;
    }
  }

  Env& env_;
  const node_options& options_;
  basic_store<Env>& store_;
  basic_program<Env>& program_;
  std::map<std::string, std::shared_ptr<connection>> connected_;
  std::map<std::string, index_t> absent_;      // what each had when it left
  std::map<std::string, finisher> finishing_;  // those that let_finish() waits for
  time_point finishing_at_{};                  // their last progress
  bool is_finishing_ = false;
  std::uint64_t dismissals_ = 0;
  std::size_t needed_ = 0;
  index_t confirmed_ = 0;
  index_t owed_ = 0;
  time_point moved_at_{};  // the last progress towards the record after confirmed_
  timed_waits<Env> acks_;
};

}  // namespace lockstep::shipping::detail
