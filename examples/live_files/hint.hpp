// hint: why a path should be compared with what was last seen there.
#pragma once

#include <cstdint>

namespace lockstep::live_files {

enum class hint : std::uint8_t {
  found,    ///< it is there, or its attributes are new, or it is gone
  unknown,  ///< likewise for everything below it
  growing,  ///< a program is writing to the file
  written,  ///< a program has written to it, and closed it
  gone,     ///< it was removed, or is soon found at another place
};

}  // namespace lockstep::live_files
