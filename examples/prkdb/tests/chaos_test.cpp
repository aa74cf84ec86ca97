// Each topology under the simulator's faults: crashes, power losses, partitions, wrong clocks, full and failing disks.
// Afterwards all nodes are equal and have every acknowledged write.

#include "prkdb/tests/sites.hpp"

namespace lockstep::prkdb {
namespace {

class chaos_run {
 public:
  explicit chaos_run(sim::simulation& run) : run_(run), random_(run.random("prkdb")) {}

  trio& add_trio() {
    trio& made = trios_.emplace_back();
    made.place_in(run_.in());
    for (site& each : made.sites) {
      each.kept.retain_bytes = std::uint64_t{8} << random_.between(10, 15);
      each.config.mode = static_cast<delivery>(random_.below(3));
      each.config.timing.backoff_max = 2s;
      each.background = [this](site::process& at) { return keep_writing(at); };
      sites_.push_back(&each);
    }
    return made;
  }

  strategy any_strategy() {
    // Neither commutative nor associative.
    const auto odd = [](const std::optional<order>& earlier, std::optional<order> later) {
      if (earlier && later) later->cents = 2 * earlier->cents + later->cents;
      return later;
    };
    return std::array{last_write(), field_by_field(), resolve_with<order>(odd)}[random_.below(3)];
  }

  /// Each second an operator may promote a follower, and makes fenced leaders follow.
  void operate(trio& of) {
    for (site& each : of.sites) {
      if (!each.is_up() || each.machine->paused()) continue;
      if (each.status().fenced) {
        of.follow_any(each);
        each.machine->crash();
        each.machine->start();
      } else if (each.leads()) {
        each.config.leader_address.reset();
      } else if (is_writing_ ? random_.chance(0.05) : !of.a.leads() && !of.b.leads() && !of.c.leads()) {
        each.begin(each.live().manager.promote());
      }
    }
    run_.in().at(run_.in().elapsed() + 1s, [this, &of] { operate(of); });
  }

  void play() {
    for (site* each : sites_) run_.run(*each->machine, [each](env& in) { return site::program(in, *each); });
    run_.chaos();
    run_.calm();
    run_.in().run_for(8s);
    is_writing_ = false;
    run_.in().run_for(40s);
    run_.require(violation_);
    run_.require(!acknowledged_.empty(), "no write was acknowledged");
    const contents agreed = sites_[0]->all();
    for (site* each : sites_) {
      run_.require(each->status().health.error);
      run_.require(each->all() == agreed, each->machine->name + " differs");
    }
    for (const std::uint64_t id : acknowledged_)
      run_.require(agreed.contains("order " + std::to_string(id)), "order " + std::to_string(id) + " is lost");
  }

  /// With one leader at a time, each update of the counter counts once.
  void check_counter() {
    const std::uint64_t counted = sites_[0]->get(0).value().cents;
    run_.require(counted >= updates_ && counted <= updates_ + doubtful_updates_, "the counter is wrong");
  }

 private:
  awaitable<void> write_once(collection<order> orders) {
    order next{++last_id_, std::string(random_.below(200), 'x'), random_.below(3)};
    (void)co_await orders.put(next);
    acknowledged_.push_back(next.id);
    next.id = random_.between(1, 4);
    if (random_.chance(0.2)) {
      (void)co_await orders.remove(next.id);
    } else {
      (void)co_await orders.put(next);
    }
    const auto add = [](order& counter) { ++counter.cents; };
    ++doubtful_updates_;
    (void)co_await orders.update(0, add);
    --doubtful_updates_;
    ++updates_;
  }

  awaitable<void> write_new(collection<order> orders) try {
    const order next{++last_id_, "bob", 1};
    (void)co_await orders.put(next);
    acknowledged_.push_back(next.id);
  } catch (const error&) {
    // Not acknowledged.
  }

  /// The writes overlap, and so travel in a batch.
  awaitable<void> write_as_client(env& in, std::shared_ptr<endpoint> leader) {
    task_group together(in.get_executor());
    for (int i = 0; i < 4; ++i) together.spawn(write_new(collection<order>(leader)));
    co_await together.join();
  }

  /// In one region, a version names one write at all nodes and times.
  awaitable<void> check_version(collection<order> orders) {
    const change<order> found = co_await orders.get_versioned(random_.between(1, 4));
    if (!found.value || trios_.size() != 1) co_return;
    const std::string value = collection<order>::putting(*found.value).value.value();
    if (values_.emplace(std::pair(found.key, found.version), value).first->second != value)
      violation_ = "two writes have one version";
  }

  awaitable<void> keep_writing(site::process& at) {
    const std::shared_ptr<endpoint> self = connect(at.in, at.manager.self().address);
    for (node_status before; is_writing_;) {
      node_status now = at.manager.get_status();
      if (now.health.lag_seconds < 0 || now.health.outbox_drift > 100'000)
        violation_ = now.id + ": lag or drift is negative";
      if (now.applied["order"] < before.applied["order"] || now.state.error_count < before.state.error_count)
        violation_ = now.id + ": a counter fell";
      before = now;
      try {
        if (now.leads) co_await write_once(at.db.collection<order>());
        if (now.leads && random_.chance(0.1)) co_await write_as_client(at.in, self);
        co_await check_version(at.db.collection<order>());
      } catch (const error&) {
        // Not acknowledged.
      }
      co_await sleep_for(at.in, std::chrono::milliseconds(random_.below(400)));
    }
  }

  sim::simulation& run_;
  sim::random_stream random_;
  std::deque<trio> trios_;
  std::vector<site*> sites_;
  bool is_writing_ = true;
  std::uint64_t last_id_ = 100;
  std::vector<std::uint64_t> acknowledged_;
  std::map<std::pair<std::uint64_t, index_t>, std::string> values_;  // by key and version
  std::uint64_t updates_ = 0;
  std::uint64_t doubtful_updates_ = 0;
  std::optional<std::string> violation_;
};

TEST(prkdb_faults, followers_end_with_all_that_their_leader_has_acknowledged) {
  explore_seeds<chaos_run>([](chaos_run& run) {
    run.add_trio().as_leader_and_followers();
    run.play();
    run.check_counter();
  });
}

TEST(prkdb_faults, with_a_strategy_no_write_is_lost_by_promotions_at_any_time) {
  explore_seeds<chaos_run>([](chaos_run& run) {
    trio& all = run.add_trio();
    all.resolve_by(run.any_strategy());
    for (site& each : all.sites) each.config.followers = all.others(each);
    all.follow_any(all.b);
    all.follow_any(all.c);
    run.operate(all);
    run.play();
  });
}

TEST(prkdb_faults, a_cluster_loses_no_acknowledged_write) {
  explore_seeds<chaos_run>([](chaos_run& run) {
    run.add_trio().as_cluster();
    run.play();
    run.check_counter();
  });
}

TEST(prkdb_faults, three_leaders_and_a_cluster_end_equal_as_regions) {
  const auto scenario = [](chaos_run& run) {
    trio& leaders = run.add_trio();
    trio& cluster = run.add_trio();
    const strategy by = run.any_strategy();
    leaders.resolve_by(by);
    cluster.resolve_by(by);
    leaders.as_regions();
    cluster.as_cluster();
    leaders.a.config.regions.push_back({"cluster", "n4:1,n5:1,n6:1"});
    for (site& each : cluster.sites) each.config.regions = {leaders.b.config.self_node};
    run.play();
  };
  explore_seeds<chaos_run>(scenario, 5);
}

}  // namespace
}  // namespace lockstep::prkdb
