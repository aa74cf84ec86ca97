#include "live_files/posix_folder.hpp"

#include "kit/unique_fd.hpp"
#include "live_files/acl.hpp"

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstdio>
#include <fstream>

#include <dirent.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace lockstep::live_files {
namespace {

using examples::unique_fd;

std::error_code error_of(long result) {
  return result < 0 ? std::error_code(errno, std::system_category()) : std::error_code();
}
void must(long result) {
  if (result < 0) throw std::system_error(error_of(result));
}
/// Throws every other error: a path that cannot be examined must not count as deleted.
bool is_missing(long result) {
  if (result < 0 && (errno == ENOENT || errno == ENOTDIR || errno == ELOOP)) return true;
  must(result);
  return false;
}

std::int64_t to_ns(const statx_timestamp& of) {
  constexpr std::int64_t limit = INT64_MAX / 1'000'000'000 - 1;
  return std::clamp<std::int64_t>(of.tv_sec, -limit, limit) * 1'000'000'000 + of.tv_nsec;
}
timespec to_timespec(std::int64_t ns) {
  const auto seconds = std::chrono::floor<std::chrono::seconds>(std::chrono::nanoseconds(ns));
  return {seconds.count(), (std::chrono::nanoseconds(ns) - seconds).count()};
}

std::uint32_t replicated_bits(item_kind of, std::uint32_t mode) {
  return of == item_kind::link ? 0 : mode & (of == item_kind::file ? 01777U : 07777U);
}

/// @param name  "" or ".": the descriptor itself, which may be a mount.
std::optional<stamp> stat_at(int directory, const char* name) {
  struct statx of {};
  if (is_missing(::statx(directory, name, AT_SYMLINK_NOFOLLOW | AT_EMPTY_PATH, STATX_BASIC_STATS | STATX_BTIME, &of))) {
    return std::nullopt;
  }
  const bool is_itself = *name == 0 || std::string_view(name) == ".";
  if (!is_itself && (of.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0)
    throw std::system_error(std::make_error_code(std::errc::cross_device_link));
  stamp made;
  if (S_ISREG(of.stx_mode)) made.kind = item_kind::file;
  if (S_ISDIR(of.stx_mode)) made.kind = item_kind::folder;
  if (S_ISLNK(of.stx_mode)) made.kind = item_kind::link;
  made.mode = replicated_bits(made.kind, of.stx_mode);
  made.inode = of.stx_ino;
  made.born_ns = (of.stx_mask & STATX_BTIME) != 0 ? to_ns(of.stx_btime) : 0;
  if (made.kind == item_kind::folder) return made;
  made.size = of.stx_size;
  made.modified_ns = to_ns(of.stx_mtime);
  made.changed_ns = to_ns(of.stx_ctime);
  return made;
}

/// The same, with the rights of the item's group in place of an ACL's mask.
std::optional<stamp> stamp_at(int directory, const char* name) {
  std::optional<stamp> found = stat_at(directory, name);
  while (found && found->kind != item_kind::other && (found->mode & S_IRWXG) != 0) {
    const acl rights = acl::read(directory, name);
    const stamp before = *found;
    found = stat_at(directory, name);  // the mask of an ACL that was just removed must not pass for the group's rights
    if (!found || found->inode != before.inode || found->mode != before.mode) continue;
    found->mode = rights.limit(found->mode);
    break;
  }
  return found;
}

/// Cancellation: not honoured.
awaitable<void> sync_in(asio::thread_pool& pool, int (*sync)(int), int fd) {
  const auto start = [&pool, sync, fd](auto done) {
    auto home = asio::prefer(asio::get_associated_executor(done), asio::execution::outstanding_work.tracked);
    asio::post(pool, [sync, fd, home, waiter = std::move(done)]() mutable {
      asio::post(home, [result = error_of(sync(fd)), resume = std::move(waiter)]() mutable { resume(result); });
    });
  };
  co_await asio::async_initiate<const asio::use_awaitable_t<>&, void(std::error_code)>(start, asio::use_awaitable);
}

class posix_open_file final : public open_file {
 public:
  posix_open_file(int fd, asio::thread_pool& syncing) : fd_(fd), syncing_(syncing) {}

  [[nodiscard]] stamp look() const override { return stamp_at(fd_.get(), "").value_or(stamp()); }
  std::size_t read(std::uint64_t offset, mutable_bytes into) const override {
    std::size_t done = 0;
    while (done < into.size()) {
      const ssize_t count = ::pread(fd_.get(), &into[done], into.size() - done, static_cast<off_t>(offset + done));
      if (count < 0 && errno == EINTR) continue;
      must(count);
      if (count == 0) break;
      done += static_cast<std::size_t>(count);
    }
    return done;
  }
  void write(std::uint64_t offset, bytes_view bytes) override {
    for (std::size_t done = 0; done < bytes.size();) {
      const ssize_t count = ::pwrite(fd_.get(), &bytes[done], bytes.size() - done, static_cast<off_t>(offset + done));
      if (count < 0 && errno == EINTR) continue;
      must(count);
      done += static_cast<std::size_t>(count);
    }
  }
  void resize(std::uint64_t size) override { must(::ftruncate(fd_.get(), static_cast<off_t>(size))); }
  awaitable<void> sync() override { return sync_in(syncing_, &::fdatasync, fd_.get()); }

 private:
  const unique_fd fd_;
  asio::thread_pool& syncing_;
};

/// Lets the owner write to a read-only folder while this lives.
class write_permit {
 public:
  write_permit(int parent, const char* name) : fd_(::openat(parent, name, O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)) {
    struct stat found {};
    if (::fstat(fd_.get(), &found) != 0 || (found.st_mode & S_IWUSR) != 0) return;
    if (::fchmod(fd_.get(), found.st_mode | S_IWUSR) == 0) mode_ = found.st_mode;
  }
  ~write_permit() {
    if (mode_) ::fchmod(fd_.get(), *mode_);
  }

 private:
  const unique_fd fd_;
  std::optional<mode_t> mode_;
};

class posix_folder final : public folder {
 public:
  posix_folder(std::string root, asio::thread_pool& syncing)
      : root_(std::move(root)), self_(::open(root_.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC)), syncing_(syncing) {
    if (self_.get() < 0 || ::fstat(self_.get(), &opened_) != 0) throw std::system_error(error_of(-1), root_);
  }

  [[nodiscard]] bool is_there() const override {
    struct stat found {};
    return ::stat(root_.c_str(), &found) == 0 && found.st_ino == opened_.st_ino && found.st_dev == opened_.st_dev;
  }

  [[nodiscard]] std::optional<stamp> look(const std::string& path) const override {
    const std::optional<entry> at = find(path);
    return at ? stamp_at(at->parent, at->name) : std::nullopt;
  }
  [[nodiscard]] std::vector<std::string> list(const std::string& path) const override {
    std::vector<std::string> names;
    const int fd = open_for_reading(path, O_DIRECTORY);
    if (fd < 0) return names;
    const std::unique_ptr<DIR, int (*)(DIR*)> entries(::fdopendir(fd), &::closedir);
    while (const dirent* const each = entries ? ::readdir(entries.get()) : nullptr) {
      const std::string found = each->d_name;
      if (found != "." && found != "..") names.push_back(found);
    }
    return names;
  }
  [[nodiscard]] file_ptr open(const std::string& path) const override {
    const int fd = open_for_reading(path, 0);
    if (fd < 0) return nullptr;
    const file_ptr opened = std::make_shared<posix_open_file>(fd, syncing_);
    return opened->look().kind == item_kind::file ? opened : nullptr;
  }
  [[nodiscard]] std::string target_of(const std::string& path) const override {
    const entry at = need(path);
    std::array<char, PATH_MAX> target;
    const ssize_t size = ::readlinkat(at.parent, at.name, target.data(), target.size());
    must(size);
    return {target.data(), static_cast<std::size_t>(size)};
  }
  [[nodiscard]] bool has_acl(const std::string& path) const override {
    const std::optional<entry> at = find(path);
    return at && !acl::read(at->parent, at->name).empty();
  }
  // The kernel refuses a read lease on such a file. The lease ends with the descriptor.
  [[nodiscard]] bool has_writer(const std::string& path) const override {
    const entry at = need(path);
    const unique_fd file(::openat(at.parent, at.name, reading));
    // A writer that comes meanwhile raises this signal, which is ignored, instead of SIGIO, which kills.
    if (::fcntl(file.get(), F_SETSIG, SIGURG) != 0) return false;
    return ::fcntl(file.get(), F_SETLEASE, F_RDLCK) != 0 && errno == EAGAIN;
  }

  file_ptr create(const std::string& path) override {
    const entry at = need(path);
    const int fd = ::openat(at.parent, at.name, O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    must(fd);
    return std::make_shared<posix_open_file>(fd, syncing_);
  }
  void make_folder(const std::string& path) override {
    const entry at = need(path);
    must(::mkdirat(at.parent, at.name, 0700));
  }
  void make_link(const std::string& path, const std::string& target) override {
    const entry at = need(path);
    must(::symlinkat(target.c_str(), at.parent, at.name));
  }
  std::uint32_t set_attributes(const std::string& path, const item& as) override {
    if (as.kind == item_kind::link) return 0;
    const entry at = need(path);
    const std::uint32_t mode = replicated_bits(as.kind, as.mode);
    const acl rights = acl::read(at.parent, at.name);
    must(::fchmodat(at.parent, at.name, rights.chmod_bits(mode), 0));
    const std::array<timespec, 2> times{timespec{0, UTIME_OMIT}, to_timespec(as.modified_ns)};
    if (as.kind == item_kind::file) must(::utimensat(at.parent, at.name, times.data(), AT_SYMLINK_NOFOLLOW));
    return rights.limit(mode);
  }
  std::uint32_t inherit_access(const std::string& path, std::uint32_t mode, const folder& to,
                               const std::string& to_path) override {
    const entry own = need(path);
    const std::optional<entry> target = dynamic_cast<const posix_folder&>(to).find(to_path);
    struct stat is {};
    struct stat model {};
    if (!target || ::fstatat(own.parent, own.name, &is, AT_SYMLINK_NOFOLLOW) != 0) return mode;
    const bool replaces = ::fstatat(target->parent, target->name, &model, AT_SYMLINK_NOFOLLOW) == 0 &&
                          (model.st_mode & S_IFMT) == (is.st_mode & S_IFMT);
    if (!replaces) {
      must(::fstat(target->parent, &model));
      model.st_uid = ::geteuid();
      if ((model.st_mode & S_ISGID) == 0) model.st_gid = ::getegid();
    }
    if (!S_ISLNK(is.st_mode)) {
      const unique_fd item(::openat(own.parent, own.name, reading));
      const char* const source = replaces ? target->name : ".";
      const acl rights = acl::read(target->parent, source, replaces ? acl::of_item : acl::for_children);
      if (rights.write(item.get())) mode = rights.limit(mode);
      if (S_ISDIR(is.st_mode))
        (void)acl::read(target->parent, source, acl::for_children).write(item.get(), acl::for_children);
      // As in open(), the mode limits an inherited mask.
      if (!replaces && !rights.empty()) must(::fchmodat(own.parent, own.name, mode & 0777U, 0));
    }
    if (is.st_uid == model.st_uid && is.st_gid == model.st_gid) return mode;
    for (const uid_t owner : {model.st_uid, is.st_uid}) {  // only root may change the owner
      if (::fchownat(own.parent, own.name, owner, model.st_gid, AT_SYMLINK_NOFOLLOW) == 0) break;
    }
    return mode;
  }
  std::error_code move(const std::string& path, folder& to, const std::string& to_path, move_mode how) override {
    const std::optional<entry> a = find(path);
    const std::optional<entry> b = dynamic_cast<posix_folder&>(to).find(to_path);
    if (!a || !b) return std::make_error_code(std::errc::no_such_file_or_directory);
    const unsigned flags = how == move_mode::exchange     ? RENAME_EXCHANGE
                           : how == move_mode::no_replace ? RENAME_NOREPLACE
                                                          : 0;
    const auto attempt = [&] { return error_of(::renameat2(a->parent, a->name, b->parent, b->name, flags)); };
    if (const std::error_code result = attempt(); result != std::errc::permission_denied) return result;
    const write_permit all[] = {{a->parent, "."}, {a->parent, a->name}, {b->parent, "."}, {b->parent, b->name}};
    return attempt();
  }
  std::error_code erase(const std::string& path) override {
    const std::optional<entry> at = find(path);
    if (!at) return std::make_error_code(std::errc::no_such_file_or_directory);
    const auto attempt = [&] {
      const std::error_code result = error_of(::unlinkat(at->parent, at->name, 0));
      return result == std::errc::is_a_directory ? error_of(::unlinkat(at->parent, at->name, AT_REMOVEDIR)) : result;
    };
    if (const std::error_code result = attempt(); result != std::errc::permission_denied) return result;
    const write_permit above(at->parent, ".");
    return attempt();
  }

  [[nodiscard]] std::uint64_t free_bytes() const override {
    struct statvfs found {};
    must(::fstatvfs(self_.get(), &found));
    return found.f_blocks == 0 ? UINT64_MAX : found.f_bavail * found.f_frsize;  // 0: it has no limit
  }
  [[nodiscard]] std::uint64_t free_inodes() const noexcept override {
    struct statvfs found {};
    return ::fstatvfs(self_.get(), &found) == 0 ? found.f_ffree : 0;
  }
  awaitable<void> sync_all() override { return sync_in(syncing_, &::syncfs, self_.get()); }
  [[nodiscard]] std::string boot_id() const override {
    std::string id;
    std::ifstream("/proc/sys/kernel/random/boot_id") >> id;
    return id;
  }

 private:
  static constexpr int reading = O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;  // a pipe would block

  struct entry {
    int parent;
    const char* name;  // points into the path
    unique_fd owned;
  };

  /// @return nothing: a folder on the way is missing.
  [[nodiscard]] std::optional<entry> find(const std::string& path) const {
    entry at{self_.get(), ".", unique_fd()};
    std::size_t begin = 0;
    if (const std::size_t last = path.rfind('/'); last != std::string::npos) {
      const open_how how{O_PATH | O_DIRECTORY | O_CLOEXEC, 0, RESOLVE_NO_SYMLINKS | RESOLVE_NO_XDEV};
      const auto fd =
          static_cast<int>(::syscall(SYS_openat2, at.parent, path.substr(0, last).c_str(), &how, sizeof how));
      if (fd >= 0) return entry{fd, path.c_str() + last + 1, unique_fd(fd)};
    }
    // Walks the path part by part: to find the error, for paths beyond PATH_MAX, and before Linux 5.6.
    for (std::size_t slash = 0; (slash = path.find('/', begin)) != std::string::npos; begin = slash + 1) {
      const std::string part = path.substr(begin, slash - begin);
      if (!stat_at(at.parent, part.c_str())) return std::nullopt;
      at.parent = ::openat(at.parent, part.c_str(), O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
      if (is_missing(at.parent)) return std::nullopt;
      at.owned = unique_fd(at.parent);
    }
    if (!path.empty()) at.name = path.c_str() + begin;
    return at;
  }
  [[nodiscard]] entry need(const std::string& path) const {
    std::optional<entry> at = find(path);
    if (!at) throw std::system_error(std::make_error_code(std::errc::no_such_file_or_directory));
    return std::move(*at);
  }
  /// @return -1: it is missing.
  [[nodiscard]] int open_for_reading(const std::string& path, int flags) const {
    const std::optional<entry> at = find(path);
    if (!at) return -1;
    const int fd = ::openat(at->parent, at->name, reading | flags);
    return is_missing(fd) ? -1 : fd;
  }

  const std::string root_;
  const unique_fd self_;
  asio::thread_pool& syncing_;
  struct stat opened_ {};
};

}  // namespace

std::unique_ptr<folder> open_posix_folder(const std::string& root, asio::thread_pool& syncing) {
  return std::make_unique<posix_folder>(root, syncing);
}

}  // namespace lockstep::live_files
