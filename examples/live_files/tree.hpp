// tree: what all nodes agree on, the items of the shared folder. It decides which of two edits keeps the name. Pure.
//
// A path is relative to the folder, with '/' between its parts.
#pragma once

#include <lockstep/core/ids.hpp>

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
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
  std::uint32_t mode = 0;        ///< permission bits; 0 of links
  std::int64_t modified_ns = 0;  ///< since 1970; 0 of all but files
  std::uint64_t size = 0;        ///< of files
  content_hash hash;             ///< of files
  std::string target;            ///< of links
  index_t version = 0;           ///< the log's record by which it came
  node_id author = 0;
  index_t after = 0;  ///< what its author had last from another node; all versions since are its own

  /// Whether both have the same bytes, whatever their attributes.
  [[nodiscard]] bool has_content_of(const item& other) const {
    return kind == other.kind && size == other.size && hash == other.hash && target == other.target;
  }
  /// Whether both are equal in a folder.
  [[nodiscard]] bool looks_like(const item& other) const {
    return has_content_of(other) && mode == other.mode && modified_ns == other.modified_ns;
  }
};

/// How a file's content comes with an edit.
enum class content_way : std::uint8_t {
  known,   ///< the tree has a file with the same content, or there is none
  inside,  ///< in edit::content
  pieces,  ///< in earlier records, under edit::upload; written by older versions only
  beside,  ///< a majority holds it (transfers.hpp)
};

/// What a node has found in its folder.
struct edit {
  std::string path;
  index_t base = 0;        ///< the version that this node had there before; 0: none
  std::optional<item> is;  ///< nothing: it was removed
  content_way way = content_way::known;
  std::string content;
  std::uint64_t upload = 0;
  std::uint64_t pieces = 0;  ///< how many; zeros need none
};

/// Edits of one node. New items come before those that were removed: a file that was renamed keeps its content so.
struct change {
  node_id author = 0;
  std::vector<edit> edits;
};

/// Limits of one change, so that no heartbeat waits long behind it.
inline constexpr std::size_t most_edits = 1000;
inline constexpr std::size_t most_record_bytes = 192 * 1024;
inline std::size_t bytes_of(const edit& one) {
  return one.path.size() + one.content.size() + (one.is ? one.is->target.size() : 0);
}

/// One step of the tree.
struct difference {
  std::string path;
  std::optional<item> before;
  std::optional<item> after;
};

/// What became of an edit.
struct verdict {
  enum class what : std::uint8_t {
    taken,           ///< it is what the tree has at its path, as `version`
    kept_elsewhere,  ///< another edit was first: it is at `path` now
    dropped,         ///< a removal of what another node has changed meanwhile; or its path is none
    needs_content,   ///< the tree no longer has a file with this content: to be sent again with it
  };
  what is = what::taken;
  index_t version = 0;
  std::string path;
};

/// Thread safety: none.
class tree {
 public:
  using items = std::map<std::string, item>;

  /// The same on every node. @param at  the record's index, which becomes the version of what changes.
  /// @param changed  gets each step.
  std::vector<verdict> apply(const change& of, index_t at, std::vector<difference>& changed);

  [[nodiscard]] const item* find(const std::string& path) const;
  [[nodiscard]] bool has_content(const content_hash& hash) const { return contents_.contains(hash); }
  /// Files with that content.
  [[nodiscard]] std::size_t count(const content_hash& hash) const {
    const auto found = contents_.find(hash);
    return found == contents_.end() ? 0 : found->second;
  }
  [[nodiscard]] const items& all() const noexcept { return items_; }
  /// For a snapshot's.
  void replace(items by);

 private:
  struct context {
    node_id author;
    index_t at;
    std::vector<difference>& changed;
  };

  verdict put(const edit& wanted, const context& by);
  verdict remove(const edit& wanted, const context& by);
  std::string make_parents(std::string path, const context& by);
  [[nodiscard]] static bool is_current(const edit& of, const item* now, const context& by);
  [[nodiscard]] bool is_free_for(const item& wanted, const edit& as, const item* now, const context& by) const;
  [[nodiscard]] std::string copy_beside(const std::string& path, const item& like, const context& by) const;
  [[nodiscard]] bool has_children(const std::string& path) const;
  void set(const std::string& path, item to, const context& by);
  void erase(items::iterator at);

  items items_;
  std::map<content_hash, std::size_t> contents_;  // files that have it
};

/// Whether it leads to a place within the folder, and nowhere else.
bool is_path(const std::string& text);

inline std::string join_path(const std::string& above, const std::string& name) {
  return above.empty() ? name : above + "/" + name;
}
/// Whether `path` is `top` or lies below it. "" is the whole folder.
inline bool is_within(const std::string& path, const std::string& top) {
  return top.empty() || (path.starts_with(top) && (path.size() == top.size() || path[top.size()] == '/'));
}

/// "notes (conflict node2 1234).txt": at most 255 bytes long, as a name must be.
std::string conflict_name(const std::string& name, node_id author, index_t at);

}  // namespace lockstep::live_files
