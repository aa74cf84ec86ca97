// The calls on files that differ between systems. See system.hpp.
#pragma once

#include "lockstep/base/detail/os/system.hpp"

#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>
#ifdef __APPLE__
#include <sys/mount.h>
#else
#include <sys/vfs.h>
#endif

#include <cerrno>
#include <csignal>
#include <cstdint>
#include <optional>

namespace lockstep::detail::os {

/// On macOS, fsync() leaves the bytes in the drive's cache. It is used only where the file system has nothing better,
/// and never after another error: a second sync can succeed although the first has lost the bytes.
inline int full_sync(int fd) noexcept {
#ifdef __APPLE__
  if (::fcntl(fd, F_FULLFSYNC) != -1) return 0;
#else
  if (::fdatasync(fd) == 0) return 0;
#endif
  const bool is_unknown_request = errno == ENOTSUP || errno == ENOTTY || errno == EINVAL;
  return is_unknown_request ? ::fsync(fd) : -1;
}

inline int sync_unreadable_directory([[maybe_unused]] const char* path) noexcept {
#ifdef __APPLE__  // its sync() does not wait
  const int directory = ::open(path, O_SEARCH | O_CLOEXEC);
  if (directory < 0) return -1;
  const int result = full_sync(directory);
  const int error = errno;
  ::close(directory);
  errno = error;
  return result;
#else
  ::sync();
  return 0;
#endif
}

#ifdef __APPLE__

inline timespec changed_at(const struct stat& file) noexcept { return file.st_ctimespec; }
inline std::uint64_t block_bytes(const struct statfs& disk) noexcept { return disk.f_bsize; }

#else

inline timespec changed_at(const struct stat& file) noexcept { return file.st_ctim; }
inline std::uint64_t block_bytes(const struct statfs& disk) noexcept {
  return static_cast<std::uint64_t>(disk.f_frsize);
}

#endif

// Not by statvfs(), whose counts have 32 bits on macOS.
inline std::optional<std::uint64_t> free_space(const char* path) noexcept {
  struct statfs disk {};
  if (::statfs(path, &disk) != 0) return std::nullopt;
  return disk.f_bavail * block_bytes(disk);
}

inline std::optional<std::uint64_t> free_space(int file) noexcept {
  struct statfs disk {};
  if (::fstatfs(file, &disk) != 0) return std::nullopt;
  return disk.f_bavail * block_bytes(disk);
}

enum class readers : std::uint8_t { none, some, unknown };

#ifdef LOCKSTEP_DETAIL_LINUX

inline int sync_file(int file) noexcept { return ::fdatasync(file); }
inline int sync_directory(int directory) noexcept { return ::fsync(directory); }

/// Reserves space, and keeps the file's size.
inline int allocate(int file, off_t offset, off_t length) noexcept {
  return ::fallocate(file, FALLOC_FL_KEEP_SIZE, offset, length);
}

enum class file_system : std::uint32_t {
  unknown = 0,
  ext4 = 0xEF53,
  xfs = 0x58465342,
  btrfs = 0x9123683E,
  tmpfs = 0x01021994
};

inline file_system file_system_of(int file) noexcept {
  struct statfs on {};
  return ::fstatfs(file, &on) == 0 ? static_cast<file_system>(on.f_type) : file_system::unknown;
}

/// Disables copy-on-write on btrfs, where an overwritten block would take new space despite a reservation. This works
/// only on an empty file. It also disables btrfs's checksums, which leaves the log's own.
inline void overwrite_in_place(int new_file) noexcept {
  constexpr int no_copy_on_write = 0x00800000;  // FS_NOCOW_FL of linux/fs.h, which defines macros like BLOCK_SIZE
  int flags = 0;
  if (file_system_of(new_file) != file_system::btrfs || ::ioctl(new_file, _IOR('f', 1, long), &flags) != 0) return;
  flags |= no_copy_on_write;
  (void)::ioctl(new_file, _IOW('f', 2, long), &flags);  // fails unless the file is empty
}

/// Other file systems gain nothing by direct writes, or rewrite larger blocks for them.
inline bool suits_direct_writes(int file, std::size_t page_bytes) noexcept {
  struct statfs on {};
  if (::fstatfs(file, &on) != 0 || block_bytes(on) != page_bytes) return false;
  const auto type = static_cast<file_system>(on.f_type);
  return type == file_system::ext4 || type == file_system::xfs;
}

inline int bypass_page_cache(int file, bool bypasses) noexcept {
  return ::fcntl(file, F_SETFL, bypasses ? O_DIRECT : 0);
}

/// Whether any process has the file open or mapped otherwise: the kernel grants a write lease only if none has. That
/// proves nothing on overlayfs, where a mapping refers to the underlying file, or on a network file system.
inline readers other_readers(int file) noexcept {
  const file_system on = file_system_of(file);
  if (on != file_system::ext4 && on != file_system::xfs && on != file_system::btrfs && on != file_system::tmpfs) {
    return readers::unknown;
  }
  (void)::fcntl(file, F_SETSIG, SIGURG);  // the default for a broken lease, SIGIO, would end the process
  if (::fcntl(file, F_SETLEASE, F_WRLCK) != 0) return errno == EAGAIN ? readers::some : readers::unknown;
  (void)::fcntl(file, F_SETLEASE, F_UNLCK);
  return readers::none;
}

#else

inline int sync_file(int file) noexcept { return full_sync(file); }
inline int sync_directory(int directory) noexcept { return full_sync(directory); }

// F_PREALLOCATE cannot reserve a given range, and its space may be freed when the file is closed.
inline int allocate(int /*file*/, off_t /*offset*/, off_t /*length*/) noexcept {
  errno = EOPNOTSUPP;
  return -1;
}

inline void overwrite_in_place(int /*new_file*/) noexcept {}
inline bool suits_direct_writes(int /*file*/, std::size_t /*page_bytes*/) noexcept { return false; }
inline int bypass_page_cache(int /*file*/, bool /*bypasses*/) noexcept { return 0; }
inline readers other_readers(int /*file*/) noexcept { return readers::unknown; }

#endif

}  // namespace lockstep::detail::os
