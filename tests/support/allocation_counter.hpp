// Counts allocations, so that a test can say that there are none. Only in lockstep_allocation_tests, whose
// allocation/counter.cpp replaces the C library's allocator (Asio and operator new both come down to it).
#pragma once

#include "lockstep/async/asio_compat.hpp"

#include LOCKSTEP_ASIO(asio/co_spawn.hpp)
#include LOCKSTEP_ASIO(asio/io_context.hpp)

#include <algorithm>
#include <cstddef>
#include <exception>
#include <limits>
#include <utility>

namespace lockstep::test {

/// Allocations by any thread since the program began.
std::size_t allocations() noexcept;

/// Counts the allocations since its construction.
class allocation_count {
 public:
  [[nodiscard]] std::size_t operator()() const noexcept { return allocations() - before_; }

 private:
  std::size_t before_ = allocations();
};

inline constexpr std::size_t max_rounds = 12;

/// Awaits `round()` until it allocates nothing, at most `rounds` times. @return the lowest count of a round.
/// A path that allocates does so in every round. A timer, such as the log's check of its directory, allocates in a few
/// only: its task takes blocks out of Asio's cache, which is then filled again.
template <class Round>
awaitable<std::size_t> fewest_allocations(Round round, std::size_t rounds = max_rounds) {
  std::size_t fewest = std::numeric_limits<std::size_t>::max();
  for (std::size_t i = 0; i < rounds && fewest != 0; ++i) {
    const allocation_count allocated;
    co_await round();
    fewest = std::min(fewest, allocated());
  }
  co_return fewest;
}

/// Runs `io` until `counting` has ended, as programs do: in one call of run(). Each call begins without the memory that
/// Asio keeps for the next operations, and frees it at its end, so that a loop over run_one() allocates at every turn.
/// @return what it counted.
inline std::size_t run_counting(asio::io_context& io, awaitable<std::size_t> counting) {
  std::size_t counted = 0;
  asio::co_spawn(io, std::move(counting), [&](const std::exception_ptr& failure, std::size_t result) {
    io.stop();
    if (failure) std::rethrow_exception(failure);
    counted = result;
  });
  io.restart();
  io.run();
  io.restart();
  return counted;
}

}  // namespace lockstep::test
