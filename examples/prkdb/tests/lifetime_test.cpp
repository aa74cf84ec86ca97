// A leader whose followers are learned, through joins, changes of min_followers, replaced disks and slow links.
// Each round promotes a follower that was down during the changes. No acknowledged write may be lost.

#include "prkdb/tests/sites.hpp"

namespace lockstep::prkdb {
namespace {

class growing_group {
 public:
  explicit growing_group(sim::simulation& run) : run_(run), random_(run.random("life")) {
    for (trio& three : machines_) {
      three.place_in(run.in());
      for (site& each : three.sites) spare_.push_back(&each);
    }
    const std::uint64_t slowest_ms = random_.chance(0.5) ? 1 : 300;
    const std::uint64_t bytes_per_second = std::uint64_t{125'000} << run.random("rate").below(10);
    for (site* from : spare_) {
      from->config.timing.backoff_max = 2s;
      from->config.mode = delivery::push;
      for (const site* to : spare_) {
        run.in().net().limit_bandwidth(*from->machine, *to->machine, bytes_per_second);
        run.in().net().delay(*from->machine, *to->machine, std::chrono::milliseconds(random_.below(slowest_ms)));
      }
    }
  }

  void play() {
    leader_ = &take_spare();
    restart_leader_with(1);
    join();
    settle();
    for (int round = 0; round < 3; ++round) {
      site& restored = any_follower();
      sim::disk older = random_.chance(0.5) ? restored.machine->storage.process_crash() : sim::disk();
      site& absent = any_follower();
      change_without(absent);
      fail_over_to(absent);
      settle();
      if (&restored == leader_ || !restored.config.leader_address) continue;
      restored.machine->crash();
      restored.machine->storage = std::move(older);
      restored.start();
      settle();
    }
  }

 private:
  void pass_up_to(duration most) { run_.in().run_for(most / 1000 * static_cast<int>(random_.below(1000))); }
  site& take_spare() {
    members_.push_back(spare_.front());
    spare_.erase(spare_.begin());
    return *members_.back();
  }
  site& any_follower() {
    for (;;) {
      site* const one = members_[random_.below(members_.size())];
      if (one != leader_) return *one;
    }
  }
  void join() {
    site& added = take_spare();
    added.config.leader_address = leader_->config.self_node.address;
    added.start();
  }
  void restart_leader_with(std::size_t min_followers) {
    const replication_config usual = leader_->config;
    leader_->config.min_followers = min_followers;
    leader_->config.lowers_min_followers = true;
    leader_->restart();
    leader_->config = usual;
  }

  bool write_at(site& node) {
    const std::uint64_t id = ++last_id_;
    if (failure_of([&] { node.put_orders(id, id); }).first) return false;
    acknowledged_.push_back(id);
    return true;
  }

  // A lowering without that follower could be forced, and it must not be promoted then.
  void change_without(site& absent) {
    absent.machine->crash();
    for (std::uint64_t left = random_.below(3); left != 0 && !spare_.empty(); --left) join();
    run_.in().run_for(10s);
    const std::size_t counting = leader_->status().members.size();
    const bool may_lower = counting > 3 || leader_->status().min_followers == 1;
    if (counting > 2 && random_.chance(0.5)) restart_leader_with(may_lower ? 1 + random_.below(2) : 2);
    run_.in().run_for(15s);
    for (int writes = 0; writes < 3; ++writes) {
      if (random_.chance(0.4)) any_follower().machine->crash();
      write_at(*leader_);
    }
  }

  void fail_over_to(site& next) {
    for (site* each : members_) {
      if (each == leader_ || random_.chance(0.7)) each->machine->crash();
    }
    next.start();
    for (std::vector<site*> rest = members_; !rest.empty();) {
      if (!next.leads()) (void)failure_of([&] { next.promote(); });
      site* const back = rest[random_.below(rest.size())];
      std::erase(rest, back);
      if (!back->is_up()) back->start();
      for (int writes = 0; writes < 3; ++writes) {
        pass_up_to(3s);
        write_at(random_.chance(0.8) ? next : *back);
      }
    }
  }

  void settle() {
    std::string trouble;
    for (int seconds = 0; seconds == 0 || !trouble.empty(); ++seconds) {
      run_.require(seconds < 60, "the group does not work:" + std::exchange(trouble, {}));
      run_.in().run_for(1s);
      for (site* each : members_) {
        if (each->leads()) leader_ = each;
        if (!each->is_healthy()) trouble += " " + each->machine->name + ": " + each->status().health.error.value_or("");
      }
      if (trouble.empty() && !write_at(*leader_)) trouble = " it takes no write";
    }
    run_.in().run_for(5s);
    for (site* each : members_) {
      for (const std::uint64_t id : acknowledged_)
        run_.require(each->get(id).has_value(), each->machine->name + " lacks order " + std::to_string(id));
    }
  }

  sim::simulation& run_;
  sim::random_stream random_;
  std::array<trio, 2> machines_;
  std::vector<site*> spare_, members_;
  site* leader_ = nullptr;
  std::uint64_t last_id_ = 0;
  std::vector<std::uint64_t> acknowledged_;
};

TEST(prkdb_lifetime, a_successor_that_has_missed_changes_of_the_group_loses_no_write) {
  explore_seeds<growing_group>([](growing_group& group) { group.play(); });
}

}  // namespace
}  // namespace lockstep::prkdb
