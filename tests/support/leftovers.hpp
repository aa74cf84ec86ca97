// Counts the coroutine frames and shared objects that still exist, so that a test sees a leak without a sanitizer.
//
//   leftovers left;
//   { asio::io_context io; start(io, left.watch(program())); poll(io); }
//   EXPECT_EQ(left.count(), 0);
#pragma once

#include "lockstep/async/asio_compat.hpp"

#include <memory>
#include <type_traits>
#include <utility>
#include <vector>

namespace lockstep::test {

class leftovers {
 public:
  /// Counts the object until its last owner releases it.
  void watch(std::weak_ptr<const void> object) { watched_.push_back(std::move(object)); }

  /// Returns a coroutine that awaits `task`. It counts until its frame is destroyed, even if it never began.
  template <class T>
  [[nodiscard]] awaitable<T> watch(awaitable<T> task) {
    return keep(std::move(task), token());
  }

  /// Returns a counted object, for a callback to capture.
  [[nodiscard]] std::shared_ptr<const void> token() {
    std::shared_ptr<const void> made = std::make_shared<char>();
    watch(made);
    return made;
  }

  [[nodiscard]] int count() const {
    int alive = 0;
    for (const auto& each : watched_) alive += each.expired() ? 0 : 1;
    return alive;
  }

 private:
  template <class T>
  static awaitable<T> keep(awaitable<T> task, [[maybe_unused]] std::shared_ptr<const void> kept) {
    if constexpr (std::is_void_v<T>) {
      co_await std::move(task);
    } else {
      T value = co_await std::move(task);
      co_return value;
    }
  }

  std::vector<std::weak_ptr<const void>> watched_;
};

}  // namespace lockstep::test
