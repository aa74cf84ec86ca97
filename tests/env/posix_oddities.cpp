// File behaviour that only some systems show: directories that cannot be synced or read, interrupted allocations, and
// locks that a forked child shares.
#include "lockstep/env/real.hpp"

#include "lockstep/base/detail/os/files.hpp"

#include "replaced_calls.hpp"
#include "support/run.hpp"
#include "support/temporary_directory.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <fcntl.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <array>
#include <functional>
#include <string>

// Overrides the C library's functions.
extern "C" int fsync(int fd) { return lockstep::test::fail_or_call(lockstep::test::instead_of_fsync, "fsync", fd); }
extern "C" int fallocate(int fd, int mode, off_t offset, off_t length) {
  return lockstep::test::fail_or_call(lockstep::test::instead_of_fallocate, "fallocate", fd, mode, offset, length);
}
#ifdef LOCKSTEP_PORTABLE  // not in the other builds: ThreadSanitizer must see this call
extern "C" int accept(int fd, sockaddr* peer, socklen_t* size) {
  return lockstep::test::fail_or_call(lockstep::test::instead_of_accept, "accept", fd, peer, size);
}
#endif

namespace lockstep::real {
namespace {

struct odd_system : testing::Test {
  test::temporary_directory directory;
  asio::io_context io;
  env world{io.get_executor()};

  void TearDown() override {
    test::instead_of_fsync = test::instead_of_fdatasync = test::instead_of_fallocate = test::instead_of_accept =
        nullptr;
  }

  error_code sync(const std::string& path) { return test::run(io, world.sync_directory(path, sync_on::caller)); }
  error_code allocate() {
    error_code ec;
    file f = world.open(directory.file("f"), open_mode::create, ec);
    f.allocate(0, 10'000, ec);
    return ec;
  }
};

TEST_F(odd_system, a_directory_that_cannot_be_synced_needs_no_sync) {
  test::instead_of_fdatasync = [] { return EINVAL; };
  test::instead_of_fsync = [] { return EINVAL; };
  EXPECT_FALSE(sync(directory.path()));
  test::instead_of_fsync = [] { return EIO; };
  EXPECT_EQ(sync(directory.path()), std::errc::io_error);
}

// On Linux, fdatasync() stands for F_FULLFSYNC.
TEST_F(odd_system, a_full_sync_that_the_file_system_does_not_know_becomes_a_plain_one) {
  const auto opened = detail::descriptor::open(directory.path().c_str(), O_RDONLY);
  for (const int refusal : {ENOTSUP, ENOTTY, EINVAL}) {
    test::instead_of_fdatasync = [refusal] { return refusal; };
    test::instead_of_fsync = nullptr;
    EXPECT_EQ(detail::os::full_sync(opened.get()), 0) << refusal;
    test::instead_of_fsync = [] { return EIO; };
    EXPECT_TRUE(detail::os::full_sync(opened.get()) == -1 && errno == EIO) << refusal;
  }
}

TEST_F(odd_system, a_full_sync_that_fails_is_not_hidden_by_a_plain_one) {
  const auto opened = detail::descriptor::open(directory.path().c_str(), O_RDONLY);
  for (const int error : {EIO, ENOSPC, EDQUOT, ENXIO, EINTR}) {
    test::instead_of_fdatasync = [error] { return error; };
    EXPECT_TRUE(detail::os::full_sync(opened.get()) == -1 && errno == error) << error;
    EXPECT_EQ(sync(directory.path()).value(), detail::os::is_portable ? error : 0);
  }
}

TEST_F(odd_system, a_peer_that_has_left_before_the_accept_is_passed_over) {
  if (!detail::os::is_portable) GTEST_SKIP() << "Linux accepts its connection";
  error_code ec;
  acceptor listening = world.listen(address::unix_socket(directory.file("socket")), ec);
  const stream client = test::run(io, world.connect(listening.local_address(), std::chrono::seconds(20)));
  int calls = 0;
  test::instead_of_accept = [&calls] { return ++calls <= 2 ? EINVAL : 0; };
  (void)test::run(io, listening.accept());
  EXPECT_EQ(calls, 3);
}

TEST_F(odd_system, an_acceptor_that_could_not_listen_fails_to_accept) {
  error_code ec;
  acceptor failed = world.listen(address::unix_socket(directory.file("missing/socket")), ec);
  EXPECT_EQ(test::error_of([&] { (void)test::run(io, failed.accept()); }), asio::error::bad_descriptor);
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
  if (detail::os::is_portable) GTEST_SKIP() << "only Linux reserves space";
  int interrupted = 3;
  test::instead_of_fallocate = [&interrupted] { return interrupted-- > 0 ? EINTR : 0; };
  EXPECT_FALSE(allocate());
}

TEST_F(odd_system, a_reservation_that_never_ends_or_is_unknown_counts_as_not_supported) {
  if (detail::os::is_portable) GTEST_SKIP() << "only Linux reserves space";
  for (const int error : {EINTR, ENOSYS, EOPNOTSUPP}) {
    test::instead_of_fallocate = [error] { return error; };
    EXPECT_EQ(allocate(), std::errc::not_supported) << error;
  }
  test::instead_of_fallocate = [] { return ENOSPC; };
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
