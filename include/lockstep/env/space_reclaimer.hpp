// space_reclaimer: frees the disk space of large removed files in the background, for real::env.
//
// The call that drops the last reference to a file frees its blocks, which takes about a second for a gigabyte and
// delays the syncs of other files. So the environment keeps a large file open while it removes its name, and a thread
// then shrinks the file in small steps. After a crash, the file system frees the rest as for any unnamed file.
#pragma once

#include "lockstep/env/disk_descriptors.hpp"

#include <chrono>
#include <condition_variable>
#include <cstddef>
#include <cstdint>
#include <list>
#include <mutex>
#include <string>
#include <thread>

namespace lockstep::real::detail {

/// Thread safety: full. The destructor frees the remaining files at once.
class space_reclaimer {
 public:
  using clock = std::chrono::steady_clock;
  enum class content : std::uint8_t { on_disk, unsynced };

  static constexpr std::uint64_t step_bytes = 1 << 20;
  static constexpr std::uint64_t least_file_bytes = 4 << 20;
  /// On a fuller disk the caller may be removing the file to make room, so the space is freed at once.
  static constexpr std::uint64_t least_free_bytes = std::uint64_t{1} << 30;
  static constexpr std::size_t most_files = 256;

  space_reclaimer() = default;
  space_reclaimer(const space_reclaimer&) = delete;
  space_reclaimer& operator=(const space_reclaimer&) = delete;
  ~space_reclaimer();

  /// Call it before the name `path` is removed or replaced. @return a closed descriptor if deferring is not worthwhile.
  [[nodiscard]] descriptor hold(const std::string& path) const;
  /// Takes the result of hold() afterwards. Leaves the file alone if it still has a name.
  void reclaim(descriptor held, const std::string& path, content is = content::on_disk);
  /// Reports a successful sync. Until then a power loss may bring a name back, so its file must stay whole.
  void on_directory_synced(const std::string& directory, clock::time_point began);
  /// The number of files whose space is not yet free.
  [[nodiscard]] std::size_t pending() const;

 private:
  struct removed_file {
    descriptor opened;
    std::string directory;  // empty once the removal is durable
    clock::time_point removed;
    content is;
  };
  enum class progress : std::uint8_t { shrunk, must_wait, done };

  // If its directory is not synced within this time, a file is closed whole.
  static constexpr std::chrono::seconds wait_for_sync{2};

  static progress shrink(int file, content is) noexcept;
  progress advance(removed_file& file, std::unique_lock<std::mutex>& lock);
  void work();

  mutable std::mutex mutex_;
  std::condition_variable wake_;
  std::list<removed_file> files_;  // only the thread removes them
  bool stopping_ = false;
  std::thread thread_;  // started by the first file
};

}  // namespace lockstep::real::detail

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/space_reclaimer_impl.hpp"
#endif
