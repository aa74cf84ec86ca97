// The life of a group of three members, as far as it is the same under a leader with followers and under the sequencer:
// faults, and emptied, older, foreign, stalled and full disks, also with slow links and slow snapshots. After each
// procedure the checker judges what the clients saw.
#pragma once

#include "scenarios.hpp"
#include "state_group.hpp"

namespace lockstep::scenarios::state_group {

template <class Way>
class life : public group<Way> {
 public:
  using group<Way>::at;
  using group<Way>::options;

  virtual ~life() = default;

  void play(bool has_only_faults) {
    if (has_only_faults) procedures_.resize(1);
    for (node_id id = 1; id <= 3; ++id) {
      this->seats[id - 1].machine =
          &run_.add("n" + std::to_string(id), [this, id](sim::env& env) { return this->take_part(env, *this, id); });
    }
    settle();
    for (std::uint64_t left = has_only_faults ? 2 : 2 + random_.below(4); left != 0; --left) {
      for (node_id id = 1; id <= 3; ++id) {
        if (!backups_.contains(id) || random_.chance(0.3)) backups_[id] = machine(id).storage.process_crash();
      }
      if (lasting_rate_ != 0) this->set_links(lasting_rate_, lasting_round_trip_);
      this->is_writing = random_.chance(0.9);
      pass_up_to(2s);
      const auto& [name, procedure] = procedures_[random_.below(procedures_.size())];
      run_.tell(name);
      run_.cover(name);
      procedure();
      settle();
    }
    if (!has_only_faults) grow_old();
    const auto has_compared = [&] { return at(2) && at(2)->member->equal_at() == at(2)->member->at().index; };
    run_.require(comes_true(has_compared, 30s), "the members did not compare their states");
  }

 protected:
  explicit life(sim::simulation& run) : run_(run), random_(run.random("life")) {
    Way::log_of(options) = drawn_log_options(run.random("log options"));
    // Within its first segment, a log can rewind past its snapshot.
    Way::log_of(options).segment_bytes = run.random("segments").chance(0.15) ? 128 << 10 : 8192;
    options.snapshots.snapshot_after_records = random_.chance(0.2) ? 0 : 5 + random_.below(100);
    options.snapshots.keep_log_bytes = random_.chance(0.5) ? 1 : 16 << 10;
    options.snapshots.piece_bytes = std::size_t{256} << random_.below(8);
    options.checks.period = 2s;
    sim::random_stream slowness = run.random("slowness");
    if (slowness.chance(0.3)) this->snapshot_time = std::chrono::milliseconds(slowness.below(1500));
    if (slowness.chance(0.3)) {
      lasting_rate_ = std::uint64_t{125'000} << slowness.below(3);
      lasting_round_trip_ = std::chrono::milliseconds(slowness.below(300));
    }
    this->load = std::chrono::milliseconds(80 + random_.below(300));
    this->now = [&run] { return run.in().elapsed(); };
    this->on_apply = [this](const raft::entry& next) {
      if (apply_time_ != 0s) sim::compute(apply_time_);
      check_entry(next);
    };
    this->on_event = [this](node_id id, const std::string& text) { run_.tell(machine(id).name + ": " + text); };
    procedures_ = {{"faults", [this] { disturb(); }},
                   {"emptied disk", [this] { lose_disk(any_or_leader(), sim::disk()); }},
                   {"older disk", [this] { restore_backup(any_or_leader()); }},
                   {"foreign disk", [this] { swap_disks(); }},
                   {"stalled disk", [this] { stall_disk(any_or_leader()); }},
                   {"full disks", [this] { fill_disks(); }},
                   {"burst", [this] { cut_burst(any()); }},
                   {"power loss", [this] { lose_power(); }}};
  }

  /// 0: none.
  [[nodiscard]] virtual node_id leader() const = 0;
  /// Whether one disk suffices for an acknowledgement.
  [[nodiscard]] virtual bool acknowledges_alone() const = 0;
  /// The group takes no writes. @return whether the manual names a step for that, which was now taken.
  virtual bool help() { return false; }
  virtual void during_faults() { pass_up_to(10s); }
  virtual void during_stall(node_id /*of*/) {}
  virtual void has_lost_disk(node_id /*of*/) {}
  virtual void has_settled() {}
  /// After the last procedure.
  virtual void grow_old() {}

  sim::node& machine(node_id id) { return *this->seats[id - 1].machine; }
  node_id any() { return 1 + random_.below(3); }
  node_id any_but(node_id id) { return 1 + (id + random_.below(2)) % 3; }
  node_id any_or_leader() { return leader() != 0 && random_.chance(0.5) ? leader() : any(); }
  static node_id third(node_id one, node_id other) { return 6 - one - other; }
  void pass_up_to(duration most) { run_.in().run_for(most / 1000 * static_cast<int>(random_.below(1000))); }
  void start(node_id id) {
    if (!machine(id).running()) machine(id).start();
  }
  bool comes_true(const std::function<bool()>& condition, duration limit) {
    for (; limit > 0s && !condition(); limit -= 50ms) run_.in().run_for(50ms);
    return condition();
  }
  bool takes_writes(duration limit) {
    this->is_writing = true;
    const std::uint64_t before = this->commands;
    const auto& done = this->acknowledged;
    return comes_true([&] { return std::distance(done.upper_bound(before), done.end()) >= 3; }, limit);
  }

  /// The writes that any of these members has applied.
  [[nodiscard]] std::set<std::uint64_t> held_by(const std::vector<node_id>& ids) const {
    std::set<std::uint64_t> held;
    for (const node_id id : ids) {
      if (at(id)) held.insert(at(id)->machine.all.begin(), at(id)->machine.all.end());
    }
    return held;
  }
  /// The writes of this procedure for which `may_be_lost` holds need not survive it.
  void excuse(std::function<bool(std::uint64_t)> may_be_lost) { excuses_.push_back(std::move(may_be_lost)); }

  void settle() {
    const auto works = [&] {
      return comes_true([&] { return this->is_ready(1) && this->is_ready(2) && this->is_ready(3); }, 25s) &&
             takes_writes(25s);
    };
    for (int helped = 0; !works(); ++helped) run_.require(helped < 3 && help(), "the group does not work" + reasons());
    this->is_writing = false;
    for (node_id id = 1; id <= 3; ++id) {
      if (at(id)) this->begin_writes(id, 1, duration::max());  // no member may be stuck while the others write
    }
    run_.in().run_for(50ms);
    const bool agrees = comes_true([&] { return this->calls.use_count() == 1 && this->agrees(); }, 60s);
    run_.require(agrees, "the members do not agree" + reasons());
    std::erase_if(this->acknowledged, [&](const auto& write) {
      const auto covers = [&write](const auto& excuse) { return excuse(write.first); };
      const std::vector<std::uint64_t>& all = at(1)->machine.all;
      const bool is_kept = write.second < all.size() && all[write.second] == write.first;
      return !is_kept && write.first > settled_ && std::any_of(excuses_.begin(), excuses_.end(), covers);
    });
    run_.require(this->broken_promise().empty(), this->broken_promise());
    excuses_.clear();
    settled_ = this->commands;
    reference_ = stamps_.at(at(1)->machine.all.back());
    has_settled();
  }

  /// Makes the links, the disks and apply() slow for the rest of the life. A burst must then end in proportion to them.
  void strain() {
    const std::uint64_t rate = std::uint64_t{16'000} << random_.below(random_.chance(0.6) ? 2 : 14);
    const duration round_trip = random_.chance(0.5) ? 0ms : std::chrono::milliseconds(random_.below(300));
    const bool syncs_block = Way::log_of(options).sync_where == sync_on::caller;
    const duration sync = random_.chance(0.7) || syncs_block ? 0ms : std::chrono::milliseconds(random_.below(30));
    const std::uint64_t size = std::uint64_t{128} << random_.below(11);
    const std::uint64_t count = std::min<std::uint64_t>((128 << 10) / size, 1 + random_.below(100));
    if (random_.chance(0.4)) apply_time_ = std::chrono::milliseconds(random_.below(100));
    sim::network& net = run_.in().net();
    net.options = {};
    net.options.buffer_bytes = 4 << 20;
    this->set_links(rate, round_trip);
    for (node_id id = 1; id <= 3; ++id) {
      machine(id).disk_time = {};
      machine(id).disk_time.extra = sync;
      net.reset(machine(id), machine(1 + id % 3));
    }
    settle();
    run_.in().run_for(12s);  // a member that has returned may still claim the lead, and the windows start over
    settle();

    const node_id led_by = leader(), writer = any();
    const std::uint64_t bytes = count * (size + 400), wanted = this->acknowledged.size() + count;
    const std::uint64_t sent = net.bytes_sent(machine(writer), machine(led_by));
    const duration on_link = duration(1s) * static_cast<int>(bytes) / static_cast<int>(rate);
    const duration on_disks = (sync + 1ms) * static_cast<int>(8 * (2 + bytes / Way::log_of(options).segment_bytes));
    const duration limit =
        2 * (on_link + on_disks + apply_time_ * static_cast<int>(count + 4)) + 12 * round_trip + 500ms;
    run_.tell(std::to_string(count) + " commands of " + std::to_string(size) + " bytes at " + std::to_string(rate) +
              " bytes a second, within " + std::to_string(limit / 1ms) + " ms");
    this->padding = size;
    this->begin_writes(writer, count, duration::max());
    run_.require(comes_true([&] { return this->acknowledged.size() == wanted; }, limit),
                 "a burst has not ended in time");
    run_.require(net.bytes_sent(machine(writer), machine(led_by)) - sent <
                     bytes * 11 / 10 + 3000 * std::uint64_t(1 + limit / 1s),
                 "a burst was sent twice");
    this->padding = 0;
    settle();
    run_.require(leader() == led_by, "the leader has changed without a fault");
  }

  sim::simulation& run_;
  sim::random_stream random_;
  std::vector<std::pair<std::string, std::function<void()>>> procedures_;

 private:
  struct stamp {
    duration sent{0};
    duration log_time{0};
  };

  [[nodiscard]] std::string reasons() {
    std::string text;
    for (node_id id = 1; id <= 3; ++id) {
      text += "; " + machine(id).name +
              (at(id) ? " at " + std::to_string(at(id)->member->at().index) + " " + at(id)->member->not_ready()
                      : " is down: " + machine(id).failure_text());
    }
    return text;
  }

  // A session names one sender. Log time never decreases, and is no faster than the fastest clock.
  void check_entry(const raft::entry& next) {
    const auto number = load_le<std::uint64_t>(next.payload.data());
    const auto& sent = this->sent.at(number);
    stamps_[number] = {sent.when, duration(next.time_ns)};
    if (!reference_ || number <= settled_) return;
    const duration passed = duration(next.time_ns) - reference_->log_time;
    if (next.session == 0 || senders_.try_emplace(next.session, sent.by).first->second != sent.by) {
      this->violation = "the session of command " + std::to_string(number) + " does not name its sender";
    }
    if (passed < 0s || passed > (run_.in().elapsed() - reference_->sent) * 5 / 4) {
      this->violation = "log time has jumped by " + std::to_string(passed / 1ms) + " ms";
    }
  }

  void disturb() {
    sim::fault_plan_options faults;
    faults.lasts = 15s;
    run_.disturb({&machine(1), &machine(2), &machine(3)}, faults);
    during_faults();
    pass_up_to(8s);
    run_.calm();
  }

  // Another member may have been down, so that only the third has all writes. That one stays reachable.
  void lose_disk(node_id id, sim::disk other) {
    const node_id lagging = any_but(id);
    if (lagging != leader() && random_.chance(0.6)) machine(lagging).crash();
    pass_up_to(5s);
    run_.tell(machine(id).name + " gets another disk");
    has_lost_disk(id);
    if (acknowledges_alone()) {
      excuse([held = held_by({lagging, third(id, lagging)}), last = this->commands](std::uint64_t write) {
        return write <= last && !held.contains(write);
      });
    }
    machine(id).crash();
    machine(id).storage = std::move(other);
    if (random_.chance(0.5)) pass_up_to(5s);
    start(id);
    start(lagging);
  }
  void restore_backup(node_id id) { lose_disk(id, backups_.at(id).process_crash()); }

  void swap_disks() {
    const node_id id = any_but(leader());
    machine(id).crash();
    sim::disk own = std::exchange(machine(id).storage, machine(any_but(id)).storage.process_crash());
    const auto on_end = std::exchange(run_.on_end, [](sim::node&) {});
    start(id);
    run_.require(!comes_true([&] { return at(id) != nullptr; }, 2s), "a member runs on the directory of another");
    machine(id).crash();
    run_.on_end = on_end;
    machine(id).storage = std::move(own);
    start(id);
  }

  void stall_disk(node_id id) {
    if (Way::log_of(options).sync_where == sync_on::caller) return;
    this->is_writing = true;
    this->longest_call = 0s;
    const duration end = machine(id).disk_time.stalled_until = run_.in().elapsed() + 40s;
    run_.require(comes_true([&] { return !this->is_ready(id); }, 20s), "a member with a stalled disk is ready");
    during_stall(id);
    run_.in().run_for(std::max<duration>(end - run_.in().elapsed(), 0s) + 1s);
    run_.require(this->longest_call < 2500ms, "apply() has exceeded its limit");
  }

  // More bytes than the disks hold, so the members must keep making room. One of them restarts meanwhile.
  void fill_disks() {
    const std::uint64_t room = random_.between(150'000, 350'000);
    for (node_id id = 1; id <= 3; ++id) machine(id).storage.set_capacity(machine(id).storage.used() + room);
    run_.in().run_for(1s);
    this->is_writing = false;
    this->padding = 4000;
    this->begin_writes(any(), 60, duration::max());
    pass_up_to(300ms);
    const node_id restarted = any_but(leader());
    machine(restarted).crash();
    pass_up_to(2s);
    start(restarted);
    const duration limit = 40s + 60 * (2 * this->snapshot_time + lasting_round_trip_);  // if only one fits at a time
    run_.require(comes_true([&] { return this->calls.use_count() == 1; }, limit), "calls wait for room without end");
    this->padding = 0;
    for (node_id id = 1; id <= 3; ++id) machine(id).storage.set_capacity(UINT64_MAX);
  }

  // More calls are under way than a sequencer's leader remembers.
  void cut_burst(node_id writer) {
    this->begin_writes(writer, 200, duration::max());
    pass_up_to(100ms);
    for (node_id id = 1; id <= 3; ++id) run_.in().net().reset(machine(writer), machine(id));
  }

  void lose_power() {
    for (node_id id = 1; id <= 3; ++id) machine(id).lose_power(sim::power_cut::seeded(random_.below(1000)));
    for (node_id left = 3, id = any(); left != 0; --left, id = 1 + id % 3) {
      machine(id).clock.wall_offset += std::chrono::hours(random_.below(3));
      start(id);
      pass_up_to(2s);
    }
  }

  duration apply_time_{0};
  std::uint64_t lasting_rate_ = 0;  // of the links during the procedures; 0: they are fast
  duration lasting_round_trip_{0};
  std::map<node_id, sim::disk> backups_;
  std::vector<std::function<bool(std::uint64_t)>> excuses_;
  std::uint64_t settled_ = 0;  // the writes up to this one have been judged
  std::map<std::uint64_t, stamp> stamps_;
  std::optional<stamp> reference_;            // of the last write that has been judged
  std::map<std::uint64_t, node_id> senders_;  // by session
};

template <class Life, bool HasOnlyFaults = false>
void live(sim::simulation& run) {
  const auto members = std::make_shared<Life>(run);
  run.keep(members);
  members->play(HasOnlyFaults);
}

}  // namespace lockstep::scenarios::state_group
