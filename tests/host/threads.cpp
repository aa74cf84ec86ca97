// Hosts on real::env and real threads, which ThreadSanitizer watches.
#include "lockstep/env/env_threads.hpp"
#include "lockstep/raft/host.hpp"

#include "host/tape.hpp"
#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>

#include <atomic>
#include <set>

namespace lockstep::test {
namespace {

using namespace std::chrono_literals;
using real_host = raft::host<tape>;
using group_work = std::function<awaitable<void>(real_host::node_type&, tape&)>;

struct real_machine {
  real_machine(asio::io_context& io, const raft::host_options& options, std::size_t count)
      : env(io.get_executor()), threads(env, count), groups(run(io, real_host::open(env, options, threads.all()))) {
    server_options serving;
    serving.channel = groups->hello();
    listening.emplace(env, options.machines.at(options.id), serving);
    groups->serve_on(*listening);
    running = {start(io, listening->run()), start(io, groups->run())};
  }

  real::env env;
  real::env_threads threads;
  std::unique_ptr<real_host> groups;
  std::optional<server> listening;
  std::vector<started<void>> running;
};

awaitable<void> commit_on_any(std::list<real_machine>& all, raft::group_number group, std::string text, int count) {
  real::timer timer(all.front().env);
  while (count != 0) {
    for (real_machine& each : all) {
      const raft::outcome done = co_await each.groups->propose(group, as_bytes(text), 20s);
      if (done.error == errc::timed_out) throw system_error(done.error);
      if (done.ok() && --count == 0) co_return;
    }
    timer.expires_after(5ms);
    (void)co_await timer.wait();
  }
}

// Machine n has n threads.
struct host_threads : testing::Test {
  static constexpr raft::group_number groups = 6;

  void open(node_id never_leads = 0) {
    options.cluster = "test";
    for (node_id id = 1; id <= 3; ++id)
      options.machines[id] = address::unix_socket(directory.file(std::to_string(id) + ".socket"));
    for (options.id = 1; options.id <= 3; ++options.id) {
      options.directory = directory.file(std::to_string(options.id));
      options.group.core.priority = options.id == never_leads ? 0 : 100;
      all.emplace_back(io, options, options.id);
      for (raft::group_number group = 0; group < groups; ++group) run(io, all.back().groups->add(group, {1, 2, 3}));
    }
  }
  void TearDown() override {
    for (real_machine& each : all) {
      run(io, each.groups->close());
      run(io, each.listening->close());
      for (started<void>& task : each.running)
        EXPECT_TRUE(run_until(io, [&] { return task.done(); }) && !task.failed());
    }
  }

  const temporary_directory directory;
  asio::io_context io;
  raft::host_options options;
  std::list<real_machine> all;
};

TEST_F(host_threads, machines_with_different_numbers_of_threads_replicate_all_groups) {
  open();
  std::vector<started<void>> writers;
  for (raft::group_number group = 0; group < groups; ++group) {
    writers.push_back(start(io, commit_on_any(all, group, std::string(30'000, 'x'), 20)));
  }
  for (started<void>& each : writers)
    EXPECT_TRUE(run_until(
                    io, [&] { return each.done(); }, 60s) &&
                !each.failed());

  std::set<std::thread::id> threads;
  const group_work check = [&](real_host::node_type& node, tape& state) -> awaitable<void> {
    error_code late = co_await node.read_barrier(20s);
    while (late == errc::not_leader) {  // the hosts are spreading their leaders
      (void)co_await node.changed(std::chrono::steady_clock::now() + 100ms);
      late = co_await node.read_barrier(20s);
    }
    EXPECT_FALSE(late) << late.message();
    EXPECT_EQ(state.text.size(), 600'000U);
    threads.insert(std::this_thread::get_id());
  };
  for (raft::group_number group = 0; group < groups; ++group)
    EXPECT_FALSE(run(io, all.back().groups->with(group, check)));
  EXPECT_EQ(threads.size(), 3U);
}

// A documented limit.
TEST_F(host_threads, a_stuck_thread_keeps_its_quiet_leadership) {
  options.group.core.election_timeout = 1s;
  open(1);  // on the other machines, group 1 does not share the first thread
  std::atomic<node_id> stuck = 0;
  std::atomic<bool> may_continue = false;
  const group_work stick = [&](real_host::node_type& node, tape&) -> awaitable<void> {
    const raft::core_status status = node.core().status();
    if (status.role != raft::role::leader || !status.quiet) co_return;
    stuck = status.leader;
    may_continue.wait(false);
  };
  auto asked = all.begin();
  auto sticking = start(io, asked->groups->with(1, stick));
  const auto ask_in_turns = [&] {
    if (sticking.done()) {
      if (++asked == all.end()) asked = all.begin();
      sticking = start(io, asked->groups->with(1, stick));
    }
    return stuck != 0;
  };
  EXPECT_TRUE(run_until(io, ask_in_turns));

  run_for(io, 6 * options.group.core.election_timeout);
  const group_work check = [&](real_host::node_type& node, tape&) -> awaitable<void> {
    EXPECT_EQ(node.core().leader(), stuck.load());
    co_return;
  };
  EXPECT_FALSE(run(io, all.front().groups->with(1, check)));
  may_continue = true;
  may_continue.notify_all();
  EXPECT_TRUE(run_until(io, [&] { return sticking.done(); }));
}

}  // namespace
}  // namespace lockstep::test
