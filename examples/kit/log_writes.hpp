// The value of `log_writes` in a node's status.
#pragma once

namespace lockstep::examples {

/// @param is_direct  see basic_append_log::writes_directly().
constexpr const char* way_of_writing(bool is_direct) noexcept { return is_direct ? "direct" : "buffered"; }

}  // namespace lockstep::examples
