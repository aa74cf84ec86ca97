// Assembles a node of live files: the tree as the state of a Raft member, an outbox that proposes the folder's edits,
// and an inbox that places the group's.
#include "live_files/replica.hpp"

#include <lockstep/async/first_failure.hpp>
#include <lockstep/raft/detail/node/lost_directory.hpp>

namespace lockstep::live_files {

using namespace std::chrono_literals;

replica::replica(env& in, replica_options options, folder& users, folder& state)
    : space_(in, std::move(options), users, state),
      transfers_(space_),
      doubts_(space_),
      scanner_(space_, doubts_),
      out_(space_, scanner_, transfers_),
      in_(space_, transfers_),
      old_(space_, transfers_),
      upgrade_(space_) {
  space_.look_at = std::bind_front(&scanner::add, &scanner_);
  space_.put_in_place = std::bind_front(&inbox::add, &in_);
  space_.known.applied = [this] { return space_.on.applied(); };
}

awaitable<void> replica::open(raft::node_options joining, std::string journal_directory,
                              replicated::member_options with) {
  joining.core.id = space_.options.id;
  joining.core.election_timeout = 500ms;  // on fast links; see link_delays.hpp
  joining.core.heartbeat_interval = 50ms;
  joining.log_time_follows_calendar = true;  // the history shows it
  co_await raft::detail::repair_lost_folder(space_.on.in, joining);
  space_.on.member = co_await raft::basic_member<env, machine>::open(space_.on.in, joining, space_.files, with);
  co_await lockstep::detail::close_on_failure(raft::detail::list_folder(space_.on.in, joining), member().close());
  for (const method each :
       {content_method, sums_method, hold_method, history_method, restore_method, lacks_method, preview_method,
        listing_method, keep_method, new_records_method, undelete_method, undelete_preview_method}) {
    if (each == new_records_method && !space_.options.knows_new_records) continue;
    member().service().on(each, [this, each](const rpc_request& in, rpc_reply& out) {
      if (each == listing_method || each == preview_method || each == undelete_preview_method) out.allow_repeat();
      return answer(each, in.arguments, out.body());
    });
  }
  co_await space_.journal.open(journal_directory, std::min<std::uint64_t>(joining.log.segment_bytes, 1 << 20));
  co_await doubts_.check_folder();
  space_.files.on_widened = [this, told_up_to = space_.known.upto()](const std::string& path, index_t at) {
    if (at > told_up_to) space_.on_widened(path);
  };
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
  task_group running(space_.on.in.get_executor());
  running.spawn(member().run());
  running.spawn(run_parts());
  co_await running.join_passing_cancellation();
}

awaitable<void> replica::run_parts() {
  space_.tasks.spawn(space_.journal.run());
  space_.tasks.spawn(start());
  try {
    co_await space_.tasks.join_passing_cancellation();
  } catch (const std::system_error& error) {
    if (error.code() != errc::closed) throw;  // then the member's run() has the cause, such as raft::refill_begun
  }
}

awaitable<void> replica::start() {
  co_await space_.on.catch_up(space_.known.upto());
  space_.tasks.spawn(space_.on.follow_links());
  if (space_.options.knows_new_records) space_.tasks.spawn(upgrade_.run());
  pin_unknown_contents();
  space_.tasks.spawn(keep_house());  // it may have to make room for what follows
  co_await settle_last_incarnation();
  space_.tasks.spawn(out_.run());
  space_.tasks.spawn(in_.run());
}

awaitable<void> replica::close() {
  first_failure failure;
  co_await failure.of(close_parts());
  (void)co_await member().node().hand_over(1s);
  co_await failure.of(member().close());
  co_await failure.of(space_.journal.close());
  failure.rethrow();
}

awaitable<void> replica::close_parts() {
  space_.tasks.cancel();
  co_await space_.tasks.join();
  space_.known.retry_refused();
  if (space_.options.syncs) co_await space_.known.checkpoint(space_.users);
  co_await finish_refill();
}

awaitable<void> replica::finish_refill() {
  if (!doubts_.can_finish()) co_return;
  co_await space_.known.checkpoint(space_.users);
  if (!space_.known.is_written()) co_return;
  co_await space_.journal.sync();
  doubts_.finish();
}

awaitable<void> replica::keep_house() {
  for (std::uint64_t seconds = 1;; ++seconds) {
    co_await sleep_for(space_.on.in, 1s);
    try {
      co_await old_.tidy();
      (void)space_.contents.flush();
      co_await space_.journal.keep_up(space_.users);
      if (seconds % 600 == 0) space_.contents.drop_partials((space_.on.wall_now() - 1h).time_since_epoch().count());
      if (seconds % 30 == 0) co_await space_.known.checkpoint(space_.users);
      co_await finish_refill();
    } catch (const std::system_error& error) {
      if (is_cancelled(error.code())) throw;  // otherwise it is tried again
    }
  }
}

std::map<std::string, std::string> replica::skipped() const {
  std::map<std::string, std::string> all = scanner_.skipped();
  all.insert(in_.skipped().begin(), in_.skipped().end());
  return all;
}

}  // namespace lockstep::live_files
