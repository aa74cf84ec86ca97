// memory_disk: a simulated file system with the user's folder and the node's directory on it.
//
// As on a journalling file system, any sync makes all names durable, but only the synced file's content.
#pragma once

#include "live_files/folder.hpp"

#include <lockstep/sim/random.hpp>

#include <functional>
#include <map>

namespace lockstep::live_files {

class memory_disk {
 public:
  memory_disk();
  memory_disk(const memory_disk&) = delete;

  [[nodiscard]] folder& users() const { return *users_; }
  [[nodiscard]] folder& state() const { return *state_; }
  /// A directory of the user that is not replicated.
  [[nodiscard]] folder& outside() const { return *outside_; }

  /// has_writer() is true for the file while the result lives. @return null if there is no file.
  file_ptr open_for_writing(const std::string& path);
  /// Where in the user's folder a file is now; empty: nowhere.
  [[nodiscard]] std::string path_of(const open_file& it) const;
  /// Replaces the user's folder by a new and empty one.
  void replace_folder();
  void sync_now();

  /// Randomly rolls the names, and each file's content, back to the last sync or keeps them.
  void lose_power(sim::random_stream& random);

  std::function<std::int64_t()> now_ns;
  std::function<bool()> is_full;
  std::function<awaitable<void>()> wait_for_disk;
  /// Called between the node's last look at a path of the user's folder and its move.
  std::function<void(const std::string& path)> before_move;
  /// Called after a folder has come to a path of the user's folder, or has left it. May be empty.
  std::function<void(const std::string& path)> on_folder;

 private:
  class directory;
  class file;
  struct inode;
  using inode_ptr = std::shared_ptr<inode>;
  using names = std::map<std::string, inode_ptr>;

  inode_ptr make(const std::string& path, item_kind kind);
  [[nodiscard]] inode_ptr find(const std::string& path) const;
  [[nodiscard]] bool has_parent(const std::string& path) const;
  names cut_out(const std::string& path);
  void put_in(const std::string& path, const names& tree);
  [[nodiscard]] std::int64_t tick() const;

  names names_;
  names durable_names_;
  std::uint64_t last_inode_ = 0;
  std::uint64_t boots_ = 0;
  std::unique_ptr<folder> users_;
  std::unique_ptr<folder> state_;
  std::unique_ptr<folder> outside_;
};

}  // namespace lockstep::live_files
