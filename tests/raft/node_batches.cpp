// Overlapping commands and reads of a group's clients and members, in a simulated world.
#include "lockstep/raft/member.hpp"

#include "lockstep/sim/simulation.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <numeric>
#include <set>
#include <string>
#include <vector>

namespace lockstep::raft::batches_test {
namespace {

using namespace std::chrono_literals;

// A command or query is a number, and its answer has as many bytes.
struct numbers {
  std::vector<std::size_t> applied;
  std::set<std::uint64_t> times;  // the commands of one step of the core share a log time

  void apply(const entry& next, byte_buffer& result) {
    applied.push_back(std::stoul(std::string(as_text(next.payload))));
    times.insert(next.time_ns);
    read(next.payload, result);
  }
  void read(bytes_view query, byte_buffer& answer) const {
    answer.append(as_bytes(std::string(std::stoul(std::string(as_text(query))), 'x')));
  }
  awaitable<void> snapshot(snapshot_sink&) { co_return; }
  awaitable<void> restore(snapshot_source&) { co_return; }
};

using client_type = basic_client<sim::env>;
using member_type = basic_member<sim::env, numbers>;
using ask = std::function<awaitable<group_answer>(bytes_view request)>;

awaitable<void> ask_one(const ask& how, const std::string& request, group_answer& answer) {
  answer = co_await how(as_bytes(request));
}

awaitable<std::vector<group_answer>> ask_together(const ask& how, std::vector<std::string> requests) {
  std::vector<group_answer> answers(requests.size());
  task_group all(co_await this_coro::executor);
  for (std::size_t i = 0; i < requests.size(); ++i) all.spawn(ask_one(how, requests[i], answers[i]));
  co_await all.join();
  co_return answers;
}

std::vector<std::size_t> counting(std::size_t first, std::size_t count) {
  std::vector<std::size_t> made(count);
  std::iota(made.begin(), made.end(), first);
  return made;
}

awaitable<void> expect_own_answers(const ask& how, std::vector<std::size_t> sizes) {
  std::vector<std::string> requests;
  for (const std::size_t each : sizes) requests.push_back(std::to_string(each));
  const std::vector<group_answer> answers = co_await ask_together(how, requests);
  for (std::size_t i = 0; i < sizes.size(); ++i) {
    EXPECT_TRUE(answers[i].ok()) << answers[i].message();
    EXPECT_EQ(answers[i].result.size(), sizes[i]);
  }
}

// A server 30 ms away, which gets a request every 100 microseconds.
struct distant_server {
  awaitable<call_effect> call() {
    ++calls;
    co_await sleep_for(*env, 30ms);
    co_return call_effect::unknown;
  }
  awaitable<void> ask(request_batches<sim::env>& batches) {
    const time_point began = env->now();
    group_answer answer;
    request_batches<sim::env>::seat seat(batches, time_point::max(), answer);
    seat.enter(as_bytes("request"));
    while (seat.must_wait()) co_await seat.wait();
    if (!seat.is_doubtful()) (void)co_await call();
    longest = std::max(longest, env->now() - began);
  }
  awaitable<void> run(sim::env& on) {
    env = &on;
    request_batches<sim::env> batches(on, propose_method);
    batches.send_by([this](bytes_view, byte_buffer&, duration) { return call(); }, batch_target::maybe_remote);
    task_group all(on.get_executor());
    for (int count = 0; count < 200; ++count) {
      all.spawn(ask(batches));
      co_await sleep_for(on, 100us);
    }
    co_await all.join();
    batches.close();
    co_await batches.join();
  }

  sim::env* env = nullptr;
  std::size_t calls = 0;
  duration longest{};
};

TEST(raft_batches_at_a_steady_rate, share_calls_and_wait_a_millisecond_at_most) {
  distant_server server;
  sim::world world(1);
  world.add_node("client").start([&](sim::env& on) { return server.run(on); });
  world.run_for(1s);
  EXPECT_GE(server.calls, 20U);
  EXPECT_LE(server.calls, 25U);
  EXPECT_EQ(server.longest, 31ms);
}

class raft_batches : public testing::Test {
 protected:
  awaitable<void> be_member(sim::env& on, node_id id) {
    node_options settings;
    settings.core.id = id;
    settings.core.priority = id == 1 ? 100 : 0;
    settings.cluster = "numbers";
    settings.directory = "/numbers";
    settings.members = {{1, "n1:7000"}, {2, "n2:7000"}, {3, "n3:7000"}};
    settings.log.max_payload_bytes = 1000;
    const std::unique_ptr<member_type> self = co_await member_type::open(on, settings, machines[id]);
    members[id] = self.get();
    envs[id] = &on;
    if (!serves_batches) {
      rpc_service older;
      for (const std::uint32_t each : {propose_method, find_leader_method}) {
        older.on(each, self->service().find(each)->unary);
      }
      self->service() = older;
    }
    const address where(settings.members.at(id));
    co_await serve(on, *self, where);
  }

  void start() {
    for (node_id id = 1; id <= 3; ++id) {
      run.add("n" + std::to_string(id), [this, id](sim::env& on) { return be_member(on, id); });
    }
    run.in().run_for(5s);
    ASSERT_EQ(members.at(1)->node().core().leader(), 1U);
  }

  // Runs `work` with a client that has a session and a connection to the leader.
  void visit(const std::function<awaitable<void>(client_type&)>& work) {
    sim::node& visitor = run.in().add_node("visitor");
    bool ended = false;
    visitor.on_end = [&ended](sim::node&) { ended = true; };
    visitor.start([&](sim::env& on) { return connect_and(on, work); });
    ASSERT_TRUE(run.in().run_until([&] { return ended; }, 120s));
    if (visitor.failure()) std::rethrow_exception(visitor.failure());
  }
  awaitable<void> connect_and(sim::env& on, const std::function<awaitable<void>(client_type&)>& work) {
    client_type client(on, to_leader());
    visitor_env = &on;
    const group_answer first = co_await client.apply(as_bytes("0"), 5s);
    first.throw_if_failed();
    machines[1] = numbers();
    co_await work(client);
    co_await client.close();
  }
  [[nodiscard]] client_options to_leader() const {
    client_options made;
    made.connection.channel.max_frame_bytes = clients_frame_bytes;
    made.cluster = "numbers";
    made.members = {address("n1:7000")};
    return made;
  }
  static ask commands_of(client_type& client) {
    return [&client](bytes_view command) { return client.apply(command, 60s); };
  }

  std::map<node_id, numbers> machines;
  std::map<node_id, member_type*> members;
  std::map<node_id, sim::env*> envs;
  sim::env* visitor_env = nullptr;
  bool serves_batches = true;
  std::size_t clients_frame_bytes = 1 << 20;
  sim::run_options options;
  sim::simulation run{options};
};

TEST_F(raft_batches, overlapping_commands_share_steps_and_keep_their_order) {
  start();
  visit([this](client_type& client) -> awaitable<void> {
    const ask apply = commands_of(client);
    co_await expect_own_answers(apply, counting(1, 500));  // widens the admission windows
    EXPECT_EQ(std::exchange(machines[1], numbers()).applied, counting(1, 500));
    co_await expect_own_answers(apply, counting(1, 500));
  });
  EXPECT_EQ(machines[1].applied, counting(1, 500));
  EXPECT_LE(machines[1].times.size(), 9U);
}

TEST_F(raft_batches, a_member_batches_its_own_commands_whether_it_leads_or_not) {
  start();
  for (const node_id id : {1U, 2U}) {
    const ask apply = [this, id](bytes_view command) { return members[id]->apply(command, 5s); };
    for (const std::size_t count : {1U, 200U, 200U}) {  // opens the session, widens the windows, and is counted
      machines[1] = numbers();
      bool ended = false;
      asio::co_spawn(envs[id]->get_executor(), expect_own_answers(apply, counting(1, count)),
                     [&ended](const std::exception_ptr& failure) { ended = !failure; });
      ASSERT_TRUE(run.in().run_until([&] { return ended; }, 10s));
    }
    EXPECT_EQ(machines[1].applied, counting(1, 200));
    EXPECT_LE(machines[1].times.size(), 5U);
  }
}

TEST_F(raft_batches, overlapping_reads_get_their_own_answers) {
  start();
  visit([](client_type& client) -> awaitable<void> {
    const ask read = [&client](bytes_view query) { return client.read(query, 5s); };
    const ask read_stale = [&client](bytes_view query) { return client.read_stale(query, 5s); };
    co_await expect_own_answers(read, counting(1, 300));
    co_await expect_own_answers(read_stale, counting(1, 300));
    co_await expect_own_answers(read, counting(400'000, 10));
  });
}

TEST_F(raft_batches, answers_arrive_although_together_they_exceed_a_frame) {
  clients_frame_bytes = 100'000;
  start();
  visit([](client_type& client) -> awaitable<void> {
    const ask apply = commands_of(client);
    co_await expect_own_answers(apply, counting(10'000, 18));
  });
  EXPECT_EQ(machines[1].applied.size(), 18U);
}

TEST_F(raft_batches, a_refused_request_gets_its_own_error_and_the_others_succeed) {
  start();
  visit([](client_type& client) -> awaitable<void> {
    const ask apply = commands_of(client);
    const ask read = [&client](bytes_view query) { return client.read(query, 5s); };
    const std::vector<std::string> commands{"1", "2", "3" + std::string(1000, ' '), "4"};
    const std::vector<std::string> queries{"1", "2", "no number", "4"};
    const std::vector<group_answer> applied = co_await ask_together(apply, commands);
    const std::vector<group_answer> answers = co_await ask_together(read, queries);
    EXPECT_THAT(applied[2].message(), testing::HasSubstr("1026 bytes, of 992 allowed"));
    EXPECT_EQ(applied[2].effect(), call_effect::not_applied);
    EXPECT_EQ(answers[2].error, errc::remote_failure);
    for (const std::size_t i : {0U, 1U, 3U}) EXPECT_TRUE(applied[i].ok() && answers[i].ok());
  });
  EXPECT_THAT(machines[1].applied, testing::ElementsAre(1, 2, 4));
}

TEST_F(raft_batches, a_full_window_of_commands_reaches_members_that_know_no_batches) {
  serves_batches = false;
  start();
  visit([](client_type& client) -> awaitable<void> {
    const ask apply = commands_of(client);
    co_await expect_own_answers(apply, counting(1, 1100));
  });
  EXPECT_THAT(machines[1].applied, testing::SizeIs(1100));
}

TEST_F(raft_batches, a_malformed_batch_is_refused_and_changes_nothing) {
  start();
  visit([this](client_type&) -> awaitable<void> {
    basic_rpc_client<sim::env> rpc(*visitor_env, detail::connection_options(to_leader()));
    const auto peer = co_await rpc.connection(time_point::max());
    std::array<byte_buffer, 3> wrong;
    field_writer(wrong[1]).number(std::uint32_t{propose_method}).number(std::uint32_t{7});
    field_writer(wrong[2]).number(std::uint32_t{read_method});
    for (std::size_t i = 0; i <= max_batch_requests; ++i) field_writer(wrong[2]).text("1");
    for (const byte_buffer& each : wrong) {
      auto items = co_await peer->open_stream(batch_method, each.view(), 5s);
      const std::optional<bytes_view> item = co_await items.next();
      EXPECT_FALSE(item.has_value());
      EXPECT_EQ(items.status().remote_code(), refused_malformed);
    }
    co_await rpc.close();
  });
  EXPECT_THAT(machines[1].applied, testing::IsEmpty());
}

}  // namespace
}  // namespace lockstep::raft::batches_test
