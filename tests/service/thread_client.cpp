// A service in a program with threads, as docs/embedding.md describes it: its member runs on a strand of a pool.
#include "lockstep/raft/thread_client.hpp"

#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/strand.hpp)
#include LOCKSTEP_ASIO(asio/thread_pool.hpp)
#include LOCKSTEP_ASIO(asio/use_future.hpp)

#include <algorithm>
#include <functional>
#include <future>
#include <numeric>
#include <optional>
#include <vector>

#include <sys/wait.h>
#include <unistd.h>

namespace lockstep::raft::threads_test {
namespace {

using namespace std::chrono_literals;

struct add {
  std::int64_t amount = 0;
};
struct clear {};
struct get {};
struct last_session {};

struct account {
  using change = std::int64_t;
  std::int64_t balance = 0;
  session_id by = 0;

  std::int64_t apply(const add& wanted, const context& now, publisher<change>& out) {
    by = now.session;
    out.publish(balance += wanted.amount);
    return balance;
  }
  void apply(const clear&, const context&) { balance = 0; }
  void session_ended(session_id gone, const context&) { by = by == gone ? 0 : by; }
  [[nodiscard]] std::int64_t read(const get&) const { return balance; }
  [[nodiscard]] session_id read(const last_session&) const { return by; }
};
using accounts = service<account, add, clear, get, last_session>;
using plain_client = thread_client<accounts>;

template <class T>
T awaited(std::future<T> later) {
  if (later.wait_for(lockstep::test::patience) != std::future_status::ready) throw std::runtime_error("no answer");
  return later.get();
}

// A shared_future outlives the exception's use. ThreadSanitizer does not see the exception's own reference count.
template <class T>
error_code failure_of(std::future<T> later) {
  const std::shared_future<T> kept = later.share();
  if (kept.wait_for(lockstep::test::patience) != std::future_status::ready) throw std::runtime_error("no answer");
  return lockstep::test::error_of([&] { (void)kept.get(); });
}

class raft_thread_client : public testing::Test {
 protected:
  ~raft_thread_client() override {
    asio::post(strand, [this] { stop.emit(asio::cancellation_type::terminal); });
    if (serving.valid()) serving.wait();
    pool.stop();
    pool.join();
  }

  void start_member() {
    node_options options;
    options.core.election_timeout = 200ms;
    options.core.heartbeat_interval = 20ms;
    serving = asio::co_spawn(strand, accounts::member(env, of, 1, directory.file("1"), options),
                             asio::bind_cancellation_slot(stop.slot(), asio::use_future));
  }

  lockstep::test::temporary_directory directory;
  const cluster of{"accounts", {{1, "unix:" + directory.file("1.socket")}}};
  asio::thread_pool pool{4};
  asio::cancellation_signal stop;  // it holds the strand, which must not outlive the pool
  asio::any_io_executor strand = asio::make_strand(pool);
  real::env env{strand};
  std::future<void> serving;
};

TEST_F(raft_thread_client, refuses_calls_in_a_forked_child_and_keeps_the_session_of_the_parent) {
  start_member();
  std::optional<plain_client> client(std::in_place, of);
  EXPECT_EQ(awaited(client->apply(add{1})), 1);
  const session_id session = client->session();
  const pid_t child = ::fork();
  ASSERT_GE(child, 0);
  if (child == 0) {
    ::alarm(60);  // ends a child that hangs
    const error_code call = lockstep::test::error_of([&] { (void)client->apply(add{10}); });
    const error_code watch = lockstep::test::error_of([&] { client->watch([](auto) { return false; }); });
    client.reset();
    ::_exit(call == errc::closed && watch == errc::closed ? 0 : 1);
  }
  int status = -1;
  ASSERT_EQ(::waitpid(child, &status, 0), child);
  EXPECT_EQ(status, 0);
  EXPECT_EQ(awaited(client->apply(add{1})), 2);
  EXPECT_EQ(awaited(client->read(last_session{})), session);
}

TEST_F(raft_thread_client, reports_a_watch_that_has_never_reached_a_member) {
  std::promise<std::string> began;
  std::promise<std::string> ended;
  client_options options;
  options.watch_patience = 10ms;
  options.on_watch_outage = [&, calls = 0](const replicated::watch_outage& it) mutable {
    if (++calls <= 2) (it.is_over ? ended : began).set_value(it.text);
  };
  plain_client client(of, options);
  client.watch([](auto) { return true; });
  EXPECT_TRUE(awaited(began.get_future()).starts_with("no member serves the watch: "));
  start_member();
  EXPECT_EQ(awaited(ended.get_future()), "the watch has resumed");
}

TEST_F(raft_thread_client, applies_each_call_of_many_threads_once) {
  start_member();
  plain_client client(of);
  const auto add_a_hundred = [&client] {
    std::vector<std::future<std::int64_t>> calls(100);  // more than a session's window
    for (auto& each : calls) each = client.apply(add{1});
    return calls;
  };
  std::vector<std::future<std::vector<std::future<std::int64_t>>>> threads(4);
  for (auto& each : threads) each = std::async(std::launch::async, add_a_hundred);
  std::vector<std::int64_t> balances;
  for (auto& thread : threads) {
    for (auto& call : thread.get()) balances.push_back(awaited(std::move(call)));
  }
  std::sort(balances.begin(), balances.end());
  std::vector<std::int64_t> expected(400);
  std::iota(expected.begin(), expected.end(), 1);
  EXPECT_EQ(balances, expected);
  awaited(client.apply(clear{}));
  EXPECT_EQ(awaited(client.read(get{})), 0);
}

TEST_F(raft_thread_client, a_callback_may_start_the_next_call) {
  start_member();
  std::promise<std::int64_t> seen;
  plain_client client(of);
  client.apply(add{5}, [&](std::future<std::int64_t> added) {
    EXPECT_EQ(added.get(), 5);
    client.read(get{}, [&](std::future<std::int64_t> read) { seen.set_value(read.get()); });
  });
  EXPECT_EQ(awaited(seen.get_future()), 5);
}

TEST_F(raft_thread_client, a_call_fails_at_its_limit_and_later_ones_succeed) {
  plain_client client(of);
  EXPECT_EQ(failure_of(client.apply(add{1}, 50ms)), errc::not_leader);
  start_member();
  EXPECT_EQ(awaited(client.apply(add{2})), 2);
}

TEST_F(raft_thread_client, a_watch_calls_back_until_it_is_told_to_end) {
  start_member();
  std::vector<std::int64_t> changes;
  std::promise<void> begun;
  std::promise<void> ended;
  {
    plain_client client(of);
    (void)awaited(client.read(get{}));
    client.watch([&](std::future<watched<std::int64_t>> next) {
      const std::optional<std::int64_t> change = next.get().change;
      if (change) changes.push_back(*change);
      if (!change) begun.set_value();
      if (changes.size() == 2) ended.set_value();
      return changes.size() != 2;
    });
    awaited(begun.get_future());
    for (int count = 0; count != 3; ++count) (void)awaited(client.apply(add{10}));
    awaited(ended.get_future());
  }
  EXPECT_EQ(changes, (std::vector<std::int64_t>{10, 20}));
}

TEST_F(raft_thread_client, its_destructor_ends_the_session) {
  start_member();
  plain_client other(of);
  {
    plain_client client(of);
    (void)awaited(client.apply(add{1}));
    EXPECT_NE(client.session(), 0U);
    EXPECT_EQ(awaited(other.read(last_session{})), client.session());
  }
  EXPECT_EQ(awaited(other.read(last_session{})), 0U);
}

TEST_F(raft_thread_client, its_destructor_fails_every_unfinished_call_and_watch) {
  std::vector<std::future<std::int64_t>> calls(100);
  error_code watching;
  std::vector<error_code> retries;
  {
    std::function<void(std::future<std::int64_t>)> retry;
    plain_client client(of);  // no member runs
    for (auto& each : calls) each = client.apply(add{1});
    client.watch([&](std::future<watched<std::int64_t>> next) {
      watching = failure_of(std::move(next));
      return true;
    });
    retry = [&](std::future<std::int64_t> done) {
      retries.push_back(failure_of(std::move(done)));
      if (retries.size() != 50) client.read(get{}, retry);
    };
    client.read(get{}, retry);
  }
  for (auto& each : calls) EXPECT_EQ(failure_of(std::move(each)), asio::error::operation_aborted);
  EXPECT_EQ(watching, asio::error::operation_aborted);
  ASSERT_EQ(retries.size(), 50U);
  EXPECT_EQ(retries.front(), asio::error::operation_aborted);
  EXPECT_EQ(retries.back(), errc::closed);
}

TEST_F(raft_thread_client, reports_the_loss_of_its_session) {
  start_member();
  client_options brief;
  brief.session.expiry_ns = 2'000'000'000;
  plain_client client(of, brief);
  (void)awaited(client.apply(add{1}));
  std::future<void> loss = client.session_lost();
  asio::post(strand, [this] { stop.emit(asio::cancellation_type::terminal); });
  awaited(std::move(loss));
  EXPECT_EQ(client.session(), 0U);
}

TEST_F(raft_thread_client, refuses_a_cluster_without_members) {
  EXPECT_THROW(plain_client(cluster("accounts", {})), std::invalid_argument);
}

TEST(raft_without_strand, several_threads_on_the_executor_abort_with_the_reason) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  const auto misuse = [](const asio::any_io_executor& shared) {
    const real::env env(shared);
    for (;;) asio::post(shared, asio::use_future([&env] { (void)env.now(); })).wait();
  };
  const auto on_a_pool = [&] {
    asio::thread_pool pool(4);
    misuse(pool.get_executor());
  };
  const auto on_a_context = [&] {
    asio::io_context io;
    const auto busy = asio::make_work_guard(io);
    for (int count = 0; count < 4; ++count) std::thread([&io] { io.run(); }).detach();
    misuse(io.get_executor());
  };
  EXPECT_DEATH(on_a_pool(), "give it a strand");
  EXPECT_DEATH(on_a_context(), "give it a strand");
}

TEST(raft_without_strand, one_thread_after_the_other_may_run_the_executor) {
  asio::io_context io;
  const real::env env(io.get_executor());
  int calls = 0;
  const auto run_once = [&] {
    asio::post(io, [&] { calls += env.now() != time_point() ? 1 : 0; });
    io.restart();
    io.run();
  };
  for (int round = 0; round < 3; ++round) {
    run_once();
    std::thread(run_once).join();
  }
  EXPECT_EQ(calls, 6);
}

TEST_F(raft_thread_client, a_coroutine_client_on_the_strand_takes_temporary_requests) {
  start_member();
  std::optional<accounts::client<real::env>> client;
  awaited(asio::post(strand, asio::use_future([&] { client.emplace(env, of); })));
  std::vector<std::future<std::int64_t>> calls(100);
  for (auto& each : calls) each = asio::co_spawn(strand, client->apply(add{1}), asio::use_future);
  for (auto& each : calls) (void)awaited(std::move(each));
  EXPECT_EQ(awaited(asio::co_spawn(strand, client->read(get{}), asio::use_future)), 100);
  awaited(asio::co_spawn(strand, client->close(), asio::use_future));
  awaited(asio::post(strand, asio::use_future([&] { client.reset(); })));
}

}  // namespace
}  // namespace lockstep::raft::threads_test
