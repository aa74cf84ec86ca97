// The function bodies of lockstep/log/detail/hot_tail.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/log/detail/hot_tail.hpp"

namespace lockstep::detail {

LOCKSTEP_DECL tail_chunk& hot_tail::add(std::size_t bytes, std::uint64_t offset, const position& before) {
  chunk_ptr added = take(bytes);
  added->data = added->memory.data();
  added->capacity = added->memory.size();
  added->used = added->written = added->acked = 0;
  added->offset = offset;
  added->before = added->last = before;
  added->opens_segment = false;
  chunks_.push_back(std::move(added));
  return *chunks_.back();
}

LOCKSTEP_DECL void hot_tail::trim(std::size_t most) {
  std::size_t kept = 0;
  for (const chunk_ptr& each : chunks_) kept += each->memory.size();
  std::size_t drop = 0;
  while (drop + 1 < chunks_.size() && kept > most && chunks_[drop]->acked == chunks_[drop]->used) {
    kept -= chunks_[drop]->memory.size();
    recycle(std::move(chunks_[drop]));
    ++drop;
  }
  chunks_.erase(chunks_.begin(), chunks_.begin() + static_cast<std::ptrdiff_t>(drop));
}

LOCKSTEP_DECL void hot_tail::clear() {
  for (chunk_ptr& each : chunks_) recycle(std::move(each));
  chunks_.clear();
}

LOCKSTEP_DECL void hot_tail::free_memory() {
  chunks_.clear();
  spare_.clear();
}

LOCKSTEP_DECL const hot_tail::chunk_ptr* hot_tail::find(index_t index) const noexcept {
  const auto after = std::upper_bound(chunks_.begin(), chunks_.end(), index,
                                      [](index_t i, const chunk_ptr& chunk) { return i < chunk->first_index(); });
  if (after == chunks_.begin()) return nullptr;
  const chunk_ptr& found = *std::prev(after);
  return found == chunks_.back() || index <= found->last.index ? &found : nullptr;
}

LOCKSTEP_DECL hot_tail::chunk_ptr hot_tail::take(std::size_t bytes) {
  if (bytes <= chunk_bytes_) {
    for (std::size_t i = spare_.size(); i-- != 0;) {  // the last one was used last
      if (spare_[i].use_count() != 1) continue;
      chunk_ptr found = std::move(spare_[i]);
      spare_[i] = std::move(spare_.back());
      spare_.pop_back();
      return found;
    }
  }
  auto made = std::make_shared<tail_chunk>();
  const std::size_t grown = chunks_.empty() ? 1024 : 4 * chunks_.back()->capacity;
  const std::size_t size = std::max(bytes, begins_small_ ? std::min(grown, chunk_bytes_) : chunk_bytes_);
  made->memory.resize(size);
  return made;
}

LOCKSTEP_DECL void hot_tail::recycle(chunk_ptr&& gone) {
  constexpr std::size_t most_spare = 4;
  if (can_reuse(gone->memory.size()) && spare_.size() < most_spare) spare_.push_back(std::move(gone));
  gone.reset();
}

}  // namespace lockstep::detail
