// Copies of a log that are made, file by file, while a program writes to it.
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/verify.hpp"

#include "run.hpp"
#include "temporary_directory.hpp"

#include <gtest/gtest.h>

#include <filesystem>
#include <string>

namespace lockstep::test {
namespace {

namespace fs = std::filesystem;

struct copied_log : testing::Test {
  temporary_directory parent;
  const std::string original = parent.file("log");
  const std::string copy = parent.file("copy");
  asio::io_context io;
  real::env env{io.get_executor()};
  std::unique_ptr<append_log> log = std::move(open(original).log);

  append_log::open_result open(const std::string& directory) {
    log_options options;
    options.segment_bytes = 32 << 10;
    return run(io, append_log::open(env, directory, options));
  }
  void SetUp() override { fs::create_directory(copy); }
  void TearDown() override { run(io, log->close()); }

  void write_up_to(index_t last) {
    const std::string payload(1000, 'x');
    while (log->last().index < last) (void)log->append(1, as_bytes(payload));
    run(io, log->durable(last));
  }
  void copy_watermark() { fs::copy_file(original + "/watermark", copy + "/watermark"); }
  void copy_segments() {
    for (const auto& each : fs::directory_iterator(original)) {
      if (each.path().extension() == ".seg") fs::copy_file(each.path(), fs::path(copy) / each.path().filename());
    }
  }
};

TEST_F(copied_log, opens_whole_when_its_watermark_was_copied_first) {
  write_up_to(100);
  copy_watermark();
  write_up_to(170);
  copy_segments();
  write_up_to(200);
  const auto found = open(copy);
  ASSERT_TRUE(found.log) << found.report.reason;
  EXPECT_EQ(found.log->last().index, 170u);
  run(io, found.log->close());
}

TEST_F(copied_log, whose_watermark_was_copied_last_reports_the_cause_and_the_remedy) {
  write_up_to(100);
  copy_segments();
  write_up_to(101);
  copy_watermark();
  const recovery_report refused = open(copy).report;
  ASSERT_EQ(refused.rule, corruption::watermark);
  EXPECT_NE(refused.reason.find("whole up to record 100: remove its file 'watermark'"), std::string::npos)
      << refused.reason;

  fs::remove(copy + "/watermark");
  const auto found = open(copy);
  ASSERT_TRUE(found.log) << found.report.reason;
  EXPECT_EQ(found.log->last().index, 100u);
  run(io, found.log->close());
}

TEST_F(copied_log, that_was_stopped_opens_as_it_is_and_in_any_order) {
  write_up_to(100);
  run(io, log->close());
  copy_segments();
  copy_watermark();
  const auto found = open(copy);
  ASSERT_TRUE(found.log) << found.report.reason;
  EXPECT_EQ(found.report.verdict, log_verdict::clean);
  EXPECT_EQ(found.log->last().index, 100u);
  run(io, found.log->close());
}

TEST_F(copied_log, that_lost_a_record_in_its_middle_is_not_taken_for_a_copy) {
  write_up_to(100);
  run(io, log->close());
  copy_segments();
  copy_watermark();
  fs::resize_file(copy + "/00000000000000000001.seg", 8 << 10);
  const recovery_report refused = open(copy).report;
  EXPECT_EQ(refused.verdict, log_verdict::corrupt);
  EXPECT_EQ(refused.reason.find("copy"), std::string::npos) << refused.reason;
}

}  // namespace
}  // namespace lockstep::test
