// scanner: compares paths of the folder with what was last seen there, and finds the users' edits.
#pragma once

#include "live_files/deletion_brake.hpp"
#include "live_files/doubts.hpp"
#include "live_files/work_queue.hpp"

namespace lockstep::live_files {

enum class sweep : std::uint8_t {
  routine,      ///< for writes that raise no event; it does not count as waiting
  missed_hints  ///< any path may have changed
};

struct finding {
  edit what;                  ///< without its base. With content_way::beside, the outbox reads the file
  std::optional<stamp> disk;  ///< nothing: a removal
  bool is_young = false;      ///< see known_item

  /// For an item that is there.
  [[nodiscard]] known_item as_known(index_t version) const {
    return {*disk, what.is->hash, version, what.is->target, is_young};
  }
};

/// Thread safety: none.
class scanner {
 public:
  /// @param of, doubted  outlive it.
  scanner(workspace& of, doubts& doubted) : of_(of), doubts_(doubted), path_due_(of.on), hashing_(of.tasks) {}

  /// Schedules a comparison of the path.
  void add(const std::string& path, hint what);
  /// Schedules another read of the file after a pause. @param why  the reason for skipping it until then.
  void retry(const std::string& path, std::uint64_t file_bytes, const std::string& why);
  /// Makes the scanner report the file again, with its content.
  void resend(const std::string& path);
  /// Schedules a comparison of everything that is or was in the folder. Paths with a hint overtake it.
  void add_all(sweep why);

  /// Waits for edits and returns those for one record. Their paths are busy from then on.
  awaitable<std::vector<finding>> next(std::size_t most_bytes);
  /// Whether a finding with its hash is an edit. If not, it is noted as seen.
  bool is_edit(const finding& found);
  /// Whether the other nodes lack a finding's content.
  bool needs_content(const edit& of);

  [[nodiscard]] std::size_t waiting() const noexcept {
    return due_.size() + gone_.size() + (expects_news_ ? listed_.size() : 0);
  }
  /// Paths that are not sent, and why.
  [[nodiscard]] const std::map<std::string, std::string>& skipped() const noexcept { return skipped_; }

 private:
  struct due_path {
    time_point at;
    bool was_written = false;
    bool descends = false;
    std::optional<time_point> growing_since{};  // only while it has had no other hint
    bool has_rested = false;
    bool is_listed = false;
  };
  struct batch {
    std::vector<finding> all;
    std::size_t bytes = 0;
    std::size_t most_bytes = most_record_bytes;
    [[nodiscard]] bool is_full() const { return all.size() >= most_edits || bytes >= most_bytes; }
  };

  [[nodiscard]] time_point next_due() const;
  void find_present(batch& into);
  void find_listed(std::size_t most, batch& into);
  void examine(const std::string& path, const due_path& why, batch& into);
  void examine_listed(const std::string& path, batch& into);
  void find_removed(std::set<std::string>& among, batch& into);
  void collect(finding found, batch& into);
  std::optional<finding> compare(const std::string& path, const due_path& why);
  std::optional<finding> read_file(finding found, const due_path& why);
  [[nodiscard]] std::string former_path(const stamp& folder) const;
  const known_item* find_renamed(const finding& found);
  awaitable<void> hash_renamed(std::string path, stamp disk, time_point rested_at);
  std::optional<finding> find_removal(const std::string& path);
  void skip(const std::string& path, std::error_code why);
  void descend(const std::string& path);
  bool waits_for_children(const std::string& path);
  void note_missing(const std::string& path);
  time_point deletions_released_at();
  [[nodiscard]] std::optional<index_t> earlier_version(const finding& found) const;
  template <class Map>
  void add_below(const Map& paths, const std::string& path);

  workspace& of_;
  doubts& doubts_;
  bell path_due_;
  std::map<std::string, due_path> due_;  // paths with a hint
  std::map<std::string, bool> listed_;   // paths of a scan, and whether it descends into them
  bool expects_news_ = false;            // the scan is more than routine, and may find the new name of a missing file
  std::map<std::string, std::string> skipped_;
  std::set<std::string> with_content_;  // whose content the other nodes no longer have
  std::set<std::string> gone_;          // found missing
  time_point gone_since_{};
  deletion_brake brake_;
  std::set<std::string> renamed_;  // the old paths of files in the record that is being made
  std::set<std::string> going_;    // removed by that record
  work_queue hashing_;
  // The inodes of renamed files, with the old paths whose removal waits for the hash.
  std::multimap<std::uint64_t, std::set<std::string>> being_hashed_;
};

}  // namespace lockstep::live_files
