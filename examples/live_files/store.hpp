// store: file contents by their hash, in the node's own directory: those that wait to be placed, and old versions.
//
//   stage/HASH       a kept content
//   stage/new-HASH   a fresh content
//   stage/part-HASH  a transfer that can be resumed
//   stage/tmp-N      on its way into or out of the user's folder
//   stage/restored   marks a replaced folder until its items are compared (doubts.hpp)
//   stage/upload-N   from the pieces of older versions' log records
#pragma once

#include "live_files/placing.hpp"

#include <algorithm>
#include <functional>
#include <map>
#include <set>

namespace lockstep::live_files {

/// Thread safety: none.
class store {
 public:
  enum class use : std::uint8_t {
    fresh,  ///< written by this process, to be moved into the folder
    kept,   ///< stays in the store. It is only copied, and checked then: a user or a power loss may have changed it
  };
  /// trim() drops contents in this order.
  enum class worth : std::uint8_t { duplicate, old_version, needed };

  /// @param state  outlives it. @throws system_error.
  explicit store(folder& state);

  /// Stores a content. If writing fails, as on a full disk, it stays in memory until flush().
  void put(const content_hash& hash, bytes_view content, use is);
  void add_piece(std::uint64_t upload, std::uint64_t offset, bytes_view bytes);
  void finish(std::uint64_t upload, const content_hash& hash, std::uint64_t size);
  /// Takes over the file at `from`.
  void keep(const content_hash& hash, const std::string& from, use is);
  /// Turns a fresh content into a kept one.
  void retain(const content_hash& hash);
  /// The same for a content that is synced. It replaces an older copy, which a crash may have left unsynced.
  void retain_synced(const content_hash& hash);
  /// Takes over the file at a temporary path, and reads it to learn its hash.
  void rescue(const std::string& from);
  /// The same for all that the last incarnation has left. Until then they show how far its placements came.
  void rescue_all();

  [[nodiscard]] bool has_fresh(const content_hash& hash) const;
  /// @return null: it is not here.
  [[nodiscard]] file_ptr open(const content_hash& hash) const;
  /// Moves a fresh content to a temporary path. @throws system_error.
  side_path take(const content_hash& hash);
  side_path temporary();
  /// @throws system_error.
  side_path temporary_with(bytes_view content);
  [[nodiscard]] static std::string partial_path(const content_hash& hash);

  [[nodiscard]] static std::uint64_t room_for(std::uint64_t size) { return std::max<std::uint64_t>(size, 4096); }
  /// What a content counts towards bytes(); 0: it is not here.
  [[nodiscard]] std::uint64_t room_of(const content_hash& hash) const;
  void drop(const content_hash& hash);
  /// Drops contents while those that are not needed take more than `most_bytes`. Among those of equal worth, the
  /// highest surplus goes first, and then the oldest.
  void trim(std::uint64_t most_bytes, const std::function<worth(const content_hash&)>& worth_of,
            const std::function<std::uint64_t(const content_hash&)>& surplus_of);
  /// Removes unfinished transfers that were last written before that time.
  void drop_partials(std::int64_t before_ns);
  [[nodiscard]] std::set<content_hash> hashes() const;
  [[nodiscard]] std::uint64_t bytes() const noexcept { return bytes_; }

  /// @return whether all contents from put() are written now.
  bool flush();
  awaitable<void> sync() { return state_.sync_all(); }

 private:
  using slot = std::pair<content_hash, use>;
  struct entry {
    std::uint64_t size;
    std::int64_t since_ns;
    [[nodiscard]] std::uint64_t bytes() const { return room_for(size); }
  };
  static std::string stored_path(const slot& at);
  void keep_if_whole(const std::string& partial);
  void list(const slot& at, const stamp& file);
  void unlist(const slot& at);
  void erase(const slot& at);

  folder& state_;
  std::map<slot, entry> files_;
  std::map<content_hash, std::string> unwritten_;
  std::uint64_t bytes_ = 0;
  std::uint64_t last_temporary_ = 0;
};

}  // namespace lockstep::live_files
