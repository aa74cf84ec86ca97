// The site of `lifetime`: the machines and the clients, what the operator knows of them, and the single commands that
// procedures are made of. The operator runs outside the simulated nodes: a command returns when it is done.
#pragma once

#include "clients.hpp"

#include <set>

namespace lockstep::scenarios::lifetime_scenario {

struct backup {
  file_copies files;
  std::vector<entry> promised;  ///< what was seen before it began
  unsigned version = 0;         ///< the group had at least this one
};

/// A member's directory and database, as a snapshot of a virtual machine keeps them.
struct image {
  node_id of = 0;
  file_copies files;
  database stored;
};

class site {
 public:
  using machines = std::vector<machine*>;

  site(sim::simulation& of, settings drawn)
      : run(of),
        random(of.random("operator")),
        with(std::move(drawn)),
        check(of.in()),
        users(of, check),
        console(of, with, 0, "console") {
    for (node_id id = 1; id <= machine_count; ++id) {
      all_.emplace_back(run, with, id, "n" + std::to_string(id)).on_opened = [this] { note_outage(); };
      all_.back().on_session_end = [this](raft::session_id gone) { users.note_end_of(gone); };
      users.hide(all_.back().host);
    }
    run.on_end = [this](sim::node& ended) { judge_stop(ended); };
    run.on_fault = [this](const sim::fault_event& fault, sim::node& target) {
      machine* const hit = machine_on(target);
      if (hit && fault.family == sim::fault_family::power_loss) hit->note_power_loss();
    };
  }

  sim::simulation& run;
  sim::random_stream random;
  const settings with;
  checker check;
  clients users;
  machine console;

  std::set<node_id> member_ids;
  std::set<node_id> voter_ids;
  address_list founders;  ///< of the first group; old configuration files still have them
  build current;          ///< what new machines get
  unsigned agreed = 0;    ///< the group has at least this version
  std::vector<backup> backups;
  std::optional<image> last_image;  ///< dropped when the members or the build change
  machine* suspect = nullptr;       ///< may have damage that it has not noticed
  double carelessness = 0;          ///< the chance of each slip
  duration lasting_sync{};          ///< what each sync takes in addition, without a fault
  bool is_disturbed = false;        ///< faults were planned for this procedure

  // --- machines

  machine& at(node_id id) { return all_.at(id - 1); }
  machines those(const std::function<bool(const machine&)>& fits) {
    machines found;
    for (machine& each : all_) {
      if (fits(each)) found.push_back(&each);
    }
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
  /// Those that were removed, or belong to the group before a restore.
  machines forgotten() {
    return those([this](const machine& it) { return it.past.is_used && !member_ids.contains(it.id); });
  }
  /// Whether the other voters are a majority.
  [[nodiscard]] bool can_spare(const machine& it) const { return voter_ids.size() >= 3 || !voter_ids.contains(it.id); }

  void tell(const machine& it, const std::string& text) { run.tell("  " + it.host.name + " " + text); }
  /// Draws whether the operator makes this slip now.
  bool slips(const std::string& name) {
    if (!random.chance(carelessness)) return false;
    run.cover("slip: " + name);
    run.tell("  slip: " + name);
    return true;
  }

  void start(machine& it) {
    tell(it, std::string(it.past.is_used ? "starts" : "starts empty") + " at " + it.where() + ", version " +
                 std::to_string(it.code.version) + (it.code.oldest != 0 ? " without old code" : "") +
                 (it.founders.empty() ? "" : ", with the list of founders"));
    it.start();
  }
  void stop(machine& it) {
    if (!it.is_on()) return;
    constexpr const char* ways[] = {"is shut down", "is killed", "loses power", "loses power while it shuts down"};
    const std::uint64_t how = random.below(std::size(ways));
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
  void wipe(machine& it) {
    if (it.past.is_used) tell(it, "gets an empty disk");
    it.wipe();
    it.code = current;
    if (suspect == &it) suspect = nullptr;
  }

  // --- time

  void set_sync_time(duration extra) {
    for (machine& each : all_) each.host.disk_time.least = sim::disk_timing().least + extra;
  }
  void pass(duration time) { run.in().run_for(time); }
  void dawdle(duration most) { pass(up_to(random, random.chance(0.3) ? most / 50 : most)); }

  /// Repeats `attempt` until it returns no objection. No fault lasts nearly as long as the operator's patience.
  void insist(const std::string& what, const std::function<std::string()>& attempt) {
    const duration end = run.in().elapsed() + 90s;
    for (duration pause = 50ms;; pause = std::min<duration>(2 * pause, 500ms)) {
      const std::string objection = attempt();
      if (objection.empty()) return;
      if (run.in().elapsed() > end) give_up(what, objection);
      pass(pause);
    }
  }

  // --- commands, each by a new client as with lockstep-ctl

  /// @return the error; empty: none.
  std::string command(const std::function<awaitable<void>(office_client&)>& work) {
    raft::client_options options;
    for (const machine* each : members()) options.members.emplace_back(each->where());
    return console.run_tool([&](sim::env& on) { return with_client(on, options, work); });
  }

  std::string try_change(raft::change_type type, const machine& it) {
    const raft::change wanted{type, it.id, type == raft::change_type::add_learner ? it.where() : ""};
    return command([&](office_client& by) { return succeed(by.untyped().change(wanted, 4s)); });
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
  void transfer(const machine& to, duration limit = 4s) {
    const std::string error = command([&](office_client& by) { return succeed(by.untyped().transfer(to.id, limit)); });
    tell(to, error.empty() ? "is asked to lead" : "cannot lead: " + error);
  }

  /// Reads the whole journal, without showing it to the checker.
  page fetch() {
    page got;
    insist("the group answers no read", [&] { return command([&](office_client& by) { return read_all(by, got); }); });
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

  /// Waits until each member is ready, and has applied what was committed. Replaces the disks that members refuse.
  void await_health() {
    index_t committed = 0;
    insist("the group does not become healthy", [&] {
      for (machine& each : all_) {
        if (each.past.has_refused && member_ids.contains(each.id)) replace_disk(each);
      }
      return ailment(committed);
    });
    for (const node_id id : member_ids) {
      for (const entry& each : at(id).state().read(look()).newest) check.saw(each, at(id).host.name);
    }
  }

  /// Ends the faults, and makes sure that the group can afford to lose a disk.
  void secure() {
    run.calm();
    set_sync_time(lasting_sync);
    await_health();
    if (!suspect) return;
    restart(*std::exchange(suspect, nullptr));
    await_health();
  }

  /// Call it before a member comes up, or may end a repair.
  void note_outage() {
    const auto runs_with_log = [this](node_id id) { return at(id).is_up() && at(id).status().refill == 0; };
    const auto up = std::count_if(voter_ids.begin(), voter_ids.end(), runs_with_log);
    if (2 * static_cast<std::size_t>(up) <= voter_ids.size()) check.excuse_pause();
  }

 private:
  static awaitable<void> with_client(sim::env& on, const raft::client_options& options,
                                     const std::function<awaitable<void>(office_client&)>& work) {
    office_client client(on, raft::cluster(cluster_name, {}), options);
    co_await work(client);
  }
  static awaitable<void> succeed(awaitable<raft::group_answer> call) {
    const raft::group_answer done = co_await std::move(call);
    done.throw_if_failed();
  }
  static awaitable<void> read_all(office_client& by, page& into) {
    const look all{UINT64_MAX};
    into = co_await by.read(all, 5s);
  }

  void change(raft::change_type type, const machine& it, const std::string& done) {
    last_image.reset();
    insist(it.host.name + " cannot be " + done, [&] { return try_change(type, it); });
    tell(it, "is " + done);
    if (random.chance(0.2) && slips("repeat")) (void)try_change(type, it);
  }

  void lose_packets_in_flight(const machine& from) {
    run.in().net().isolate(from.host);
    pass(5ms);
    run.in().net().rejoin(from.host);
  }

  void replace_disk(machine& it) {
    remove(it);
    wipe(it);
    start(it);
    add(it);
    promote(it);
  }

  std::string ailment(index_t& committed) {
    for (const node_id id : member_ids) {
      if (!at(id).is_up()) return at(id).host.name + " is down: " + at(id).last_stop;
    }
    std::vector<raft::node_status> all;
    for (const node_id id : member_ids) all.push_back(at(id).status());
    const auto leader =
        std::find_if(all.begin(), all.end(), [](const auto& it) { return it.core.leader == it.core.id; });
    if (leader == all.end()) return "no member leads";
    if (committed == 0 || committed > leader->core.last) committed = leader->core.last;
    for (const raft::node_status& each : all) {
      const std::string& name = at(each.core.id).host.name;
      if (!each.not_ready.empty()) return name + " is not ready: " + each.not_ready;
      if (each.core.term != leader->core.term) return name + " is in another term";
      if (each.applied < std::max(committed, each.core.members_index)) return name + " lags";
      if (!is_as_ordered(each.core.members)) return name + " has other members or addresses";
    }
    return {};
  }

  [[nodiscard]] bool is_as_ordered(const raft::configuration& found) const {
    return !found.is_joint() && std::all_of(all_.begin(), all_.end(), [&](const machine& it) {
      if (!member_ids.contains(it.id)) return !found.is_member(it.id);
      return found.is_member(it.id) && found.voters.contains(it.id) == voter_ids.contains(it.id) &&
             found.addresses.at(it.id) == it.where();
    });
  }

  [[noreturn]] void give_up(const std::string& what, const std::string& objection) {
    for (const machine& each : all_) {
      if (!each.is_up()) continue;
      const raft::node_status now = each.status();
      std::ostringstream text;
      text << "has term " << now.core.term << ", leader " << now.core.leader << ", records " << now.first << " to "
           << now.core.last << ", applied " << now.applied << ", members";
      for (const auto& [id, where] : now.core.members.addresses)
        text << " " << where << (now.core.members.voters.contains(id) ? "" : " (learner)");
      text << "; " << (now.not_ready.empty() ? "ready" : now.not_ready);
      tell(each, text.str());
    }
    fail(what + ": " + objection);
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
    if (std::exchange(it->last_stop, why) != why) tell(*it, "stops: " + why);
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
      if (error.code() == std::errc::io_error || error.code() == std::errc::no_space_on_device) return;
      if (error.code() == errc::log_failed) return;  // by one of those
      if (error.code() == errc::directory_lost && it == suspect) return;
      if (error.code() == std::errc::invalid_argument && !it->founders.empty()) return it->founders.clear();
      it->past.has_refused = it->past.may_refuse;
    }
    if (!it->past.has_refused) fail(ended.name + " has stopped: " + why);
  }

  std::deque<machine> all_;
};

}  // namespace lockstep::scenarios::lifetime_scenario
