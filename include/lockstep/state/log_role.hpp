// What each engine's node says about its right to append.
#pragma once

#include "lockstep/base/ids.hpp"

#include <cstdint>

namespace lockstep {

/// A node's part in its log at one moment. It is cheap enough for each request.
///
/// The way into a log is the same under each engine. `role()` says whether the node may append, `append()` takes
/// records at once or not at all, and `confirm()` waits until they are acknowledged and applied here.
struct log_role {
  epoch_t term = 0;          ///< the latest that the node leads or follows
  epoch_t promised = 0;      ///< the same, or a later one that it has promised to a candidate
  std::uint64_t tenure = 0;  ///< differs for each time that the node leads; 0: it does not
  bool appends = false;      ///< it leads, and hears as many members as its records need
  bool has_state = false;    ///< its state may be read
};

}  // namespace lockstep
