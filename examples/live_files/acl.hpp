// acl: a POSIX access control list, as Linux stores it in an extended attribute.
//
// With an ACL, the group bits of a file's mode are the mask: the most that any named user or group may do. The file's
// own group may have fewer rights.
#pragma once

#include <cstdint>
#include <string>
#include <system_error>

namespace lockstep::live_files {

class acl {
 public:
  static constexpr const char* of_item = "system.posix_acl_access";
  static constexpr const char* for_children = "system.posix_acl_default";

  /// Empty if the item has none, or is missing. @param name  "": the descriptor itself. @throws system_error.
  static acl read(int directory, const char* name, const char* which = of_item);
  /// An empty one removes the item's.
  [[nodiscard]] std::error_code write(int fd, const char* which = of_item) const;

  [[nodiscard]] bool empty() const noexcept { return bytes_.empty(); }
  /// Returns `mode` without the group bits that this ACL withholds from the item's group.
  [[nodiscard]] std::uint32_t limit(std::uint32_t mode) const;
  /// The argument of chmod() for `mode`. It keeps the mask unless the group's rights change.
  [[nodiscard]] std::uint32_t chmod_bits(std::uint32_t mode) const;

 private:
  std::string bytes_;
};

}  // namespace lockstep::live_files
