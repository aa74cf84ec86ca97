#include "live_files/acl.hpp"

#include "kit/unique_fd.hpp"

#include <lockstep/base/bytes.hpp>
#include <lockstep/base/endian.hpp>

#include <array>
#include <cerrno>
#include <optional>

#include <fcntl.h>
#include <linux/limits.h>
#include <linux/posix_acl.h>
#include <sys/stat.h>
#include <sys/xattr.h>

namespace lockstep::live_files {
namespace {

constexpr std::uint32_t group_bits = S_IRWXG;

/// An entry's rights, as group bits. The layout is | version u32 |, and then | tag u16 | rights u16 | id u32 | each.
std::optional<std::uint32_t> rights_in(bytes_view list, std::uint16_t tag) {
  for (std::size_t at = 4; at + 8 <= list.size(); at += 8) {
    if (load_le<std::uint16_t>(&list[at]) == tag) return std::uint32_t{load_le<std::uint16_t>(&list[at + 2])} << 3U;
  }
  return std::nullopt;
}

/// Prefers /proc, because opening the item needs the right to read it, and breaks other programs' leases.
ssize_t attribute_at(int directory, const char* name, const char* which, mutable_bytes into) {
  if (*name == 0) return ::fgetxattr(directory, which, into.data(), into.size());
  const std::string path = "/proc/self/fd/" + std::to_string(directory) + "/" + name;
  const ssize_t size = ::lgetxattr(path.c_str(), which, into.data(), into.size());
  if (size >= 0 || (errno != ENOENT && errno != EACCES)) return size;
  const examples::unique_fd opened(::openat(directory, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC));
  return opened.get() < 0 ? -1 : ::fgetxattr(opened.get(), which, into.data(), into.size());
}

}  // namespace

acl acl::read(int directory, const char* name, const char* which) {
  std::array<std::byte, XATTR_SIZE_MAX> room;
  ssize_t size = attribute_at(directory, name, which, {});  // most items have none, and this allocates nothing
  if (size > 0) size = attribute_at(directory, name, which, room);
  if (size < 0 && errno != ENODATA && errno != ENOTSUP && errno != ENOENT)
    throw std::system_error(errno, std::system_category());
  acl found;
  if (size > 0) found.bytes_ = as_text(bytes_view(room).first(static_cast<std::size_t>(size)));
  return found;
}

std::error_code acl::write(int fd, const char* which) const {
  const int result = empty() ? ::fremovexattr(fd, which) : ::fsetxattr(fd, which, bytes_.data(), bytes_.size(), 0);
  return result == 0 ? std::error_code() : std::error_code(errno, std::system_category());
}

std::uint32_t acl::limit(std::uint32_t mode) const {
  return mode & (~group_bits | rights_in(as_bytes(bytes_), ACL_GROUP_OBJ).value_or(group_bits));
}

std::uint32_t acl::chmod_bits(std::uint32_t mode) const {
  const std::uint32_t with_mask =
      (mode & ~group_bits) | rights_in(as_bytes(bytes_), ACL_MASK).value_or(mode & group_bits);
  return limit(with_mask) == limit(mode) ? with_mask : mode;
}

}  // namespace lockstep::live_files
