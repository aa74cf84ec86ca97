// A log without free space opens after a clean stop, and refuses all other changes without leaving files.
#include "process.hpp"

#include <gtest/gtest.h>

namespace lockstep::test {
namespace {

struct log_on_full_disk : every_policy {
  /// Limits the disk to the pages that are in use.
  void fill() { disk.set_capacity(disk.used()); }
  void empty() { disk.set_capacity(std::uint64_t{1} << 30); }

  [[nodiscard]] std::uint64_t files_made() const {
    return disk.operations(op_kind::create) + disk.operations(op_kind::rename) + disk.operations(op_kind::remove);
  }
};
INSTANTIATE_TEST_SUITE_P(policies, log_on_full_disk, policies(), name_of_policy);

TEST_P(log_on_full_disk, a_start_after_a_clean_stop_rewrites_nothing) {
  {
    log_process process(disk, options());
    process.opened().write_up_to(17);
    process.close();
  }
  fill();
  const std::uint64_t before = files_made();
  log_process process(disk, options());
  EXPECT_EQ(process.open().verdict, log_verdict::clean);
  EXPECT_EQ(files_made(), before);
  EXPECT_EQ(process.contents(), numbered(1, 17));
  empty();
  process.write_up_to(35);
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(1, 35));
}

TEST_P(log_on_full_disk, what_was_written_after_such_a_start_survives_power_loss) {
  for (const index_t last : {7U, 12U, 20U}) {  // in the middle of a segment, in the next, and with one that is full
    log_process process(disk, options());
    process.opened().write_up_to(last);
    process.sync();
    disk.lose_power(power_cut::seeded(last));
    ASSERT_EQ(recovered(disk, options()), numbered(1, last));
  }
}

TEST_P(log_on_full_disk, a_start_that_must_rewrite_reports_the_needed_space_and_leaves_no_file) {
  {
    log_process process(disk, options());
    process.opened().write_up_to(14);
    process.append_up_to(16);
    (void)poll(process.io);
    disk.crash();
  }
  disk.crash_process();
  // It is unknown whether the last sync succeeded.
  const std::string mark = "/log/watermark";
  disk.replace(mark, {});
  fill();
  const strings before = names(disk);
  {
    log_process process(disk, options());
    try {
      (void)process.open();
      FAIL() << "it opened";
    } catch (const system_error& error) {
      EXPECT_EQ(error.code(), std::errc::no_space_on_device);
      EXPECT_NE(std::string(error.what()).find("needs 5 KiB"), std::string::npos) << error.what();
    }
  }
  EXPECT_EQ(names(disk), before);
  empty();
  EXPECT_GE(recovered(disk, options()).size(), 14u);
}

TEST_P(log_on_full_disk, truncating_is_refused_and_changes_nothing) {
  log_process process(disk, options());
  process.opened().write_up_to(18);
  process.sync();
  fill();
  EXPECT_EQ(error_of([&] { process.truncate(13); }), std::errc::no_space_on_device);
  EXPECT_FALSE(process.log->failure());
  EXPECT_EQ(process.contents(), numbered(1, 18));
  empty();
  process.truncate(13);
  process.write_up_to(15);
  EXPECT_EQ(process.contents(), numbered(1, 15));
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(1, 15));
}

TEST_P(log_on_full_disk, a_reset_is_refused_and_changes_nothing) {
  log_process process(disk, options());
  process.opened().write_up_to(18);
  process.sync();
  fill();
  EXPECT_EQ(error_of([&] { process.reset({3, 100, 5}); }), std::errc::no_space_on_device);
  EXPECT_FALSE(process.log->failure());
  EXPECT_EQ(process.contents(), numbered(1, 18));
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(1, 18));
}

TEST_P(log_on_full_disk, a_used_up_quota_is_a_full_disk) {
  log_process process(disk, options());
  process.opened();
  disk.inject({.kinds = {op_kind::allocate}, .error = disk_error(EDQUOT)});  // fails the larger of two attempts
  process.write_up_to(5);
  EXPECT_EQ(disk.faults_hit(), 1u);
  process.close();
}

TEST_P(log_on_full_disk, recycled_files_are_removed_to_make_room_for_a_recovery) {
  {
    log_process process(disk, options());
    process.opened().write_up_to(34);
    process.sync();
    process.compact(30);
    process.append_up_to(36);
    (void)poll(process.io);
  }
  disk.crash_process();
  disk.replace("/log/watermark", {});
  fill();
  EXPECT_GE(recovered(disk, options()).size(), 4u);
}

}  // namespace
}  // namespace lockstep::test
