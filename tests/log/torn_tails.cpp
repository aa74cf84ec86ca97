// How long damage can pass for a torn tail, and what recovery keeps of one.
#include "lockstep/log/append_log.hpp"
#include "lockstep/sim.hpp"

#include "process.hpp"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>

namespace lockstep::test {
namespace {

using namespace std::chrono_literals;

// A log in virtual time.
struct timed_watermark : testing::Test {
  using log_type = basic_append_log<sim::env>;

  timed_watermark() {
    machine.start([this](sim::env& on) { return open_and_wait(on); });
    world.run_until([this] { return log != nullptr; }, 1s);
    machine.storage.keep_history(true);
  }

  awaitable<void> open_and_wait(sim::env& on) {
    const auto opened = co_await log_type::open_or_throw(on, "/log");
    log = opened.get();
    wait_list forever(on.get_executor());
    (void)co_await forever.wait();
  }

  void write() {
    const position at = log->append(1, as_bytes("record"));
    ASSERT_TRUE(world.run_until([&] { return log->acked() == at; }, 1s));
  }
  [[nodiscard]] position stored() const {
    return *log_codec::decode_watermark(*machine.storage.bytes("/log/watermark", view::durable));
  }
  [[nodiscard]] auto count(op_kind kind, const std::string& name = "") const {
    return std::ranges::count_if(machine.storage.history(),
                                 [&](const op& each) { return each.kind == kind && each.path.ends_with(name); });
  }
  void fail_next(op_kind kind, int error) {
    machine.storage.inject({.kinds = {kind}, .path_contains = "watermark", .error = disk_error(error)});
  }

  log_type* log = nullptr;
  sim::world world{1};
  sim::node& machine = world.add_node("machine");
};

TEST_F(timed_watermark, is_durable_a_second_after_the_last_write_and_then_the_log_writes_nothing) {
  write();
  world.run_for(1010ms);
  EXPECT_EQ(stored(), log->last());
  const auto before = count(op_kind::pwrite) + count(op_kind::datasync);
  world.run_for(1h);
  EXPECT_EQ(count(op_kind::pwrite) + count(op_kind::datasync), before);
}

TEST_F(timed_watermark, costs_a_busy_log_one_sync_a_second) {
  const duration end = world.elapsed() + 3500ms;
  while (world.elapsed() < end) write();
  EXPECT_EQ(count(op_kind::datasync, "watermark"), 3);
  EXPECT_GT(stored().index, log->last().index * 2 / 3);
}

TEST_F(timed_watermark, is_synced_later_if_the_disk_is_full_or_refuses_the_write) {
  for (const op_kind kind : {op_kind::pwrite, op_kind::datasync}) {
    machine.storage.inject(
        {.kinds = {kind}, .path_contains = "watermark", .error = disk_error(ENOSPC), .how_often = times::from_then_on});
    write();
    world.run_for(1010ms);
    EXPECT_NE(stored(), log->last());
    machine.storage.clear_faults();
    world.run_for(1010ms);
    EXPECT_EQ(stored(), log->last());
    EXPECT_FALSE(log->failure());
  }
}

TEST_F(timed_watermark, fails_the_log_if_its_sync_fails) {
  write();
  fail_next(op_kind::datasync, EIO);
  world.run_for(1010ms);
  EXPECT_EQ(log->failure(), std::errc::io_error);
}

// A closed log of three records of 40 bytes.
struct kept_tail : testing::Test {
  static constexpr std::size_t end = log_format::segment_header_bytes + 120;

  kept_tail() {
    log_process process(disk);
    process.opened().write_up_to(3);
    process.close();
  }

  void tear(const std::string& tail) {
    std::string bytes(as_text(*disk.bytes(segment_path(1))).substr(0, end));
    disk.replace(segment_path(1), as_bytes(bytes += tail));
  }
  std::string warning_of_start(const log_options& options = small_options()) {
    log_process process(disk, options);
    const recovery_report report = process.open();
    EXPECT_EQ(process.contents(), numbered(1, 3));
    process.close();
    return report.warning;
  }
  [[nodiscard]] strings kept() const {
    strings found;
    for (const std::string& path : disk.files(view::durable)) {
      if (path.ends_with(".torn")) found.emplace_back(as_text(*disk.bytes(path, view::durable)));
    }
    return found;
  }

  faulty_disk disk;
};

TEST_F(kept_tail, is_named_in_the_warning_and_a_clean_start_has_none) {
  tear("torn");
  EXPECT_EQ(
      warning_of_start(),
      "/log: cut off a torn tail from record 4 on (record 4: cut off). It was never acknowledged, unless the disk "
      "has damaged records of the last second before a crash. A copy is in /log/1.torn");
  EXPECT_EQ(warning_of_start(), "");
  EXPECT_EQ(kept(), strings{"torn"});
}

TEST_F(kept_tail, may_have_been_acknowledged_under_a_weaker_policy) {
  tear("torn");
  EXPECT_THAT(warning_of_start(small_options(sync_policy::interval)), testing::HasSubstr("may hold acknowledged"));
}

TEST_F(kept_tail, is_one_of_the_newest_four) {
  for (const char* tail : {"a", "b", "c", "d", "e", "e", "e"}) {
    tear(tail);
    (void)warning_of_start();
  }
  EXPECT_EQ(kept(), (strings{"b", "c", "d", "e"}));
}

TEST_F(kept_tail, survives_a_crash_at_any_point_of_the_recovery) {
  tear("torn");
  const faulty_disk torn = disk.process_crash();
  for (std::uint64_t at = 0;; ++at) {
    disk = faulty_disk(torn.process_crash());
    disk.crash_at(at);
    try {
      log_process process(disk);
      process.opened().close();
    } catch (const system_error&) {
      ASSERT_TRUE(disk.crashed());
    }
    if (!disk.crashed()) return;
    disk.lose_power(power_cut::seeded(at));
    (void)warning_of_start();
    ASSERT_EQ(kept(), strings{"torn"}) << at;
  }
}

TEST_F(kept_tail, does_not_stop_a_start_on_a_full_disk) {
  tear("old");
  (void)warning_of_start();
  tear("new");
  disk.set_capacity(disk.used() + sim::page_size);  // the rewritten segment needs two pages
  EXPECT_THAT(warning_of_start(), testing::EndsWith("The disk has no room for a copy"));
  EXPECT_EQ(kept(), strings{});
}

}  // namespace
}  // namespace lockstep::test
