// Decides whether a history holds the record that a reader names. Pure.
#pragma once

#include <lockstep/base/ids.hpp>

#include <optional>

namespace lockstep::cityhall {

enum class held {
  yes,
  not_yet,  ///< it may still arrive, after the present records or in place of some
  never,    ///< a later leader's records have replaced it
};

/// Only the whole position identifies a record. A replica that has yet to truncate a dead leader's records has other
/// records at the same index, and two leaders of the same epoch have other records at the same epoch and index. The
/// chain covers the record and all before it.
///
/// If the history lacks the record, the epochs decide. They never decrease along a history, so the record cannot arrive
/// once the history has a later epoch. Until then it can, after the differing records are truncated. Records before
/// `base` are compacted and cannot be compared: they count as held unless their epoch is later than base's.
///
/// @param base, last  the range in which the history's positions are known.
/// @param own         the history's position at wanted.index, if it is known.
inline held holds(const position& wanted, const position& base, const position& last,
                  const std::optional<position>& own) noexcept {
  const bool compacted = wanted.index < base.index;
  if (wanted.index == 0 || (compacted && wanted.epoch <= base.epoch) || (own && *own == wanted)) return held::yes;
  return last.epoch > wanted.epoch ? held::never : held::not_yet;
}

}  // namespace lockstep::cityhall
