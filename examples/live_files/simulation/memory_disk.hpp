// memory_disk: a simulated file system with the user's folder and the node's directory on it.
//
// As on a journalling file system, changes of names and attributes become durable in their order. Any sync makes them
// all durable, but only the synced file's content.
#pragma once

#include "live_files/folder.hpp"

#include <lockstep/sim/random.hpp>

#include <functional>
#include <map>

namespace lockstep::live_files {

class memory_disk {
  struct inode;
  using inode_ptr = std::shared_ptr<inode>;

 public:
  /// A copy of everything, with the same inode numbers.
  using image = std::shared_ptr<const inode>;

  memory_disk();
  memory_disk(const memory_disk&) = delete;

  [[nodiscard]] folder& users() const { return *users_; }
  [[nodiscard]] folder& state() const { return *state_; }
  /// A directory of the user that is not replicated.
  [[nodiscard]] folder& outside() const { return *outside_; }

  /// has_writer() is true for the file while the result lives. @return null if there is no file.
  file_ptr open_for_writing(const std::string& path);
  /// Where in the user's folder a file is now; empty: nowhere.
  [[nodiscard]] static std::string path_of(const open_file& it);
  /// Removes the user's folder with all that is in it, without an event.
  void remove_folder();
  /// Replaces the user's folder by a new and empty one.
  void replace_folder();
  void sync_now();

  /// Undoes some of the last changes since a sync. Each unsynced content stays, is as before, or is damaged.
  void lose_power(sim::random_stream& random);
  [[nodiscard]] image take_image() const;
  /// The machine boots from that image.
  void put_back(const image& earlier);

  std::function<std::int64_t()> now_ns = [] { return 0; };
  std::function<bool()> is_full = [] { return false; };
  std::function<awaitable<void>()> wait_for_disk;
  /// Called between the node's last look at a path of the user's folder and its move.
  std::function<void(const std::string& path)> before_move = [](const std::string&) {};
  /// Called with each event that inotify has for the user's folder. @param above  the inode of the path's folder.
  std::function<void(std::uint64_t above, const std::string& path, std::uint32_t mask)> on_event;

 private:
  class directory;
  class file;

  inode_ptr make(const inode_ptr& above, const std::string& name, item_kind kind);
  /// Moves an item to a name that is free. @param above  null: it has no name from then on.
  void relink(const inode_ptr& item, const inode_ptr& above, const std::string& name);
  void touch(const inode_ptr& item, std::int64_t modified_ns);
  void raise(const inode& item, std::uint32_t mask) const;
  [[nodiscard]] std::int64_t tick() const;

  inode_ptr top_;
  std::vector<std::function<void()>> undo_;  // of the changes since the last sync, by system call
  std::vector<std::size_t> calls_;           // where each call begins in undo_
  std::vector<inode_ptr> written_;           // since the last sync of everything
  std::uint64_t last_inode_ = 0;
  std::uint64_t free_inodes_ = UINT32_MAX;
  std::uint64_t boots_ = 0;
  std::uint64_t full_syncs_ = 0;
  std::unique_ptr<folder> users_;
  std::unique_ptr<folder> state_;
  std::unique_ptr<folder> outside_;
};

}  // namespace lockstep::live_files
