#include "cityhall/store.hpp"

#include <gtest/gtest.h>

#include "support/run.hpp"
#include "support/temporary_directory.hpp"

namespace lockstep::cityhall {
namespace {

TEST(cityhall_store, a_name_that_it_has_given_up_does_not_count_as_lost) {
  const test::temporary_directory directory;
  asio::io_context io;
  env on(io.get_executor());
  const auto expects_name = [&] {
    return lockstep::detail::directory_parts<env>(on, directory.path()).lists("history");
  };
  store data(on, directory.path());

  test::run(io, data.store_history(0x1234));
  EXPECT_TRUE(expects_name());
  EXPECT_EQ(store(on, directory.path()).history(), 0x1234U);

  test::run(io, data.store_history(0));
  EXPECT_FALSE(expects_name());
  EXPECT_EQ(store(on, directory.path()).history(), 0U);
}

}  // namespace
}  // namespace lockstep::cityhall
