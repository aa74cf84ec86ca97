#include "lockstep/raft/mesh_member.hpp"

#include "lockstep/sim/node.hpp"
#include "lockstep/sim/world.hpp"

#include <gtest/gtest.h>

namespace lockstep::raft {
namespace {

using namespace std::chrono_literals;

/// Three members, each of which sends its id to the leader again and again.
class mesh_member_test : public testing::Test {
 protected:
  struct echo {
    static void apply(const entry& next, byte_buffer& result) { result.append(next.payload); }
    static awaitable<void> snapshot(snapshot_sink&) { co_return; }
    static awaitable<void> restore(snapshot_source&) { co_return; }
  };
  using member_type = basic_mesh_member<sim::env, echo>;

  awaitable<void> live(sim::env& on, node_id id) {
    node_options options;
    options.core.id = id;
    options.cluster = "echo";
    options.directory = "raft";
    options.members = {{1, "n1:1"}, {2, "n2:1"}, {3, "n3:1"}};
    echo machine;
    const auto self = co_await member_type::open(on, options, machine);
    self->on_request([&](bytes_view request, byte_buffer& reply, duration limit) -> awaitable<void> {
      longest_limit = std::max(longest_limit, limit);
      outcome done = co_await self->node().propose(request, limit);
      if (done.ok()) leader = id;
      reply = std::move(done.result);
    });
    self->on_event([this](const member_event& it) { events += it.text + "\n"; });
    members[id] = self.get();
    task_group running(on.get_executor());
    running.spawn(serve(on, *self, address(options.members[id])));
    const std::string request = std::to_string(id);
    for (sim::env::timer pause(on);;) {
      byte_buffer reply;
      errors[id] = co_await self->ask_leader(as_bytes(request), reply, 1s);
      if (as_text(reply.view()) == request) answered.insert(id);
      pause.expires_after(50ms);
      (void)co_await pause.wait();
    }
  }

  void start(node_id id) {
    nodes[id] = &in.add_node("n" + std::to_string(id));
    nodes[id]->start([this, id](sim::env& on) { return live(on, id); });
  }

  std::map<node_id, member_type*> members;
  std::string events;
  node_id leader = 0;
  duration longest_limit{};
  std::set<node_id> answered;
  std::map<node_id, error_code> errors;
  std::map<node_id, sim::node*> nodes;
  sim::world in{1};
};

TEST_F(mesh_member_test, forwards_requests_to_the_leader_and_to_its_successor) {
  start(1);
  ASSERT_TRUE(in.run_until([this] { return errors[1] == errc::not_leader; }, 30s));
  start(2);
  start(3);
  ASSERT_TRUE(in.run_until([this] { return answered.size() == 3; }, 30s));
  EXPECT_EQ(longest_limit, 1s) << "the handler gets the caller's limit";
  const node_id first = leader;
  nodes[first]->crash();
  answered.clear();
  EXPECT_TRUE(in.run_until([&] { return answered.size() == 2 && leader != first; }, 30s));
}

TEST_F(mesh_member_test, answers_what_every_member_does) {
  start(1);
  in.run_for(5s);
  EXPECT_NE(members[1]->not_ready(), "");
  start(2);
  start(3);
  in.run_for(5s);
  for (const auto& [id, each] : members) {
    EXPECT_EQ(each->leads(), id == leader);
    EXPECT_EQ(each->not_ready(), "");
    EXPECT_NE(each->metrics_text().find("lockstep_is_leader{"), std::string::npos);
  }
  EXPECT_NE(events.find("node " + std::to_string(leader) + " leads in term"), std::string::npos) << events;
}

}  // namespace
}  // namespace lockstep::raft
