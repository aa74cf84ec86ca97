// The simulated disk: crashes, and the enumeration of crash images.
#include "lockstep/sim/disk.hpp"

#include "disk_fixture.hpp"

namespace lockstep::test::disk_tests {
namespace {

// --- crashes

using crashes = disk_test;

TEST_F(crashes, from_the_crash_on_every_operation_fails_and_nothing_changes) {
  file f = durable_file("/f", "content");
  error_code ec;
  const auto mapped = f.map(0, 7, ec);
  disk.crash_at(1);
  ASSERT_FALSE(write(f, 0, "C"));
  EXPECT_FALSE(disk.crashed());
  EXPECT_EQ(write(f, 1, "O"), crashed_error());
  EXPECT_TRUE(disk.crashed());
  const std::uint64_t before = disk.operations();

  EXPECT_EQ(sync(f), crashed_error());
  EXPECT_EQ(run(io, f.datasync(sync_on::disk_thread)), crashed_error());
  EXPECT_EQ(truncate(f, 0), crashed_error());
  EXPECT_EQ(rename("/f", "/g"), crashed_error());
  EXPECT_EQ(remove("/f"), crashed_error());
  EXPECT_EQ(create_directory("/d"), crashed_error());
  EXPECT_EQ(sync_directory(), crashed_error());
  EXPECT_FALSE(read(f, 0, 1));
  EXPECT_EQ(f.size(ec), 0u);
  EXPECT_EQ(ec, crashed_error());
  f.allocate(0, 1, ec);
  EXPECT_EQ(ec, crashed_error());
  (void)f.map(0, 1, ec);
  EXPECT_EQ(ec, crashed_error());
  (void)env.open("/f", open_mode::read, ec);
  EXPECT_EQ(ec, crashed_error());
  (void)env.list("/", ec);
  EXPECT_EQ(ec, crashed_error());
  (void)env.lock("/lock", ec);
  EXPECT_EQ(ec, crashed_error());

  EXPECT_EQ(disk.operations(), before);
  EXPECT_EQ(cached("/f"), "Content");
  EXPECT_EQ(durable("/f"), "content");
  EXPECT_EQ(as_text(mapped.bytes()), "Content");
  EXPECT_EQ(disk.files(), std::vector<std::string>{"/f"});
  EXPECT_EQ(disk.faults_hit(), 1u);
}

TEST_F(crashes, the_error_equals_no_other) {
  EXPECT_TRUE(crashed_error());
  EXPECT_EQ(crashed_error(), crashed_error());
  EXPECT_NE(crashed_error(), std::errc::io_error);
  EXPECT_NE(crashed_error(), std::errc::operation_not_permitted);
  EXPECT_EQ(crashed_error().message(), "simulated crash");
}

TEST_F(crashes, the_write_that_is_hit_may_be_half_done) {
  file f = open("/f");
  disk.crash_at(0, 3);
  EXPECT_EQ(write(f, 0, "content"), crashed_error());
  EXPECT_EQ(text(disk.process_crash(), "/f"), "con");
}

TEST_F(crashes, a_running_sync_fails_after_the_crash) {
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 0, "new"));
  disk.hold_syncs();
  auto syncing = start(io, f.datasync(sync_on::disk_thread));
  poll(io);
  disk.crash();
  disk.release_syncs();
  poll(io);
  EXPECT_EQ(syncing.result(), crashed_error());
  EXPECT_EQ(durable("/f"), "old");
}

TEST_F(crashes, after_a_process_crash_the_cache_is_there_and_still_not_durable) {
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 0, "new"));
  open("/g");
  disk.crash();
  const sim::disk image = disk.process_crash();
  EXPECT_FALSE(image.crashed());
  EXPECT_EQ(image.operations(), 0u);
  EXPECT_EQ(text(image, "/f"), "new");
  EXPECT_EQ(text(image, "/f", view::durable), "old");
  EXPECT_EQ(image.files(), (std::vector<std::string>{"/f", "/g"}));
  // The machine loses power after all.
  EXPECT_EQ(text(image.power_loss(nothing_survives), "/f"), "old");
  EXPECT_EQ(image.power_loss(nothing_survives).files(), std::vector<std::string>{"/f"});
  EXPECT_EQ(text(image.power_loss(everything_survives), "/f"), "new");
}

TEST_F(crashes, the_next_program_can_make_durable_what_the_last_one_wrote) {
  {
    file f = durable_file("/f", "old");
    ASSERT_FALSE(write(f, 0, "new"));
    open("/g");
  }
  sim::disk image = disk.process_crash();
  faulty_env next(io.get_executor(), image);
  error_code ec;
  file f = next.open("/f", open_mode::read_write, ec);
  EXPECT_FALSE(run(io, f.datasync(sync_on::caller)));
  EXPECT_FALSE(run(io, next.sync_directory("/", sync_on::caller)));
  EXPECT_EQ(text(image, "/f", view::durable), "new");
  EXPECT_TRUE(image.exists("/g", view::durable));
  EXPECT_EQ(durable("/f"), "old");  // the disk from which the image was taken
}

TEST_F(crashes, a_page_marked_clean_stays_so_across_a_process_crash) {
  {
    file f = durable_file("/f", "old");
    ASSERT_FALSE(write(f, 0, "new"));
    disk.inject({.kinds = {op_kind::datasync}});
    ASSERT_TRUE(sync(f));
  }
  sim::disk image = disk.process_crash();
  faulty_env next(io.get_executor(), image);
  error_code ec;
  file f = next.open("/f", open_mode::read_write, ec);
  EXPECT_FALSE(run(io, f.datasync(sync_on::caller)));
  EXPECT_EQ(text(image, "/f"), "new");
  EXPECT_EQ(text(image, "/f", view::durable), "old");
}

TEST_F(crashes, locks_end_with_the_program_and_faults_with_the_image) {
  error_code ec;
  const auto lock = env.lock("/lock", ec);
  ASSERT_FALSE(ec);
  disk.fail_operation(0);
  for (sim::disk* image : {std::make_unique<sim::disk>(disk.process_crash()).release(),
                           std::make_unique<sim::disk>(disk.power_loss(everything_survives)).release()}) {
    const std::unique_ptr<sim::disk> owned(image);
    faulty_env next(io.get_executor(), *image);
    const auto relocked = next.lock("/lock", ec);
    EXPECT_FALSE(ec);
    EXPECT_NE(relocked.holder_pid(), lock.holder_pid());
  }
}

TEST_F(crashes, a_file_that_was_removed_and_open_is_gone_after_a_process_crash) {
  disk.set_capacity(4 * page_size);
  file f = durable_file("/f", page_of('x'));
  ASSERT_FALSE(remove("/f"));
  EXPECT_EQ(disk.used(), page_size);
  const sim::disk image = disk.process_crash();
  EXPECT_TRUE(image.files().empty());
  EXPECT_EQ(image.used(), 0u);
  EXPECT_EQ(text(image.power_loss(nothing_survives), "/f"), page_of('x'));
}

// --- crashes in place

using crash_in_place = disk_test;

struct program_with_changes : disk_test {
  void TestBody() override {}
};

// Leaves a pending change of each kind.
void fill(disk_test& with) {
  file a = with.durable_file("/a", page_of('a') + page_of('b') + page_of('c'));
  file b = with.open("/b");
  for (std::uint64_t i = 0; i < 20; ++i) (void)disk_test::write(a, i * 700, std::string(300, 'n'));
  (void)with.sync(b);
  (void)disk_test::truncate(a, 5000);
  (void)disk_test::write(b, 0, page_of('x') + "y");
  (void)with.rename("/b", "/c");
  (void)with.create_directory("/d");
}

TEST(crash_in_place_of_the_machine, leaves_what_the_image_shows) {
  for (std::uint64_t seed = 0; seed < 200; ++seed) {
    const power_cut cut = seed == 0 ? everything_survives : seed == 1 ? nothing_survives : power_cut::seeded(seed);
    program_with_changes program;
    fill(program);
    sim::disk& disk = program.disk;
    const sim::disk image = disk.power_loss(cut);
    disk.lose_power(cut);
    ASSERT_EQ(disk.fingerprint(), image.fingerprint()) << seed;
    ASSERT_EQ(disk.used(), image.used()) << seed;
    ASSERT_EQ(disk.files(view::durable), image.files(view::durable)) << seed;
    ASSERT_EQ(disk.power_loss(nothing_survives).fingerprint(), image.fingerprint()) << seed;
  }
}

TEST_F(crash_in_place, of_the_program_leaves_what_the_image_shows) {
  fill(*this);
  const sim::disk image = disk.process_crash();
  disk.crash_process();
  EXPECT_EQ(disk.fingerprint(), image.fingerprint());
  EXPECT_EQ(disk.used(), image.used());
  for (std::uint64_t seed = 1; seed < 50; ++seed) {
    EXPECT_EQ(disk.power_loss(seed).fingerprint(), image.power_loss(seed).fingerprint());
  }
}

TEST_F(crash_in_place, ends_a_crash_and_keeps_the_counts_and_the_other_faults) {
  disk.inject({.kinds = {op_kind::create}, .how_often = times::from_then_on});
  disk.crash_at(1);
  (void)create_directory("/d");
  EXPECT_EQ(create_directory("/e"), crashed_error());
  disk.lose_power(everything_survives);
  EXPECT_FALSE(disk.crashed());
  EXPECT_EQ(disk.operations(), 2u);
  EXPECT_FALSE(create_directory("/e"));
  error_code ec;
  (void)env.open("/f", open_mode::create, ec);
  EXPECT_EQ(ec, std::errc::io_error);
}

TEST_F(crash_in_place, ends_locks_also_those_that_are_released_later) {
  error_code ec;
  std::optional<faulty_env::file_lock> old = env.lock("/lock", ec);
  disk.settle();
  disk.crash_process();
  faulty_env next(io.get_executor(), disk);
  const auto lock = next.lock("/lock", ec);
  EXPECT_FALSE(ec);
  old.reset();
  (void)next.lock("/lock", ec);
  EXPECT_EQ(ec, errc::log_locked);
}

TEST_F(crash_in_place, a_sync_from_before_the_crash_makes_nothing_durable) {
  auto& operations = *sim::detail::disk_access::state_of(disk);
  file f = durable_file("/f", "old");
  ASSERT_FALSE(write(f, 0, "new"));
  const auto syncing = operations.begin_datasync(operations.find_file("/f")->node, "/f");
  disk.crash_process();
  EXPECT_EQ(operations.end_sync(syncing), crashed_error());
  EXPECT_EQ(durable("/f"), "old");
  file again = open("/f");
  EXPECT_FALSE(sync(again));
  EXPECT_EQ(durable("/f"), "new");
}

TEST_F(crash_in_place, files_that_are_still_held_neither_keep_nor_free_space) {
  {
    file removed = durable_file("/f", page_of('x'));
    file kept = durable_file("/g", page_of('x'));
    ASSERT_FALSE(remove("/f"));
    EXPECT_EQ(disk.used(), 2 * page_size);
    disk.crash_process();
    EXPECT_EQ(disk.used(), page_size);
    disk.lose_power(nothing_survives);
    EXPECT_EQ(disk.used(), 2 * page_size);
  }
  EXPECT_EQ(disk.used(), 2 * page_size);
  EXPECT_EQ(cached("/f"), page_of('x'));
}

TEST_F(crash_in_place, a_mapping_from_before_the_crash_stays_valid) {
  file f = durable_file("/f", "content");
  error_code ec;
  const auto mapped = f.map(0, 7, ec);
  f = file();
  ASSERT_FALSE(remove("/f"));
  disk.lose_power(everything_survives);
  EXPECT_EQ(as_text(mapped.bytes()), "content");
}

TEST_F(crash_in_place, address_space_that_was_used_before_is_empty) {
  for (const std::size_t size : {std::size_t{100}, std::size_t{100'000}, std::size_t{3'000'000}}) {
    sim::disk first;
    first.replace("/f", as_bytes(std::string(size, 'x')));
  }
  file f = open("/f");
  ASSERT_FALSE(write(f, 3'999'999, "y"));
  EXPECT_EQ(cached("/f"), std::string(3'999'999, '\0') + "y");
}

// --- enumeration

using enumeration = disk_test;

std::vector<std::string> images_of(const sim::disk& disk, std::size_t budget) {
  std::vector<std::string> which;
  for_each_crash_image(disk, budget, [&](sim::disk&, const std::string& name) { which.push_back(name); });
  return which;
}

TEST_F(enumeration, a_disk_without_anything_pending_has_one_image_of_each_crash) {
  durable_file("/f", "content");
  EXPECT_EQ(images_of(disk, 100),
            (std::vector<std::string>{"process crash", "power loss, only what was synced survives"}));
}

TEST_F(enumeration, shows_the_corner_cases_and_no_image_twice) {
  file f = durable_file("/f", page_of('0'));
  ASSERT_FALSE(write(f, 0, page_of('1') + page_of('1')));
  open("/g");
  std::set<std::uint64_t> fingerprints;
  std::size_t shown = 0;
  for_each_crash_image(disk, 40, [&](sim::disk& image, const std::string& which) {
    if (which == "process crash") return;
    ++shown;
    EXPECT_TRUE(fingerprints.insert(image.fingerprint()).second) << which;
  });
  EXPECT_GE(shown, 10u);
  for (const power_cut& cut : {nothing_survives, everything_survives, power_cut{none, all, all, 0}}) {
    EXPECT_TRUE(fingerprints.contains(disk.power_loss(cut).fingerprint()));
  }
}

TEST_F(enumeration, keeps_to_its_budget) {
  file f = durable_file("/f", "");
  for (std::uint64_t i = 0; i < 10; ++i) ASSERT_FALSE(write(f, i * page_size, page_of('x')));
  for (const std::size_t budget : std::initializer_list<std::size_t>{0u, 1u, 3u, 20u})
    EXPECT_EQ(images_of(disk, budget).size(), budget);
}

// The smallest program with a promise: it acks each record after its sync.
awaitable<int> append_records(faulty_env& env, bool with_directory_sync) {
  int acked = 0;
  error_code ec;
  env.create_directory("/log", ec);
  if (ec) co_return acked;
  ec = co_await env.sync_directory("/", sync_on::disk_thread);
  if (ec) co_return acked;
  file log = env.open("/log/records", open_mode::create_new, ec);
  if (ec) co_return acked;
  if (with_directory_sync) ec = co_await env.sync_directory("/log", sync_on::disk_thread);
  for (int i = 0; i < 3 && !ec; ++i) {
    const std::string record = std::to_string(i);
    const std::array<bytes_view, 1> gather = {as_bytes(record)};
    ec = co_await log.pwrite_datasync(static_cast<std::uint64_t>(i), gather, sync_on::disk_thread);
    if (!ec) ++acked;
  }
  co_return acked;
}

// @return the crash images in which an acked record is missing.
std::vector<std::string> lost_records(bool with_directory_sync, std::uint64_t& total, std::size_t& images) {
  std::vector<std::string> lost;
  total = for_each_crash(
      30,
      [&](sim::disk& disk) {
        asio::io_context io;
        faulty_env env(io.get_executor(), disk);
        return run(io, append_records(env, with_directory_sync));
      },
      [&](sim::disk& image, int acked, const std::string& which) {
        ++images;
        const std::string promised = std::string("012").substr(0, static_cast<std::size_t>(acked));
        const auto bytes = image.bytes("/log/records");
        const std::string found = bytes ? std::string(as_text(*bytes)) : std::string();
        if (found.rfind(promised, 0) != 0) lost.push_back(which);
      });
  return lost;
}

TEST_F(enumeration, a_program_that_keeps_the_rules_loses_nothing_at_any_crash) {
  std::uint64_t total = 0;
  std::size_t images = 0;
  EXPECT_EQ(lost_records(true, total, images), std::vector<std::string>());
  EXPECT_EQ(total, 10u);
  EXPECT_GT(images, 20u);
}

TEST_F(enumeration, a_program_that_forgets_to_sync_its_directory_is_found_out) {
  std::uint64_t total = 0;
  std::size_t images = 0;
  const auto lost = lost_records(false, total, images);
  ASSERT_FALSE(lost.empty());
  EXPECT_NE(lost.front().find("power loss, only what was synced survives"), std::string::npos) << lost.front();
  EXPECT_NE(lost.front().find("datasync /log/records"), std::string::npos) << lost.front();
}

}  // namespace
}  // namespace lockstep::test::disk_tests
