// record_batch: consecutive records, in the encoding that memory, disk and wire share. Pure.
#pragma once

#include "lockstep/log/codec.hpp"

#include <iterator>
#include <memory>
#include <vector>

namespace lockstep {

/// Consecutive encoded records. Copies of a batch share the bytes, which stay valid as long as one copy lives.
/// Iteration trusts the headers, which were checked when the batch was made.
class record_batch {
 public:
  /// A forward iterator that decodes each record when it is dereferenced.
  class iterator {
   public:
    using value_type = record;
    using difference_type = std::ptrdiff_t;
    using iterator_concept = std::forward_iterator_tag;

    iterator() = default;
    /// `header` must point at an encoded record, or at the end of a batch.
    explicit iterator(const std::byte* header) noexcept : at_(header) {}
    /// Returns the record by value. Its payload points into the batch.
    record operator*() const noexcept {
      record result;
      const std::size_t length = load_le<std::uint32_t>(at_);
      const std::uint64_t epoch_and_kind = load_le<std::uint64_t>(at_ + 16);
      result.index = load_le<std::uint64_t>(at_ + 8);
      result.epoch = epoch_and_kind >> 8;
      result.kind = static_cast<record_kind>(epoch_and_kind & 0xff);
      result.chain = load_le<std::uint64_t>(at_ + 24);
      result.payload = {at_ + log_format::record_header_bytes, length};
      return result;
    }
    /// Skips the current record and its padding.
    iterator& operator++() noexcept {
      at_ += log_format::record_bytes(load_le<std::uint32_t>(at_));
      return *this;
    }
    /// Advances, and returns the iterator's earlier value.
    iterator operator++(int) noexcept {
      iterator before = *this;
      ++*this;
      return before;
    }
    friend bool operator==(const iterator&, const iterator&) = default;

   private:
    const std::byte* at_ = nullptr;
  };

  record_batch() = default;
  /// Wraps records that are already checked, without copying them. `owner` keeps `bytes` alive.
  record_batch(bytes_view bytes, index_t first, index_t last, std::shared_ptr<const void> owner)
      : bytes_(bytes), first_(first), last_(last), owner_(std::move(owner)) {}

  /// Whether there is no record. first() and last() then mean nothing.
  [[nodiscard]] bool empty() const noexcept { return bytes_.empty(); }
  /// The encoded records, headers and padding included.
  [[nodiscard]] bytes_view bytes() const noexcept { return bytes_; }
  /// The log index of the first record.
  [[nodiscard]] index_t first() const noexcept { return first_; }
  /// The log index of the last record, inclusive.
  [[nodiscard]] index_t last() const noexcept { return last_; }
  /// The number of records, found without walking over them.
  [[nodiscard]] std::size_t count() const noexcept { return empty() ? 0 : last_ - first_ + 1; }

  /// Returns the records from `first` on. The records before it are `bytes` long.
  [[nodiscard]] record_batch without_front(std::size_t bytes, index_t first) const {
    return {bytes_.subspan(bytes), first, last_, owner_};
  }

  /// Returns the records up to `last`, which must be at least first().
  [[nodiscard]] record_batch up_to(index_t last) const {
    if (last >= last_) return *this;
    iterator end = begin();
    while ((*end).index <= last) ++end;
    return {
        bytes_.first(static_cast<std::size_t>((*end).payload.data() - bytes_.data()) - log_format::record_header_bytes),
        first_, last, owner_};
  }

  /// Copies the records into new memory.
  [[nodiscard]] record_batch copy() const {
    const auto bytes = std::make_shared<std::vector<std::byte>>(bytes_.begin(), bytes_.end());
    return {*bytes, first_, last_, bytes};
  }

  /// Iterates in index order. Iterators are valid while any copy of the batch lives.
  [[nodiscard]] iterator begin() const noexcept { return iterator(bytes_.data()); }
  /// The iterator after the last record.
  [[nodiscard]] iterator end() const noexcept { return iterator(bytes_.data() + bytes_.size()); }

 private:
  bytes_view bytes_;
  index_t first_ = 0;
  index_t last_ = 0;
  std::shared_ptr<const void> owner_;
};

/// The result of walk_records().
struct record_walk {
  std::size_t bytes = 0;    ///< the size of the records that were covered
  index_t next = 0;         ///< the index that follows them
  std::uint64_t chain = 0;  ///< the last record's chain
  bool sound = true;        ///< false if the walk stopped at an invalid header
};

/// Walks over the records at the front of `bytes`, which must begin with index `first`, while they fit into `max_bytes`
/// and their index is below `end`. The first record may exceed `max_bytes`.
inline record_walk walk_records(bytes_view bytes, index_t first, index_t end, std::size_t max_bytes) noexcept {
  record_walk walk;
  walk.next = first;
  while (walk.next < end && walk.bytes + log_format::record_header_bytes <= bytes.size()) {
    const auto header = log_codec::decode_header(bytes.data() + walk.bytes);
    if (!header || header->index != walk.next || walk.bytes + header->total_bytes() > bytes.size()) {
      walk.sound = false;
      break;
    }
    if (walk.bytes != 0 && walk.bytes + header->total_bytes() > max_bytes) break;
    // In a mapped segment each header is a cache miss that depends on the one before. Neighbours often have one size.
    const std::size_t ahead = walk.bytes + 8 * header->total_bytes();
    if (ahead < bytes.size()) __builtin_prefetch(bytes.data() + ahead);
    walk.bytes += header->total_bytes();
    ++walk.next;
    walk.chain = header->chain;
  }
  return walk;
}

/// Walks over the records of `bytes` up to the first damaged one. `chain` belongs to the record before `first`.
inline record_walk walk_intact_records(bytes_view bytes, index_t first, std::uint64_t chain) noexcept {
  position last{0, first - 1, chain};
  std::size_t intact = 0;
  for (record next; log_codec::decode_record(bytes.subspan(intact), last, next) == log_codec::record_verdict::ok;) {
    intact += log_format::record_bytes(next.payload.size());
    last = next.position();
  }
  return {intact, last.index + 1, last.chain, intact == bytes.size()};
}

}  // namespace lockstep
