// A replica's rpc methods.
#include "live_files/replica.hpp"
#include "live_files/restore.hpp"

namespace lockstep::live_files {

using namespace std::chrono_literals;

missing_files replica::missing_up_to(index_t index) const {
  missing_files found;
  found.has_applied = space_.on.applied() >= index;
  if (!found.has_applied) return found;
  for (const auto& [path, each] : space_.files.all().all()) {
    if (each.kind != item_kind::file || each.version > index || space_.ignores(path, each.kind)) continue;
    if (!space_.known.files_with(each.hash).empty() || space_.contents.has_fresh(each.hash)) continue;
    if (++found.count == 1) found.first = path;
  }
  return found;
}

awaitable<void> replica::answer(method asked, bytes_view arguments, byte_buffer& result) {
  const restored which = asked == restore_method || asked == preview_method ? restored::all : restored::only_deleted;
  if (asked == content_method) {
    transfers_.read_block(decoded<content_request>(arguments), result);
    space_.on.on_block_served();
  } else if (asked == sums_method) {
    const auto request = decoded<content_request>(arguments);
    const block_sums sums = co_await transfers_.read_sums(request);
    write_value(result, sums);
  } else if (asked == hold_method || asked == keep_method) {
    const auto wanted = decoded<wanted_content>(arguments);
    const hold_answer held = co_await transfers_.hold(wanted, space_.on.now() + 1s);
    if (held.is_held && asked == keep_method) space_.contents.retain_synced(wanted.hash);
    write_value(result, held);
  } else if (asked == lacks_method) {
    write_value(result, missing_up_to(decoded<index_t>(arguments)));
  } else if (asked == history_method) {
    const auto request = decoded<history_request>(arguments);
    write_value(result, space_.files.past().newest(request.path, request.limit));
  } else if (asked == restore_method || asked == undelete_method) {
    const auto request = decoded<restore_request>(arguments);
    co_await space_.on.catch_up(0);
    const restore_result done = co_await restore(space_, transfers_, request, which);
    write_value(result, done);
  } else if (asked == preview_method || asked == undelete_preview_method) {
    const auto request = decoded<restore_request>(arguments);
    co_await space_.on.catch_up(0);
    const restore_preview plan = co_await preview_restore(space_, transfers_, request, which);
    write_value(result, plan);
  } else if (asked == listing_method) {
    const auto request = decoded<listing_request>(arguments);
    co_await space_.on.catch_up(0);
    write_value(result, list_earlier(space_, request));
  }
}

}  // namespace lockstep::live_files
