// append_log: suffix truncation, reset, and reading during any change of the log's ends.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"

#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace lockstep::test {
namespace {

struct append_log_ends : every_policy {};
INSTANTIATE_TEST_SUITE_P(policies, append_log_ends, policies(), name_of_policy);

// --- truncate_suffix

TEST_P(append_log_ends, truncation_removes_the_later_records_at_any_index) {
  for (index_t keep = 0; keep <= 35; ++keep) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(35);
    const position last = *process.log->position_at(keep);
    process.truncate(keep);
    ASSERT_EQ(process.log->last(), last) << keep;
    ASSERT_EQ(process.log->acked(), last) << keep;
    ASSERT_EQ(process.log->synced(), last) << keep;
    ASSERT_EQ(process.log->position_at(keep), last);
    ASSERT_EQ(process.log->position_at(keep + 1), std::nullopt);
    ASSERT_EQ(process.contents(), numbered(1, keep));
    // After a truncation at a segment's end, the next record begins a new segment.
    process.append("another", 2);
    process.durable();
    strings expected = numbered(1, keep);
    expected.push_back("another");
    ASSERT_EQ(process.contents(), expected) << keep;
    process.close();
    ASSERT_EQ(recovered(fresh, options()), expected) << keep;
  }
}

TEST_P(append_log_ends, truncation_is_durable_when_it_returns) {
  for (const index_t keep : std::initializer_list<index_t>{0, 5, 10, 12, 20, 24}) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(25);
    process.truncate(keep);
    for (std::uint64_t seed = 0; seed < 5; ++seed) {
      faulty_disk after = fresh.power_loss(seed == 0 ? power_cut{} : power_cut::seeded(seed));
      ASSERT_EQ(recovered(after, options()), numbered(1, keep)) << "seed " << seed << "\n" << fresh.story();
    }
    process.close();
  }
}

TEST_P(append_log_ends, truncation_removes_staged_records_too) {
  log_process process(disk, options());
  process.opened().write_up_to(8);
  process.append_up_to(33);
  process.truncate(9);
  EXPECT_EQ(process.log->last().index, 9u);
  process.write_up_to(12, 2);
  EXPECT_EQ(process.contents(), numbered(1, 12));
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(1, 12));
}

TEST_P(append_log_ends, truncation_after_the_last_record_changes_nothing) {
  log_process process(disk, options());
  process.opened().write_up_to(12);
  const std::uint64_t rewinds = process.log->rewinds();
  process.truncate(12);
  process.truncate(100);
  EXPECT_EQ(process.log->rewinds(), rewinds);
  EXPECT_EQ(process.contents(), numbered(1, 12));
  process.close();
}

TEST_P(append_log_ends, truncation_before_the_base_is_refused_and_the_log_continues) {
  log_process process(disk, options());
  process.opened().write_up_to(25);
  process.sync();
  process.compact(15);
  EXPECT_EQ(error_of([&] { process.truncate(9); }), errc::compacted);
  EXPECT_EQ(process.log->failure(), error_code());
  process.write_up_to(26);
  EXPECT_EQ(process.contents(), numbered(11, 26));
  process.truncate(10);
  EXPECT_EQ(process.contents(), strings{}) << "everything that was left";
  EXPECT_EQ(process.log->base().index, 10u);
  process.write_up_to(11);
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(11, 11));
}

TEST_P(append_log_ends, truncations_may_follow_each_other) {
  log_process process(disk, options());
  process.opened();
  for (index_t round = 1; round <= 12; ++round) {
    process.write_up_to(3 * round + 10, round);
    process.truncate(2 * round);
  }
  EXPECT_EQ(process.contents(), numbered(1, 24));
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(1, 24));
}

TEST_P(append_log_ends, readers_keep_their_bytes_when_the_records_are_truncated) {
  log_process process(disk, options());
  process.opened().write_up_to(35);
  // One batch of each record: from sealed segments, from the file being written, and from memory.
  std::vector<record_batch> batches;
  std::vector<log_process::log_type::read_place> places;
  for (index_t i = 1; i <= 35; ++i) {
    log_process::log_type::read_place place;
    place.next = i;
    batches.push_back(process.log->read(place, 1));
    places.push_back(place);
  }
  process.truncate(3);
  process.write_up_to(35, 2);
  process.truncate(0);
  process.write_up_to(35, 3);
  process.compact(25);
  process.write_up_to(60, 3);
  process.close();
  for (index_t i = 1; i <= 35; ++i) {
    EXPECT_EQ(payloads(batches[i - 1]), numbered(i, i));
    EXPECT_EQ((*batches[i - 1].begin()).epoch, 1u);
  }
}

TEST_P(append_log_ends, a_wait_for_a_record_ends_when_it_is_truncated) {
  for (int steps = 0; steps < 60; ++steps) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().append_up_to(15);
    auto waiting = start(process.io, process.log->durable(15));
    auto reading = start(process.io, process.log->readable(15, visibility::durable));
    auto cutting = start(process.io, process.log->truncate_suffix(3));
    process.io.restart();
    for (int step = 0; step < steps; ++step) process.io.poll_one();
    ASSERT_TRUE(run_until(process.io, [&] { return waiting.done() && cutting.done() && reading.done(); })) << steps;
    ASSERT_FALSE(cutting.failed());
    ASSERT_FALSE(waiting.failed()) << "it was acknowledged before it was truncated";
    ASSERT_EQ(process.contents(), numbered(1, 3)) << steps;
    process.write_up_to(30, 2);
    process.close();
    ASSERT_EQ(recovered(fresh, options()), numbered(1, 30)) << steps;
  }
}

awaitable<void> append_after_one_refusal(log_process::log_type& log) {
  try {
    log.append(log.last().epoch + 1, as_bytes("x"));
    co_return;
  } catch (const system_error& error) {
    EXPECT_EQ(error.code(), errc::overloaded);
  }
  co_await log.durable(log.last().index);
  log.append(log.last().epoch + 1, as_bytes("x"));
}

TEST_P(append_log_ends, a_caller_refused_during_a_truncation_waits_once_for_its_end) {
  for (int begun = 0; begun < 8; ++begun) {
    for (int steps = 0; steps < 40; ++steps) {
      faulty_disk fresh;
      log_process process(fresh, options());
      process.opened().append_up_to(15);
      process.io.restart();
      for (int step = 0; step < begun; ++step) process.io.poll_one();
      process.append_up_to(20);  // staged during a write, so not durable when the truncation begins
      auto cutting = start(process.io, process.log->truncate_suffix(3));
      for (int step = 0; step < steps; ++step) process.io.poll_one();
      auto writing = start(process.io, append_after_one_refusal(*process.log));
      ASSERT_TRUE(run_until(process.io, [&] { return cutting.done() && writing.done(); })) << begun << ' ' << steps;
      ASSERT_FALSE(writing.failed()) << begun << ' ' << steps;
      process.close();
    }
  }
}

awaitable<void> append_when_possible(log_process::log_type& log, int times, std::vector<position>& acked) {
  for (int i = 0; i < times; ++i) {
    const std::uint64_t rewinds = log.rewinds();
    position at;
    error_code refused;
    try {
      at = log.append(log.last().epoch + 1, as_bytes("x"));
    } catch (const system_error& error) {
      refused = error.code();
    }
    if (refused) {
      EXPECT_EQ(refused, errc::overloaded);
      co_await log.durable(log.last().index);  // also waits for the truncation
      continue;
    }
    co_await log.durable(at.index);
    if (log.rewinds() == rewinds) acked.push_back(at);
  }
}

TEST_P(append_log_ends, appends_during_a_truncation_are_staged_after_it_or_refused_and_never_lost) {
  for (int round = 0; round < 30; ++round) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(27);
    const std::uint64_t rewinds = process.log->rewinds();
    std::vector<position> acked;
    std::vector<started<void>> writers;
    for (int i = 0; i < 4; ++i) writers.push_back(start(process.io, append_when_possible(*process.log, 12, acked)));
    process.io.restart();
    for (int step = 0; step < round; ++step) process.io.poll_one();
    auto cutting = start(process.io, process.log->truncate_suffix(14));
    ASSERT_TRUE(run_until(process.io, [&] { return process.log->rewinds() > rewinds; }));
    acked.clear();  // all that was acknowledged so far may be gone
    for (auto& each : writers) ASSERT_TRUE(run_until(process.io, [&] { return each.done(); }));
    for (auto& each : writers) ASSERT_FALSE(each.failed());
    ASSERT_TRUE(run_until(process.io, [&] { return cutting.done(); }));
    ASSERT_FALSE(cutting.failed());
    for (const position& each : acked) ASSERT_EQ(process.log->position_at(each.index), each);
    const strings seen = process.contents();
    process.close();
    ASSERT_EQ(recovered(fresh, options()), seen);
  }
}

TEST_P(append_log_ends, a_cancelled_caller_does_not_stop_a_truncation) {
  for (int steps = 4; steps < 40; ++steps) {  // it has begun
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(25);
    auto cutting = start(process.io, process.log->truncate_suffix(3));
    process.io.restart();
    for (int step = 0; step < steps; ++step) process.io.poll_one();
    cutting.cancel();
    ASSERT_TRUE(run_until(process.io, [&] { return cutting.done(); }));
    ASSERT_TRUE(!cutting.failed() || is_cancelled(cutting.error()));
    process.sync();  // runs after the truncation
    ASSERT_EQ(process.log->last().index, 3u);
    process.close();
    ASSERT_EQ(recovered(fresh, options()), numbered(1, 3));
  }
}

// --- reset

TEST_P(append_log_ends, reset_begins_a_new_history_before_within_and_after_the_old_one) {
  for (const index_t begin : {index_t{0}, index_t{5}, index_t{20}, index_t{35}, index_t{1000}}) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(25);
    process.sync();
    process.compact(15);  // leaves files for reuse
    process.write_up_to(35);
    const position start{7, begin, 0xfeed};
    process.reset(start);
    EXPECT_EQ(process.log->base(), start);
    EXPECT_EQ(process.log->last(), start);
    EXPECT_EQ(process.log->acked(), start);
    EXPECT_EQ(process.log->synced(), start);
    EXPECT_EQ(process.log->segment_count(), 1u);
    EXPECT_EQ(process.contents(), strings{});
    EXPECT_EQ(error_of([&] { process.append("old", 6); }), errc::stale_epoch);
    process.write_up_to(begin + 25, 7);
    EXPECT_EQ(process.contents(), numbered(begin + 1, begin + 25));
    process.close();
    EXPECT_EQ(recovered(fresh, options()), numbered(begin + 1, begin + 25));
  }
}

TEST_P(append_log_ends, reset_is_durable_when_it_returns) {
  log_process process(disk, options());
  process.opened().write_up_to(25);
  process.reset({7, 100, 1});
  for (std::uint64_t seed = 0; seed < 5; ++seed) {
    faulty_disk after = disk.power_loss(seed == 0 ? power_cut{} : power_cut::seeded(seed));
    log_process again(after, options());
    EXPECT_EQ(again.open().last_good, (position{7, 100, 1})) << disk.story();
    again.close();
  }
  EXPECT_FALSE(disk.exists("/log/reset"));
  process.close();
}

TEST_P(append_log_ends, reset_leaves_readers_their_bytes) {
  log_process process(disk, options());
  process.opened().write_up_to(35);
  std::vector<record_batch> batches;
  for (index_t i = 1; i <= 35; ++i) {
    log_process::log_type::read_place place;
    place.next = i;
    batches.push_back(process.log->read(place, 1));
  }
  process.reset({});
  process.write_up_to(60, 2);
  for (index_t i = 1; i <= 35; ++i) EXPECT_EQ(payloads(batches[i - 1]), numbered(i, i));
  process.close();
}

// Reads the log while its ends change.
void look_around(log_process& process, index_t upto) {
  log_process::log_type& log = *process.log;
  (void)log.segment_count();
  (void)log.size_bytes();
  for (index_t i = 0; i <= upto; ++i) {
    (void)log.segment_of(i);
    log_process::log_type::read_place place;
    place.next = i;
    strings found;
    try {
      found = payloads(log.read(place, 1, visibility::durable));
      (void)log.position_at(i);
    } catch (const system_error& error) {
      ASSERT_TRUE(error.code() == errc::compacted || error.code() == errc::out_of_range) << error.what();
    }
    ASSERT_TRUE(found.empty() || found == numbered(i, i)) << i;
  }
  ASSERT_LE(log.base().index, log.acked().index);
  ASSERT_LE(log.synced().index, log.acked().index);
  ASSERT_LE(log.acked().index, log.last().index);
}

TEST_P(append_log_ends, a_log_can_be_read_at_every_step_of_a_change) {
  enum class change { cut, cut_everything, compact, reset, reset_ahead };
  for (const change what : {change::cut, change::cut_everything, change::compact, change::reset, change::reset_ahead}) {
    faulty_disk fresh;
    log_process process(fresh, options());
    process.opened().write_up_to(28);
    process.append_up_to(35);
    auto changing = what == change::cut              ? start(process.io, process.log->truncate_suffix(13))
                    : what == change::cut_everything ? start(process.io, process.log->truncate_suffix(0))
                    : what == change::reset          ? start(process.io, process.log->reset({3, 17, 5}))
                                                     : start(process.io, process.log->reset({3, 1000, 5}));
    if (what == change::compact) {
      changing = start(process.io, [](log_process::log_type& log) -> awaitable<void> {
        (void)co_await log.compact_prefix(25);
      }(*process.log));
    }
    for (int step = 0; !changing.done() && step < 1000; ++step) {
      ASSERT_NO_FATAL_FAILURE(look_around(process, 40)) << "step " << step << "\n" << fresh.story(5);
      process.io.restart();
      process.io.poll_one();
    }
    ASSERT_TRUE(changing.done());
    EXPECT_FALSE(changing.failed());
    ASSERT_NO_FATAL_FAILURE(look_around(process, 40));
    process.close();
  }
}

TEST_P(append_log_ends, a_failed_change_leaves_a_log_that_can_be_inspected) {
  for (const bool resets : {false, true}) {
    for (std::uint64_t nth = 0;; ++nth) {
      faulty_disk fresh;
      log_process process(fresh, options());
      process.opened().write_up_to(28);
      fresh.fail_operation(nth);
      const error_code ec = error_of([&] {
        if (resets) {
          process.reset({3, 17, 5});
        } else {
          process.truncate(3);
        }
      });
      const bool hit = fresh.faults_hit() != 0;
      fresh.clear_faults();
      if (!hit) {
        EXPECT_FALSE(ec) << ec.message();
        process.close();
        break;
      }
      // A read error before anything changed fails the call and not the log.
      if (process.log->failure()) {
        EXPECT_TRUE(ec);
        EXPECT_EQ(error_of([&] { process.append("x", 9); }), errc::log_failed);
      }
      EXPECT_GE(process.log->segment_count(), 1u);
      EXPECT_LE(process.log->base().index, process.log->last().index);
      try {
        (void)process.contents();
      } catch (const system_error&) {
        // Files may be missing, but no other error may occur.
      }
      (void)error_of([&] { run(process.io, process.log->close()); });
      process.log.reset();
      process.opened();
      const strings found = process.contents();
      if (resets) {
        EXPECT_TRUE(found == numbered(1, 28) || (found.empty() && process.log->base().index == 17)) << fresh.story();
      } else {
        EXPECT_GE(found.size(), 3u);
        EXPECT_EQ(found, numbered(1, found.size()));
      }
      process.close();
    }
  }
}

TEST_P(append_log_ends, changes_run_one_after_the_other) {
  log_process process(disk, options());
  process.opened().append_up_to(35);
  auto one = start(process.io, process.log->truncate_suffix(30));
  auto two = start(process.io, process.log->truncate_suffix(20));
  auto three = start(process.io, process.log->sync());
  auto four = start(process.io, process.log->truncate_suffix(12));
  ASSERT_TRUE(run_until(process.io, [&] { return one.done() && two.done() && three.done() && four.done(); }));
  EXPECT_FALSE(one.failed() || two.failed() || three.failed() || four.failed());
  EXPECT_EQ(process.contents(), numbered(1, 12));
  EXPECT_EQ(process.compact(11), 11u);
  process.reset({2, 50, 3});
  process.write_up_to(55, 2);
  EXPECT_EQ(process.contents(), numbered(51, 55));
  process.close();
  EXPECT_EQ(recovered(disk, options()), numbered(51, 55));
}

}  // namespace
}  // namespace lockstep::test
