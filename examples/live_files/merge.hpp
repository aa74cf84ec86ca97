// merge: what becomes of an item when an edit arrives. Pure.
//
// An edit says what it was made from, so the two sides' changes of content, permissions and time are known, and merge
// separately. It does not matter which node has written the item.
#pragma once

#include "live_files/tree.hpp"

namespace lockstep::live_files {

struct merged {
  std::optional<item> stays;  ///< at the path
  std::optional<item> copy;   ///< the edit, if it has lost a conflict
  /// A content has more rights than its writer gave it, or a narrowing of the rights has met a removal.
  bool widens = false;
};

/// @param now  the item at the edit's path, if any.
merged merge(const edit& wanted, const item* now);

}  // namespace lockstep::live_files
