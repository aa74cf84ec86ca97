// Checks that transcripts (transcript.hpp) hold the same messages in the same order.
#pragma once

#include <string>
#include <vector>

namespace lockstep::chat {

struct verification {
  bool agree = false;
  std::string text;  ///< a line for each file, then the verdict
};

/// Reads all files side by side, a line of each at a time.
/// @throws std::system_error naming a file that cannot be read.
verification verify_files(const std::vector<std::string>& paths);

}  // namespace lockstep::chat
