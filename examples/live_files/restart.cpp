// What a replica takes over from its last incarnation, once its tree is current.
#include "live_files/replica.hpp"
#include "live_files/unfinished.hpp"

#include <algorithm>

namespace lockstep::live_files {

/// Contents that were held for another node before the restart may still be committed.
void replica::pin_unknown_contents() {
  std::set<content_hash> unknown = space_.contents.hashes();
  for (const auto& [path, each] : space_.files.all().all()) unknown.erase(each.hash);
  for (const event& each : space_.files.past().all()) {
    if (each.before) unknown.erase(each.before->hash);
  }
  for (const content_hash& each : unknown) transfers_.pin(each);
}

awaitable<void> replica::settle_last_incarnation() {
  seen& known = space_.known;
  const bool was_busy = !known.notes().empty() || !known.doubts().empty();
  if (std::ranges::any_of(known.notes(), [](const auto& each) { return each.second.is == work_note::of::send; }))
    co_await space_.changes.fence(space_.options.id);
  const machine& files = space_.files;
  co_await settle_unfinished(known, files.all(), files.past(), space_.options.id, space_.users, space_.state);
  // An ignored path is forgotten, so that it does not count as deleted when its pattern is dropped.
  std::vector<std::string> ignored;
  for (const auto& [path, each] : known.all()) {
    if (space_.ignores(path, each.disk.kind)) ignored.push_back(path);
  }
  for (const std::string& path : ignored) known.erase(path);
  co_await doubts_.check_files();
  if (was_busy) co_await space_.journal.store();
  space_.contents.rescue_all();
  if (was_busy) look_at_everything();
}

}  // namespace lockstep::live_files
