// One typed service under each engine, through sim::service_life and further steps. Its clients outlive all of them.
#include "scenarios.hpp"

#include "../support/gateway.hpp"
#include "../support/tally.hpp"
#include "lockstep/sim/lifetime.hpp"

namespace lockstep::scenarios {
namespace engines_scenario {

using namespace std::chrono_literals;

// The same client serves all engines.
using any_client = tally::service<sequencer::service>::client<sim::env>;

class users {
 public:
  users(sim::simulation& run, const sim::service_group& group) : run_(run), group_(group) {
    machines.push_back(&run.add("writer1", [this](sim::env& env) { return write(env, replicated::client_options()); }));
    machines.push_back(&run.add("writer2", [this](sim::env& env) { return write(env, remote_); }));
    machines.push_back(&run.add("watcher", [this](sim::env& env) { return watch(env); }));
    if (run.random("gateway").chance(0.25)) forward_ports();
  }

  /// The writers pause, so the leader itself must run the timers.
  void require_progress() {
    const std::uint64_t before = writes_;
    run_.require(run_.in().run_until([&] { return writes_ > before + 4; }, 60s), "the writers are stuck");
    is_writing_ = false;
    run_.in().run_for(8s);
    const auto is_settled = [this] { return read_.reminders == 0 && watched_index_ >= newest.index; };
    run_.require(run_.in().run_until(is_settled, 60s), "a timer has not rung, or the watch is stuck");
    is_writing_ = true;
  }

  std::vector<sim::node*> machines;
  bool may_lose = false;  ///< the manual excuses lost writes under these options
  bool restores_lose = false;
  bool grows_state = false;
  tally::added newest;

 private:
  // The founders' own addresses become silent for all but the first writer.
  void forward_ports() {
    run_.cover("forwarded ports");
    std::vector<address> targets;
    for (const auto& [id, where] : group_.cluster().members) {
      targets.emplace_back(where);
      for (const sim::node* each : std::span(machines).subspan(1)) run_.in().net().block(*each, group_.member(id));
    }
    remote_.members = test::gateway(run_, targets).doors;
  }

  // Raft's restore goes back to its backup, and uses indexes again.
  [[nodiscard]] bool has_one_history() const { return !may_lose && !is_restoring(); }
  [[nodiscard]] bool is_restoring() const {
    return !run_.story().empty() && run_.story().back().text == "restore" && restores_lose;
  }

  void note(const tally::added& seen) {
    if (is_restoring()) return;
    run_.require(by_index_.try_emplace(seen.index, seen.chain).first->second == seen.chain,
                 "an index names two records");
    if (!has_one_history()) return;
    run_.require(by_total_.try_emplace(seen.total, seen.chain).first->second == seen.chain, "a write has vanished");
    highest_total_ = std::max(highest_total_, seen.total);
  }

  // A session never sees a loss or a repetition, under any options.
  awaitable<void> count(sim::env& env, any_client& client) {
    tally::add one;
    one.counter = env.random();
    for (tally::added last;; co_await sleep_for(env, 1s - env.now().time_since_epoch() % 1s)) {
      if (!is_writing_) continue;
      one.ballast.assign(env.random() % 16 == 0 ? 3000 : 0, 'b');
      const tally::added next = co_await client.apply(one);
      run_.require(next.session != last.session || next.count == last.count + 1,
                   "a session has lost or repeated a write");
      note(next);
      newest = last = next;
      ++writes_;
    }
  }
  awaitable<void> read(sim::env& env, any_client& client) {
    const tally::look all;
    const tally::remind soon{3000};
    for (;; co_await sleep_for(env, 700ms)) {
      const std::uint64_t known = highest_total_;
      read_ = co_await client.read(all);
      run_.require(read_.total >= known, "a read has missed a write");
      if (is_writing_ && env.random() % 4 == 0) co_await client.apply(soon);
    }
  }
  awaitable<void> write(sim::env& env, replicated::client_options options) {
    any_client client(env, group_.cluster(), options);
    const tally::grow bulk;
    if (grows_state) co_await client.apply(bulk);
    task_group calls(env.get_executor());
    for (int i = 0; i < 3; ++i) calls.spawn(count(env, client));  // at the same moments, so that they form batches
    calls.spawn(read(env, client));
    co_await calls.join_passing_cancellation();
  }

  awaitable<void> watch(sim::env& env) {
    has_outage_ = false;
    replicated::client_options told = remote_;
    told.on_watch_outage = [this](const replicated::watch_outage& it) {
      do_outages_alternate_ = do_outages_alternate_ && it.is_over == has_outage_;
      has_outage_ = !it.is_over;
    };
    any_client client(env, group_.cluster(), told);
    auto changes = client.watch();
    for (std::optional<tally::added> last;;) {
      const replicated::watched<tally::added> next = co_await changes.next();
      run_.require(do_outages_alternate_ && !has_outage_, "a watch has not reported the end of each outage");
      watched_index_ = next.index;
      if (next.change) {
        run_.require(next.change->index == next.index, "a watch has other indexes than the state");
        run_.require(!last || next.change->chain_before == last->chain, "a watch has left its history without a gap");
        note(*next.change);
      }
      last = next.change;
    }
  }

  sim::simulation& run_;
  const sim::service_group group_;
  replicated::client_options remote_;
  bool is_writing_ = true;
  std::map<std::uint64_t, std::uint64_t> by_index_, by_total_;  // chains
  std::uint64_t highest_total_ = 0, writes_ = 0;
  tally::summary read_;
  index_t watched_index_ = 0;
  bool has_outage_ = false, do_outages_alternate_ = true;
};

template <template <class...> class Engine>
class life {
  using first = tally::service<Engine>;
  using options = typename first::engine_options;
  static constexpr bool has_promotions = std::same_as<options, shipping::member_options>;
  static constexpr std::size_t long_bytes = 3 << 19;

 public:
  static void play(sim::simulation& run) {
    const auto self = std::make_shared<life>(run);
    run.keep(self);
    self->steps_.live();
  }

  explicit life(sim::simulation& run) : run_(run) {
    users_.restores_lose = std::same_as<options, raft::node_options>;
    users_.may_lose = !users_.restores_lose && random_.chance(0.5);
    if (users_.may_lose) run.tell("the leader acknowledges alone");
    [[maybe_unused]] options& own = group().template options<first>();
    if constexpr (has_promotions) own.min_followers = users_.may_lose ? 0 : 1;
    if constexpr (std::same_as<options, sequencer::state_options>)
      own.majority_gate = own.quorum_acks = !users_.may_lose;
    if (random_.chance(0.3)) {
      run.cover("slow links");
      run.in().net().options.bytes_per_second = 125'000;
      run.in().net().options.latency = 50ms;
    }
    if constexpr (!std::same_as<options, raft::node_options>) {
      if (random_.chance(0.5)) own.snapshots = compaction_options();
      users_.grows_state = random_.chance(0.2);
      if (users_.grows_state) own.snapshots.snapshot_after_records = 50;
    }
    for (int twice = 0; twice < 2; ++twice) steps_.add_step("two leaders", [this] { split(); });
    steps_.add_step("upgrades", [this] { upgrade(); });
    steps_.add_step("quiet", [this] { users_.require_progress(); });
    if (random_.chance(0.3)) steps_.add_step("long record", [this] { send_long_record(); });
  }

 private:
  [[nodiscard]] const sim::service_group& group() const { return steps_.group(); }

  static awaitable<void> visit(sim::env& env, typename first::template client<sim::env>& client) {
    const tally::add one;
    (void)co_await client.apply(one);
    co_await sleep_for(env, 500ms);
  }

  // The old leader keeps some of the clients.
  void split() {
    sim::node& old = group().member(steps_.leader());
    const node_id next = steps_.draw_follower();
    std::vector<sim::node*> cut{users_.machines.front()};
    for (const auto& [id, where] : group().cluster().members) {
      if (id != steps_.leader()) cut.push_back(&group().member(id));
    }
    sim::network& net = run_.in().net();
    for (sim::node* each : cut) net.block(old, *each), net.block(*each, old);
    run_.in().run_for(std::chrono::milliseconds(random_.below(3000)));
    if constexpr (has_promotions) steps_.transfer(next);
    const bool restarts = random_.chance(0.3);
    if (restarts) {
      group().member(next).crash();
      group().member(next).start();
    }
    run_.in().run_for(std::chrono::milliseconds(random_.below(12'000)));
    for (sim::node* each : cut) net.unblock(old, *each), net.unblock(*each, old);
    if (has_promotions && users_.may_lose && restarts) steps_.transfer(next, /*forces=*/true);  // a conflict
  }

  awaitable<void> hold_session(sim::env& env) {
    replicated::client_options brief;
    brief.session.expiry_ns = 8'000'000'000;
    any_client client(env, group().cluster(), brief);
    tally::add one;
    if (!is_long_record_over_) {
      (void)co_await client.apply(one);
      task_group watching(env.get_executor());
      watching.spawn(note_loss(client));
      one.ballast.assign(long_bytes, 'b');
      first_failure failure;
      co_await failure.of(send(client, one));
      watching.cancel();
      co_await watching.join();
      has_lost_session_ = has_lost_session_ || failure.has_failed();
      if (users_.may_lose) co_await await_followers(env);  // one that lags would miss a version in the upgrades
    }
    for (is_long_record_over_ = true;;) co_await sleep_for(env, 24h);
  }
  static awaitable<void> send(any_client& client, const tally::add& wanted) { (void)co_await client.apply(wanted); }
  awaitable<void> note_loss(any_client& client) {
    co_await client.session_lost();
    has_lost_session_ = true;
  }
  void limit_members_to(std::uint64_t bytes_per_second) {
    for (const auto& from : group().cluster().members) {
      for (const auto& to : group().cluster().members) {
        run_.in().net().limit_bandwidth(group().member(from.first), group().member(to.first), bytes_per_second);
      }
    }
  }
  /// Returns how far that member has applied, once that is at least `least`.
  awaitable<index_t> await_applied(sim::env& env, node_id id, index_t least) {
    const std::vector<address> where(1, address(group().cluster().members.at(id)));
    basic_rpc_client<sim::env> member(env,
                                      rpc_client_options(where, replicated::client_purpose, group().cluster().name));
    for (byte_buffer result;;) {
      const rpc_status status = co_await member.call(replicated::member_view_method, {}, result, 5s);
      const auto seen = read_value<replicated::member_view>(result.view());
      if (status.ok() && seen && seen->applied >= least) co_return seen->applied;
      co_await sleep_for(env, 500ms);
    }
  }
  awaitable<void> await_followers(sim::env& env) {
    const index_t at_leader = co_await await_applied(env, steps_.leader(), 0);
    for (const auto& each : group().cluster().members) (void)co_await await_applied(env, each.first, at_leader);
  }
  // It takes longer than its session's expiry, and its leader may die before it has arrived.
  void send_long_record() {
    limit_members_to(125'000);
    const sim::node& holder = run_.add("holder", [this](sim::env& env) { return hold_session(env); });
    // The leader must get it before it dies: Raft's first promise of grace needs all members.
    run_.in().net().limit_bandwidth(holder, group().member(steps_.leader()), 125'000'000);
    run_.in().net().options.buffer_bytes = 1 << 20;
    if (!users_.may_lose && random_.chance(0.6)) {
      run_.in().run_for(std::chrono::milliseconds(4000 + random_.below(8000)));
      group().member(steps_.leader()).crash();
      if constexpr (has_promotions) steps_.transfer(steps_.draw_follower());
    }
    run_.require(run_.in().run_until([this] { return is_long_record_over_; }, 120s), "a long record is stuck");
    run_.require(!has_lost_session_, "a session has ended behind a long record");
    limit_members_to(0);
  }

  template <unsigned Version>
  void upgrade_to() {
    group().template upgrade<tally::service<Engine, Version>>(3s);
    run_.require(run_.in().run_until([this] { return users_.newest.version == Version; }, 60s), "no upgrade");
    run_.in().run_for(5s);
  }
  void upgrade() {
    upgrade_to<1>();
    upgrade_to<2>();
  }

  sim::simulation& run_;
  bool is_long_record_over_ = false, has_lost_session_ = false;
  sim::random_stream random_ = run_.random("engines");
  sim::service_life<first> steps_{run_, &visit};
  users users_{run_, steps_.group()};
};

}  // namespace engines_scenario

sim::scenario raft_service_life() {
  return {"engine_raft", "one service's life under Raft", &engines_scenario::life<raft::service>::play};
}
sim::scenario sequencer_service_life() {
  return {"engine_sequencer", "the same under the sequencer", &engines_scenario::life<sequencer::service>::play};
}
sim::scenario shipping_service_life() {
  return {"engine_shipping", "the same under a leader with followers",
          &engines_scenario::life<shipping::service>::play};
}

}  // namespace lockstep::scenarios
