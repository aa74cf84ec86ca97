// The function bodies of lockstep/log/detail/staging.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/log/detail/staging.hpp"

namespace lockstep::detail {

LOCKSTEP_DECL tail_chunk* log_staging::seal_chunk() noexcept {
  close_room();
  tail_chunk* const newest = tail_.back();
  if (newest) newest->last = last_;
  return newest;
}

LOCKSTEP_DECL tail_chunk& log_staging::begin_segment(std::size_t bytes) {
  seal_chunk();
  next_offset_ = log_format::segment_header_bytes;
  tail_chunk& first = add_chunk(bytes);
  first.opens_segment = true;
  return first;
}

LOCKSTEP_DECL const hot_tail::chunk_ptr& log_staging::first_unwritten() const noexcept {
  return *std::find_if(tail_.chunks().begin(), tail_.chunks().end(),
                       [](const auto& chunk) { return chunk->written != chunk->used; });
}

LOCKSTEP_DECL write_group log_staging::next_group() {
  write_group group = std::move(spare_group_);
  for (const hot_tail::chunk_ptr& chunk : tail_.chunks()) {
    if (chunk->written == chunk->used) continue;
    if (chunk->opens_segment) break;
    if (group.chunks.empty()) group.begin = group.end = chunk->offset + chunk->written;
    group.buffers.push_back(chunk->unwritten());
    group.end += chunk->unwritten().size();
    group.chunks.push_back(chunk);
  }
  tail_chunk& last_chunk = *group.chunks.back();
  if (&last_chunk == tail_.back()) last_chunk.last = last_;
  group.last = last_chunk.last;
  group.last_chunk_bytes = last_chunk.used;
  return group;
}

LOCKSTEP_DECL void log_staging::mark_written(write_group&& group) noexcept {
  for (const auto& chunk : group.chunks) chunk->written = chunk->used;
  group.chunks.back()->written = group.last_chunk_bytes;
  written_ = group.last;
  group.chunks.clear();
  group.buffers.clear();
  spare_group_ = std::move(group);
}

LOCKSTEP_DECL void log_staging::mark_written(tail_chunk& sealed) noexcept {
  sealed.written = sealed.used;
  written_ = sealed.last;
}

LOCKSTEP_DECL void log_staging::mark_acked() {
  acked_ = written_;
  for (const auto& chunk : tail_.chunks())
    unread_bytes_ += chunk->written - std::exchange(chunk->acked, chunk->written);
  tail_.trim(unread_bytes_ / 2 > kept_bytes_ ? 0 : kept_bytes_);
}

LOCKSTEP_DECL void log_staging::rewind_to(const position& kept) {
  last_ = written_ = acked_ = kept;
  unsynced_bytes_ = 0;
  close_room();
  tail_.clear();
}

LOCKSTEP_DECL void log_staging::resume_at(const position& kept, std::uint64_t offset) {
  rewind_to(kept);
  next_offset_ = offset;
}

}  // namespace lockstep::detail
