// disk_call: runs a blocking call on a disk thread, and resumes the awaiting coroutine on its executor.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/async/detail/held_handler.hpp"
#include "lockstep/base/detail/needs_rtti.hpp"
#include "lockstep/env/disk_threads.hpp"

#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/prefer.hpp)

#include <cassert>
#include <cstddef>
#include <typeinfo>
#include <utility>

namespace lockstep::real::detail {

/// A call that runs on a disk thread. It is stored in the awaiting coroutine's frame.
template <class Call>
class disk_call : disk_threads::job, lockstep::detail::held_handler {
 public:
  disk_call(const asio::any_io_executor& executor, disk_threads& on, const Call& call)
      : executor_(asio::prefer(executor, asio::execution::outstanding_work.tracked)), on_(on), call_(call) {}

  template <class Handler>
  void start(Handler&& handler) {
    hold(std::forward<Handler>(handler));
    job::run = [](job* started) {
      auto* const self = static_cast<disk_call*>(started);
      self->result_ = self->call_();
      const asio::any_io_executor back = self->executor_;
      if (back.target_type() == typeid(tracked_io_executor)) {  // in Asio 1.22, target() does not check the type
        asio::post(*back.target<tracked_io_executor>(), completion(self));
      } else {
        asio::post(back, completion(self));
      }
    };
    on_.submit(this);
  }

  [[nodiscard]] error_code result() const noexcept { return result_; }

 private:
  using tracked_io_executor = std::decay_t<decltype(asio::prefer(std::declval<asio::io_context::executor_type>(),
                                                                 asio::execution::outstanding_work.tracked))>;

  // Asio recycles no memory on a disk thread, so this allocator stores the queued completion in the call itself.
  template <class T>
  struct room {
    using value_type = T;
    disk_call* in;

    explicit room(disk_call* of) noexcept : in(of) {}
    template <class U>
    room(const room<U>& other) noexcept : in(other.in) {}  // NOLINT(google-explicit-constructor)
    T* allocate(std::size_t count) {
      static_assert(sizeof(T) <= sizeof(disk_call::queued_) && alignof(T) <= alignof(std::max_align_t));
      assert(count == 1);
      (void)count;
      return reinterpret_cast<T*>(in->queued_);
    }
    void deallocate(T*, std::size_t) noexcept {}
    template <class U>
    friend bool operator==(const room& a, const room<U>& b) noexcept {
      return a.in == b.in;
    }
  };

  // Owns the suspended coroutine while it is queued.
  class completion {
   public:
    using allocator_type = room<void>;
    [[nodiscard]] allocator_type get_allocator() const noexcept { return allocator_type(of_); }

    explicit completion(disk_call* of) noexcept : of_(of) {}
    completion(completion&& other) noexcept : of_(std::exchange(other.of_, nullptr)) {}
    ~completion() {
      if (of_) of_->finish(false);
    }
    void operator()() { std::exchange(of_, nullptr)->finish(true); }

   private:
    disk_call* of_;
  };

  asio::any_io_executor executor_;
  disk_threads& on_;
  Call call_;
  error_code result_;
  alignas(std::max_align_t) std::byte queued_[96];
};

/// Runs `call` (of signature error_code()) on a disk thread and resumes on `executor`. Not cancellable.
template <class Call>
awaitable<error_code> run_on_disk_thread(const asio::any_io_executor& executor, disk_threads& on, const Call& call) {
  disk_call<Call> running(executor, on, call);
  disk_call<Call>* const at = &running;
  auto start = [at](auto&& handler) { at->start(std::forward<decltype(handler)>(handler)); };
  co_await asio::async_initiate<const asio::use_awaitable_t<>, void()>(start, use_awaitable);
  co_return running.result();
}

}  // namespace lockstep::real::detail
