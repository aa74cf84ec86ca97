// mesh_link: what a mesh knows of its connections with one member. Plain data.
#pragma once

#include "lockstep/env/env.hpp"

#include <algorithm>

namespace lockstep {

/// Tells a slow transfer from silence. See basic_channel::flowed_at().
struct mesh_link {
  bool connected = false;    ///< frames can be sent
  time_point sent_at{};      ///< when a long frame to the member last made progress
  time_point received_at{};  ///< the same for one from the member
  duration round_trip{};     ///< the shortest time that connecting has taken

  /// When a long frame last made progress in either direction.
  [[nodiscard]] time_point flowed_at() const noexcept { return std::max(sent_at, received_at); }
};

}  // namespace lockstep
