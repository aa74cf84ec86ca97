// Opening, reading, writing, mapping and syncing files, in real::env and in faulty_env.
#include "lockstep/env/env.hpp"

#include "file_contract_fixture.hpp"

namespace lockstep::file_contract_tests {
namespace {

// --- open

TYPED_TEST(file_contract, read_and_read_write_want_a_file_that_exists) {
  EXPECT_EQ(this->open_error("f", open_mode::read), std::errc::no_such_file_or_directory);
  EXPECT_EQ(this->open_error("f", open_mode::read_write), std::errc::no_such_file_or_directory);
  EXPECT_TRUE(this->list().empty());
  this->put("f", "content");
  EXPECT_EQ(this->all(this->open("f", open_mode::read)), "content");
  EXPECT_EQ(this->all(this->open("f", open_mode::read_write)), "content");
}

TYPED_TEST(file_contract, create_makes_an_empty_file_and_keeps_an_old_one) {
  EXPECT_EQ(this->all(this->open("f", open_mode::create)), "");
  this->put("f", "content");
  EXPECT_EQ(this->all(this->open("f", open_mode::create)), "content");
}

TYPED_TEST(file_contract, create_new_wants_no_file_there) {
  EXPECT_EQ(this->all(this->open("f", open_mode::create_new)), "");
  EXPECT_EQ(this->open_error("f", open_mode::create_new), std::errc::file_exists);
}

TYPED_TEST(file_contract, truncate_makes_an_empty_file_and_empties_an_old_one) {
  EXPECT_EQ(this->all(this->open("f", open_mode::truncate)), "");
  this->put("f", "content");
  EXPECT_EQ(this->all(this->open("f", open_mode::truncate)), "");
}

TYPED_TEST(file_contract, a_missing_directory_is_an_error_in_every_mode) {
  for (const auto mode :
       {open_mode::read, open_mode::read_write, open_mode::create, open_mode::create_new, open_mode::truncate}) {
    EXPECT_EQ(this->open_error("missing/f", mode), std::errc::no_such_file_or_directory);
  }
}

TYPED_TEST(file_contract, a_file_is_no_directory) {
  this->put("f", "");
  EXPECT_EQ(this->open_error("f/g", open_mode::create), std::errc::not_a_directory);
}

TYPED_TEST(file_contract, a_directory_is_not_opened_for_writing) {
  this->make_directory("d");
  EXPECT_EQ(this->open_error("d", open_mode::read_write), std::errc::is_a_directory);
  EXPECT_EQ(this->open_error("d", open_mode::create), std::errc::is_a_directory);
  EXPECT_EQ(this->open_error("d", open_mode::truncate), std::errc::is_a_directory);
  EXPECT_EQ(this->open_error("d", open_mode::create_new), std::errc::file_exists);
}

TYPED_TEST(file_contract, a_default_file_is_not_open) {
  EXPECT_FALSE(typename TestFixture::file().is_open());
  EXPECT_TRUE(this->open("f").is_open());
}

TYPED_TEST(file_contract, a_moved_file_is_the_open_one) {
  auto first = this->open("f");
  auto second = std::move(first);
  EXPECT_FALSE(first.is_open());  // NOLINT(bugprone-use-after-move)
  ASSERT_TRUE(second.is_open());
  EXPECT_FALSE(this->write(second, 0, "moved"));
  first = std::move(second);
  EXPECT_EQ(this->all(first), "moved");
}

TYPED_TEST(file_contract, two_handles_see_the_same_bytes) {
  auto first = this->open("f");
  const auto second = this->open("f", open_mode::read);
  EXPECT_FALSE(this->write(first, 0, "seen"));
  EXPECT_EQ(this->all(second), "seen");
}

// --- pread and pwrite

TYPED_TEST(file_contract, reads_stop_at_the_end_of_the_file) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 0, "0123456789"));
  EXPECT_EQ(this->read(f, 0, 10), "0123456789");
  EXPECT_EQ(this->read(f, 3, 4), "3456");
  EXPECT_EQ(this->read(f, 8, 100), "89");
  EXPECT_EQ(this->read(f, 10, 1), "");
  EXPECT_EQ(this->read(f, 1'000'000, 1), "");
  EXPECT_EQ(this->read(f, 0, 0), "");
}

TYPED_TEST(file_contract, writes_overwrite_and_extend) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 0, "aaaaaa"));
  EXPECT_FALSE(this->write(f, 2, "bb"));
  EXPECT_FALSE(this->write(f, 5, "cc"));
  EXPECT_EQ(this->all(f), "aabbacc");
}

TYPED_TEST(file_contract, a_write_beyond_the_end_leaves_zeros_between) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 10'000, "x"));
  EXPECT_EQ(this->all(f), std::string(10'000, '\0') + "x");
}

TYPED_TEST(file_contract, a_gather_write_puts_all_buffers_in_order) {
  auto f = this->open("f");
  const std::array<bytes_view, 3> gather = {as_bytes("one "), as_bytes("two "), as_bytes("three")};
  error_code ec = make_error_code(errc::corrupt);
  f.pwrite(5, gather, ec);
  EXPECT_FALSE(ec);
  EXPECT_EQ(this->all(f), std::string(5, '\0') + "one two three");
}

TYPED_TEST(file_contract, a_gather_write_takes_any_number_of_buffers) {
  for (const std::size_t count : std::initializer_list<std::size_t>{1u, 63u, 64u, 65u, 128u, 129u, 1000u}) {
    auto f = this->open("f", open_mode::truncate);
    std::vector<std::string> texts;
    for (std::size_t i = 0; i < count; ++i) texts.push_back(std::to_string(i) + ";");
    std::string expected;
    std::vector<bytes_view> gather;
    for (const std::string& each : texts) {
      gather.push_back(as_bytes(each));
      expected += each;
    }
    error_code ec = make_error_code(errc::corrupt);
    f.pwrite(0, gather, ec);
    EXPECT_FALSE(ec);
    EXPECT_EQ(this->all(f), expected) << count << " buffers";
  }
}

TYPED_TEST(file_contract, empty_buffers_are_ignored_at_any_position) {
  for (const std::size_t empties : std::initializer_list<std::size_t>{1u, 63u, 64u, 65u, 200u}) {
    auto f = this->open("f", open_mode::truncate);
    std::vector<bytes_view> gather;
    const auto add_empties = [&] { gather.insert(gather.end(), empties, bytes_view()); };
    add_empties();
    gather.push_back(as_bytes("one "));
    add_empties();
    gather.push_back(as_bytes("two"));
    add_empties();
    error_code ec = make_error_code(errc::corrupt);
    f.pwrite(0, gather, ec);
    EXPECT_FALSE(ec) << ec.message();
    EXPECT_EQ(this->all(f), "one two") << empties << " empty buffers";
  }
}

TYPED_TEST(file_contract, writing_nothing_is_no_error_and_no_change) {
  auto f = this->open("f");
  error_code ec = make_error_code(errc::corrupt);
  f.pwrite(100, {}, ec);
  EXPECT_FALSE(ec);
  EXPECT_FALSE(this->write(f, 100, ""));
  EXPECT_EQ(this->size(f), 0u);
}

TYPED_TEST(file_contract, a_file_opened_for_reading_is_not_changed) {
  this->put("f", "content");
  auto f = this->open("f", open_mode::read);
  EXPECT_EQ(this->write(f, 0, "x"), std::errc::bad_file_descriptor);
  error_code ec;
  f.truncate(0, ec);
  EXPECT_EQ(ec, std::errc::invalid_argument);
  f.allocate(0, 4096, ec);
  EXPECT_TRUE(ec == std::errc::bad_file_descriptor ||
              (lockstep::detail::os::is_portable && ec == std::errc::not_supported))
      << ec;
  EXPECT_EQ(this->all(f), "content");
}

// --- truncate, allocate, size

TYPED_TEST(file_contract, truncate_cuts_and_extends_with_zeros) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 0, "0123456789"));
  error_code ec = make_error_code(errc::corrupt);
  f.truncate(4, ec);
  EXPECT_FALSE(ec);
  EXPECT_EQ(this->all(f), "0123");
  f.truncate(10'000, ec);
  EXPECT_FALSE(ec);
  EXPECT_EQ(this->all(f), "0123" + std::string(9'996, '\0'));
}

TYPED_TEST(file_contract, truncated_bytes_do_not_reappear) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 0, std::string(20'000, 'x')));
  error_code ec;
  f.truncate(100, ec);
  EXPECT_FALSE(this->write(f, 20'000, "y"));
  EXPECT_EQ(this->all(f), std::string(100, 'x') + std::string(19'900, '\0') + "y");
}

TYPED_TEST(file_contract, allocate_changes_neither_size_nor_bytes) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 0, "content"));
  error_code ec = make_error_code(errc::corrupt);
  f.allocate(0, 1 << 20, ec);
  if (ec == std::errc::not_supported) GTEST_SKIP() << "this file system does not allocate";
  EXPECT_FALSE(ec);
  EXPECT_EQ(this->all(f), "content");
  EXPECT_FALSE(this->write(f, 500'000, "x"));
  EXPECT_EQ(this->size(f), 500'001u);
}

TYPED_TEST(file_contract, allocating_nothing_is_an_error) {
  auto f = this->open("f");
  error_code ec;
  f.allocate(0, 0, ec);
  EXPECT_TRUE(ec);
}

// --- map

TYPED_TEST(file_contract, a_map_shows_the_bytes_at_any_offset) {
  auto f = this->open("f");
  std::string content;
  for (int i = 0; content.size() < 20'000; ++i) content += std::to_string(i) + ",";
  EXPECT_FALSE(this->write(f, 0, content));
  for (const std::size_t offset : std::initializer_list<std::size_t>{0u, 1u, 4095u, 4096u, 4097u, 10'000u, 19'999u}) {
    for (const std::size_t length :
         std::initializer_list<std::size_t>{std::size_t{1}, std::size_t{5000}, content.size() - offset}) {
      if (offset + length > content.size()) continue;
      error_code ec = make_error_code(errc::corrupt);
      const auto mapped = f.map(offset, length, ec);
      ASSERT_FALSE(ec);
      EXPECT_EQ(as_text(mapped.bytes()), std::string_view(content).substr(offset, length)) << offset;
    }
  }
}

TYPED_TEST(file_contract, a_map_of_nothing_is_empty) {
  auto f = this->open("f");
  error_code ec = make_error_code(errc::corrupt);
  const auto mapped = f.map(0, 0, ec);
  EXPECT_FALSE(ec);
  EXPECT_TRUE(mapped.bytes().empty());
  EXPECT_TRUE(typename TestFixture::env_type::mapping().bytes().empty());
}

TYPED_TEST(file_contract, a_map_sees_later_writes) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 0, std::string(10'000, 'a')));
  error_code ec;
  const auto mapped = f.map(5, 9'000, ec);
  EXPECT_FALSE(this->write(f, 4'000, "later"));
  EXPECT_EQ(as_text(mapped.bytes().subspan(3'995, 5)), "later");
  EXPECT_FALSE(this->write(f, 1'000'000, "the file grows"));
  EXPECT_EQ(as_text(mapped.bytes().subspan(3'995, 5)), "later");
}

TYPED_TEST(file_contract, a_map_outlives_its_handle_and_its_name) {
  std::optional<typename TestFixture::file> f(this->open("f"));
  EXPECT_FALSE(this->write(*f, 0, "content"));
  error_code ec;
  const auto mapped = f->map(0, 7, ec);
  f.reset();
  this->env.remove(this->at("f"), ec);
  EXPECT_FALSE(ec);
  EXPECT_EQ(as_text(mapped.bytes()), "content");
}

TYPED_TEST(file_contract, a_moved_map_keeps_its_address) {
  auto f = this->open("f");
  EXPECT_FALSE(this->write(f, 0, "content and more"));
  error_code ec;
  auto first = f.map(0, 7, ec);
  const std::byte* const address = first.bytes().data();
  auto second = std::move(first);
  EXPECT_TRUE(first.bytes().empty());  // NOLINT(bugprone-use-after-move)
  EXPECT_EQ(second.bytes().data(), address);
  auto third = f.map(8, 3, ec);
  third = std::move(second);
  EXPECT_EQ(as_text(third.bytes()), "content");
}

// --- sync

TYPED_TEST(file_contract, syncs_on_either_thread_report_success) {
  for (const auto where : {sync_on::caller, sync_on::disk_thread}) {
    auto f = this->open("f");
    EXPECT_FALSE(this->write(f, 0, "content"));
    EXPECT_EQ(run(this->world.io, f.datasync(where)), error_code());
    const std::array<bytes_view, 2> gather = {as_bytes("new "), as_bytes("content")};
    EXPECT_EQ(run(this->world.io, f.pwrite_datasync(3, gather, where)), error_code());
    EXPECT_EQ(this->all(f), "connew content");
    EXPECT_EQ(run(this->world.io, this->env.sync_directory(this->at(""), where)), error_code());
  }
}

TYPED_TEST(file_contract, a_write_that_fails_is_not_synced) {
  this->put("f", "content");
  const std::array<bytes_view, 1> gather = {as_bytes("x")};
  for (const auto where : {sync_on::caller, sync_on::disk_thread}) {
    auto f = this->open("f", open_mode::read);
    EXPECT_EQ(run(this->world.io, f.pwrite_datasync(0, gather, where)), std::errc::bad_file_descriptor);
  }
}

TYPED_TEST(file_contract, a_missing_directory_is_not_synced) {
  for (const auto where : {sync_on::caller, sync_on::disk_thread}) {
    EXPECT_EQ(run(this->world.io, this->env.sync_directory(this->at("missing"), where)),
              std::errc::no_such_file_or_directory);
  }
  this->put("f", "");
  EXPECT_EQ(run(this->world.io, this->env.sync_directory(this->at("f"), sync_on::caller)), std::errc::not_a_directory);
}

}  // namespace
}  // namespace lockstep::file_contract_tests
