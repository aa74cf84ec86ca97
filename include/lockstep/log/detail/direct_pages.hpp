// direct_pages: copies the records of a write into whole, aligned pages, which can bypass the page cache.
//
// The first page begins with records that are synced already. They get the same bytes again, so they survive a write
// that is torn at any sectors.
#pragma once

#include "lockstep/base/detail/os/pages.hpp"
#include "lockstep/env/env.hpp"

#include <algorithm>
#include <cassert>
#include <cstring>
#include <memory>
#include <new>

namespace lockstep::detail {

class direct_pages {
 public:
  /// Of the records in one call.
  static constexpr std::uint64_t most_bytes = 1 << 20;

  static constexpr std::uint64_t round_down(std::uint64_t bytes) noexcept { return bytes - bytes % direct_page_bytes; }
  static constexpr std::uint64_t round_up(std::uint64_t bytes) noexcept {
    return round_down(bytes + direct_page_bytes - 1);
  }

  /// Returns the pages that hold `records` at [from, to) of `file`, with zeros after them. Unless the last call ended
  /// at `from`, it reads the bytes before them. @return nothing if they cannot be read.
  template <environment_file File>
  bytes_view around(const File& file, std::uint64_t from, std::uint64_t to, std::span<const bytes_view> records) {
    const auto front = static_cast<std::size_t>(from % direct_page_bytes);
    const auto bytes = static_cast<std::size_t>(round_up(to) - round_down(from));
    assert(to - from <= most_bytes);
    const std::shared_ptr<std::byte> before = memory_;
    if (bytes > capacity_) allocate(bytes <= small_bytes ? small_bytes : huge_page_bytes);
    std::byte* const first = memory_.get();
    if (std::exchange(end_, 0) == from) {
      if (front != 0) std::memmove(first, before.get() + last_page_, front);
    } else if (error_code ec; front != 0 && file.pread(from - front, {first, front}, ec) != front) {
      return {};
    }
    std::byte* next = first + front;
    for (const bytes_view part : records) next = std::copy(part.begin(), part.end(), next);
    std::fill(next, first + bytes, std::byte{0});
    end_ = to;
    last_page_ = bytes - direct_page_bytes;
    return {first, bytes};
  }

  /// The file has changed, or is another one.
  void forget() noexcept { end_ = 0; }
  /// Keeps the pages valid for a disk thread, even if the log is destroyed meanwhile.
  [[nodiscard]] std::shared_ptr<const void> memory() const noexcept { return memory_; }

 private:
  static constexpr std::size_t small_bytes = 16 << 10;
  static constexpr std::size_t huge_page_bytes = 2 << 20;  // a device takes longer for scattered pages
  static_assert(most_bytes + 2 * direct_page_bytes <= huge_page_bytes);

  struct aligned_delete {
    std::align_val_t alignment;
    void operator()(std::byte* memory) const noexcept { ::operator delete(memory, alignment); }
  };

  void allocate(std::size_t bytes) {
    const std::align_val_t alignment{bytes};
    memory_.reset(static_cast<std::byte*>(::operator new(bytes, alignment)), aligned_delete{alignment});
    capacity_ = bytes;
    if (bytes == huge_page_bytes) os::prefer_huge_pages(memory_.get(), bytes);
  }

  std::shared_ptr<std::byte> memory_;
  std::size_t capacity_ = 0;
  std::uint64_t end_ = 0;      // the file offset after the last call's records; 0: no page is kept
  std::size_t last_page_ = 0;  // its place in memory_
};

}  // namespace lockstep::detail
