// old_versions: keeps the store within --history, so that a busy file takes little of it.
//
// A version that a later, stored one begins with is not stored itself: it is read from the start of that one.
#pragma once

#include "live_files/transfers.hpp"

namespace lockstep::live_files {

/// Thread safety: none.
class old_versions {
 public:
  /// @param of, contents  outlive it.
  old_versions(workspace& of, const transfers& contents) : of_(of), transfers_(contents) {}

  /// Call it regularly, one call at a time. @throws system_error.
  awaitable<void> tidy();

 private:
  struct prefix {
    content_hash hash;
    std::uint64_t size;
    content_hash longer;
  };

  [[nodiscard]] store::worth worth_of(const content_hash& hash) const;
  [[nodiscard]] bool is_stored_old_version(const content_hash& hash) const;
  std::vector<prefix> likely_prefixes();
  awaitable<void> drop_if_prefix(prefix one);

  workspace& of_;
  const transfers& transfers_;
  std::set<content_hash> rewritten_;             // the next version is longer, but begins differently
  std::pair<index_t, std::uint64_t> tidied_at_;  // the applied index, and the size of the store
};

}  // namespace lockstep::live_files
