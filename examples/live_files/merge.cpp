#include "live_files/merge.hpp"

#include <algorithm>

namespace lockstep::live_files {
namespace {

constexpr std::uint32_t sticky = 01000;  // the one bit that takes a right away

std::uint32_t narrower_of(std::uint32_t a, std::uint32_t b) { return (a & b) | ((a | b) & sticky); }

/// For two items of one kind. @param was  null: they have no common past.
std::uint32_t merged_mode(const item* was, const item& mine, const item& theirs) {
  if (was && mine.mode == was->mode) return theirs.mode;
  if (was && theirs.mode == was->mode) return mine.mode;
  return narrower_of(mine.mode, theirs.mode);
}

std::int64_t merged_time(const item* was, const item& mine, const item& theirs) {
  if (!was || mine.modified_ns == was->modified_ns) return theirs.modified_ns;
  return theirs.modified_ns == was->modified_ns ? mine.modified_ns : std::max(mine.modified_ns, theirs.modified_ns);
}

/// Each content keeps its own rights, less those that the other side has taken from their common past.
merged conflict_of(const item* was, item mine, item theirs) {
  if (was && mine.kind == theirs.kind) {
    const std::uint32_t both = merged_mode(was, mine, theirs);
    mine.mode = narrower_of(mine.mode, both);
    theirs.mode = narrower_of(theirs.mode, both);
  }
  return {theirs, mine};
}

merged merge_items(const edit& wanted, const item& theirs) {
  const item& mine = *wanted.is;
  const item* const was = wanted.was && wanted.was->kind == mine.kind ? &*wanted.was : nullptr;
  const bool have_written = !was || !was->has_content_of(mine);
  const bool they_have_written = !wanted.was || !wanted.was->has_content_of(theirs);
  if (have_written && they_have_written && !mine.has_content_of(theirs)) return conflict_of(was, mine, theirs);
  item result = have_written ? mine : theirs;
  if (mine.kind != theirs.kind) return {result, std::nullopt};
  result.mode = merged_mode(was, mine, theirs);
  result.modified_ns = merged_time(was, mine, theirs);
  const bool widens = (have_written && is_wider(result, mine)) || (they_have_written && is_wider(result, theirs));
  return {result, std::nullopt, widens};
}

}  // namespace

merged merge(const edit& wanted, const item* now) {
  if (now && now->version == wanted.base) return {wanted.is, std::nullopt};
  if (now && wanted.is) return merge_items(wanted, *now);
  // Of a removal and another change, only a new content stays.
  const item* const other = wanted.is ? &*wanted.is : now;
  if (!other) return {};
  if (wanted.is_anew || !wanted.was || !wanted.was->has_content_of(*other)) return {*other, std::nullopt};
  return {std::nullopt, std::nullopt, is_wider(*wanted.was, *other)};
}

}  // namespace lockstep::live_files
