// followers: ships a leader's log to its followers, and waits for their acknowledgements.
#pragma once

#include "lockstep/shipping/detail/follower_list.hpp"

namespace lockstep::shipping::detail {

template <environment Env>
class followers : public follower_list<Env> {
  using list = follower_list<Env>;
  using list::absent_, list::connected_, list::options_, list::remembered_, list::store_;
  using list::find, list::is_listed, list::namesake_of;
  using typename list::connection;

 public:
  followers(Env& env, const node_options& options, basic_store<Env>& store, basic_program<Env>& around)
      : list(options, store), env_(env), program_(around), acks_(env) {}

  /// Called when a follower has named its directory, has caught up, or has gone. `is_older`: one has subscribed without
  /// doing so.
  std::function<void(bool is_older)> on_change;

  /// Ships the log until the connection ends.
  awaitable<void> serve(std::string name, basic_channel<Env>& to) {
    const auto mine = std::make_shared<connection>(store_.snapshots(), to.share(), name);
    connected_.push_back(mine);
    if (const connection* const earlier = namesake_of(*mine); earlier && earlier->is.directory == 0) replace(*earlier);
    const std::string& from = to.peer().address;
    report(false, "follower " + name + " has connected" + (name.ends_with(from) ? "" : " from " + from));
    store_.notify();
    source_options shipping = options_.source;
    shipping.scrubber = &store_.scrubber();
    shipping.awaits_acks = [this, &of = *mine] {  // a new follower's claim is about to come
      return are_awaited() && (confirmed_ < store_.log().last().index || !this->counts(of));
    };
    shipping.on_ack = [this, &of = *mine](const follower_status& now) { on_ack(of, now.acked.index); };
    shipping.on_other_frame = [this, &of = *mine](std::uint8_t kind, bytes_view said) { identify(of, kind, said); };
    if (shipping.ship == visibility::durable) shipping.ships_staged = [this] { return may_ship_staged(); };
    if (const auto awaited = finishing_.find(name); awaited != finishing_.end()) ++awaited->second.reconnections;
    basic_source<Env> source(env_, store_.log(), shipping, mine.get());
    std::string why;
    try {
      co_await source.serve(to);
    } catch (const system_error& failed) {
      why = std::string(": ") + failed.what();
    }
    if (mine->awaits_snapshot) store_.snapshots().suspect();
    if (std::erase(connected_, mine) == 0) co_return;
    const auto is_it = [&name](const auto& each) { return each.first == name; };
    if (std::any_of(options_.rivals.begin(), options_.rivals.end(), is_it)) absent_[name] = mine->acked;
    if (!is_finishing_) report(false, "follower " + name + " has left" + why);
    on_change(false);
  }

  /// Completes when the connected followers have the whole log, or make no progress.
  awaitable<void> let_finish() {
    const index_t last = store_.log().last().index;
    is_finishing_ = true;
    for (const auto& each : connected_) finishing_[each->is.name].acked = each->acked;
    co_await wait_for_finishing(last, std::chrono::milliseconds(1200));
    for (const auto& each : connected_) {  // a follower that pauses between polls reconnects at once
      if (finishing_.contains(each->is.name)) each->channel.abort();
    }
    co_await wait_for_finishing(last, options_.request_timeout);
    for (const auto& [name, its] : finishing_) {
      report(true, "stopping, although follower " + name + " lacks " + std::to_string(last - its.acked) + " records");
    }
  }

  /// From now until dismiss_all(), the records that are not applied wait for the log's rule; without one, for so many
  /// followers. Call it again after each claim.
  void require(std::size_t needed, seat leader, index_t applied) {
    if (!std::exchange(is_leading_, true)) confirmed_ = owed_ = 0;
    needed_ = needed;
    leader_ = std::move(leader);
    const bool has_rule = bool(store_.leaders().latest.rule);
    confirmed_ = std::max(confirmed_, has_rule ? store_.acknowledged() : applied);
    store_.hold_after(has_rule || needed == 0 ? ~index_t{0} : confirmed_);
    if (has_rule && store_.holds()) expect(store_.log().last().index);
    count_acks();
  }
  /// Records of earlier epochs count only with the claim after them, as in Raft's section 5.4.2. Call it when that
  /// claim has been synced, since a forced one may need no follower.
  void count_acks() {
    if (!are_awaited()) return;
    const lineage& leaders = store_.leaders();
    if (!leaders.latest.rule)
      return store_.hold_after(confirmed_ = std::max(confirmed_, this->acknowledged_by(needed_)));
    reached_.assign({{&leader_, store_.log().last().index}});
    for (const auto& each : connected_) {
      if (each->is.directory != 0) reached_.push_back({&each->is, each->acked});
    }
    const index_t stored = leaders.latest.rule->stored_by(reached_, store_.is_confirmed());
    if (std::min(stored, store_.log().acked().index) >= leaders.epochs.back().index)
      store_.acknowledge(confirmed_ = std::max(confirmed_, stored));
  }
  /// Ends the connections, and the waits for them.
  void dismiss_all() {
    is_leading_ = false;
    store_.hold_after(~index_t{0});
    ++dismissals_;
    remembered_.clear();
    for (const auto& each : std::exchange(connected_, {})) each->channel.abort();
    acks_.notify_all();
  }
  /// Whether this leader's records wait for followers.
  [[nodiscard]] bool are_awaited() const { return is_leading_ && (needed_ != 0 || store_.holds()); }
  /// Tells the followers what is acknowledged. One whose queue is full is told with the next call.
  void tell(index_t applied) {
    applied_ = applied;
    const lineage& leaders = store_.leaders();
    if (!leaders.latest.rule) return;
    const progress now{applied, store_.holds()};
    for (const auto& each : connected_) {
      const std::optional<progress>& told = each->told;
      const bool is_news =
          !told || told->holds != now.holds ||
          (told->acknowledged < applied && (now.holds || told->acknowledged < leaders.epochs.back().index));
      if (!is_news || each->is.directory == 0) continue;
      message_.clear();
      write_value(message_, now);
      if (each->channel.try_send(progress_frame, 0, message_.view())) each->told = now;
    }
  }

  /// The followers can fetch the records up to `index`, so their silence counts from now on.
  void expect(index_t index) {
    if (owed_ <= confirmed_) moved_at_ = env_.now();
    owed_ = std::max(owed_, index);
  }
  /// Whether records wait for followers that have made no progress for the request_timeout.
  [[nodiscard]] bool are_silent() const { return are_awaited() && owed_ > confirmed_ && env_.now() >= silent_at(); }
  /// @return whether the required followers have acknowledged the record before the deadline, their silence, and the
  ///   next dismissal.
  awaitable<bool> acknowledge(index_t index, time_point deadline) {
    const std::uint64_t dismissals = dismissals_;
    expect(index);
    while (dismissals == dismissals_ && are_awaited() && confirmed_ < index) {
      const time_point end = std::min(deadline, silent_at());
      if (env_.now() >= end) break;
      (void)co_await acks_.wait(end);
    }
    co_return confirmed_ >= index;
  }
  /// Waits for the same, until the followers have been silent for `silence`.
  awaitable<void> drain(index_t index, duration silence) {
    const std::uint64_t dismissals = dismissals_;
    for (expect(index); dismissals == dismissals_ && are_awaited() && confirmed_ < index;) {
      const time_point end = saturating_add(progressed_at(), silence);
      if (env_.now() >= end) break;
      (void)co_await acks_.wait(end);
    }
  }
  /// The last progress towards the next acknowledgement that writes wait for.
  [[nodiscard]] time_point progressed_at() const {
    if (!is_leading_ || owed_ <= confirmed_) return {};
    time_point last = moved_at_;
    for (const auto& each : connected_) {
      if (each->acked <= confirmed_) last = std::max(last, each->channel.flowed_at());
    }
    return last;
  }
  /// The last record that the required followers have acknowledged.
  [[nodiscard]] index_t confirmed() const noexcept { return confirmed_; }
  /// Whether the connected followers could confirm the latest claim, which has a rule.
  [[nodiscard]] bool can_confirm() const {
    std::vector<stored_copy> reached{{&leader_, 1}};
    for (const auto& each : connected_) {
      if (each->is.directory != 0) reached.push_back({&each->is, 1});
    }
    return store_.leaders().latest.rule->stored_by(reached, store_.is_confirmed()) != 0;
  }

 private:
  struct finisher {
    index_t acked = 0;
    unsigned reconnections = 0;
  };

  // Records of the epoch's claim and of its first write wait for the disk. A leader that restarts can then tell from
  // its own log whether a follower may have a record that it lacks.
  [[nodiscard]] bool may_ship_staged() const {
    return is_leading_ && store_.holds() && store_.log().acked().index > store_.leaders().epochs.back().index;
  }

  void replace(const connection& earlier) {
    report(true, "follower " + earlier.is.name + " has connected again; if this repeats, two followers have this id");
    std::erase_if(connected_, [&earlier](const auto& each) {
      if (each.get() == &earlier) each->channel.abort();
      return each.get() == &earlier;
    });
  }

  void identify(connection& of, std::uint8_t kind, bytes_view said) {
    const std::optional<identity> named = kind == identity_frame ? read_value<identity>(said) : std::nullopt;
    if (!named || named->directory == 0 || of.is.directory != 0 || of.has_subscribed || !is_listed(of))
      throw system_error(errc::malformed, "the follower's identity");
    const seat next =
        this->seat_for(of.is.name, reachable_address(named->address, of.channel.peer().address), named->directory);
    while (const connection* const earlier = namesake_of(of)) {
      if (keeps_out(earlier->is, next, store_.leaders().latest))
        throw system_error(errc::wrong_node, "another follower has this id");
      replace(*earlier);
    }
    of.is = next;
    of.joins_at = store_.log().last().index;
    known_follower& known = remembered_[next.name];
    known = {next, known.is.directory == next.directory ? known.acknowledged : 0};
    tell(applied_);
    on_change(false);
  }

  void on_ack(connection& of, index_t index) {
    if (!is_listed(of)) return;
    if (!std::exchange(of.has_subscribed, true) && of.is.directory == 0) {
      while (const connection* const earlier = namesake_of(of)) replace(*earlier);
      on_change(true);
    }
    const auto awaited = finishing_.find(of.is.name);
    if (awaited != finishing_.end() && std::exchange(awaited->second.acked, index) < index) finishing_at_ = env_.now();
    const index_t before = std::exchange(of.acked, index);
    if (of.is.directory != 0) remembered_[of.is.name].acknowledged = index;
    of.awaits_snapshot = false;
    const bool has_advanced = before != 0 && before < index;  // a follower that only reconnects has not
    if (before <= confirmed_ && (has_advanced || index > confirmed_)) moved_at_ = env_.now();
    count_acks();
    acks_.notify_all();
    if (before < of.joins_at && index >= of.joins_at) on_change(false);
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
        if (its.reconnections <= 1 && find(name))
          finishing_at_ = std::max(finishing_at_, find(name)->channel.flowed_at());
      }
      const time_point end = saturating_add(finishing_at_, silence);
      if (finishing_.empty() || env_.now() >= end) co_return;
      const error_code ended = co_await acks_.wait(end);
      if (is_cancelled(ended)) co_return;
    }
  }

  Env& env_;
  basic_program<Env>& program_;
  std::map<std::string, finisher> finishing_;  // those that let_finish() waits for
  time_point finishing_at_{};                  // their last progress
  bool is_finishing_ = false;
  std::uint64_t dismissals_ = 0;
  bool is_leading_ = false;
  std::size_t needed_ = 0;
  seat leader_;
  index_t applied_ = 0;
  index_t confirmed_ = 0;
  index_t owed_ = 0;
  time_point moved_at_{};  // the last progress towards the record after confirmed_
  timed_waits<Env> acks_;
  std::vector<stored_copy> reached_;  // these two only keep their memory
  byte_buffer message_;
};

}  // namespace lockstep::shipping::detail
