// What each system does in its own way. `./dev portable` runs the same tests on the paths of macOS.
#include "lockstep/base/detail/os/io_vector.hpp"
#include "lockstep/base/detail/os/numbers.hpp"
#include "lockstep/base/detail/os/pages.hpp"
#include "lockstep/base/detail/os/thread.hpp"

#include <gtest/gtest.h>

namespace lockstep::detail::os {
namespace {

std::byte* map_pages(std::size_t bytes, int access) {
  return static_cast<std::byte*>(::mmap(nullptr, bytes, access, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0));
}

TEST(os_calls, one_write_has_at_most_int_max_bytes) {
  constexpr std::size_t bytes = 64 << 20;
  std::byte* const first = map_pages(bytes, PROT_NONE);
  const std::vector<bytes_view> buffers(40, bytes_view(first, bytes));
  const io_vector taken(buffers, 5);
  ASSERT_EQ(taken.count, 33);
  EXPECT_EQ(taken.parts[0].iov_base, first + 5);
  EXPECT_EQ(taken.parts[32].iov_len, 4U);
  ::munmap(first, bytes);
}

TEST(os_calls, cleared_pages_are_zero_and_writable_and_their_neighbours_stay) {
  constexpr std::size_t third = 64 << 10;
  std::byte* const first = map_pages(3 * third, PROT_READ | PROT_WRITE);
  std::memset(first, 1, 3 * third);
  clear_pages(first + third, third);
  first[third] = std::byte{1};
  EXPECT_EQ(std::count(first, first + 3 * third, std::byte{0}), third - 1);
  ::munmap(first, 3 * third);
}

TEST(os_calls, a_thread_has_a_large_stack_where_the_default_is_small) {
  if (!is_portable) GTEST_SKIP() << "the default is the size of the main thread's stack";
  pthread_attr_t before, small, own;
  ::pthread_getattr_default_np(&before);
  ::pthread_attr_init(&small);
  ::pthread_attr_setstacksize(&small, 512 << 10);
  ASSERT_EQ(::pthread_setattr_default_np(&small), 0);
  thread([&] { ::pthread_getattr_np(::pthread_self(), &own); }).join();
  ::pthread_setattr_default_np(&before);
  std::size_t bytes = 0;
  ::pthread_attr_getstacksize(&own, &bytes);
  EXPECT_GE(bytes, 8U << 20);
  for (pthread_attr_t* each : {&before, &small, &own}) ::pthread_attr_destroy(each);
}

TEST(os_calls, floating_point_is_parsed_as_by_from_chars) {
  double value = 0;
  for (const auto& [text, wanted] : {std::pair{"21.5", 21.5}, {"-.5e1", -5.0}, {"0", 0.0}, {"1e-310", 1e-310}}) {
    EXPECT_TRUE(parse_number(text, value)) << text;
    EXPECT_EQ(value, wanted);
  }
  for (const char* text : {"", " 1", "1 ", "+1", "0x10", "1,5", "1e", "1e999", "1e-999"}) {
    EXPECT_FALSE(parse_number(text, value)) << text;
  }
  float narrow = 0;
  EXPECT_FALSE(parse_number("1e39", narrow));
}

}  // namespace
}  // namespace lockstep::detail::os
