// A client's backup of a running group, and the group that is restored from it.
#include "lockstep/raft/recover.hpp"

#include "banks.hpp"
#include "group.hpp"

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

}  // namespace
}  // namespace lockstep::raft::test::backups
