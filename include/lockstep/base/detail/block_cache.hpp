// block_cache: keeps a thread's freed blocks of memory by size, for its next requests.
//
// A replicated service frees the buffers and coroutine frames of a whole batch of requests, and then allocates them
// again for the next batch. malloc's own cache of 7 blocks for each size is too small for that, and so is Asio's.
#pragma once

#include "lockstep/base/detail/os/process.hpp"
#include "lockstep/base/detail/process_wide.hpp"

#include <cstddef>
#include <new>
#include <utility>

namespace lockstep::detail {

// AddressSanitizer must see where and when each block ends. It is detected at run time, because a program's units pass
// blocks to each other and may not all be compiled for it.
using os::has_address_sanitizer;

/// Blocks come from operator new and have its alignment. Any thread may free one, and then keeps it.
class block_cache {
 public:
  static constexpr std::size_t step_bytes = 64;
  static constexpr std::size_t max_block_bytes = 4096;                 ///< larger blocks are not kept
  static constexpr std::size_t max_kept_bytes = std::size_t{8} << 20;  ///< by each thread, until it ends

  [[nodiscard, gnu::noinline]] static void* allocate(std::size_t bytes) {
    if (!is_kept(bytes)) return ::operator new(bytes);
    lists& own = of_thread();
    block*& first = own.first[list_of(bytes)];
    if (!first) return ::operator new(has_address_sanitizer() ? bytes : rounded(bytes));
    own.room += rounded(bytes);
    __builtin_prefetch(first->next);  // a batch's blocks have left the processor's cache by now
    return std::exchange(first, first->next);
  }

  /// @param bytes  as given to allocate().
  [[gnu::noinline]] static void free(void* memory, std::size_t bytes) noexcept {
    lists& own = of_thread();
    if (!is_kept(bytes) || (own.room < rounded(bytes) && !open(own))) return ::operator delete(memory);
    own.room -= rounded(bytes);
    block*& first = own.first[list_of(bytes)];
    first = ::new (memory) block{first};
  }

  /// The bytes that this thread keeps now.
  [[nodiscard]] static std::size_t kept_bytes() noexcept {
    return of_thread().now == state::open ? max_kept_bytes - of_thread().room : 0;
  }

 private:
  enum class state { unused, open, closed };
  struct block {
    block* next;
  };
  // Has no destructor, so that it stays usable while the thread's other variables are destroyed.
  struct lists {
    block* first[max_block_bytes / step_bytes];
    std::size_t room;  // 0 unless open
    state now;
  };
  struct closer {
    ~closer() {
      lists& own = of_thread();
      for (block*& first : own.first) {
        while (first) ::operator delete(std::exchange(first, first->next));
      }
      own.room = 0;
      own.now = state::closed;
    }
  };

  static constexpr bool is_kept(std::size_t bytes) noexcept { return bytes != 0 && bytes <= max_block_bytes; }
  static constexpr std::size_t list_of(std::size_t bytes) noexcept { return (bytes - 1) / step_bytes; }
  static constexpr std::size_t rounded(std::size_t bytes) noexcept { return (list_of(bytes) + 1) * step_bytes; }

  LOCKSTEP_PROCESS_WIDE static lists& of_thread() noexcept {
    static thread_local lists own{};
    return own;
  }

  [[gnu::noinline]] static bool open(lists& own) noexcept {
    if (own.now != state::unused || has_address_sanitizer()) return false;
    static thread_local const closer at_exit;
    own.room = max_kept_bytes;
    own.now = state::open;
    return true;
  }
};

/// An allocator for containers whose elements come and go with each request.
template <class T>
struct cached_allocator {
  using value_type = T;

  cached_allocator() = default;
  template <class U>
  cached_allocator(const cached_allocator<U>&) noexcept {}

  // NOLINTBEGIN(bugprone-sizeof-expression): T may be a pointer
  [[nodiscard]] T* allocate(std::size_t count) { return static_cast<T*>(block_cache::allocate(count * sizeof(T))); }
  void deallocate(T* memory, std::size_t count) noexcept {
    block_cache::free(static_cast<void*>(memory), count * sizeof(T));
  }
  // NOLINTEND(bugprone-sizeof-expression)

  friend bool operator==(const cached_allocator&, const cached_allocator&) noexcept { return true; }
};

}  // namespace lockstep::detail
