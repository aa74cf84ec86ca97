// A store whose directory is removed while its node runs.
#include "cityhall/store.hpp"

#include "run.hpp"
#include "temporary_directory.hpp"

#include <gtest/gtest.h>

#include <filesystem>
#include <string>

namespace lockstep::cityhall {
namespace {

TEST(cityhall_store_directory, a_node_without_its_directory_stops_and_reports_why) {
  const test::temporary_directory parent;
  const std::string path = parent.file("city");
  asio::io_context io;
  real::env env(io.get_executor());
  const auto store = test::run(io, basic_store<real::env>::open(env, path, store_options()));
  auto running = test::start(io, store->run());
  std::filesystem::remove_all(path);
  std::filesystem::create_directory(path);  // as an operator does to start over
  ASSERT_TRUE(test::run_until(io, [&] { return running.done(); }));
  EXPECT_EQ(running.error(), errc::log_failed);
  EXPECT_EQ(store->log().failure(), errc::directory_lost);
  try {
    running.result();
  } catch (const std::system_error& why) {
    EXPECT_NE(std::string(why.what()).find(path + " (the directory or its files were removed"), std::string::npos)
        << why.what();
  }
  test::run(io, store->close());
  EXPECT_TRUE(std::filesystem::is_empty(path));
}

}  // namespace
}  // namespace lockstep::cityhall
