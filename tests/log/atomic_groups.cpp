// append_all(): a log never has a part of an atomic group.
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/journal.hpp"
#include "lockstep/log/verify.hpp"

#include "images.hpp"
#include "process.hpp"

#include <functional>

namespace lockstep::test::atomic_group_tests {
namespace {

constexpr std::size_t page = log_format::segment_header_bytes;

position append_group(log_process& to, const strings& texts) {
  std::vector<bytes_view> views;
  for (const std::string& each : texts) views.push_back(as_bytes(each));
  return to.log->append_all(1, views);
}

// "a", and then the group "b", "c", "d". Each record has 40 bytes.
record_run single_and_group() {
  return record_run().add("a").add("b", 1, continued_record).add("c", 1, continued_record).add("d");
}

void store_segment(faulty_disk& disk, std::size_t record_bytes) {
  byte_vector file = segment_file().bytes;
  const byte_vector records = single_and_group().bytes;
  file.insert(file.end(), records.data(), records.data() + record_bytes);
  disk.replace(segment_path(1), file);
}

void store_watermark(faulty_disk& disk, const position& at) {
  disk.replace("/log/watermark", lockstep::detail::encoded_watermark(at));
}

TEST(atomic_group, only_its_last_record_has_the_given_kind) {
  faulty_disk disk;
  log_process it(disk);
  it.opened().log->append_all(1, {as_bytes("a")});
  EXPECT_EQ(it.log->append_all(1, {as_bytes("b"), as_bytes("")}, first_user_kind),
            record_run().add("a").add("b", 1, 15).add("", 1, first_user_kind).last);
  EXPECT_EQ(it.log->append_all(1, {}).index, 3U);
  it.close();
}

TEST(atomic_group, a_write_that_is_torn_at_any_byte_leaves_none_of_it) {
  for (std::size_t bytes = 41; bytes < 160; ++bytes) {
    faulty_disk disk;
    store_segment(disk, bytes);
    log_process it(disk);
    const verified_log verified = verify_log(it.env, "/log");
    EXPECT_EQ(verified.records, 1U);
    EXPECT_EQ(verified.report.truncated_from, 2U);
    const recovery_report report = it.open();
    ASSERT_EQ(report.truncated_from, 2U) << bytes;
    EXPECT_EQ(report.offset, page + 40);
    it.append("e");
    it.close();
    EXPECT_EQ(recovered(disk), (strings{"a", "e"}));
  }
}

TEST(atomic_group, damage_after_its_sync_is_corruption_of_that_record) {
  faulty_disk disk;
  store_segment(disk, 160);
  store_watermark(disk, single_and_group().last);
  disk.flip_bit(segment_path(1), page + 152);
  const recovery_report report = log_process(disk).open();
  EXPECT_EQ(report.verdict, log_verdict::corrupt);
  EXPECT_EQ(report.first_bad, 4U);
}

TEST(atomic_group, damage_makes_open_or_throw_throw) {
  faulty_disk disk;
  store_segment(disk, 160);
  store_watermark(disk, single_and_group().last);
  disk.flip_bit(segment_path(1), page + 152);
  log_process it(disk);
  const auto open = [&it] { it.log = run(it.io, log_process::log_type::open_or_throw(it.env, "/log", it.options)); };
  EXPECT_EQ(error_of(open), errc::corrupt);
  disk.flip_bit(segment_path(1), page + 152);
  open();
  EXPECT_EQ(it.log->last().index, 4U);
  it.close();
}

TEST(atomic_group, a_part_that_an_earlier_release_has_acknowledged_stays) {
  faulty_disk disk;
  store_segment(disk, 120);
  store_watermark(disk, record_run().add("a").add("b", 1, continued_record).last);
  EXPECT_EQ(recovered(disk), (strings{"a", "b", "c"}));
}

TEST(atomic_group, a_refusal_changes_nothing) {
  faulty_disk disk;
  log_process it(disk);
  it.opened().write_up_to(1);
  const std::uint64_t before = disk.fingerprint();
  const std::string half(it.options.max_payload_bytes / 2 - log_format::record_header_bytes, '.');
  EXPECT_EQ(error_of([&] { append_group(it, {half, half + "."}); }), errc::record_too_large);
  EXPECT_EQ(error_of([&] { it.log->append_all(0, {as_bytes("a")}); }), errc::stale_epoch);
  EXPECT_EQ(error_of([&] { it.log->append_all(1, {as_bytes("a")}, continued_record); }), std::errc::invalid_argument);
  EXPECT_EQ(error_of([&] { it.log->append(1, as_bytes("a"), continued_record); }), std::errc::invalid_argument);
  disk.set_capacity(disk.used());
  EXPECT_TRUE(is_disk_full(error_of([&] { append_group(it, {"fits", half}); })));
  EXPECT_EQ(disk.fingerprint(), before);
  disk.set_capacity(UINT64_MAX);
  for (int i = 0; i != 4; ++i) append_group(it, {half, half});
  EXPECT_EQ(error_of([&] { append_group(it, {"a", "b"}); }), errc::overloaded);
  EXPECT_EQ(it.log->last().index, 9U);
  it.close();
}

TEST(atomic_group, truncation_and_compaction_do_not_split_it) {
  faulty_disk disk;
  log_process it(disk);
  it.opened();
  for (index_t first = 1; first < 32; first += 4) append_group(it, numbered(first, first + 3));
  for (index_t keep = 0; keep <= 32; ++keep) {
    EXPECT_EQ(it.log->group_boundary(keep), it.log->position_at(keep / 4 * 4));
    if (keep % 4 == 0) continue;
    ASSERT_EQ(error_of([&] { it.truncate(keep); }), std::errc::invalid_argument);
  }
  it.truncate(20);
  EXPECT_EQ(it.compact(11), 9U);
  it.close();
  EXPECT_EQ(recovered(disk), numbered(9, 20));
}

TEST(atomic_group, its_encoded_records_are_staged_only_together) {
  faulty_disk disk;
  log_process it(disk);
  const record_run all = single_and_group();
  bytes_view rest = bytes_view(all.bytes).first(120);
  ASSERT_EQ(it.opened().log->append_encoded(rest), log_codec::record_verdict::incomplete);
  EXPECT_EQ(rest.size(), 80U);
  rest = bytes_view(all.bytes).subspan(40);
  EXPECT_EQ(it.log->append_encoded(rest), log_codec::record_verdict::ok);
  EXPECT_EQ(it.log->last(), all.last);
  it.close();
}

// The parameters are the policy, and whether there is a journal. All groups have three records.
struct atomic_group_crashes : testing::TestWithParam<std::tuple<sync_policy, bool>> {
  struct writer : log_process {
    std::unique_ptr<basic_journal<faulty_env>> shared;

    explicit writer(faulty_disk& on) : log_process(on, small_options(std::get<0>(GetParam()))) {
      options.segment_bytes = page + 5000;
    }
    recovery_report start() {
      journal_options small;
      small.log = options;
      if (std::get<1>(GetParam())) shared = run(io, basic_journal<faulty_env>::open(env, "/data", small));
      options.journal = shared.get();
      auto result = run(io, log_type::open(env, "/data/log", options));
      if (!result.log) throw std::logic_error(result.report.reason);
      log = std::move(result.log);
      return result.report;
    }
  };

  // Returns the last acknowledged index.
  static index_t write_until_failure(faulty_disk& disk, const std::function<void()>& arm) {
    writer it(disk);
    it.start();
    arm();
    (void)error_of([&] {
      for (std::size_t i = 0; i != 7; ++i) {
        append_group(it, strings(3, std::string(500 + 30 * i, 'x')));
        EXPECT_EQ(it.log->acked().index % 3, 0U);
        if (i % 3 == 0) it.durable();
        if (i == 3) it.compact(8);
      }
    });
    EXPECT_EQ(it.log->synced().index % 3, 0U);
    return it.log->acked().index;
  }
};

TEST_P(atomic_group_crashes, a_crash_or_an_error_at_any_operation_leaves_whole_groups) {
  int unfinished = 0;
  for (std::uint64_t seed = 0; !HasFailure(); ++seed) {
    faulty_disk disk;
    disk.make_directory("/data");
    const bool crashes = seed % 2 == 0;
    const index_t acked = write_until_failure(disk, [&] {
      if (crashes) return disk.crash_at(seed / 2, seed * 397 % 1600);
      disk.fail_operation(seed / 2, seed % 4 == 1 ? EIO : ENOSPC);
    });
    for (std::uint64_t cut = 0; cut != 4; ++cut) {
      SCOPED_TRACE("seed " + std::to_string(seed) + ", cut " + std::to_string(cut));
      faulty_disk image = cut == 0 ? disk.process_crash() : disk.power_loss(4 * seed + cut);
      writer next(image);
      if (next.start().reason.find("atomic group") != std::string::npos) ++unfinished;
      EXPECT_EQ(next.log->base().index % 3, 0U);
      EXPECT_EQ(next.contents().size() % 3, 0U);
      EXPECT_GE(next.log->last().index, cut == 0 || next.options.sync == sync_policy::always ? acked : 0);
    }
    if (crashes && !disk.crashed()) break;
  }
  EXPECT_GT(unfinished, 0);
}

INSTANTIATE_TEST_SUITE_P(policies, atomic_group_crashes,
                         testing::Values(std::tuple(sync_policy::always, false), std::tuple(sync_policy::always, true),
                                         std::tuple(sync_policy::interval, false),
                                         std::tuple(sync_policy::never, false)));

}  // namespace
}  // namespace lockstep::test::atomic_group_tests
