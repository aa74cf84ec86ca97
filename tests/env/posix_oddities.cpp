// File behaviour that only some systems show: directories that cannot be synced or read, interrupted allocations, and
// locks that a forked child shares.
#include "lockstep/env/real.hpp"

#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <dlfcn.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <functional>
#include <string>

namespace {

// Called in place of each fsync and fallocate. @return an errno value, or 0 to go on.
std::function<int()>& instead_of_fsync() {
  static std::function<int()> instance;
  return instance;
}
std::function<int()>& instead_of_fallocate() {
  static std::function<int()> instance;
  return instance;
}

}  // namespace

// Overrides the C library's functions.
extern "C" int fsync(int fd) {
  errno = instead_of_fsync() ? instead_of_fsync()() : 0;
  return errno != 0 ? -1 : reinterpret_cast<int (*)(int)>(::dlsym(RTLD_NEXT, "fsync"))(fd);
}
extern "C" int fallocate(int fd, int mode, off_t offset, off_t length) {
  errno = instead_of_fallocate() ? instead_of_fallocate()() : 0;
  if (errno != 0) return -1;
  return reinterpret_cast<int (*)(int, int, off_t, off_t)>(::dlsym(RTLD_NEXT, "fallocate"))(fd, mode, offset, length);
}

namespace lockstep::real {
namespace {

struct odd_system : testing::Test {
  test::temporary_directory directory;
  asio::io_context io;
  env world{io.get_executor()};

  void TearDown() override { instead_of_fsync() = instead_of_fallocate() = nullptr; }

  error_code sync(const std::string& path) { return test::run(io, world.sync_directory(path, sync_on::caller)); }
  error_code allocate() {
    error_code ec;
    file f = world.open(directory.file("f"), open_mode::create, ec);
    f.allocate(0, 10'000, ec);
    return ec;
  }
};

TEST_F(odd_system, a_directory_that_cannot_be_synced_needs_no_sync) {
  instead_of_fsync() = [] { return EINVAL; };
  EXPECT_FALSE(sync(directory.path()));
  instead_of_fsync() = [] { return EIO; };
  EXPECT_EQ(sync(directory.path()), std::errc::io_error);
}

TEST_F(odd_system, a_directory_that_may_be_entered_and_not_read_is_synced_all_the_same) {
  const std::string inner = directory.file("inner");
  ASSERT_EQ(::mkdir(inner.c_str(), 0700), 0);
  ASSERT_EQ(::chmod(directory.path().c_str(), 0711), 0);
  const pid_t child = ::fork();
  if (child == 0) {  // root becomes an unprivileged user; any other user stays the same
    if (::geteuid() == 0) {
      if (::setgid(65534) != 0 || ::setuid(65534) != 0) ::_exit(2);
    } else if (::chmod(directory.path().c_str(), 0311) != 0) {
      ::_exit(2);
    }
    if (::access(directory.path().c_str(), X_OK) != 0) ::_exit(3);
    ::_exit(detail::sync_directory(directory.path()) ? 1 : 0);
  }
  int status = -1;
  ASSERT_EQ(::waitpid(child, &status, 0), child);
  ::chmod(directory.path().c_str(), 0700);
  if (WIFEXITED(status) && WEXITSTATUS(status) == 3) GTEST_SKIP() << "others may not enter TMPDIR";
  EXPECT_EQ(status, 0);
}

TEST_F(odd_system, an_interrupted_reservation_is_repeated) {
  int interrupted = 3;
  instead_of_fallocate() = [&interrupted] { return interrupted-- > 0 ? EINTR : 0; };
  EXPECT_FALSE(allocate());
}

TEST_F(odd_system, a_reservation_that_never_ends_or_is_unknown_counts_as_not_supported) {
  for (const int error : {EINTR, ENOSYS, EOPNOTSUPP}) {
    instead_of_fallocate() = [error] { return error; };
    EXPECT_EQ(allocate(), std::errc::not_supported) << error;
  }
  instead_of_fallocate() = [] { return ENOSPC; };
  EXPECT_EQ(allocate(), std::errc::no_space_on_device);
}

// A child that goes on for a while, with duplicates of all descriptors.
class forked_child {
 public:
  explicit forked_child(const std::function<void()>& does) {
    std::array<int, 2> ends{};
    if (::pipe(ends.data()) != 0) throw system_error(os_error(errno));
    pid_ = ::fork();
    if (pid_ == 0) {
      ::close(ends[1]);
      does();
      char end = 0;
      (void)!::read(ends[0], &end, 1);
      ::_exit(0);
    }
    ::close(ends[0]);
    let_go_ = ends[1];
  }
  forked_child(const forked_child&) = delete;
  ~forked_child() {
    ::close(let_go_);
    ::waitpid(pid_, nullptr, 0);
  }

 private:
  pid_t pid_ = -1;
  int let_go_ = -1;
};

TEST_F(odd_system, a_lock_that_is_released_is_free_though_a_child_was_forked_meanwhile) {
  error_code ec;
  auto lock = world.lock(directory.file("lock"), ec);
  const forked_child child([] {});
  lock = file_lock();
  const auto again = world.lock(directory.file("lock"), ec);
  EXPECT_FALSE(ec) << ec.message();
}

TEST_F(odd_system, a_forked_child_that_destroys_its_copy_does_not_release_the_lock) {
  error_code ec;
  auto lock = world.lock(directory.file("lock"), ec);
  std::array<int, 2> done{};
  ASSERT_EQ(::pipe(done.data()), 0);
  const forked_child child([&] {
    lock = file_lock();
    (void)!::write(done[1], "x", 1);
  });
  char said = 0;
  ASSERT_EQ(::read(done[0], &said, 1), 1);
  (void)world.lock(directory.file("lock"), ec);
  EXPECT_EQ(ec, errc::log_locked);
  ::close(done[0]);
  ::close(done[1]);
}

}  // namespace
}  // namespace lockstep::real
