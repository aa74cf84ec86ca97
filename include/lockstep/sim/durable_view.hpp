// durable_view: the durable files of a simulated disk, as check::durability_oracle asks for them.
#pragma once

#include "lockstep/sim/disk.hpp"

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sim {

/// A check::durable_source. The disk outlives it.
class durable_view {
 public:
  /// Copies nothing, so the view follows the disk's later changes.
  explicit durable_view(const disk& storage) : disk_(storage) {}
  /// The files whose names in `directory` would survive a power loss, sorted by name.
  [[nodiscard]] std::vector<std::pair<std::string, durable_file>> list(const std::string& directory) const {
    return disk_.durable_files(directory);
  }
  /// Changes whenever a durable entry of the directory does.
  [[nodiscard]] std::uint64_t version(const std::string& directory) const { return disk_.durable_version(directory); }

 private:
  const disk& disk_;
};

}  // namespace lockstep::sim
