// A log whose directory is removed, replaced or emptied while it is open.
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/cursor.hpp"

#include "run.hpp"
#include "temporary_directory.hpp"
#include "working_directory.hpp"

#include <gtest/gtest.h>

#include <filesystem>
#include <functional>
#include <string>

namespace lockstep::test {
namespace {

namespace fs = std::filesystem;

struct lost_log_directory : testing::Test {
  temporary_directory parent;
  const std::string path = parent.file("log");
  asio::io_context io;
  real::env env{io.get_executor()};
  std::unique_ptr<append_log> log = open(path);

  std::unique_ptr<append_log> open(const std::string& directory, const log_options& options = {}) {
    return std::move(run(io, append_log::open(env, directory, options)).log);
  }
  void write() { run(io, log->durable(log->append(1, as_bytes("record")).index)); }

  /// Appends a record and returns the error of durable().
  std::string refusal() {
    try {
      write();
    } catch (const system_error& error) {
      EXPECT_EQ(error.code(), errc::log_failed);
      return error.what();
    }
    return "it was acknowledged";
  }

  void expect_noticed_before_the_next_ack() {
    run_for(io, std::chrono::milliseconds(15));  // until the previous check has expired
    const std::string said = refusal();
    EXPECT_NE(said.find(path), std::string::npos) << said;
    EXPECT_EQ(log->failure(), errc::directory_lost) << said;
  }

  /// close() reports the failure again if records could not be synced.
  void leave() {
    (void)error_of([&] { run(io, log->close()); });
    log.reset();
  }

  void TearDown() override {
    if (!log) return;
    EXPECT_NO_THROW(run(io, log->close())) << log->failure_text();
  }
};

TEST_F(lost_log_directory, that_is_removed) {
  write();
  fs::remove_all(path);
  expect_noticed_before_the_next_ack();
  leave();
}

TEST_F(lost_log_directory, that_is_recreated) {
  write();
  fs::remove_all(path);
  const auto other = open(path);
  expect_noticed_before_the_next_ack();
  leave();
  EXPECT_EQ(other->last().index, 0u);
  run(io, other->close());
}

TEST_F(lost_log_directory, that_is_moved_away) {
  write();
  fs::rename(path, path + ".old");
  expect_noticed_before_the_next_ack();
  leave();
}

TEST_F(lost_log_directory, that_is_emptied) {
  write();
  for (const auto& each : fs::directory_iterator(path)) fs::remove(each);
  expect_noticed_before_the_next_ack();
  leave();
}

TEST_F(lost_log_directory, whose_lock_file_is_removed) {
  write();
  fs::remove(path + "/LOCK");  // after which another process could write there, too
  expect_noticed_before_the_next_ack();
  leave();
}

TEST_F(lost_log_directory, whose_newest_file_is_emptied_in_place) {  // as by logrotate's copytruncate
  write();
  fs::resize_file(path + "/00000000000000000001.seg", 0);
  expect_noticed_before_the_next_ack();
  leave();
}

TEST_F(lost_log_directory, while_the_log_is_idle) {
  write();
  cursor reader(*log, 2);
  auto reading = start(io, reader.next(100));
  auto waiting = start(io, log->failed());
  fs::remove_all(path);
  ASSERT_TRUE(run_until(
      io, [&] { return waiting.done() && reading.done(); }, std::chrono::seconds(5)));
  EXPECT_EQ(waiting.result(), errc::directory_lost);
  EXPECT_EQ(reading.error(), errc::log_failed);
}

TEST_F(lost_log_directory, at_the_next_segment) {
  run(io, log->close());
  log_options options;
  options.segment_bytes = 8 << 10;
  log = open(path, options);
  fs::remove_all(path);
  const std::string large(5000, 'x');
  const auto append_two = [&] {
    for (int i = 0; i < 2; ++i) (void)log->append(1, as_bytes(large));
  };
  EXPECT_EQ(error_of(append_two), errc::log_failed);
  EXPECT_EQ(log->failure(), errc::directory_lost);
  EXPECT_EQ(error_of([&] { run(io, log->close()); }), errc::directory_lost);
  leave();
}

TEST_F(lost_log_directory, is_not_reported_for_an_intact_directory) {
  log_options options;
  options.segment_bytes = 8 << 10;
  run(io, log->close());
  log = open(path, options);
  const auto later = std::chrono::steady_clock::now() + std::chrono::milliseconds(1200);
  while (std::chrono::steady_clock::now() < later) {
    const std::string large(3000, 'x');
    run(io, log->durable(log->append(1, as_bytes(large)).index));
    if (log->last().index % 50 == 0) run(io, log->truncate_suffix(log->last().index - 10));
    if (log->last().index % 70 == 0) run(io, log->compact_prefix(log->last().index - 20));
  }
  EXPECT_FALSE(log->failure()) << log->failure_text();
}

TEST_F(lost_log_directory, is_not_reported_for_a_relative_path_after_a_change_of_the_working_directory) {
  run(io, log->close());
  log_options options;
  options.segment_bytes = 8 << 10;
  const working_directory here(parent.path());
  log = open("log", options);
  const working_directory elsewhere("/");
  const std::string large(5000, 'x');
  for (int i = 0; i < 4; ++i) run(io, log->durable(log->append(1, as_bytes(large)).index));
  run_for(io, std::chrono::milliseconds(15));
  write();
  EXPECT_FALSE(log->failure()) << log->failure_text();
  run(io, log->close());
  log = open(path);
  EXPECT_EQ(log->last().index, 5u);
}

TEST_F(lost_log_directory, failed_ends_when_the_log_is_closed) {
  auto waiting = start(io, log->failed());
  poll(io);
  run(io, log->close());
  leave();
  ASSERT_TRUE(run_until(io, [&] { return waiting.done(); }));
  EXPECT_EQ(waiting.result(), errc::closed);
}

}  // namespace
}  // namespace lockstep::test
