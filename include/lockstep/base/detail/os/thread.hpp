// thread: runs the user's code on a stack as large as the main thread's. A std::thread has only 512 KiB on macOS.
#pragma once

#include "lockstep/base/detail/os/system.hpp"

#include <pthread.h>

#include <exception>
#include <memory>
#include <system_error>
#include <thread>
#include <utility>

namespace lockstep::detail::os {

#ifdef LOCKSTEP_DETAIL_LINUX

using thread = std::thread;

#else

/// Like a std::thread, it must be joined.
class thread {
 public:
  template <class Work>
  explicit thread(Work work) {
    constexpr std::size_t stack_bytes = 8 << 20;
    auto* const passed = new Work(std::move(work));
    pthread_attr_t attributes;
    ::pthread_attr_init(&attributes);
    ::pthread_attr_setstacksize(&attributes, stack_bytes);
    const int error = ::pthread_create(&handle_, &attributes, &run<Work>, passed);
    ::pthread_attr_destroy(&attributes);
    if (error != 0) delete passed;
    throw_if(error);
  }
  thread(thread&& other) noexcept : handle_(other.handle_), is_joinable_(std::exchange(other.is_joinable_, false)) {}
  ~thread() {
    if (is_joinable_) std::terminate();
  }

  void join() {
    throw_if(::pthread_join(handle_, nullptr));
    is_joinable_ = false;
  }

 private:
  template <class Work>
  static void* run(void* passed) noexcept {
    const std::unique_ptr<Work> work(static_cast<Work*>(passed));
    (*work)();
    return nullptr;
  }
  static void throw_if(int error) {
    if (error != 0) throw std::system_error(error, std::generic_category());  // of std::thread
  }

  pthread_t handle_{};
  bool is_joinable_ = true;
};

#endif

}  // namespace lockstep::detail::os
