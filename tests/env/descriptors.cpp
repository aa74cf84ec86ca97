#include "lockstep/env/descriptors.hpp"

#include "lockstep/env/posix_file.hpp"

#include <gtest/gtest.h>

#include <fcntl.h>
#include <sys/resource.h>

#include <algorithm>
#include <climits>
#include <vector>

namespace lockstep::real {
namespace {

// Lowers the descriptor limit for its lifetime.
class low_limit {
 public:
  explicit low_limit(rlim_t files) {
    ::getrlimit(RLIMIT_NOFILE, &before_);
    const rlimit low{files, before_.rlim_max};
    ::setrlimit(RLIMIT_NOFILE, &low);
  }
  low_limit(const low_limit&) = delete;
  low_limit& operator=(const low_limit&) = delete;
  ~low_limit() { ::setrlimit(RLIMIT_NOFILE, &before_); }

 private:
  rlimit before_{};
};

TEST(descriptors, are_left_exactly_as_long_as_files_can_be_opened) {
  const low_limit limit(64);
  EXPECT_EQ(descriptor_limit(), 64u);
  std::vector<detail::descriptor> open;
  for (int fd = ::open("/dev/null", O_RDONLY | O_CLOEXEC); fd >= 0; fd = ::open("/dev/null", O_RDONLY | O_CLOEXEC)) {
    open.emplace_back(fd);
  }
  ASSERT_GT(open.size(), 10u);
  EXPECT_FALSE(descriptors_left(1));
  EXPECT_TRUE(descriptors_left(0));
  open.erase(open.begin() + 2, open.begin() + 5);  // the next connection takes the first of these
  EXPECT_TRUE(descriptors_left(3));
  EXPECT_FALSE(descriptors_left(4));
}

TEST(descriptors, a_program_may_have_as_many_as_the_administrator_allows) {
  const low_limit limit(64);
  rlimit allowed{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &allowed), 0);
  EXPECT_EQ(raise_descriptor_limit(), std::min<rlim_t>(allowed.rlim_max, detail::os::is_portable ? 10240 : INT_MAX));
  EXPECT_EQ(raise_descriptor_limit(), descriptor_limit());
}

TEST(descriptors, raising_the_limit_never_lowers_it) {
  rlimit allowed{};
  ASSERT_EQ(::getrlimit(RLIMIT_NOFILE, &allowed), 0);
  const low_limit limit(allowed.rlim_max);
  EXPECT_EQ(raise_descriptor_limit(), allowed.rlim_max);
}

}  // namespace
}  // namespace lockstep::real
