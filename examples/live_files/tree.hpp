// tree: the replicated items of the shared folder. It applies each edit as merge.hpp says. Pure.
//
// A path is relative to the folder, with '/' between its parts.
#pragma once

#include <lockstep/base/ids.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

namespace lockstep::live_files {

enum class item_kind : std::uint8_t { other = 0, file = 1, folder = 2, link = 3 };

/// XXH3-128 of a file's content.
struct content_hash {
  std::uint64_t low = 0;
  std::uint64_t high = 0;
  friend auto operator<=>(const content_hash&, const content_hash&) = default;
};

struct item {
  item_kind kind = item_kind::file;
  std::uint32_t mode = 0;        ///< permission bits; 0 for links
  std::int64_t modified_ns = 0;  ///< since 1970; for files only
  std::uint64_t size = 0;        ///< of files
  content_hash hash;             ///< of files
  std::string target;            ///< of links
  index_t version = 0;           ///< the index of the record that wrote it
  node_id author = 0;
  index_t after = 0;  ///< for old_records.hpp: the last version that its author got from another node

  /// Whether both have the same bytes, whatever their attributes.
  [[nodiscard]] bool has_content_of(const item& other) const {
    return kind == other.kind && size == other.size && hash == other.hash && target == other.target;
  }
  /// Whether both are equal in a folder.
  [[nodiscard]] bool looks_like(const item& other) const {
    return has_content_of(other) && mode == other.mode && modified_ns == other.modified_ns;
  }
};

inline bool is_wider(const item& one, const item& than) { return (one.mode & ~than.mode & 0777U) != 0; }

/// How a file's content comes with an edit.
enum class content_way : std::uint8_t {
  known,   ///< the tree has a file with the same content, or there is none
  inside,  ///< in edit::content
  pieces,  ///< in earlier records, under old_edit::upload; written by older versions only
  beside,  ///< a majority holds it (transfers.hpp)
};

/// A change that a node has found in its folder.
struct edit {
  std::string path;
  index_t base = 0;        ///< the version that this node had there before; 0: none
  std::optional<item> is;  ///< nothing: it was removed
  content_way way = content_way::known;
  std::string content;        ///< of a new folder: the path from which it was renamed, if any
  std::optional<item> was{};  ///< what its folder had there before, also if that was no version of the tree
  bool is_anew = false;       ///< a user has put another item there, though perhaps with the same content
};

/// Edits of one node. New items come before removals, so that a renamed file keeps its content.
struct change {
  node_id author = 0;
  std::vector<edit> edits;
  /// Of the folders above the edits, which another node may have removed. Left out if it is default_folder_mode.
  std::map<std::string, std::uint32_t> folder_modes{};
  /// How far log time is ahead of the author's wall clock. Log time never goes back, so a clock that was wrong once
  /// leaves it wrong.
  std::int64_t clock_error_ns = 0;
};

/// Limits of one change, so that it does not delay other edits for long. Long links allow more bytes.
inline constexpr std::size_t most_edits = 1000;
inline constexpr std::size_t most_record_bytes = 192 * 1024;
inline std::size_t bytes_of(const edit& one) {
  return one.path.size() + one.content.size() + (one.is ? one.is->target.size() : 0) +
         (one.was ? one.was->target.size() : 0);
}

/// The mode of a missing folder that the tree makes for an item.
inline constexpr std::uint32_t default_folder_mode = 0755;

/// One step of the tree.
struct difference {
  std::string path;
  std::optional<item> before;
  std::optional<item> after;
};

/// The outcome of an edit.
struct verdict {
  enum class what : std::uint8_t {
    taken,           ///< the tree has merged it into `version` at its path
    kept_elsewhere,  ///< another edit was first: it is at `path` now
    dropped,         ///< another node has removed or rewritten the item, or the path is invalid
    needs_content,   ///< the tree no longer has this content: resend the edit with it
  };
  what is = what::taken;
  index_t version = 0;
  std::string path;
};

struct merged;

/// Thread safety: none.
class tree {
 public:
  using items = std::map<std::string, item>;

  /// Applies a change deterministically.
  /// @param at  the record's index, which becomes the version of the changed items.
  /// @param changed  gets each step.
  /// @param widened  gets the paths at which a merge has given more rights than a user had.
  std::vector<verdict> apply(const change& of, index_t at, std::vector<difference>& changed,
                             std::vector<std::string>& widened);
  /// The same by the rules of old_records.hpp.
  std::vector<verdict> apply_old(const change& of, index_t at, std::vector<difference>& changed);

  [[nodiscard]] const item* find(const std::string& path) const;
  /// 0 unless the item at `path` looks like that one.
  [[nodiscard]] index_t version_of(const std::string& path, const item& like) const;
  [[nodiscard]] bool has_content(const content_hash& hash) const { return contents_.contains(hash); }
  /// Counts the files with that content.
  [[nodiscard]] std::size_t count(const content_hash& hash) const {
    const auto found = contents_.find(hash);
    return found == contents_.end() ? 0 : found->second;
  }
  [[nodiscard]] const items& all() const noexcept { return items_; }
  /// The paths whose last part is a conflict name.
  [[nodiscard]] const std::set<std::string>& conflicts() const noexcept { return conflicts_; }
  /// A path for a conflict copy, named after the record `at` or an earlier one.
  [[nodiscard]] std::string free_conflict_path(const std::string& original, node_id author, index_t at) const;
  /// Replaces all items with those of a snapshot.
  void replace(items by);

 private:
  struct context {
    const change& of;
    index_t at;
    std::vector<difference>& changed;
    std::vector<std::string>& widened;
  };

  std::vector<verdict> apply_each(verdict (tree::*rule)(const edit&, const context&), const context& by);
  verdict apply_edit(const edit& wanted, const context& by);
  verdict apply_old_edit(const edit& wanted, const context& by);
  verdict put(const edit& wanted, merged result, const context& by);
  verdict remove(const std::string& path, const context& by);
  std::string make_parents(std::string path, const context& by);
  [[nodiscard]] std::string copy_beside(const std::string& path, const item& like, const context& by) const;
  [[nodiscard]] bool has_children(const std::string& path) const;
  [[nodiscard]] bool would_orphan(const std::string& path, const item& next) const;
  void set(const std::string& path, item to, const context& by);
  void erase(items::iterator at);
  void note_if_conflict(const std::string& path);

  items items_;
  std::map<content_hash, std::size_t> contents_;  // the number of files with each content
  std::set<std::string> conflicts_;
};

/// Whether `text` is a valid path that stays within the folder.
bool is_path(const std::string& text);

inline std::string join_path(const std::string& above, const std::string& name) {
  return above.empty() ? name : above + "/" + name;
}
/// "" for an item of the folder itself.
inline std::string parent_of(const std::string& path) {
  const std::size_t slash = path.rfind('/');
  return path.substr(0, slash == std::string::npos ? 0 : slash);
}
/// Whether `path` is `top` or below it. "" is the whole folder.
inline bool is_within(const std::string& path, const std::string& top) {
  return top.empty() || (path.starts_with(top) && (path.size() == top.size() || path[top.size()] == '/'));
}

/// "notes (conflict node2 1234).txt": at most 255 bytes long, as a name must be.
std::string conflict_name(const std::string& name, node_id author, index_t at);
/// The path without what conflict_name() has added to its parts.
std::string original_of(std::string path);

}  // namespace lockstep::live_files
