#include "lockstep/async/recycled_frames.hpp"

#include "lockstep/async/wait_list.hpp"

#include <gtest/gtest.h>
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <memory>
#include <string>

namespace lockstep {
namespace {

struct recycling_service {
  explicit recycling_service(const asio::any_io_executor& executor) : released(executor) {}

  awaitable<std::string> answer(std::shared_ptr<int> held);
  awaitable<std::string> answer_through_a_callee(std::shared_ptr<int> held);

  wait_list released;
};

}  // namespace

template <>
inline constexpr bool recycles_frames<recycling_service> = true;

namespace {

awaitable<std::string> recycling_service::answer(std::shared_ptr<int> held) {
  const asio::any_io_executor executor = co_await this_coro::executor;
  co_await asio::post(executor, use_awaitable);
  const error_code ended = co_await released.wait();
  if (ended) throw system_error(ended);
  co_return std::string(40, 'x') + std::to_string(*held);
}

awaitable<std::string> recycling_service::answer_through_a_callee(std::shared_ptr<int> held) {
  const std::string inner = co_await answer(held);
  co_return inner + "!";
}

struct recycled_frames : testing::Test {
  /// Starts a request, and runs it until it waits.
  void start() {
    const auto on_end = [this](const std::exception_ptr& thrown, std::string text) {
      failure = thrown;
      result = std::move(text);
    };
    asio::co_spawn(*io, service.answer_through_a_callee(held), asio::bind_cancellation_slot(stop.slot(), on_end));
    poll();
  }
  void poll() {
    io->restart();
    io->poll();
  }
  [[nodiscard]] error_code error() const {
    try {
      if (failure) std::rethrow_exception(failure);
    } catch (const system_error& thrown) {
      return thrown.code();
    }
    return {};
  }

  asio::cancellation_signal stop;
  std::unique_ptr<asio::io_context> io = std::make_unique<asio::io_context>(1);
  recycling_service service{io->get_executor()};
  std::shared_ptr<int> held = std::make_shared<int>(7);
  std::exception_ptr failure;
  std::string result;
};

TEST_F(recycled_frames, pass_results_to_their_callers) {
  start();
  service.released.notify_all();
  poll();
  EXPECT_EQ(result, std::string(40, 'x') + "7!");
  EXPECT_EQ(held.use_count(), 1);
}

TEST_F(recycled_frames, pass_exceptions_to_their_callers) {
  start();
  service.released.notify_all(generic_error(std::errc::io_error));
  poll();
  EXPECT_EQ(error(), std::errc::io_error);
}

TEST_F(recycled_frames, can_be_cancelled) {
  start();
  stop.emit(asio::cancellation_type::terminal);
  poll();
  EXPECT_TRUE(is_cancelled(error()));
}

TEST_F(recycled_frames, are_destroyed_with_their_context) {
  start();
  EXPECT_GT(held.use_count(), 1);
  io.reset();
  EXPECT_EQ(held.use_count(), 1);
}

#ifdef LOCKSTEP_DETAIL_KNOWS_ASIO_FRAMES
TEST_F(recycled_frames, come_from_the_block_cache) {
  if (detail::has_address_sanitizer()) GTEST_SKIP() << "the cache is off under AddressSanitizer";
  (void)service.answer(held);  // leaves its frame in the cache
  const std::size_t kept = detail::block_cache::kept_bytes();
  {
    const awaitable<std::string> unstarted = service.answer(held);
    EXPECT_LT(detail::block_cache::kept_bytes(), kept);
  }
  EXPECT_EQ(detail::block_cache::kept_bytes(), kept);
}
#endif

}  // namespace
}  // namespace lockstep
