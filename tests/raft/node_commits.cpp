// When a leader tells its followers of a commit (raft/detail/commit_delay.hpp).
#include "lockstep/raft/detail/commit_delay.hpp"

#include "node_group.hpp"

namespace lockstep::raft::test {
namespace {

// Nodes 1 and 2 are real. Node 3 acknowledges everything at once, and notes what it is sent.
class raft_commits : public testing::Test {
 protected:
  void SetUp() override {
    nodes.founders = 3;
    nodes.proposes = false;
    nodes.world.add_node("n3").start([this](sim::env& on) {
      return accept_members(on, 3, [this](channel_type& from) { return acknowledge_all(from); });
    });
    leader = nodes.leader();
    ASSERT_LT(leader, nodes.size);
    nodes.world.run_for(3s);
    empty_appends = 0;
  }

  awaitable<void> acknowledge_all(channel_type& from) {
    for (index_t last = 0;;) {
      const frame_view frame = co_await from.receive();
      const std::optional<message> in = decode_message(frame);
      if (!in || (in->type != message_type::append && in->type != message_type::heartbeat)) continue;
      const bool is_append = in->type == message_type::append;
      if (is_append) last = in->records.empty() ? in->at.index : in->records.last();
      if (is_append && in->records.empty()) ++empty_appends;
      told_commit = std::max(told_commit, in->commit);
      message out;
      out.type = is_append ? message_type::append_response : message_type::heartbeat_response;
      out.from = 3;
      out.to = in->from;
      out.term = in->term;
      out.index = last;
      out.round = in->round;
      const encoded_words words = encode_message(out);
      co_await from.send(static_cast<std::uint8_t>(out.type), 0, words.view(), frame_flags_of(out.type));
    }
  }

  /// Proposes in a loop, and after each commit waits for `pause`.
  void write(int count, duration pause = {}) {
    nodes.run_on(leader, [count, pause](sim::env& on, node_type& node) -> awaitable<void> {
      for (int i = 0; i < count; ++i) {
        if (i != 0 && pause != duration()) co_await sleep_for(on, pause);
        const outcome done = co_await node.propose(as_bytes("x"), 5s);
        EXPECT_TRUE(done.ok());
      }
    });
  }
  duration time_until_told() {
    const duration before = nodes.world.elapsed();
    const index_t commit = nodes.nodes[leader]->core().commit();
    EXPECT_TRUE(nodes.world.run_until([&] { return told_commit == commit; }, 1s));
    return nodes.world.elapsed() - before;
  }

  int empty_appends = 0;
  index_t told_commit = 0;
  std::size_t leader = 0;
  group nodes{1, node_options(), 2};
};

TEST_F(raft_commits, the_next_record_of_a_busy_writer_carries_the_commit) {
  write(200);
  EXPECT_LE(empty_appends, 10);
  EXPECT_LT(time_until_told(), 2 * detail::commit_delay::longest) << "the last commit does not wait for a heartbeat";
}

TEST_F(raft_commits, a_lone_commit_is_sent_at_once) {
  write(20, 5ms);
  EXPECT_LT(time_until_told(), detail::commit_delay::longest);
  EXPECT_GE(empty_appends, 19);
}

TEST(raft_commit_delay, a_writer_that_waits_for_the_follower_is_delayed_ever_more_rarely) {
  detail::commit_delay delay;
  instant now{};
  int delayed = 0;
  for (int write = 0; write < 2000; ++write) {
    const instant due = delay.due(now);
    delayed += due > now ? 1 : 0;
    delay.on_commit_sent(now = due);
    delay.on_records_sent(now += 100us);
    now += 300us;
  }
  EXPECT_EQ(delayed, 3);
}

}  // namespace
}  // namespace lockstep::raft::test
