// own_changes: finds in the history what became of a node's edits, when it has not got the answer. Pure.
#pragma once

#include "live_files/history.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class own_changes {
 public:
  /// @param past  must not change while this is used. @param after  the edits were sent after that record.
  own_changes(const history& past, node_id author, index_t after) {
    for (auto each = past.all().rbegin(); each != past.all().rend() && each->index > after; ++each) {
      if (each->author == author) events_.emplace(original_of(each->path), &*each);
    }
  }

  /// @param after  this edit was sent after that record. @return nothing: it has had no effect, and may be sent again.
  [[nodiscard]] std::optional<verdict> verdict_on(const edit& sent, index_t after) const {
    const bool keeps_content = sent.is && sent.was && sent.was->has_content_of(*sent.is);
    for (auto [each, end] = events_.equal_range(original_of(sent.path)); each != end; ++each) {
      const event& one = *each->second;
      if (one.index <= after || one.after.has_value() != sent.is.has_value()) continue;
      const bool has_content = sent.is && one.after->has_content_of(*sent.is);
      if (one.path == sent.path && (!sent.is || has_content || keeps_content))
        return verdict{verdict::what::taken, one.index, {}};
      if (has_content && !keeps_content && original_of(one.path) != one.path)
        return verdict{verdict::what::kept_elsewhere, one.index, one.path};
    }
    return std::nullopt;
  }

 private:
  std::multimap<std::string, const event*> events_;  // by the path without the marks of conflicts
};

/// The version that a path has after its edit was taken. @return 0 if the tree has merged other changes into it.
inline index_t version_after(const tree& now, const std::string& path, const item& sent, const verdict& is) {
  const item* const agreed = now.find(path);
  const bool is_merged = agreed && agreed->version == is.version && !agreed->looks_like(sent);
  return is.is == verdict::what::taken && !is_merged ? is.version : 0;
}

}  // namespace lockstep::live_files
