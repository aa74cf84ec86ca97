// disk: an in-memory file system that fails on demand and models the states that a crash may leave.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/checksum.hpp"
#include "lockstep/sim/detail/disk_state.hpp"
#include "lockstep/sim/disk_faults.hpp"
#include "lockstep/sim/random.hpp"

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <limits>
#include <memory>
#include <optional>
#include <set>
#include <stdexcept>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::sim {

class env;
namespace detail {
struct disk_access;
}

/// The durable bytes of a file. Stays valid when the file is renamed or removed, or the disk is destroyed.
class durable_file {
 public:
  /// Use disk::durable_files().
  explicit durable_file(std::shared_ptr<const detail::inode> inode) : file_(std::move(inode)) {}
  /// Changes whenever the durable bytes do. No two files have the same version.
  [[nodiscard]] std::uint64_t version() const noexcept { return file_->durable_version; }
  /// Copies durable bytes up to the durable end. @return how many.
  std::size_t read(std::uint64_t offset, mutable_bytes buffer) const {
    if (offset >= file_->durable_size) return 0;
    buffer =
        buffer.first(static_cast<std::size_t>(std::min<std::uint64_t>(buffer.size(), file_->durable_size - offset)));
    file_->read_durable(offset, buffer);
    return buffer.size();
  }

 private:
  std::shared_ptr<const detail::inode> file_;
};

/// An in-memory file system that fails on demand, and models the states that a crash may leave.
///
/// A disk outlives the programs that use it. After crash_process() or lose_power(), the node's next incarnation finds
/// the surviving state. A test that wants to examine many possible states takes images instead:
///
/// @code
/// sim::disk disk;
/// disk.crash_at(17);                        // the 18th operation from here and all after it fail
/// /* run the program on it until it gives up */
/// for_each_crash_image(disk, 50, [&](sim::disk& image, const std::string& which) { /* recover, and look */ });
/// @endcode
///
/// The model guarantees only as much as POSIX does, so it is harsher than any one real file system:
/// - A file has *cached* bytes, which reads return, and *durable* bytes, which survive a power loss. A write stays
///   pending, as whole pages of 4 KiB, until a datasync of that file that began after it has ended. A datasync of one
///   file makes no other file and no directory entry durable.
/// - A power loss keeps any subset of the pending page writes, in any order. Each page may be in any state that it went
///   through, and may be torn at sectors of 512 bytes. Size changes survive in order (as in a journal) but
///   independently of the data, so a file may contain zeros or old bytes. When very many states are pending, the older
///   ones are forgotten.
/// - Directory entries (created, renamed, removed) are pending until sync_directory of their directory; a prefix of
///   the pending ones survives a power loss.
/// - A failed datasync marks its pages clean: the cache keeps the bytes, the disk keeps the old ones, and no later
///   datasync writes them, unless a page is written to again. It is reported once.
/// - A direct write is pending in the same way until its sync ends, so any of its sectors may survive a power loss. It
///   fails if anything else writes to the file meanwhile.
/// - Space is counted in pages, written or allocated. A write beyond the capacity takes what fits and fails by ENOSPC.
/// - Bits rot (rot), sectors turn bad (fault::touching), and writes land elsewhere or nowhere (fault::misdirect).
/// Directories cost no space; times, owners, permissions and links do not exist. Relative paths start at the root.
/// A mapping shows even bytes that a fault makes unreadable. The environment decides how long I/O takes.
///
/// The same calls give the same outcome with every compiler and on every run.
///
/// Thread safety: none; different disks may be used by different threads.
class disk {
 public:
  /// @param capacity  In bytes; unlimited by default. A file's size is limited to 256 MiB.
  explicit disk(std::uint64_t capacity = std::numeric_limits<std::uint64_t>::max());

  // --- faults
  /// Arms a fault for a later operation that matches it. Several may be armed at once.
  void inject(fault failure);
  /// Makes the `nth` operation from now fail, whatever its kind.
  void fail_operation(std::uint64_t nth, int error_number = EIO);
  /// Disarms all injected faults. The damage that they have done stays.
  void clear_faults();
  /// How many operations met an injected fault.
  [[nodiscard]] std::uint64_t faults_hit() const;

  /// The nth operation from now on (0 is the next) and all after it fail with crashed_error() and change nothing,
  /// except that the pwrite which it hits leaves its first `short_write` bytes in the cache.
  void crash_at(std::uint64_t nth, std::uint64_t short_write = 0);
  /// Makes every operation from now on fail with crashed_error().
  void crash();
  /// Whether crash() was called, or the operation of crash_at() was reached.
  [[nodiscard]] bool crashed() const;

  /// Changes the capacity, also below what is used.
  void set_capacity(std::uint64_t bytes);
  /// The bytes that count against the capacity, in whole pages.
  [[nodiscard]] std::uint64_t used() const;
  /// Empty if the capacity is unlimited.
  [[nodiscard]] std::optional<std::uint64_t> free_space() const;

  /// Whether files that ask from now on may write directly (see environment_file). A disk of its own refuses that, and
  /// the seed decides for a node's disk.
  void allow_direct_writes(bool allows);

  // --- syncs in flight
  /// From now on syncs on disk threads begin and do not end, until release_syncs(). Those of sync_on::caller end.
  void hold_syncs();
  /// Stops holding syncs. The held ones complete in order when the program's executor runs.
  void release_syncs();
  /// The number of syncs that wait for release_syncs().
  [[nodiscard]] std::size_t held_syncs() const;

  // --- history
  /// The number of operations so far. They are counted even without keep_history().
  [[nodiscard]] std::uint64_t operations() const;
  /// The number of operations of one kind so far.
  [[nodiscard]] std::uint64_t operations(op_kind kind) const;
  /// Whether history() and story() show operations from now on. Off by default: it costs more than most operations.
  void keep_history(bool keep);
  /// The operations since keep_history(true).
  [[nodiscard]] const std::vector<op>& history() const;
  /// The last operations, one a line, for a failed test's message.
  [[nodiscard]] std::string story(std::size_t last = 30) const;
  /// Sets a hook that runs at the start of each operation, before faults are matched. It may inspect the disk and call
  /// inject(), crash() and hold_syncs(). It must not use an env of this disk.
  void on_operation(std::function<void(const op&)> hook);

  // --- content (these calls do not count as operations)
  /// The sorted paths of all files. With view::durable, only the names that are certain to survive a power loss.
  [[nodiscard]] std::vector<std::string> files(view contents = view::cached) const;
  /// Whether `path` exists. With view::durable, whether that name is certain to survive a power loss.
  [[nodiscard]] bool exists(const std::string& path, view contents = view::cached) const;
  /// The bytes of a file, if it exists. With view::durable, its durable bytes under its durable name.
  [[nodiscard]] std::optional<std::vector<std::byte>> bytes(const std::string& path,
                                                            view contents = view::cached) const;
  /// Whether `expected` is durable at `offset` of the file. Use it to check that an ack follows a completed sync.
  [[nodiscard]] bool is_durable(const std::string& path, std::uint64_t offset, bytes_view expected) const;
  /// The files that have a durable name in a directory, sorted by name. Empty if the directory does not exist.
  [[nodiscard]] std::vector<std::pair<std::string, durable_file>> durable_files(const std::string& directory) const;
  /// Changes whenever a durable entry of the directory does. 0 if the directory does not exist.
  [[nodiscard]] std::uint64_t durable_version(const std::string& directory) const;
  /// Replaces the file's cached and durable bytes. Creates the file and its directories if needed, durably.
  void replace(const std::string& path, bytes_view bytes);
  /// Flips a bit of the byte at `offset` in the cache, on the disk and in every intermediate state. Throws
  /// std::logic_error if there is no such byte.
  void flip_bit(const std::string& path, std::uint64_t offset, unsigned bit = 0);
  /// Flips a random bit of the durable bytes, to model latent bit rot.
  /// @return the byte's offset; nothing when the file is missing or has no durable byte.
  std::optional<std::uint64_t> rot(const std::string& path, random_stream& random);
  /// Removes a file or a directory tree, as `rm -r` in another process would. Open files stay open.
  void lose(const std::string& path);
  /// Creates a directory and those above it, durably.
  void make_directory(const std::string& path);
  /// Makes everything durable, as sync(2).
  void settle();
  /// A checksum of all cached files and their bytes.
  [[nodiscard]] std::uint64_t fingerprint() const;

  // --- crashes
  // A crash invalidates open files, locks and syncs; an environment must not use them again. Old mappings stay valid
  // but show the new bytes. Counts, the history, the hook and injected faults other than a crash are kept. Syncs are no
  // longer held.

  /// Kills the program. The cache survives, and pending changes stay pending. Copies nothing.
  void crash_process();
  /// Cuts the power. Durable state survives, and `cut` decides about the rest. Copies only pages with pending changes.
  void lose_power(const power_cut& cut);

  // --- images: new disks of the same capacity, without injected faults, counts, history or locks
  /// Returns the state that crash_process() would leave.
  [[nodiscard]] disk process_crash() const;
  /// Returns the state that lose_power() would leave.
  [[nodiscard]] disk power_loss(const power_cut& cut) const;
  /// Returns an image in which `seed` chooses the unsynced data, sizes and names that survive.
  [[nodiscard]] disk power_loss(std::uint64_t seed) const { return power_loss(power_cut::seeded(seed)); }

  using state = detail::disk_state;

 private:
  friend class env;
  friend struct detail::disk_access;
  explicit disk(std::shared_ptr<state> of) : state_(std::move(of)) {}
  std::shared_ptr<state> state_;
};

namespace detail {

/// Gives environments other than sim::env access to the operations of a disk.
struct disk_access {
  static const std::shared_ptr<disk::state>& state_of(disk& of) noexcept { return of.state_; }
};

}  // namespace detail

/// Calls `check(disk& image, const std::string& which)` for states that a crash could leave now: a process crash, the
/// corner cases of a power loss, and random power losses. Checks at most `budget` images, and none twice.
template <class Check>
void for_each_crash_image(const disk& original, std::size_t budget, Check check) {
  constexpr auto none = survives::nothing;
  constexpr auto all = survives::everything;
  struct corner {
    const char* which;
    power_cut cut;
  };
  static const std::array corners = {
      corner{"power loss, only what was synced survives", {none, none, none, 0}},
      corner{"power loss, everything survives", {all, all, all, 0}},
      corner{"power loss, sizes and names survive without data", {none, all, all, 0}},
      corner{"power loss, data survives without names", {all, all, none, 0}},
      corner{"power loss, names survive without data and sizes", {none, none, all, 0}},
      corner{"power loss, data and names survive without sizes", {all, none, all, 0}},
  };
  std::set<std::uint64_t> seen;
  std::size_t shown = 0;
  if (shown < budget) {
    disk image = original.process_crash();
    ++shown;
    check(image, std::string("process crash"));
  }
  // @return whether it was a new one.
  const auto show = [&](const power_cut& cut, const std::string& which) {
    if (shown >= budget) return false;
    disk image = original.power_loss(cut);
    if (!seen.insert(image.fingerprint()).second) return false;
    ++shown;
    check(image, which);
    return true;
  };
  for (const corner& each : corners) show(each.cut, each.which);
  // Stop after a long run of seeds that give no new image.
  std::size_t in_vain = 0;
  for (std::uint64_t seed = 1; shown < budget && in_vain < 30; ++seed) {
    in_vain = show(power_cut::seeded(seed), "power loss, seed " + std::to_string(seed)) ? 0 : in_vain + 1;
  }
}

/// Crashes `program` at each of its operations in turn, on a new disk each time, and checks every image.
/// @param images_per_crash  the budget of for_each_crash_image().
/// @param program  story(disk&): runs to its end or to the crash, and returns the acknowledgements that it got.
/// @param check    void(disk& image, const story&, const std::string& which)
/// @return the number of the program's operations.
template <class Program, class Check>
std::uint64_t for_each_crash(std::size_t images_per_crash, Program program, Check check) {
  for (std::uint64_t at = 0;; ++at) {
    disk crashing;
    crashing.keep_history(true);
    crashing.crash_at(at);
    const auto story = program(crashing);
    std::string where = "crash at the end";
    if (crashing.crashed()) where = "crash at operation " + std::to_string(at);
    for_each_crash_image(crashing, images_per_crash, [&](disk& image, const std::string& which) {
      std::string text = where;
      text.append(", ").append(which).append("\n").append(crashing.story());
      check(image, story, text);
    });
    if (!crashing.crashed()) return at;
  }
}

}  // namespace lockstep::sim

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/disk_impl.hpp"
#endif
