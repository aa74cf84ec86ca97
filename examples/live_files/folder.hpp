// folder: the file operations that a node needs, on a real directory (posix_folder.hpp) or on a simulated one.
//
// Paths are relative, and no link is followed. Failures are thrown as system_error, unless a function returns them. A
// path at or below a mount fails with cross_device_link.
#pragma once

#include "live_files/tree.hpp"

#include <lockstep/async/asio_compat.hpp>
#include <lockstep/base/bytes.hpp>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <system_error>
#include <vector>

namespace lockstep::live_files {

/// The result of stat(). An equal stamp means an unchanged file, except within one tick of the clock.
struct stamp {
  item_kind kind = item_kind::other;
  /// A file's has no set-user-ID and set-group-ID bits: its owner differs between the nodes. The group bits are the
  /// rights of the item's group, not the mask of its ACL.
  std::uint32_t mode = 0;
  std::uint64_t inode = 0;
  std::uint64_t size = 0;
  std::int64_t modified_ns = 0;
  std::int64_t changed_ns = 0;
  std::int64_t born_ns = 0;  ///< detects a reused inode number; 0: unknown

  [[nodiscard]] bool is_same_inode(const stamp& other) const {
    return kind == other.kind && inode == other.inode &&
           (born_ns == other.born_ns || born_ns == 0 || other.born_ns == 0);
  }
  /// Equal, apart from a rename or a new mode.
  [[nodiscard]] bool is_same_file(const stamp& other) const {
    return is_same_inode(other) && size == other.size && modified_ns == other.modified_ns;
  }
  friend bool operator==(const stamp&, const stamp&) = default;
};

class open_file {
 public:
  virtual ~open_file() = default;
  [[nodiscard]] virtual stamp look() const = 0;
  /// @return the number of bytes read, which is short only at the end of the file.
  virtual std::size_t read(std::uint64_t offset, mutable_bytes into) const = 0;
  virtual void write(std::uint64_t offset, bytes_view bytes) = 0;
  /// Growing the file adds a hole.
  virtual void resize(std::uint64_t size) = 0;
  virtual awaitable<void> sync() = 0;
};
using file_ptr = std::shared_ptr<open_file>;

enum class move_mode : std::uint8_t { replace, no_replace, exchange };

/// Thread safety: none.
class folder {
 public:
  virtual ~folder() = default;

  /// Whether its path still leads to it.
  [[nodiscard]] virtual bool is_there() const = 0;

  /// @return nothing only when the path certainly does not exist.
  [[nodiscard]] virtual std::optional<stamp> look(const std::string& path) const = 0;
  /// The names in a folder; "" is the root. Empty when it does not exist.
  [[nodiscard]] virtual std::vector<std::string> list(const std::string& path) const = 0;
  /// Opens a file for reading. @return null if there is none.
  [[nodiscard]] virtual file_ptr open(const std::string& path) const = 0;
  [[nodiscard]] virtual std::string target_of(const std::string& path) const = 0;
  [[nodiscard]] virtual bool has_acl(const std::string& path) const = 0;
  /// Whether a program has the file open for writing; false when the system does not tell.
  [[nodiscard]] virtual bool has_writer(const std::string& path) const = 0;

  /// Opens or creates a file for reading and writing. An existing file keeps its content.
  virtual file_ptr create(const std::string& path) = 0;
  virtual void make_folder(const std::string& path) = 0;
  virtual void make_link(const std::string& path, const std::string& target) = 0;
  /// Sets the mode and the modification time. @return the stamp's new mode: an ACL may withhold rights from the group.
  virtual std::uint32_t set_attributes(const std::string& path, const item& as) = 0;
  /// Gives an item the owner, group and ACL of the one that it will replace, or those that its new parent gives, as far
  /// as this process may. @param to  a folder on the same file system.
  /// @return the mode to set: `mode`, without the group's rights that the ACL withholds if it could not be given.
  virtual std::uint32_t inherit_access(const std::string& path, std::uint32_t mode, const folder& to,
                                       const std::string& to_path) = 0;
  /// Atomic. @param to  a folder on the same file system.
  virtual std::error_code move(const std::string& path, folder& to, const std::string& to_path, move_mode how) = 0;
  /// Removes a file, a link or an empty folder.
  virtual std::error_code erase(const std::string& path) = 0;

  // The free space of the whole file system.
  [[nodiscard]] virtual std::uint64_t free_bytes() const = 0;
  /// Grows as files are removed. Some file systems always return 0.
  [[nodiscard]] virtual std::uint64_t free_inodes() const noexcept = 0;
  virtual awaitable<void> sync_all() = 0;
  /// Changes when the machine restarts, and so whenever unsynced writes may have been lost.
  [[nodiscard]] virtual std::string boot_id() const = 0;
};

}  // namespace lockstep::live_files
