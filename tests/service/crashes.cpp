// A state that crashes its process.
#include "lockstep/raft/service.hpp"

#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>

#include <csignal>
#include <cstdlib>
#include <filesystem>

namespace lockstep::raft::test::crashes {
namespace {

struct crash {
  std::string directory;
};
struct fragile {
  int unused = 0;
  static void apply(const crash& it, const context&) {
    std::filesystem::remove_all(it.directory);
    std::abort();
  }
};
using fragiles = service<fragile, crash>;

awaitable<void> send_crash(real::env& env, crash wanted) {
  cluster group("fragile", {});
  group.members[1] = "unix:" + wanted.directory + "/1";
  task_group tasks(env.get_executor());
  tasks.spawn(fragiles::member(env, group, 1, wanted.directory + "/data"));
  fragiles::client<real::env> client(env, group);
  co_await client.apply(wanted, lockstep::test::patience);
}

void crash_a_member() {
  const lockstep::test::temporary_directory directory;
  asio::io_context io;
  real::env env(io.get_executor());
  lockstep::test::run(io, send_crash(env, crash{directory.path()}));
}

TEST(service_crash, names_its_record_and_keeps_its_signal) {
  GTEST_FLAG_SET(death_test_style, "threadsafe");
  EXPECT_EXIT(crash_a_member(), testing::KilledBySignal(SIGABRT), "crashed while applying record 5\n");
}

}  // namespace
}  // namespace lockstep::raft::test::crashes
