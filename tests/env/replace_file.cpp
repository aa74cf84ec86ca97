#include "lockstep/env/replace_file.hpp"

#include "lockstep/env/real.hpp"

#include "support/faulty_env.hpp"
#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <filesystem>
#include <fstream>
#include <string>

namespace lockstep {
namespace {

TEST(replace_file, leaves_no_temporary_file_on_success_or_failure) {
  const test::temporary_directory directory;
  asio::io_context io;
  real::env env(io.get_executor());
  const std::string path = directory.file("state");
  EXPECT_FALSE(test::run(io, replace_file(env, path, as_bytes("new"))));
  std::string content;
  std::ifstream(path) >> content;
  EXPECT_EQ(content, "new");

  const std::string taken = directory.file("taken");  // a directory, over which no file can be renamed
  std::filesystem::create_directory(taken);
  EXPECT_TRUE(test::run(io, replace_file(env, taken, as_bytes("new"))));
  EXPECT_FALSE(std::filesystem::exists(path + ".tmp"));
  EXPECT_FALSE(std::filesystem::exists(taken + ".tmp"));
}

struct replacing_a_file : testing::Test {
  test::temporary_directory directory;
  asio::io_context io;
  real::env env{io.get_executor()};
  const std::string path = directory.file("state");

  replacing_a_file() { std::ofstream(path) << "old"; }

  static std::string content_of(const std::string& name) {
    std::string content;
    std::ifstream(name) >> content;
    return content;
  }

  awaitable<error_code> write_new(real::file& file, error_code result) {
    const bytes_view content = as_bytes("new");
    const std::span<const bytes_view> parts(&content, 1);
    const error_code ec = co_await file.pwrite_datasync(0, parts, sync_on::caller);
    EXPECT_FALSE(ec);
    EXPECT_EQ(content_of(path), "old");
    co_return result;
  }
};

TEST_F(replacing_a_file, with_a_writer_overwrites_a_stale_temporary_file) {
  std::ofstream(path + ".tmp") << "left-by-a-crash";
  const auto write = [&](real::file& file) { return write_new(file, {}); };
  EXPECT_FALSE(test::run(io, replace_file_with(env, path, write)));
  EXPECT_EQ(content_of(path), "new");
  EXPECT_FALSE(std::filesystem::exists(path + ".tmp"));
}

TEST_F(replacing_a_file, with_a_failing_writer_keeps_the_old_content) {
  const error_code full = generic_error(std::errc::no_space_on_device);
  const auto write = [&](real::file& file) { return write_new(file, full); };
  EXPECT_EQ(test::run(io, replace_file_with(env, path, write)), full);
  EXPECT_EQ(content_of(path), "old");
  EXPECT_FALSE(std::filesystem::exists(path + ".tmp"));
}

TEST_F(replacing_a_file, lets_the_writer_keep_the_file) {
  real::file kept;
  const auto write = [&](real::file& file) { return write_new(kept = std::move(file), {}); };
  EXPECT_FALSE(test::run(io, replace_file_with(env, path, write)));
  EXPECT_TRUE(kept.is_at(path, as_bytes("new")));
}

TEST_F(replacing_a_file, in_a_missing_directory_fails_before_the_writer_runs) {
  const auto write = [&](real::file& file) {
    ADD_FAILURE() << "the writer ran";
    return write_new(file, {});
  };
  EXPECT_EQ(test::run(io, replace_file_with(env, directory.file("missing/state"), write)),
            std::errc::no_such_file_or_directory);
}

TEST_F(replacing_a_file, by_publish_file_needs_the_temporary_file_and_consumes_it) {
  const std::string incoming = directory.file("incoming");
  EXPECT_EQ(test::run(io, publish_file(env, incoming, path)), std::errc::no_such_file_or_directory);
  EXPECT_EQ(content_of(path), "old");
  std::ofstream(incoming) << "new";
  EXPECT_FALSE(test::run(io, publish_file(env, incoming, path)));
  EXPECT_EQ(content_of(path), "new");
  EXPECT_FALSE(std::filesystem::exists(incoming));
}

TEST(replace_file, a_crash_leaves_the_old_or_the_new_content_and_success_is_durable) {
  bool replaced = false;
  for (unsigned step = 0; !replaced; ++step) {
    ASSERT_LT(step, 20U);
    test::faulty_disk disk;
    asio::io_context io;
    test::faulty_env env(io.get_executor(), disk);
    ASSERT_FALSE(test::run(io, replace_file(env, "state", as_bytes("old"))));
    disk.crash_at(step);
    replaced = !test::run(io, replace_file(env, "state", as_bytes("new")));
    test::for_each_crash_image(disk, 20, [&](test::faulty_disk& image, const std::string& which) {
      test::faulty_env restarted(io.get_executor(), image);
      error_code ec;
      const auto file = restarted.open("state", open_mode::read, ec);
      ASSERT_FALSE(ec) << which;
      std::byte buffer[8];
      const std::string_view content = as_text({buffer, file.pread(0, buffer, ec)});
      EXPECT_TRUE(content == "new" || (content == "old" && !replaced)) << "step " << step << ", " << which;
    });
  }
}

}  // namespace
}  // namespace lockstep
