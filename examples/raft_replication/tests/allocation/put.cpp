// After warm-up, a put allocates nothing: in the client, the leader, its followers and their stores.
#include "raft_replication/replica.hpp"

#include "e2e/support/addresses.hpp"
#include "support/allocation_counter.hpp"
#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <lockstep/async/task_group.hpp>
#include <lockstep/rpc/client.hpp>

#include <gtest/gtest.h>
#include <asio/io_context.hpp>

#include <algorithm>
#include <memory>
#include <stdexcept>
#include <string>
#include <vector>

namespace lockstep::raft_replication {
namespace {

using namespace std::chrono_literals;

constexpr std::size_t warm_up = 20'000;  // fills the change feeds
constexpr std::size_t window = 1000;
constexpr std::size_t windows = 10;

/// Finds the fewest allocations in a window of puts, made by any number of clients. Work that follows the clock, such
/// as a status, a comparison of states or an election on a stalled machine, spoils only some windows.
struct put_count {
  void add_put() {
    if (++puts % window != 0) return;
    const std::size_t now = test::allocations();
    if (puts > warm_up) fewest = std::min(fewest, now - before);
    before = now;
  }
  [[nodiscard]] bool is_done() const noexcept { return puts >= warm_up + windows * window; }

  std::size_t puts = 0, before = 0, fewest = SIZE_MAX;
};

awaitable<void> keep_putting(rpc_client& to, std::size_t client, put_count& count) {
  request put;
  put.what = verb::put;
  put.key = "a key that is too long for a short string " + std::to_string(1000 + client);
  put.value.assign(256, 'x');
  byte_buffer arguments, result;
  field_writer(arguments).number(std::uint32_t{30'000});
  encode(arguments, put);
  while (!count.is_done()) {
    const rpc_status status = co_await to.call(ask_method, arguments.view(), result, 60s);
    status.throw_if_failed();
    const std::optional<reply> answer = decode_reply(result.view());
    if (!answer || !answer->ok()) throw std::runtime_error("a put has failed");
    count.add_put();
  }
}

awaitable<void> keep_putting(raft::client& to, std::size_t client, put_count& count) {
  const std::string key = "a key that is too long for a short string " + std::to_string(1000 + client);
  const std::string value(256, 'x');
  byte_buffer command;
  encode(command, raft::kv::command{raft::kv::operation::put, key, value, std::nullopt});
  while (!count.is_done()) {
    const replicated::group_answer done = co_await to.apply(command.view(), 60s);
    done.throw_if_failed();
    count.add_put();
  }
}

template <class Client>
awaitable<std::size_t> count_allocations(Client& to, std::size_t clients) {
  put_count count;
  task_group all(co_await this_coro::executor);
  for (std::size_t i = 0; i < clients; ++i) all.spawn(keep_putting(to, i, count));
  co_await all.join();
  co_return count.fewest;
}

/// Three nodes in one process, over loopback. The parameter is the number of clients.
struct put_allocation : testing::TestWithParam<std::size_t> {
  put_allocation() {
    replica_options options;
    options.sync = sync_policy::never;
    options.election_timeout = 2s;
    const std::string host = e2e::own_host();
    for (node_id id = 1; id <= 3; ++id) options.peers[id] = address(host, e2e::free_port(host)).to_string();
    for (const auto& [id, where] : options.peers) {
      options.id = id;
      options.listen = *address::parse(where);
      options.data_dir = directory.file(std::to_string(id));
      nodes.push_back(test::run(io, replica::open(env, options, {})));
      running.spawn(nodes.back()->run());
    }
  }
  void TearDown() override {
    for (const auto& each : nodes) test::run(io, each->close());
    test::run(io, running.join());
  }

  /// Waits for a leader.
  address address_of(raft::role role) {
    const auto is_led = [](const auto& each) { return each->node().core().leader() != 0; };
    EXPECT_TRUE(test::run_until(io, [&] { return std::ranges::all_of(nodes, is_led); }));
    const auto asked =
        std::ranges::find_if(nodes, [&](const auto& each) { return each->node().core().role() == role; });
    return nodes.at(static_cast<std::size_t>(asked - nodes.begin()))->options().listen;
  }

  void expect_no_allocation_through(raft::role role) {
    rpc_client client(env, rpc_client_options({address_of(role)}, client_purpose, "raft_replication"));
    expect_no_allocation_by(client);
  }

  template <class Client>
  void expect_no_allocation_by(Client& client) {
    const std::size_t counted = test::run_counting(io, count_allocations(client, GetParam()));
    test::run(io, client.close());
    EXPECT_LT(counted, window / 20);  // the logs' tails grow in chunks
    RecordProperty("allocations", std::to_string(counted));
  }

  test::temporary_directory directory;
  asio::io_context io{1};
  real::env env{io.get_executor()};
  task_group running{env.get_executor()};
  std::vector<std::unique_ptr<replica>> nodes;
};

TEST_P(put_allocation, is_none_through_the_leader) { expect_no_allocation_through(raft::role::leader); }
TEST_P(put_allocation, is_none_through_a_follower) { expect_no_allocation_through(raft::role::follower); }
TEST_P(put_allocation, is_none_in_batches) {
  replicated::client_options options;
  options.cluster = "raft_replication";
  options.members = {address_of(raft::role::leader)};
  raft::client client(env, options);
  expect_no_allocation_by(client);
}

INSTANTIATE_TEST_SUITE_P(of_clients, put_allocation, testing::Values(16, 256),
                         [](const auto& each) { return std::to_string(each.param); });

}  // namespace
}  // namespace lockstep::raft_replication
