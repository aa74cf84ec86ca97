// A log in a program whose connections use up all file descriptors.
#include "lockstep/log/append_log.hpp"

#include "run.hpp"
#include "temporary_directory.hpp"

#include <gtest/gtest.h>
#include <sys/resource.h>

#include <string>

namespace lockstep::test {
namespace {

#ifdef __has_feature
#if __has_feature(undefined_behavior_sanitizer)
// The sanitizer needs a descriptor to check an object's type, and reports false errors without one.
#define LOCKSTEP_NEEDS_DESCRIPTORS
#endif
#endif
#ifdef LOCKSTEP_NEEDS_DESCRIPTORS
constexpr bool is_sanitized = true;
#else
constexpr bool is_sanitized = false;
#endif

/// Leaves this process few descriptors, and takes those that are free.
class no_free_descriptors {
 public:
  no_free_descriptors() {
    ::getrlimit(RLIMIT_NOFILE, &before_);
    rlimit few = before_;
    few.rlim_cur = 200;
    ::setrlimit(RLIMIT_NOFILE, &few);
    take();
  }
  no_free_descriptors(const no_free_descriptors&) = delete;
  ~no_free_descriptors() {
    for (const int fd : taken_) ::close(fd);
    ::setrlimit(RLIMIT_NOFILE, &before_);
  }

  /// Takes every free descriptor, as connecting clients would. @return how many there were.
  std::size_t take() {
    const std::size_t had = taken_.size();
    for (int fd = ::dup(0); fd >= 0; fd = ::dup(0)) taken_.push_back(fd);
    return taken_.size() - had;
  }

 private:
  rlimit before_{};
  std::vector<int> taken_;
};

TEST(log_without_free_descriptors, goes_on_for_many_segments) {
  if (is_sanitized) GTEST_SKIP() << "the sanitizer needs descriptors";
  const temporary_directory parent;
  asio::io_context io;
  real::env env(io.get_executor());
  log_options options;
  options.segment_bytes = 16 << 10;
  const auto log = std::move(run(io, append_log::open(env, parent.file("log"), options)).log);
  const std::string payload(5000, 'x');
  {
    no_free_descriptors clients;
    for (int i = 0; i < 60; ++i) {
      ASSERT_NO_THROW(run(io, log->durable(log->append(1, as_bytes(payload)).index))) << "record " << i;
      EXPECT_EQ(clients.take(), 0u) << "a descriptor of the reserve was free for a moment, at record " << i;
    }
  }
  EXPECT_GT(log->segment_count(), 10u);
  run(io, log->close());
}

TEST(log_without_free_descriptors, gives_the_reserve_back_when_it_is_closed) {
  if (is_sanitized) GTEST_SKIP() << "the sanitizer needs descriptors";
  const temporary_directory parent;
  asio::io_context io;
  real::env env(io.get_executor());
  const auto log = std::move(run(io, append_log::open(env, parent.file("log"))).log);
  no_free_descriptors clients;
  run(io, log->close());
  EXPECT_GE(clients.take(), 2u);
}

}  // namespace
}  // namespace lockstep::test
