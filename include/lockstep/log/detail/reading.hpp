// The members of basic_append_log that read: recent records from the hot tail, older ones from mapped segments.
#pragma once

#include "lockstep/log/append_log.hpp"

#include <algorithm>

namespace lockstep {

template <environment Env>
record_batch basic_append_log<Env>::read_checking(checks checked, read_place& place, std::size_t max_bytes,
                                                  visibility seen) {
  if (flusher_.is_closed()) flusher_.throw_unless_running();
  if (place.next > last().index + 1) throw_error(errc::out_of_range, "reading beyond the end of");
  if (place.next <= base().index) throw_error(errc::compacted, "reading before the start of");
  staging_.note_read();
  if (place.next > last_visible(seen).index) return {};
  if (const auto* const chunk = staging_.tail().find(place.next)) return read_chunk(place, *chunk, max_bytes, seen);
  return read_segment(checked, place, max_bytes, seen);
}

template <environment Env>
record_batch basic_append_log<Env>::read_chunk(read_place& place, const detail::hot_tail::chunk_ptr& chunk,
                                               std::size_t max_bytes, visibility seen) {
  const index_t end = last_visible(seen).index + 1;
  const bytes_view all(chunk->data, seen == visibility::durable ? chunk->acked : chunk->used);
  if (place.source != chunk) {
    place.offset = walk_records(all, chunk->first_index(), place.next, all.size()).bytes;
    place.source = chunk;
    place.reader.reset();
  }
  const bytes_view rest = all.subspan(place.offset);
  if (rest.size() > max_bytes) return advance(place, rest, walk_records(rest, place.next, end, max_bytes));

  // The whole rest fits, so no header needs to be read.
  const bool newest = chunk == staging_.tail().chunks().back();
  record_walk walk;
  walk.bytes = rest.size();
  walk.next = newest ? end : std::min(end, chunk->last.index + 1);
  walk.chain = walk.next == end ? last_visible(seen).chain : chunk->last.chain;
  return advance(place, rest, walk);
}

template <environment Env>
record_batch basic_append_log<Env>::read_segment(checks checked, read_place& place, std::size_t max_bytes,
                                                 visibility seen) {
  const std::size_t number = segments_.find(place.next);
  const auto& segment = segments_[number];
  const index_t last_in_segment =
      number + 1 < segments_.size() ? segments_[number + 1].header.base.index : staging_.written().index;
  const auto mapped = segments_.map(number);
  if (place.reader != mapped) {
    place.offset = mapped->offset_of(place.next, segment.end);
    if (checked == checks::records && place.offset != 0) place.chain = position_at(place.next - 1)->chain;
    place.reader = mapped;
    place.source = mapped;
  }
  if (place.offset != 0) {
    const bytes_view rest = mapped->bytes().subspan(place.offset, segment.end - place.offset);
    const index_t end = std::min(last_visible(seen).index, last_in_segment) + 1;
    record_walk walk = mapped->walk_readable(rest, place.next, end, max_bytes);
    if (checked == checks::records) walk = walk_intact_records(rest.first(walk.bytes), place.next, place.chain);
    if (walk.bytes != 0) return advance(place, rest, walk);
  }
  place.reader.reset();
  place.source.reset();
  throw system_error(errc::corrupt,
                     "record " + std::to_string(place.next) + " in " + segments_.path_of(segment.header));
}

// Returns the records that `walk` covered at the front of `bytes`, and moves `place` past them.
template <environment Env>
record_batch basic_append_log<Env>::advance(read_place& place, bytes_view bytes, const record_walk& walk) {
  record_batch batch(bytes.first(walk.bytes), place.next, walk.next - 1, place.source);
  place.offset += walk.bytes;
  place.next = walk.next;
  place.chain = walk.chain;
  return batch;
}

template <environment Env>
awaitable<error_code> basic_append_log<Env>::readable(index_t index, visibility seen) {
  const gate::holder inside(waiters_.inside);
  const std::uint64_t rewinds_before = rewinds_;
  wait_list& grown = seen == visibility::durable ? waiters_.more_acked : waiters_.more_staged;
  while (rewinds_ == rewinds_before && index > last_visible(seen).index) {
    if (waiters_.inside.is_closed()) co_return errc::closed;
    if (failure()) co_return errc::log_failed;
    const error_code ec = co_await grown.wait();
    if (is_cancelled(ec)) co_return ec;
  }
  co_return error_code();
}

template <environment Env>
std::optional<position> basic_append_log<Env>::segment_edge_at(index_t index) const noexcept {
  if (index == last().index) return last();
  for (const auto& segment : segments_) {
    if (segment.header.base.index == index) return segment.header.base;
  }
  return std::nullopt;
}

template <environment Env>
std::optional<position> basic_append_log<Env>::position_at(index_t index) {
  if (index > last().index || index < base().index) return std::nullopt;
  if (const std::optional<position> edge = segment_edge_at(index)) return edge;
  read_place place;
  place.next = index;
  return (*read_unverified(place, 1, visibility::staged).begin()).position();
}

template <environment Env>
std::optional<position> basic_append_log<Env>::group_boundary(index_t index) {
  if (index > last().index || index < base().index) return std::nullopt;
  if (const std::optional<position> edge = segment_edge_at(index)) return edge;
  read_place place;
  place.next = index;
  const record wanted = *read_unverified(place, 1, visibility::staged).begin();
  if (wanted.ends_group()) return wanted.position();

  // Records can only be read forwards, and a group is in one segment.
  position boundary = segments_[segments_.find(index)].header.base;
  read_place earlier;
  for (earlier.next = boundary.index + 1; earlier.next < index;) {
    for (const record each : read_unverified(earlier, std::size_t{1} << 20, visibility::staged)) {
      if (each.index < index && each.ends_group()) boundary = each.position();
    }
  }
  return boundary;
}

template <environment Env>
index_t basic_append_log<Env>::segment_of(index_t index) const noexcept {
  if (index <= base().index || index > staging_.written().index) return 0;
  return segments_[segments_.find(index)].header.first_index();
}

template <environment Env>
std::optional<segment_extent> basic_append_log<Env>::segment_with(index_t index) const noexcept {
  if (index <= base().index || index > acked().index) return std::nullopt;
  const std::size_t number = segments_.find(index);
  segment_extent found{segments_[number].header, acked().index};
  if (number + 1 < segments_.size()) found.last = std::min(found.last, segments_[number + 1].header.base.index);
  return found;
}

template <environment Env>
std::uint64_t basic_append_log<Env>::size_bytes() const noexcept {
  std::uint64_t sum = 0;
  for (const auto& segment : segments_) sum += segment.end;
  return sum;
}

template <environment Env>
std::uint64_t basic_append_log<Env>::bytes_from(index_t index) const noexcept {
  std::uint64_t sum = staging_.unsynced_bytes();
  for (std::size_t i = segments_.find(std::max(index, first_index())); i < segments_.size(); ++i)
    sum += segments_[i].end;
  return sum;
}

}  // namespace lockstep
