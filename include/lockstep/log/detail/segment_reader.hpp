// segment_reader: a segment's file mapped for reading, with a sparse index made while it is walked.
#pragma once

#include "lockstep/env/env.hpp"
#include "lockstep/env/unreadable.hpp"
#include "lockstep/log/batch.hpp"

#include <algorithm>
#include <memory>
#include <string>
#include <vector>

namespace lockstep::detail {

/// Where a record begins in its segment.
struct record_mark {
  /// A sparse index has about one mark for so many bytes.
  static constexpr std::uint64_t distance = 256 << 10;
  index_t index;
  std::uint64_t offset;
};

template <environment Env>
class segment_reader {
 public:
  segment_reader(typename Env::mapping mapped, const position& base, std::string path = {})
      : mapped_(std::move(mapped)), path_(std::move(path)) {
    marks_.push_back({base.index + 1, log_format::segment_header_bytes});
  }

  /// Takes over the writer's later marks, so that offset_of() need not read the segment from its beginning.
  void learn(std::span<const record_mark> written) {
    const auto is_known = [this](const record_mark& each) { return each.index <= marks_.back().index; };
    marks_.insert(marks_.end(), std::partition_point(written.begin(), written.end(), is_known), written.end());
  }

  /// Returns the offset of record `index`, or 0 if a header on the way is invalid.
  /// The record must be before `end`, the offset where the file's records end.
  std::uint64_t offset_of(index_t index, std::uint64_t end) {
    auto after = std::upper_bound(marks_.begin(), marks_.end(), index,
                                  [](index_t i, const record_mark& each) { return i < each.index; });
    record_mark at = *std::prev(after);
    const bytes_view bytes = mapped_.bytes();
    while (at.index < index) {
      const record_walk walk =
          walk_readable(bytes.subspan(at.offset, end - at.offset), at.index, index, record_mark::distance);
      if (walk.bytes == 0) return 0;
      at = {walk.next, at.offset + walk.bytes};
      if (at.offset >= std::prev(after)->offset + record_mark::distance) after = marks_.insert(after, at) + 1;
    }
    return at.offset;
  }

  /// Like walk_records(), but stops before a record that the file cannot supply. @param rest  of bytes().
  [[nodiscard]] record_walk walk_readable(bytes_view rest, index_t first, index_t end, std::size_t max_bytes) const {
    const auto load = [&](std::size_t most) {
      return readable_front(mapped_, rest.first(std::min(most, rest.size())));
    };
    bytes_view loaded = load(std::max(max_bytes, log_format::record_header_bytes));
    if (loaded.size() >= log_format::record_header_bytes) {
      const auto header = log_codec::decode_header(loaded.data());
      if (header && header->total_bytes() > loaded.size()) loaded = load(header->total_bytes());
    }
    return walk_records(loaded, first, end, max_bytes);
  }

  [[nodiscard]] bytes_view bytes() const noexcept { return mapped_.bytes(); }
  /// Needs the path. @param part  of bytes().
  [[nodiscard]] place_in_file place_of(bytes_view part) const noexcept {
    return {path_.c_str(), static_cast<std::uint64_t>(part.data() - bytes().data())};
  }

 private:
  typename Env::mapping mapped_;
  std::string path_;
  std::vector<record_mark> marks_;  // ascending; the first is the segment's first record
};

}  // namespace lockstep::detail
