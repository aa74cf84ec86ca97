// inode: the cached and the durable bytes of a simulated file, and the intermediate states that a power loss may leave.
//
// The cached bytes are in one region. Unsynced changes form an undo log, oldest first, with the bytes that each one
// replaced. Undoing them from the newest gives every state that a page went through; the oldest state is the durable
// one. An append replaces nothing and a full sync clears the log, so neither copies a page. Only a crash builds pages.
//
// Pages that a failed sync marked clean are the exception. Undoing cannot give their durable content, so `stale` holds
// it until they are written and synced again.
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/process_wide.hpp"
#include "lockstep/sim/detail/disk_region.hpp"
#include "lockstep/sim/disk_faults.hpp"
#include "lockstep/sim/random.hpp"

#include <algorithm>
#include <array>
#include <atomic>
#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <limits>
#include <map>
#include <memory>
#include <span>
#include <utility>
#include <vector>

namespace lockstep::sim::detail {

using page = std::array<std::byte, page_size>;

constexpr std::uint64_t pages_of(std::uint64_t bytes) { return (bytes + page_size - 1) / page_size; }

/// A bitmap of page numbers.
class page_set {
 public:
  [[nodiscard]] std::uint64_t count() const noexcept { return count_; }
  [[nodiscard]] bool contains(std::uint64_t number) const noexcept {
    return number / 64 < words_.size() && (words_[static_cast<std::size_t>(number / 64)] >> (number % 64) & 1) != 0;
  }
  /// @return whether it is new.
  bool insert(std::uint64_t number) {
    if (contains(number)) return false;
    const auto word = static_cast<std::size_t>(number / 64);
    if (word >= words_.size()) words_.resize(word + 1);
    words_[word] |= std::uint64_t{1} << (number % 64);
    ++count_;
    return true;
  }
  /// Removes `from` and all after it. @return how many there were.
  std::uint64_t cut(std::uint64_t from) {
    const std::uint64_t before = count_;
    for (auto word = static_cast<std::size_t>(from / 64); word < words_.size(); ++word) {
      const bool partly = word == from / 64;
      const std::uint64_t kept = partly ? words_[word] & ((std::uint64_t{1} << (from % 64)) - 1) : 0;
      count_ -= static_cast<std::uint64_t>(std::popcount(words_[word] ^ kept));
      words_[word] = kept;
    }
    return before - count_;
  }
  void clear() noexcept {
    words_.clear();
    count_ = 0;
  }
  /// The number after the last; 0 when empty.
  [[nodiscard]] std::uint64_t end() const noexcept {
    for (std::size_t word = words_.size(); word-- > 0;) {
      if (words_[word] != 0) return word * 64 + 64 - static_cast<std::uint64_t>(std::countl_zero(words_[word]));
    }
    return 0;
  }

 private:
  std::vector<std::uint64_t> words_;
  std::uint64_t count_ = 0;
};

/// Returns a number that is unique within this process.
LOCKSTEP_PROCESS_WIDE inline std::uint64_t unique_number() noexcept {
  constexpr std::uint64_t block = std::uint64_t{1} << 20;  // threads share only the numbers of blocks
  static std::atomic<std::uint64_t> blocks{0};
  thread_local std::uint64_t last = 0;
  if (last % block == 0) last = blocks.fetch_add(1, std::memory_order_relaxed) * block;
  return ++last;
}

struct live_file;

struct inode {
  /// A write, or a truncate that cut bytes off, that no sync has covered.
  struct change {
    std::uint64_t sequence = 0;
    std::uint64_t offset = 0;
    std::uint64_t length = 0;
    std::uint64_t replaced_at = 0;  ///< in `replaced`
    std::uint64_t replaced = 0;     ///< the count of saved bytes; the rest of the range held zeros
    bool cut = false;
    bool lost = false;  ///< marked clean by a failed sync

    [[nodiscard]] std::uint64_t end() const noexcept { return offset + length; }
  };
  struct size_change {
    std::uint64_t sequence = 0;
    std::uint64_t size = 0;
  };

  disk_region cached;
  std::uint64_t size = 0;
  std::uint64_t durable_size = 0;
  std::uint64_t durable_version = unique_number();  // changes whenever the durable bytes do
  std::vector<change> changes;                      // by sequence
  std::vector<std::byte> replaced;                  // the bytes that the changes replaced, in order
  std::vector<size_change> sizes;                   // by sequence
  std::map<std::uint64_t, page> stale;              // by number: durable pages that the changes do not lead back to
  bool any_lost = false;                            // whether any change is `lost`
  std::uint64_t fold_at = first_fold;               // fold() runs when weight() exceeds this
  page_set blocks;                                  // pages that hold space
  std::size_t syncs_in_flight = 0;
  bool is_written_meanwhile = false;  // since the last direct write began
  live_file* owner = nullptr;         // the handle that accounts for the blocks

  inode() = default;
  inode(const inode&) = delete;
  inode& operator=(const inode&) = delete;

  // --- changes

  /// Writes the first `count` bytes of `from`.
  void write(std::uint64_t sequence, std::uint64_t offset, std::span<const bytes_view> from, std::uint64_t count);

  /// Cuts off, or adds zeros. @return how many blocks are free now.
  std::uint64_t truncate(std::uint64_t sequence, std::uint64_t length);
  void grow(std::uint64_t sequence, std::uint64_t end);

  /// Calls `apply(std::byte&, std::size_t i)` on the byte at `offset + i`, in every stored state of that byte.
  template <class Change>
  void alter(std::uint64_t offset, std::uint64_t count, Change apply) {
    durable_version = unique_number();
    const auto alter_some = [&](std::byte* bytes, std::uint64_t at, std::uint64_t end) {
      for (std::uint64_t i = std::max(at, offset); i < std::min(end, offset + count); ++i) {
        apply(bytes[i - at], static_cast<std::size_t>(i - offset));
      }
    };
    alter_some(cached.data(), 0, size);
    for (const change& each : changes) {
      alter_some(replaced.data() + each.replaced_at, each.offset, each.offset + each.replaced);
    }
    for (auto& [number, content] : stale) {
      alter_some(content.data(), number * page_size, std::min((number + 1) * page_size, durable_size));
    }
  }

  /// Replaces the content, durably. Only pages with nonzero bytes take space.
  void become(bytes_view bytes);
  void copy_from(const inode& other);

  // --- syncs

  void make_durable(std::uint64_t up_to);

  /// Handles a failed sync: no later sync writes the changes up to `up_to`.
  void mark_clean(std::uint64_t up_to);

  /// Reads durable bytes; zeros beyond the durable size.
  void read_durable(std::uint64_t offset, mutable_bytes into) const;
  [[nodiscard]] std::vector<std::byte> durable_bytes() const;

  // --- power loss

  /// Replaces the content with the state that survives `cut`, durably.
  void lose_power(const power_cut& cut, random_stream& random);

 private:
  static constexpr std::uint64_t first_fold = std::uint64_t{1} << 20;

  // Change `i` touches page `number`.
  struct touch {
    std::uint64_t number = 0;
    std::size_t i = 0;
    auto operator<=>(const touch&) const = default;
  };
  // A state that a power loss may leave of a page: the one after the first `changes` of the file's changes, with
  // zeros from `cut` on by a later truncate.
  struct candidate {
    std::uint64_t sequence = 0;
    std::size_t changes = 0;
    std::size_t cut = page_size;
    bool lost = false;
  };

  void remember(std::uint64_t sequence, std::uint64_t offset, std::uint64_t length, std::uint64_t nonzero_end,
                bool cut);
  void remember_size(std::uint64_t sequence, std::uint64_t changed);
  void forget_changes();

  // Forgets the first `count` changes.
  void drop(std::size_t count);
  [[nodiscard]] std::uint64_t weight() const noexcept { return replaced.size() + changes.size() * sizeof(change); }

  static bool has_content(const std::byte* from, const std::byte* end);

  // Allocates each page that is not all zeros.
  void give_space();

  // --- windows: `into` shows the file's bytes from `offset` on

  void fill(mutable_bytes into, std::uint64_t offset) const;
  void undo(const change& what, mutable_bytes into, std::uint64_t offset) const;

  // Copies the part of `content` that falls into the window. `at` is its offset in the file.
  static void place(mutable_bytes into, std::uint64_t offset, std::uint64_t at, bytes_view content);

  // --- states of pages

  /// Sorted by page, and then by change.
  [[nodiscard]] std::vector<touch> touches(std::size_t first, std::size_t last) const;

  template <class Visit>  // void(std::uint64_t number, std::span<const touch>), by page
  static void for_each_page(std::span<const touch> all, Visit visit) {
    while (!all.empty()) {
      std::size_t count = 1;
      while (count < all.size() && all[count].number == all.front().number) ++count;
      visit(all.front().number, all.first(count));
      all = all.subspan(count);
    }
  }

  /// The page after the first `count` of the file's changes. `touching` are the changes of that page.
  [[nodiscard]] page state_after(std::size_t count, std::uint64_t number, std::span<const touch> touching) const;
  [[nodiscard]] page durable_page(std::uint64_t number, std::span<const touch> touching) const;
  static std::size_t cut_within(std::uint64_t number, const change& truncate);
  static void cut_page(page& of, std::size_t cut);

  // Runs before a successful sync drops the first `covered` changes. Saves the durable pages that undoing the remaining
  // changes would not give.
  void leave_stale(std::size_t covered);

  // Bounds memory by merging the longest run of older writes into one change per page. This only removes some of the
  // states that a crash could leave.
  void fold();
  void fold(std::size_t first, std::size_t last);

  // --- the state after a power loss

  void become_survivor(const power_cut& cut, random_stream& random);
  void restore_page(std::uint64_t number, const page& content, std::uint64_t kept_size);
  void restore_unchanged_stale_pages(std::uint64_t kept_size);

  /// The states that a power loss may leave, given which truncates survived: the durable one first.
  [[nodiscard]] std::vector<candidate> candidates_of(std::uint64_t number, std::span<const touch> touching,
                                                     std::uint64_t truncated_up_to) const;
  [[nodiscard]] page content_of(const candidate& of, std::uint64_t number, std::span<const touch> touching) const;
  static void tear(page& older, const page& newer, random_stream& random);
};

/// Space that the files of a disk take, from one crash to the next.
struct disk_space {
  std::uint64_t pages_used = 0;
  bool is_past = false;  ///< a crash has ended this incarnation
};

/// A file that a name or an open handle keeps alive; when the last goes, its space is free again.
struct live_file : std::enable_shared_from_this<live_file> {
  live_file(std::shared_ptr<inode> of, std::shared_ptr<disk_space> counted_in)
      : node(std::move(of)), space(std::move(counted_in)) {
    node->owner = this;
  }
  live_file(const live_file&) = delete;
  live_file& operator=(const live_file&) = delete;
  ~live_file() {
    if (node->owner == this) node->owner = nullptr;
    if (is_past()) return;
    space->pages_used -= node->blocks.count();
    node->blocks.clear();
  }
  /// Whether the disk has crashed since this handle was opened. Such a handle must not be used for I/O.
  [[nodiscard]] bool is_past() const noexcept { return space->is_past; }

  std::shared_ptr<inode> node;
  std::shared_ptr<disk_space> space;
};

}  // namespace lockstep::sim::detail

#ifndef LOCKSTEP_SEPARATE_SIMULATOR
#include "lockstep/sim/detail/inode_impl.hpp"
#endif
