// The simulated disk: the effect of successful and failed syncs.
#include "lockstep/sim/disk.hpp"

#include "disk_fixture.hpp"

namespace lockstep::test::disk_tests {
namespace {

// --- what a sync makes durable

using durability = disk_test;

TEST_F(durability, a_write_alone_makes_nothing_durable) {
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 0, "new"));
  EXPECT_EQ(cached("/f"), "new");
  EXPECT_EQ(durable("/f"), "old");
  EXPECT_EQ(after(nothing_survives, "/f"), "old");
}

TEST_F(durability, a_datasync_makes_the_bytes_and_the_size_durable) {
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 2 * page_size, "new"));
  ASSERT_FALSE(sync(f));
  const std::string expected = "old" + std::string(2 * page_size - 3, '\0') + "new";
  EXPECT_EQ(durable("/f"), expected);
  EXPECT_EQ(seeded_outcomes("/f"), std::set{std::optional(expected)});
}

TEST_F(durability, a_datasync_makes_a_truncate_durable) {
  file f = durable_file("/f", page_of('a') + page_of('b'));
  ASSERT_FALSE(truncate(f, 100));
  EXPECT_EQ(durable("/f")->size(), 2 * page_size);
  ASSERT_FALSE(truncate(f, 2 * page_size));
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), std::string(100, 'a') + std::string(2 * page_size - 100, '\0'));
}

TEST_F(durability, a_datasync_covers_only_its_own_file) {
  file f = durable_file("/f", "old");
  file g = durable_file("/g", "old");
  ASSERT_FALSE(write(f, 0, "new"));
  ASSERT_FALSE(write(g, 0, "new"));
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), "new");
  EXPECT_EQ(durable("/g"), "old");
}

TEST_F(durability, any_handle_of_the_file_may_sync_it) {
  file f = durable_file("/f", "old");
  file other = open("/f", open_mode::read);
  ASSERT_FALSE(write(f, 0, "new"));
  ASSERT_FALSE(sync(other));
  EXPECT_EQ(durable("/f"), "new");
}

TEST_F(durability, a_sync_covers_what_was_written_before_it_began) {
  file f = durable_file("/f", "0000");
  ASSERT_FALSE(write(f, 0, "1"));
  disk.hold_syncs();
  auto syncing = start(io, f.datasync(sync_on::disk_thread));
  poll(io);
  ASSERT_FALSE(write(f, 1, "2"));
  EXPECT_EQ(durable("/f"), "0000");
  disk.release_syncs();
  poll(io);
  ASSERT_FALSE(syncing.result());
  EXPECT_EQ(durable("/f"), "1000");
  EXPECT_EQ(cached("/f"), "1200");
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), "1200");
}

TEST_F(durability, is_durable_is_the_oracle_of_an_ack) {
  file f = durable_file("/f", "");
  ASSERT_FALSE(write(f, 0, "record one"));
  EXPECT_FALSE(disk.is_durable("/f", 7, as_bytes("one")));
  ASSERT_FALSE(sync(f));
  EXPECT_TRUE(disk.is_durable("/f", 7, as_bytes("one")));
  EXPECT_FALSE(disk.is_durable("/f", 7, as_bytes("two")));
  EXPECT_FALSE(disk.is_durable("/f", 8, as_bytes("one")));
  EXPECT_FALSE(disk.is_durable("/missing", 0, as_bytes("one")));
}

TEST_F(durability, bytes_without_a_durable_name_are_not_durable) {
  file f = open("/f");
  ASSERT_FALSE(write(f, 0, "content"));
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), std::nullopt);
  EXPECT_FALSE(disk.is_durable("/f", 0, as_bytes("content")));
  ASSERT_FALSE(sync_directory());
  EXPECT_TRUE(disk.is_durable("/f", 0, as_bytes("content")));
}

TEST_F(durability, the_version_changes_with_the_durable_bytes_and_only_then) {
  const auto files = [&] {
    const auto listed = disk.durable_files("/");
    return std::map<std::string, sim::durable_file>(listed.begin(), listed.end());
  };
  EXPECT_TRUE(files().empty());
  file f = durable_file("/f", "one");
  file g = durable_file("/g", "another file");
  const sim::durable_file watched = files().at("f");
  std::set<std::uint64_t> seen = {files().at("g").version()};
  const auto is_new = [&] { return seen.insert(watched.version()).second; };
  EXPECT_TRUE(is_new());
  ASSERT_FALSE(write(f, 0, "two"));
  ASSERT_FALSE(write(g, 0, "two"));
  ASSERT_FALSE(sync(g));
  EXPECT_FALSE(is_new()) << "nothing of it is durable yet";
  ASSERT_FALSE(sync(f));
  EXPECT_TRUE(is_new());
  ASSERT_FALSE(sync(f));
  EXPECT_FALSE(is_new()) << "there was nothing to sync";
  ASSERT_FALSE(truncate(f, 1));
  ASSERT_FALSE(sync(f));
  EXPECT_TRUE(is_new());
  disk.crash_process();
  EXPECT_FALSE(is_new());
  disk.flip_bit("/f", 0);
  EXPECT_TRUE(is_new());
  file again = open("/f", open_mode::read_write);
  ASSERT_FALSE(write(again, 0, "three"));
  disk.lose_power({survives::everything, survives::everything, survives::everything, 0});
  EXPECT_TRUE(is_new());
  disk.replace("/f", as_bytes("four"));
  EXPECT_TRUE(is_new());
  ASSERT_FALSE(rename("/g", "/f"));
  ASSERT_FALSE(sync_directory());
  EXPECT_FALSE(is_new()) << "it has lost its name, and no byte";
  EXPECT_NE(files().at("f").version(), watched.version());
  EXPECT_FALSE(files().contains("g"));
}

TEST_F(durability, a_directorys_version_changes_with_its_durable_names_and_only_then) {
  file f = durable_file("/d/f", "one");
  std::set<std::uint64_t> seen;
  const auto is_new = [&] { return seen.insert(disk.durable_version("/d")).second; };
  EXPECT_TRUE(is_new());
  ASSERT_FALSE(write(f, 0, "two"));
  ASSERT_FALSE(sync(f));
  EXPECT_FALSE(is_new());
  open("/d/g", open_mode::create_new);
  EXPECT_FALSE(is_new());
  ASSERT_FALSE(sync_directory("/d"));
  EXPECT_TRUE(is_new());
  ASSERT_FALSE(remove("/d/f"));
  ASSERT_FALSE(sync_directory("/"));
  EXPECT_FALSE(is_new()) << "another directory";
  ASSERT_FALSE(sync_directory("/d"));
  EXPECT_TRUE(is_new());
}

TEST_F(durability, settle_makes_everything_durable) {
  ASSERT_FALSE(create_directory("/d"));
  file f = open("/d/f");
  ASSERT_FALSE(write(f, 0, "content"));
  disk.settle();
  EXPECT_EQ(durable("/d/f"), "content");
  EXPECT_EQ(after(nothing_survives, "/d/f"), "content");
}

TEST_F(durability, many_changes_of_all_kinds_leave_the_bytes_of_the_last_sync) {
  sim::random_stream random(11);
  file f = durable_file("/f", "");
  std::string now, synced;
  for (int i = 0; i < 3000; ++i) {
    const auto offset = static_cast<std::size_t>(random.below(40'000));
    if (random.chance(0.05)) {
      ASSERT_FALSE(truncate(f, offset));
      now.resize(offset);
    } else if (random.chance(0.01)) {
      ASSERT_FALSE(sync(f));
      synced = now;
    } else {
      const std::string text(static_cast<std::size_t>(1 + random.below(9000)),
                             static_cast<char>('a' + random.below(26)));
      ASSERT_FALSE(write(f, offset, text));
      if (now.size() < offset + text.size()) now.resize(offset + text.size());
      now.replace(offset, text.size(), text);
    }
    if (i % 50 != 0) continue;
    ASSERT_EQ(cached("/f"), now);
    ASSERT_EQ(durable("/f"), synced);
    ASSERT_EQ(after(everything_survives, "/f"), now);
    ASSERT_EQ(after(nothing_survives, "/f"), synced);
    ASSERT_TRUE(disk.is_durable("/f", 0, as_bytes(synced)));
  }
}

// --- failed syncs (fsyncgate)

struct failed_sync : disk_test {
  file f = durable_file("/f", page_of('0') + page_of('0'));

  void SetUp() override {
    ASSERT_FALSE(write(f, 0, page_of('1')));
    disk.inject({.kinds = {op_kind::datasync}});
    ASSERT_EQ(sync(f), std::errc::io_error);
  }
};

TEST_F(failed_sync, leaves_the_new_bytes_in_the_cache_and_the_old_ones_on_the_disk) {
  EXPECT_EQ(cached("/f"), page_of('1') + page_of('0'));
  EXPECT_EQ(durable("/f"), page_of('0') + page_of('0'));
}

TEST_F(failed_sync, is_not_repaired_by_the_next_one) {
  EXPECT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), page_of('0') + page_of('0'));
  EXPECT_EQ(after(everything_survives, "/f"), page_of('0') + page_of('0'));
}

TEST_F(failed_sync, does_not_stop_what_is_written_later) {
  ASSERT_FALSE(write(f, page_size, page_of('2')));
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), page_of('0') + page_of('2'));
  EXPECT_EQ(cached("/f"), page_of('1') + page_of('2'));
}

TEST_F(failed_sync, a_page_that_is_written_again_is_written_whole) {
  ASSERT_FALSE(write(f, 10, "x"));
  ASSERT_FALSE(sync(f));
  std::string expected = page_of('1');
  expected[10] = 'x';
  EXPECT_EQ(durable("/f"), expected + page_of('0'));
}

TEST_F(failed_sync, may_have_written_a_part_all_the_same) {
  const auto outcomes = seeded_outcomes("/f");
  EXPECT_TRUE(outcomes.contains(page_of('0') + page_of('0')));
  EXPECT_TRUE(outcomes.contains(page_of('1') + page_of('0')));
}

TEST_F(failed_sync, leaves_a_hole_when_the_file_has_grown) {
  ASSERT_FALSE(write(f, 2 * page_size, page_of('3')));
  disk.inject({.kinds = {op_kind::datasync}});
  ASSERT_TRUE(sync(f));
  ASSERT_FALSE(write(f, 3 * page_size, page_of('4')));
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), page_of('0') + page_of('0') + page_of('\0') + page_of('4'));
}

TEST_F(failed_sync, of_a_directory_leaves_its_entries_pending) {
  open("/g");
  disk.inject({.kinds = {op_kind::sync_directory}});
  EXPECT_EQ(sync_directory(), std::errc::io_error);
  EXPECT_FALSE(disk.exists("/g", view::durable));
  EXPECT_FALSE(sync_directory());
  EXPECT_TRUE(disk.exists("/g", view::durable));
}

}  // namespace
}  // namespace lockstep::test::disk_tests
