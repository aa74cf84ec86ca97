// A state on a leader with followers through its whole life, with an operator who follows docs/shipping.md, or an
// elector in the operator's place. See state_life.hpp.
#include "state_life.hpp"

namespace lockstep::scenarios {
namespace state_group {

class shipped_life final : public life<by_shipping> {
 public:
  explicit shipped_life(sim::simulation& run) : life(run) {
    options.min_followers = std::array<std::size_t, 5>{0, 0, 1, 1, 2}[random_.below(5)];
    if (options.min_followers != 0 && random_.chance(0.25)) {
      run.cover("elector");
      beside = [this](process& self, node_id id) { return promote_when_elected(self, id); };
      return;
    }
    procedures_.emplace_back("handover", [this] { hand_over(any()); });
    procedures_.emplace_back("two promotions", [this] { promote_two(); });
    if (options.min_followers == 1) procedures_.emplace_back("too few members", [this] { promote_without_best(); });
    if (options.min_followers == 0) procedures_.emplace_back("lone successor", [this] { promote_beside_paused(); });
    procedures_.emplace_back("other guarantee", [this] { start_with_other_guarantee(); });
    for (int twice = 0; twice < 2; ++twice) {
      procedures_.emplace_back("failover", [this] { fail_over(); });
      procedures_.emplace_back("dead successor", [this] { lose_successor(); });
    }
  }

 private:
  struct promotion {
    bool has_ended = false;
    std::optional<std::string> loss;  // none: refused
  };

  [[nodiscard]] node_id leader() const override {
    for (node_id id = 1; id <= 3; ++id) {
      if (at(id) && at(id)->member->leads()) return id;
    }
    return 0;
  }
  [[nodiscard]] bool acknowledges_alone() const override { return options.min_followers == 0; }

  // --- promotions

  awaitable<void> promote_at(process& self, bool forces, std::shared_ptr<promotion> result) {
    try {
      result->loss = co_await self.member->promote(forces);
    } catch (const shipping::error& why) {
      run_.tell(why.what());
      has_conflict_ = std::string_view(why.what()).find("two histories") != std::string_view::npos;
    }
    result->has_ended = true;
  }
  std::shared_ptr<promotion> ask(node_id id, bool forces = false) {
    run_.tell("promote " + machine(id).name + (forces ? " by force" : ""));
    auto result = std::make_shared<promotion>();
    if (at(id)) at(id)->jobs.spawn(promote_at(*at(id), forces, result));
    return result;
  }
  std::optional<std::string> promote(node_id id, bool forces = false) {
    (void)comes_true([&] { return at(id) != nullptr; }, 20s);
    const auto result = ask(id, forces);
    run_.require(run_.in().run_until([&] { return result->has_ended; }, 60s), "promote() does not end");
    return result->loss;
  }

  awaitable<void> promote_when_elected(process& self, node_id id) {
    mesh_options naming;
    naming.cluster = "electors";
    naming.id = id;
    basic_mesh<sim::env> mesh(self.env, naming);
    election::elector_options electing;
    electing.directory = "/election";
    electing.members = {1, 2, 3};
    const auto elector = co_await election::basic_elector<sim::env>::open(self.env, electing, mesh);
    server_options serving;
    serving.channel = mesh.hello();
    basic_server<sim::env> server(self.env, address(machine(id).name, 2), serving);
    server.on("mesh", [&mesh](basic_channel<sim::env>& from) { return mesh.serve(from); });
    mesh.set_members({{1, address("n1:2")}, {2, address("n2:2")}, {3, address("n3:2")}});
    task_group running(self.env.get_executor());
    running.spawn(server.run());
    running.spawn(elector->run());
    running.spawn(keep_promoting(self, *elector));
    first_failure failure;
    co_await failure.of(running.join_passing_cancellation());
    co_await this_coro::reset_cancellation_state();
    co_await failure.of(elector->close());
    co_await mesh.close();
    co_await server.close();
    failure.rethrow();
  }
  awaitable<void> keep_promoting(process& self, election::basic_elector<sim::env>& elector) {
    for (const auto result = std::make_shared<promotion>();;) {
      if (elector.leads()) co_await promote_at(self, false, result);
      co_await sleep_for(self.env, 200ms);
    }
  }

  // Without min_followers, a later epoch replaces the writes that no member had which its leader could reach.
  void excuse_all_but(std::set<std::uint64_t> held) {
    excuse([this, held = std::move(held)](std::uint64_t write) {
      return !held.contains(write) && sent.at(write).at.epoch < at(1)->member->at().epoch;
    });
  }

  bool help() override {
    if (!may_need_promotion_ || beside) return false;
    return promote(any()) || (may_need_force_ && has_conflict_ && promote(any(), true));
  }
  void has_settled() override { may_need_promotion_ = may_need_force_ = false; }
  void has_lost_disk(node_id of) override { may_need_promotion_ = of == leader(); }

  void grow_old() override {
    if (beside || !random_.chance(0.4)) return;
    run_.cover("strain");
    strain();
    is_writing = true;
    hand_over(any());
    settle();
  }

  void during_faults() override {
    for (std::uint64_t left = beside ? 0 : random_.below(4); left != 0; --left) {
      pass_up_to(5s);
      const node_id next = any();
      may_need_force_ = acknowledges_alone();
      may_need_promotion_ = true;
      if (acknowledges_alone()) excuse_all_but(held_by({next}));
      ask(next);
    }
    pass_up_to(5s);
  }

  // --- the procedures

  void hand_over(node_id to) { run_.require(promote(to) == "" && leader() == to, "the leader has not handed over"); }

  void promote_two() {
    const node_id one = any();
    const auto first = ask(one);
    if (random_.chance(0.5)) pass_up_to(50ms);
    const auto second = ask(any_but(one));
    run_.require(comes_true([&] { return first->has_ended && second->has_ended; }, 60s), "promote() does not end");
  }

  // The successor may be the member that lags. The old leader dies, or loses its path to one member or to both.
  void fail_over() {
    const node_id old = leader(), next = any_but(old), other = third(old, next);
    if (random_.chance(0.6)) machine(any_but(old)).crash();
    pass_up_to(4s);
    const std::uint64_t fate = random_.below(3);
    if (fate == 0) machine(old).crash();
    if (fate == 1) run_.in().net().isolate(machine(old));
    if (fate == 2) run_.in().net().block(machine(old), machine(next));
    start(next);
    start(other);
    (void)comes_true([&] { return at(next) && at(other); }, 20s);
    pass_up_to(2s);
    if (acknowledges_alone()) excuse_all_but(held_by({next, other}));
    run_.require(promote(next).has_value(), "a promotion with two of three members was refused");
    if (options.min_followers < 2) run_.require(takes_writes(20s), "the successor takes no writes");
    pass_up_to(8s);
    if (fate == 1) run_.in().net().rejoin(machine(old));
    if (fate == 2) run_.in().net().unblock(machine(old), machine(next));
    start(old);
    if (random_.chance(0.5)) return;
    settle();
    run_.cover("failback");
    hand_over(old);
  }

  // A member is promoted unheard, and fails before its first write. It returns when the others have gone on.
  void lose_successor() {
    settle();
    const node_id old = leader(), lost = any_but(old), other = third(old, lost);
    machine(old).crash();
    machine(other).crash();
    for (std::uint64_t left = 1 + random_.below(2); left != 0; --left) (void)promote(lost, random_.chance(0.5));
    machine(lost).crash();
    start(old);
    start(other);
    run_.in().run_for(3s);
    if (random_.chance(0.7)) {
      const node_id second = any_but(lost);
      run_.require(promote(second, random_.chance(0.3)).has_value(), "no second choice");
    }
    is_writing = true;
    pass_up_to(8s);
    start(lost);
  }

  // Two leaders meet while the earlier one's follower leaves it, so each may see a reason to give way.
  void promote_beside_paused() {
    const node_id old = leader(), lagging = any_but(old), other = third(old, lagging);
    std::set<std::uint64_t> held = held_by({lagging});
    machine(lagging).crash();
    run_.require(takes_writes(20s), "two members take no writes");
    is_writing = false;
    pass_up_to(2s);
    excuse_all_but(std::move(held));
    for (const node_id id : {old, other}) machine(id).pause();
    start(lagging);
    run_.require(promote(lagging).has_value(), "a promotion without min_followers needs another member");
    pass_up_to(2s);
    for (const node_id id : {old, other}) machine(id).resume();
    pass_up_to(random_.chance(0.5) ? 5ms : 1000ms);
    if (random_.chance(0.5)) machine(other).crash();
    pass_up_to(5s);
    start(other);
  }

  // The leader is down or has lost its disk, and the one follower that has all writes is down.
  void promote_without_best() {
    const node_id old = leader(), lagging = any_but(old), best = third(old, lagging);
    machine(lagging).crash();
    run_.require(takes_writes(20s), "two members take no writes");
    machine(best).crash();
    machine(old).crash();
    if (random_.chance(0.6)) {
      machine(old).storage = sim::disk();
      start(old);
    }
    start(lagging);
    pass_up_to(3s);
    (void)promote(lagging);
    pass_up_to(3s);
    start(old);
    start(best);
    may_need_promotion_ = true;
  }

  void start_with_other_guarantee() {
    const node_id id = any_but(leader());
    const std::size_t right = std::exchange(options.min_followers, (options.min_followers + 1 + random_.below(2)) % 3);
    machine(id).crash();
    if (random_.chance(0.5)) machine(id).storage = sim::disk();
    const auto on_end = std::exchange(run_.on_end, [](sim::node&) {});
    start(id);
    run_.require(!comes_true([&] { return is_ready(id); }, 3s), "a member with another min_followers is ready");
    run_.require(!at(id) || !promote(id), "a member with another min_followers was promoted");
    machine(id).crash();
    run_.on_end = on_end;
    options.min_followers = right;
    start(id);
  }

  bool may_need_promotion_ = false;  // the leader's disk was lost, or a fault may have interrupted a promotion
  bool may_need_force_ = false;      // two leaders may both have taken writes
  bool has_conflict_ = false;        // the reason for the last refusal
};

}  // namespace state_group

sim::scenario shipped_state() {
  return {"shipping", "a state on a leader with followers, and promotions in the midst of faults",
          &state_group::live<state_group::shipped_life, true>};
}
sim::scenario shipping_lifetime() {
  return {"lifetime_shipping", "a state on a leader with followers through promotions and replaced disks",
          &state_group::live<state_group::shipped_life>};
}

}  // namespace lockstep::scenarios
