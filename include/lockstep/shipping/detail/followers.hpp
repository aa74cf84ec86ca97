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
    shipping.on_ack = [this, &name, &of = *mine](const follower_status& now) {
      if (const auto awaited = finishing_.find(name); awaited != finishing_.end()) awaited->second = now.acked.index;
      of.acked = of.needs_after = now.acked.index;
      of.awaits_snapshot = false;
      if (needed_ != 0) store_.hold_after(confirmed_ = std::max(confirmed_, acknowledged_by(needed_)));
      acks_.notify_all();
    };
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
    const time_point end = env_.now() + std::chrono::minutes(1);
    is_finishing_ = true;
    for (const auto& [name, each] : connected_) finishing_[name] = each->acked;
    co_await wait_for_finishing(last, std::chrono::milliseconds(1200), end);
    for (const auto& [name, each] : connected_) {  // a follower that pauses between polls reconnects at once
      if (finishing_.contains(name)) each->channel.abort();
    }
    co_await wait_for_finishing(last, options_.request_timeout, end);
    for (const auto& [name, acked] : finishing_) {
      report(true, "stopping, although follower " + name + " lacks " + std::to_string(last - acked) + " records");
    }
  }

  /// From now until dismiss_all(), the records after `applied` wait for so many followers.
  void require(std::size_t needed, index_t applied) {
    needed_ = needed;
    confirmed_ = applied;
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

  /// @return whether the required followers have acknowledged the record in time, and before the next dismissal.
  awaitable<bool> acknowledge(index_t index, time_point deadline) {
    const std::uint64_t dismissals = dismissals_;
    while (dismissals == dismissals_ && needed_ != 0 && confirmed_ < index && env_.now() < deadline) {
      (void)co_await acks_.wait(deadline);
    }
    co_return confirmed_ >= index;
  }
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
  /// The last record that no connected follower needs.
  [[nodiscard]] index_t needed_after() const {
    index_t lowest = ~index_t{0};
    for (const auto& [name, each] : connected_) lowest = std::min(lowest, each->needs_after);
    return lowest;
  }
  /// Calls `visit(name, is_connected, acked)` for the connected followers, and for the rivals that have left.
  template <class Visit>
  void for_each(Visit visit) const {
    for (const auto& [name, acked] : absent_) visit(name, false, acked);
    for (const auto& [name, each] : connected_) visit(name, true, each->acked);
  }

 private:
  struct connection final : snapshot_provider {
    connection(basic_snapshots<Env>& of, basic_channel<Env> to) : snapshots(of), channel(std::move(to)) {}

    std::optional<snapshot_image> latest() override {
      needs_after = snapshots.at().index;
      awaits_snapshot = true;
      return snapshots.latest();
    }

    basic_snapshots<Env>& snapshots;
    basic_channel<Env> channel;
    index_t acked = 0;
    index_t needs_after = 0;
    bool awaits_snapshot = false;
  };

  void report(bool is_trouble, std::string text) {
    program_.report({raft::member_event::about::peer, is_trouble, std::move(text)});
  }

  awaitable<void> wait_for_finishing(index_t last, duration silence, time_point end) {
    for (error_code late;;) {
      std::erase_if(finishing_, [last](const auto& each) { return each.second >= last; });
      if (late || finishing_.empty()) co_return;
      const time_point deadline = std::min(saturating_add(env_.now(), silence), end);
      late = co_await acks_.wait(deadline);
    }
  }

  Env& env_;
  const node_options& options_;
  basic_store<Env>& store_;
  basic_program<Env>& program_;
  std::map<std::string, std::shared_ptr<connection>> connected_;
  std::map<std::string, index_t> absent_;     // what each had when it left
  std::map<std::string, index_t> finishing_;  // what each has that let_finish() waits for
  bool is_finishing_ = false;
  std::uint64_t dismissals_ = 0;
  std::size_t needed_ = 0;
  index_t confirmed_ = 0;
  timed_waits<Env> acks_;
};

}  // namespace lockstep::shipping::detail
