// The procedure of `lifetime` that replaces all members, under clients that were given only one of them.
#pragma once

#include "members.hpp"

namespace lockstep::scenarios::lifetime_scenario {

class turnover {
 public:
  explicit turnover(site& in) : in_(in) {}

  static bool is_possible(site& in) { return 2 * in.member_ids.size() < machine_count; }

  void perform() {
    in_.users.may_write = true;
    in_.secure();
    site::machines by_age = in_.members();
    add("the busy client", habit::reads);
    add("the stale reader", habit::reads_stale);
    add("the idle client", habit::rests);
    add("the watching client", habit::watches);
    await_clients();
    for (machine* next : in_.outsiders()) {
      (void)bring_in(in_, *next, /*may_stop=*/false);
      by_age.push_back(next);
      in_.pass(15s);  // an idle client leaves a dead member, and asks another one
      in_.await_health();
      retire(in_, *by_age.front());
      by_age.erase(by_age.begin());
    }
    is_over_ = true;
    unserved_ = names_;
    await_clients();
  }

 private:
  enum class habit : std::uint8_t { reads, reads_stale, rests, watches };

  void add(const std::string& name, habit its) {
    raft::client_options options;
    options.members.emplace_back(in_.members().front()->where);
    names_.insert(name);
    unserved_.insert(name);
    in_.run.add("guest" + std::to_string(names_.size()),
                [=, this](sim::env& on) { return use(on, options, name, its); });
  }
  void await_clients() {
    in_.insist("the group is healthy",
               [this] { return unserved_.empty() ? "" : *unserved_.begin() + " is not served"; });
  }

  awaitable<void> read(office_client& by) {
    const checker::moment asked = in_.check.now();
    const page got = co_await by.read(newest_);
    in_.check.read(asked, got);
  }

  // In the end it uses both of its connections, one of them for the first time.
  awaitable<void> use(sim::env& on, raft::client_options options, std::string name, habit its) {
    office_client client(on, raft::cluster(cluster_name, {}), options);
    auto changes = client.untyped().watch();
    for (bool is_first = true; !is_over_; is_first = false) {
      if (its == habit::watches) (void)co_await changes.next();
      if (its == habit::reads || (its == habit::rests && is_first)) co_await read(client);
      if (its == habit::reads_stale) (void)co_await client.read_stale(newest_);
      if (is_first) unserved_.erase(name);
      if (its != habit::watches) co_await sleep_for(on, 500ms);
    }
    co_await read(client);
    (void)co_await changes.next();
    unserved_.erase(name);
    co_await sleep_for(on, 24h);
  }

  site& in_;
  const look newest_{};
  std::set<std::string> names_;
  std::set<std::string> unserved_;
  bool is_over_ = false;
};

}  // namespace lockstep::scenarios::lifetime_scenario
