#include "lockstep/storage/commit_file.hpp"

#include "lockstep/env/real.hpp"

#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>

namespace lockstep::replicated::commit_file_test {
namespace {

using namespace lockstep::test;

TEST(commit_file, a_note_aside_does_not_replace_a_later_note) {
  const temporary_directory directory;
  asio::io_context io;
  real::env env(io.get_executor());
  const auto stored = [&] { return basic_commit_file<real::env>(env, directory.file("committed")).last().index; };
  basic_commit_file<real::env> file(env, directory.file("committed"));
  for (index_t index = 1; index < 200; index += 2) {  // either write may come first
    auto aside = start(io, file.note_aside({1, index, 0}, 0));
    io.restart();
    io.poll_one();
    const bool is_overtaken = !aside.done() && file.last().index < index;
    file.note({1, index + 1, 0}, 0);
    ASSERT_TRUE(run_until(io, [&] { return aside.done(); }));
    ASSERT_TRUE(is_overtaken);
    ASSERT_EQ(file.last().index, index + 1);
    ASSERT_EQ(stored(), index + 1);
  }
  run(io, file.note_aside({1, 201, 0}, 7));
  EXPECT_EQ(file.log_time(), 7U);
  EXPECT_EQ(stored(), 201U);
}

}  // namespace
}  // namespace lockstep::replicated::commit_file_test
