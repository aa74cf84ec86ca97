// real::file, real::mapping, real::file_lock: implement the concept environment_file on POSIX files.
#pragma once

#include "lockstep/base/errors.hpp"
#include "lockstep/env/disk_descriptors.hpp"
#include "lockstep/env/disk_threads.hpp"
#include "lockstep/env/env.hpp"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>
#include LOCKSTEP_ASIO(asio/executor_work_guard.hpp)
#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/prefer.hpp)

#include <algorithm>
#include <array>
#include <cassert>
#include <cerrno>
#include <charconv>
#include <climits>
#include <cstddef>
#include <optional>

static_assert(sizeof(off_t) == 8, "compile everything with -D_FILE_OFFSET_BITS=64: files may exceed 2 GiB");

namespace lockstep::real {

class env;

namespace detail {

inline error_code last_error() noexcept { return os_error(errno); }

/// Makes the entries of the directory `path` durable. Blocks.
error_code sync_directory(const std::string& path);

}  // namespace detail

/// A read-only mapping of a part of a file. Touching a page that the disk cannot read, or that the file no longer has,
/// raises SIGBUS: call load() first.
class mapping {
 public:
  mapping() = default;
  /// Leaves `other` empty. Views of its bytes stay valid.
  mapping(mapping&& other) noexcept
      : base_(std::exchange(other.base_, nullptr)),
        mapped_(std::exchange(other.mapped_, 0)),
        bytes_(std::exchange(other.bytes_, {})) {}
  /// Unmaps this range, and takes that of `other`.
  mapping& operator=(mapping&& other) noexcept {
    if (this != &other) {
      unmap();
      base_ = std::exchange(other.base_, nullptr);
      mapped_ = std::exchange(other.mapped_, 0);
      bytes_ = std::exchange(other.bytes_, {});
    }
    return *this;
  }
  ~mapping() { unmap(); }

  /// Maps `length` bytes of an open file. `offset` need not be aligned to a page.
  static mapping of(int fd, std::uint64_t offset, std::uint64_t length, error_code& ec);

  /// Valid until this mapping is destroyed or assigned to.
  [[nodiscard]] bytes_view bytes() const noexcept { return bytes_; }
  /// Reads a part of bytes() into memory. Returns its front, up to the first page that would raise SIGBUS. Before
  /// Linux 5.14 and on macOS it cannot tell, and returns all of it.
  [[nodiscard]] bytes_view load(bytes_view part) const noexcept;
  /// Takes a part of bytes() out of the page tables; it stays readable. The destructor takes time for each page that
  /// is still there, so call this while reading a large file once.
  void unload(bytes_view part) const noexcept;

 private:
  void unmap() noexcept {
    if (base_) ::munmap(base_, mapped_);
  }
  void* base_ = nullptr;
  std::size_t mapped_ = 0;
  bytes_view bytes_;
};

/// An open POSIX file, whose syncs can run on a disk thread.
/// See environment_file. Thread safety: none, though a mapping of it may be read anywhere.
class file {
 public:
  file() = default;

  /// Use env::open(), which supplies the executor and the disk threads.
  static file open(const std::string& path, open_mode mode, const asio::any_io_executor& executor, disk_threads& disk,
                   error_code& ec);

  /// False for a default file, and after a failed open.
  [[nodiscard]] bool is_open() const noexcept { return fd_.is_open(); }

  /// Reads until `buffer` is full or the file ends. @return the number of bytes read.
  std::size_t pread(std::uint64_t offset, mutable_bytes buffer, error_code& ec) const;

  /// Writes all buffers to the page cache, in order. After an error, any part may have been written.
  void pwrite(std::uint64_t offset, std::span<const bytes_view> buffers, error_code& ec) {
    bypass_cache(false);
    ec = write_all(fd_.get(), offset, buffers);
  }

  /// Makes the file's bytes and size durable. After an error, unsynced bytes may be lost. Not cancellable.
  awaitable<error_code> datasync(sync_on thread);
  /// Writes and syncs as one job. The buffers must stay valid until it completes. Not cancellable.
  awaitable<error_code> pwrite_datasync(std::uint64_t offset, std::span<const bytes_view> buffers, sync_on thread);

  /// Lets pwrite_datasync() of whole pages bypass the page cache, on Linux's ext4 and XFS; see environment_file.
  /// @return whether it does. After the system has refused such a write, it no longer does.
  bool allow_direct_writes() noexcept;

  /// Cuts the file, or extends it with zeros. The new size is durable after the next datasync().
  void truncate(std::uint64_t length, error_code& ec) {
    ec = ::ftruncate(fd_.get(), static_cast<off_t>(length)) == 0 ? error_code() : detail::last_error();
  }

  /// Reserves space, so that writes to this range cannot meet a full disk. The file's size stays the same.
  void allocate(std::uint64_t offset, std::uint64_t length, error_code& ec);
  /// The length in bytes, including unsynced writes.
  [[nodiscard]] std::uint64_t size(error_code& ec) const;

  /// Maps a range for reading. The mapping shows later writes, and must lie within the file when it is read.
  [[nodiscard]] real::mapping map(std::uint64_t offset, std::uint64_t length, error_code& ec) const {
    return real::mapping::of(fd_.get(), offset, length, ec);
  }

  /// Returns whether `path` still names this file and the file still starts with `beginning`. Optional in an
  /// environment; a log uses it to notice that its files were removed, replaced or emptied.
  [[nodiscard]] bool is_at(const std::string& path, bytes_view beginning = {}) const;

  /// Returns the free bytes of this file's file system. Optional in an environment; used in messages.
  [[nodiscard]] std::optional<std::uint64_t> free_space() const noexcept;

 private:
  friend class env;
  struct write_and_sync;
  struct front_write;
  enum class direct_writes : std::uint8_t { unasked, allowed, refused };

  // As in env/detail/disk_jobs.hpp, but wholly on a disk thread, so that a frozen or stalled disk blocks no caller.
  friend awaitable<error_code> sync_then_write(file& first, std::uint64_t offset, std::span<const bytes_view> buffers,
                                               sync_on thread, file& second, bytes_view note, error_code& unnoted) {
    return first.write_durably(offset, buffers, thread, second.fd_.get(), note, &unnoted);
  }
  friend awaitable<error_code> write_aside(file& to, bytes_view note) { return to.write_front(note); }
  friend awaitable<void> read_ahead(const file& of, std::uint64_t offset, std::size_t bytes) {
    return of.load(offset, bytes);
  }

  awaitable<error_code> write_durably(std::uint64_t offset, std::span<const bytes_view> buffers, sync_on thread,
                                      int note_fd, bytes_view note, error_code* unnoted);
  awaitable<error_code> write_front(bytes_view note);
  awaitable<void> load(std::uint64_t offset, std::size_t bytes) const;
  // One descriptor serves both ways, so a log needs no second one.
  void bypass_cache(bool bypasses) const noexcept;
  static error_code write_all(int fd, std::uint64_t offset, std::span<const bytes_view> from);

  detail::descriptor fd_;
  asio::any_io_executor executor_;
  disk_threads* disk_ = nullptr;
  disk_threads* reader_ = nullptr;  // for load()
  direct_writes direct_ = direct_writes::unasked;
  mutable bool bypasses_cache_ = false;
};

/// An flock(2) on a file that contains the holder's pid. The destructor or the process's exit releases it. A forked
/// child neither holds nor releases it.
class file_lock {
 public:
  file_lock() = default;
  /// Takes the lock from `other` without releasing it in between.
  file_lock(file_lock&& other) noexcept : fd_(std::move(other.fd_)), holder_pid_(std::exchange(other.holder_pid_, 0)) {}
  /// Releases this lock, and takes that of `other`.
  file_lock& operator=(file_lock&& other) noexcept {
    if (this != &other) {
      release();
      fd_ = std::move(other.fd_);
      holder_pid_ = std::exchange(other.holder_pid_, 0);
    }
    return *this;
  }
  ~file_lock() { release(); }

  /// Locks `path` exclusively, without waiting. Reports errc::log_locked if the lock is taken.
  static file_lock acquire(const std::string& path, error_code& ec);

  /// Whether this object owns the lock. False if acquire() was refused.
  [[nodiscard]] bool held() const noexcept { return fd_.is_open(); }
  /// Returns the pid of the holder, which is another process if acquire() was refused; 0 if unknown.
  [[nodiscard]] long holder_pid() const noexcept { return holder_pid_; }
  /// See file::is_at().
  [[nodiscard]] bool is_at(const std::string& path) const noexcept;

 private:
  // The holder of a directory's lock needs one descriptor for a new file and one to sync the directory.
  static constexpr std::size_t reserved_descriptors = 2;

  // Unlocks explicitly: closing alone would leave the lock to a child that has a duplicate of the descriptor.
  void release() noexcept;

  static long read_pid(int fd);
  detail::descriptor fd_;
  long holder_pid_ = 0;
};

}  // namespace lockstep::real

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/env/detail/posix_file_impl.hpp"
#endif
