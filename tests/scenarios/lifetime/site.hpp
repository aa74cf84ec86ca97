// The site of `lifetime`: the library's site, with the office's machines, clients and checks.
#pragma once

#include "clients.hpp"
#include "promises.hpp"

namespace lockstep::scenarios::lifetime_scenario {

struct backup {
  file_copies files;
  const applied_write* promised = nullptr;  ///< what was seen before it began
  unsigned version = 0;                     ///< the group had at least this one
  address_list voters;                      ///< empty if there was a learner too
};

/// A member's directory and database, as a snapshot of a virtual machine keeps them.
struct image {
  node_id of = 0;
  file_copies files;
  database stored;
  position last;
};

class site final : public life::site {
 public:
  using machines = std::vector<machine*>;

  site(sim::simulation& of, settings drawn)
      : life::site(of, drawn.kind, cluster_name),
        with(std::move(drawn)),
        check(of, kind, known),
        made(*this, all_, known, check),
        users(of, check, known) {
    observe_members();
    for (node_id id = 1; id <= machine_count; ++id) {
      adopt(all_.emplace_back(run, with, observer_, id));
      users.hide(all_.back().host);
    }
    run.on_end = [this](sim::node& ended) { judge_stop(ended); };
    run.on_fault = [this](const sim::fault_event& fault, sim::node& target) {
      machine* const hit = machine_on(target);
      if (hit && fault.family == sim::fault_family::power_loss) hit->note_power_loss();
    };
  }

  const settings with;
  lineage known;
  checker check;
  promises made;
  clients users;

  address_list founders;                 ///< under Raft of the first group; old configuration files still have them
  build current;                         ///< what new machines get
  unsigned agreed = 0;                   ///< the group has at least this version
  std::map<unsigned, index_t> upgrades;  ///< the record of each version
  std::vector<backup> backups;
  std::optional<image> last_image;  ///< dropped when the members, the build or the options change
  machine* suspect = nullptr;       ///< may have damage that it has not noticed
  bool has_lost_disk = false;       ///< since the group was last seen healthy
  bool has_lowered = false;         ///< min_followers
  double carelessness = 0;          ///< the chance of each slip
  duration lasting_sync{};          ///< what each sync takes in addition, without a fault
  duration clients_back_at{};       ///< after a restore
  bool is_disturbed = false;        ///< faults were planned for this procedure

  [[nodiscard]] std::vector<sim::node*> client_hosts() const override { return users.hosts(); }

  // --- machines, by their own type

  machine& at(node_id id) { return all_.at(id - 1); }
  machines those(const std::function<bool(const machine&)>& fits) {
    return own(life::site::those([&](const life::machine& it) { return fits(at(it.id)); }));
  }
  machines members() { return own(life::site::members()); }
  machines voters() { return own(life::site::voters()); }
  machines outsiders() { return own(life::site::outsiders()); }
  /// Those that were removed, or belong to the group before a restore.
  machines forgotten() {
    return those([this](const machine& it) { return it.past.is_used && !member_ids.contains(it.id); });
  }
  machine& any_or_leader() { return leader() && random.chance(0.5) ? at(leader()->id) : *members().front(); }
  /// Whether the other voters are a majority.
  [[nodiscard]] bool can_spare(const machine& it) const { return voter_ids.size() >= 3 || !voter_ids.contains(it.id); }

  /// Draws whether the operator makes this slip now.
  bool slips(const std::string& name) {
    if (!random.chance(carelessness)) return false;
    run.cover("slip: " + name);
    run.tell("  slip: " + name);
    return true;
  }

  /// Outside Raft the member gets the operator's present options.
  void start(life::machine& any) override {
    machine& it = at(any.id);
    if (kind != engine::raft) {
      if (may_have_ordered_alone(it)) check.excuse_pause();  // no running member has its log
      it.its_rule = wanted;
      it.lowers_min_followers = has_lowered;
      it.listed = founders;
    }
    start_as_it_is(it);
  }
  void start_the_stopped() {
    for (machine* each : members()) {
      if (!each->is_on()) start(*each);
    }
  }
  void await_writes(std::uint64_t more_than) {
    users.may_write = true;
    const std::uint64_t length = check.length() + more_than;
    insist("the group takes no writes", [&] { return check.length() > length ? "" : "none was seen"; });
  }
  void start_as_it_is(machine& it) {
    tell(it, std::string(it.past.is_used ? "starts" : "starts empty") + " at " + it.where + ", version " +
                 std::to_string(it.code.version) + (it.code.oldest != 0 ? " without old code" : "") + options_of(it));
    it.past.is_used = true;
    it.start();
  }
  void wipe(life::machine& any) override {
    machine& it = at(any.id);
    if (it.past.is_used) tell(it, "gets an empty disk");
    will_change_disk(it);
    it.wipe();
    it.code = current;
    if (suspect == &it) suspect = nullptr;
  }
  /// @param cannot_know  see promises::will_change_disk().
  void will_change_disk(machine& it, bool cannot_know = false) {
    made.will_change_disk(it, cannot_know);
    has_lost_disk = may_need_promotion = true;
  }

  void set_sync_time(duration extra) {
    for (machine& each : all_) each.host.disk_time.least = sim::disk_timing().least + extra;
  }
  void calm() override {
    life::site::calm();
    set_sync_time(lasting_sync);
  }

  // --- commands

  /// Reads the newest entry, without showing it to the checker.
  page fetch() {
    page got;
    insist("the group answers no read", [&] {
      return command(
          [&, options = reaching(life::site::members())](sim::env& on) { return read_newest(on, options, got); });
    });
    agreed = got.version;
    return got;
  }
  page audit() {
    const checker::moment asked = check.now();
    page got = fetch();
    check.read(asked, got);
    return got;
  }

  // --- health

  /// Also replaces the disks that members refuse, and restarts the members that have old options.
  void await_health() override {
    is_awaiting_health_ = true;
    life::site::await_health();
    if (kind == engine::shipping) await_rule();
    is_awaiting_health_ = false;
    has_lost_disk = false;
    made.healthy_at = now();
    for (const node_id id : member_ids) check.read_stale({at(id).state().read(look()), UINT64_MAX});
  }
  /// Waits only if the group could not afford to lose a disk. Faults go on, and members may be down or lag.
  void await_margin() {
    if (suspect) return secure();
    if (has_lost_disk) await_health();
  }
  /// Ends the faults, and waits for all members.
  void secure() {
    calm();
    await_health();
    if (!suspect) return;
    machine& it = *std::exchange(suspect, nullptr);
    restart(it);
    await_health();
    it.past.hides_damage = false;
    it.durable.forget();
  }

  /// Call it before a member comes up or serves, or may end a repair.
  void note_outage() {
    const auto runs_with_log = [this](node_id id) {
      const machine& it = at(id);
      return it.is_up() && it.member().log().last().index != 0 && it.status().refill == 0 && !replays(it);
    };
    const auto up = std::count_if(voter_ids.begin(), voter_ids.end(), runs_with_log);
    if (2 * static_cast<std::size_t>(up) <= voter_ids.size()) check.excuse_pause();
  }

  [[nodiscard]] bool replays(const machine& it) const {
    return kind == engine::sequencer && it.view().not_ready.ends_with("replays its log");
  }

 private:
  /// The log of each member must come to hold the options.
  void await_rule() {
    const auto lacks_it = [this](node_id id) {
      return !at(id).is_up() || !promises::is_in_force(at(id).claim(), *this);
    };
    if (std::none_of(member_ids.begin(), member_ids.end(), lacks_it)) return;
    insist("the options do not come into force", [&] {
      const auto found = std::find_if(member_ids.begin(), member_ids.end(), lacks_it);
      return found == member_ids.end() ? "" : at(*found).host.name + " has another rule";
    });
    life::site::await_health();
  }

  /// Only a member that has its whole log can tell a restarted one the log time, and the next leader may take that log.
  bool can_learn_log_time(const machine& it) {
    const position& last = it.returns_with;
    const auto has_it = [&](node_id id) { return id != it.id && at(id).is_up() && at(id).durable.has(last); };
    return last.index == 0 || std::any_of(member_ids.begin(), member_ids.end(), has_it);
  }

  /// The members of a sequencer refuse one with other guarantees. Without any, that one goes on by itself.
  bool may_have_ordered_alone(const machine& it) {
    if (kind != engine::sequencer || it.its_rule.majority_gate || it.its_rule.quorum_acks) return false;
    const auto refuses = [&](node_id id) { return id == it.id || at(id).its_rule != it.its_rule; };
    return std::all_of(member_ids.begin(), member_ids.end(), refuses);
  }

  machines own(const life::site::machines& some) {
    machines found;
    for (const life::machine* each : some) found.push_back(&at(each->id));
    return found;
  }

  [[nodiscard]] std::string options_of(const machine& it) const {
    if (kind == engine::raft) return it.listed.empty() ? "" : ", with the list of founders";
    const std::string size = ", as one of " + std::to_string(it.listed.size());
    if (kind == engine::shipping) return size + ", min_followers " + std::to_string(it.its_rule.min_followers);
    return size + (it.its_rule.majority_gate ? "" : ", no majority_gate") +
           (it.its_rule.quorum_acks ? "" : ", no quorum_acks");
  }

  void observe_members() {
    observer_.opened = [this](machine& it) {
      note_outage();
      if (!can_learn_log_time(it)) check.excuse_pause();
      just_opened_.insert(it.id);
      it.on_event();
    };
    observer_.applied = [this](machine& on, const entry& it, const raft::context& now) {
      if (just_opened_.contains(on.id) && on.is_up()) {  // a replay may compute for seconds
        replays(on) ? note_outage() : void(just_opened_.erase(on.id));
      }
      try {
        made.applied(on, it, now);
      } catch (const sim::requirement_failed& error) {  // the member would take it for an error of its state
        run.in().at(0s, [error] { throw error; });
      }
    };
    observer_.restored = [this](machine& on, const entry* newest) { made.restored(on, newest); };
    observer_.reads = [this](node_id id) {  // no event tells that a leader's followers have stored its claim
      if (kind == engine::shipping && at(id).leads()) made.look_at(at(id));
    };
    observer_.upgraded = [this](unsigned version) { upgrades[version] = replicated::detail::crash_note::record(); };
    observer_.ended = [this](machine& on, raft::session_id gone) {
      const bool is_final = kind == engine::raft || (on.leads() && on.newest_reign == known.reigns.size());
      if (is_final && !made.had_rival_within(2 * clients::short_expiry)) users.note_end_of(gone);
    };
  }

  void note_operation(life::machine& on, const sim::op& done) override {
    if (at(on.id).bad_sector) at(on.id).bad_sector(done);
    life::site::note_operation(on, done);
  }
  void look_at(life::machine& it) override {
    check.excuse_delays(faults_end);
    if (it.leads() && !it.view().not_ready.empty()) note_outage();  // it may be about to serve without a majority
    made.look_at(at(it.id));
    life::site::look_at(it);
  }
  void will_transfer(life::machine& to, bool forces, duration limit) override {
    if (kind != engine::shipping) return;
    made.will_promote(at(to.id), forces, limit);
    if (at(to.id).claim().min_followers() == 0) may_have_forked = true;  // it may have missed a rise
    if (random.chance(0.7)) return;
    const duration delay = up_to(random, random.chance(0.5) ? 50ms : 5s);
    run.in().at(now() + delay, [this, &to] { (void)run.in().net().reset(shell.host, to.host); });
  }
  void has_transferred(life::machine& to, duration asked_at, const raft::group_answer& done) override {
    if (kind != engine::shipping) return;
    if (done.outcome_unknown) made.may_be_promoting(at(to.id), asked_at);
    if (!done.ok()) return made.was_refused(at(to.id), asked_at, done.message());
    if (to.is_up()) made.has_promoted(at(to.id), std::string(as_text(done.result.view())));
    if (done.result.empty() || !random.chance(0.2)) return;
    enemy.strike(to, blow::crash, 1ms);  // as if that had cost the operator the answer
    run.in().at(now() + 1s, [this, &to] {
      if (to.leads()) (void)begin_transfer(to);
    });
  }
  bool may_promote(life::machine& it) override { return !made.is_overruled(at(it.id)); }
  void has_changed(raft::change_type type, const life::machine& it) override {
    last_image.reset();
    if (random.chance(0.2) && slips("repeat")) (void)try_change(type, it);
  }

  void look_after_members() override {
    for (const node_id id : std::set(member_ids)) {
      machine& it = at(id);
      if (it.past.has_refused && is_awaiting_health_) replace_disk(it);
      if (kind != engine::raft && (it.is_on() || !it.past.is_used) && (it.its_rule != wanted || it.listed != founders))
        restart(it);
    }
  }
  void replace_disk(machine& it) {
    it.kill();
    it.past.has_refused = false;
    if (kind == engine::raft) remove(it);
    wipe(it);
    start(it);
    if (kind != engine::raft) return;
    add(it);
    promote(it);
  }

  static awaitable<void> read_newest(sim::env& on, raft::client_options options, page& into) {
    office_client client(on, raft::cluster(cluster_name, {}), options);
    const look newest;
    into = co_await client.read(newest, 5s);
  }

  machine* machine_on(const sim::node& host) {
    const auto found = std::find_if(all_.begin(), all_.end(), [&](const machine& it) { return &it.host == &host; });
    return found == all_.end() ? nullptr : &*found;
  }

  // A member may stop only for a reason that the manual names, and a client for none.
  void judge_stop(sim::node& ended) {
    machine* const it = machine_on(ended);
    const std::string why = ended.failure_text();
    if (!it) fail(ended.name + ": " + why);
    if (!ended.failure()) return;
    if (std::exchange(it->last_trouble, why) != why) tell(*it, "stops: " + why);
    try {
      std::rethrow_exception(ended.failure());
    } catch (const raft::refill_begun&) {
      return;
    } catch (const raft::apply_failed&) {
      if (it->code.version < current.version || it->code.is_broken) return;
      it->past.has_refused = it->past.may_refuse;
    } catch (const raft::state_diverged&) {
      it->past.has_refused = it->past.may_refuse;
    } catch (const system_error& error) {
      if (error.code() == std::errc::io_error && it->bad_sector && kind != engine::raft) it->past.has_refused = true;
      if (error.code() == std::errc::io_error || error.code() == std::errc::no_space_on_device) return;
      if (error.code() == errc::log_failed) return;  // by one of those
      if (error.code() == errc::directory_lost && it == suspect) return;
      if (error.code() == errc::corrupt && it->past.is_damaged && kind != engine::raft) return;
      if (error.code() == std::errc::invalid_argument && kind == engine::raft && !it->listed.empty())
        return it->listed.clear();
      it->past.has_refused = it->past.may_refuse;
    }
    if (!it->past.has_refused) fail(ended.name + " has stopped: " + why);
  }

  machine::observer observer_;
  bool is_awaiting_health_ = false;
  std::set<node_id> just_opened_;
  std::deque<machine> all_;
};

}  // namespace lockstep::scenarios::lifetime_scenario
