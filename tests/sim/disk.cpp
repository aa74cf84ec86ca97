// The simulated disk: counted operations, space, direct access and the history.
#include "lockstep/sim/disk.hpp"

#include "disk_fixture.hpp"

namespace lockstep::test::disk_tests {
namespace {

// --- operations are counted, described and shown

using counted_operations = disk_test;

TEST_F(counted_operations, each_call_is_one_operation_with_a_description) {
  ASSERT_FALSE(create_directory("/d"));
  file f = open("/d/f", open_mode::create_new);
  ASSERT_FALSE(write(f, 5, "hello"));
  error_code ec;
  f.allocate(0, 8192, ec);
  ASSERT_FALSE(truncate(f, 7));
  ASSERT_TRUE(read(f, 1, 3));
  (void)f.map(0, 7, ec);
  ASSERT_FALSE(sync(f));
  ASSERT_FALSE(rename("/d/f", "/d/g"));
  ASSERT_FALSE(sync_directory("/d"));
  (void)env.list("/d", ec);
  (void)env.lock("/lock", ec);
  ASSERT_FALSE(remove("/d/g"));
  open("/lock", open_mode::read);
  EXPECT_EQ(disk.operations(), 14u);
  EXPECT_EQ(disk.story(100),
            "0 create_directory /d\n"
            "1 create /d/f\n"
            "2 pwrite /d/f [5, +5)\n"
            "3 allocate /d/f [0, +8192)\n"
            "4 truncate /d/f to 7\n"
            "5 pread /d/f [1, +3)\n"
            "6 map /d/f [0, +7)\n"
            "7 datasync /d/f\n"
            "8 rename /d/f -> /d/g\n"
            "9 sync_directory /d\n"
            "10 list /d\n"
            "11 lock /lock\n"
            "12 remove /d/g\n"
            "13 open /lock\n");
}

TEST_F(counted_operations, pwrite_datasync_is_two) {
  file f = open("/f");
  const std::array<bytes_view, 1> gather = {as_bytes("content")};
  for (const auto where : {sync_on::caller, sync_on::disk_thread}) {
    const std::uint64_t before = disk.operations();
    EXPECT_FALSE(run(io, f.pwrite_datasync(0, gather, where)));
    ASSERT_EQ(disk.operations(), before + 2);
    EXPECT_EQ(disk.history()[before].kind, op_kind::pwrite);
    EXPECT_EQ(disk.history()[before + 1].kind, op_kind::datasync);
  }
}

TEST_F(counted_operations, a_failed_one_is_described_with_its_error) {
  error_code ec;
  (void)env.open("/missing", open_mode::read, ec);
  EXPECT_EQ(disk.history().back().error, std::errc::no_such_file_or_directory);
  EXPECT_EQ(disk.story(1), "0 open /missing: No such file or directory\n");
}

TEST_F(counted_operations, are_counted_by_kind) {
  file f = open("/f");
  ASSERT_FALSE(write(f, 0, "a"));
  ASSERT_FALSE(write(f, 1, "b"));
  EXPECT_EQ(disk.operations(op_kind::pwrite), 2u);
  EXPECT_EQ(disk.operations(op_kind::create), 1u);
  EXPECT_EQ(disk.operations(op_kind::datasync), 0u);
}

TEST_F(counted_operations, inspecting_the_disk_is_not_counted) {
  open("/f");
  const std::uint64_t before = disk.operations();
  disk.replace("/g", as_bytes("x"));
  disk.flip_bit("/g", 0);
  disk.make_directory("/d");
  (void)disk.files();
  (void)disk.bytes("/f");
  (void)disk.process_crash();
  (void)disk.power_loss(1);
  disk.settle();
  EXPECT_EQ(disk.operations(), before);
}

TEST_F(counted_operations, the_hook_sees_each_before_it_happens) {
  std::vector<std::string> seen;
  disk.on_operation([&](const op& each) {
    seen.push_back(std::string(to_string(each.kind)) + " " + text(disk, "/f").value_or("(missing)"));
  });
  file f = open("/f");
  ASSERT_FALSE(write(f, 0, "content"));
  ASSERT_FALSE(sync(f));
  EXPECT_EQ(seen, (std::vector<std::string>{"create (missing)", "pwrite ", "datasync content"}));
}

TEST_F(counted_operations, the_hook_may_decide_that_the_operation_fails) {
  disk.on_operation([&](const op& each) {
    if (each.kind == op_kind::pwrite && each.offset == 100) disk.fail_operation(0, EIO);
  });
  file f = open("/f");
  EXPECT_FALSE(write(f, 0, "a"));
  EXPECT_EQ(write(f, 100, "b"), std::errc::io_error);
  EXPECT_FALSE(write(f, 0, "c"));
}

TEST_F(counted_operations, the_hook_may_crash_the_program) {
  disk.on_operation([&](const op& each) {
    if (each.kind == op_kind::pwrite) disk.crash();
  });
  file f = open("/f");
  EXPECT_EQ(write(f, 0, "a"), crashed_error());
  EXPECT_EQ(cached("/f"), "");
}

// --- space

struct space : disk_test {
  space() { disk.set_capacity(4 * page_size); }
};

TEST_F(space, is_counted_in_pages) {
  file f = open("/f");
  EXPECT_EQ(disk.used(), 0u);
  ASSERT_FALSE(write(f, 0, "x"));
  EXPECT_EQ(disk.used(), page_size);
  ASSERT_FALSE(write(f, 1, "y"));
  EXPECT_EQ(disk.used(), page_size);
  ASSERT_FALSE(write(f, page_size - 1, "xx"));
  EXPECT_EQ(disk.used(), 2 * page_size);
}

TEST_F(space, a_hole_costs_nothing) {
  file f = open("/f");
  ASSERT_FALSE(write(f, 100 * page_size, "x"));
  EXPECT_EQ(disk.used(), page_size);
  ASSERT_FALSE(truncate(f, 200 * page_size));
  EXPECT_EQ(disk.used(), page_size);
}

TEST_F(space, a_write_that_does_not_fit_fails_after_what_fits) {
  file f = open("/f");
  EXPECT_EQ(write(f, 0, std::string(5 * page_size, 'x')), std::errc::no_space_on_device);
  EXPECT_EQ(cached("/f"), std::string(4 * page_size, 'x'));
  EXPECT_EQ(write(f, 4 * page_size, "x"), std::errc::no_space_on_device);
  EXPECT_FALSE(write(f, 0, std::string(4 * page_size, 'y')));
}

TEST_F(space, what_is_allocated_is_there_for_the_file_and_for_no_other) {
  file f = open("/f");
  file g = open("/g");
  error_code ec;
  f.allocate(0, 3 * page_size, ec);
  ASSERT_FALSE(ec);
  EXPECT_EQ(disk.used(), 3 * page_size);
  EXPECT_EQ(write(g, 0, std::string(2 * page_size, 'g')), std::errc::no_space_on_device);
  EXPECT_FALSE(write(f, 0, std::string(3 * page_size, 'f')));
  EXPECT_EQ(disk.used(), 4 * page_size);
}

TEST_F(space, an_allocation_that_does_not_fit_takes_nothing) {
  file f = open("/f");
  error_code ec;
  f.allocate(0, 5 * page_size, ec);
  EXPECT_EQ(ec, std::errc::no_space_on_device);
  EXPECT_EQ(disk.used(), 0u);
}

TEST_F(space, is_free_again_after_truncate_and_remove) {
  {
    file f = open("/f");
    ASSERT_FALSE(write(f, 0, std::string(4 * page_size, 'x')));
    ASSERT_FALSE(truncate(f, page_size));
    EXPECT_EQ(disk.used(), page_size);
    ASSERT_FALSE(remove("/f"));
    EXPECT_EQ(disk.used(), page_size);  // the file is still open
  }
  EXPECT_EQ(disk.used(), 0u);
}

TEST_F(space, of_a_replaced_file_is_free) {
  {
    file f = open("/f");
    file g = open("/g");
    ASSERT_FALSE(write(f, 0, "x"));
    ASSERT_FALSE(write(g, 0, "x"));
  }
  ASSERT_FALSE(rename("/g", "/f"));
  EXPECT_EQ(disk.used(), page_size);
}

TEST_F(space, the_capacity_may_change) {
  file f = open("/f");
  ASSERT_FALSE(write(f, 0, std::string(4 * page_size, 'x')));
  disk.set_capacity(page_size);
  EXPECT_EQ(write(f, 4 * page_size, "x"), std::errc::no_space_on_device);
  disk.set_capacity(5 * page_size);
  EXPECT_FALSE(write(f, 4 * page_size, "x"));
}

TEST_F(space, images_count_their_own) {
  file f = open("/f");
  ASSERT_FALSE(write(f, 0, std::string(3 * page_size, 'x')));
  EXPECT_EQ(disk.process_crash().used(), 3 * page_size);
  EXPECT_EQ(disk.power_loss(everything_survives).used(), 3 * page_size);
  EXPECT_EQ(disk.power_loss(nothing_survives).used(), 0u);
  // … and have the same capacity.
  sim::disk image = disk.power_loss(everything_survives);
  faulty_env other(io.get_executor(), image);
  error_code ec;
  file g = other.open("/g", open_mode::create, ec);
  EXPECT_FALSE(write(g, 0, "x"));
  EXPECT_EQ(write(g, page_size, "x"), std::errc::no_space_on_device);
}

TEST_F(space, a_file_has_a_largest_size) {
  disk.set_capacity(std::numeric_limits<std::uint64_t>::max());
  file f = open("/f");
  EXPECT_EQ(write(f, std::uint64_t{256} << 20, "x"), std::errc::file_too_large);
  EXPECT_EQ(truncate(f, (std::uint64_t{256} << 20) + 1), std::errc::file_too_large);
}

// --- direct access

using direct_access = disk_test;

TEST_F(direct_access, replace_is_seen_by_open_files_and_is_durable) {
  file f = durable_file("/f", "old content");
  ASSERT_FALSE(write(f, 0, "pending"));
  error_code ec;
  const auto mapped = f.map(0, 3, ec);
  disk.replace("/f", as_bytes("new"));
  EXPECT_EQ(read(f, 0, 100), "new");
  EXPECT_EQ(as_text(mapped.bytes()), "new");
  EXPECT_EQ(after(nothing_survives, "/f"), "new");
  EXPECT_EQ(after(everything_survives, "/f"), "new");
}

TEST_F(direct_access, replace_makes_files_and_their_directories) {
  disk.replace("/a/b/f", as_bytes("content"));
  EXPECT_EQ(after(nothing_survives, "/a/b/f"), "content");
  EXPECT_EQ(disk.used(), page_size);
}

TEST_F(direct_access, flip_bit_changes_one_bit_in_every_state_of_the_byte) {
  file f = durable_file("/f", "aaaa");
  ASSERT_FALSE(write(f, 0, "bb"));
  disk.flip_bit("/f", 1, 0);
  disk.flip_bit("/f", 3, 5);
  EXPECT_EQ(cached("/f"), "bcaA");
  EXPECT_EQ(durable("/f"), "a`aA");
  EXPECT_EQ(after(everything_survives, "/f"), "bcaA");
  EXPECT_EQ(after(nothing_survives, "/f"), "a`aA");
  disk.flip_bit("/f", 1, 0);
  disk.flip_bit("/f", 3, 5);
  EXPECT_EQ(cached("/f"), "bbaa");
  EXPECT_THROW(disk.flip_bit("/f", 4), std::logic_error);
  EXPECT_THROW(disk.flip_bit("/missing", 0), std::logic_error);
}

TEST_F(direct_access, files_lists_paths_of_both_views) {
  durable_file("/d/b", "");
  durable_file("/a", "");
  open("/d/a");
  ASSERT_FALSE(remove("/a"));
  EXPECT_EQ(disk.files(), (std::vector<std::string>{"/d/a", "/d/b"}));
  EXPECT_EQ(disk.files(view::durable), (std::vector<std::string>{"/a", "/d/b"}));
}

TEST_F(direct_access, the_fingerprint_is_of_names_and_bytes) {
  disk.replace("/f", as_bytes("content"));
  const std::uint64_t before = disk.fingerprint();
  disk.flip_bit("/f", 3);
  EXPECT_NE(disk.fingerprint(), before);
  disk.flip_bit("/f", 3);
  EXPECT_EQ(disk.fingerprint(), before);
  ASSERT_FALSE(rename("/f", "/g"));
  EXPECT_NE(disk.fingerprint(), before);
}

// --- the history

TEST(disk_history, is_kept_only_when_asked_for_and_operations_are_counted_without_it) {
  sim::disk disk;
  auto& operations = *sim::detail::disk_access::state_of(disk);
  error_code ec;
  operations.create_directory("/d", ec);
  EXPECT_EQ(disk.operations(), 1u);
  EXPECT_EQ(disk.operations(op_kind::create_directory), 1u);
  EXPECT_TRUE(disk.history().empty());
  disk.keep_history(true);
  operations.create_directory("/d/e", ec);
  operations.remove("/missing", ec);
  EXPECT_EQ(disk.story(), "1 create_directory /d/e\n2 remove /missing: No such file or directory\n");
  disk.keep_history(false);
  EXPECT_TRUE(disk.history().empty());
  EXPECT_EQ(disk.operations(), 3u);
}

}  // namespace
}  // namespace lockstep::test::disk_tests
