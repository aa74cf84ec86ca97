// The simulated disk: injected errors, bit rot, misdirected writes and bad sectors.
#include "lockstep/sim/disk.hpp"

#include "disk_fixture.hpp"

namespace lockstep::test::disk_tests {
namespace {

// --- injected faults

using faults = disk_test;

TEST_F(faults, the_nth_operation_fails_once_and_changes_nothing) {
  file f = open("/f");
  disk.fail_operation(1, ENOSPC);
  EXPECT_FALSE(write(f, 0, "first"));
  EXPECT_EQ(write(f, 0, "second"), std::errc::no_space_on_device);
  EXPECT_EQ(cached("/f"), "first");
  EXPECT_FALSE(write(f, 0, "third"));
  EXPECT_EQ(disk.faults_hit(), 1u);
}

TEST_F(faults, count_from_the_time_of_injection) {
  file f = open("/f");
  ASSERT_FALSE(write(f, 0, "a"));
  disk.fail_operation(0);
  EXPECT_EQ(write(f, 0, "b"), std::errc::io_error);
}

TEST_F(faults, may_ask_for_kinds_and_a_path) {
  disk.inject({.nth = 1, .kinds = {op_kind::pwrite, op_kind::truncate}, .path_contains = "f"});
  file f = open("/f");
  file g = open("/g");
  EXPECT_FALSE(write(f, 0, "0"));
  EXPECT_FALSE(write(g, 0, "another file"));
  EXPECT_FALSE(sync(f));
  EXPECT_EQ(truncate(f, 0), std::errc::io_error);
  EXPECT_FALSE(truncate(f, 0));
}

TEST_F(faults, may_last) {
  disk.inject({.nth = 1, .kinds = {op_kind::pwrite}, .error = disk_error(EROFS), .how_often = times::from_then_on});
  file f = open("/f");
  EXPECT_FALSE(write(f, 0, "a"));
  for (int i = 0; i < 3; ++i) EXPECT_EQ(write(f, 0, "b"), std::errc::read_only_file_system);
  EXPECT_FALSE(sync(f));
  disk.clear_faults();
  EXPECT_FALSE(write(f, 0, "c"));
  EXPECT_EQ(disk.faults_hit(), 3u);
}

TEST_F(faults, several_count_independently) {
  disk.inject({.nth = 0, .kinds = {op_kind::pwrite}, .error = disk_error(EIO)});
  disk.inject({.nth = 1, .kinds = {op_kind::pwrite}, .error = disk_error(ENOSPC)});
  file f = open("/f");
  EXPECT_EQ(write(f, 0, "a"), std::errc::io_error);
  EXPECT_EQ(write(f, 0, "b"), std::errc::no_space_on_device);
  EXPECT_FALSE(write(f, 0, "c"));
}

TEST_F(faults, a_failing_write_may_be_short) {
  file f = open("/f");
  disk.inject({.kinds = {op_kind::pwrite}, .error = disk_error(ENOSPC), .short_write = 5000});
  EXPECT_EQ(write(f, 10, std::string(9000, 'x')), std::errc::no_space_on_device);
  EXPECT_EQ(cached("/f"), std::string(10, '\0') + std::string(5000, 'x'));
}

TEST_F(faults, every_kind_of_operation_can_fail_and_then_changes_nothing) {
  file f = durable_file("/f", "content");
  disk.make_directory("/empty");
  error_code ec;
  std::array<std::byte, 4> into{};
  const std::map<op_kind, std::function<void()>> calls = {
      {op_kind::open, [&] { (void)env.open("/f", open_mode::read, ec); }},
      {op_kind::create, [&] { (void)env.open("/new", open_mode::create, ec); }},
      {op_kind::pread, [&] { EXPECT_EQ(f.pread(0, into, ec), 0u); }},
      {op_kind::pwrite, [&] { ec = write(f, 0, "other"); }},
      {op_kind::datasync, [&] { ec = sync(f); }},
      {op_kind::truncate, [&] { ec = truncate(f, 0); }},
      {op_kind::allocate, [&] { f.allocate(0, 100'000, ec); }},
      {op_kind::map, [&] { EXPECT_TRUE(f.map(0, 1, ec).bytes().empty()); }},
      {op_kind::rename, [&] { ec = rename("/f", "/g"); }},
      {op_kind::remove, [&] { ec = remove("/empty"); }},
      {op_kind::create_directory, [&] { ec = create_directory("/d"); }},
      {op_kind::list, [&] { EXPECT_TRUE(env.list("/", ec).empty()); }},
      {op_kind::sync_directory, [&] { ec = sync_directory("/"); }},
      {op_kind::lock, [&] { EXPECT_FALSE(env.lock("/lock", ec).held()); }},
  };
  const std::uint64_t before = disk.fingerprint();
  const std::uint64_t used = disk.used();
  for (const auto& [kind, call] : calls) {
    disk.inject({.kinds = {kind}, .error = disk_error(EDQUOT)});
    ec.clear();
    call();
    EXPECT_EQ(ec, disk_error(EDQUOT)) << to_string(kind);
    EXPECT_EQ(disk.history().back().kind, kind);
    EXPECT_EQ(disk.fingerprint(), before) << to_string(kind);
    EXPECT_EQ(disk.used(), used) << to_string(kind);
  }
  EXPECT_EQ(calls.size(), static_cast<std::size_t>(op_kind::lock) + 1);
  EXPECT_TRUE(env.list("/empty", ec).empty());
  EXPECT_FALSE(ec);
}

TEST_F(faults, opening_with_truncate_fails_as_a_whole_when_its_truncation_does) {
  durable_file("/f", "content");
  disk.inject({.kinds = {op_kind::truncate}});
  error_code ec;
  EXPECT_FALSE(env.open("/f", open_mode::truncate, ec).is_open());
  EXPECT_EQ(ec, std::errc::io_error);
  EXPECT_EQ(cached("/f"), "content");
}

// --- rot

using bit_rot = disk_test;

std::size_t differing_bits(const std::string& a, const std::string& b) {
  std::size_t count = 0;
  for (std::size_t i = 0; i < a.size(); ++i) {
    count += static_cast<std::size_t>(std::popcount(static_cast<unsigned char>(a[i] ^ b[i])));
  }
  return count;
}

TEST_F(bit_rot, silently_flips_one_durable_bit) {
  const std::string content = page_of('a') + page_of('b');
  file f = durable_file("/f", content);
  error_code ec;
  const auto mapped = f.map(0, content.size(), ec);
  sim::random_stream random(7);
  const auto offset = disk.rot("/f", random);
  ASSERT_TRUE(offset);
  const std::string rotten = *cached("/f");
  EXPECT_EQ(differing_bits(rotten, content), 1u);
  EXPECT_NE(rotten[static_cast<std::size_t>(*offset)], content[static_cast<std::size_t>(*offset)]);
  EXPECT_EQ(read(f, 0, content.size()), rotten);
  EXPECT_EQ(as_text(mapped.bytes()), rotten);
  EXPECT_EQ(durable("/f"), rotten);
  EXPECT_EQ(after(nothing_survives, "/f"), rotten);
  EXPECT_EQ(text(disk.process_crash(), "/f"), rotten);
}

TEST_F(bit_rot, spares_what_is_not_durable) {
  file f = durable_file("/f", "abcd");
  ASSERT_FALSE(write(f, 4, page_of('x')));
  sim::random_stream random(1);
  for (int i = 0; i < 100; ++i) EXPECT_LT(disk.rot("/f", random), 4u);
}

TEST_F(bit_rot, needs_a_byte) {
  durable_file("/f", "");
  sim::random_stream random(1);
  EXPECT_EQ(disk.rot("/f", random), std::nullopt);
  EXPECT_EQ(disk.rot("/missing", random), std::nullopt);
}

TEST_F(bit_rot, is_in_the_pending_states_of_its_byte_too) {
  file f = durable_file("/f", "aaaa");
  ASSERT_FALSE(write(f, 0, "bb"));
  ASSERT_FALSE(write(f, 0, "cc"));
  disk.flip_bit("/f", 1, 1);
  for (const auto& outcome : seeded_outcomes("/f")) {
    EXPECT_TRUE(outcome == "acaa" || outcome == "b`aa" || outcome == "caaa") << *outcome;
  }
}

TEST_F(bit_rot, is_in_pages_that_a_failed_sync_marked_clean) {
  file f = durable_file("/f", "aaaa");
  ASSERT_FALSE(write(f, 0, "bb"));
  disk.inject({.kinds = {op_kind::datasync}});
  ASSERT_TRUE(sync(f));
  ASSERT_FALSE(sync(f));
  disk.flip_bit("/f", 0, 1);
  EXPECT_EQ(cached("/f"), "`baa");
  EXPECT_EQ(durable("/f"), "caaa");
}

// --- misdirected writes

using misdirected_write = disk_test;

TEST_F(misdirected_write, lands_on_another_page_of_the_file_and_reports_success) {
  file f = durable_file("/f", page_of('0') + page_of('1') + page_of('2'));
  disk.inject({.misdirect = sim::elsewhere{.page = 2}});
  EXPECT_FALSE(write(f, 10, "lost"));
  EXPECT_EQ(disk.faults_hit(), 1u);
  std::string expected = page_of('0') + page_of('1') + page_of('2');
  expected.replace(2 * page_size + 10, 4, "lost");
  EXPECT_EQ(cached("/f"), expected);
  EXPECT_EQ(durable("/f"), expected);
  ASSERT_FALSE(write(f, 10, "kept"));
  EXPECT_EQ(read(f, 10, 4), "kept");
}

TEST_F(misdirected_write, lands_in_another_file_as_far_as_that_reaches) {
  file f = durable_file("/f", "meant");
  durable_file("/g", page_of('g') + "gg");
  disk.inject({.path_contains = "/f", .misdirect = sim::elsewhere{"/g", 1}});
  EXPECT_FALSE(write(f, 0, "MEANT"));
  EXPECT_EQ(cached("/f"), "meant");
  EXPECT_EQ(cached("/g"), page_of('g') + "ME");
  EXPECT_EQ(after(nothing_survives, "/g"), page_of('g') + "ME");
}

TEST_F(misdirected_write, that_appends_leaves_zeros_within_the_new_size) {
  file f = durable_file("/f", page_of('0'));
  disk.inject({.misdirect = sim::elsewhere{.page = 0}});
  EXPECT_FALSE(write(f, page_size, "appended"));
  EXPECT_FALSE(sync(f));
  const std::string expected = "appended" + page_of('0').substr(8) + std::string(8, '\0');
  EXPECT_EQ(cached("/f"), expected);
  EXPECT_EQ(after(nothing_survives, "/f"), expected);
  EXPECT_EQ(disk.used(), 2 * page_size);
}

TEST_F(misdirected_write, is_lost_where_no_file_is) {
  file f = durable_file("/f", "meant");
  disk.inject({.misdirect = sim::elsewhere{"/nowhere", 0}});
  EXPECT_FALSE(write(f, 0, "MEANT"));
  EXPECT_EQ(cached("/f"), "meant");
  EXPECT_EQ(disk.files(), std::vector<std::string>{"/f"});
}

TEST_F(misdirected_write, hits_every_state_of_the_bytes_where_it_lands) {
  file f = durable_file("/f", page_of('0') + page_of('0'));
  ASSERT_FALSE(write(f, page_size, page_of('1')));
  disk.inject({.misdirect = sim::elsewhere{.page = 1}});
  ASSERT_FALSE(write(f, 0, "x"));
  for (const auto& outcome : seeded_outcomes("/f")) EXPECT_EQ((*outcome)[page_size], 'x');
}

TEST_F(misdirected_write, is_a_pwrite_only) {
  file f = durable_file("/f", page_of('0') + page_of('1'));
  disk.inject({.nth = 1, .misdirect = sim::elsewhere{.page = 1}});
  EXPECT_TRUE(read(f, 0, 1));
  ASSERT_FALSE(write(f, 0, "a"));
  ASSERT_FALSE(sync(f));
  ASSERT_FALSE(write(f, 0, "b"));
  EXPECT_EQ(read(f, 0, 1), "a");
  EXPECT_EQ(read(f, page_size, 1), "b");
}

// --- reads and syncs that fail

using bad_device = disk_test;

TEST_F(bad_device, a_read_may_fail_once) {
  file f = durable_file("/f", "content");
  disk.inject({.kinds = {op_kind::pread}, .path_contains = "/f"});
  std::array<std::byte, 7> into{};
  error_code ec;
  EXPECT_EQ(f.pread(0, into, ec), 0u);
  EXPECT_EQ(ec, std::errc::io_error);
  EXPECT_EQ(read(f, 0, 7), "content");
}

TEST_F(bad_device, a_bad_sector_fails_what_touches_it_and_nothing_else) {
  file f = durable_file("/f", std::string(3 * sector_size, 'x'));
  disk.inject({.kinds = {op_kind::pread}, .how_often = times::from_then_on, .touching = sector_size + 5});
  EXPECT_TRUE(read(f, 0, sector_size));
  EXPECT_TRUE(read(f, 0, sector_size + 5));
  EXPECT_TRUE(read(f, sector_size + 6, sector_size));
  EXPECT_FALSE(read(f, sector_size + 5, 1));
  EXPECT_FALSE(read(f, 0, 3 * sector_size));
  EXPECT_FALSE(write(f, sector_size, "written"));
  EXPECT_FALSE(sync(f));
  disk.clear_faults();
  EXPECT_EQ(read(f, sector_size, 7), "written");
}

TEST_F(bad_device, a_sync_may_find_no_space_and_then_its_pages_are_lost) {
  file f = durable_file("/f", page_of('0'));
  ASSERT_FALSE(write(f, 0, page_of('1')));
  disk.inject({.kinds = {op_kind::datasync}, .error = disk_error(ENOSPC)});
  EXPECT_EQ(sync(f), std::errc::no_space_on_device);
  EXPECT_FALSE(sync(f)) << "it is reported once";
  EXPECT_EQ(cached("/f"), page_of('1'));
  EXPECT_EQ(durable("/f"), page_of('0'));
  EXPECT_EQ(after(everything_survives, "/f"), page_of('0'));
}

}  // namespace
}  // namespace lockstep::test::disk_tests
