// Sessions and timers: what happens as log time passes.
#include "each_engine.hpp"

namespace lockstep::raft::test::timing {
namespace {

struct hold {
  std::string key;
  duration lease = duration::max();
};
struct is_held {
  std::string key;
};
struct expired {
  std::string key;
  duration late{};  // how long after its lease's end the state was called
};

struct leases {
  using change = expired;
  struct holder {
    session_id session = 0;
    std::optional<log_time> until;
  };
  std::map<std::string, holder> all;

  void apply(const hold& it, const context& now) {
    all[it.key] = {now.session, std::nullopt};
    if (it.lease != duration::max()) all[it.key].until = saturating_add(now.time, it.lease);
  }
  [[nodiscard]] bool read(const is_held& it) const { return all.contains(it.key); }
  void session_ended(session_id gone, const context&, publisher<expired>& out) {
    std::erase_if(all, [&](const auto& each) {
      if (each.second.session == gone) out.publish({each.first});
      return each.second.session == gone;
    });
  }

  [[nodiscard]] std::optional<log_time> next_deadline() const {
    std::optional<log_time> first;
    for (const auto& [key, each] : all) {
      if (each.until && (!first || each.until < first)) first = each.until;
    }
    return first;
  }
  void on_deadline(const context& now, publisher<expired>& out) {
    std::erase_if(all, [&](const auto& each) {
      const bool is_over = each.second.until && each.second.until <= now.time;
      if (is_over) out.publish({each.first, now.time - *each.second.until});
      return is_over;
    });
  }
};
using leasing = service<leases, hold, is_held>;

// Its deadline never advances.
struct stuck {
  std::int64_t calls = 0;
  std::int64_t apply(const hold&, const context&) const { return calls; }
  [[nodiscard]] std::optional<log_time> next_deadline() const { return log_time(); }
  void on_deadline(const context&) { ++calls; }
};

class service_time : public engine_fixture {
 protected:
  static client_options expiring_after(duration expiry) {
    client_options options;
    options.session.expiry_ns = static_cast<std::uint64_t>(expiry.count());
    return options;
  }
  bool holds(const std::string& key) {
    auto reader = client_of<leasing>();
    return get(reader.read(is_held{key}));
  }
  /// A client takes a key, and ends without close().
  void take_and_vanish(const std::string& key, client_options options = client_options()) {
    auto client = client_of<leasing>(std::move(options));
    get(client.apply(hold{key}));
  }
  void take_and_vanish_with(const hold& lease) {
    auto client = client_of<leasing>(expiring_after(1h));
    get(client.apply(lease));
  }
};

INSTANTIATE_TEST_SUITE_P(under, service_time, all_engines(), engine_name);

TEST_P(service_time, each_session_has_its_own_expiry) {
  start<leasing>();
  take_and_vanish("long", expiring_after(1min));
  take_and_vanish("brief", expiring_after(2s));
  take_and_vanish("later");
  EXPECT_TRUE(holds("brief"));
  run.in().run_for(2100ms);
  EXPECT_FALSE(holds("brief")) << "and no request was needed";
  EXPECT_TRUE(holds("long"));
  expect_no_divergence();
  run.in().run_for(1min);
  EXPECT_FALSE(holds("long"));
}

TEST_P(service_time, a_lease_beyond_the_end_of_log_time_does_not_expire) {
  start<leasing>();
  auto holder = client_of<leasing>();
  const hold wanted{"mine", duration::max() - 1ns};
  get(holder.apply(wanted));
  run.in().run_for(1min);
  EXPECT_TRUE(holds("mine"));
  expect_no_divergence();
}

TEST_P(service_time, clients_that_come_and_go_evict_no_session) {
  start<leasing>();
  auto holder = client_of<leasing>();
  get(holder.apply(hold{"mine"}));
  client_options greedy;
  greedy.session.max_sessions = 1;
  for (int i = 0; i < 1030; ++i) take_and_vanish("other", i % 2 == 0 ? greedy : client_options());
  EXPECT_TRUE(holds("mine"));
}

TEST_P(service_time, a_full_group_refuses_new_sessions_until_one_ends) {
  group.member_options().max_sessions = 2;
  start<leasing>();
  take_and_vanish("first");
  take_and_vanish("second", expiring_after(5s));
  auto third = client_of<leasing>();
  const call_error refused = failure_of(third.apply(hold{"third"}));
  EXPECT_EQ(refused.code(), errc::overloaded);
  EXPECT_THAT(refused.what(), AllOf(HasSubstr("2 open sessions"), HasSubstr("nothing was changed")));
  run.in().run_for(6s);
  get(third.apply(hold{"third"}));
  EXPECT_TRUE(holds("first"));
}

TEST_P(service_time, a_holder_learns_of_its_loss_before_the_group_frees_its_key) {
  start<leasing>();
  auto holder = client_of<leasing>(expiring_after(3s));
  get(holder.apply(hold{"mine"}));
  const session_id first = holder.session();
  const auto loss = begin(holder.session_lost());
  run.in().run_for(20s);
  EXPECT_FALSE(loss->ended);

  for (const node_id id : {1U, 2U, 3U}) group.member(id).pause();
  wait_until([&] { return loss->ended; }, 3s);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).resume();
  get(holder.apply(hold{"next"}));
  EXPECT_NE(holder.session(), first);
}

TEST_P(service_time, refused_requests_do_not_let_a_live_session_expire) {
  start<leasing>();
  auto holder = client_of<leasing>(expiring_after(3s));
  get(holder.apply(hold{"mine"}));
  for (int i = 0; i < 20; ++i) {
    EXPECT_FALSE(get(holder.untyped().apply(as_bytes("\x09"))).ok());
    run.in().run_for(500ms);
  }
  EXPECT_TRUE(holds("mine"));
}

TEST_P(service_time, a_watcher_hears_of_each_deadline_at_its_log_time_in_an_idle_group) {
  start<leasing>();
  auto client = client_of<leasing>();
  auto watch = client.watch();
  EXPECT_FALSE(get(watch.next()).change);
  const duration began = run.in().elapsed();
  get(client.apply(hold{"second", 900ms}));
  get(client.apply(hold{"first", 500ms}));
  for (const auto& [key, lease] : {std::pair("first", 500ms), std::pair("second", 900ms)}) {
    const expired next = get(watch.next()).change.value();
    EXPECT_EQ(next.key, key);
    EXPECT_EQ(next.late, 0ns);
    EXPECT_GE(run.in().elapsed() - began, lease);
    EXPECT_LE(run.in().elapsed() - began, lease + 200ms);
  }
  expect_no_divergence();
}

TEST_P(service_time, a_deadline_outlives_a_restart_of_the_whole_group) {
  start<leasing>();
  auto client = client_of<leasing>();
  get(client.apply(hold{"key", 20s}));
  start<leasing>();
  run.in().run_for(15s);
  EXPECT_TRUE(holds("key"));
  run.in().run_for(6s);
  EXPECT_FALSE(holds("key"));
}

TEST_P(service_time, a_restart_of_the_whole_group_keeps_the_idle_time) {
  start<leasing>();
  take_and_vanish_with({"key", 45s});
  run.in().run_for(30s);
  start<leasing>();
  run.in().run_for(10s);
  EXPECT_TRUE(holds("key"));
  run.in().run_for(8s);
  EXPECT_FALSE(holds("key"));
}

TEST_P(service_time, a_rolling_restart_delays_no_deadline_however_long_each_member_is_down) {
  start<leasing>();
  const duration began = run.in().elapsed();
  take_and_vanish_with({"key", 90s});
  run.in().run_for(20s);
  for (const node_id id : {3U, 2U, 1U}) {
    group.member(id).crash();
    run.in().run_for(15s);
    group.member(id).start();
    run.in().run_for(3s);
  }
  run.in().run_for(began + 89s - run.in().elapsed());
  EXPECT_TRUE(holds("key"));
  run.in().run_for(2s);
  EXPECT_FALSE(holds("key"));
}

TEST_P(service_time, log_time_may_follow_the_calendar_across_the_downtime_of_the_whole_group) {
  group.options().log_time_follows_calendar = true;
  sequencer_options().log_time_follows_calendar = shipping_options().log_time_follows_calendar = true;
  start<leasing>();
  take_and_vanish_with({"key", 10min});
  run.in().run_for(1s);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  run.in().run_for(11min);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).start();
  run.in().run_for(5s);
  EXPECT_FALSE(holds("key"));
}

TEST_P(service_time, an_idle_group_without_deadlines_writes_nothing) {
  start<leasing>();
  auto client = client_of<leasing>();
  get(client.apply(hold{"key", 1s}));
  run.in().run_for(2s);
  const index_t last = get(client.read_at(is_held{"key"})).index;
  run.in().run_for(60s);
  EXPECT_EQ(get(client.read_at(is_held{"key"})).index, last);
}

TEST_P(service_time, a_deadline_that_never_advances_hangs_no_member) {
  start<service<stuck, hold>>();
  auto client = client_of<service<stuck, hold>>();
  EXPECT_GT(get(client.apply(hold())), 0);
}

}  // namespace
}  // namespace lockstep::raft::test::timing
