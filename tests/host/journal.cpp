#include "lockstep/log/journal.hpp"

#include "host/hosts.hpp"

#include <gtest/gtest.h>

#include <algorithm>

namespace lockstep::test {
namespace {

// Two logs and their journal, on a machine that can lose power.
struct journaled_logs {
  using log_type = basic_append_log<sim::env>;

  journaled_logs() {
    options.log.segment_bytes = 16 << 10;
    options.checkpoint_bytes = 32 << 10;
  }

  awaitable<void> open_and_wait(sim::env& on) {
    const auto shared = co_await basic_journal<sim::env>::open(on, root, options);
    log_options with;
    with.journal = shared.get();
    with.segment_bytes = 64 << 10;
    with.shrinks_when_idle = true;
    const auto first = co_await log_type::open(on, root + "/a", with);
    const auto second = co_await log_type::open(on, root + "/b", with);
    if (!first.log || !second.log) throw std::runtime_error(first.report.reason + second.report.reason);
    env = &on;
    journal = shared.get();
    a = first.log.get();
    b = second.log.get();
    wait_list forever(on.get_executor());
    (void)co_await forever.wait();
  }

  /// @return why it could not open; empty if it could.
  std::string restart(const sim::power_cut& cut = {}) {
    machine.lose_power(cut);
    a = nullptr;
    machine.start([this](sim::env& on) { return open_and_wait(on); });
    world.run_until([this] { return a || !machine.running(); }, 60s);
    return a ? "" : machine.failure_text();
  }

  void run(awaitable<void> work) { finish(world, *env, std::move(work)); }
  void append(log_type& to, const std::string& text, epoch_t epoch = 1) {
    run(to.durable(to.append(epoch, as_bytes(text)).index));
  }
  /// Appends to `a` until it begins a new segment.
  void fill_segment() {
    for (const std::size_t count = a->segment_count(); a->segment_count() == count;) append(*a, std::string(4000, 'a'));
  }
  /// Since keep_history(), without the syncs of new headers.
  [[nodiscard]] auto syncs_of_segments(const std::string& log) const {
    return std::ranges::count_if(machine.storage.history(), [&](const sim::op& each) {
      return each.kind == sim::op_kind::datasync && each.path.starts_with(log) && each.path.ends_with(".seg");
    });
  }
  static std::string text_of(log_type& log) {
    std::string all;
    lockstep::detail::for_each_verified(log, [&](const record& each) { all += as_text(each.payload); });
    return all;
  }

  std::string root = "/data";
  journal_options options;
  sim::env* env = nullptr;
  basic_journal<sim::env>* journal = nullptr;
  log_type *a = nullptr, *b = nullptr;
  sim::world world{1};
  sim::node& machine = world.add_node("machine");
};

TEST(journal, acknowledged_records_survive_a_power_loss_across_segments_and_checkpoints) {
  journaled_logs c;
  c.options.direct_bytes = 2000;
  ASSERT_EQ(c.restart(), "");
  std::string expected;
  for (std::uint64_t seed = 1; seed <= 12; ++seed) {
    for (std::size_t i = 0; i < seed * 9; ++i) {
      const std::string text(i % 10 == 3 ? 3000 : 500, static_cast<char>('a' + i % 26));
      c.append(*c.a, text);
      c.append(*c.b, "b");
      expected += text;
      ASSERT_LT(c.journal->log().size_bytes(), 80U << 10);
    }
    ASSERT_EQ(c.restart(seed % 2 == 0 ? sim::power_cut() : sim::power_cut::seeded(seed)), "");
    ASSERT_TRUE(c.text_of(*c.a) == expected) << seed;
    ASSERT_EQ(c.b->last().index, c.a->last().index);
  }
}

TEST(journal, segments_that_are_compacted_soon_are_never_synced) {
  journaled_logs c;
  c.options.checkpoint_bytes = 256 << 10;
  ASSERT_EQ(c.restart(), "");
  c.fill_segment();
  c.machine.storage.keep_history(true);
  for (int round = 0; round < 20; ++round) {
    c.fill_segment();
    (void)finish(c.world, *c.env, c.a->compact_prefix(c.a->segment_of(c.a->last().index) - 1));
  }
  EXPECT_EQ(c.syncs_of_segments("/data/a/"), 0);
  EXPECT_LT(c.journal->log().size_bytes(), 200U << 10);
  const std::string kept = c.text_of(*c.a);
  ASSERT_EQ(c.a->segment_count(), 2U);
  ASSERT_EQ(c.restart(), "");
  EXPECT_TRUE(c.text_of(*c.a) == kept);
}

TEST(journal, segments_that_stay_for_half_a_minute_are_synced_and_their_copies_dropped) {
  journaled_logs c;
  c.options.checkpoint_bytes = 1 << 20;
  ASSERT_EQ(c.restart(), "");
  for (int round = 0; round < 3; ++round) c.fill_segment();
  c.machine.storage.keep_history(true);
  c.world.run_for(20s);
  EXPECT_EQ(c.syncs_of_segments("/data/a/"), 0);
  c.world.run_for(11s);
  EXPECT_GE(c.syncs_of_segments("/data/a/"), 3);
  EXPECT_LT(c.journal->log().size_bytes(), 50U << 10);
  const std::string kept = c.text_of(*c.a);
  ASSERT_EQ(c.restart(), "");
  EXPECT_TRUE(c.text_of(*c.a) == kept);
}

TEST(journal, a_write_during_a_checkpoint_is_synced_by_a_later_one) {
  journaled_logs c;
  c.options.checkpoint_bytes = 1 << 20;
  ASSERT_EQ(c.restart(), "");
  for (int i = 0; i < 5; ++i) c.append(*c.a, std::string(4000, 'a'));
  c.machine.storage.keep_history(true);
  ASSERT_TRUE(c.world.run_until([&] { return c.syncs_of_segments("/data/a/") == 1; }, 31s));
  c.append(*c.a, "late");
  const index_t copy = c.journal->log().last().index;
  for (int i = 0; i < 15; ++i) c.append(*c.b, std::string(4000, 'b'));
  c.world.run_for(31s);
  ASSERT_GT(c.journal->log().first_index(), copy);
  ASSERT_EQ(c.restart(), "");
  EXPECT_TRUE(c.text_of(*c.a).ends_with("late"));
}

TEST(journal, a_log_has_at_most_four_full_segments_that_are_not_synced) {
  journaled_logs c;
  c.options.checkpoint_bytes = 1 << 20;
  ASSERT_EQ(c.restart(), "");
  c.machine.storage.keep_history(true);
  for (int round = 0; round < 7; ++round) c.fill_segment();
  EXPECT_EQ(c.syncs_of_segments("/data/a/"), 3);
}

TEST(journal, a_large_write_syncs_its_segment_unless_that_would_mostly_write_copied_records_again) {
  journaled_logs c;
  c.options.direct_bytes = 2000;
  ASSERT_EQ(c.restart(), "");
  c.machine.storage.keep_history(true);
  c.append(*c.a, std::string(3000, 'L'));
  EXPECT_EQ(c.journal->log().last().index, 0U);
  for (int i = 0; i < 4; ++i) c.append(*c.a, std::string(1000, 's'));
  c.append(*c.a, std::string(3000, 'L'));
  EXPECT_EQ(c.journal->log().last().index, 5U);
  EXPECT_EQ(c.syncs_of_segments("/data/a/"), 1);
}

TEST(journal, a_truncation_into_a_full_segment_voids_its_copies) {
  journaled_logs c;
  c.options.checkpoint_bytes = 1 << 20;
  ASSERT_EQ(c.restart(), "");
  c.append(*c.a, "1");
  for (int round = 0; round < 2; ++round) c.fill_segment();
  c.run(c.a->truncate_suffix(1));
  c.append(*c.a, "x", 2);
  ASSERT_EQ(c.restart(), "");
  EXPECT_EQ(c.text_of(*c.a), "1x");
}

TEST(journal, a_full_disk_begins_a_checkpoint) {
  journaled_logs c;
  c.options.checkpoint_bytes = 1 << 20;
  ASSERT_EQ(c.restart(), "");
  for (int round = 0; round < 3; ++round) c.fill_segment();
  c.machine.storage.inject({.kinds = {sim::op_kind::allocate},
                            .path_contains = "journal",
                            .error = sim::disk_error(ENOSPC),
                            .how_often = sim::times::from_then_on});
  ASSERT_EQ(c.journal->log().first_index(), 1U);
  const index_t copies = c.journal->log().last().index;
  c.fill_segment();
  c.world.run_for(1s);
  EXPECT_GT(c.journal->log().first_index(), copies * 3 / 4);
}

TEST(journal, leaves_a_nearly_full_disk_to_the_logs_until_there_is_room_again) {
  journaled_logs c;
  c.options.log.segment_bytes = 256 << 10;
  c.options.checkpoint_bytes = 4 << 20;
  ASSERT_EQ(c.restart(), "");
  c.append(*c.b, "idle");
  for (int round = 0; round < 10; ++round) c.fill_segment();
  c.machine.storage.set_capacity(c.machine.storage.used() + (100 << 10));
  c.world.run_for(1s);
  c.append(*c.a, "notices the disk");
  c.world.run_for(1s);
  c.append(*c.a, "is not copied");
  EXPECT_EQ(c.journal->log().size_bytes(), log_format::segment_header_bytes);
  EXPECT_GT(c.machine.storage.free_space().value(), 600U << 10);

  const std::string acknowledged = c.text_of(*c.a);
  ASSERT_EQ(c.restart(), "");
  EXPECT_TRUE(c.text_of(*c.a) == acknowledged);
  EXPECT_EQ(c.text_of(*c.b), "idle");

  c.append(*c.a, "is not copied");
  c.machine.storage.set_capacity(1 << 30);
  c.world.run_for(1s);
  c.append(*c.a, "is copied");
  EXPECT_EQ(c.journal->log().last().index, c.journal->log().first_index());
}

TEST(journal, a_log_whose_copies_were_dropped_for_space_is_truncated_without_a_record) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  for (const char* const text : {"1", "2"}) c.append(*c.a, text);
  c.machine.storage.set_capacity(c.machine.storage.used() + (32 << 10));
  c.world.run_for(1s);
  c.append(*c.b, "notices the disk");
  c.world.run_for(1s);
  c.machine.storage.set_capacity(1 << 30);
  c.run(c.a->truncate_suffix(1));
  EXPECT_EQ(c.journal->log().last(), c.journal->log().base());
  ASSERT_EQ(c.restart(), "");
  EXPECT_EQ(c.text_of(*c.a), "1");
}

// Linux reports a failed write-back only to the descriptors that were open by then, once another program has seen it.
TEST(journal, a_segment_is_synced_through_a_descriptor_from_the_time_of_its_first_write) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  c.append(*c.a, "1");
  sim::fault no_opening;
  no_opening.kinds = {sim::op_kind::open};
  no_opening.path_contains = "/a/00000000000000000001.seg";
  c.machine.storage.inject(no_opening);
  const index_t copy = c.journal->log().last().index;
  while (c.journal->log().first_index() <= copy) c.append(*c.b, std::string(500, 'b'));  // throws if the journal fails
}

TEST(journal, a_log_that_has_freed_its_memory_reads_and_appends_as_before) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  c.append(*c.a, "1");
  journaled_logs::log_type::read_place place;
  ASSERT_EQ(c.a->read(place, 100).last(), 1U);
  ASSERT_GT(place.source.use_count(), 1);
  c.world.run_for(3s);
  EXPECT_EQ(place.source.use_count(), 1);  // only this reader keeps the chunk
  c.append(*c.a, "2");
  EXPECT_EQ(as_text((*c.a->read(place, 100).begin()).payload), "2");
  EXPECT_EQ(c.text_of(*c.a), "12");
}

TEST(journal, truncated_and_reset_records_do_not_return) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  for (const char* const text : {"1", "2", "3"}) {
    c.append(*c.a, text);
    c.append(*c.b, text);
  }
  c.run(c.a->truncate_suffix(1));
  c.append(*c.a, "x", 2);
  c.run(c.b->reset(position()));
  ASSERT_EQ(c.restart(), "");
  EXPECT_EQ(c.text_of(*c.a), "1x");
  EXPECT_EQ(c.text_of(*c.b), "");
}

TEST(journal, a_copy_of_the_root_restores_its_own_logs) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  c.append(*c.a, "kept");
  c.machine.lose_power({});
  sim::disk& disk = c.machine.storage;
  for (const std::string& path : disk.files()) disk.replace("/copy" + path.substr(c.root.size()), *disk.bytes(path));
  disk.lose(c.root);
  c.root = "/copy";
  ASSERT_EQ(c.restart(), "");
  EXPECT_EQ(c.text_of(*c.a), "kept");
}

TEST(journal, after_close_the_logs_do_not_need_it) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  c.append(*c.a, "kept");
  c.run(c.a->close());
  c.run(c.b->close());
  c.run(c.journal->close());
  c.machine.storage.lose("/data/journal");
  ASSERT_EQ(c.restart(), "");
  EXPECT_EQ(c.text_of(*c.a), "kept");
}

TEST(journal, a_failed_sync_of_a_segment_fails_all_logs_and_loses_nothing) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  c.append(*c.a, "kept");
  c.machine.storage.inject({.kinds = {sim::op_kind::datasync}, .path_contains = "/a/" + log_files::segment_name(1)});
  EXPECT_EQ(error_of([&] { c.run(c.a->sync()); }), std::errc::io_error);
  EXPECT_EQ(error_of([&] { c.append(*c.b, "refused"); }), errc::log_failed);
  EXPECT_EQ(error_of([&] { c.run(c.journal->close()); }), std::errc::io_error);
  ASSERT_EQ(c.restart(), "");
  EXPECT_EQ(c.text_of(*c.a), "kept");
}

TEST(journal, without_room_for_a_copy_the_segment_is_synced) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  c.machine.storage.inject({.kinds = {sim::op_kind::allocate},
                            .path_contains = "journal",
                            .error = sim::disk_error(ENOSPC),
                            .how_often = sim::times::from_then_on});
  c.append(*c.a, "kept");
  EXPECT_EQ(c.journal->log().last().index, 0U);
  c.machine.storage.clear_faults();
  ASSERT_EQ(c.restart(), "");
  EXPECT_EQ(c.text_of(*c.a), "kept");
}

TEST(journal, a_full_disk_at_a_release_loses_nothing) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  c.append(*c.a, "kept");
  c.append(*c.b, "too");
  c.machine.storage.inject({.kinds = {sim::op_kind::allocate, sim::op_kind::pwrite},
                            .path_contains = "journal",
                            .error = sim::disk_error(ENOSPC),
                            .how_often = sim::times::from_then_on});
  EXPECT_EQ(error_of([&] { c.run(c.a->truncate_suffix(0)); }), std::errc::no_space_on_device);
  EXPECT_EQ(error_of([&] { c.append(*c.b, "refused"); }), errc::log_failed);
  c.machine.storage.clear_faults();
  ASSERT_EQ(c.restart(), "");
  EXPECT_EQ(c.text_of(*c.a), "kept");
  EXPECT_EQ(c.text_of(*c.b), "too");
}

TEST(journal, damage_keeps_it_closed) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  for (int i = 0; i < 40; ++i) c.append(*c.a, std::string(500, 'x'));
  c.machine.storage.flip_bit("/data/journal/" + log_files::segment_name(1), log_format::segment_header_bytes + 200);
  EXPECT_NE(c.restart().find("corrupt"), std::string::npos);
}

TEST(journal, its_logs_sync_no_watermark_while_it_has_their_copies) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  c.machine.storage.keep_history(true);
  for (int round = 0; round < 10; ++round, c.world.run_for(1s)) c.append(*c.a, "a");
  for (const sim::op& each : c.machine.storage.history()) {
    EXPECT_FALSE(each.kind == sim::op_kind::datasync && each.path.starts_with("/data/a/")) << each.description();
  }
}

TEST(journal, a_logs_watermark_is_synced_once_a_second_while_its_writes_have_no_copy) {
  journaled_logs c;
  c.options.direct_bytes = 0;
  ASSERT_EQ(c.restart(), "");
  c.machine.storage.keep_history(true);
  for (int round = 0; round < 300; ++round, c.world.run_for(10ms)) c.append(*c.a, "a");
  c.world.run_for(1010ms);
  const auto stored = c.machine.storage.bytes("/data/a/watermark", sim::view::durable);
  EXPECT_EQ(log_codec::decode_watermark(*stored), c.a->last());
  c.world.run_for(1min);
  const auto is_its_sync = [](const sim::op& each) {
    return each.kind == sim::op_kind::datasync && each.path == "/data/a/watermark";
  };
  EXPECT_LE(std::ranges::count_if(c.machine.storage.history(), is_its_sync), 5);
}

TEST(journal, a_log_outside_its_root_is_refused) {
  journaled_logs c;
  ASSERT_EQ(c.restart(), "");
  log_options with;
  with.journal = c.journal;
  const auto open = [&] { (void)finish(c.world, *c.env, journaled_logs::log_type::open(*c.env, "/data2", with)); };
  EXPECT_EQ(error_of(open), std::errc::invalid_argument);
}

}  // namespace
}  // namespace lockstep::test
