// disk_state: the state of a simulated disk, and the operations that an environment performs on it.
//
// A call that takes an inode comes from an open file; its path serves only to match faults and for the history. Nothing
// here depends on addresses: containers keyed by pointers are never iterated.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/sim/detail/inode.hpp"
#include "lockstep/sim/disk_faults.hpp"
#include "lockstep/sim/random.hpp"

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::sim::detail {

struct directory {
  struct cached_entry {
    std::shared_ptr<live_file> file;
    std::shared_ptr<directory> folder;
  };
  struct durable_entry {
    std::shared_ptr<inode> file;
    std::shared_ptr<directory> folder;
  };
  std::map<std::string, cached_entry, std::less<>> cached;
  std::map<std::string, durable_entry, std::less<>> durable;
  std::uint64_t durable_version = unique_number();  // changes whenever the durable names do

  void erase_durable(const std::string& name);
  void set_durable(const std::string& name, durable_entry what);
};

/// A change of names that no sync_directory has covered: `what` leaves `from` (if any) and arrives at `to` (if any).
struct name_change {
  std::uint64_t sequence = 0;
  std::shared_ptr<directory> from, to;
  std::string from_name, to_name;
  directory::durable_entry what;

  void make_durable() const;
};

/// Splits `path` into views of its components. ".", ".." and "//" are resolved lexically.
std::vector<std::string_view> parts_of(std::string_view path);

struct disk_state : std::enable_shared_from_this<disk_state> {
  using inode = detail::inode;
  using directory = detail::directory;
  using live_file = detail::live_file;

  /// A sync that has begun and has not ended.
  struct sync {
    error_code error;  ///< decided at its beginning
    std::uint64_t up_to = 0;
    std::shared_ptr<inode> file;
    std::shared_ptr<directory> folder;
    std::uint64_t incarnation = 0;  ///< in which it began
    bool is_direct = false;
  };
  struct held_sync {
    const void* owner = nullptr;  ///< the env that waits for it
    std::function<void()> let_end;
  };

  std::shared_ptr<directory> root = std::make_shared<directory>();
  std::vector<name_change> name_changes;  // by sequence
  std::uint64_t sequence = 0;             // the number of the latest change
  std::uint64_t capacity_pages = 0;
  std::shared_ptr<disk_space> space = std::make_shared<disk_space>();
  std::map<const inode*, long> locks;  // the pid of each holder
  long last_pid = 1000;
  std::uint64_t incarnation = 0;  // the number of crashes so far

  std::vector<fault> faults;
  std::uint64_t hit = 0;
  bool is_crashed = false;
  std::uint64_t operations = 0;
  std::array<std::uint64_t, op_kinds> operations_of{};
  bool keeps_history = false;
  std::vector<op> history;  // the last ones, without gaps
  std::function<void(const op&)> hook;
  bool holding = false;
  bool takes_direct_writes = false;
  std::vector<held_sync> held;

  // --- bookkeeping

  struct verdict {
    error_code error;
    std::uint64_t short_write = 0;
    std::uint64_t number = 0;
  };

  verdict begin(op_kind kind, const std::string& path, std::uint64_t offset = 0, std::uint64_t length = 0,
                std::string_view to = {});
  error_code end(const verdict& begun, error_code error);

  // --- names

  struct place {
    std::shared_ptr<directory> parent;
    std::string_view name;  // a view into the requested path
    [[nodiscard]] directory::cached_entry* entry() const;
  };

  std::shared_ptr<directory> find_directory(std::span<const std::string_view> parts, error_code& ec) const;
  std::optional<place> find_place(const std::string& path, error_code& ec) const;
  std::shared_ptr<live_file> find_file(const std::string& path) const;

  /// Whether `path` still names `file`, and the file starts with `beginning`. Always true after a crash. Does not count
  /// as an operation.
  [[nodiscard]] bool is_at(const live_file& file, const std::string& path, bytes_view beginning = {}) const;
  std::shared_ptr<live_file> create_file(const place& where);
  std::shared_ptr<live_file> open(const std::string& path, open_mode mode, error_code& ec);
  void rename(const std::string& from, const std::string& to, error_code& ec);
  void remove(const std::string& path, error_code& ec);

  /// Removes a file or a directory tree, as another process would. Open files stay open.
  void lose(const std::string& path);
  void create_directory(const std::string& path, error_code& ec);
  std::vector<std::string> list(const std::string& path, error_code& ec);

  // --- bytes

  error_code pwrite(inode& file, const std::string& path, std::uint64_t offset, std::span<const bytes_view> from,
                    bool writable);
  std::size_t pread(const inode& file, const std::string& path, std::uint64_t offset, mutable_bytes into,
                    error_code& ec);
  void truncate(inode& file, const std::string& path, std::uint64_t length, error_code& ec, bool writable = true);
  void allocate(inode& file, const std::string& path, std::uint64_t offset, std::uint64_t length, error_code& ec,
                bool writable);
  bytes_view map(inode& file, const std::string& path, std::uint64_t offset, std::uint64_t length, error_code& ec);

  // --- syncs

  sync begin_datasync(const std::shared_ptr<inode>& file, const std::string& path);
  /// Sets `begun` unless the write fails. @param may_be_direct  whole pages then bypass the cache.
  error_code begin_write_and_sync(const std::shared_ptr<inode>& file, const std::string& path, std::uint64_t offset,
                                  std::span<const bytes_view> from, bool writable, bool may_be_direct, sync& begun);
  sync begin_sync_directory(const std::string& path);
  error_code end_sync(const sync& ending);

  // --- locks

  /// Returns the locked file. On failure returns null and sets `ec`; `holder` is then the holder's pid, or 0.
  std::shared_ptr<live_file> lock(const std::string& path, long pid, long& holder, error_code& ec);

  /// Does nothing if a crash has already released the lock.
  void unlock(const live_file& locked) noexcept;

  // --- whole disks

  /// Calls visit(const std::string& path, const std::shared_ptr<inode>&) for each file.
  template <class Visit>
  static void walk(const directory& at, view which, const std::string& prefix, const Visit& visit) {
    const auto walk_entry = [&](const std::string& name, const std::shared_ptr<inode>& file,
                                const std::shared_ptr<directory>& folder) {
      const std::string path = prefix + "/" + name;
      if (folder)
        walk(*folder, which, path, visit);
      else
        visit(path, file);
    };
    if (which == view::durable) {
      for (const auto& [name, entry] : at.durable) walk_entry(name, entry.file, entry.folder);
    } else {
      for (const auto& [name, entry] : at.cached) {
        walk_entry(name, entry.file ? entry.file->node : nullptr, entry.folder);
      }
    }
  }

  /// The file or the directory that has this durable name.
  [[nodiscard]] directory::durable_entry find_durable(std::string_view path) const;
  [[nodiscard]] std::shared_ptr<const inode> find(const std::string& path, view which) const;
  std::shared_ptr<directory> make_directory(std::span<const std::string_view> parts);
  void replace(const std::string& path, bytes_view bytes);
  void settle();

  // --- crashes

  /// Kills the program. Its open files and running syncs become invalid.
  void crash_process();
  void lose_power(const power_cut& cut);

  /// Copies the content, including pending changes, but not the faults, the history or the locks.
  [[nodiscard]] std::shared_ptr<disk_state> copy() const;

 private:
  static bool is_within_largest(std::uint64_t offset, std::uint64_t length);
  [[nodiscard]] std::uint64_t free_pages() const;
  void show(op shown);
  void match_faults(op_kind kind, const std::string& path, std::uint64_t offset, std::uint64_t length,
                    std::string_view to, verdict& result);
  static bool concerns(const fault& what, op_kind kind, const std::string& path, std::uint64_t offset,
                       std::uint64_t length, std::string_view to);

  // Reserves space for the bytes and returns how many of them fit.
  std::uint64_t reserve(inode& file, std::uint64_t offset, std::uint64_t count);

  // Puts the first `count` bytes of `from` into the cache, as far as there is space.
  error_code store(inode& file, std::uint64_t offset, std::span<const bytes_view> from, std::uint64_t count);
  error_code store_misdirected(inode& meant, std::uint64_t offset, std::span<const bytes_view> from,
                               std::uint64_t count, const elsewhere& where);
  void make_names_durable(const std::shared_ptr<directory>& folder, std::uint64_t up_to);

  // --- crashes

  // Returns the dead program's held syncs. The caller must keep them until it has finished updating the disk.
  std::vector<held_sync> begin_incarnation();

  // Moves the file into the current incarnation. Returns the handle for its directory entries.
  std::shared_ptr<live_file> revived(const std::shared_ptr<inode>& file);
  void revive(directory& at);

  template <class Visit>  // void(const std::shared_ptr<inode>&)
  static void for_each_durable_name(const directory& at, const Visit& visit) {
    for (const auto& [name, entry] : at.durable) {
      if (entry.folder)
        for_each_durable_name(*entry.folder, visit);
      else
        visit(entry.file);
    }
  }

  void survive(directory& at, const power_cut& cut, random_stream& random);

  struct copier;

  std::optional<elsewhere> misdirected_to_;  // the target of the current pwrite, if it is misdirected
};

}  // namespace lockstep::sim::detail

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/disk_crashes_impl.hpp"
#include "lockstep/sim/detail/disk_state_impl.hpp"
#endif
