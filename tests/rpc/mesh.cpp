#include "lockstep/rpc/mesh.hpp"

#include "lockstep/rpc/server.hpp"
#include "lockstep/sim/node.hpp"
#include "lockstep/sim/world.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <map>
#include <memory>
#include <string>
#include <vector>

namespace lockstep {
namespace {

using namespace std::chrono_literals;
using testing::Contains;
using testing::ElementsAre;
using testing::HasSubstr;
using testing::IsEmpty;
using mesh_type = basic_mesh<sim::env>;
using server_type = basic_server<sim::env>;

constexpr std::uint8_t word_kind = 20;

address at(node_id machine) { return {"n" + std::to_string(machine), 5001}; }
address second_address(node_id machine) { return {"n" + std::to_string(machine), 5002}; }

/// The observations of one machine's process, over all its incarnations.
struct seen {
  // Also runs when the process crashes.
  struct life_mark {
    seen& of;
    life_mark(seen& marked, mesh_type& lives) : of(marked) { of.mesh = &lives; }
    life_mark(const life_mark&) = delete;
    ~life_mark() { of.mesh = nullptr; }
  };

  mesh_type* mesh = nullptr;  // while the process runs
  server_type* server = nullptr;
  asio::any_io_executor executor;
  std::vector<std::string> words;
  std::vector<std::string> events;
  std::vector<std::string> refused;
};

/// Machines that each run a mesh and a server, and know all addresses.
struct cluster {
  explicit cluster(std::size_t machines, bool know_each_other = true) : nodes(machines) {
    for (node_id each = 1; each <= machines; ++each) {
      mesh_options options;
      options.cluster = "c";
      options.id = each;
      if (know_each_other) members[each] = at(each);
      start(each, options);
    }
    in.run_for(0s);
  }

  void start(node_id machine, const mesh_options& options) {
    if (in.nodes().size() < machine) in.add_node("n" + std::to_string(machine));
    (*this)[machine].start([this, machine, options](sim::env& on) { return live(on, *this, machine, options); });
  }

  static awaitable<void> live(sim::env& on, cluster& of, node_id machine, mesh_options options) {
    seen& mine = of.nodes[machine - 1];
    mesh_type mesh(on, options);
    mesh.on(word_kind, [&](node_id from, const frame_view& frame) { return of.hear(on, mine, from, frame); });
    mesh.on_event([&mine](const mesh_event& event) { mine.events.push_back(event.text); });
    error_code ec;
    server_options serving;
    serving.channel = mesh.hello();
    serving.on_event = [&mine](const server_event& event) {
      if (event.kind == server_event_kind::refused) mine.refused.push_back(event.text);
    };
    server_type server(on, on.listen(at(machine), ec), serving);
    EXPECT_FALSE(ec);
    server.on("mesh", [&mesh](basic_channel<sim::env>& from) { return mesh.serve(from); });
    server_type also(on, on.listen(second_address(machine), ec), serving);
    EXPECT_FALSE(ec);
    also.on("mesh", [&mesh](basic_channel<sim::env>& from) { return mesh.serve(from); });
    task_group second(on.get_executor());
    second.spawn(also.run());
    const seen::life_mark lives(mine, mesh);
    mine.server = &server;
    mine.executor = on.get_executor();
    mesh.set_members(of.members);
    co_await server.run();
    co_await also.close();
    co_await second.join();
    co_await mesh.close();
  }

  awaitable<void> hear(sim::env& on, seen& mine, node_id from, const frame_view& frame) {
    const std::string word = std::to_string(from) + ": " + std::string(as_text(frame.payload));
    if (handling != 0ms) {
      sim::env::timer timer(on);
      timer.expires_after(handling);
      (void)co_await timer.wait();
    }
    mine.words.push_back(word);
  }

  sim::node& operator[](node_id machine) { return *in.nodes()[machine - 1]; }
  mesh_type& mesh(node_id machine) { return *nodes[machine - 1].mesh; }
  bool say(node_id from, node_id to, std::string_view word) {
    return mesh(from).post(to, word_kind, 0, as_bytes(word));
  }
  bool is_connected(node_id from, node_id to) { return nodes[from - 1].mesh && mesh(from).connected(to); }
  bool run_until_connected(node_id from, node_id to) {
    return in.run_until([&] { return is_connected(from, to); }, 30s);
  }

  std::map<node_id, address> members;
  std::deque<seen> nodes;  // their processes refer to the members above
  duration handling{0};
  sim::world in{1};
};

TEST(mesh, all_members_connect_and_receive_posted_frames) {
  cluster c(3);
  for (node_id from = 1; from <= 3; ++from) {
    for (node_id to = 1; to <= 3; ++to) {
      ASSERT_TRUE(from == to || c.run_until_connected(from, to));
    }
  }
  EXPECT_TRUE(c.say(1, 2, "one"));
  EXPECT_TRUE(c.say(1, 2, "two"));
  EXPECT_FALSE(c.say(1, 1, "to itself"));
  EXPECT_FALSE(c.say(1, 9, "to nobody"));
  c.in.run_for(1s);
  EXPECT_THAT(c.nodes[1].words, ElementsAre("1: one", "1: two"));
  EXPECT_THAT(c.nodes[2].words, IsEmpty());
}

TEST(mesh, an_unreachable_member_is_reported_once) {
  cluster c(2);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  c[2].crash();
  c.nodes[0].events.clear();
  c.in.run_for(60s);
  EXPECT_THAT(c.nodes[0].events, ElementsAre(HasSubstr("Lost the connection to node 2 at n2:5001: "),
                                             "Failed to connect to node 2 at n2:5001: Connection refused"));
  EXPECT_EQ(c.mesh(1).status().front().trouble, c.nodes[0].events.back());
  c[2].start();
  ASSERT_TRUE(c.run_until_connected(1, 2));
  EXPECT_EQ(c.nodes[0].events.back(), "Connected to node 2 at n2:5001");
  EXPECT_TRUE(c.say(1, 2, "again"));
}

TEST(mesh, a_machine_that_fell_silent_is_noticed_and_reached_again) {
  cluster c(2);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  c[2].lose_power(sim::power_cut::seeded(1));
  EXPECT_TRUE(c.in.run_until([&] { return !c.mesh(1).connected(2); }, 4s));
  c[2].start();
  // The old process does not keep the new one out for long.
  ASSERT_TRUE(c.run_until_connected(2, 1));
  EXPECT_TRUE(c.say(2, 1, "back"));
  c.in.run_for(1s);
  EXPECT_THAT(c.nodes[0].words, ElementsAre("2: back"));
}

TEST(mesh, another_process_with_a_members_id_is_refused_with_a_reason) {
  cluster c(2);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  c.nodes.resize(3);
  mesh_options twice;
  twice.cluster = "c";
  twice.id = 2;
  c.start(3, twice);
  c.in.run_for(10s);
  EXPECT_THAT(c.nodes[2].events, ElementsAre(HasSubstr("another process is connected as node 2, at n2:5001")));
  EXPECT_TRUE(c.mesh(1).connected(2));
  EXPECT_TRUE(c.mesh(2).connected(1));
}

TEST(mesh, a_node_that_uses_this_nodes_id_is_refused) {
  cluster c(2);
  c.nodes.resize(3);
  mesh_options twice;
  twice.cluster = "c";
  twice.id = 1;
  c.start(3, twice);
  c.in.run_for(0s);
  c.mesh(3).post(at(1), word_kind, 0, as_bytes("hello"));
  c.in.run_for(10s);
  EXPECT_THAT(c.nodes[2].events, Contains(HasSubstr("carries this node's own id 1")));
}

TEST(mesh, another_cluster_is_refused_by_its_name) {
  cluster c(1);
  c.nodes.resize(2);
  mesh_options stranger;
  stranger.cluster = "other";
  stranger.id = 2;
  c.start(2, stranger);
  c.in.run_for(10s);
  EXPECT_THAT(c.nodes[1].events, ElementsAre(HasSubstr("belongs to cluster 'c', this node to 'other'")));
  EXPECT_THAT(c.nodes[0].refused, Contains(HasSubstr("'other'")));
}

TEST(mesh, frames_reach_the_address_of_a_non_member) {
  cluster c(2, false);
  c.mesh(1).post(at(2), word_kind, 0, as_bytes("let"));
  c.mesh(1).post(at(2), word_kind, 0, as_bytes("me in"));
  c.in.run_for(1s);
  EXPECT_THAT(c.nodes[1].words, ElementsAre("1: let", "1: me in"));
  EXPECT_FALSE(c.mesh(1).connected(2));
  // The connection stays open when the node becomes a member.
  c.mesh(1).set_members({{2, at(2)}});
  EXPECT_TRUE(c.mesh(1).connected(2));
  EXPECT_THAT(c.nodes[0].events, ElementsAre("Connected to node 2 at n2:5001"));
}

TEST(mesh, a_member_is_reached_under_another_address_too) {
  cluster c(2);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  const auto say = [&c](std::string_view word) {
    c.mesh(1).post(second_address(2), word_kind, 0, as_bytes(word));
    c.in.run_for(5s);
  };
  say("who is there?");  // a connection of its own, which ends the other one
  ASSERT_TRUE(c.run_until_connected(1, 2));
  c.nodes[0].events.clear();
  for (const char* word : {"a", "b", "c"}) say(word);
  EXPECT_THAT(c.nodes[0].events, IsEmpty()) << "known by now";
  EXPECT_THAT(c.nodes[1].words, ElementsAre("1: who is there?", "1: a", "1: b", "1: c"));
}

TEST(mesh, many_strangers_do_not_keep_others_from_their_answers) {
  cluster c(2, false);
  c.mesh(1).post(at(2), word_kind, 0, as_bytes("one"));
  c.in.run_for(1s);
  for (std::uint16_t port = 10'000; port != 12'000; ++port) {
    c.mesh(1).post({"n2", port}, word_kind, 0, as_bytes("anybody?"));
  }
  c.mesh(1).post(at(2), word_kind, 0, as_bytes("two"));
  c.in.run_for(5s);
  EXPECT_THAT(c.nodes[1].words, ElementsAre("1: one", "1: two"));
}

TEST(mesh, it_knows_which_process_of_a_node_is_connected) {
  cluster c(2);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  const std::uint64_t life = c.mesh(2).life();
  EXPECT_TRUE(c.mesh(1).connected_process(2, life));
  EXPECT_FALSE(c.mesh(1).connected_process(2, life + 1));
  c[2].crash();
  c.in.run_for(1s);
  EXPECT_FALSE(c.mesh(1).connected_process(2, life));
}

TEST(mesh, an_address_without_a_listener_is_reported_once) {
  cluster c(1);
  c.in.add_node("n2");
  for (int round = 0; round < 10; ++round) {
    c.mesh(1).post(at(2), word_kind, 0, as_bytes("anybody?"));
    c.in.run_for(1s);
  }
  EXPECT_THAT(c.nodes[0].events, ElementsAre(HasSubstr("Failed to connect to n2:5001: ")));
}

TEST(mesh, its_own_address_is_not_reported_as_unreachable) {
  cluster c(1);
  c.mesh(1).post(at(1), word_kind, 0, as_bytes("me?"));
  c.in.run_for(1s);
  EXPECT_THAT(c.nodes[0].events, IsEmpty());
}

TEST(mesh, frames_of_a_new_connection_wait_for_those_of_the_old) {
  cluster c(2);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  c.handling = 500ms;
  c.say(1, 2, "slow");
  c.in.run_for(100ms);
  EXPECT_NE(c.in.net().reset(c[1], c[2]), 0u);
  c.in.run_for(50ms);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  c.handling = 0ms;
  c.say(1, 2, "quick");
  c.in.run_for(1s);
  EXPECT_THAT(c.nodes[1].words, ElementsAre("1: slow", "1: quick"));
}

TEST(mesh, send_waits_for_room_and_post_does_not) {
  cluster c(2);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  c.handling = 1ms;
  const std::string large(200'000, 'x');
  std::size_t posted = 0;
  while (posted < 1000 && c.say(1, 2, large)) ++posted;
  EXPECT_GT(posted, 0u);
  EXPECT_LT(posted, 1000u);
  std::optional<error_code> sent;
  const auto send = [](mesh_type& over, const std::string& what, std::optional<error_code>& to) -> awaitable<void> {
    const bytes_view part = as_bytes(what);
    const error_code ec = co_await over.send(2, word_kind, 0, std::span<const bytes_view>(&part, 1));
    to = ec;
  };
  asio::co_spawn(c.nodes[0].executor, send(c.mesh(1), large, sent), asio::detached);
  c.in.run_for(60s);
  ASSERT_TRUE(sent.has_value());
  EXPECT_FALSE(*sent);
  EXPECT_EQ(c.nodes[1].words.size(), posted + 1);
}

TEST(mesh, closing_sends_what_was_posted_and_ends_the_connections) {
  cluster c(2);
  ASSERT_TRUE(c.run_until_connected(1, 2));
  ASSERT_TRUE(c.run_until_connected(2, 1));
  c.say(1, 2, "goodbye");
  bool closed = false;
  const auto close = [](cluster& of, bool& done) -> awaitable<void> {
    co_await of.nodes[0].server->close();
    done = true;
  };
  asio::co_spawn(c.nodes[0].executor, close(c, closed), asio::detached);
  EXPECT_TRUE(c.in.run_until([&] { return closed && !c.nodes[0].mesh; }, 10s));
  EXPECT_THAT(c.nodes[1].words, ElementsAre("1: goodbye"));
  EXPECT_TRUE(c.in.run_until([&] { return !c.mesh(2).connected(1); }, 1s));
}

}  // namespace
}  // namespace lockstep
