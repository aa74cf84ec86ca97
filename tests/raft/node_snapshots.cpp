// A node takes, sends, receives and restores snapshots.
#include "raft/node_group.hpp"

namespace lockstep::raft::test {
namespace {

TEST(raft_node, a_follower_that_was_down_for_long_gets_a_snapshot_and_then_the_rest) {
  group of(7, with_small_snapshots());
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= 20; }, 30s));
  std::size_t away = 0;
  while (of.nodes[away]->core().role() == role::leader) ++away;
  of.world.nodes()[away]->crash();
  const std::size_t before = of.acknowledged.size();
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= before + 2000; }, 300s));
  for (const auto* const each : of.nodes) {
    if (each) {
      EXPECT_GT(each->log().base().index, before) << "the log was not compacted";
    }
  }
  of.world.nodes()[away]->start();
  ASSERT_TRUE(
      of.world.run_until([&] { return of.machines[away]->applied.size() >= before + 2000 && of.agrees(); }, 30s));
  EXPECT_GT(of.nodes[away]->log().base().index, before);
}

TEST(raft_node, a_snapshot_is_taken_on_request) {
  group of(3);
  ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= 20; }, 30s));
  basic_node<sim::env, adder>& node = *of.nodes[1];
  EXPECT_EQ(node.snapshot_index(), 0U) << "none is due";
  const index_t applied = node.applied();
  std::optional<error_code> ended;
  const auto done = [&](std::exception_ptr, error_code result) { ended = result; };
  asio::co_spawn(of.envs[1]->get_executor(), node.snapshot(5s), done);
  ASSERT_TRUE(of.world.run_until([&] { return ended.has_value(); }, 10s));
  EXPECT_EQ(*ended, error_code());
  EXPECT_GE(node.snapshot_index(), applied);
  const index_t taken = node.snapshot_index();
  of.world.nodes()[1]->crash();
  of.world.nodes()[1]->start();
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[1] && of.nodes[1]->applied() > taken; }, 30s));
  EXPECT_EQ(of.nodes[1]->snapshot_index(), taken);
  EXPECT_TRUE(of.agrees());
}

TEST(raft_node, snapshots_crashes_and_power_losses_lose_nothing_that_was_acknowledged) {
  for (std::uint64_t seed = 1; seed <= 2; ++seed) {
    SCOPED_TRACE("seed " + std::to_string(seed));
    group of(seed, with_small_snapshots());
    sim::random_stream random = of.world.random("crashes");
    for (int round = 0; round < 10; ++round) {
      of.world.run_for(std::chrono::milliseconds(random.below(4000)));
      sim::node& victim = *of.world.nodes()[random.below(of.size)];
      if (random.chance(0.5))
        victim.crash();
      else
        victim.lose_power(sim::power_cut::seeded(random()));
      of.world.run_for(std::chrono::milliseconds(random.below(20000)));
      victim.start();
      ASSERT_TRUE(of.agrees()) << "round " << round;
    }
    const std::size_t before = of.acknowledged.size();
    ASSERT_TRUE(of.world.run_until([&] { return of.acknowledged.size() >= before + 20; }, 30s));
    EXPECT_TRUE(of.agrees());
  }
}

TEST(raft_node, other_coroutines_run_while_a_big_state_is_restored) {
  node_options options;
  options.snapshot_after_bytes = 1'000'000;
  bool others_ran = false;  // the simulator chooses at random which coroutine runs first after a yield
  for (std::uint64_t seed = 1; seed <= 8 && !others_ran; ++seed) {
    group of(seed, options, 1);
    of.command_bytes = 5000;
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[0] && of.nodes[0]->snapshot_index() != 0; }, 300s));
    of.world.nodes()[0]->crash();
    of.world.nodes()[0]->start();
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[0] != nullptr; }, 10s));
    others_ran = of.machines[0]->others_ran;
  }
  EXPECT_TRUE(others_ran);
}

TEST(raft_node, a_full_disk_only_postpones_a_snapshot) {
  group of(9, with_small_snapshots());
  for (const auto& each : of.world.nodes()) {
    sim::fault full;
    full.kinds = {sim::op_kind::pwrite};
    full.path_contains = "/snapshots/";
    full.error = sim::disk_error(ENOSPC);
    each->storage.inject(full);
  }
  ASSERT_TRUE(of.goes_on(500));
  for (const auto& each : of.world.nodes()) EXPECT_TRUE(each->running()) << each->failure_text();
  for (const node_type* const each : of.nodes) EXPECT_NE(each->status().snapshot, 0u);
}

TEST(raft_node, stops_when_its_snapshots_can_no_longer_be_stored) {
  group of(10, with_small_snapshots());
  ASSERT_TRUE(of.goes_on(20));
  const std::size_t away = (of.leader() + 1) % 3;
  sim::node& target = *of.world.nodes()[away];
  target.crash();
  ASSERT_TRUE(of.goes_on(500));
  sim::fault failing;
  failing.kinds = {sim::op_kind::datasync};
  failing.path_contains = ".part";
  target.storage.inject(failing);
  target.start();
  ASSERT_TRUE(of.world.run_until([&] { return !target.running(); }, 60s)) << "it goes on without getting a snapshot";
  target.start();
  const std::size_t due = of.acknowledged.size();
  EXPECT_TRUE(of.world.run_until([&] { return of.machines[away]->applied.size() >= due; }, 60s));
  EXPECT_TRUE(of.agrees());
}

struct sent_snapshots {
  std::uint64_t first = 0;  // checksum
  bool sends_next = false;
};

// Receives the first snapshot, and holds back its answer until the next one is offered.
awaitable<void> follow_late(sim::env& on, channel_type& leader, sent_snapshots& seen) {
  for (;;) {
    const frame_view frame = co_await leader.receive();
    if (frame.kind == static_cast<std::uint8_t>(snapshot_frame::chunk)) seen.sends_next = true;
    message answer;
    answer.type = message_type::append_response;
    answer.from = 2;
    answer.to = 1;
    if (const auto offer = decode_snapshot_offer(frame)) {
      answer.term = offer->announced.term;
      if (seen.first == 0) {
        seen.first = offer->checksum;
        answer.index = offer->announced.at.index;
        const encoded_words words = encode_message(answer);
        co_await leader.send(static_cast<std::uint8_t>(answer.type), 0, words.view());
        sim::env::timer timer(on);
        timer.expires_after(20s);
        (void)co_await timer.wait();
        co_return;
      }
      snapshot_done late;
      late.checksum = seen.first;
      const encoded_words done = late.encode();
      co_await leader.send(static_cast<std::uint8_t>(snapshot_frame::done), 0, done.view());
      sim::env::timer pause(on);
      pause.expires_after(100ms);  // otherwise the next answer replaces the late one before the leader acts on it
      (void)co_await pause.wait();
      snapshot_accepted wanted;
      wanted.checksum = offer->checksum;
      const encoded_words accepted = wanted.encode();
      co_await leader.send(static_cast<std::uint8_t>(snapshot_frame::accepted), 0, accepted.view());
    } else if (const auto heard = decode_message(frame); heard && heard->type == message_type::append) {
      answer.term = heard->term;
      answer.rejected = true;
      answer.index = heard->at.index;
      const encoded_words words = encode_message(answer);
      co_await leader.send(static_cast<std::uint8_t>(answer.type), 0, words.view());
    }
  }
}

// Otherwise the leader would never send the next snapshot, or anything after it.
TEST(raft_node, a_late_answer_about_one_snapshot_is_not_taken_for_the_next) {
  group of(13, with_small_snapshots(), 1);
  ASSERT_TRUE(of.goes_on(300));
  sent_snapshots seen;
  of.world.add_node("n2").start([&](sim::env& on) -> awaitable<void> {
    const session_type session = [&](channel_type& leader) { return follow_late(on, leader, seen); };
    co_await accept_members(on, 2, session);
  });
  of.run_on(0, [&](sim::env&, node_type& node) -> awaitable<void> {
    change_error why{};
    (void)co_await node.add(2, "n2:7000", 5s, why);
  });
  EXPECT_TRUE(of.world.run_until([&] { return seen.sends_next; }, 120s));
}

awaitable<std::uint64_t> offer_and_hear_from_where(channel_type& to, const snapshot_info& info) {
  snapshot_offer offer;
  offer.announced = from_leader(message_type::snapshot_offer);
  offer.announced.at = info.id.at;
  offer.config = info.config;
  offer.bytes = info.id.bytes;
  offer.checksum = info.id.checksum;
  byte_buffer bytes;
  encode_snapshot_offer(bytes, offer);
  co_await to.send(static_cast<std::uint8_t>(message_type::snapshot_offer), 0, bytes.view());
  for (;;) {
    const frame_view frame = co_await to.receive();
    if (const auto accepted = snapshot_accepted::decode(frame)) co_return accepted->offset;
  }
}

awaitable<std::uint64_t> send_chunk(channel_type& to, basic_snapshot_store<sim::env>::reader& from,
                                    std::uint64_t offset) {
  snapshot_chunk chunk;
  chunk.checksum = from.info().id.checksum;
  chunk.offset = offset;
  const bytes_view part = from.chunk(offset);
  const encoded_words words = chunk.encode();
  const std::array<bytes_view, 2> parts{words.view(), part};
  co_await to.send(static_cast<std::uint8_t>(snapshot_frame::chunk), 0, parts, snapshot_chunk::frame_flags);
  co_return offset + part.size();
}

TEST(raft_node, a_partly_received_snapshot_resumes_on_the_next_connection) {
  group of(14, node_options(), 2);
  of.world.nodes()[0]->crash();
  std::uint64_t sent = 0, wanted_again = 0;
  of.world.nodes()[0]->start([&](sim::env& on) -> awaitable<void> {
    const auto store = co_await basic_snapshot_store<sim::env>::open(on, "/made");
    configuration config;
    config.voters.incoming = majority{1, 2};
    const position at{1, 40, 4711};
    {
      const auto writer = store->begin(at, config);
      co_await writer->write(as_bytes("one\ntwo\n"));
      (void)co_await writer->finish();
    }
    const auto reader = store->read(40);
    sim::env::timer timer(on);
    timer.expires_after(300ms);  // until the other node listens
    (void)co_await timer.wait();
    std::optional<channel_type> first, second;
    co_await connect_to(on, 1, 2, first);
    (void)co_await offer_and_hear_from_where(*first, reader->info());
    sent = co_await send_chunk(*first, *reader, 0);
    co_await first->flush();
    timer.expires_after(100ms);  // until the chunk has arrived; the connection stays open
    (void)co_await timer.wait();
    co_await connect_to(on, 1, 2, second);
    wanted_again = co_await offer_and_hear_from_where(*second, reader->info());
    for (std::uint64_t offset = wanted_again; offset < reader->info().id.bytes;) {
      offset = co_await send_chunk(*second, *reader, offset);
    }
    co_await hear_all(*second);
  });
  ASSERT_TRUE(of.world.run_until([&] { return of.nodes[1] && of.nodes[1]->applied() == 40; }, 30s))
      << of.world.nodes()[0]->failure_text();
  EXPECT_EQ(wanted_again, sent);
  EXPECT_EQ(of.machines[1]->applied, (std::vector<std::string>{"one", "two"}));
}

TEST(raft_node, members_that_only_a_snapshot_lists_count_after_a_restart) {
  group of(17, with_small_snapshots(), 4);
  of.founders = 3;
  ASSERT_TRUE(of.goes_on(5));
  error_code changed;
  of.run_on(of.leader(), [&](sim::env&, node_type& node) -> awaitable<void> {
    change_error why{};
    changed = co_await node.add(4, "n4:7000", 5s, why);
  });
  ASSERT_FALSE(changed) << changed.message();
  const index_t at = of.nodes[of.leader()]->core().members_index();
  of.command_bytes = 200;
  for (std::size_t i = 0; i < of.size; ++i) {
    SCOPED_TRACE(i);
    ASSERT_TRUE(of.world.run_until([&] { return of.nodes[i] && of.nodes[i]->log().base().index > at; }, 60s));
  }
  for (const auto& each : of.world.nodes()) each->lose_power({});
  for (const auto& each : of.world.nodes()) each->start();
  ASSERT_TRUE(of.world.run_until(
      [&] { return std::none_of(of.nodes.begin(), of.nodes.end(), [](const auto* each) { return each == nullptr; }); },
      10s));
  for (const node_type* const each : of.nodes) EXPECT_TRUE(each->core().members().learners.contains(4));
  EXPECT_TRUE(of.goes_on(10));
}

}  // namespace
}  // namespace lockstep::raft::test
