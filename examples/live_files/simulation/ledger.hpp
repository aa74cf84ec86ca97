// ledger: what the users of the simulated folders have done with each text. No two saves have the same text.
#pragma once

#include "live_files/reading.hpp"

#include <map>
#include <set>

namespace lockstep::live_files {

/// Everything at and below `path`, with hashes.
inline tree::items items_in(const folder& of, const std::string& path = "") {
  tree::items all;
  if (const std::optional<stamp> is = of.look(path); is && !path.empty()) {
    item& one = all[path] = item_of(*is);
    if (is->kind == item_kind::file) one.hash = hash_at_once(*of.open(path));
    if (is->kind == item_kind::link) one.target = of.target_of(path);
  }
  for (const std::string& name : of.list(path)) all.merge(items_in(of, join_path(path, name)));
  return all;
}

/// The contents of `all` that are not in `now`.
inline std::set<content_hash> missing_from(const folder& now, const tree::items& all) {
  std::set<content_hash> missing;
  for (const auto& [path, each] : all) missing.insert(each.hash);
  for (const auto& [path, each] : items_in(now)) missing.erase(each.hash);
  return missing;
}

/// The contents of which `now` has fewer copies than `all`.
inline std::set<content_hash> thinned_out_in(const folder& now, const tree::items& all) {
  std::multiset<content_hash> missing;
  for (const auto& [path, each] : all) missing.insert(each.hash);
  for (const auto& [path, each] : items_in(now)) (void)missing.extract(each.hash);
  return {missing.begin(), missing.end()};
}

/// The first part of a path. A conflict copy counts as its original.
inline std::string top_of(const std::string& path) { return original_of(path.substr(0, path.find('/'))); }

struct ledger {
  std::map<content_hash, std::string> saved;  ///< each text, and where it was saved
  std::set<content_hash> given_up;            ///< overwritten or deleted by a user
  std::set<content_hash> discarded;           ///< lost with a replaced folder, which is no deletion
  std::multiset<content_hash> outside;        ///< moved out of a folder, and not put back
  std::set<content_hash> cut_off;             ///< taken from a folder by a power loss

  std::set<std::pair<content_hash, std::string>> given_up_at;
  std::map<content_hash, content_hash> successor_of;  ///< a text, and the last one that its user gave up at that path
  std::set<content_hash> moved;                       ///< a user has renamed it, or written it again
  std::set<content_hash> in_doubt;                    ///< handled in a folder whose node then lost track of that
};

}  // namespace lockstep::live_files
