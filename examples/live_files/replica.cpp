#include "live_files/replica.hpp"

#include "live_files/restore.hpp"

namespace lockstep::live_files {

using namespace std::chrono_literals;

replica::replica(host& on, replica_options options, folder& users, folder& state)
    : space_(on, std::move(options), users, state),
      transfers_(space_),
      restored_(space_),
      scanner_(space_, restored_),
      out_(space_, scanner_, transfers_),
      in_(space_, transfers_),
      old_(space_, transfers_),
      pause_(on.make_bell()) {
  space_.look_at = std::bind_front(&scanner::add, &scanner_);
  space_.put_in_place = std::bind_front(&inbox::add, &in_);
  space_.known.applied = [&on] { return on.applied(); };
}

awaitable<void> replica::begin() {
  co_await restored_.check_folder();
  // An ignored path is forgotten, so that it does not count as deleted when its pattern is dropped.
  std::vector<std::string> ignored;
  for (const auto& [path, each] : space_.known.all()) {
    if (space_.ignores(path, each.disk.kind)) ignored.push_back(path);
  }
  for (const std::string& path : ignored) space_.known.erase(path);
  space_.known.begin(space_.users);
  look_at_everything();
}

void replica::look_at_everything(sweep why) {
  scanner_.add_all(why);
  for (const auto& [path, each] : space_.files.all().all()) {
    if (!space_.known.find(path)) in_.add(path);  // the scanner hands on the others
  }
}

awaitable<void> replica::run() {
  space_.tasks.spawn(start());
  co_await space_.tasks.join_passing_cancellation();
}

awaitable<void> replica::start() {
  co_await space_.on.catch_up(space_.known.upto());
  // Contents that were held for another node before the restart may still be committed.
  std::set<content_hash> unknown = space_.contents.hashes();
  for (const auto& [path, each] : space_.files.all().all()) unknown.erase(each.hash);
  for (const event& each : space_.files.past().all()) {
    if (each.before) unknown.erase(each.before->hash);
  }
  for (const content_hash& each : unknown) transfers_.pin(each);
  co_await restored_.check_files();
  space_.tasks.spawn(out_.run());
  space_.tasks.spawn(in_.run());
  co_await keep_house();
}

awaitable<void> replica::close() {
  space_.tasks.cancel();
  co_await space_.tasks.join();
  if (space_.options.syncs) co_await space_.known.checkpoint(space_.users);
  restored_.finish_if_cleared();
}

awaitable<void> replica::keep_house() {
  for (std::uint64_t seconds = 1;; ++seconds) {
    co_await pause_->wait(space_.on.now() + 1s);
    try {
      co_await old_.tidy();
      (void)space_.contents.flush();
      co_await space_.on.compact_journal();
      if (seconds % 600 == 0) space_.contents.drop_partials((space_.on.wall_now() - 1h).time_since_epoch().count());
      if (seconds % 30 != 0) continue;
      co_await space_.known.checkpoint(space_.users);
      restored_.finish_if_cleared();
    } catch (const std::system_error& error) {
      if (is_cancelled(error.code())) throw;  // otherwise it is tried again
    }
  }
}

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

std::map<std::string, std::string> replica::skipped() const {
  std::map<std::string, std::string> all = scanner_.skipped();
  all.insert(in_.skipped().begin(), in_.skipped().end());
  return all;
}

awaitable<void> replica::answer(method asked, bytes_view arguments, byte_buffer& result) {
  if (asked == content_method) {
    transfers_.read_block(decoded<content_request>(arguments), result);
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
  } else if (asked == restore_method) {
    const auto request = decoded<restore_request>(arguments);
    co_await space_.on.catch_up(0);
    const restore_result done = co_await restore(space_, transfers_, request);
    write_value(result, done);
  } else if (asked == preview_method) {
    const auto request = decoded<restore_request>(arguments);
    co_await space_.on.catch_up(0);
    const restore_preview plan = co_await preview_restore(space_, transfers_, request);
    write_value(result, plan);
  } else if (asked == listing_method) {
    const auto request = decoded<listing_request>(arguments);
    co_await space_.on.catch_up(0);
    write_value(result, list_earlier(space_, request));
  }
}

}  // namespace lockstep::live_files
