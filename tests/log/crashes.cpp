// append_log: one workload runs many times, with a crash or an error at each of its disk operations in turn. Whatever
// the disk then holds, the log must keep its guarantees.
#include "lockstep/log/append_log.hpp"

#include "process.hpp"
#include "stride.hpp"

#include <gtest/gtest.h>

#include <cerrno>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace lockstep::test {
namespace {

/// The extent of a crash.
enum class crash { of_the_process, of_the_machine };

/// A model of the log: the appended records and the guarantees for them.
struct knowledge {
  index_t base_index = 0;             ///< where the history begins
  strings records;                    ///< appended after the base
  index_t acknowledged = 0;           ///< durable() returned
  index_t synced = 0;                 ///< a sync of everything returned
  index_t compacted = 0;              ///< segments that hold only records up to here may be gone
  std::optional<index_t> cutting;     ///< a truncate_suffix() is under way
  std::optional<position> resetting;  ///< a reset() is under way
  int appends = 0;                    ///< counted across restarts, so that no two records are equal

  [[nodiscard]] index_t last() const { return base_index + records.size(); }

  /// Describes how a log with `found` after `base` violates the guarantees. Empty if it does not.
  [[nodiscard]] std::string objection(index_t base, const strings& found, index_t promised) const {
    if (resetting && base == resetting->index && found.empty()) return {};
    const index_t end = base + found.size();
    if (base < base_index) return "begins too early, after " + std::to_string(base);
    if (base > base_index && base > compacted) return "begins too late, after " + std::to_string(base);
    if (end > last()) return "has records up to " + std::to_string(end) + ", which were never appended";
    for (index_t i = base + 1; i <= end; ++i) {
      const std::string& expected = records[i - base_index - 1];
      if (found[i - base - 1] != expected) return "record " + std::to_string(i) + " is not " + expected;
    }
    if (cutting) promised = std::min(promised, *cutting);
    if (end < promised) return "ends at " + std::to_string(end) + " of " + std::to_string(promised);
    return {};
  }

  /// Adopts the contents of a log that was just opened, all of which are durable.
  void adopt(index_t base, strings found) {
    base_index = base;
    records = std::move(found);
    acknowledged = synced = last();
    compacted = base;
    cutting.reset();
    resetting.reset();
  }
};

/// A program that writes a log and updates the model.
class program {
 public:
  program(faulty_disk& disk, const log_options& options, knowledge known = {})
      : disk_(disk), options_(options), known_(std::move(known)) {}

  [[nodiscard]] const knowledge& known() const { return known_; }
  [[nodiscard]] log_process& process() { return *process_; }

  using step = std::function<void(program&)>;

  /// Runs the steps until they end or the disk crashes. After any other error it continues with the next step, and
  /// first reopens the log if that has failed.
  void run(const std::vector<step>& steps) {
    for (const step& each : steps) {
      if (testing::Test::HasFatalFailure()) break;
      try {
        if (!process_ || !process_->log) open();
        if (testing::Test::HasFatalFailure()) break;
        each(*this);
      } catch (const system_error&) {
        if (disk_.crashed()) break;
        resolve();
      }
    }
    process_.reset();
  }

  /// Ends the process, and notes which records must survive this kind of crash.
  void after(crash what) {
    process_.reset();
    promised_ =
        what == crash::of_the_process || options_.sync == sync_policy::always ? known_.acknowledged : known_.synced;
  }

  void open() {
    process_.reset();
    process_ = std::make_unique<log_process>(disk_, options_);
    const recovery_report report = process_->open();
    ASSERT_TRUE(process_->log) << "rule " << testing::PrintToString(report.rule) << ": " << report.reason << "\n"
                               << disk_.story(60);
    const index_t base = process_->log->base().index;
    strings found;
    try {
      found = process_->contents();
    } catch (const system_error&) {
      process_.reset();  // killed
      throw;
    }
    const std::string objection = known_.objection(base, found, promised_.value_or(known_.acknowledged));
    ASSERT_EQ(objection, "") << testing::PrintToString(found) << " after " << base << "\n" << disk_.story(60);
    ASSERT_EQ(report.last_good.index, process_->log->last().index);
    known_.adopt(base, std::move(found));
    promised_.reset();
  }

  std::string append() {
    const int serial = known_.appends++;
    const std::string payload =
        "record " + std::to_string(serial) + std::string(static_cast<std::size_t>(serial % 3 * 20), '.');
    // A staged record may be in the log from the moment of the call.
    known_.records.push_back(payload);
    try {
      process_->append(payload, std::max<epoch_t>(process_->log->last().epoch, 1));
    } catch (...) {
      known_.records.pop_back();
      throw;
    }
    return payload;
  }
  void burst(int count) {
    for (int i = 0; i < count; ++i) append();
    process_->durable();
    known_.acknowledged = known_.last();
  }
  void one_by_one(int count) {
    for (int i = 0; i < count; ++i) burst(1);
  }
  void together(int writers, int each) {
    std::vector<started<void>> running;
    for (int i = 0; i < writers; ++i) running.push_back(start(process_->io, write(each)));
    for (auto& writer : running) {
      ASSERT_TRUE(run_until(process_->io, [&] { return writer.done(); }));
    }
    for (auto& writer : running) writer.result();
  }
  void sync() {
    const index_t last = known_.last();
    process_->sync();
    known_.acknowledged = known_.synced = last;
  }
  void cut(index_t keep) {
    known_.cutting = keep;
    process_->truncate(keep);
    cut_was_made(keep);
  }
  void compact(index_t first_kept) {
    known_.compacted = std::max(known_.compacted, first_kept - 1);
    process_->compact(first_kept);
  }
  void reset(const position& begin) {
    known_.resetting = begin;
    process_->reset(begin);
    known_.adopt(begin.index, {});
  }
  void close() {
    const index_t last = known_.last();
    process_->close();
    known_.acknowledged = last;
    if (options_.sync != sync_policy::never) known_.synced = last;
    process_.reset();
  }

 private:
  awaitable<void> write(int count) {
    for (int i = 0; i < count; ++i) {
      append();
      const index_t mine = known_.last();
      co_await process_->log->durable(mine);
      known_.acknowledged = std::max(known_.acknowledged, mine);
    }
  }

  void cut_was_made(index_t keep) {
    known_.records.resize(keep - known_.base_index);
    known_.acknowledged = known_.synced = keep;
    known_.cutting.reset();
  }

  // After a failed step, learns its outcome from the log, or by reopening it.
  void resolve() {
    if (!process_ || !process_->log) return;
    if (process_->log->failure()) {
      (void)error_of([&] { test::run(process_->io, process_->log->close()); });
      process_.reset();
      return;
    }
    if (known_.cutting && process_->log->last().index == *known_.cutting) cut_was_made(*known_.cutting);
    known_.cutting.reset();
    known_.resetting.reset();
  }

  faulty_disk& disk_;
  log_options options_;
  knowledge known_;
  std::optional<index_t> promised_;  // by the previous process, if it crashed
  std::unique_ptr<log_process> process_;
};

/// Uses every operation of the log once, some of them on recycled files. Records have 40 to 88 bytes, so a segment
/// holds about six.
std::vector<program::step> story() {
  return {
      [](program& it) { it.burst(4); },          [](program& it) { it.together(3, 2); },
      [](program& it) { it.burst(9); },          [](program& it) { it.sync(); },
      [](program& it) { it.compact(14); },       [](program& it) { it.one_by_one(3); },
      [](program& it) { it.burst(8); },          [](program& it) { it.cut(it.known().last() - 9); },
      [](program& it) { it.burst(3); },          [](program& it) { it.close(); },
      [](program& it) { it.burst(5); },          [](program& it) { it.append(), it.append(); },
      [](program& it) { it.reset({2, 7, 99}); }, [](program& it) { it.burst(2); },
  };
}

/// The second half of the workload, which begins with a recovery.
std::vector<program::step> second_half() {
  return {
      [](program& it) { it.burst(2); },
      [](program& it) { it.close(); },
  };
}

struct crash_case {
  sync_policy policy;
  sync_on where;
  bool allocates;
};

struct append_log_crashes : testing::TestWithParam<crash_case> {
  [[nodiscard]] static log_options options() {
    log_options options = small_options(GetParam().policy, GetParam().where);
    options.recycled_segments = 1;
    return options;
  }
  static void prepare(faulty_disk& disk) {
    if (GetParam().allocates) return;
    disk.inject({.kinds = {op_kind::allocate},
                 .error = generic_error(std::errc::not_supported),
                 .how_often = times::from_then_on});
  }
};

std::string name_of_case(const testing::TestParamInfo<crash_case>& info) {
  return testing::PrintToString(info.param.policy) + "_on_" + testing::PrintToString(info.param.where) +
         (info.param.allocates ? "" : "_without_allocate");
}

INSTANTIATE_TEST_SUITE_P(stories, append_log_crashes,
                         testing::Values(crash_case{sync_policy::always, sync_on::disk_thread, true},
                                         crash_case{sync_policy::always, sync_on::caller, false},
                                         crash_case{sync_policy::interval, sync_on::disk_thread, true},
                                         crash_case{sync_policy::interval, sync_on::caller, false},
                                         crash_case{sync_policy::never, sync_on::disk_thread, true},
                                         crash_case{sync_policy::never, sync_on::caller, false}),
                         name_of_case);

crash crash_of(const std::string& image) {
  return image == "process crash" ? crash::of_the_process : crash::of_the_machine;
}

TEST_P(append_log_crashes, the_workload_succeeds_without_faults) {
  faulty_disk disk;
  prepare(disk);
  program it(disk, options());
  it.run(story());
  it.run(second_half());
  RecordProperty("operations", static_cast<int>(disk.operations()));
}

/// Runs the workload with a crash at every `step`th operation from `first` on, and visits each image of each crash.
template <class Check>
void for_each_crash_of_the_story(std::uint64_t first, std::uint64_t step, std::size_t images, std::uint64_t short_write,
                                 const Check& check) {
  for (std::uint64_t at = first;; at += step) {
    faulty_disk disk;
    append_log_crashes::prepare(disk);
    disk.crash_at(at, short_write);
    program it(disk, append_log_crashes::options());
    it.run(story());
    for_each_crash_image(disk, images, [&](faulty_disk& image, const std::string& which) {
      if (testing::Test::HasFatalFailure()) return;
      SCOPED_TRACE("crash at operation " + std::to_string(at) + ", " + which + "\n" + disk.story(12));
      check(it.known(), image, crash_of(which));
    });
    if (!disk.crashed() || testing::Test::HasFatalFailure()) return;
  }
}

TEST_P(append_log_crashes, at_every_operation_the_log_recovers_as_promised) {
  for_each_crash_of_the_story(0, stride, 16, 0, [](const knowledge& known, faulty_disk& image, crash what) {
    program next(image, options(), known);
    next.after(what);
    next.run(second_half());
    // The records that the second process had acknowledged survive another restart.
    program third(image, options(), next.known());
    third.after(crash::of_the_process);
    third.run({[](program&) {}});
  });
}

TEST_P(append_log_crashes, also_when_the_last_write_was_torn) {
  for (const std::uint64_t torn : std::initializer_list<std::uint64_t>{1, 47, 600}) {
    for_each_crash_of_the_story(torn % 3, 3, 6, torn, [](const knowledge& known, faulty_disk& image, crash what) {
      program next(image, options(), known);
      next.after(what);
      next.run(second_half());
    });
  }
}

TEST_P(append_log_crashes, also_when_the_recovery_crashes_in_turn) {
  for_each_crash_of_the_story(2, 11, 3, 0, [](const knowledge& known, faulty_disk& image, crash what) {
    for (std::uint64_t at = 0;; ++at) {
      faulty_disk again = image.process_crash();  // a copy
      again.crash_at(at);
      program next(again, options(), known);
      next.after(what);
      next.run(second_half());
      ASSERT_FALSE(testing::Test::HasFatalFailure());
      for_each_crash_image(again, 3, [&](faulty_disk& image_of_both, const std::string& which) {
        if (testing::Test::HasFatalFailure()) return;
        SCOPED_TRACE("then at operation " + std::to_string(at) + " of the recovery, " + which + "\n" + again.story());
        program last(image_of_both, options(), next.known());
        // Until open() returns, the first process's guarantees apply.
        last.after(what == crash::of_the_machine ? what : crash_of(which));
        last.run(second_half());
      });
      if (!again.crashed()) break;
    }
  });
}

TEST_P(append_log_crashes, an_operation_that_fails_breaks_no_promise) {
  for (const int error : {EIO, ENOSPC}) {
    for (std::uint64_t at = 0;; ++at) {
      faulty_disk disk;
      prepare(disk);
      disk.fail_operation(at, error);
      program it(disk, options());
      {
        SCOPED_TRACE("operation " + std::to_string(at) + " fails");
        it.run(story());
      }
      ASSERT_FALSE(HasFatalFailure());
      for_each_crash_image(disk, 3, [&](faulty_disk& image, const std::string& which) {
        if (HasFatalFailure()) return;
        SCOPED_TRACE("operation " + std::to_string(at) + " fails, then " + which);
        program next(image, options(), it.known());
        next.after(crash_of(which));
        next.run(second_half());
      });
      ASSERT_FALSE(HasFatalFailure());
      if (at >= disk.operations()) break;  // not reached
    }
  }
}

TEST_P(append_log_crashes, an_operation_that_fails_and_a_crash_soon_after_break_no_promise) {
  for (std::uint64_t at = 1;; at += 5) {
    faulty_disk disk;
    prepare(disk);
    disk.fail_operation(at, EIO);
    disk.crash_at(at + 1 + at % 7);
    program it(disk, options());
    it.run(story());
    ASSERT_FALSE(HasFatalFailure());
    for_each_crash_image(disk, 5, [&](faulty_disk& image, const std::string& which) {
      if (HasFatalFailure()) return;
      SCOPED_TRACE("operation " + std::to_string(at) + " fails, then crash, " + which);
      program next(image, options(), it.known());
      next.after(crash_of(which));
      next.run(second_half());
    });
    ASSERT_FALSE(HasFatalFailure());
    if (!disk.crashed()) break;
  }
}

}  // namespace
}  // namespace lockstep::test
