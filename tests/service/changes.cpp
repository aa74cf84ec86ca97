// Edits of a running service give the right result, or a refusal that names the cause.
#include "banks.hpp"
#include "each_engine.hpp"

namespace lockstep::raft::test::changes {
namespace {

// A bank with only the state of v1, so that the requests can vary.
template <class Deposit>
struct bank_with {
  std::map<std::string, v1::receipt> all;
  std::int64_t deposited = 0;
  std::int64_t withdrawn = 0;

  v1::receipt apply(const Deposit& it, const context&) { return {all[it.who].balance += it.amount}; }
  void apply(const v2::fee& it, const context&) { all[it.who].balance -= it.amount; }
  [[nodiscard]] std::int64_t read(const v1::show& it) const { return all.at(it.who).balance; }
};
template <class Deposit>
using deposits_of = service<bank_with<Deposit>, Deposit, numbered<3, v1::show>>;

namespace narrow_amount {
struct deposit {
  std::string who;
  std::int32_t amount = 0;
};
}  // namespace narrow_amount

namespace swapped {
struct move {
  std::string to;
  std::string from;
  std::int64_t amount = 0;
};
struct bank {
  void apply(const move&, const context&) {}
};
struct sums {
  std::map<std::string, v1::receipt> all;
  std::int64_t withdrawn = 0;
  std::int64_t deposited = 0;
};
}  // namespace swapped

// Charges a fee from version 1 on.
template <unsigned Version>
struct charging {
  static constexpr unsigned version = Version;
  std::int64_t balance = 0;
  std::vector<unsigned> upgrades;

  std::int64_t apply(const v1::deposit& it, const context& now) {
    return balance += it.amount - (Version >= 1 && now.version >= 1 ? 1 : 0);
  }
  void upgraded(unsigned from, const context& now) { upgrades = {from, now.version}; }
  [[nodiscard]] std::vector<unsigned> read(const v2::counts&) const { return upgrades; }
};
template <unsigned Version>
using charged = service<charging<Version>, v1::deposit, v2::counts>;

class service_changes : public engine_fixture {
 protected:
  /// A group of v1, in which ann has 70.
  void found_bank() {
    start<v1::service>();
    auto client = client_of<v1::service>();
    (void)get(client.apply(v1::deposit{"ann", 100}));
    get(client.apply(v1::withdraw{"ann", 30}));
  }
  /// The reason why member 1 stops with this edit: once on its log, and once on a snapshot.
  template <class Edited>
  void expect_refusal_at_start(const std::string& reason) {
    found_bank();
    start<Edited>({1});
    EXPECT_THAT(stop_of(1), AllOf(HasSubstr(cannot_apply(3)), HasSubstr(reason)));
    start<v1::service>({1});
    group.require_equal_states();  // which takes a snapshot
    stops.clear();
    start<Edited>({1});
    EXPECT_THAT(stop_of(1), AllOf(ContainsRegex("cannot restore /bank/.*snap"), HasSubstr(reason)));
    start<v1::service>({1});
    EXPECT_EQ(show<v1::service>(1, v1::show{"ann"}), 70);
  }
};

INSTANTIATE_TEST_SUITE_P(under, service_changes, all_engines(), engine_name);

TEST_P(service_changes, a_new_field_with_its_default_value_reaches_an_older_member) {
  start<v1::service>({3});
  start<v2::service>({1, 2});
  auto older = client_of<v1::service>();
  auto newer = client_of<v2::service>();
  EXPECT_EQ(get(older.apply(v1::deposit{"ann", 100})).balance, 100);
  EXPECT_EQ(get(newer.apply(v2::deposit{"ann", 50})).balance, 150);
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(show<v1::service>(id, v1::show{"ann"}), 150) << id;
  expect_no_divergence();
}

TEST_P(service_changes, a_request_that_one_member_lacks_is_refused_and_never_applied) {
  found_bank();
  auto newer = client_of<v2::service>();
  for (const node_id upgraded : {1U, 2U, 3U}) {
    EXPECT_THAT(refusal_of(newer.apply(v2::deposit{"ann", 50, "gift"})), HasSubstr("deposit.memo"));
    EXPECT_THAT(refusal_of(newer.apply(v2::fee{"ann", 5})), HasSubstr("request 4 (fee)"));
    start<v2::service>({upgraded});
  }
  EXPECT_EQ(get(newer.read(v1::show{"ann"})), 70);
  get(newer.apply(v2::fee{"ann", 5}));
  EXPECT_EQ(get(newer.apply(v2::deposit{"ann", 50, "gift"})).balance, 115);
  expect_no_divergence();
}

TEST_P(service_changes, the_leader_refuses_what_a_client_without_shapes_sends) {
  found_bank();
  start<v2::service>({1, 2});
  auto client = client_of<v1::service>();
  byte_buffer with_memo;
  write_value(with_memo, std::uint8_t{0});
  write_value(with_memo, v2::deposit{"ann", 50, "gift"});
  for (const node_id leader : {1U, 3U}) {
    ASSERT_TRUE(get(client.untyped().transfer(leader, 5s)).ok() || GetParam() == "sequencer");
    run.in().run_for(2s);
    for (const bytes_view command : {with_memo.view(), as_bytes("\x09"), as_bytes("\x01z"), bytes_view()}) {
      const group_answer done = get(client.untyped().apply(command));
      EXPECT_EQ(done.error, errc::remote_failure) << done.message();
      EXPECT_EQ(done.effect(), call_effect::not_applied);
    }
  }
  start<v2::service>();
  EXPECT_EQ(get(client.read(v1::show{"ann"})), 70);
  expect_no_divergence();
}

TEST_P(service_changes, a_member_that_is_down_holds_an_upgrade_back) {
  found_bank();
  group.member(3).pause();
  start<v2::service>({1, 2});
  auto newer = client_of<v2::service>(at(1));
  EXPECT_THAT(refusal_of(newer.apply(v2::fee{"ann", 5})), HasSubstr("not every member has it yet"));
  EXPECT_EQ(get(newer.apply(v2::deposit{"ann", 1})).balance, 71);
}

TEST_P(service_changes, a_new_group_does_not_wait_for_a_founder_that_is_down) {
  start<charged<1>>({1, 2});
  auto client = client_of<charged<1>>(at(1));
  EXPECT_EQ(get(client.apply(v1::deposit{"ann", 10})), 9);
  start<charged<0>>({3});
  EXPECT_THAT(stop_of(3), HasSubstr("the group has reached version 1, and this program has version 0"));
}

TEST_P(service_changes, founders_with_contradicting_types_accept_nothing) {
  start<deposits_of<narrow_amount::deposit>>({1});
  start<v1::service>({2, 3});
  auto client = client_of<v1::service>();
  EXPECT_THAT(refusal_of(client.apply(v1::deposit{"ann", 1})), HasSubstr("types differ"));
  start<v1::service>({1});
  EXPECT_EQ(get(client.apply(v1::deposit{"ann", 1})).balance, 1);
}

TEST_P(service_changes, going_back_stops_at_the_first_record_that_needs_the_newer_version) {
  start<deposits_of<v2::deposit>>();
  auto client = client_of<deposits_of<v2::deposit>>();
  (void)get(client.apply(v2::deposit{"ann", 100}));
  EXPECT_EQ(show<deposits_of<v2::deposit>>(2, v1::show{"ann"}), 100);
  start<deposits_of<v1::deposit>>();
  for (const node_id id : {1U, 2U, 3U}) {
    if (id == 1 && GetParam() == "sequencer") continue;  // without a majority it may never deliver the record
    EXPECT_EQ(stop_of(id), cannot_apply(5) + ": request 0 (deposit) has 4 unknown bytes in this program");
  }
  start<deposits_of<v2::deposit>>();
  EXPECT_EQ(get(client.read(v1::show{"ann"})), 100);
}

TEST_P(service_changes, going_back_works_until_the_last_member_is_upgraded_also_on_snapshots) {
  group.options().snapshot_after_bytes = 1;
  found_bank();
  start<v2::service>({1, 2});
  group.member(3).pause();
  auto client = client_of<v2::service>(at(1));
  for (int i = 0; i < 300; ++i) (void)get(client.apply(v2::deposit{"ann", 1}));
  group.member(3).resume();  // it gets a snapshot of the newer version
  run.in().run_for(3s);
  EXPECT_EQ(show<v1::service>(3, v1::show{"ann"}), 370);
  start<v1::service>({1, 2});
  EXPECT_EQ(show<v1::service>(1, v1::show{"ann"}), 370);
  expect_no_divergence();
}

TEST_P(service_changes, going_back_without_a_field_of_the_state_is_refused) {
  found_bank();
  start<v2::service>();
  start<v1::service>({1});
  EXPECT_THAT(stop_of(1), HasSubstr("the group has state.all.deposits, which this program lacks"));
}

TEST_P(service_changes, new_fields_of_the_state_begin_at_one_record) {
  found_bank();
  auto client = client_of<v2::service>();
  for (const node_id id : {1U, 2U}) {
    start<v2::service>({id});
    EXPECT_EQ(get(client.apply(v2::deposit{"ann", 1})).deposits, 0);
    group.require_equal_states();
  }
  start<v2::service>({3});
  EXPECT_EQ(get(client.apply(v2::deposit{"ann", 1})).deposits, 1);
  for (const node_id id : {1U, 2U, 3U}) EXPECT_EQ(show<v2::service>(id, v2::counts()), 1) << id;
  expect_no_divergence();
}

TEST_P(service_changes, a_reworded_rejection_is_no_divergence) {
  found_bank();
  start<v2::service>({1});
  auto client = client_of<v1::service>();
  (void)failure_of<rejected>(client.apply(v1::withdraw{"ann", 1000}));
  expect_no_divergence();
}

TEST_P(service_changes, an_older_client_ignores_new_fields_of_answers_and_changes) {
  found_bank();
  auto older = client_of<v1::service>();
  auto watch = older.watch();
  EXPECT_FALSE(get(watch.next()).change);
  start<v2::service>();
  auto fresh = client_of<v1::service>();
  EXPECT_EQ(get(older.apply(v1::deposit{"ann", 1})).balance, 71);
  EXPECT_EQ(get(fresh.apply(v1::deposit{"ann", 1})).balance, 72);
  EXPECT_EQ(get(watch.next()).change.value().balance, 71);
}

TEST_P(service_changes, a_change_of_behaviour_begins_once_all_members_have_it) {
  start<charged<0>>();
  auto client = client_of<charged<0>>();
  std::int64_t balance = 0;
  for (const node_id id : {1U, 2U, 3U}) {
    EXPECT_EQ(get(client.apply(v1::deposit{"ann", 10})), balance += 10);
    start<charged<1>>({id});
  }
  EXPECT_EQ(get(client.apply(v1::deposit{"ann", 10})), 39);
  EXPECT_THAT(get(client.read(v2::counts())), testing::ElementsAre(0, 1));
  expect_no_divergence();
}

TEST_P(service_changes, slow_disks_under_writes_drop_the_log_before_an_upgrade) {
  if (is_raft()) GTEST_SKIP() << "its new members begin with a snapshot, so it keeps the log";
  start<charged<0>>();
  start<charged<1>>({1, 2});
  const auto has_first_segment = [this](node_id id) {
    const auto is_first = [](const std::string& path) { return path.ends_with(log_files::segment_name(1)); };
    return std::ranges::any_of(group.member(id).storage.files(), is_first);
  };
  for (const node_id id : {1U, 2U, 3U}) {
    ASSERT_TRUE(has_first_segment(id));
    group.member(id).disk_time.least = 60ms;
  }
  auto client = client_of<charged<0>>();
  with_engine<charged<1>>([this]<class Chosen>(Chosen) { group.run_version<Chosen>(3); });
  for (int left = 200; left != 0; --left) (void)get(client.apply(v1::deposit{"ann", 10}));
  for (const node_id id : {1U, 2U, 3U}) EXPECT_FALSE(has_first_segment(id)) << id;
}

TEST_P(service_changes, a_request_inserted_into_the_list_is_refused) {
  expect_refusal_at_start<service<bank_with<v1::deposit>, v2::fee, v1::deposit>>(
      "deposit is request 1 here, but request 0 there");
}

TEST_P(service_changes, swapped_fields_of_a_request_are_refused) {
  expect_refusal_at_start<service<swapped::bank, numbered<2, swapped::move>>>(
      "move.to is at position 1 here, but at 2 there");
}

TEST_P(service_changes, swapped_fields_of_the_state_are_refused) {
  expect_refusal_at_start<service<swapped::sums>>("state.withdrawn is at position 2 here, but at 3 there");
}

TEST_P(service_changes, a_changed_type_is_refused) {
  expect_refusal_at_start<deposits_of<narrow_amount::deposit>>("deposit.amount is i32 here, but i64 there");
}

TEST_P(service_changes, a_client_whose_types_differ_is_refused) {
  found_bank();
  auto backwards = client_of<service<swapped::bank, numbered<2, swapped::move>>>();
  auto shifted = client_of<service<bank_with<v1::deposit>, v2::fee, v1::deposit>>();
  auto narrower = client_of<deposits_of<narrow_amount::deposit>>();
  EXPECT_THAT(refusal_of(backwards.apply(swapped::move{"bob", "ann", 5})), HasSubstr("move.to is at position 1"));
  EXPECT_THAT(refusal_of(shifted.apply(v2::fee{"ann", 5})), HasSubstr("deposit is request 1 here"));
  EXPECT_THAT(refusal_of(narrower.apply(narrow_amount::deposit{"ann", 5})), HasSubstr("deposit.amount is i32"));
  EXPECT_EQ(get(narrower.read(v1::show{"ann"})), 70) << "the requests that fit still work";
}

TEST_P(service_changes, a_retired_request_is_refused_and_its_records_are_still_applied) {
  found_bank();
  auto client = client_of<v1::service>();
  get(client.apply(v1::move{"ann", "bob", 20}));
  start<service<v1::bank, v1::deposit, v1::withdraw, retired<2, v1::move>, v1::show>>();
  EXPECT_THAT(refusal_of(client.apply(v1::move{"ann", "bob", 20})), HasSubstr("request 2 (move) is retired"));
  EXPECT_EQ(get(client.read(v1::show{"bob"})), 20);

  group.require_equal_states();  // now member 1 has a snapshot, and member 2 has not
  start<service<v1::bank, v1::deposit, v1::withdraw, retired<2>, v1::show>>({1, 2});
  EXPECT_THAT(stop_of(2), HasSubstr("request 2 is unknown"));
  EXPECT_EQ(show<v1::service>(1, v1::show{"bob"}), 20);
}

}  // namespace
}  // namespace lockstep::raft::test::changes
