// A log and a chain of two copies through their whole life: retention, emptied and older disks, takeovers, damage and
// idle time. The programs follow docs/catchup.md, and the checker knows what their readers saw.
#include "scenarios.hpp"

#include "lockstep/catchup.hpp"
#include "lockstep/rpc.hpp"

namespace lockstep::scenarios {
namespace chain_scenario {

using log_type = basic_append_log<sim::env>;

struct keeper {
  sim::node* machine = nullptr;
  std::weak_ptr<log_type> opened;
  epoch_t least_epoch = 0;       // of its own records
  position read;                 // the last record that a reader saw on this disk
  error_code refusal;            // why its follower last stopped
  bool has_wrong_dates = false;  // its calendar has jumped
  std::optional<sim::disk> backup;

  [[nodiscard]] log_type* log() const { return opened.lock().get(); }
};

class chain {
 public:
  explicit chain(sim::simulation& run) : run_(run), random_(run.random("chain")) {
    if (random_.chance(0.8)) log_options_ = drawn_log_options(run.random("log options"));
    if (random_.chance(0.4)) limits_.max_bytes = 16 << 10;
    if (random_.chance(0.5)) limits_.max_age = 20s;
    if (random_.chance(0.3)) following_.mode = catchup::mode::pull;
    if (random_.chance(0.5)) following_.long_poll = 15s;
    if (random_.chance(0.2)) serving_.heartbeat_interval = 12s;
    following_.on_divergence = repair::save_and_truncate;
    run.on_fault = [this](const sim::fault_event& fault, const sim::node& target) {
      for (keeper& each : keepers_)
        each.has_wrong_dates |= each.machine == &target && fault.family == sim::fault_family::clock;
    };
    for (keeper& each : keepers_) {
      line_.push_back(&each);
      each.machine =
          &run.add("n" + std::to_string(line_.size()), [this, &each](sim::env& on) { return live(on, each); });
    }
  }

  void play() {
    static constexpr std::pair<const char*, void (chain::*)()> procedures[] = {
        {"faults", &chain::disturb},
        {"empty copy", &chain::empty_a_copy},
        {"older copy", &chain::restore_a_copy},
        {"empty source", &chain::empty_the_source},
        {"takeover", &chain::take_over},
        {"power loss", &chain::lose_power},
        {"damage", &chain::damage_a_copy},
        {"idleness", &chain::idle},
    };
    settle();
    for (std::uint64_t left = 2 + random_.below(5); left != 0; --left) {
      keeper& saved = any_copy();
      saved.backup = saved.machine->storage.process_crash();
      is_writing_ = true;
      pass_up_to(3s);
      const auto& [name, procedure] = procedures[random_.below(std::size(procedures))];
      run_.tell(name);
      run_.cover(name);
      (this->*procedure)();
      settle();
    }
  }

 private:
  [[nodiscard]] const keeper& source_of(const keeper& copy) const { return *line_[&copy == line_[1] ? 0 : 1]; }

  // --- the program

  awaitable<void> live(sim::env& on, keeper& self) {
    auto opened = co_await log_type::open(on, "/log", log_options_);
    run_.require(opened.log != nullptr, opened.report.reason);
    const std::shared_ptr<log_type> log = std::move(opened.log);
    self.opened = log;
    require_kept(self);
    basic_source<sim::env> source(on, *log, serving_);
    basic_server<sim::env> copies(on, address(self.machine->name, 1), server_options());
    copies.on("log", std::bind_front(&basic_source<sim::env>::serve, &source));
    task_group running(on.get_executor());
    running.spawn(copies.run());
    running.spawn(&self == line_.front() ? write(on, self) : follow(on, self));
    running.spawn(read(self));
    running.spawn(retain(on, *log));
    first_failure failure;
    co_await failure.of(running.join());
    co_await failure.of(log->close());
    failure.rethrow();
  }

  awaitable<void> write(sim::env& on, keeper& self) {
    log_type& log = *self.log();
    for (;;) {
      co_await sleep_for(on, 100ms);
      if (!is_writing_) continue;
      const std::string text = "pay " + std::to_string(written_.size()) + std::string(on.random() % 500, '.');
      const position at = log.append(std::max(log.last().epoch, self.least_epoch), as_bytes(text));
      written_[at.chain] = text;
      first_of_epoch_.try_emplace(at.epoch, at.index);
      co_await log.durable(at.index);
    }
  }

  awaitable<void> follow(sim::env& on, keeper& self) {
    follower_events unheard;
    basic_follower<sim::env> follower(on, *self.log(), unheard, following_);
    link_options options;
    options.channel.purpose = "log";
    options.on_change = [&self](const link_report& now) {
      if (now.state == link_state::waiting) self.refusal = now.error;
    };
    basic_link<sim::env> source(on, address(source_of(self).machine->name, 1), options,
                                [&follower](basic_channel<sim::env>& from) { return follower.run(from); });
    co_await source.run();
  }

  awaitable<void> read(keeper& self) {
    for (;;) {
      basic_cursor<sim::env> reader(*self.log(), self.log()->last().index + 1);
      try {
        for (;;) {
          const record_batch batch = co_await reader.next(4096);
          self.read = require_written(batch);
        }
      } catch (const system_error& error) {
        if (error.code() != errc::compacted && error.code() != errc::diverged) throw;
        require_kept(self);
      }
    }
  }

  awaitable<void> retain(sim::env& on, log_type& log) const {
    for (;;) {
      co_await sleep_for(on, 1s);
      (void)co_await log.apply_retention(limits_, log.acked().index);
    }
  }

  // --- the checker

  position require_written(const record_batch& batch) {
    position last;
    for (const record each : batch) {
      run_.require(written_[each.chain] == as_text(each.payload), "a reader got a record that was not written");
      last = each.position();
    }
    return last;
  }

  // The one loss that the manual names: a record that had not reached the copy that took over.
  [[nodiscard]] bool was_replaced(const position& at) const {
    return std::any_of(first_of_epoch_.upper_bound(at.epoch), first_of_epoch_.end(),
                       [&at](const auto& later) { return later.second <= at.index; });
  }

  void require_kept(const keeper& by) const {
    if (was_replaced(by.read) || by.read.index < by.log()->base().index) return;
    run_.require(by.log()->position_at(by.read.index) == by.read,
                 by.machine->name + " has dropped record " + std::to_string(by.read.index));
  }

  // The operator helps only a copy whose next records, or whose last common record, are no longer kept.
  void settle() {
    is_writing_ = true;
    const std::size_t before = written_.size();
    run_.require(run_.in().run_until([&] { return written_.size() > before + 2; }, 60s), "the source does not write");
    is_writing_ = false;
    for (keeper* const each : {line_[1], line_[2]}) {
      const auto is_equal = [&] {
        return each->log() && line_[0]->log() && each->log()->acked() == line_[0]->log()->last();
      };
      for (int helped = 0; !run_.in().run_until(is_equal, 120s); ++helped) {
        const position last = each->log() ? each->log()->last() : position();
        const log_type* const source = source_of(*each).log();
        const bool is_named = (source && last.index < source->base().index) || was_replaced(last);
        const bool drops_records = limits_.max_bytes != 0 || limits_.max_age != 0s;
        run_.require(helped == 0 && last.index != 0 && is_named && drops_records,
                     each->machine->name + " does not catch up: " + each->refusal.message());
        replace_disk(*each, sim::disk());
      }
    }
  }

  // --- the procedures

  keeper& any_copy() { return *line_[1 + random_.below(2)]; }
  void pass_up_to(duration most) { run_.in().run_for(most / 1000 * static_cast<int>(random_.below(1000))); }

  void replace_disk(keeper& of, sim::disk by) {
    run_.tell(of.machine->name + " gets another disk");
    of.machine->crash();
    of.machine->storage = std::move(by);
    of.read = {};
    of.least_epoch = 0;
    of.machine->start();
  }

  void disturb() {
    sim::fault_plan_options faults;
    faults.lasts = 10s;
    run_.disturb({line_[0]->machine, line_[1]->machine, line_[2]->machine}, faults);
    pass_up_to(5s);
    if (keeper& copy = any_copy(); random_.chance(0.3) && !copy.machine->paused()) replace_disk(copy, sim::disk());
    pass_up_to(10s);
    run_.calm();
  }

  // The source may be away meanwhile, so that the last copy meets a standby that is behind it.
  void give_a_copy(keeper& copy, sim::disk other) {
    if (random_.chance(0.5)) run_.in().net().isolate(*line_[0]->machine);
    replace_disk(copy, std::move(other));
    pass_up_to(8s);
    run_.in().net().rejoin(*line_[0]->machine);
  }
  void empty_a_copy() { give_a_copy(any_copy(), sim::disk()); }
  void restore_a_copy() {
    keeper& copy = line_[1]->backup ? *line_[1] : *line_[2];
    give_a_copy(copy, copy.backup.value().process_crash());
  }

  void empty_the_source() {
    is_writing_ = random_.chance(0.5);
    replace_disk(*line_[0], sim::disk());
    pass_up_to(8s);
    take_over();
    replace_disk(*line_[2], sim::disk());
  }

  void take_over() {
    keeper& old = *line_[0];
    run_.in().net().isolate(*old.machine);
    pass_up_to(1s);
    std::rotate(line_.begin(), line_.begin() + 1, line_.end());
    line_[0]->least_epoch = first_of_epoch_.rbegin()->first + 1;
    for (const keeper* const each : {&old, line_[0]}) {
      each->machine->crash();
      each->machine->start();
    }
    run_.in().net().rejoin(*old.machine);
  }

  void lose_power() {
    is_writing_ = false;
    pass_up_to(2s);
    sim::node& struck = *line_[random_.below(2)]->machine;
    struck.lose_power(sim::power_cut::seeded(random_.below(1000)));
    struck.start();
  }

  void damage_a_copy() {
    keeper& copy = any_copy();
    log_type* const log = copy.log();
    if (!log || log->acked().index < log->first_index()) return;
    constexpr std::uint64_t payload = log_format::segment_header_bytes + log_format::record_header_bytes;
    copy.machine->storage.flip_bit("/log/" + log_files::segment_name(log->first_index()), payload + random_.below(5));
    try {
      (void)require_written(basic_cursor<sim::env>(*log, log->first_index()).try_next(4096));
    } catch (const system_error& error) {
      run_.require(error.code() == errc::corrupt, error.what());
    }
    replace_disk(copy, sim::disk());
  }

  void idle() {
    settle();
    for (keeper& each : keepers_) each.refusal = {};
    run_.in().run_for(40s);
    for (const keeper& each : keepers_) {
      run_.require(each.log() && !each.refusal, each.machine->name + " has left an idle source");
      run_.require(limits_.max_age == 0s || each.has_wrong_dates || each.log()->base() == each.log()->last(),
                   each.machine->name + " keeps records beyond max_age");
    }
  }

  sim::simulation& run_;
  sim::random_stream random_;
  log_options log_options_;
  retention limits_;
  source_options serving_;
  follower_options following_;
  std::array<keeper, 3> keepers_;
  std::vector<keeper*> line_;  // the source first; each other one follows the one before it
  bool is_writing_ = true;
  std::map<std::uint64_t, std::string> written_;  // by chain
  std::map<epoch_t, index_t> first_of_epoch_;
};

void run(sim::simulation& of) {
  const auto copies = std::make_shared<chain>(of);
  of.keep(copies);
  copies->play();
}

}  // namespace chain_scenario

sim::scenario chain_lifetime() {
  return {"lifetime_chain", "a chain of catch-up copies through retention, new disks and takeovers",
          &chain_scenario::run};
}

}  // namespace lockstep::scenarios
