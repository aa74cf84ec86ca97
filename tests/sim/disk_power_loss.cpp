// The simulated disk: the bytes and names that survive a power loss.
#include "lockstep/sim/disk.hpp"

#include "disk_fixture.hpp"

namespace lockstep::test::disk_tests {
namespace {

// --- power loss: bytes

using power_loss = disk_test;

TEST_F(power_loss, leaves_a_disk_on_which_all_is_durable) {
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 0, "new"));
  const sim::disk image = disk.power_loss(everything_survives);
  EXPECT_EQ(text(image, "/f"), "new");
  EXPECT_EQ(text(image, "/f", view::durable), "new");
  EXPECT_EQ(text(image.power_loss(nothing_survives), "/f"), "new");
}

TEST_F(power_loss, changes_nothing_on_the_disk_that_it_is_taken_of) {
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 0, "new"));
  {
    sim::disk image = disk.power_loss(everything_survives);
    image.replace("/f", as_bytes("changed"));
  }
  EXPECT_EQ(cached("/f"), "new");
  EXPECT_EQ(durable("/f"), "old");
}

TEST_F(power_loss, of_the_same_seed_is_the_same) {
  file f = durable_file("/f", std::string(8 * page_size, '0'));
  for (std::uint64_t i = 0; i < 8; ++i) ASSERT_FALSE(write(f, i * page_size, page_of(static_cast<char>('a' + i))));
  std::set<std::uint64_t> outcomes;
  for (std::uint64_t seed = 1; seed <= 50; ++seed) {
    EXPECT_EQ(disk.power_loss(seed).fingerprint(), disk.power_loss(seed).fingerprint());
    outcomes.insert(disk.power_loss(seed).fingerprint());
  }
  EXPECT_GT(outcomes.size(), 20u);
}

TEST_F(power_loss, keeps_any_subset_of_the_pages) {
  file f = durable_file("/f", std::string(3 * page_size, '0'));
  ASSERT_FALSE(write(f, 0, page_of('1') + page_of('1') + page_of('1')));
  std::set<std::string> whole_pages;
  for (const auto& outcome : seeded_outcomes("/f", 1000)) {
    ASSERT_EQ(outcome->size(), 3 * page_size);
    std::string letters;
    for (std::size_t i = 0; i < 3; ++i) {
      const std::string page = outcome->substr(i * page_size, page_size);
      if (page == page_of(page[0])) letters += page[0];
    }
    if (letters.size() == 3) whole_pages.insert(letters);
  }
  EXPECT_EQ(whole_pages, (std::set<std::string>{"000", "001", "010", "011", "100", "101", "110", "111"}));
}

TEST_F(power_loss, may_keep_any_state_that_a_page_went_through) {
  file f = durable_file("/f", page_of('0'));
  ASSERT_FALSE(write(f, 0, page_of('1')));
  ASSERT_FALSE(write(f, 0, page_of('2')));
  const auto outcomes = seeded_outcomes("/f");
  for (const char letter : {'0', '1', '2'}) EXPECT_TRUE(outcomes.contains(page_of(letter))) << letter;
}

TEST_F(power_loss, tears_pages_at_sectors_only) {
  file f = durable_file("/f", page_of('0'));
  ASSERT_FALSE(write(f, 0, page_of('1')));
  std::size_t torn = 0;
  std::set<char> first_sectors;
  for (const auto& outcome : seeded_outcomes("/f", 1000)) {
    for (std::size_t at = 0; at < page_size; at += sector_size) {
      const std::string sector = outcome->substr(at, sector_size);
      ASSERT_TRUE(sector == std::string(sector_size, '0') || sector == std::string(sector_size, '1'));
    }
    if (*outcome == page_of('0') || *outcome == page_of('1')) continue;
    ++torn;
    first_sectors.insert(outcome->front());
  }
  EXPECT_GT(torn, 20u);
  EXPECT_EQ(first_sectors, (std::set<char>{'0', '1'}));  // torn at the front as well as at the end
}

TEST_F(power_loss, keeps_in_half_of_the_cases_what_was_written_first) {
  file f = durable_file("/f", std::string(4 * page_size, '0'));
  for (std::uint64_t i = 0; i < 4; ++i) ASSERT_FALSE(write(f, i * page_size, page_of('1')));
  const auto outcomes = seeded_outcomes("/f");
  for (std::size_t written = 0; written <= 4; ++written) {
    EXPECT_TRUE(outcomes.contains(std::string(written * page_size, '1') + std::string((4 - written) * page_size, '0')))
        << written;
  }
}

TEST_F(power_loss, may_keep_a_size_without_its_bytes) {
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 3, std::string(10'000, 'x')));
  EXPECT_EQ(after({none, all, all, 0}, "/f"), "old" + std::string(10'000, '\0'));
}

TEST_F(power_loss, may_keep_bytes_and_not_the_size_and_then_they_are_gone) {
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 3, std::string(10'000, 'x')));
  const sim::disk image = disk.power_loss({all, none, all, 0});
  EXPECT_EQ(text(image, "/f"), "old");
  // Bytes beyond the size do not come back when the file grows again.
  sim::disk grown = image.process_crash();
  faulty_env other(io.get_executor(), grown);
  error_code ec;
  file again = other.open("/f", open_mode::read_write, ec);
  ASSERT_FALSE(truncate(again, 6));
  EXPECT_EQ(text(grown, "/f"), "old" + std::string(3, '\0'));
}

TEST_F(power_loss, keeps_any_of_the_sizes) {
  file f = durable_file("/f", "");
  for (std::uint64_t i = 0; i < 3; ++i) ASSERT_FALSE(write(f, i, "x"));
  std::set<std::size_t> sizes;
  for (const auto& outcome : seeded_outcomes("/f")) sizes.insert(outcome->size());
  EXPECT_EQ(sizes, (std::set<std::size_t>{0, 1, 2, 3}));
}

TEST_F(power_loss, may_lose_a_truncate_and_keep_it) {
  file f = durable_file("/f", page_of('a') + page_of('b'));
  ASSERT_FALSE(truncate(f, 10));
  EXPECT_EQ(after(nothing_survives, "/f"), page_of('a') + page_of('b'));
  EXPECT_EQ(after(everything_survives, "/f"), std::string(10, 'a'));
  EXPECT_EQ(seeded_outcomes("/f"),
            (std::set{std::optional(page_of('a') + page_of('b')), std::optional(std::string(10, 'a'))}));
}

TEST_F(power_loss, a_truncate_that_survives_leaves_zeros_where_the_file_grew_again) {
  file f = durable_file("/f", page_of('a') + page_of('b'));
  ASSERT_FALSE(truncate(f, 10));
  ASSERT_FALSE(write(f, 2 * page_size - 1, "z"));
  for (const auto& outcome : seeded_outcomes("/f")) {
    if (outcome->size() != 2 * page_size || outcome == page_of('a') + page_of('b')) continue;
    EXPECT_EQ(outcome->substr(0, 10), std::string(10, 'a'));
    EXPECT_EQ(outcome->substr(10, 2 * page_size - 11), std::string(2 * page_size - 11, '\0'));
  }
  EXPECT_TRUE(seeded_outcomes("/f").contains(std::string(10, 'a') + std::string(2 * page_size - 10, '\0')));
}

TEST_F(power_loss, what_was_written_after_a_lost_truncate_is_lost_with_it) {
  file f = durable_file("/f", page_of('a'));
  ASSERT_FALSE(truncate(f, 0));
  ASSERT_FALSE(write(f, 0, page_of('b')));
  for (const auto& outcome : seeded_outcomes("/f")) {
    if (outcome->empty()) continue;
    // The old file, or a mixture of zeros and new bytes; never a mixture of old and new.
    const bool has_old = outcome->find('a') != std::string::npos;
    const bool has_new = outcome->find('b') != std::string::npos;
    EXPECT_FALSE(has_old && has_new);
  }
  EXPECT_EQ(after({all, none, all, 0}, "/f"), page_of('a'));
}

TEST_F(power_loss, in_the_middle_of_a_sync_keeps_anything_that_was_pending) {
  file f = durable_file("/f", page_of('0'));
  ASSERT_FALSE(write(f, 0, page_of('1')));
  disk.hold_syncs();
  auto syncing = start(io, f.datasync(sync_on::disk_thread));
  poll(io);
  const auto outcomes = seeded_outcomes("/f");
  EXPECT_TRUE(outcomes.contains(page_of('0')));
  EXPECT_TRUE(outcomes.contains(page_of('1')));
  disk.release_syncs();
  poll(io);
  EXPECT_EQ(seeded_outcomes("/f"), std::set{std::optional(page_of('1'))});
}

TEST_F(power_loss, many_states_of_a_page_are_not_all_remembered_and_the_last_always_is) {
  file f = durable_file("/f", page_of('0'));
  for (int i = 0; i < 1000; ++i) ASSERT_FALSE(write(f, 0, page_of(static_cast<char>('a' + i % 20))));
  EXPECT_EQ(after(everything_survives, "/f"), page_of(static_cast<char>('a' + 999 % 20)));
  EXPECT_EQ(after(nothing_survives, "/f"), page_of('0'));
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), page_of(static_cast<char>('a' + 999 % 20)));
}

TEST_F(power_loss, a_file_that_grows_often_keeps_its_sizes_in_order) {
  file f = durable_file("/f", "");
  for (std::uint64_t i = 0; i < 500; ++i) ASSERT_FALSE(write(f, i, "x"));
  for (std::uint64_t seed = 1; seed <= 100; ++seed) {
    const auto outcome = text(disk.power_loss(seed), "/f");
    ASSERT_LE(outcome->size(), 500u);
  }
  EXPECT_EQ(after(everything_survives, "/f"), std::string(500, 'x'));
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(durable("/f"), std::string(500, 'x'));
}

TEST_F(power_loss, of_very_many_unsynced_writes_keeps_the_oldest_and_the_newest_state_of_each_page) {
  file f = durable_file("/f", page_of('0') + page_of('0'));
  for (std::uint64_t i = 0; i < 50'000; ++i) {
    ASSERT_FALSE(write(f, i % (2 * page_size - 8), std::string(8, static_cast<char>('a' + i % 26))));
  }
  EXPECT_EQ(after(everything_survives, "/f"), cached("/f"));
  EXPECT_EQ(after(nothing_survives, "/f"), page_of('0') + page_of('0'));
  EXPECT_GT(seeded_outcomes("/f", 50).size(), 20u);
}

// --- power loss: names

using names = disk_test;

TEST_F(names, are_pending_until_their_directory_is_synced) {
  open("/f");
  EXPECT_TRUE(disk.exists("/f"));
  EXPECT_FALSE(disk.exists("/f", view::durable));
  EXPECT_EQ(after(nothing_survives, "/f"), std::nullopt);
  EXPECT_EQ(after(everything_survives, "/f"), "");
  ASSERT_FALSE(sync_directory());
  EXPECT_TRUE(disk.exists("/f", view::durable));
  EXPECT_EQ(after(nothing_survives, "/f"), "");
}

TEST_F(names, a_datasync_of_the_file_does_not_keep_its_name) {
  file f = open("/f");
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(after(nothing_survives, "/f"), std::nullopt);
}

TEST_F(names, a_new_directory_is_lost_with_all_in_it_unless_its_parent_is_synced) {
  ASSERT_FALSE(create_directory("/d"));
  file f = open("/d/f");
  ASSERT_FALSE(write(f, 0, "content"));
  ASSERT_FALSE(sync(f));
  ASSERT_FALSE(sync_directory("/d"));
  EXPECT_TRUE(disk.power_loss(nothing_survives).files().empty());
  ASSERT_FALSE(sync_directory("/"));
  EXPECT_EQ(after(nothing_survives, "/d/f"), "content");
}

TEST_F(names, a_directory_sync_covers_only_its_own_directory) {
  disk.make_directory("/d");
  disk.make_directory("/e");
  open("/d/f");
  open("/e/f");
  ASSERT_FALSE(sync_directory("/d"));
  EXPECT_EQ(disk.files(view::durable), std::vector<std::string>{"/d/f"});
}

TEST_F(names, a_rename_that_is_not_synced_may_be_lost_whole) {
  durable_file("/old", "old content");
  durable_file("/new", "new content");
  ASSERT_FALSE(rename("/new", "/old"));
  const sim::disk lost = disk.power_loss(nothing_survives);
  EXPECT_EQ(text(lost, "/old"), "old content");
  EXPECT_EQ(text(lost, "/new"), "new content");
  const sim::disk kept = disk.power_loss(everything_survives);
  EXPECT_EQ(text(kept, "/old"), "new content");
  EXPECT_EQ(text(kept, "/new"), std::nullopt);
  for (std::uint64_t seed = 1; seed < 50; ++seed) {
    EXPECT_NE(disk.power_loss(seed).exists("/new"), text(disk.power_loss(seed), "/old") == "new content");
  }
}

TEST_F(names, a_rename_may_survive_the_bytes_that_it_renames) {
  durable_file("/file", "old content");
  file written = open("/tmp", open_mode::create_new);
  ASSERT_FALSE(write(written, 0, "new content"));
  ASSERT_FALSE(rename("/tmp", "/file"));
  EXPECT_EQ(after({none, none, all, 0}, "/file"), "");
  EXPECT_EQ(after({none, all, all, 0}, "/file"), std::string(11, '\0'));
}

TEST_F(names, a_removed_file_comes_back_with_its_durable_bytes) {
  {
    file f = durable_file("/f", "old");
    ASSERT_FALSE(write(f, 0, "new"));
    ASSERT_FALSE(sync(f));
  }
  ASSERT_FALSE(remove("/f"));
  EXPECT_FALSE(disk.exists("/f"));
  EXPECT_EQ(after(nothing_survives, "/f"), "new");
  EXPECT_EQ(after(everything_survives, "/f"), std::nullopt);
  ASSERT_FALSE(sync_directory());
  EXPECT_EQ(after(nothing_survives, "/f"), std::nullopt);
}

TEST_F(names, a_file_that_is_removed_and_made_again_is_another_file) {
  durable_file("/f", "old");
  ASSERT_FALSE(remove("/f"));
  file again = open("/f", open_mode::create_new);
  ASSERT_FALSE(write(again, 0, "new"));
  ASSERT_FALSE(sync(again));
  const auto outcomes = seeded_outcomes("/f");
  EXPECT_EQ(outcomes, (std::set<std::optional<std::string>>{std::nullopt, "old", "new"}));
}

TEST_F(names, survive_in_their_order) {
  for (const char* each : {"/a", "/b", "/c"}) open(each);
  ASSERT_FALSE(remove("/a"));
  std::set<std::vector<std::string>> outcomes;
  for (std::uint64_t seed = 1; seed <= 200; ++seed) outcomes.insert(disk.power_loss(seed).files());
  EXPECT_EQ(outcomes, (std::set<std::vector<std::string>>{{}, {"/a"}, {"/a", "/b"}, {"/a", "/b", "/c"}, {"/b", "/c"}}));
}

TEST_F(names, a_rename_between_directories_takes_what_came_before_with_it) {
  disk.make_directory("/d");
  disk.make_directory("/e");
  open("/d/f");
  ASSERT_FALSE(rename("/d/f", "/e/f"));
  ASSERT_FALSE(sync_directory("/e"));
  EXPECT_EQ(disk.files(view::durable), std::vector<std::string>{"/e/f"});
  ASSERT_FALSE(sync_directory("/d"));
  EXPECT_EQ(disk.files(view::durable), std::vector<std::string>{"/e/f"});
  EXPECT_EQ(disk.power_loss(nothing_survives).files(), std::vector<std::string>{"/e/f"});
}

TEST_F(names, a_removed_directory_comes_back_too) {
  disk.make_directory("/d");
  durable_file("/d/f", "content");
  ASSERT_FALSE(remove("/d/f"));
  ASSERT_FALSE(remove("/d"));
  EXPECT_EQ(after(nothing_survives, "/d/f"), "content");
  ASSERT_FALSE(sync_directory("/"));
  EXPECT_TRUE(disk.power_loss(nothing_survives).files().empty());
}

TEST_F(names, may_be_written_in_any_form) {
  ASSERT_FALSE(create_directory("d"));
  file f = open("d/./f");
  ASSERT_FALSE(write(f, 0, "content"));
  EXPECT_EQ(cached("/d/f"), "content");
  EXPECT_EQ(cached("d//f"), "content");
  error_code ec;
  EXPECT_EQ(env.list("/d/", ec), std::vector<std::string>{"f"});
  for (const char* root : {"", ".", "/", "./"}) EXPECT_FALSE(sync_directory(root));
  EXPECT_FALSE(create_directory("/"));
}

}  // namespace
}  // namespace lockstep::test::disk_tests
