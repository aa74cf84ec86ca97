#include "node_group.hpp"

#include <gtest/gtest.h>

namespace lockstep::sequencer::test {
namespace {

using texts = std::vector<std::string>;

TEST(sequencer_node, all_nodes_deliver_all_messages_in_one_order) {
  group all(1);
  all.lead(3, 1);
  EXPECT_EQ(all.say(3, 7, 1, "of the leader"), 1u);
  EXPECT_EQ(all.say(1, 8, 1, "of a follower"), 2u);
  EXPECT_EQ(all.say(2, 9, 1, "of another"), 3u);
  ASSERT_TRUE(all.all_have(3));
  for (node_id id = 1; id <= 3; ++id) {
    EXPECT_EQ(all.texts(id), (texts{"of the leader", "of a follower", "of another"}));
    EXPECT_EQ(all[id].delivered(), all[1].delivered());
    EXPECT_TRUE(all.members.at(id).heard->saw("led by 3 in 1"));
  }
  const node_status leader = all[3].status();
  EXPECT_EQ(leader.role, role::leader);
  EXPECT_EQ(leader.delivered.index, 3u);
  EXPECT_EQ(leader.acked.size(), 2u);
  EXPECT_EQ(all[1].status().leader, 3u);
}

TEST(sequencer_node, continues_with_the_next_number_under_another_leader) {
  group all(2);
  all.lead(3, 1);
  for (std::uint64_t n = 1; n <= 5; ++n) EXPECT_EQ(all.say(1, 7, n, std::to_string(n)), n);
  all.machine(3).crash();
  all.lead(2, 2);
  EXPECT_EQ(all.say(1, 7, 5, "5"), 5u) << "a message that was ordered keeps its number";
  EXPECT_EQ(all.say(1, 7, 6, "6"), 6u);
  all.machine(3).start();
  ASSERT_TRUE(all.all_have(6));
  EXPECT_EQ(all.texts(3), (texts{"1", "2", "3", "4", "5", "6"}));
  EXPECT_EQ(all[3].delivered(), all[2].delivered());
}

TEST(sequencer_node, gives_a_program_that_remembers_only_what_it_does_not_have) {
  group all(3);
  for (auto& [id, each] : all.members) each.remembers = true;
  all.lead(1, 1);
  for (std::uint64_t n = 1; n <= 10; ++n) EXPECT_EQ(all.say(1, 7, n, std::to_string(n)), n);
  ASSERT_TRUE(all.all_have(10));
  for (node_id id = 1; id <= 3; ++id) all.machine(id).lose_power(sim::power_cut::seeded(id));
  for (node_id id = 1; id <= 3; ++id) all.machine(id).start();
  ASSERT_TRUE(all.world.run_until([&] { return all.all_up(); }, 10s));
  all.lead(2, 2);
  EXPECT_EQ(all.say(3, 7, 11, "11"), 11u);
  ASSERT_TRUE(all.all_have(11));  // the listener sees that none comes twice
}

TEST(sequencer_node, a_closed_node_starts_with_all_that_it_had_delivered) {
  group all(4, 1);
  all.lead(1, 1);
  for (std::uint64_t n = 1; n <= 10; ++n) EXPECT_EQ(all.say(1, 7, n, std::to_string(n)), n);
  all.run_on(1, [](node_type& node) { return node.close(); });
  ASSERT_TRUE(all.world.run_until([&] { return !all.members[1].node; }, 10s));
  all.machine(1).start();
  ASSERT_TRUE(all.all_up() || all.world.run_until([&] { return all.all_up(); }, 10s));
  ASSERT_TRUE(all.all_have(10)) << "without a leader";
  all.lead(1, 2);
  EXPECT_EQ(all.say(1, 7, 10, "10"), 10u) << "its table of senders is kept too";
  EXPECT_EQ(all.say(1, 7, 11, "11"), 11u);
}

TEST(sequencer_node, reports_messages_that_arrive_early) {
  group all(5, 3);
  all.lead(3, 1);
  EXPECT_EQ(all.say(3, 7, 1, "1"), 1u);
  ASSERT_TRUE(all.all_have(1));
  all.members[3].heard->loses = [](const message& of) { return of.to == 1 && !of.records.empty(); };
  EXPECT_EQ(all.say(3, 7, 2, "2"), 2u);
  all.members[3].heard->loses = nullptr;
  EXPECT_EQ(all.say(3, 7, 3, "3"), 3u);
  ASSERT_TRUE(all.all_have(3));
  const listener& late = *all.members[1].heard;
  EXPECT_TRUE(late.saw("buffered 3 to 3, expected 2"));
  EXPECT_TRUE(late.saw("asked 3 from 2"));
  EXPECT_TRUE(late.saw("from buffer 3"));
  EXPECT_FALSE(late.saw("from buffer 2"));
}

TEST(sequencer_node, records_that_come_damaged_are_dropped_and_stop_no_node) {
  group all(13, 3);
  all.lead(3, 1);
  std::vector<std::byte> rotten;
  all.members[3].heard->damages = [&rotten](message& of) {  // as a failing disk gives them
    if (of.to != 1 || of.records.empty()) return;
    rotten.assign(of.records.bytes().begin(), of.records.bytes().end());
    rotten[log_format::record_header_bytes + entry_head_bytes] ^= std::byte{1};
    of.records = record_batch(rotten, of.records.first(), of.records.last(), nullptr);
  };
  for (std::uint64_t n = 1; n <= 3; ++n) EXPECT_EQ(all.say(2, 7, n, std::to_string(n)), n);
  const listener& heard = *all.members[1].heard;
  ASSERT_TRUE(all.world.run_until([&] { return heard.saw("lost record 1"); }, 10s));
  all.world.run_for(3s);
  EXPECT_TRUE(all.members[1].node) << all.members[1].failure;
  const auto tries = std::count_if(heard.events.begin(), heard.events.end(),
                                   [](const std::string& each) { return each.starts_with("lost"); });
  EXPECT_LT(tries, 15) << "it waits longer each time";
  all.members[3].heard->damages = nullptr;
  ASSERT_TRUE(all.all_have(3));
  EXPECT_EQ(all.texts(1), all.texts(3));
  EXPECT_EQ(all.say(1, 7, 4, "4"), 4u);
}

TEST(sequencer_node, no_record_is_sent_again_to_a_follower_that_misses_nothing) {
  node_options options;
  options.core.heartbeat_interval = 1ms;
  group all(14, 3, options);
  all.lead(3, 1);
  std::map<index_t, int> times;
  listener& leader = *all.members[3].heard;
  // Heartbeats wait until there is another message to send.
  leader.has_no_room = [](const message& of) {
    return of.to == 1 && of.type == message_type::records && of.records.empty();
  };
  leader.loses = [&times](const message& of) {
    for (const record each : of.records) times[each.index] += of.to == 1;
    return false;
  };
  for (std::uint64_t n = 1; n <= 300; ++n) {
    submission of;
    of.sender = 7;
    of.n = n;
    ASSERT_TRUE(all[3].try_submit(of));
    all.world.run_for(500us);
  }
  ASSERT_TRUE(all.world.run_until([&] { return leader.texts.size() == 300; }, 10s));
  all.world.run_for(10ms);  // node 1 may have had no room for the last ones
  EXPECT_EQ(times.size(), 300u);
  for (const auto& [index, count] : times) EXPECT_EQ(count, 1) << "record " << index;
}

TEST(sequencer_node, catches_up_when_it_is_far_behind) {
  node_options options;
  options.core.most_behind = 20;
  group all(6, 3, options);
  all.lead(3, 1);
  all.machine(1).crash();
  for (std::uint64_t n = 1; n <= 100; ++n) ASSERT_EQ(all.say(2, 7, n, std::to_string(n)), n);
  all.machine(1).start();
  ASSERT_TRUE(all.all_have(100));
  EXPECT_TRUE(all.members[1].heard->saw("catches up from 3"));
  EXPECT_TRUE(all.members[1].heard->saw("caught up"));
  EXPECT_EQ(all.texts(1), all.texts(3));
}

TEST(sequencer_node, a_stale_election_result_does_not_undo_the_latest_one) {
  node_options options;
  options.core.most_behind = 20;
  group all(15, 3, options);
  all.lead(2, 1);
  all.machine(3).crash();
  for (std::uint64_t n = 1; n <= 100; ++n) ASSERT_EQ(all.say(2, 7, n, std::to_string(n)), n);
  all.machine(3).start();
  ASSERT_TRUE(all.world.run_until([&] { return all.all_up() && !all[3].settled(); }, 10s));
  EXPECT_FALSE(all[3].lead(5));
  EXPECT_EQ(all[3].follow(2, 1), errc::stale_epoch);
  EXPECT_EQ(all[3].follow(2, 5), errc::stale_epoch);
  ASSERT_TRUE(all.world.run_until([&] { return all[3].settled() && all[3].core().role() == role::leader; }, 10s));
  EXPECT_TRUE(all.members[3].heard->saw("catches up from 1") || all.members[3].heard->saw("catches up from 2"));
  EXPECT_EQ(all[3].follow(2, 4), errc::stale_epoch);
  EXPECT_EQ(all[3].core().leader(), 3u);
}

TEST(sequencer_node, reports_a_leader_that_it_can_refuse_only_later) {
  group all(16, 3);
  all.lead(2, 5);
  ASSERT_EQ(all.say(2, 7, 1, "1"), 1u);
  all.run_on(2, [](node_type& node) { return node.close(); });
  ASSERT_TRUE(all.world.run_until([&] { return !all.members[2].node; }, 10s));
  all.machine(2).start();
  ASSERT_TRUE(all.world.run_until([&] { return all.all_up() && !all[2].settled(); }, 10s));
  EXPECT_FALSE(all[2].lead(5)) << "it does not know yet that it led before";
  EXPECT_TRUE(all.world.run_until([&] { return all.members[2].heard->saw("refuses 2 in 5"); }, 1s));
}

TEST(sequencer_node, without_quorum_acks_truncates_what_the_next_leader_does_not_know) {
  node_options options;
  options.core.quorum_acks = false;
  group all(7, 3, options);
  all.lead(3, 1);
  EXPECT_EQ(all.say(3, 7, 1, "1"), 1u);
  ASSERT_TRUE(all.all_have(1));
  all.cut_off(3);
  EXPECT_EQ(all.say(3, 7, 2, "alone"), 2u);
  EXPECT_FALSE(all[1].lead(2));
  ASSERT_TRUE(all.world.run_until([&] { return all[2].core().leader() == 1; }, 10s));
  EXPECT_EQ(all.say(2, 8, 1, "together"), 2u);
  all.join_again(3);
  ASSERT_TRUE(all.world.run_until([&] { return all.texts(3) == all.texts(1); }, 60s));
  EXPECT_EQ(all.texts(3), (texts{"1", "together"}));
  EXPECT_TRUE(all.members[3].heard->saw("taken back to 1"));
  EXPECT_EQ(all.say(3, 7, 2, "again"), 3u);
}

// This includes messages that this incarnation never delivered: their sender may have an acknowledgement.
TEST(sequencer_node, messages_that_leave_the_order_can_be_read_before_the_log_drops_them) {
  node_options options;
  options.core.quorum_acks = false;
  group all(23, 3, options);
  all.lead(3, 1);
  ASSERT_EQ(all.say(3, 7, 1, "1"), 1u);
  ASSERT_TRUE(all.all_have(1));
  all.cut_off(3);
  for (std::uint64_t n = 2; n <= 4; ++n) ASSERT_EQ(all.say(3, 7, n, "alone " + std::to_string(n)), n);
  all.machine(3).crash();
  EXPECT_FALSE(all[1].lead(2));
  ASSERT_TRUE(all.world.run_until([&] { return all[2].core().leader() == 1; }, 10s));
  ASSERT_EQ(all.say(2, 8, 1, "together"), 2u);
  all.machine(3).start();
  ASSERT_TRUE(all.world.run_until([&] { return all.all_up(); }, 10s));
  texts saved;
  all.members[3].heard->saves = [&](index_t first, index_t upto) {
    node_type::log_type& log = all[3].log();
    node_type::log_type::read_place place;
    for (place.next = first; place.next <= upto;) {
      for (const record each : log.read(place, 1 << 20, visibility::staged)) {
        saved.emplace_back(as_text(decode_entry(each.payload).value().payload));
      }
    }
  };
  all.join_again(3);
  ASSERT_TRUE(all.world.run_until([&] { return all.texts(3) == all.texts(1); }, 60s));
  EXPECT_EQ(saved, (texts{"alone 2", "alone 3", "alone 4"}));
}

TEST(sequencer_node, a_checkpoint_that_finds_no_room_is_written_later_and_ends_nothing) {
  node_options options;
  options.checkpoint_after = 2;
  group all(24, 1, options);
  all.lead(1, 1);
  ASSERT_EQ(all.say(1, 7, 1, "1"), 1u);
  sim::disk& disk = all.machine(1).storage;
  disk.set_capacity(disk.used());
  for (std::uint64_t n = 2; n <= 5; ++n) ASSERT_EQ(all.say(1, 7, n, "full"), n);
  EXPECT_NE(all[1].status().trouble.find("checkpoint"), std::string::npos) << all[1].status().trouble;
  EXPECT_FALSE(disk.bytes("/data/checkpoint.tmp", sim::view::cached)) << "no part of one is left";
  disk.set_capacity(std::numeric_limits<std::uint64_t>::max());
  all.world.run_for(11s);
  ASSERT_EQ(all.say(1, 7, 6, "room"), 6u);
  ASSERT_TRUE(all.world.run_until([&] { return all[1].status().trouble.empty(); }, 10s));
  EXPECT_TRUE(disk.bytes("/data/checkpoint", sim::view::durable));
}

void replace_leader_that_ordered_alone(group& all) {
  all.lead(3, 1);
  ASSERT_EQ(all.say(3, 7, 1, "1"), 1u);
  ASSERT_TRUE(all.all_have(1));
  all.cut_off(3);
  for (std::uint64_t n = 2; n <= 6; ++n) ASSERT_EQ(all.say(3, 7, n, "alone"), n);
  all.run_on(3, [](node_type& node) { return node.close(); });  // the checkpoint is of message 6
  ASSERT_TRUE(all.world.run_until([&] { return !all.members[3].node; }, 10s));
  EXPECT_FALSE(all[1].lead(2));
  ASSERT_TRUE(all.world.run_until([&] { return all[2].core().leader() == 1; }, 10s));
}

TEST(sequencer_node, a_checkpoint_of_truncated_messages_is_ignored) {
  node_options options;
  options.core.quorum_acks = false;
  group all(19, 3, options);
  ASSERT_NO_FATAL_FAILURE(replace_leader_that_ordered_alone(all));
  sim::disk& disk = all.machine(3).storage;
  const std::vector<std::byte> stale = disk.bytes("/data/checkpoint").value();
  for (std::uint64_t n = 1; n <= 10; ++n) ASSERT_EQ(all.say(2, 8, n, "together"), n + 1);
  all.join_again(3);
  const auto agree = [&] { return all.all_up() && all[3].settled() && all.texts(3) == all.texts(1); };
  all.machine(3).start();
  ASSERT_TRUE(all.world.run_until(agree, 60s));
  EXPECT_TRUE(all.members[3].heard->saw("taken back to 1"));
  all.run_on(3, [](node_type& node) { return node.close(); });
  ASSERT_TRUE(all.world.run_until([&] { return !all.members[3].node; }, 10s));
  disk.replace("/data/checkpoint", stale);  // an earlier release has kept it, and the log has outgrown it
  all.machine(3).start();
  ASSERT_TRUE(all.world.run_until(agree, 60s));
  EXPECT_EQ(all[3].core().senders(), all[1].core().senders());
}

awaitable<void> truncate_like_a_node(basic_append_log<sim::env>& log, detail::checkpoint_file<sim::env>& checkpoint) {
  co_await log.truncate_suffix(1);
  co_await checkpoint.remove_if_ahead();
}

awaitable<void> write_checkpoint_during_truncation(sim::env& on, duration delay) {
  node_options options;
  options.directory = "/data";
  const auto opened = co_await basic_append_log<sim::env>::open(on, "/data/log", options.log);
  for (int n = 0; n < 3; ++n) (void)opened.log->append(1, as_bytes("message"));
  co_await opened.log->durable(3);
  detail::checkpoint_file<sim::env> checkpoint(on, options, *opened.log);
  task_group truncating(on.get_executor());
  truncating.spawn(truncate_like_a_node(*opened.log, checkpoint));
  co_await sleep_for(on, delay);
  const sender_table senders;
  co_await checkpoint.write(3, senders);
  co_await truncating.join();
  co_await opened.log->close();
}

TEST(sequencer_node, a_checkpoint_is_removed_if_its_messages_are_truncated_while_it_is_written) {
  for (duration delay = 0us; delay < 10ms; delay += 100us) {
    sim::world world(19);
    sim::node& machine = world.add_node("n1");
    machine.storage.make_directory("/data");
    machine.start([delay](sim::env& on) { return write_checkpoint_during_truncation(on, delay); });
    ASSERT_TRUE(world.run_until([&] { return !machine.running(); }, 10s));
    ASSERT_EQ(machine.failure_text(), "");
    ASSERT_FALSE(machine.storage.exists("/data/checkpoint")) << "begun after " << delay.count() << " ns";
  }
}

TEST(sequencer_node, a_checkpoint_of_truncated_messages_shows_no_loss_once_quorum_acks_is_on) {
  node_options options;
  options.core.quorum_acks = false;
  std::string warnings;
  options.on_damage = [&](const std::string& text) { warnings += text; };
  group all(19, 3, options);
  ASSERT_NO_FATAL_FAILURE(replace_leader_that_ordered_alone(all));
  ASSERT_EQ(all.say(2, 8, 1, "together"), 2u);
  all.join_again(3);
  all.machine(3).start();
  ASSERT_TRUE(all.world.run_until([&] { return all.all_up() && all.texts(3) == all.texts(1); }, 60s));
  all.machine(3).lose_power(sim::power_cut::seeded(3));
  all.like.core.quorum_acks = true;
  all.machine(3).start();
  ASSERT_TRUE(all.world.run_until([&] { return all.all_up(); }, 10s));
  EXPECT_EQ(warnings, "");
}

awaitable<void> close_and_destroy(std::unique_ptr<node_type>& node) {
  co_await node->close();
  node.reset();
  // Its memory is overwritten, so that a later use shows.
  const std::vector<std::byte> other(sizeof(node_type));
  EXPECT_FALSE(node);
}

awaitable<void> close_twice_at_once(sim::env& on) {
  node_options options;
  options.core.id = 1;
  options.cluster = "test";
  options.directory = "/data";
  options.members = {{1, "n1:7000"}};
  listener around;
  std::unique_ptr<node_type> node = co_await node_type::open(on, options, around);
  task_group both(on.get_executor());
  both.spawn(close_and_destroy(node));
  both.spawn(node->close());
  co_await both.join();
}

TEST(sequencer_node, the_first_caller_of_close_may_destroy_it) {
  sim::schedule_options in_order;  // so that the second one has begun when the first one ends
  in_order.random_ties = false;
  in_order.inline_dispatch = 0;
  sim::world world(18, in_order);
  sim::node& machine = world.add_node("n1");
  machine.start(&close_twice_at_once);
  EXPECT_TRUE(world.run_until([&] { return !machine.running(); }, 10s));
  EXPECT_EQ(machine.failure_text(), "");
}

awaitable<error_code> error_of_opening(sim::env& on, node_options options) {
  listener around;
  try {
    const auto node = co_await node_type::open(on, std::move(options), around);
    co_await node->close();
  } catch (const system_error& error) {
    co_return error.code();
  }
  co_return error_code();
}

awaitable<void> open_as_others(sim::env& on) {
  node_options mine;
  mine.core.id = 1;
  mine.cluster = "test";
  mine.directory = "/data";
  mine.members = {{1, "n1:7000"}, {2, "n2:7000"}};
  listener around;
  const auto node = co_await node_type::open(on, mine, around);
  EXPECT_EQ(co_await error_of_opening(on, mine), errc::log_locked);
  co_await node->close();
  co_await node->close();
  node_options other = mine;
  other.core.id = 3;
  EXPECT_EQ(co_await error_of_opening(on, other), errc::wrong_node) << "no member";
  other.core.id = 2;
  EXPECT_EQ(co_await error_of_opening(on, other), errc::wrong_node);
  other = mine;
  other.cluster = "other";
  EXPECT_EQ(co_await error_of_opening(on, other), errc::wrong_cluster);
  EXPECT_EQ(co_await error_of_opening(on, mine), error_code()) << "closed, it can be opened again";
}

TEST(sequencer_node, a_directory_belongs_to_one_node_of_one_cluster) {
  sim::world world(8);
  sim::node& machine = world.add_node("n1");
  machine.start(&open_as_others);
  EXPECT_TRUE(world.run_until([&] { return !machine.running(); }, 10s));
  EXPECT_EQ(machine.failure_text(), "");
}

TEST(sequencer_node, refuses_what_cannot_be_ordered) {
  group all(9, 3);
  submission of;
  of.sender = 7;
  of.n = 1;
  std::optional<submit_status> status;
  const auto submit = [&](node_id at) {
    all.run_on(at, [&](node_type& node) -> awaitable<void> {
      const outcome done = co_await node.submit(of, 100ms);
      status = done.status;
    });
    return status;
  };
  EXPECT_EQ(submit(1), submit_status::not_leader) << "there is none";
  all.lead(2, 1);
  EXPECT_EQ(all.say(1, 7, 1, "1"), 1u);
  of.n = 3;
  EXPECT_EQ(submit(2), submit_status::out_of_turn);
  of.sender = 8;
  EXPECT_EQ(submit(1), submit_status::unknown_sender);
  all.machine(2).crash();
  EXPECT_EQ(submit(1), std::nullopt) << "the leader does not answer";
  const std::vector<std::byte> too_long(all.like.log.max_payload_bytes);
  of.payload = too_long;
  EXPECT_THROW((void)all[1].try_submit(of), system_error);
}

/// Notes the statuses in the order in which the calls begin.
awaitable<void> submit_and_note(node_type& node, submission of, std::deque<std::optional<submit_status>>& statuses) {
  std::optional<submit_status>& mine = statuses.emplace_back();
  const outcome done = co_await node.submit(of, 500ms);
  mine = done.status;
}

TEST(sequencer_node, a_refusal_answers_one_of_the_calls_that_wait_for_the_same_message) {
  group all(17, 3);
  all.lead(2, 1);
  ASSERT_EQ(all.say(1, 7, 1, "1"), 1u);
  int refusals = 0;
  all.members[2].heard->loses = [&refusals](const message& of) {
    return of.type == message_type::submitted && ++refusals == 2;
  };
  submission of;
  of.sender = 7;
  of.n = 3;
  std::deque<std::optional<submit_status>> statuses;
  all.run_on(1, [&](node_type& node) -> awaitable<void> {
    task_group both(all.members[1].env->get_executor());
    both.spawn(submit_and_note(node, of, statuses));
    both.spawn(submit_and_note(node, of, statuses));
    co_await both.join();
  });
  EXPECT_EQ(refusals, 2);
  EXPECT_EQ(statuses.at(0), submit_status::out_of_turn);
  EXPECT_EQ(statuses.at(1), std::nullopt) << "its outcome is unknown";
}

TEST(sequencer_node, a_refusal_by_the_next_leader_leaves_the_outcome_of_the_first_attempt_unknown) {
  group all(17, 3);
  all.lead(2, 1);
  all.members[2].heard->loses = [](const message& of) { return of.type == message_type::submitted; };
  submission of;
  of.sender = 7;
  of.n = 3;
  all.world.at(all.world.elapsed() + 50ms, [&] { EXPECT_FALSE(all[3].lead(2)); });
  const duration began = all.world.elapsed();
  outcome done;
  all.run_on(1, [&](node_type& node) -> awaitable<void> { done = co_await node.submit(of, 5s); });
  EXPECT_EQ(done.status, std::nullopt);
  EXPECT_LT(all.world.elapsed() - began, 1s);
}

TEST(sequencer_node, resubmits_a_message_that_the_leader_misses_although_later_ones_keep_flowing) {
  group all(18, 3);
  all.lead(2, 1);
  listener& carrier = *all.members[1].heard;
  carrier.link.connected = true;
  int submitted = 0;
  carrier.loses = [&](const message& of) {
    carrier.link.sent_at = all.members[1].env->now();
    return of.type == message_type::submit && ++submitted == 1;
  };
  outcome first;
  const auto submit_first = [&first](node_type& node) -> awaitable<void> {
    const submission message{7, 1, 0, {}};
    first = co_await node.submit(message, 12s);
  };
  all.run_on(1, [&](node_type& node) -> awaitable<void> {
    task_group calls(co_await this_coro::executor);
    calls.spawn(submit_first(node));
    const submission second{7, 2, 0, {}};
    for (int attempt = 0; attempt != 120; ++attempt) {
      co_await sleep_for(*all.members[1].env, 100ms);
      (void)co_await node.submit(second, 5s);
    }
    co_await calls.join();
  });
  EXPECT_EQ(first.index, 1U);
}

TEST(sequencer_node, resubmits_messages_in_their_order_once_the_next_leader_has_taken_over) {
  group all(18, 3);
  all.lead(2, 1);
  all.members[1].heard->loses = [](const message& of) { return of.type == message_type::submit; };
  const duration began = all.world.elapsed();
  bool hears_node_3 = false;
  int refusals = 0;
  all.world.at(began + 50ms, [&] {
    all.machine(2).crash();
    all.members[1].heard->loses = [&](const message& of) { return !hears_node_3 && of.type != message_type::submit; };
    all.members[3].heard->loses = [&](const message& of) {
      refusals += of.type == message_type::submitted && of.status == submit_status::not_leader ? 1 : 0;
      return false;
    };
    EXPECT_FALSE(all[3].lead(2));
  });
  all.world.at(began + 300ms, [&] { hears_node_3 = true; });
  std::array<outcome, 3> done;
  const auto submit = [&done](node_type& node, std::uint64_t n) -> awaitable<void> {
    submission of;
    of.sender = 7;
    of.n = n;
    done.at(n - 1) = co_await node.submit(of, 5s);
  };
  all.run_on(1, [&](node_type& node) -> awaitable<void> {
    task_group calls(co_await this_coro::executor);
    for (std::uint64_t n = 1; n <= done.size(); ++n) calls.spawn(submit(node, n));
    co_await calls.join();
  });
  EXPECT_EQ(refusals, 0);
  EXPECT_GT(all.world.elapsed() - began, 300ms);
  for (index_t n = 1; n <= done.size(); ++n) EXPECT_EQ(done.at(n - 1).index, n);
  EXPECT_LT(all.world.elapsed() - began, 1s);
}

TEST(sequencer_node, try_submit_waits_for_nothing_and_each_message_is_answered) {
  group all(10, 3);
  all.lead(3, 1);
  for (std::uint64_t n = 1; n <= 1000; ++n) {
    submission of;
    of.sender = 7;
    of.n = n;
    ASSERT_TRUE(all[3].try_submit(of));
  }
  ASSERT_TRUE(all.all_have(1000));
  const std::vector<answer>& answers = all.members[3].heard->answers;
  ASSERT_EQ(answers.size(), 1000u);
  for (std::uint64_t n = 1; n <= 1000; ++n) {
    EXPECT_EQ(answers[n - 1].n, n);
    EXPECT_EQ(answers[n - 1].index, n);
    EXPECT_EQ(answers[n - 1].status, submit_status::ordered);
  }
}

TEST(sequencer_node, what_the_program_throws_ends_the_node) {
  group all(11, 1);
  all.lead(1, 1);
  all.members[1].heard->also = [](const delivered&) { throw system_error(errc::closed, "no paper"); };
  submission of;
  of.sender = 7;
  of.n = 1;
  ASSERT_TRUE(all[1].try_submit(of));
  ASSERT_TRUE(all.world.run_until([&] { return !all.machine(1).running(); }, 10s));
  EXPECT_NE(all.members[1].failure.find("no paper"), std::string::npos);
}

// Tries each number of events after the start.
TEST(sequencer_node, can_be_closed_at_any_time_and_starts_again) {
  for (int events = 0; events < 600; events += 7) {
    SCOPED_TRACE("closed after " + std::to_string(events) + " events");
    node_options options;
    options.core.most_behind = 3;
    options.core.quorum_acks = events % 2 == 0;
    group all(12, 3, options);
    EXPECT_FALSE(all[3].lead(1));
    for (std::uint64_t n = 1; n <= 20; ++n) {
      submission of;
      of.sender = 7;
      of.n = n;
      (void)all[3].try_submit(of);
      if (n == 10) all.machine(1).crash();
      for (int i = 0; i < events / 20; ++i) all.world.step();
    }
    all.machine(1).start();
    for (int i = 0; i < events; ++i) all.world.step();
    for (node_id id = 1; id <= 3; ++id) {
      if (!all.members[id].node) continue;  // it is opening
      all.run_on(id, [](node_type& node) { return node.close(); });
      ASSERT_TRUE(all.world.run_until([&] { return !all.machine(id).running(); }, 10s));
      EXPECT_EQ(all.members[id].failure, "");
    }
    for (node_id id = 1; id <= 3; ++id) {
      if (!all.machine(id).running()) all.machine(id).start();
    }
    ASSERT_TRUE(all.world.run_until([&] { return all.all_up(); }, 10s));
    all.lead(2, 2);
    EXPECT_NE(all.say(1, 8, 1, "after"), 0u);
  }
}

}  // namespace
}  // namespace lockstep::sequencer::test
