// Tests of whole nodes in a simulated world: replication, elections, membership and status.
#include "raft/node_group.hpp"

namespace lockstep::raft::test {
namespace {

TEST(raft_node, three_nodes_elect_a_leader_and_apply_what_it_takes) {
  group of(1);
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= 100; }, 30s));
  EXPECT_TRUE(of.agrees());
}

TEST(raft_node, crashes_and_power_losses_lose_nothing_that_was_acknowledged) {
  for (std::uint64_t seed = 1; seed <= 5; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    group of(seed);
    sim::random_stream random = of.world.random("crashes");
    for (int round = 0; round < 10; ++round) {
      of.world.run_for(std::chrono::milliseconds(random.below(4000)));
      sim::node& victim = *of.world.nodes()[random.below(of.size)];
      if (random.chance(0.5))
        victim.crash();
      else
        victim.lose_power(sim::power_cut::seeded(random()));
      of.world.run_for(std::chrono::milliseconds(random.below(4000)));
      victim.start();
      ASSERT_TRUE(of.agrees()) << "round " << round;
    }
    const std::size_t before = of.acknowledged.size();
    ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= before + 20; }, 30s));
    EXPECT_TRUE(of.agrees());
  }
}

// Heartbeats and responses queue after large records. That delay must not close the connection.
TEST(raft_node, a_slow_connection_that_carries_large_records_stays_open) {
  group of(3);
  of.world.net().options.bytes_per_second = 1'000'000;
  of.command_bytes = 100'000;
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= 2; }, 30s));
  std::size_t away = 0;
  while (of.nodes[away]->core().role() == role::leader) ++away;
  of.world.nodes()[away]->crash();
  const std::size_t before = of.acknowledged.size();
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= before + 50; }, 60s));
  of.command_bytes = 0;
  of.world.nodes()[away]->start();
  ASSERT_TRUE(of.world.run_until([&] { return of.machines[away]->applied.size() >= before + 50; }, 30s));
  EXPECT_TRUE(of.agrees());
}

// A second process would write back the hard state that it read, over later votes of the running node.
TEST(raft_node, a_directory_on_which_a_node_runs_is_refused_before_it_is_touched) {
  group of(5);
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= 1; }, 30s));
  node_options options;
  options.core.id = 9;
  options.cluster = "test";
  options.directory = "/data";
  adder other;
  error_code refused;
  bool ended = false;
  const auto done = [&](std::exception_ptr failure, const std::unique_ptr<basic_node<sim::env, adder>>&) {
    ended = true;
    try {
      if (failure) std::rethrow_exception(failure);
    } catch (const system_error& error) {
      refused = error.code();
    }
  };
  asio::co_spawn(of.envs[0]->get_executor(), basic_node<sim::env, adder>::open(*of.envs[0], options, other), done);
  ASSERT_TRUE(of.world.run_until([&] { return ended; }, 10s));
  EXPECT_EQ(refused, errc::log_locked);
}

TEST(raft_node, changed_returns_after_a_change_or_at_the_deadline) {
  group of(4);
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= 1; }, 30s));
  // With no connection, no commands and long timeouts, only the deadline can end the wait.
  for (std::size_t i = 1; i < of.size; ++i) of.world.nodes()[i]->crash();
  of.world.run_for(10s);
  const index_t before = of.nodes[0]->applied();
  std::optional<error_code> ended;
  const auto done = [&](std::exception_ptr, error_code result) { ended = result; };
  asio::co_spawn(of.envs[0]->get_executor(), of.nodes[0]->changed(of.envs[0]->now() + 1ms), done);
  ASSERT_TRUE(of.world.run_until([&] { return ended.has_value(); }, 100ms));
  EXPECT_EQ(*ended, error_code());
  EXPECT_EQ(of.nodes[0]->applied(), before);
}

// --- edge cases

TEST(raft_node, a_witness_applies_nothing_and_answers_no_reads) {
  group of(3, node_options(), 4);
  of.founders = 3;
  of.witness = 4;
  ASSERT_TRUE(of.goes_on(20));
  error_code changed, read;
  of.run_on(of.leader(), [&](sim::env&, node_type& node) -> awaitable<void> {
    change_list add;
    add.changes.push_back({change_type::add_witness, 4, "n4:7000"});
    change_error why{};
    changed = co_await node.change_members(add, 5s, why);
  });
  ASSERT_FALSE(changed) << changed.message();
  ASSERT_TRUE(of.goes_on(20));
  const index_t last = of.nodes[of.leader()]->core().commit();
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[3]->applied() >= last; }, 30s));
  EXPECT_TRUE(of.machines[3]->applied.empty());
  of.run_on(3, [&](sim::env&, node_type& node) -> awaitable<void> { read = co_await node.read_barrier(5s); });
  EXPECT_EQ(read, errc::wrong_node);
}

TEST(raft_node, a_leader_that_removes_itself_reports_success_and_hands_over_at_once) {
  group of(4);
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t old = of.leader();
  error_code changed;
  of.run_on(old, [&](sim::env&, node_type& node) -> awaitable<void> {
    change_error why{};
    changed = co_await node.remove(old + 1, 5s, why);
  });
  EXPECT_FALSE(changed) << changed.message();
  const auto another_leads = [&] {
    for (std::size_t i = 0; i < of.size; ++i) {
      if (i != old && of.nodes[i]->core().role() == role::leader) return true;
    }
    return false;
  };
  EXPECT_TRUE(of.world.run_until(another_leads, of.like.core.election_timeout / 2));
}

// The caller may know an older configuration than the leader.
TEST(raft_node, a_single_change_neither_demotes_a_voter_nor_promotes_a_non_member) {
  group of(6, node_options(), 4);
  of.founders = 3;
  ASSERT_TRUE(of.goes_on(20));
  const node_id voter = (of.leader() + 1) % 3 + 1;
  change_error promoted{}, added{};
  of.run_on(of.leader(), [&](sim::env&, node_type& node) -> awaitable<void> {
    (void)co_await node.promote(4, 5s, promoted);
    (void)co_await node.add(voter, "n4:7000", 5s, added);
  });
  EXPECT_EQ(promoted, change_error::not_a_member);
  EXPECT_EQ(added, change_error::votes_already);
  EXPECT_EQ(of.nodes[of.leader()]->core().members().voters.incoming.size(), 3u);
  EXPECT_TRUE(of.goes_on(20));
}

// Such a voter only enlarges the quorum. If another voter then fails, it cannot even be removed again.
TEST(raft_node, an_unreachable_or_lagging_learner_is_not_promoted) {
  group of(8, node_options(), 4);
  of.founders = 3;
  ASSERT_TRUE(of.goes_on(20));
  sim::node& fourth = *of.world.nodes()[3];
  fourth.crash();
  change_error why{};
  error_code ec;
  const auto promote = [&](sim::env&, node_type& node) -> awaitable<void> { ec = co_await node.promote(4, 2s, why); };
  of.run_on(of.leader(),
            [&](sim::env&, node_type& node) -> awaitable<void> { ec = co_await node.add(4, "n4:7000", 5s, why); });
  ASSERT_FALSE(ec) << ec.message();
  of.run_on(of.leader(), promote);
  EXPECT_EQ(why, change_error::not_caught_up);
  EXPECT_EQ(of.nodes[of.leader()]->core().members().voters.incoming.size(), 3u);

  fourth.start();
  of.run_on(of.leader(), promote);
  EXPECT_FALSE(ec) << ec.message();
  EXPECT_EQ(why, change_error::none);
  EXPECT_EQ(of.nodes[of.leader()]->core().members().voters.incoming.size(), 4u);
  EXPECT_GT(of.nodes[3]->log().last().index, 20u);
  EXPECT_TRUE(of.goes_on(20));
}

TEST(raft_node, a_proposal_ends_at_its_deadline_also_when_nothing_else_happens) {
  node_options slow;
  slow.core.election_timeout = 20s;
  slow.core.heartbeat_interval = 10s;
  slow.core.disk_stall_timeout = 100s;
  group of(5, slow);
  of.proposes = false;
  const std::size_t leader = of.leader();
  ASSERT_NE(leader, of.size);
  for (std::size_t i = 0; i < of.size; ++i) {
    if (i != leader) of.world.nodes()[i]->crash();
  }
  outcome done;
  duration took{};
  of.run_on(leader, [&](sim::env& on, node_type& node) -> awaitable<void> {
    const time_point begun = on.now();
    done = co_await node.propose(as_bytes("1"), 500ms);
    took = on.now() - begun;
  });
  EXPECT_EQ(done.error, errc::timed_out);
  EXPECT_LT(took, 600ms);
}

awaitable<void> propose_into(node_type& to, outcome& done) { done = co_await to.propose(as_bytes("1"), 30s); }

TEST(raft_node, the_outcome_of_a_proposal_is_unknown_when_the_node_closes) {
  group of(5);
  ASSERT_TRUE(of.goes_on(1));
  of.proposes = false;
  const std::size_t leader = of.leader();
  ASSERT_NE(leader, of.size);
  for (std::size_t i = 0; i < of.size; ++i) {
    if (i != leader) of.world.nodes()[i]->crash();
  }
  outcome in_the_log, too_late;
  of.run_on(leader, [&](sim::env& on, node_type& node) -> awaitable<void> {
    const index_t last = node.log().last().index;
    task_group asking(on.get_executor());
    asking.spawn(propose_into(node, in_the_log));
    sim::env::timer timer(on);
    while (node.log().last().index == last) {
      timer.expires_after(1ms);
      (void)co_await timer.wait();
    }
    co_await node.close();
    co_await asking.join();
    too_late = co_await node.propose(as_bytes("2"), 30s);
  });
  EXPECT_EQ(in_the_log.error, errc::timed_out);
  EXPECT_EQ(too_late.error, errc::closed);
}

TEST(raft_node, an_election_after_a_crash_takes_less_than_1_3_timeouts_at_the_median) {
  group of(8);
  const duration timeout = of.like.core.election_timeout;
  std::vector<duration> took;
  for (int round = 0; round < 101; ++round) {
    ASSERT_TRUE(of.goes_on(5));
    const std::size_t leader = of.leader();
    ASSERT_NE(leader, of.size);
    of.world.run_for(round * 1ms);  // varies the time since the last heartbeat
    of.world.nodes()[leader]->crash();
    const auto crashed_at = of.world.elapsed();
    ASSERT_NE(of.leader(60s), of.size);
    took.push_back(of.world.elapsed() - crashed_at);
    of.world.nodes()[leader]->start();
  }
  std::nth_element(took.begin(), took.begin() + 50, took.end());
  EXPECT_LT(took[50], timeout * 13 / 10);
}

TEST(raft_node, a_directory_belongs_to_one_node_at_a_time) {
  group of(6);
  ASSERT_TRUE(of.goes_on(1));
  std::string refused;
  of.run_on(0, [&](sim::env& on, node_type&) -> awaitable<void> {
    adder other;
    try {
      (void)co_await node_type::open(on, of.options_of(0), other);
    } catch (const system_error& error) {
      if (error.code() == errc::log_locked) refused = error.what();
    }
  });
  EXPECT_NE(refused.find("node directory /data is locked by pid"), std::string::npos) << refused;
}

TEST(raft_node, a_second_process_with_the_id_of_a_member_is_refused_with_the_reason) {
  group of(7, node_options(), 4);
  of.founders = 3;
  of.world.nodes()[3]->crash();
  ASSERT_TRUE(of.goes_on(1));  // until the first is known, two processes with one id could elect two leaders
  std::string trouble;
  of.world.nodes()[3]->start([&](sim::env& on) -> awaitable<void> {
    adder machine;
    const auto node = co_await node_type::open(on, of.options_of(1), machine);
    task_group running(on.get_executor());
    running.spawn(node->run());
    sim::env::timer timer(on);
    for (;;) {
      timer.expires_after(10ms);
      (void)co_await timer.wait();
      for (const member_status& each : node->status().members) {
        if (each.id == 1) trouble = each.trouble;
      }
    }
  });
  const auto is_told = [&] { return trouble.find("another process is connected as node 2") != std::string::npos; };
  EXPECT_TRUE(of.world.run_until(is_told, 30s)) << trouble;
  EXPECT_TRUE(of.goes_on(20));
  EXPECT_TRUE(of.nodes[0]->connected(2));
}

TEST(raft_node, a_late_handshake_of_an_earlier_incarnation_does_not_lock_out_the_current_one) {
  group of(7, node_options(), 4);
  of.founders = 3;
  of.world.nodes()[3]->crash();
  ASSERT_TRUE(of.goes_on(20));
  // This port admits everyone, as the node's own did before node 2 had connected.
  of.tasks[0].push_back([](sim::env& on, node_type& node) {
    channel_options hello = node.hello();
    hello.admit = nullptr;
    return serve_as(
        on, hello, [&node](channel_type& from) { return node.serve(from); }, 7001);
  });
  ASSERT_TRUE(of.goes_on(20));
  const auto admits_as_node_2 = [&](std::uint64_t incarnation) {
    peer_info peer;
    peer.node = 2;
    peer.features = incarnation;
    return !of.nodes[0]->hello().admit(peer);
  };
  of.run_alone(3, [&](sim::env& on) -> awaitable<void> {
    const address where("n1:7001");
    auto stream = co_await on.connect(where, 1s);
    channel_type late(on, std::move(stream), as_member(2));
    (void)co_await late.handshake();
    sim::env::timer timer(on);
    timer.expires_after(100ms);
    (void)co_await timer.wait();
    EXPECT_FALSE(admits_as_node_2(as_member(2).features));
    EXPECT_TRUE(admits_as_node_2(of.nodes[1]->hello().features));
  });
}

TEST(raft_node, status_describes_the_node_and_the_other_members) {
  group of(8);
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t leader = of.leader();
  const std::size_t follower = (leader + 1) % 3;
  of.proposes = false;
  of.world.run_for(5s);
  const node_status led = of.nodes[leader]->status();
  EXPECT_EQ(led.core.leader, leader + 1);
  EXPECT_EQ(led.core.quorum, 2u);
  EXPECT_EQ(led.applied, led.core.commit);
  EXPECT_FALSE(led.leader_silent_for);
  EXPECT_NE(led.core.last_change.find("did not hear from a leader"), std::string::npos) << led.core.last_change;
  ASSERT_EQ(led.members.size(), 2u);
  for (const member_status& each : led.members) {
    EXPECT_TRUE(each.votes);
    EXPECT_TRUE(each.connected);
    EXPECT_EQ(each.address, "n" + std::to_string(each.id) + ":7000");
    EXPECT_EQ(each.lag, 0u);
    ASSERT_TRUE(each.silent_for);
    EXPECT_LT(*each.silent_for, 1s);
  }
  of.world.nodes()[leader]->lose_power({});
  of.world.run_for(500ms);
  const node_status followed = of.nodes[follower]->status();
  ASSERT_TRUE(followed.leader_silent_for);
  EXPECT_GE(*followed.leader_silent_for, 400ms);
}

TEST(raft_node, a_quiet_leader_is_trusted_only_while_its_failure_would_be_noticed) {
  for (const bool can_be_reached : {false, true}) {
    SCOPED_TRACE(can_be_reached);
    group of(12, node_options(), 2);
    of.world.nodes()[0]->crash();
    of.world.nodes()[0]->start([&](sim::env& on) -> awaitable<void> {
      task_group running(on.get_executor());
      if (can_be_reached) running.spawn(accept_members(on, 1, hear_all));
      sim::env::timer timer(on);
      timer.expires_after(300ms);
      (void)co_await timer.wait();
      std::optional<channel_type> to;
      co_await connect_to(on, 1, 2, to);
      message quiet = from_leader(message_type::heartbeat);
      quiet.commit = 1;
      quiet.round = 1;
      quiet.quiet = true;
      const encoded_words words = encode_message(quiet);
      co_await to->send(static_cast<std::uint8_t>(quiet.type), 0, words.view());
      co_await hear_all(*to);
    });
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[1] && of.nodes[1]->core().leader() == 1; }, 10s));
    EXPECT_EQ(of.nodes[1]->core().status().quiet, can_be_reached);
  }
}

TEST(raft_node, a_single_node_acknowledges_nothing_before_its_sync) {
  group of(15, node_options(), 1);
  sim::node& alone = *of.world.nodes()[0];
  alone.disk_time.extra = 2ms;
  for (int round = 0; round < 20; ++round) {
    ASSERT_TRUE(of.goes_on(1));
    alone.lose_power({});
    alone.start();
  }
  ASSERT_TRUE(of.goes_on(1));
  EXPECT_TRUE(of.agrees());
}

}  // namespace
}  // namespace lockstep::raft::test
