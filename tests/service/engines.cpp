// What differs outside Raft; see docs/engines.md.
#include "each_engine.hpp"

#include "../support/tally.hpp"

namespace lockstep::raft::test::engines {
namespace {

using counting = tally::service<service>;

template <class Member, class Options>
awaitable<void> write_untyped(sim::env& on) {
  const address where("bank1:7101");
  const Options options("bank", 1, {{1, where}});
  counting::machine machine;
  const auto self = co_await Member::open(on, options, machine);
  task_group running(on.get_executor());
  running.spawn(serve(on, *self, where));
  const std::string command(1, '\0');
  (void)co_await self->apply(as_bytes(command), 5s);
  co_await running.join();
}

class service_engines : public engine_fixture {
 protected:
  void acknowledge_alone() {
    shipping_options().min_followers = 0;
    sequencer_options().majority_gate = sequencer_options().quorum_acks = false;
  }
  node_id leader() { return get(client.untyped().group(5s)).leader; }
  tally::added add() { return get(client.apply(tally::add())); }
  /// @return why writes may be missing.
  std::string fail_over() {
    group.member(leader()).crash();
    if (GetParam() != "shipping") return "";
    const group_answer promoted = get(client.untyped().transfer(2, 30s));
    promoted.throw_if_failed();
    return std::string(as_text(promoted.result.view()));
  }

  counting::client<sim::env> client = client_of<counting>();
};

INSTANTIATE_TEST_SUITE_P(under, service_engines, testing::Values("sequencer", "shipping"), engine_name);

TEST_P(service_engines, a_failover_without_loss_keeps_sessions_and_watches) {
  start<counting>();
  const tally::added first = add();
  auto changes = client.watch("", first.index - 1);
  EXPECT_EQ(get(changes.next()).change.value().total, 1U);
  EXPECT_EQ(fail_over(), "");
  EXPECT_EQ(add().session, first.session);
  EXPECT_EQ(get(changes.next()).change.value().total, 2U);
}

class shipping_engine : public service_engines {};
INSTANTIATE_TEST_SUITE_P(under, shipping_engine, testing::Values("shipping"), engine_name);

TEST_P(shipping_engine, a_promotion_that_could_lose_writes_is_refused_with_the_reason) {
  start<counting>();
  (void)add();
  for (const node_id id : {1U, 3U}) group.member(id).crash();
  auto fresh = client_of<counting>();  // a call on a dead connection would have an unknown outcome
  const group_answer refused = get(fresh.untyped().transfer(2, 30s));
  EXPECT_EQ(refused.error, replicated::detail::refused_answer("").error);
  EXPECT_FALSE(refused.outcome_unknown);
  EXPECT_THAT(refused.text, testing::HasSubstr("writes would be lost"));
}

TEST_P(shipping_engine, a_leader_without_its_followers_tells_its_clients_so) {
  start<counting>();
  (void)add();
  for (const node_id id : {2U, 3U}) group.member(id).crash();
  run.in().run_for(30s);
  auto fresh = client_of<counting>(at(1));
  EXPECT_THAT(refusal_of(fresh.read(tally::look(), 3s)), HasSubstr("a write needs 1 followers"));
  EXPECT_THAT(refusal_of(fresh.apply(tally::add(), 3s)), HasSubstr("a write needs 1 followers"));
}

// A watch from such an index at the old leader would skip that write.
TEST_P(shipping_engine, a_stale_read_during_a_promotion_gives_no_index_that_the_old_leader_may_have_used) {
  acknowledge_alone();
  start<counting>();
  const index_t shared = add().index;
  run.in().run_for(1s);
  for (const node_id id : {2U, 3U}) run.in().net().block(group.member(1), group.member(id));
  ASSERT_EQ(add().index, shared + 1);
  auto operator_at_2 = client_of<counting>(at(2)), reader = client_of<counting>(at(2));
  const auto promotion = begin(operator_at_2.untyped().transfer(2, 30s));
  index_t seen = shared;
  while (seen == shared && run.in().elapsed() < 60s) seen = get(reader.read_stale(tally::look(), 5s)).index;
  EXPECT_GT(seen, shared + 1'000'000);
  EXPECT_TRUE(get(promotion).ok());
}

TEST_P(service_engines, a_failover_that_loses_records_ends_sessions_and_gives_watches_a_gap) {
  acknowledge_alone();
  start<counting>();
  (void)add();
  run.in().run_for(1s);
  sim::node& old = group.member(leader());
  for (const node_id id : {1U, 2U, 3U}) run.in().net().block(old, group.member(id));
  const tally::added lost = add();
  const auto loss = begin(client.session_lost());
  EXPECT_EQ(fail_over().empty(), GetParam() != "shipping");
  run.in().run_for(5s);

  const tally::added next = add();
  EXPECT_EQ(next.total, lost.total);
  EXPECT_GT(next.session, lost.session);
  EXPECT_GT(next.index, lost.index + 1'000'000);
  get(loss);
  auto stale = client.watch("", lost.index);
  EXPECT_FALSE(get(stale.next()).change);
  auto fresh = client.watch("", next.index - 1);
  EXPECT_EQ(get(fresh.next()).change.value().chain, next.chain);
}

class sequencer_engine : public service_engines {
 protected:
  void expect_new_history_without(const tally::added& lost) {
    run.in().run_for(10s);
    const tally::added next = add();
    EXPECT_EQ(next.total, lost.total);
    EXPECT_GT(next.session, lost.session);
    auto stale = client.watch("", lost.index);
    EXPECT_FALSE(get(stale.next()).change);
  }
  /// Member 1 misses a write, and then the others lose their disks.
  tally::added lose_majority() {
    start<counting>();
    (void)add();
    run.in().run_for(1s);
    group.member(1).crash();
    const tally::added lost = add();
    for (const node_id id : {2U, 3U}) {
      group.member(id).crash();
      group.member(id).storage = sim::disk();
    }
    return lost;
  }
};
INSTANTIATE_TEST_SUITE_P(under, sequencer_engine, testing::Values("sequencer"), engine_name);

TEST_P(sequencer_engine, a_history_begins_after_a_majority_has_lost_its_disks) {
  const tally::added lost = lose_majority();
  for (const node_id id : {1U, 2U, 3U}) group.member(id).start();
  expect_new_history_without(lost);
}

TEST_P(sequencer_engine, a_history_begins_although_the_leader_that_saw_the_loss_wrote_no_record) {
  const tally::added lost = lose_majority();
  bool has_accepted = false;
  group.member(2).storage.on_operation([&, writes = 0](const sim::op& it) mutable {
    const bool is_state = it.path.ends_with("order/hard_state") && it.kind == sim::op_kind::pwrite;
    writes += is_state ? 1 : 0;
    has_accepted = writes == 2;  // after the epoch itself
  });
  for (const node_id id : {1U, 2U, 3U}) group.member(id).start();
  wait_until([&] { return has_accepted; });
  group.member(2).storage.on_operation({});
  group.member(3).crash();
  run.in().run_for(5s);
  group.member(3).start();
  expect_new_history_without(lost);
}

TEST_P(sequencer_engine, a_history_begins_when_quorum_acks_is_turned_on_and_the_late_leader_follows) {
  sequencer_options().quorum_acks = false;
  start<counting>();
  (void)add();
  run.in().run_for(1s);
  sim::node& old = group.member(3);
  for (const node_id id : {1U, 2U}) run.in().net().block(old, group.member(id));
  const tally::added lost = add();
  for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  for (const node_id id : {1U, 2U}) run.in().net().unblock(old, group.member(id));
  sequencer_options().quorum_acks = true;
  for (const node_id id : {1U, 2U}) group.member(id).start();
  expect_new_history_without(lost);
  old.start();
  expect_no_divergence();
}

TEST_P(service_engines, a_forced_transfer_after_a_restore_begins_a_history) {
  start<counting>();
  (void)add();
  std::map<node_id, sim::disk> copies;
  for (const node_id id : {1U, 2U, 3U}) copies.emplace(id, group.member(id).storage.process_crash());
  const tally::added lost = add();
  for (auto& [id, copy] : copies) {
    group.member(id).crash();
    group.member(id).storage = std::move(copy);
    group.member(id).start();
  }
  run.in().run_for(5s);
  byte_buffer forced;
  field_writer(forced).number(leader()).number(std::uint8_t{1});
  get(client.untyped().ask(transfer_method, forced.view(), 10s)).throw_if_failed();
  const tally::added next = add();
  EXPECT_EQ(next.total, lost.total);
  EXPECT_GT(next.session, lost.session);
  auto stale = client.watch("", lost.index);
  EXPECT_FALSE(get(stale.next()).change);
}

TEST_P(service_engines, a_restored_leader_that_starts_first_takes_the_later_writes) {
  shipping_options().min_followers = 0;
  start<counting>();
  (void)add();
  sim::node& first = group.member(leader());
  sim::disk copy = first.storage.process_crash();
  (void)add();
  run.in().run_for(1s);
  for (const node_id id : {1U, 2U, 3U}) group.member(id).crash();
  first.storage = std::move(copy);
  first.start();
  run.in().run_for(3s);
  run.calm();
  run.in().run_for(10s);
  EXPECT_EQ(add().total, 3U);
}

TEST_P(service_engines, the_directory_of_an_untyped_member_is_refused) {
  run.run(group.member(1), GetParam() == "shipping"
                               ? write_untyped<shipping::basic_member<sim::env>, shipping::member_options>
                               : write_untyped<sequencer::basic_state_member<sim::env>, sequencer::state_options>);
  run.in().run_for(5s);
  group.member(1).crash();
  const cluster alone("bank", {{1, "bank1:7101"}});
  run.run(group.member(1), [alone](sim::env& on) {
    if (GetParam() == "shipping") return tally::service<shipping::service>::member(on, alone, 1);
    return tally::service<sequencer::service>::member(on, alone, 1);
  });
  EXPECT_THAT(stop_of(1), HasSubstr("this log is not a service's"));
}

TEST_P(service_engines, a_leader_that_is_cut_off_answers_no_read) {
  start<counting>();
  (void)add();
  sim::node& old = group.member(leader());
  for (const node_id id : {1U, 2U, 3U}) run.in().net().block(group.member(id), old);
  EXPECT_EQ(failure_of(client.read(tally::look(), 500ms)).effect(), call_effect::not_applied);
}

TEST_P(service_engines, what_only_raft_can_do_is_refused_with_the_reason) {
  acknowledge_alone();
  start<counting>();
  const tally::added first = add();
  EXPECT_THAT(get(client.untyped().change({change_type::remove, 2, ""}, 5s)).message(), HasSubstr("members are fixed"));
  EXPECT_THAT(get(client.untyped().transfer(2, 5s)).message(),
              HasSubstr(GetParam() == "shipping" ? "ok" : "takes no transfers"));
  EXPECT_EQ(add().session, first.session) << "a handover loses nothing";
  EXPECT_THROW(get(tally::service<shipping::service>::join(visitor(), group.cluster(), 1)), std::invalid_argument);
  shipping_options().min_followers = 3;
  EXPECT_THROW(get(tally::service<shipping::service>::member(visitor(), group.cluster(), 1, "", shipping_options())),
               std::invalid_argument);
}

TEST_P(service_engines, a_transfer_to_a_follower_that_lags_holds_up_no_write) {
  start<counting>();
  run.in().net().limit_bandwidth(group.member(leader()), group.member(2), 50'000);
  (void)get(client.apply(tally::add{1, std::string(400'000, 'x')}));
  auto by = client_of<counting>();
  const auto transfer = begin(by.untyped().transfer(2, 60s));
  run.in().run_for(2s);
  EXPECT_EQ(get(client.apply(tally::add(), 1s)).total, 2U);
  EXPECT_EQ(get(transfer).ok(), GetParam() == "shipping");
}

TEST_P(service_engines, full_disks_leave_a_leader_that_serves_reads) {
  start<counting>();
  (void)add();
  for (const node_id id : {1U, 2U, 3U}) group.member(id).storage.set_capacity(group.member(id).storage.used() + 20'000);
  run.in().run_for(3s);
  EXPECT_THAT(refusal_of(client.apply(tally::add{1, std::string(50'000, 'x')}, 10s)), HasSubstr("No space"));
  EXPECT_EQ(get(client.read(tally::look(), 5s)).total, 1U);
}

}  // namespace
}  // namespace lockstep::raft::test::engines
