// seen: the item that a node last found or put at each path of its folder. A difference from it is a user's edit.
//
// It is kept over restarts in a journal, together with notes of what the node is about to do. After a power loss the
// journal may be ahead of the folder, so the paths that changed since the file system's last sync are in doubt then.
// unfinished.hpp ends both at the next start.
#pragma once

#include "live_files/folder.hpp"

#include <functional>
#include <map>
#include <set>

namespace lockstep::live_files {

struct known_item {
  stamp disk;
  content_hash hash;      ///< of files
  index_t version = 0;    ///< of the tree's item that this is; 0: the tree has another one there, or none
  std::string target{};   ///< of links
  bool is_young = false;  ///< the stamp was so new that another write may have left it the same

  [[nodiscard]] item as_item() const;
  friend bool operator==(const known_item&, const known_item&) = default;
};

/// The edit that leads from one to the other, without its content.
edit edit_between(const std::string& path, const known_item* was, const std::optional<known_item>& is);

/// What a node is about to do with a path.
struct work_note {
  enum class of : std::uint8_t { send, placement };

  of is = of::send;
  std::optional<known_item> next;  ///< what is known there afterwards
  index_t after = 0;               ///< of a send: the last record that was applied before
  std::string side{};              ///< of a placement: the temporary path that it moves items from or to, if any
  stamp stage{};                   ///< the folder of that path; without one, the renamed folder that brings the item
};

/// Thread safety: none.
class seen {
 public:
  using items = std::map<std::string, known_item>;

  /// What a path had at some time.
  struct state {
    std::optional<known_item> is;
    bool is_placed = false;  ///< by this node, and not by a user
    std::uint64_t round = 0;
  };
  using states = std::map<std::string, std::vector<state>>;

  /// Takes each record of the journal, before begin().
  void load(bytes_view bytes);
  /// Appends to the journal, or returns false if that has no room. It is set before begin().
  std::function<bool(bytes_view record)> append;
  /// Tells how far the group's log is applied. It is set before begin().
  std::function<index_t()> applied;
  void begin(const folder& of);
  /// Earlier records can be dropped after a rewrite() of each of these, in order, and then a checkpoint(). Other calls
  /// may intervene. No path may be in doubt.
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

  // Each of these ends the path's note and its doubt.
  void set(const std::string& path, const known_item& now);
  void erase(const std::string& path);
  /// The file `sent` has moved from `path` to its conflict copy. @param placed  was there, and is at `path` now; or
  /// null.
  void swap_with_copy(const std::string& path, const known_item* placed, const std::string& copy,
                      const known_item& sent);
  /// The node may act once the journal has stored the note, and as long as notes() has it.
  void note(const std::string& path, work_note next);
  void drop_note(const std::string& path);
  [[nodiscard]] const std::map<std::string, work_note>& notes() const noexcept { return notes_; }
  /// Whether the last incarnation was of a release that wrote no notes. It stays so until begin_notes().
  [[nodiscard]] bool lacks_notes() const noexcept { return !has_notes_; }
  void begin_notes();

  /// How far the group's log was applied at the last record. An older tree must not be compared with this.
  [[nodiscard]] index_t upto() const noexcept { return upto_; }
  /// Whether the records are about this folder, and not about an earlier one at its path.
  [[nodiscard]] bool describes(const folder& it) const;

  /// The paths that a power loss may have set back, each with its states since the last sync, the oldest first.
  [[nodiscard]] const states& doubts() const noexcept { return doubts_; }
  /// Syncs the file system if paths were noted since the last time, and notes that.
  awaitable<void> checkpoint(folder& of);

 private:
  struct record {
    std::string path;  // empty: the folder itself
    std::optional<known_item> now;
    index_t upto = 0;
    std::uint64_t round = 0;   // of a path: when it was noted; of the folder: the last round that is durable
    std::string boot_id;       // of the folder
    bool is_in_doubt = false;  // written by releases up to 0.4.0 only
    std::optional<work_note> note{};
    bool has_notes = false;  // of the folder
  };

  void take(const record& next);
  void take_root(const record& next);
  void add_state(const record& next);
  void write(record next);
  void offer(const record& next);
  [[nodiscard]] record root_record() const;
  [[nodiscard]] std::optional<known_item> copy_of(const std::string& path) const;

  items items_;
  std::set<std::pair<content_hash, std::string>> files_;
  std::set<std::pair<std::uint64_t, std::string>> inodes_;
  std::map<std::string, work_note> notes_;
  bool has_notes_ = true;
  stamp root_;
  index_t upto_ = 0;

  std::string boot_id_;
  std::uint64_t round_ = 1;
  std::uint64_t durable_round_ = 0;
  states unsynced_;
  states doubts_;
  std::set<std::string> refused_;  // whose last record is not in the journal
};

}  // namespace lockstep::live_files
