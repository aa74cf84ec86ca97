// The records of releases up to 0.4.0. A group writes them until all its nodes know the new ones.
//
// Such an edit names only the index of its base, and replaces any item that its own node has written since. The rules
// for them are in old_records.cpp too.
#pragma once

#include "live_files/tree.hpp"

namespace lockstep::live_files {

struct old_edit {
  std::string path;
  index_t base = 0;
  std::optional<item> is;
  content_way way = content_way::known;
  std::string content;
  std::uint64_t upload = 0;  ///< of content_way::pieces
  std::uint64_t pieces = 0;
};

struct old_change {
  node_id author = 0;
  std::vector<old_edit> edits;
};

/// The result is for tree::apply_old().
change from_old(const old_change& of);

/// A change as an old record. It is merged with this node's tree first, so the old rules decide only about the edits
/// that other nodes commit meanwhile.
class old_proposal {
 public:
  /// @param applied  the last record that `now` has.
  old_proposal(const change& of, const tree& now, index_t applied);

  [[nodiscard]] const old_change& record() const noexcept { return record_; }
  /// Turns the verdicts on record() into those on the change.
  [[nodiscard]] std::vector<verdict> verdicts(const std::vector<verdict>& on_record) const;

 private:
  struct fate {
    std::optional<std::size_t> position;  // in the record
    verdict otherwise;                    // without a position, or with the path of a conflict copy
  };

  void add_folders(const change& of, const tree& now);
  fate add(const edit& wanted, const tree& now, index_t applied);

  old_change record_;
  std::vector<fate> fates_;
};

}  // namespace lockstep::live_files
