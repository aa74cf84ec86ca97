// The clients of `lifetime`. They are never restarted, and know every address that a member may ever have.
// In some seeds, some of them reach the members only through forwarded ports.
#pragma once

#include "../../support/gateway.hpp"
#include "checker.hpp"
#include "machine.hpp"

#include <deque>

namespace lockstep::scenarios::lifetime_scenario {

/// Writes that one client makes at once.
struct burst {
  std::int64_t count = 0;
  std::size_t bytes = 0;
  duration cost{};
  duration limit = duration::max();
};
struct burst_outcome {
  std::int64_t ok = 0;
  duration took{};
};

class clients {
 public:
  clients(sim::simulation& run, checker& by, lineage& known)
      : has_short_sessions(run.random("sessions").chance(0.3)),
        run_(run),
        checker_(by),
        known_(known),
        bulk_(&run.in().add_node("bulk")),
        holder_(&run.in().add_node("holder")) {
    if (run.random("gateway").chance(0.25)) {
      run.cover("forwarded ports");
      gateway_.emplace(run, all_addresses());
    }
    add(run, "ann", &clients::hold_locks);
    add(run, "bob", &clients::hold_locks);
    add(run, "writer", &clients::write_in_batches);
    add(run, "visitors", &clients::come_and_go);
    add(run, "reader", &clients::keep_reading);
    if (run.random("clients").chance(0.6)) add(run, "watcher", &clients::keep_watching);
    if (run.random("cache").chance(0.6)) add(run, "cache", &clients::keep_caching);
    run.run(*holder_, [this, &run](sim::env& on) { return hold_session(on, run.random("holder")); });
    run.run(*bulk_, [this, &run](sim::env& on) { return serve_bursts(on, run.random("bulk")); });
  }

  static constexpr duration short_expiry = 5s;

  const bool has_short_sessions;  ///< their renewals keep the log from being idle
  bool holds_session = has_short_sessions;
  bool may_write = true;
  std::optional<burst> ordered;  ///< until all its calls have ended
  burst_outcome last_burst;
  std::uint64_t lost_sessions = 0;  ///< of the holder

  /// The holder must have given its session up by then, as far as the members' clocks are right.
  void note_end_of(raft::session_id gone) {
    if (gone == last_held_) note_decision(run_, safety_rule::session_expiry);
    if (gone != held_ || holder_->paused()) return;
    holder_->in().at(holder_->in().elapsed() + short_expiry / 16, [this, gone, losses = lost_sessions] {
      if (gone == held_ && !holder_->paused() && losses == lost_sessions)
        fail("a session has ended while its client relies on it");
    });
  }

  [[nodiscard]] std::vector<sim::node*> hosts() const {
    std::vector<sim::node*> found{bulk_, holder_};
    if (gateway_) found.push_back(&gateway_->host);
    for (const user& each : users_) found.push_back(each.host);
    return found;
  }

  /// Call it for each machine. Its own addresses are silent for the clients behind the gateway.
  void hide(const sim::node& member) {
    for (const user& each : users_) {
      if (each.is_remote) member.in().net().block(*each.host, member);
    }
  }

  /// Names a client that has seen no write that was asked for since then. Empty: all have.
  [[nodiscard]] std::string not_beyond(const checker::moment& then) const {
    for (const user& each : users_) {
      if (each.newest_at <= then.at) return each.host->name + " is not served: " + each.error;
    }
    return {};
  }

 private:
  struct user {
    explicit user(sim::random_stream its_random) : random(its_random) {}
    sim::random_stream random;
    sim::node* host = nullptr;
    bool is_remote = false;
    duration newest_at{};  // when the newest write that it has seen was asked for
    std::string error;     // of its last failed call
  };

  void add(sim::simulation& run, const std::string& name, awaitable<void> (clients::*work)(sim::env&, user&)) {
    user& self = users_.emplace_back(run.random(name));
    self.is_remote = gateway_ && self.random.chance(0.6);
    if (self.is_remote) run.tell(name + " has only forwarded ports");
    self.host = &run.add(name, [this, work, &self](sim::env& on) { return (this->*work)(on, self); });
  }

  static std::vector<address> all_addresses() {
    std::vector<address> all;
    for (node_id id = 1; id <= machine_count; ++id) {
      for (const bool has_moved : {false, true}) all.emplace_back(address_of(id, has_moved));
    }
    return all;
  }

  raft::client_options draw_options(user& self) const {
    raft::client_options options;
    options.members = shuffled(self.random, self.is_remote ? gateway_->doors : all_addresses());
    if (has_short_sessions && self.random.chance(0.3)) options.session.expiry_ns = short_expiry.count();
    return options;
  }

  void note_service(user& self, const entry& it) const { self.newest_at = checker_.asked_at(it); }

  awaitable<void> write(office_client& by, user& self, duration lease = 0s, duration alarm = 0s) {
    if (!may_write) co_return;
    enter wanted;
    const std::size_t bytes = self.random.below(self.random.chance(0.1) ? 5000 : 400);
    wanted.memo = std::to_string(self.random()) + std::string(bytes, 'm');
    wanted.lease = lease;
    wanted.alarm = alarm;
    const duration limit = 1ms + up_to(self.random, self.random.chance(0.1) ? 20ms : 20s);
    (void)co_await send(by, self, wanted, limit);
  }

  awaitable<raft::call_effect> send(office_client& by, user& self, enter& wanted, duration limit) {
    wanted.id = checker_.begin(wanted);
    try {
      const entry answer = co_await by.apply(wanted, limit);
      checker_.acknowledged(wanted.id, answer);
      note_service(self, answer);
      co_return raft::call_effect::applied;
    } catch (const raft::call_error& error) {
      checker_.failed(wanted.id, error);
      self.error = error.what();
      co_return error.effect();
    }
  }

  awaitable<void> write_in_burst(office_client& by, user& self) {
    enter wanted;
    wanted.memo = std::to_string(self.random()) + std::string(ordered->bytes, 'm');
    wanted.cost = ordered->cost;
    const raft::call_effect effect = co_await send(by, self, wanted, ordered->limit);
    if (effect == raft::call_effect::applied) ++last_burst.ok;
  }

  awaitable<void> serve_bursts(sim::env& on, sim::random_stream random) {
    user self(random);
    self.host = bulk_;
    for (office_client client(on, group_, draw_options(self));; ordered.reset()) {
      while (!ordered) co_await sleep_for(on, 500ms);
      enter first;  // finds the leader
      (void)co_await send(client, self, first, duration::max());
      last_burst = {};
      const time_point began = on.now();
      task_group together(on.get_executor());
      for (std::int64_t left = ordered->count; left != 0; --left) together.spawn(write_in_burst(client, self));
      co_await together.join();
      last_burst.took = on.now() - began;
    }
  }

  awaitable<void> hold_session(sim::env& on, sim::random_stream random) {
    user self(random);
    self.host = holder_;
    raft::client_options options = draw_options(self);
    options.session.expiry_ns = short_expiry.count();
    for (;; held_ = 0) {
      while (!holds_session) co_await sleep_for(on, 1s);
      office_client client(on, group_, options);
      task_group holding(on.get_executor());
      holding.spawn(hold(on, client, self));
      while (holds_session) co_await sleep_for(on, 1s);
      holding.cancel();
      co_await holding.join();
    }
  }
  awaitable<void> hold(sim::env& on, office_client& client, user& self) {
    for (;; held_ = 0) {
      co_await sleep_for(on, 1s);
      enter first;
      (void)co_await send(client, self, first, 5s);
      last_held_ = held_ = client.untyped().session();
      co_await client.untyped().session_lost(held_);
      if (held_ != 0) ++lost_sessions;
    }
  }

  awaitable<void> read(office_client& by, user& self) {
    const checker::moment asked = checker_.now();
    const look newest;
    try {
      const page got = co_await by.read(newest, 10s);
      checker_.read(asked, got);
      if (!got.newest.empty()) note_service(self, got.newest.back());
    } catch (const raft::call_error& error) {
      self.error = error.what();
    }
  }

  awaitable<void> hold_locks(sim::env& on, user& self) {
    office_client client(on, group_, draw_options(self));
    for (;;) {
      co_await sleep_for(on, up_to(self.random, 2s));
      const duration lease = 1s + up_to(self.random, 40s);
      const duration alarm = self.random.chance(0.1) ? 1s + up_to(self.random, 30s) : 0s;
      co_await write(client, self, lease, alarm);
    }
  }

  awaitable<void> write_in_batches(sim::env& on, user& self) {
    office_client client(on, group_, draw_options(self));
    for (;;) {
      co_await sleep_for(on, up_to(self.random, 1500ms));
      task_group together(on.get_executor());
      for (std::uint64_t count = self.random.between(1, 4); count != 0; --count) together.spawn(write(client, self));
      co_await together.join();
    }
  }

  // Opens many sessions, and uses each rarely.
  awaitable<void> come_and_go(sim::env& on, user& self) {
    const std::size_t most = self.random.between(1, 8);
    for (std::deque<office_client> present;;) {
      co_await sleep_for(on, up_to(self.random, 600ms));
      if (!may_write) continue;
      const bool is_new = present.empty() || self.random.chance(0.6);
      if (is_new) present.emplace_back(on, group_, draw_options(self));
      office_client& client = is_new ? present.back() : present[self.random.below(present.size())];
      co_await write(client, self);
      if (self.random.chance(0.2)) co_await read(client, self);
      if (present.size() <= most) continue;
      if (self.random.chance(0.3)) co_await present.front().close();
      present.pop_front();
    }
  }

  awaitable<void> keep_reading(sim::env& on, user& self) {
    office_client client(on, group_, draw_options(self));
    for (;;) {
      co_await sleep_for(on, up_to(self.random, 2s));
      co_await read(client, self);
    }
  }

  awaitable<void> keep_watching(sim::env& on, user& self) {
    raft::client_options options = draw_options(self);
    bool has_outage = false, do_outages_alternate = true;
    options.on_watch_outage = [&](const replicated::watch_outage& it) {
      do_outages_alternate = do_outages_alternate && it.is_over == has_outage;
      has_outage = !it.is_over;
    };
    office_client client(on, group_, options);
    auto watch = client.watch();
    for (checker::watch_position at;;) {
      const raft::watched<entry> next = co_await watch.next();
      if (!do_outages_alternate || has_outage) fail("a watch has not reported the end of each outage");
      checker_.watched(at, next);
      if (next.change) note_service(self, *next.change);
    }
  }

  // Reads often, and sometimes watches from one of its reads: preferably from one that the journal lacks.
  awaitable<void> keep_caching(sim::env& on, user& self) {
    for (;;) {
      const unsigned era = known_.era;
      std::deque<office_client> some;  // they stay with different members
      while (some.size() < 3) some.emplace_back(on, group_, draw_options(self));
      office_client& client = some.front();
      std::vector<raft::answer_at<page>> reads;
      for (std::uint64_t left = self.random.between(1, 60); left != 0; --left) {
        co_await sleep_for(on, up_to(self.random, 400ms));
        co_await read_for_cache(some[left % some.size()], self, reads);
      }
      const auto is_missing = [this](const auto& it) { return !checker_.is_in_journal(it.answer.newest.back()); };
      const auto missing = std::find_if(reads.begin(), reads.end(), is_missing);
      if (reads.empty()) continue;
      const raft::answer_at<page>& from = missing != reads.end() ? *missing : reads[self.random.below(reads.size())];
      checker::watch_position at{from.answer.newest.back()};
      auto watch = client.watch({}, from.index);
      const raft::watched<entry> next = co_await watch.next();
      if (known_.era != era) continue;  // a new watch does not know from which group its index is
      checker_.watched(at, next);
      note_decision(run_, safety_rule::watch_after_read);
    }
  }
  awaitable<void> read_for_cache(office_client& by, user& self, std::vector<raft::answer_at<page>>& reads) {
    const checker::moment asked = checker_.now();
    const look newest;
    const bool is_stale = self.random.chance(0.95);
    try {
      auto asking = is_stale ? by.read_stale(newest, 1s) : by.read_at(newest, 1s);
      const raft::answer_at<page> got = co_await std::move(asking);
      is_stale ? checker_.read_stale(got) : checker_.read(asked, got.answer);
      if (got.answer.newest.empty()) co_return;
      note_service(self, got.answer.newest.back());
      reads.push_back(got);
    } catch (const raft::call_error& error) {
      self.error = error.what();
    }
  }

  sim::simulation& run_;
  checker& checker_;
  lineage& known_;
  sim::node* const bulk_;
  sim::node* const holder_;
  std::optional<test::gateway> gateway_;
  raft::session_id held_ = 0;  // while the holder relies on it
  raft::session_id last_held_ = 0;
  const raft::cluster group_{cluster_name, {}};
  std::deque<user> users_;
};

}  // namespace lockstep::scenarios::lifetime_scenario
