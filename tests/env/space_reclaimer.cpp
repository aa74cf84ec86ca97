#include "lockstep/env/space_reclaimer.hpp"

#include "lockstep/base/detail/os/system.hpp"

#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>
#include <sched.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/vfs.h>

#include <filesystem>
#include <fstream>

namespace lockstep::real::detail {
namespace {

struct space_reclaimer_test : testing::Test {
  static constexpr std::size_t bytes = space_reclaimer::least_file_bytes + 1000;

  void SetUp() override {
    if (std::filesystem::space(directory.path()).available < 2 * space_reclaimer::least_free_bytes) {
      GTEST_SKIP() << "on a nearly full disk nothing is deferred";
    }
    write(path);
  }

  static void write(const std::string& name) { std::ofstream(name) << std::string(bytes, 'x'); }
  void remove(const std::string& name) {
    descriptor held = reclaimer.hold(name);
    std::filesystem::remove(name);
    reclaimer.reclaim(std::move(held), name);
  }
  void report_sync() { reclaimer.on_directory_synced(directory.path(), space_reclaimer::clock::now()); }
  [[nodiscard]] bool drains_to(std::size_t count) const {
    const auto deadline = space_reclaimer::clock::now() + std::chrono::seconds(30);
    while (reclaimer.pending() > count && space_reclaimer::clock::now() < deadline) std::this_thread::yield();
    return reclaimer.pending() <= count;
  }
  // An O_PATH descriptor does not count as a reader.
  [[nodiscard]] descriptor observe() const { return descriptor::open(path.c_str(), O_PATH); }
  static std::size_t size_of(const descriptor& file) {
    struct stat status {};
    EXPECT_EQ(::fstat(file.get(), &status), 0);
    return static_cast<std::size_t>(status.st_size);
  }

  const test::temporary_directory directory;
  const std::string path = directory.file("large");
  space_reclaimer reclaimer;
};

TEST_F(space_reclaimer_test, a_removed_file_is_shrunk_once_its_directory_is_synced) {
  const descriptor observed = observe();
  constexpr long ext4 = 0xEF53, tmpfs = 0x01021994;
  struct statfs on {};
  ASSERT_EQ(::statfs(path.c_str(), &on), 0);
  if (on.f_type != ext4 && on.f_type != tmpfs) GTEST_SKIP() << "files may be closed whole here";
  remove(path);
  report_sync();
  ASSERT_TRUE(drains_to(0));
  EXPECT_EQ(size_of(observed), os::is_portable ? bytes : 0U);
}

TEST_F(space_reclaimer_test, a_file_stays_whole_if_its_removal_is_not_durable) {
  const descriptor observed = observe();
  const auto too_early = space_reclaimer::clock::now();
  remove(path);
  reclaimer.on_directory_synced(directory.path(), too_early);
  reclaimer.on_directory_synced("/another", space_reclaimer::clock::now());
  ASSERT_TRUE(drains_to(0));
  EXPECT_EQ(size_of(observed), bytes);
}

TEST_F(space_reclaimer_test, a_mapped_file_stays_whole_and_holds_up_no_other) {
  const descriptor observed = observe();
  void* const mapped = ::mmap(nullptr, bytes, PROT_READ, MAP_SHARED, descriptor::open(path.c_str(), O_RDONLY).get(), 0);
  ASSERT_NE(mapped, MAP_FAILED);
  write(directory.file("later"));
  remove(path);
  remove(directory.file("later"));
  report_sync();
  ASSERT_TRUE(drains_to(1));
  EXPECT_EQ(size_of(observed), bytes);
  ::munmap(mapped, bytes);
  EXPECT_TRUE(drains_to(0));
}

TEST_F(space_reclaimer_test, a_mapped_file_stays_whole_on_overlayfs) {
  for (const char* const name : {"lower", "upper", "work", "merged"})
    std::filesystem::create_directory(directory.file(name));
  const std::string merged = directory.file("merged");
  const std::string layers = "lowerdir=" + directory.file("lower") + ",upperdir=" + directory.file("upper") +
                             ",workdir=" + directory.file("work");
  bool is_mounted = false;
  std::thread([&] {  // the mount exists for this thread only
    is_mounted = ::unshare(CLONE_NEWNS) == 0 && ::mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0 &&
                 ::mount("overlay", merged.c_str(), "overlay", 0, layers.c_str()) == 0;
    if (!is_mounted) return;
    const std::string name = merged + "/large";
    write(name);
    const descriptor observed = descriptor::open(name.c_str(), O_PATH);
    void* const mapped =
        ::mmap(nullptr, bytes, PROT_READ, MAP_SHARED, descriptor::open(name.c_str(), O_RDONLY).get(), 0);
    EXPECT_NE(mapped, MAP_FAILED);
    remove(name);
    reclaimer.on_directory_synced(merged, space_reclaimer::clock::now());
    EXPECT_TRUE(drains_to(0));
    EXPECT_EQ(size_of(observed), bytes);
    ::munmap(mapped, bytes);
    ::umount2(merged.c_str(), MNT_DETACH);
  })
      .join();
  if (!is_mounted) GTEST_SKIP() << "this user may not mount an overlay";
}

TEST_F(space_reclaimer_test, a_file_that_keeps_a_name_is_left_alone) {
  reclaimer.reclaim(reclaimer.hold(path), path);  // as after a failed removal
  EXPECT_EQ(reclaimer.pending(), 0U);
  std::filesystem::create_hard_link(path, directory.file("backup"));
  remove(path);
  EXPECT_EQ(reclaimer.pending(), 0U);
}

}  // namespace
}  // namespace lockstep::real::detail
