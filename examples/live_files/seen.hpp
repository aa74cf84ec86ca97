// seen: the item that a node last found or put at each path of its folder. A difference from it is a user's edit.
//
// It is kept over restarts as an unsynced journal. After a power loss the journal may be ahead of the folder, so the
// paths that were noted since the file system's last sync are in doubt then.
#pragma once

#include "live_files/folder.hpp"

#include <functional>
#include <map>
#include <set>

namespace lockstep::live_files {

struct known_item {
  stamp disk;
  content_hash hash;    ///< of files
  index_t version = 0;  ///< of the tree's item that this is; 0: it is in the tree under another name, or not at all
};

/// Thread safety: none.
class seen {
 public:
  using items = std::map<std::string, known_item>;

  /// Takes each record of the journal, before begin().
  void load(bytes_view bytes);
  /// Appends to the journal, or returns false if that has no room. It is set before begin().
  std::function<bool(bytes_view record)> append;
  /// Tells how far the group's log is applied. It is set before begin().
  std::function<index_t()> applied;
  void begin(const folder& of);
  /// Earlier records can be dropped once rewrite() was called for each of these, in order. Other calls may intervene.
  [[nodiscard]] std::vector<std::string> paths_to_rewrite() const;
  void rewrite(const std::string& path);
  /// Appends what the journal has refused, as far as it has room now.
  void retry_refused();
  /// Whether the journal has every change.
  [[nodiscard]] bool is_written() const noexcept { return refused_.empty(); }

  [[nodiscard]] const known_item* find(const std::string& path) const;
  [[nodiscard]] const items& all() const noexcept { return items_; }
  /// Some of the files with that content.
  [[nodiscard]] std::vector<std::string> files_with(const content_hash& hash) const;
  /// Hard links, or where a renamed file was before.
  [[nodiscard]] std::vector<std::string> paths_of(std::uint64_t inode) const;

  void set(const std::string& path, const known_item& now);
  void erase(const std::string& path);

  /// How far the group's log was applied at the last record. An older tree must not be compared with this.
  [[nodiscard]] index_t upto() const noexcept { return upto_; }
  /// Whether the records are about this folder, and not about an earlier one at its path.
  [[nodiscard]] bool describes(const folder& it) const;

  /// A path stays in doubt until its next set() or erase().
  [[nodiscard]] bool is_in_doubt(const std::string& path) const { return in_doubt_.contains(path); }
  /// Syncs the file system if paths were noted since the last time, and notes that.
  awaitable<void> checkpoint(folder& of);

 private:
  struct record {
    std::string path;  // empty: the folder itself
    std::optional<known_item> now;
    index_t upto = 0;
    std::uint64_t round = 0;  // of a path: when it was noted; of the folder: the last round that is durable
    std::string boot_id;      // of the folder
    bool is_in_doubt = false;
  };

  void take(const record& next);
  void write(record next);
  void offer(const record& next);
  [[nodiscard]] record root_record() const;

  items items_;
  std::set<std::pair<content_hash, std::string>> files_;
  std::set<std::pair<std::uint64_t, std::string>> inodes_;
  stamp root_;
  index_t upto_ = 0;

  std::string boot_id_;
  std::uint64_t round_ = 1;
  std::uint64_t durable_round_ = 0;
  std::map<std::string, std::uint64_t> unsynced_;  // with the round
  std::set<std::string> in_doubt_;
  std::set<std::string> refused_;  // whose last record is not in the journal
};

}  // namespace lockstep::live_files
