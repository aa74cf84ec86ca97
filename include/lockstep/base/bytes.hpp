// Byte spans and the growable buffer that everything else reads from and writes into.
//
// Views do not own their bytes. A function that returns a `bytes_view` documents how long it stays valid.
#pragma once

#include "lockstep/base/detail/block_cache.hpp"
#include "lockstep/base/language.hpp"

#include <cstddef>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>
#include <string_view>
#include <utility>

namespace lockstep {

using bytes_view = std::span<const std::byte>;
using mutable_bytes = std::span<std::byte>;

/// Where some bytes stand in a file. Does not own the path.
struct place_in_file {
  const char* path = nullptr;  ///< null: in no file
  std::uint64_t offset = 0;
};

/// The bytes of `text`; valid as long as the characters are.
inline bytes_view as_bytes(std::string_view text) noexcept {
  return {reinterpret_cast<const std::byte*>(text.data()), text.size()};
}

/// Returns `bytes` as characters, without checking their encoding.
inline std::string_view as_text(bytes_view bytes) noexcept {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

/// Whether the views have the same length and content, wherever they point.
inline bool equal(bytes_view a, bytes_view b) noexcept {
  return a.size() == b.size() && (a.empty() || std::memcmp(a.data(), b.data(), a.size()) == 0);
}

/// A growable byte array that leaves new bytes uninitialised and keeps its capacity when cleared,
/// so that a buffer in steady state neither allocates nor zeroes. The memory of a small one is reused when it is gone.
class byte_buffer {
 public:
  byte_buffer() = default;
  /// Starts empty, with room for at least `capacity` bytes.
  explicit byte_buffer(std::size_t capacity) { reserve(capacity); }
  /// Takes the memory of `other`, which becomes empty. Views of the bytes stay valid.
  byte_buffer(byte_buffer&& other) noexcept
      : data_(std::exchange(other.data_, nullptr)),
        size_(std::exchange(other.size_, 0)),
        capacity_(std::exchange(other.capacity_, 0)) {}
  /// Frees this buffer's memory and takes that of `other`, which becomes empty.
  byte_buffer& operator=(byte_buffer&& other) noexcept {
    if (this == &other) return *this;
    release();
    data_ = std::exchange(other.data_, nullptr);
    size_ = std::exchange(other.size_, 0);
    capacity_ = std::exchange(other.capacity_, 0);
    return *this;
  }
  ~byte_buffer() { release(); }

  /// The first byte; valid until the next growth. It may be null while the buffer is empty.
  [[nodiscard]] std::byte* data() noexcept { return data_; }
  /// The first byte; valid until the next growth. It may be null while the buffer is empty.
  [[nodiscard]] const std::byte* data() const noexcept { return data_; }
  /// The number of bytes in use.
  [[nodiscard]] std::size_t size() const noexcept { return size_; }
  /// The size up to which the buffer grows without moving its bytes.
  [[nodiscard]] std::size_t capacity() const noexcept { return capacity_; }
  /// Whether size() is 0. The buffer may still hold memory.
  [[nodiscard]] bool empty() const noexcept { return size_ == 0; }
  /// The bytes in use; valid until the next growth.
  [[nodiscard]] bytes_view view() const noexcept { return {data_, size_}; }

  /// Sets the size to 0 and keeps the memory.
  void clear() noexcept { size_ = 0; }

  /// Makes room for `capacity` bytes in all. It keeps the content, and never shrinks the buffer.
  void reserve(std::size_t capacity) {
    if (capacity > capacity_) reallocate(capacity);
  }

  /// Sets the size; bytes beyond the old size are uninitialised.
  void resize(std::size_t size) {
    grow_to(size);
    size_ = size;
  }

  /// Adds `count` uninitialised bytes and returns where they begin; valid until the next growth.
  std::byte* extend(std::size_t count) {
    const std::size_t old_size = size_;
    resize(size_ + count);
    return data_ + old_size;
  }

  /// Appends a copy of `bytes`, which must not overlap this buffer.
  void append(bytes_view bytes) {
    if (!bytes.empty()) std::memcpy(extend(bytes.size()), bytes.data(), bytes.size());
  }

  /// Drops the first `count` bytes and moves the rest to the front.
  void consume(std::size_t count) noexcept {
    size_ -= count;
    if (size_ != 0) std::memmove(data_, data_ + count, size_);
  }

 private:
  void grow_to(std::size_t size) {
    if (size <= capacity_) return;
    const std::size_t doubled = capacity_ == 0 ? detail::block_cache::step_bytes : capacity_ * 2;
    reallocate(size > doubled ? size : doubled);
  }

  [[gnu::noinline]] void reallocate(std::size_t capacity) {
    auto* const grown = static_cast<std::byte*>(detail::block_cache::allocate(capacity));
    if (size_ != 0) std::memcpy(grown, data_, size_);
    release();
    data_ = grown;
    capacity_ = capacity;
  }

  void release() noexcept {
    if (data_) detail::block_cache::free(data_, capacity_);
  }

  std::byte* data_ = nullptr;
  std::size_t size_ = 0;
  std::size_t capacity_ = 0;
};

}  // namespace lockstep
