// The function bodies of lockstep/env/space_reclaimer.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/os/files.hpp"
#include "lockstep/base/paths.hpp"
#include "lockstep/env/descriptors.hpp"
#include "lockstep/env/space_reclaimer.hpp"

#include <sys/stat.h>

#include <algorithm>

namespace lockstep::real::detail {

LOCKSTEP_DECL space_reclaimer::~space_reclaimer() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  wake_.notify_all();
  if (thread_.joinable()) thread_.join();
}

LOCKSTEP_DECL descriptor space_reclaimer::hold(const std::string& path) const {
  constexpr std::size_t spare_descriptors = 64;
  struct stat named {};
  if (::lstat(path.c_str(), &named) != 0 || !S_ISREG(named.st_mode) || named.st_nlink != 1) return {};
  const auto bytes = static_cast<std::uint64_t>(named.st_size);
  if (bytes < least_file_bytes || pending() >= most_files || !descriptors_left(spare_descriptors)) return {};
  if (os::free_space(path.c_str()).value_or(0) < least_free_bytes + 2 * bytes) return {};
  return descriptor(::open(path.c_str(), O_RDWR | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK));
}

LOCKSTEP_DECL void space_reclaimer::reclaim(descriptor held, const std::string& path, content is) {
  struct stat opened {};
  if (!held.is_open() || ::fstat(held.get(), &opened) != 0 || opened.st_nlink != 0) return;
  const std::lock_guard lock(mutex_);
  try {
    if (!thread_.joinable()) thread_ = std::thread([this] { work(); });
  } catch (const std::system_error&) {  // of std::thread
    return;                             // without a thread, closing `held` frees the file
  }
  files_.push_back({std::move(held), file_paths::parent(path), clock::now(), is});
  wake_.notify_one();
}

LOCKSTEP_DECL void space_reclaimer::on_directory_synced(const std::string& directory, clock::time_point began) {
  const std::lock_guard lock(mutex_);
  for (removed_file& each : files_) {
    if (each.directory == directory && each.removed < began) each.directory.clear();
  }
  if (!files_.empty()) wake_.notify_one();
}

LOCKSTEP_DECL std::size_t space_reclaimer::pending() const {
  const std::lock_guard lock(mutex_);
  return files_.size();
}

// A reader in any process may still have the file open or mapped, and must see all of it. Where the system cannot
// tell, the file is closed whole.
LOCKSTEP_DECL auto space_reclaimer::shrink(int file, content is) noexcept -> progress {
  const os::readers others = os::other_readers(file);
  if (others != os::readers::none) return others == os::readers::some ? progress::must_wait : progress::done;
  struct stat opened {};
  if (::fstat(file, &opened) != 0 || opened.st_size == 0) return progress::done;
  const off_t left = std::max<off_t>(opened.st_size - static_cast<off_t>(step_bytes), 0);
  // The sync keeps a journalling file system from freeing many steps in the commit that a log waits for.
  if (::ftruncate(file, left) == 0 && (is == content::unsynced || os::sync_file(file) == 0)) return progress::shrunk;
  return progress::done;
}

LOCKSTEP_DECL auto space_reclaimer::advance(removed_file& file, std::unique_lock<std::mutex>& lock) -> progress {
  const bool is_durable = file.directory.empty();
  if (!is_durable && clock::now() - file.removed < wait_for_sync) return progress::must_wait;
  lock.unlock();
  const clock::time_point began = clock::now();
  const progress made = is_durable ? shrink(file.opened.get(), file.is) : progress::done;
  if (made == progress::done) file.opened.reset();
  // Leaves the disk to the logs for half of the time, unless files are removed faster than that frees them.
  if (made == progress::shrunk && pending() < most_files / 8) std::this_thread::sleep_for(clock::now() - began);
  lock.lock();
  return made;
}

LOCKSTEP_DECL void space_reclaimer::work() {
  constexpr std::chrono::milliseconds retry_after(100);
  std::unique_lock lock(mutex_);
  while (!stopping_) {
    for (auto file = files_.begin(); file != files_.end() && !stopping_;) {
      const progress made = advance(*file, lock);
      if (made == progress::done) file = files_.erase(file);
      if (made == progress::must_wait) ++file;
    }
    if (!files_.empty() && !stopping_) wake_.wait_for(lock, retry_after);
    wake_.wait(lock, [this] { return stopping_ || !files_.empty(); });
  }
}

}  // namespace lockstep::real::detail
