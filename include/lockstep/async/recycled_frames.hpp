// recycles_frames: lets the coroutines of a class reuse their frames, however many run at once.
//
//   template <>
//   inline constexpr bool lockstep::recycles_frames<my_service> = true;   // after the class, before its coroutines
//
// Asio keeps only a few freed frames. A service with hundreds of requests in flight needs thousands, and would spend a
// quarter of its time in malloc. The blocks on a request's path set this for themselves.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/detail/block_cache.hpp"

#include <cstddef>
#include <type_traits>
#include <utility>

namespace lockstep {

/// If true, the frames of T's member coroutines, and of coroutines whose first parameter is a T, come from the thread's
/// cache of blocks. It changes nothing else. With an Asio that is newer than lockstep knows, it has no effect.
template <class T>
inline constexpr bool recycles_frames = false;

namespace detail {

/// Marks the initiation of a wait, which is the first parameter of Asio's coroutine for it.
template <class Start>
struct recycled_start : Start {
  explicit recycled_start(Start&& marked) : Start(std::move(marked)) {}
};

/// asio::async_initiate() with use_awaitable, in a recycled frame.
template <class Signature, class Start>
awaitable<void> initiate_wait(Start start) {
  return asio::async_initiate<const asio::use_awaitable_t<>, Signature>(recycled_start<Start>(std::move(start)),
                                                                        use_awaitable);
}

}  // namespace detail

template <class Start>
inline constexpr bool recycles_frames<detail::recycled_start<Start>> = true;

}  // namespace lockstep

#ifdef LOCKSTEP_DETAIL_KNOWS_ASIO_FRAMES

namespace lockstep::detail {

/// Asio's promise type with another operator new. It adds no data, so both have the same place in a frame.
template <class T>
struct recycled_frame : asio::detail::awaitable_frame<T, asio::any_io_executor> {
  using asio_frame = asio::detail::awaitable_frame<T, asio::any_io_executor>;

  // NOLINTNEXTLINE(misc-new-delete-overloads): a frame is freed with its size
  static void* operator new(std::size_t bytes) { return block_cache::allocate(bytes); }
  static void operator delete(void* frame, std::size_t bytes) noexcept { block_cache::free(frame, bytes); }

  /// An awaitable accepts only a handle of Asio's own promise type.
  template <class U>
  struct callee : awaitable<U> {
    explicit callee(awaitable<U>&& called) noexcept : awaitable<U>(std::move(called)) {}
    void await_suspend(std::coroutine_handle<recycled_frame> caller) {
      awaitable<U>::await_suspend(std::coroutine_handle<asio_frame>::from_promise(caller.promise()));
    }
  };

  template <class U>
  callee<U> await_transform(awaitable<U> called) {
    return callee<U>(asio_frame::await_transform(std::move(called)));
  }
  template <class Other>
  auto await_transform(Other&& other) {
    return asio_frame::await_transform(std::forward<Other>(other));
  }
};

}  // namespace lockstep::detail

template <class T, class First, class... Others>
requires lockstep::recycles_frames<std::remove_cvref_t<First>>
struct std::coroutine_traits<lockstep::awaitable<T>, First, Others...> {
  using promise_type = lockstep::detail::recycled_frame<T>;
};

#endif
