// A scrubber's options, and the part of it that catch-up uses.
#pragma once

#include "lockstep/env/env.hpp"
#include "lockstep/log/copy.hpp"

#include <functional>

namespace lockstep {

/// Sets how often a scrubber rereads its log, and how it reports damage.
/// All callbacks are optional, and run on the environment's executor.
struct scrub_options {
  scrub_options() {}  // not an aggregate: see the compiler notes in CONTRIBUTING.md

  duration pause = std::chrono::seconds(30);  ///< between two passes; 0: only suspected records are reread

  /// Gets a warning for each repair, and for each record that stays damaged.
  std::function<void(const std::string& text)> on_damage;
  /// Records first..last are repaired. The range is empty for a segment's header.
  std::function<void(index_t first, index_t last)> on_repaired;
  /// Record `index` cannot be read, and no copy has it. A snapshot that covers it lets followers pass it.
  std::function<void(index_t index)> on_lost;
  /// Rereads the program's other files, such as its snapshot. See basic_scrubber::pace().
  std::function<awaitable<void>()> after_pass;
  /// Returns the copies to ask for one repair, besides those of catch-up's connections.
  std::function<log_copies()> copies;
};

/// A running basic_scrubber, whatever its environment.
class log_repairs {
 public:
  /// Rereads the segment of record `index` now. @return whether that record is intact then.
  virtual awaitable<bool> repair(index_t index) = 0;
  /// Uses `copy` for as long as it lives.
  virtual void add(std::weak_ptr<log_copy> copy) = 0;

 protected:
  ~log_repairs() = default;
};

}  // namespace lockstep
