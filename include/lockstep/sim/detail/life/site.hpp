// The site of a group's life: its machines, what the operator knows of them, and the commands that steps are made of.
// The operator runs outside the simulated nodes, so a command returns when it is done.
#pragma once

#include "lockstep/sim/detail/life/adversary.hpp"
#include "lockstep/sim/detail/life/console.hpp"

#include <algorithm>
#include <set>

namespace lockstep::sim::detail::life {

/// The options that decide when a write is acknowledged.
struct rule {
  std::size_t min_followers = 0;  ///< of shipping
  bool majority_gate = true;      ///< of the sequencer
  bool quorum_acks = true;
  friend bool operator==(const rule&, const rule&) = default;

  [[nodiscard]] bool acknowledges_alone(engine under) const {
    return under == engine::shipping ? min_followers == 0 : under == engine::sequencer && !quorum_acks;
  }
};

/// A subclass adds the clients, and learns through the virtual functions what happens to the group.
class site {
 public:
  using machines = std::vector<machine*>;
  using client = replicated::basic_group_client<env>;

  site(simulation& of, engine its_engine, std::string its_cluster)
      : run(of),
        kind(its_engine),
        cluster(std::move(its_cluster)),
        random(of.random("operator")),
        shell(of),
        enemy(of, [this] { return members(); }) {}
  site(const site&) = delete;
  virtual ~site() = default;

  simulation& run;
  const engine kind;
  const std::string cluster;
  random_stream random;
  console shell;
  adversary enemy;

  rule wanted;
  std::set<node_id> member_ids;
  std::set<node_id> voter_ids;
  duration faults_end{};  ///< of those that were planned last

  [[nodiscard]] virtual std::vector<node*> client_hosts() const = 0;
  /// The next commands may lose writes, as the manual says.
  virtual void warn_of_loss() {}

  // --- machines

  [[nodiscard]] machine& at(node_id id) const { return *all_.at(id - 1); }
  /// In a random order, as with all lists of machines.
  machines those(const std::function<bool(const machine&)>& fits) {
    machines found = all_;
    std::erase_if(found, [&fits](const machine* it) { return !fits(*it); });
    return shuffled(random, found);
  }
  machines members() {
    return those([this](const machine& it) { return member_ids.contains(it.id); });
  }
  machines voters() {
    return those([this](const machine& it) { return voter_ids.contains(it.id); });
  }
  machines outsiders() {
    return those([this](const machine& it) { return !member_ids.contains(it.id); });
  }
  /// Of the members that believe that they lead, the one with the highest term. Null: there is none.
  [[nodiscard]] machine* leader() const {
    machine* found = nullptr;
    for (const node_id id : member_ids) {
      if (at(id).leads() && (!found || at(id).view().term > found->view().term)) found = &at(id);
    }
    return found;
  }
  [[nodiscard]] bool acknowledges_alone() const { return wanted.acknowledges_alone(kind); }
  /// How many voters must store a write.
  [[nodiscard]] std::size_t copies() const {
    if (kind == engine::shipping) return wanted.min_followers + 1;
    return acknowledges_alone() ? 1 : voter_ids.size() / 2 + 1;
  }
  /// How many voters may choose a leader.
  [[nodiscard]] std::size_t deciders() const {
    if (kind == engine::shipping) return acknowledges_alone() ? 1 : voter_ids.size() - wanted.min_followers;
    return kind == engine::sequencer && !wanted.majority_gate && !wanted.quorum_acks ? 1 : voter_ids.size() / 2 + 1;
  }

  void tell(const machine& it, const std::string& text) const { run.tell("  " + it.host.name + " " + text); }
  virtual void start(machine& it) {
    tell(it, "starts");
    it.start();
  }
  void stop(machine& it) {
    if (!it.is_on()) return;
    constexpr std::array ways = {"is shut down", "is killed", "loses power", "loses power while it shuts down"};
    const std::uint64_t how = random.below(ways.size());
    tell(it, ways[how]);
    if (how == 0) it.shut_down(5s);
    if (how == 3) it.shut_down(up_to(random, 6ms));
    if (how <= 1) return it.kill();
    it.cut_power(random());
    if (how == 3) lose_packets_in_flight(it);
  }
  void restart(machine& it) {
    stop(it);
    dawdle(1s);
    start(it);
  }
  virtual void wipe(machine& it) {
    tell(it, "gets an empty disk");
    it.wipe();
  }

  // --- time and faults

  [[nodiscard]] duration now() const { return run.in().elapsed(); }
  void pass(duration time) const { run.in().run_for(time); }
  void dawdle(duration most) { pass(up_to(random, random.chance(0.3) ? most / 50 : most)); }
  /// The clients are suspended meanwhile, which saves simulating their retries.
  void pass_long_time(duration time) const {
    run.tell("  " + std::to_string(time / 1s) + " s pass");
    for (node* each : client_hosts()) each->pause();
    pass(time);
    for (node* each : client_hosts()) each->resume();
  }

  /// Plans faults on these machines and ambushes on the members, and returns at once.
  void disturb(const std::vector<node*>& targets, const fault_plan_options& faults) {
    run.disturb(targets, faults);
    enemy.ambush(faults.lasts, faults.longest);
    faults_end = std::max(faults_end, now() + faults.lasts + faults.longest);
  }
  virtual void calm() {
    enemy.retreat();
    run.calm();
  }

  /// Repeats `attempt` until it returns no objection. No fault lasts nearly as long as the operator's patience.
  void insist(const std::string& what, const std::function<std::string()>& attempt) {
    const duration end = now() + 120s;
    duration helped_at = now();
    for (duration pause = 50ms;; pause = std::min<duration>(2 * pause, 500ms)) {
      const std::string objection = attempt();
      if (objection.empty()) return;
      if (now() > end) give_up(std::string(what).append(": ").append(objection));
      if (now() > helped_at + 10s) {
        look_after_members();
        help_with_promotion();
        helped_at = now();
      }
      pass(pause);
    }
  }
  /// Fails the run, and tells the state of each machine.
  [[noreturn]] void give_up(const std::string& why) const {
    for (const machine* each : all_) {
      if (each->is_up()) tell(*each, state_of(*each));
    }
    fail(why);
  }

  // --- commands, each by a new client as with lockstep-ctl

  [[nodiscard]] replicated::client_options reaching(const machines& some) const {
    replicated::client_options options;
    options.cluster = cluster;
    for (const machine* each : some) options.members.emplace_back(each->where);
    return options;
  }
  /// @return the error; empty: none.
  std::string command(node::program work) { return shell.finish(shell.begin(std::move(work))); }

  std::string try_change(raft::change_type type, const machine& it) {
    const raft::change asked{type, it.id, type == raft::change_type::add_learner ? it.where : ""};
    return command([options = reaching(members()), asked](env& on) { return send_change(on, options, asked); });
  }
  void add(const machine& it) {
    change(raft::change_type::add_learner, it, "added");
    member_ids.insert(it.id);
  }
  void promote(const machine& it) {
    change(raft::change_type::add_voter, it, "promoted");
    voter_ids.insert(it.id);
  }
  void remove(const machine& it) {
    change(raft::change_type::remove, it, "removed");
    member_ids.erase(it.id);
    voter_ids.erase(it.id);
  }

  /// Returns at once. Under shipping this is a promotion.
  console::outcome begin_transfer(machine& to, bool forces = false, duration limit = 15s) {
    if (!may_promote(to)) return shell.begin([](env&) { return decline("a leader has warned against it"); });
    tell(to, forces ? "is asked to lead, by force" : "is asked to lead");
    may_need_promotion = true;
    may_have_forked = may_have_forked || forces || acknowledges_alone();
    will_transfer(to, forces, limit);
    const replicated::client_options options = reaching(kind == engine::raft ? members() : machines{&to});
    return shell.begin([=, this, &to](env& on) { return send_transfer(on, options, to, forces, limit); });
  }
  /// @return the error; empty: none.
  std::string transfer(machine& to, bool forces = false, duration limit = 15s) {
    return shell.finish(begin_transfer(to, forces, limit));
  }

  // --- health

  bool may_need_promotion = false;  ///< shipping's leader has lost its disk, or a promotion may have stopped halfway
  bool may_have_forked = false;     ///< two leaders may both have taken writes

  /// Waits until each member is ready, and has applied what the leader had stored. It ends no fault.
  virtual void await_health() {
    index_t stored = 0;
    insist("the group does not become healthy", [&] {
      look_after_members();
      return ailment(stored);
    });
  }

 protected:
  /// Call it for each machine, in the order of their ids.
  void adopt(machine& it) {
    all_.push_back(&it);
    it.on_operation = [this, &it](const op& done) { note_operation(it, done); };
    it.on_event = [this, &it] { look_soon(it); };
    it.host.storage.on_operation(it.on_operation);
    if (it.host.lives() == 0) it.stand_by();
  }

  virtual void note_operation(machine& on, const op& done) {
    const std::optional<protocol_event> happened = event_of(done);
    if (!happened) return;
    enemy.note(*happened, on);
    if (done.kind != op_kind::pwrite) look_soon(on);
  }
  /// Called shortly after a member has reported an event, or has synced a file.
  virtual void look_at(machine& it) {
    if (!it.leads()) {
      leading_.erase(it.id);
    } else if (leading_.insert(it.id).second) {
      enemy.note(protocol_event::new_leader, it);
    }
  }
  virtual bool may_promote(machine& /*it*/) { return true; }
  virtual void will_transfer(machine& /*to*/, bool /*forces*/, duration /*limit*/) {}
  virtual void has_transferred(machine& /*to*/, duration /*asked_at*/, const replicated::group_answer& /*done*/) {}
  virtual void has_changed(raft::change_type /*type*/, const machine& /*it*/) {}
  /// Called while the operator waits.
  virtual void look_after_members() {}

 private:
  static awaitable<void> decline(const char* why) {
    throw system_error(generic_error(std::errc::operation_not_permitted), why);
    co_return;
  }
  static awaitable<void> send_change(env& on, replicated::client_options options, raft::change asked) {
    client by(on, options);
    const replicated::group_answer done = co_await by.change(asked, 4s);
    done.throw_if_failed();
  }
  awaitable<void> send_transfer(env& on, replicated::client_options options, machine& to, bool forces, duration limit) {
    client by(on, options);
    byte_buffer arguments;
    field_writer(arguments).number(to.id);
    if (forces) field_writer(arguments).number(std::uint8_t{1});
    const duration asked_at = now();
    const replicated::group_answer done = co_await by.ask(replicated::transfer_method, arguments.view(), limit);
    const std::string loss(as_text(done.result.view()));
    tell(to, !done.ok() ? "cannot lead: " + done.message() : loss.empty() ? "leads" : "leads: " + loss);
    has_met_fork_ = done.cause == lockstep::detail::refusal_cause::two_histories;
    has_transferred(to, asked_at, done);
    done.throw_if_failed();
  }

  void change(raft::change_type type, const machine& it, const std::string& done) {
    insist(it.host.name + " cannot be " + done, [&] { return try_change(type, it); });
    tell(it, "is " + done);
    has_changed(type, it);
  }

  void help_with_promotion() {
    if (kind != engine::shipping || !may_need_promotion) return;
    const auto is_stuck = [](const machine& it) { return it.is_up() && !it.view().not_ready.empty(); };
    if (leader() && !is_stuck(*leader()) && those(is_stuck).empty()) return;
    machine& next = *members().front();
    has_met_fork_ = false;
    (void)transfer(next);
    if (may_have_forked && has_met_fork_) (void)transfer(next, /*forces=*/true);
  }

  void lose_packets_in_flight(const machine& from) const {
    run.in().net().isolate(from.host);
    pass(5ms);
    run.in().net().rejoin(from.host);
  }

  bool has_met_fork_ = false;  // the last transfer was refused for that

  // The member is in the middle of a change when it calls.
  void look_soon(machine& it) {
    if (!unseen_.insert(it.id).second) return;
    run.in().at(now(), [this, &it] {
      unseen_.erase(it.id);
      look_at(it);
    });
  }

  std::string ailment(index_t& stored) const {
    for (const node_id id : member_ids) {
      const machine& it = at(id);
      if (!it.is_up()) return it.host.name + " is down: " + it.last_trouble;
    }
    const machine* const first = leader();
    if (!first) return "no member leads";
    const index_t last = first->member().log().last().index;
    if (stored == 0 || stored > last) stored = last;
    for (const node_id id : member_ids) {
      const machine& it = at(id);
      const replicated::member_view seen = it.view();
      if (!seen.not_ready.empty()) return it.host.name + " is not ready: " + seen.not_ready;
      if (seen.term != first->view().term || (seen.leads && &it != first)) return it.host.name + " has another leader";
      if (seen.applied < stored) return it.host.name + " lags";
      if (kind == engine::raft && !has_ordered_members(it.status())) return it.host.name + " has other members";
    }
    return {};
  }

  [[nodiscard]] bool has_ordered_members(const raft::node_status& of) const {
    const raft::configuration& found = of.core.members;
    const auto is_right = [&](const machine* it) {
      if (!member_ids.contains(it->id)) return !found.is_member(it->id);
      return found.is_member(it->id) && found.voters.contains(it->id) == voter_ids.contains(it->id) &&
             found.addresses.at(it->id) == it->where;
    };
    return !found.is_joint() && of.applied >= of.core.members_index && std::all_of(all_.begin(), all_.end(), is_right);
  }

  static std::string state_of(const machine& it) {
    const replicated::member_view seen = it.view();
    std::string text = std::string(seen.leads ? "leads" : "is in") + " term " + std::to_string(seen.term) +
                       ", and has applied " + std::to_string(seen.applied) + " of " +
                       std::to_string(it.member().log().last().index) + " records";
    const raft::configuration group = it.status().core.members;
    for (const auto& [id, where] : group.addresses)
      text += ", " + where + (group.voters.contains(id) ? " votes" : " learns");
    if (!seen.not_ready.empty()) text += "; " + seen.not_ready;
    return it.last_trouble.empty() ? text : text + "; its last warning: " + it.last_trouble;
  }

  machines all_;
  std::set<node_id> leading_;  // at the last look
  std::set<node_id> unseen_;   // a look at these is scheduled
};

}  // namespace lockstep::sim::detail::life
