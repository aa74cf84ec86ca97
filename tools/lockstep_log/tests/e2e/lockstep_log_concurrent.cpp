// lockstep-log and log/verify.hpp while a writer changes the files.
#include "logs.hpp"
#include "support/stride.hpp"

namespace lockstep::e2e::log_tool {
namespace {

// --- beside a running writer

/// Appends, seals, compacts, recycles and optionally truncates, until it is destroyed.
class busy_writer {
 public:
  busy_writer(const std::string& directory, sync_policy policy, bool truncates) : log_(directory, options(policy)) {
    log_.append(50).durable();
    thread_ = std::jthread([this, truncates](const std::stop_token& stop) {
      for (epoch_t round = 2; !stop.stop_requested(); ++round) {
        log_.append(23, round).durable();
        if (round % 5 == 0) log_.sync();  // only what is synced is compacted
        if (truncates && round % 3 == 0) log_.truncate(log_.log().last().index - 17);
        log_.compact(log_.log().last().index - std::min<index_t>(log_.log().last().index, 200));
        rounds = round;
        std::this_thread::sleep_for(
            std::chrono::milliseconds(test::stride));  // a disk in memory is faster than any reader
      }
    });
  }
  std::atomic<epoch_t> rounds = 0;

 private:
  static log_options options(sync_policy policy) {
    log_options result = small_segments();
    result.sync = policy;
    return result;
  }

  writer log_;
  std::jthread thread_;
};

class lockstep_log_beside_a_writer : public testing::TestWithParam<std::tuple<sync_policy, bool>> {};

TEST_P(lockstep_log_beside_a_writer, never_mistakes_its_work_for_damage) {
  const temp_dir dir;
  const busy_writer writer(dir / "log", std::get<0>(GetParam()), std::get<1>(GetParam()));
  while (writer.rounds < 15) std::this_thread::yield();
  std::size_t most = 0;
  for (int i = 0; i < 25 || writer.rounds < 40; ++i) {
    const run_result verify = lockstep_log({"verify", dir / "log"});
    EXPECT_EQ(verify.code, 0) << verify.out << verify.err;
    EXPECT_THAT(verify.out, HasSubstr("clean"));
    const run_result dump = lockstep_log({"dump", dir / "log"});
    EXPECT_EQ(dump.code, 0) << dump.err;
    // A slow reader misses the records that were compacted or appended meanwhile.
    const std::vector<std::string> lines = lines_of(dump.out);
    index_t previous = 0;
    for (const std::string& line : lines) {
      const index_t index = std::stoull(line);
      EXPECT_GT(index, previous) << dump.out;
      previous = index;
    }
    most = std::max(most, lines.size());
    const run_result diff = lockstep_log({"diff", dir / "log", dir / "log"});
    EXPECT_LE(diff.code, 1) << diff.out << diff.err;
    EXPECT_EQ(lockstep_log({"segments", dir / "log"}).code, 0);
  }
  EXPECT_GE(most, 50);
}

INSTANTIATE_TEST_SUITE_P(that, lockstep_log_beside_a_writer,
                         testing::Combine(testing::Values(sync_policy::always, sync_policy::never), testing::Bool()),
                         [](const auto& each) {
                           return std::string(std::get<0>(each.param) == sync_policy::always ? "syncs_always"
                                                                                             : "syncs_never") +
                                  (std::get<1>(each.param) ? "_and_truncates" : "");
                         });

// --- log/verify.hpp, with something happening between two of its steps

/// Calls `before_open(name)` before a file is opened.
class meddled_env : public real::env {
 public:
  using real::env::env;
  std::function<void(const std::string& name)> before_open = [](const std::string&) {};

  file open(const std::string& path, open_mode mode, std::error_code& ec) {
    before_open(path.substr(path.rfind('/') + 1));
    return real::env::open(path, mode, ec);
  }
};

class verify_beside_a_change : public testing::Test {
 protected:
  /// Runs `change` before the `nth` opening of `name`.
  void at_open(const std::string& name, int nth, std::function<void()> change) {
    env.before_open = [name, left = nth, change = std::move(change)](const std::string& opened) mutable {
      if (opened == name && --left == 0) change();
    };
  }

  temp_dir dir;
  const std::string log = dir / "log";
  asio::io_context io;
  meddled_env env{io.get_executor()};
  int opened_first = 0;
};

TEST_F(verify_beside_a_change, a_segment_compacted_after_it_was_listed_is_no_damage) {
  writer log_writer(log);
  log_writer.append(35).durable();
  for (const int nth : {1, 2}) {  // for its header, and for its records
    const index_t oldest = log_writer.log().first_index();
    at_open(log_files::segment_name(oldest), nth, [&] { log_writer.compact(oldest + per_segment); });
    const verified_log found = verify_log(env, log);
    EXPECT_EQ(found.report.verdict, log_verdict::clean) << found.report.reason;
    EXPECT_EQ(found.base.index, oldest + per_segment - 1);
    EXPECT_EQ(found.report.last_good, log_writer.log().last());
  }
}

TEST_F(verify_beside_a_change, records_synced_after_the_files_were_listed_are_not_missed) {
  writer log_writer(log);
  log_writer.append(35).durable();
  int readings = 0;
  env.before_open = [&](const std::string& name) {
    if (name != log_files::segment_name(1)) return;
    if (++readings == 1) log_writer.append(25).durable();
  };
  verify_options tail;
  tail.depth = verify_depth::tail;  // opens the first segment for its header, and for its first record
  const verified_log found = verify_log(env, log, tail);
  EXPECT_EQ(found.report.verdict, log_verdict::clean) << found.report.reason;
  EXPECT_EQ(readings, 2);  // not even for a moment
}

TEST_F(verify_beside_a_change, a_tail_that_is_being_written_is_not_torn) {
  const position last = make_log(log, 35);
  const std::string next = half_a_record(last, 104);
  append_to_file(segment(log, 31), next.substr(0, 60));
  // The second opening reads the records; the third begins the second reading.
  at_open(log_files::segment_name(31), 3,
          [&] { append_to_file(segment(log, 31), next.substr(60) + next.substr(0, 20)); });
  const verified_log found = verify_log(env, log);
  EXPECT_EQ(found.report.verdict, log_verdict::clean) << found.report.reason;
  EXPECT_TRUE(found.being_written);
  EXPECT_EQ(found.report.last_good.index, 36);
}

TEST_F(verify_beside_a_change, truncated_and_rewritten_records_are_not_damage) {
  writer log_writer(log);
  for (const int nth : {1, 2}) {
    const auto epoch = static_cast<epoch_t>(nth);
    log_writer.append(40 - log_writer.log().last().index, epoch).durable();
    at_open(log_files::segment_name(31), nth, [&] { log_writer.truncate(15).append(18, epoch + 1).durable(); });
    const verified_log found = verify_log(env, log);
    EXPECT_EQ(found.report.verdict, log_verdict::clean) << found.report.reason;
    EXPECT_EQ(found.report.last_good, log_writer.log().last());
  }
}

TEST_F(verify_beside_a_change, files_that_never_hold_still_are_reported) {
  make_log(log, 35);
  index_t damaged = 31;
  env.before_open = [&](const std::string& name) {
    if (name != log_files::watermark) return;
    flip_payload_byte(log, damaged);
    damaged = damaged == 35 ? 31 : damaged + 1;
    flip_payload_byte(log, damaged);
  };
  flip_payload_byte(log, damaged);
  EXPECT_EQ(test::error_of([&] { verify_log(env, log); }), std::errc::resource_unavailable_try_again);
}

TEST_F(verify_beside_a_change, a_comparison_outlives_compaction) {
  writer a(log);
  a.append(95).durable();
  writer(dir / "b").append(3).append(92, 2).close();
  // Both were verified when the bisection opens a sealed segment of one.
  bool compacted = false;
  env.before_open = [&](const std::string& name) {
    if (name != log_files::segment_name(1) || compacted || ++opened_first < 3) return;
    compacted = true;
    a.compact(11);
  };
  verify_options tail;
  tail.depth = verify_depth::tail;
  const log_comparison found = compare_logs(env, log, dir / "b", tail);
  EXPECT_TRUE(compacted);
  EXPECT_EQ(found.relation, log_relation::diverged);
  EXPECT_EQ(found.last_common, std::nullopt);
  EXPECT_EQ(found.first_differing, 10);
}

TEST(verify_log_progress, ends_with_all_of_it) {
  const temp_dir dir;
  make_log(dir / "log", 95);
  asio::io_context io;
  real::env env(io.get_executor());
  std::vector<std::uint64_t> seen;
  std::uint64_t all = 0;
  verify_options options;
  options.threads = 3;
  options.progress = [&](std::uint64_t done, std::uint64_t total) {
    seen.push_back(done);
    all = total;
  };
  verify_log(env, dir / "log", options);
  ASSERT_EQ(seen.size(), 10);
  EXPECT_TRUE(std::is_sorted(seen.begin(), seen.end()));
  EXPECT_EQ(seen.back(), all);
  EXPECT_EQ(all, 10 * 4096 + 95 * 104);
}

}  // namespace
}  // namespace lockstep::e2e::log_tool
