// The function bodies of lockstep/env/posix_file.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/os/files.hpp"
#include "lockstep/base/detail/os/io_vector.hpp"
#include "lockstep/base/detail/os/pages.hpp"
#include "lockstep/env/detail/disk_call.hpp"
#include "lockstep/env/posix_file.hpp"

namespace lockstep::real {

namespace detail {

// Some file systems (VirtualBox's shared folders, squashfs) cannot sync a directory and return EINVAL. That counts as
// success, since they offer nothing better. A directory may allow entering but not reading (mode 0711).
LOCKSTEP_DECL error_code sync_directory(const std::string& path) {
  const descriptor directory = descriptor::open(path.c_str(), O_RDONLY | O_DIRECTORY);
  if (!directory.is_open() && errno == EACCES && ::access(path.c_str(), X_OK) == 0) {
    return os::sync_unreadable_directory(path.c_str()) == 0 ? error_code() : last_error();
  }
  if (!directory.is_open() || (os::sync_directory(directory.get()) != 0 && errno != EINVAL)) return last_error();
  return {};
}

/// Returns whether `path` names the open file `fd`. It does not once the file is removed, replaced or moved.
inline bool is_at(int fd, const std::string& path) noexcept {
  struct stat opened {};
  struct stat named {};
  return ::fstat(fd, &opened) == 0 && ::stat(path.c_str(), &named) == 0 && opened.st_ino == named.st_ino &&
         opened.st_dev == named.st_dev;
}

struct directory_sync {
  const std::string& path;
  error_code operator()() const { return sync_directory(path); }
};

struct range_read {
  int fd;
  std::uint64_t offset;
  mutable_bytes into;
  error_code operator()() const {
    return ::pread(fd, into.data(), into.size(), static_cast<off_t>(offset)) < 0 ? last_error() : error_code();
  }
};

inline int open_flags(open_mode mode) noexcept {
  switch (mode) {
    case open_mode::read: return O_RDONLY;
    case open_mode::read_write: return O_RDWR;
    case open_mode::create: return O_RDWR | O_CREAT;
    case open_mode::create_new: return O_RDWR | O_CREAT | O_EXCL;
    case open_mode::truncate: return O_RDWR | O_CREAT | O_TRUNC;
  }
  return O_RDONLY;
}

}  // namespace detail

LOCKSTEP_DECL bytes_view mapping::load(bytes_view part) const noexcept {
  if (part.empty()) return part;
  static const auto page = static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
  auto* const base = static_cast<std::byte*>(base_);
  const auto begin = static_cast<std::size_t>(part.data() - base);
  const std::size_t end = begin + part.size();
  std::size_t at = begin - begin % page;
  if (detail::os::load_pages(base + at, end - at)) return part;
  while (at < end && detail::os::load_pages(base + at, page)) at += page;
  return part.first(std::clamp(at, begin, end) - begin);
}

LOCKSTEP_DECL void mapping::unload(bytes_view part) const noexcept {
  if (part.empty()) return;
  auto* const base = static_cast<std::byte*>(base_);
  const auto offset = static_cast<std::size_t>(part.data() - base);
  const std::size_t before = offset % static_cast<std::size_t>(::sysconf(_SC_PAGESIZE));
  (void)::madvise(base + offset - before, before + part.size(), MADV_DONTNEED);
}

LOCKSTEP_DECL mapping mapping::of(int fd, std::uint64_t offset, std::uint64_t length, error_code& ec) {
  mapping result;
  ec.clear();
  if (length == 0) return result;
  static const auto page = static_cast<std::uint64_t>(::sysconf(_SC_PAGESIZE));
  const std::uint64_t before = offset % page;
  void* const base = ::mmap(nullptr, length + before, PROT_READ, MAP_SHARED, fd, static_cast<off_t>(offset - before));
  if (base == MAP_FAILED) {
    ec = detail::last_error();
    return result;
  }
  result.base_ = base;
  result.mapped_ = length + before;
  result.bytes_ = {static_cast<const std::byte*>(base) + before, length};
  return result;
}

LOCKSTEP_DECL file file::open(const std::string& path, open_mode mode, const asio::any_io_executor& executor,
                              disk_threads& disk, error_code& ec) {
  file result;
  result.fd_ = detail::descriptor::open(path.c_str(), detail::open_flags(mode), 0644);
  ec = result.is_open() ? error_code() : detail::last_error();
  if (!ec && mode != open_mode::read && mode != open_mode::read_write) detail::os::overwrite_in_place(result.fd_.get());
  result.executor_ = executor;
  result.disk_ = result.reader_ = &disk;
  return result;
}

LOCKSTEP_DECL std::size_t file::pread(std::uint64_t offset, mutable_bytes buffer, error_code& ec) const {
  ec.clear();
  bypass_cache(false);
  std::size_t done = 0;
  while (done < buffer.size()) {
    const std::size_t wanted = std::min(buffer.size() - done, detail::os::most_io_bytes);
    const ssize_t got = ::pread(fd_.get(), buffer.data() + done, wanted, static_cast<off_t>(offset + done));
    if (got < 0 && errno == EINTR) continue;
    if (got < 0) ec = detail::last_error();
    if (got <= 0) break;
    done += static_cast<std::size_t>(got);
  }
  return done;
}

struct file::write_and_sync {
  int fd;
  std::uint64_t offset;
  std::span<const bytes_view> from;
  int note_fd;
  bytes_view note;
  error_code* unnoted;
  bool* is_written;

  error_code operator()() const {
    if (const error_code ec = write_all(fd, offset, from)) return ec;
    *is_written = true;
    if (detail::os::sync_file(fd) != 0) return detail::last_error();
    if (unnoted) *unnoted = write_all(note_fd, 0, {&note, 1});
    return {};
  }
};

LOCKSTEP_DECL awaitable<error_code> file::datasync(sync_on thread) { return pwrite_datasync(0, {}, thread); }

LOCKSTEP_DECL awaitable<error_code> file::pwrite_datasync(std::uint64_t offset, std::span<const bytes_view> buffers,
                                                          sync_on thread) {
  return write_durably(offset, buffers, thread, -1, {}, nullptr);
}

LOCKSTEP_DECL awaitable<error_code> file::write_durably(std::uint64_t offset, std::span<const bytes_view> buffers,
                                                        sync_on thread, int note_fd, bytes_view note,
                                                        error_code* unnoted) {
  bool is_written = false;
  const write_and_sync job{fd_.get(), offset, buffers, note_fd, note, unnoted, &is_written};
  for (;;) {
    const bool is_direct = direct_ == direct_writes::allowed && lockstep::detail::is_whole_pages(offset, buffers);
    bypass_cache(is_direct);
    error_code ec;
    if (thread == sync_on::caller) {
      ec = job();
    } else {
      ec = co_await detail::run_on_disk_thread(executor_, *disk_, job);
    }
    // Only a refused write is repeated: a second sync can succeed although the first has lost bytes.
    if (!is_direct || is_written || ec != std::errc::invalid_argument) co_return ec;
    direct_ = direct_writes::refused;
  }
}

struct file::front_write {
  int fd;
  bytes_view note;
  error_code operator()() const { return write_all(fd, 0, {&note, 1}); }
};

LOCKSTEP_DECL awaitable<error_code> file::write_front(bytes_view note) {
  bypass_cache(false);
  const front_write job{fd_.get(), note};
  co_return co_await detail::run_on_disk_thread(executor_, *disk_, job);
}

LOCKSTEP_DECL bool file::allow_direct_writes() noexcept {
  if (direct_ == direct_writes::unasked) {
    if (detail::os::suits_direct_writes(fd_.get(), direct_page_bytes)) bypass_cache(true);
    direct_ = bypasses_cache_ ? direct_writes::allowed : direct_writes::refused;
  }
  return direct_ == direct_writes::allowed;
}

LOCKSTEP_DECL void file::bypass_cache(bool bypasses) const noexcept {
  if (bypasses != bypasses_cache_ && detail::os::bypass_page_cache(fd_.get(), bypasses) == 0)
    bypasses_cache_ = bypasses;
}

LOCKSTEP_DECL awaitable<void> file::load(std::uint64_t offset, std::size_t bytes) const {
  std::vector<std::byte> unused(bytes);
  const detail::range_read job{fd_.get(), offset, unused};
  (void)co_await detail::run_on_disk_thread(executor_, *reader_, job);
}

LOCKSTEP_DECL void file::allocate(std::uint64_t offset, std::uint64_t length, error_code& ec) {
  // A profiler's signals can interrupt every attempt. The call then counts as not supported.
  for (int tries = 0; tries < 10; ++tries) {
    const int rc = detail::os::allocate(fd_.get(), static_cast<off_t>(offset), static_cast<off_t>(length));
    ec = rc == 0 ? error_code() : detail::last_error();
    if (ec != std::errc::interrupted) break;
  }
  if (ec == std::errc::operation_not_supported || ec == std::errc::function_not_supported ||
      ec == std::errc::interrupted) {
    ec = generic_error(std::errc::not_supported);
  }
}

LOCKSTEP_DECL std::uint64_t file::size(error_code& ec) const {
  struct stat status {};
  if (::fstat(fd_.get(), &status) != 0) {
    ec = detail::last_error();
    return 0;
  }
  ec.clear();
  return static_cast<std::uint64_t>(status.st_size);
}

LOCKSTEP_DECL bool file::is_at(const std::string& path, bytes_view beginning) const {
  std::array<std::byte, 16> there;
  error_code ec;
  assert(beginning.size() <= there.size());
  const std::size_t got = pread(0, mutable_bytes(there).first(beginning.size()), ec);
  return detail::is_at(fd_.get(), path) && (ec || equal(beginning, bytes_view(there).first(got)));
}

LOCKSTEP_DECL std::optional<std::uint64_t> file::free_space() const noexcept {
  return detail::os::free_space(fd_.get());
}

LOCKSTEP_DECL error_code file::write_all(int fd, std::uint64_t offset, std::span<const bytes_view> from) {
  std::size_t skip = 0;  // bytes of from.front() that are written already
  while (!from.empty()) {
    const detail::os::io_vector next(from, skip);
    if (next.count == 0) break;
    const ssize_t wrote = ::pwritev(fd, next.parts.data(), next.count, static_cast<off_t>(offset));
    if (wrote < 0 && errno == EINTR) continue;
    if (wrote < 0) return detail::last_error();
    offset += static_cast<std::uint64_t>(wrote);
    skip += static_cast<std::size_t>(wrote);
    while (!from.empty() && skip >= from.front().size()) {
      skip -= from.front().size();
      from = from.subspan(1);
    }
    if (wrote == 0 && !from.empty()) return generic_error(std::errc::io_error);
  }
  return {};
}

LOCKSTEP_DECL file_lock file_lock::acquire(const std::string& path, error_code& ec) {
  file_lock result;
  detail::descriptor fd = detail::descriptor::open(path.c_str(), O_RDWR | O_CREAT, 0644);
  ec = fd.is_open() ? error_code() : detail::last_error();
  if (ec) return result;
  if (::flock(fd.get(), LOCK_EX | LOCK_NB) != 0) {
    ec = errno == EWOULDBLOCK ? make_error_code(errc::log_locked) : detail::last_error();
    result.holder_pid_ = read_pid(fd.get());
    return result;
  }
  const std::string pid = std::to_string(::getpid()) + "\n";
  // A full disk may have no room for the first holder's pid. The lock is valid without it.
  const ssize_t wrote = ::pwrite(fd.get(), pid.data(), pid.size(), 0);
  if (wrote < 0 && !is_disk_full(detail::last_error())) ec = detail::last_error();
  if (!ec && ::ftruncate(fd.get(), std::max<ssize_t>(wrote, 0)) != 0) ec = detail::last_error();
  if (ec) return result;
  result.holder_pid_ = ::getpid();
  result.fd_ = std::move(fd);
  detail::descriptor_reserve::of_process().keep(reserved_descriptors);
  return result;
}

LOCKSTEP_DECL bool file_lock::is_at(const std::string& path) const noexcept { return detail::is_at(fd_.get(), path); }

LOCKSTEP_DECL void file_lock::release() noexcept {
  if (!held()) return;
  if (::getpid() == holder_pid_) (void)::flock(fd_.get(), LOCK_UN);
  fd_.reset();
  detail::descriptor_reserve::of_process().release(reserved_descriptors);
}

LOCKSTEP_DECL long file_lock::read_pid(int fd) {
  std::array<char, 32> text{};
  const ssize_t got = ::pread(fd, text.data(), text.size(), 0);
  long pid = 0;
  if (got > 0) std::from_chars(text.data(), text.data() + got, pid);
  return pid;
}

}  // namespace lockstep::real
