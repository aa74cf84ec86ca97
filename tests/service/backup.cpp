// A client's backup of a running group, and the group that is restored from it.
#include "lockstep/raft/operators.hpp"
#include "lockstep/raft/recover.hpp"

#include "../support/tally.hpp"
#include "banks.hpp"
#include "each_engine.hpp"

namespace lockstep::raft::test::backups {
namespace {

class service_backup : public service_fixture {
 protected:
  service_backup() { start<v1::service>(); }

  std::int64_t deposit(const std::string& who = "ann") { return get(client.apply(v1::deposit{who, 5})).balance; }
  awaitable<snapshot_info> back_up(const std::string& directory = "/backup") {
    return client.untyped().back_up(directory, 10s);
  }
  template <class T>
  std::string error_of(awaitable<T> call) {
    return failure_of<system_error>(std::move(call)).what();
  }

  awaitable<recovered> restore(const std::string& backup, const std::string& directory) {
    recovery_options alone;
    alone.cluster = anew.name;
    alone.id = 4;
    alone.directory = directory;
    alone.members = anew.members;
    return restore_group(visitor(), backup, alone);
  }
  /// Runs the restored group on the visitor's machine, and returns the balance after one more deposit there.
  std::int64_t deposit_after_restoring() {
    (void)get(restore("/backup", "/restored"));
    (void)begin(v1::service::member(visitor(), anew, 4, "/restored"));
    return get(restored.apply(v1::deposit{"ann", 5}, 10s)).balance;
  }

  /// Cuts the visitor's connections every second, and lets `by` deposit in between. @return the bytes that it was sent.
  std::uint64_t bytes_despite_cuts(awaitable<snapshot_info> call, const std::vector<sim::node*>& senders,
                                   v1::service::client<sim::env>& by) {
    sim::network& net = run.in().net();
    for (int i = 0; i < 30; ++i) (void)get(by.apply(v1::deposit{std::to_string(i) + std::string(100'000, 'x'), 5}));
    net.options.buffer_bytes = 64 << 10;
    for (const sim::node* each : senders) net.limit_bandwidth(*each, visitor().on(), 1'000'000);
    const auto copying = begin(std::move(call));
    for (int cuts = 0; cuts < 10 && !run.in().run_until([&] { return copying->ended; }, 1s); ++cuts) {
      (void)get(by.apply(v1::deposit{"bob", 5}));
      for (const sim::node* each : senders) (void)net.reset(*each, visitor().on());
    }
    (void)get(copying);
    std::uint64_t bytes = 0;
    for (const sim::node* each : senders) bytes += net.bytes_sent(*each, visitor().on());
    return bytes;
  }

  const cluster anew{"bank", {{4, "visitor:7101"}}};
  v1::service::client<sim::env> client{visitor(), group.cluster()};
  v1::service::client<sim::env> restored{visitor(), anew};
};

TEST_F(service_backup, has_all_that_was_acknowledged_and_replaces_the_one_before) {
  (void)deposit();
  (void)get(back_up());
  (void)deposit();
  (void)get(back_up());
  (void)deposit();
  error_code ec;
  EXPECT_EQ(visitor().list("/backup/snapshots", ec).size(), 1U);
  EXPECT_EQ(deposit_after_restoring(), 15);
}

TEST_F(service_backup, goes_on_at_another_member_when_its_own_dies) {
  (void)deposit();
  (void)deposit(std::string(3'000'000, 'x'));
  auto at_any = client_of<v1::service>();
  const auto copying = begin(at_any.untyped().back_up("/backup", 30s));
  wait_until([this] {
    error_code ec;
    return !visitor().list("/backup/snapshots", ec).empty();
  });
  ASSERT_FALSE(copying->ended);
  group.member(1).crash();
  EXPECT_GT(get(copying).state_bytes, 3'000'000U);
  EXPECT_EQ(deposit_after_restoring(), 10);
}

TEST_F(service_backup, resumes_after_a_cut) {
  (void)deposit();
  EXPECT_LT(bytes_despite_cuts(back_up(), {&group.member(1), &group.member(2), &group.member(3)}, client), 4'000'000U);
  EXPECT_EQ(deposit_after_restoring(), 10);
}

awaitable<void> serve_log_backups(sim::env& on, cluster alone) {
  v1::service::state_type state;
  node_options options;
  options.snapshot_after_bytes = 0;
  const auto member = co_await v1::service::open(on, alone, 1, state, "/data", options);
  operator_options rules;
  rules.backs_up_log = true;
  serve_operators(on, member->untyped().service(), member->untyped().node(), rules);
  co_await member->run();
}

awaitable<snapshot_info> back_up_log(sim::env& on) {
  basic_rpc_client<sim::env> members(on, rpc_client_options({address("keeper:7101")}, client_purpose, "bank"));
  detail::backup_taker<sim::env> taker(on, members, "/backup");
  byte_buffer request;
  write_value(request, operator_request());
  co_return co_await taker.run(on.now() + 10s, operator_backup_method, request.view());
}

TEST_F(service_backup, of_a_log_resumes_after_a_cut) {
  const cluster alone{"bank", {{1, "keeper:7101"}}};
  sim::node& keeper = run.add("keeper", [alone](sim::env& on) { return serve_log_backups(on, alone); });
  v1::service::client<sim::env> by(visitor(), alone);
  (void)get(by.apply(v1::deposit{"ann", 5}));
  EXPECT_LT(bytes_despite_cuts(back_up_log(visitor()), {&keeper}, by), 4'000'000U);
  EXPECT_EQ(deposit_after_restoring(), 10);
}

TEST_F(service_backup, fails_without_a_majority_and_keeps_the_one_before) {
  (void)deposit();
  (void)get(back_up());
  (void)deposit();
  for (const node_id id : {2U, 3U}) group.member(id).crash();
  EXPECT_THAT(error_of(back_up()), HasSubstr("no member has sent a backup"));
  EXPECT_THAT(error_of(back_up("/none")), HasSubstr("no member has sent a backup"));
  EXPECT_THAT(error_of(restore("/none", "/restored")), HasSubstr("/none holds no complete backup"));
  EXPECT_EQ(deposit_after_restoring(), 10);
}

TEST_F(service_backup, overwrites_no_node_and_no_backup_of_another_group) {
  (void)deposit();
  (void)get(back_up());
  (void)get(restore("/backup", "/stopped"));
  EXPECT_THAT(error_of(back_up("/stopped")), HasSubstr("/stopped holds a node"));
  EXPECT_THAT(error_of(restore("/backup", "/stopped")), HasSubstr("/stopped has data already"));
  EXPECT_THAT(error_of(restore("/backup", "/backup")), HasSubstr("/backup has data already"));
  (void)deposit_after_restoring();
  EXPECT_THAT(error_of(restored.untyped().back_up("/backup", 10s)), HasSubstr("holds the backup of another group"));
}

TEST_F(service_backup, of_an_earlier_release_has_no_name_and_restores_under_any) {
  (void)deposit();
  (void)get(back_up());
  visitor().on().storage.lose("/backup/name");
  recovery_options other;
  other.cluster = "other";
  other.id = 1;
  other.directory = "/other";
  EXPECT_GT(get(restore_group(visitor(), "/backup", other)).last, 0U);
  EXPECT_EQ(deposit_after_restoring(), 10);
}

using counting = tally::service<service>;

class engine_backup : public engine_fixture {
 protected:
  engine_backup() { start<counting>(); }

  tally::added add(std::string ballast = {}) { return get(client.apply(tally::add{0, std::move(ballast)})); }
  awaitable<snapshot_info> back_up(const std::string& directory = "/backup") {
    return client.untyped().back_up(directory, 10s);
  }
  template <class T>
  std::string error_of(awaitable<T> call) {
    return failure_of<system_error>(std::move(call)).what();
  }
  recovery_options member(node_id id, const std::string& directory = "/bank") const {
    recovery_options options;
    options.cluster = group.cluster().name;
    options.id = id;
    options.directory = directory;
    return options;
  }
  /// Stops all members, and replaces the directories of these. The tool runs on the visitor's machine.
  void restore(std::initializer_list<node_id> ids = {1, 2, 3}) {
    for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
    for (const node_id id : ids) {
      (void)get(restore_group(visitor(), "/backup", member(id)));
      auto& disk = group.member(id).storage;
      disk.lose("/bank");
      for (const auto& [path, bytes] : sim::detail::life::copy_of(visitor().on(), "/bank")) disk.replace(path, bytes);
      visitor().on().storage.lose("/bank");
    }
  }
  void resume(std::initializer_list<node_id> ids = {1, 2, 3}) {
    for (const node_id id : ids) group.member(id).start();
  }
  std::string engine_text() const {
    return is_raft() ? "under Raft" : GetParam() == "sequencer" ? "under the sequencer" : "under a leader with";
  }

  counting::client<sim::env> client = client_of<counting>();
};

INSTANTIATE_TEST_SUITE_P(under, engine_backup, all_engines(), engine_name);

TEST_P(engine_backup, is_restored_whatever_the_order_of_the_starts) {
  (void)add();
  (void)get(back_up());
  std::array<node_id, 3> order{1, 2, 3};
  do {
    const tally::added lost = add();
    restore();
    for (const node_id id : order) {
      resume({id});
      run.in().run_for(20s);
    }
    const tally::added next = add();
    EXPECT_EQ(next.total, 2U);
    EXPECT_NE(next.session, lost.session);
  } while (std::next_permutation(order.begin(), order.end()));
}

TEST_P(engine_backup, gives_a_late_watcher_a_gap_also_after_its_second_restore) {
  (void)add();
  (void)get(back_up());
  restore();
  resume();
  auto watcher = client_of<counting>();
  auto changes = watcher.watch("");
  EXPECT_FALSE(get(changes.next()).change);
  (void)add();
  EXPECT_EQ(get(changes.next()).change.value().total, 2U);
  restore();
  resume();
  for (int i = 0; i < 5; ++i) (void)add();
  EXPECT_FALSE(get(changes.next()).change);
}

TEST_P(engine_backup, is_not_undone_by_a_member_that_has_kept_its_directory) {
  (void)add();
  (void)get(back_up());
  for (int i = 0; i < 5; ++i) (void)add();
  run.in().run_for(1s);
  const node_id kept = get(client.untyped().group(5s)).leader == 2 ? 1 : 2;
  restore({3 - kept, 3});
  for (const node_id id : {kept, 3 - kept}) resume({id});
  run.in().run_for(20s);
  resume({3});
  run.in().run_for(20s);
  group.member(kept).crash();
  EXPECT_EQ(add().total, 2U);
}

TEST_P(engine_backup, is_refused_under_another_name_unless_that_is_asked_for) {
  (void)add();
  (void)get(back_up());
  recovery_options other = member(1);
  other.cluster = "other";
  EXPECT_THAT(
      error_of(restore_group(visitor(), "/backup", other)),
      AllOf(HasSubstr("of cluster '" + group.cluster().name + "' " + engine_text()), HasSubstr("not of 'other'")));
  EXPECT_FALSE(visitor().on().storage.exists("/bank"));
  other.renames = true;
  EXPECT_GT(get(restore_group(visitor(), "/backup", other)).last, 0U);
}

TEST_P(engine_backup, overwrites_no_member_and_no_backup_of_another_group) {
  (void)add();
  (void)get(back_up());
  (void)get(restore_group(visitor(), "/backup", member(1, "/stopped")));
  EXPECT_THAT(error_of(back_up("/stopped")), HasSubstr("/stopped holds a node"));
  for (const std::string used : {"/stopped", "/backup"}) {
    EXPECT_THAT(error_of(restore_group(visitor(), "/backup", member(1, used))), HasSubstr("has data already"));
  }
  if (!is_raft()) {
    EXPECT_THAT(error_of(recover_group(visitor(), member(1, "/stopped"))), HasSubstr(engine_text()));
  }
  restore();
  resume();
  (void)add();
  EXPECT_THAT(error_of(back_up()), HasSubstr("holds the backup of another group"));
}

TEST_P(engine_backup, is_refused_if_a_file_is_damaged) {
  (void)add();
  (void)get(back_up());
  auto& disk = visitor().on().storage;
  for (const auto& [path, bytes] : sim::detail::life::copy_of(visitor().on(), "/backup")) {
    if (bytes.empty() || path.ends_with("/committed") || path.ends_with("/LOCK")) continue;
    disk.flip_bit(path, bytes.size() / 2);
    EXPECT_EQ(failure_of<system_error>(restore_group(visitor(), "/backup", member(1))).code(), errc::corrupt) << path;
    disk.flip_bit(path, bytes.size() / 2);
  }
  EXPECT_FALSE(disk.exists("/bank"));
}

TEST_P(engine_backup, is_taken_anew_if_the_snapshots_are_damaged) {
  (void)add();
  (void)get(back_up("/first"));
  for (const node_id id : {1U, 2U, 3U}) {
    for (const auto& [path, bytes] : sim::detail::life::copy_of(group.member(id), "/bank")) {
      if (path.ends_with("/snapshot")) group.member(id).storage.flip_bit(path, bytes.size() / 2);
    }
  }
  (void)get(back_up());
  restore();
  resume();
  EXPECT_EQ(add().total, 2U);
}

TEST_P(engine_backup, resumes_after_a_cut) {
  (void)get(client.apply(tally::grow()));
  (void)add();
  const std::uint64_t size = get(back_up("/first")).id.bytes;
  sim::network& net = run.in().net();
  net.options.buffer_bytes = 16 << 10;
  const auto sent = [&] {
    std::uint64_t bytes = 0;
    for (const node_id id : {1U, 2U, 3U}) bytes += net.bytes_sent(group.member(id), visitor().on());
    return bytes;
  };
  const std::uint64_t before = sent();
  for (const node_id id : {1U, 2U, 3U}) net.limit_bandwidth(group.member(id), visitor().on(), size / 4);
  const auto copying = begin(back_up());
  wait_until([&] { return sent() - before > size * 3 / 4; });
  ASSERT_FALSE(copying->ended);
  for (const node_id id : {1U, 2U, 3U}) (void)net.reset(group.member(id), visitor().on());
  (void)get(copying);
  EXPECT_LT(sent() - before, size * 3 / 2);
  restore();
  resume();
  EXPECT_EQ(add().total, 2U);
}

}  // namespace
}  // namespace lockstep::raft::test::backups
