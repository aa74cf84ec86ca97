#include "live_files/old_versions.hpp"

#include "live_files/reading.hpp"

#include <algorithm>

namespace lockstep::live_files {

awaitable<void> old_versions::tidy() {
  const std::pair now(of_.on.applied(), of_.contents.bytes());
  if (std::exchange(tidied_at_, now) != now) {
    const std::vector<prefix> likely = likely_prefixes();
    for (const prefix& each : likely) co_await drop_if_prefix(each);
  }
  const std::uint64_t limit = of_.options.history_bytes;
  std::optional<std::map<content_hash, std::uint64_t>> surplus;  // computed only if something has to go
  of_.contents.trim(limit, std::bind_front(&old_versions::worth_of, this), [&](const content_hash& hash) {
    if (!surplus) surplus = of_.files.past().surplus(limit / 8, std::bind_front(&store::room_of, &of_.contents));
    const auto found = surplus->find(hash);
    return found == surplus->end() ? 0 : found->second;
  });
}

store::worth old_versions::worth_of(const content_hash& hash) const {
  if (transfers_.is_pinned(hash)) return store::worth::needed;
  if (!of_.files.all().has_content(hash)) return store::worth::old_version;
  return of_.known.files_with(hash).empty() ? store::worth::needed : store::worth::duplicate;
}

bool old_versions::is_stored_old_version(const content_hash& hash) const {
  return of_.contents.room_of(hash) != 0 && worth_of(hash) == store::worth::old_version;
}

/// Pairs each stored version with the next stored one, if the file has only grown in between. The oldest come first.
std::vector<old_versions::prefix> old_versions::likely_prefixes() {
  std::vector<prefix> found;
  std::set<content_hash> still_rewritten;
  std::map<std::string_view, content_hash> next_stored;
  const auto& events = of_.files.past().all();
  for (auto each = events.rbegin(); each != events.rend(); ++each) {
    if (!keeps_or_adds_bytes(*each) || each->before->size <= store::room_for(0)) {
      next_stored.erase(each->path);
      continue;
    }
    if (is_stored_old_version(each->after->hash)) next_stored[each->path] = each->after->hash;
    const auto longer = next_stored.find(each->path);
    const content_hash& hash = each->before->hash;
    if (longer == next_stored.end() || longer->second == hash || !is_stored_old_version(hash)) continue;
    if (rewritten_.contains(hash)) {
      still_rewritten.insert(hash);
    } else {
      found.push_back({hash, each->before->size, longer->second});
    }
  }
  rewritten_ = std::move(still_rewritten);
  std::reverse(found.begin(), found.end());
  return found;
}

awaitable<void> old_versions::drop_if_prefix(prefix one) {
  const file_ptr longer = of_.contents.open(one.longer);
  if (!longer) co_return;
  const std::optional<file_digest> start = co_await digest_of(longer, one.size);
  if (!start || start->hash != one.hash) {
    rewritten_.insert(one.hash);
    co_return;
  }
  if (of_.options.syncs) co_await longer->sync();
  if (is_stored_old_version(one.hash) && is_stored_old_version(one.longer)) of_.contents.drop(one.hash);
}

}  // namespace lockstep::live_files
