// The switch of the bugs in tests/mutants/live_files.mutants. Only simulated_files_mutant is compiled with them.
#pragma once

#include <cstdlib>
#include <string_view>

namespace lockstep::live_files {

/// Whether the environment's LOCKSTEP_MUTANT names this bug.
inline bool planted(std::string_view name) {
  static const char* const wanted = std::getenv("LOCKSTEP_MUTANT");
  return wanted != nullptr && name == wanted;
}

}  // namespace lockstep::live_files
