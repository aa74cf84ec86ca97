#include "lockstep/base/detail/block_cache.hpp"

#include "lockstep/base/bytes.hpp"

#include <gtest/gtest.h>

#include <thread>
#include <vector>

namespace lockstep::detail {
namespace {

// Each test has a thread of its own, and so begins with an empty cache.
template <class Body>
void with_empty_cache(Body body) {
  if (has_address_sanitizer()) GTEST_SKIP() << "the cache is off under AddressSanitizer";
  std::thread(body).join();
}

TEST(block_cache, gives_a_freed_block_to_the_next_request_of_its_size) {
  with_empty_cache([] {
    void* const first = block_cache::allocate(65);
    block_cache::free(first, 65);
    EXPECT_EQ(block_cache::kept_bytes(), 128U);
    void* const larger = block_cache::allocate(129);
    EXPECT_NE(larger, first);
    void* const again = block_cache::allocate(128);
    EXPECT_EQ(again, first);
    EXPECT_EQ(block_cache::kept_bytes(), 0U);
    block_cache::free(again, 128);
    block_cache::free(larger, 129);
  });
}

TEST(block_cache, keeps_no_large_block) {
  with_empty_cache([] {
    constexpr std::size_t large = block_cache::max_block_bytes + 1;
    block_cache::free(block_cache::allocate(large), large);
    EXPECT_EQ(block_cache::kept_bytes(), 0U);
  });
}

TEST(block_cache, keeps_no_more_than_its_limit) {
  with_empty_cache([] {
    constexpr std::size_t bytes = block_cache::max_block_bytes;
    std::vector<void*> blocks(block_cache::max_kept_bytes / bytes + 10);
    for (void*& each : blocks) each = block_cache::allocate(bytes);
    for (void* const each : blocks) block_cache::free(each, bytes);
    EXPECT_EQ(block_cache::kept_bytes(), block_cache::max_kept_bytes);
  });
}

TEST(block_cache, takes_a_block_of_a_thread_that_has_ended) {
  byte_buffer made;
  std::thread([&] { made.append(as_bytes("from another thread")); }).join();
  with_empty_cache([&] {
    EXPECT_EQ(as_text(made.view()), "from another thread");
    made = byte_buffer();
    EXPECT_EQ(block_cache::kept_bytes(), block_cache::step_bytes);
  });
}

TEST(block_cache, keeps_nothing_that_is_freed_after_its_thread_has_emptied_it) {
  struct freed_last {
    std::size_t* kept;
    ~freed_last() {
      block_cache::free(block_cache::allocate(10), 10);
      *kept = block_cache::kept_bytes();
    }
  };
  std::size_t kept = 1;
  std::thread([&] {
    static thread_local const freed_last last{&kept};  // constructed before the cache opens, so destroyed after it
    block_cache::free(block_cache::allocate(10), 10);
  }).join();
  EXPECT_EQ(kept, 0U);
}

#if defined(__SANITIZE_ADDRESS__)
#define LOCKSTEP_TEST_IS_SANITIZED
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define LOCKSTEP_TEST_IS_SANITIZED
#endif
#endif

#ifdef LOCKSTEP_TEST_IS_SANITIZED
TEST(block_cache, is_off_under_address_sanitizer) {
  block_cache::free(block_cache::allocate(10), 10);
  EXPECT_EQ(block_cache::kept_bytes(), 0U);
}
#endif

}  // namespace
}  // namespace lockstep::detail
