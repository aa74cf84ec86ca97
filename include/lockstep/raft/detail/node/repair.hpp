// node_repair: replaces a node's damaged records by the copies of other members. No leader is needed.
//
// - While the node runs, it rereads its segments (log/scrubber.hpp) and its snapshot, and repairs them in place.
// - A node that could not open its files starts a new generation (node/salvage.hpp). It first tries to fill that from
//   the old one, and ignores Raft's messages meanwhile. Another member's snapshot may replace its own. If that yields
//   every record that it may have had, it has lost nothing, and votes at once. Otherwise a leader repairs the whole
//   node.
#pragma once

#include "lockstep/log/scrubber.hpp"
#include "lockstep/raft/detail/node/links.hpp"

#include <map>
#include <set>

namespace lockstep::raft::detail {

template <environment Env>
class node_repair {
 public:
  node_repair(node_context<Env>& context, node_applier<Env>& applier, node_snapshots<Env>& snapshots,
              node_links<Env>& links)
      : node_(context), applier_(applier), snapshots_(snapshots), links_(links) {}

  /// Runs for as long as the node's condition is `copying`.
  awaitable<void> copy_old_files();
  /// Runs until the node stops.
  awaitable<void> scrub();

 private:
  using files_type = lockstep::detail::segment_files<Env>;
  using file_place = lockstep::detail::file_place;

  using patch = lockstep::detail::record_patch;
  static constexpr std::size_t piece_bytes = lockstep::detail::reread_bytes;

  struct member_copy final : log_copy {
    member_copy(node_links<Env>& over, node_id of) : log_copy("node " + std::to_string(of)), links(over), id(of) {}
    awaitable<byte_buffer> records_after(position before) override { return links.fetch(id, before); }
    node_links<Env>& links;
    const node_id id;
  };
  struct old_generation {
    old_generation(Env& env, std::string log) : files(env, std::move(log)) {}
    files_type files;
    std::unique_ptr<basic_snapshot_store<Env>> store;
    std::optional<snapshot_info> snapshot;
    std::optional<file_place> begin;   // after the snapshot; empty: this generation is of no use
    std::optional<file_place> replay;  // record 1, as the last resort if the snapshot is lost
    file_place checked;
    id_set voters;  // empty: not known
    id_set learners;
    index_t members_index = 0;
    position known;                    // the last record that the watermark or the commit file names
    bool has_lost_end = false;         // only `known` tells where the log ended
    std::map<index_t, patch> patches;  // by the index before them
    std::set<std::uint64_t> useless;   // the checksums of fetched placeholders
  };

  [[nodiscard]] log_copies copies() const {
    log_copies all;
    for (const node_id each : links_.sources()) all.push_back(std::make_shared<member_copy>(links_, each));
    return all;
  }

  awaitable<void> survey(old_generation& old);
  void learn_members(old_generation& old, const configuration& members, index_t index);
  void learn_members(old_generation& old, bytes_view verified);
  awaitable<void> replace_snapshot(old_generation& old, bool is_last_resort);
  awaitable<void> fetch_snapshot(old_generation& old, node_id from);
  [[nodiscard]] bool is_usable(basic_snapshot_store<Env>& in, const snapshot_info& snapshot) const {
    return applier_.applied().index >= snapshot.id.at.index || !holds_placeholder(in, snapshot);
  }
  awaitable<bool> complete(old_generation& old);
  awaitable<bool> extend(old_generation& old);
  awaitable<std::optional<patch>> fetch_rest(node_id from, file_place at);
  [[nodiscard]] bool reaches_all(const old_generation& old) const {
    const id_set sources = links_.sources();
    const auto answers = [&](node_id each) { return each == node_.id() || sources.contains(each); };
    return old.voters.size() > 1 && std::all_of(old.voters.begin(), old.voters.end(), answers);
  }
  awaitable<void> take_over(old_generation& old);
  awaitable<void> copy(old_generation& old);

  awaitable<void> scrub_snapshot(basic_scrubber<Env>& paced_by);

  awaitable<void> yield() {
    if (node_.stopped()) throw system_error(asio::error::operation_aborted);
    return asio::post(node_.env().get_executor(), use_awaitable);
  }

  node_context<Env>& node_;
  node_applier<Env>& applier_;
  node_snapshots<Env>& snapshots_;
  node_links<Env>& links_;
};

// --- filling a new generation from the old one

template <environment Env>
awaitable<void> node_repair<Env>::copy_old_files() {
  old_generation old(node_.env(), node_.storage().former_path("log"));
  const time_point leader_due = node_.deadline_after(node_.options().core.election_timeout);
  const time_point members_due = node_.deadline_after(10 * node_.options().core.election_timeout);
  for (bool is_surveyed = false;;) {
    const bool has_alternative = links_.has_ignored_leader();
    const bool is_leader_late = node_.env().now() >= leader_due;
    bool is_whole = false;
    try {
      if (!is_surveyed) co_await survey(old);
      is_surveyed = true;
      const bool is_last_resort = is_leader_late && (reaches_all(old) || node_.expired(members_due));
      if (!old.begin && (is_leader_late || old.replay)) co_await replace_snapshot(old, is_last_resort);
      bool has_all = co_await complete(old);
      if (has_all && old.has_lost_end) {
        has_all = false;
        if (is_leader_late) has_all = co_await extend(old);
      }
      is_whole = has_all;
    } catch (const system_error& error) {
      if (is_cancelled(error.code())) throw;  // any other failure concerns only the old files
    }
    if (is_whole) {
      co_await uncancellable(take_over(old));
      break;
    }
    const bool awaits_snapshot = old.replay && !old.begin && !is_leader_late;  // its owner may connect after the leader
    if (has_alternative && !awaits_snapshot) {
      const std::function<awaitable<void>()> write = [this] { return uncancellable(node_.storage().stop_copying()); };
      co_await node_.retry_while_disk_full(write);
      break;
    }
    const time_point until = node_.deadline_after(node_.options().core.heartbeat_interval);
    while (links_.has_ignored_leader() == has_alternative && !node_.expired(until)) {
      (void)co_await node_.wait_for_change(until);
    }
    if (node_.stopped()) co_return;
  }
  links_.end_mending();
}

// Finds the members, and where the records after the snapshot begin.
template <environment Env>
awaitable<void> node_repair<Env>::survey(old_generation& old) {
  salvaged_state found;
  old.store = co_await basic_snapshot_store<Env>::open(node_.env(), node_.storage().former_path("snapshots"));
  bool had_snapshot = true;
  try {
    old.snapshot = old.store->newest();
    had_snapshot = old.snapshot || node_.markers().has(marker::upgraded);
    if (old.snapshot) {
      found.members = old.snapshot->config;
      found.members_index = old.snapshot->id.at.index;
      const auto reader = old.store->read(found.members_index);
      for (std::uint64_t offset = 0; offset < old.snapshot->id.bytes;) {
        offset += reader->chunk(offset).size();
        co_await yield();
      }
      if (!is_usable(*old.store, *old.snapshot)) old.snapshot.reset();
    }
  } catch (const system_error& error) {
    if (error.code() != errc::corrupt) throw;
    old.snapshot.reset();
  }
  salvage_log(node_.env(), node_.storage().former_path("log"), found);
  links_.begin_mending(node_.options().members);
  if (found.members) learn_members(old, *found.members, found.members_index);
  old.begin = old.files.locate(old.snapshot ? old.snapshot->id.at : position());
  if (had_snapshot && !old.snapshot) old.replay = std::exchange(old.begin, std::nullopt);
  old.checked = old.begin.value_or(file_place());
  const position applied = read_commits(node_.env(), node_.storage().former_path(commit_format::file_name)).at;
  old.known = old.files.watermark();
  if (applied.index > old.known.index) old.known = applied;
}

template <environment Env>
void node_repair<Env>::learn_members(old_generation& old, const configuration& members, index_t index) {
  old.voters = {};
  old.learners = members.learners;
  old.members_index = index;
  members.voters.for_each([&](node_id id) { old.voters.insert(id); });
  links_.begin_mending(members.addresses);
}

// The damage may have hidden a change of members from survey().
template <environment Env>
void node_repair<Env>::learn_members(old_generation& old, bytes_view verified) {
  for (const record each : record_batch(verified, 0, 0, nullptr)) {
    if (each.kind != config_record || each.index <= old.members_index) continue;
    if (const auto members = decode_configuration(each.payload)) learn_members(old, *members, each.index);
  }
}

// The program may no longer have the code for the records that the lost snapshot covered.
template <environment Env>
awaitable<void> node_repair<Env>::replace_snapshot(old_generation& old, bool is_last_resort) {
  const id_set sources = links_.sources();
  for (const node_id each : sources) {
    // A removed node's snapshot may be from before an upgrade.
    const bool may_be_member = old.voters.size() <= 1 || old.voters.contains(each) || old.learners.contains(each);
    if (!old.begin && may_be_member) co_await fetch_snapshot(old, each);
  }
  if (old.begin || !is_last_resort || links_.has_ignored_leader()) co_return;
  if (!old.snapshot && !node_.markers().allows_replay(node_.options().snapshot_after_bytes != 0)) co_return;
  old.has_lost_end = old.snapshot.has_value();  // the log was cut before its own snapshot
  old.begin = old.snapshot ? old.files.locate_segment(old.snapshot->id.at) : old.replay;
  old.checked = old.begin.value_or(file_place());
}

// A snapshot has only committed records, so any member's will do if the old log reaches it. A leader would send its
// own in place of compacted records.
template <environment Env>
awaitable<void> node_repair<Env>::fetch_snapshot(old_generation& old, node_id from) {
  std::unique_ptr<basic_snapshot_store<Env>> store;
  std::unique_ptr<typename basic_snapshot_store<Env>::receiver> to;
  for (snapshot_id wanted; !to || !to->complete();) {
    if (links_.has_ignored_leader() && !old.replay) co_return;
    const position place{0, wanted.at.index, to ? to->offset() : 0};
    const byte_buffer piece = co_await links_.fetch(from, place, records_frame::piece_request);
    field_reader fields(piece.view());
    const snapshot_id id{fields.at(), fields.number<std::uint64_t>(), fields.number<std::uint64_t>()};
    if (!fields.good() || (to && id != wanted)) co_return;
    if (to) {
      const bytes_view chunk = fields.rest();
      co_await to->write(place.chain, chunk);
      continue;
    }
    if (old.useless.contains(id.checksum) || !old.files.locate(id.at)) co_return;
    wanted = id;
    const std::string directory = node_.storage().former_path("snapshots") + "-fetched";
    store = co_await basic_snapshot_store<Env>::open(node_.env(), directory);
    to = co_await store->receive(wanted);
  }
  const snapshot_info fetched = co_await to->finish();
  if (!is_usable(*store, fetched)) {
    old.useless.insert(fetched.id.checksum);
    co_return;
  }
  old.store = std::move(store);
  old.snapshot = fetched;
  old.begin = old.files.locate(fetched.id.at);
  old.checked = old.begin.value_or(file_place());
}

// Returns whether the old files and the patches have every record that this node may have had, up to a lost end.
template <environment Env>
awaitable<bool> node_repair<Env>::complete(old_generation& old) {
  if (!old.begin) co_return false;
  const index_t last = node_.storage().repair().index;
  while (old.checked.before.index < last) {
    co_await yield();
    const byte_buffer own = old.files.read(old.checked, last, piece_bytes);
    learn_members(old, own.view());
    if (!own.empty()) continue;
    const log_copies sources = copies();
    patch found = co_await lockstep::detail::fetch_patch(sources, old.files, old.checked, last, old.known);
    if (found.records.empty()) co_return false;
    const index_t before = old.checked.before.index;
    learn_members(old, found.records.view());
    old.checked = found.end;
    old.has_lost_end = !found.has_left_trace && found.end.before.index == last;
    old.patches[before] = std::move(found);
  }
  co_return old.has_lost_end || old.files.ends_at(old.checked);
}

// After a power loss the watermark may be old, so the node may have acknowledged more. If such a record is committed,
// another voter has it. So the node asks them all, and takes the most up-to-date continuation (paper 5.4.1).
template <environment Env>
awaitable<bool> node_repair<Env>::extend(old_generation& old) {
  if (!reaches_all(old)) co_return false;
  const auto rank = [](const patch& of) { return std::pair(of.end.before.epoch, of.end.before.index); };
  patch best;
  best.end = old.checked;
  for (const node_id each : old.voters) {
    if (each == node_.id()) continue;
    std::optional<patch> rest = co_await fetch_rest(each, old.checked);
    if (!rest) co_return false;
    if (rank(*rest) > rank(best)) best = std::move(*rest);
  }
  const index_t before = std::exchange(old.checked, best.end).before.index;
  if (!best.records.empty()) old.patches[before] = std::move(best);
  co_return true;
}

// Returns a member's records after `at`, up to this node's term; nothing if that member may have had more.
template <environment Env>
auto node_repair<Env>::fetch_rest(node_id from, file_place at) -> awaitable<std::optional<patch>> {
  const term_t term = node_.storage().hard().state().term;
  patch rest;
  for (bool has_more = true; has_more;) {
    const std::optional<byte_buffer> fetched = co_await links_.ask(from, at.before, records_frame::request);
    if (!fetched || links_.has_ignored_leader()) co_return std::nullopt;
    const std::uint64_t begin = at.offset;
    record next;
    while (log_codec::decode_record(fetched->view().subspan(at.offset - begin), at.before, next) ==
               log_codec::record_verdict::ok &&
           next.epoch <= term) {
      if (next.kind == config_record) co_return std::nullopt;  // there may be other voters to ask
      at.pass(next);
    }
    rest.records.append(fetched->view().first(at.offset - begin));
    has_more = at.offset != begin;
  }
  const position newest;
  const std::optional<byte_buffer> snapshot = co_await links_.ask(from, newest, records_frame::piece_request);
  if (!snapshot || (!snapshot->empty() && field_reader(snapshot->view()).at().index > at.before.index))
    co_return std::nullopt;
  rest.end = at;
  co_return rest;
}

// A crash before end_repair() leaves a prefix of the old log, and the next incarnation begins again.
template <environment Env>
awaitable<void> node_repair<Env>::take_over(old_generation& old) {
  const auto is_idle = [this] { return applier_.machine_lock().empty() && !node_.driver().busy(); };
  const error_code closed = co_await node_.driver().wait_until(is_idle);
  if (closed) co_return;
  const gate::holder locked(applier_.machine_lock());
  node_.driver().pause();
  const std::function<awaitable<void>()> copy_all = [&] { return copy(old); };
  co_await node_.retry_while_disk_full(copy_all);
  if (old.snapshot) co_await snapshots_.adopt(*old.snapshot);
  stored_state stored = node_.storage().recover(old.snapshot, node_.clock());
  const std::function<awaitable<void>()> write = [this] { return node_.storage().end_repair(); };
  co_await node_.retry_while_disk_full(write);
  node_.start_core(std::move(stored));
  applier_.apply_up_to(node_.core().applicable());
  node_.note_repair("the log is repaired from " + node_.storage().former_path("log") + " and " +
                    std::to_string(old.patches.size()) + " ranges of other members");
  node_.driver().resume();
}

template <environment Env>
awaitable<void> node_repair<Env>::copy(old_generation& old) {
  basic_append_log<Env>& log = node_.log();
  const std::optional<snapshot_info> present = node_.storage().snapshots().newest();
  if (old.snapshot && !(present && present->id == old.snapshot->id)) {
    const auto from = old.store->read(old.snapshot->id.at.index);
    const auto to = co_await node_.storage().snapshots().receive(old.snapshot->id);
    while (!to->complete()) {
      co_await to->write(to->offset(), from->chunk(to->offset()));
      co_await yield();
    }
    (void)co_await to->finish();
  }
  if (log.last() != old.begin->before) co_await log.reset(old.begin->before);
  for (file_place at = *old.begin; at.before.index < old.checked.before.index;) {
    const auto patched = old.patches.find(at.before.index);
    const auto next_patch = old.patches.upper_bound(at.before.index);
    byte_buffer own;
    if (patched != old.patches.end()) {
      at = patched->second.end;
    } else {
      own = old.files.read(at, next_patch == old.patches.end() ? old.checked.before.index : next_patch->first,
                           piece_bytes);
    }
    bytes_view records = patched != old.patches.end() ? patched->second.records.view() : own.view();
    if (records.empty()) throw system_error(errc::corrupt, old.files.path_of(at.segment) + " has changed");
    while (!records.empty()) {
      bytes_view one = records.first(log_codec::decode_header(records.data())->total_bytes());
      records = records.subspan(one.size());
      while (!log.has_room_for(one.size())) co_await log.make_room();
      (void)log.append_encoded(one);  // it was verified when it was read
    }
    co_await yield();
  }
  co_await log.sync();
  const commit_format::noted noted = read_commits(node_.env(), node_.storage().former_path(commit_format::file_name));
  if (noted.at.index <= log.last().index) node_.storage().commits().note(noted.at, noted.log_time);
}

// --- scrubbing

template <environment Env>
awaitable<void> node_repair<Env>::scrub() {
  std::optional<basic_scrubber<Env>> scrubber;
  scrub_options options;
  options.pause = node_.options().scrub_pause;
  options.on_damage = [this](const std::string& text) { node_.warn(text); };
  options.on_repaired = [this](index_t first, index_t last) {
    node_.health().on_repaired(first, last);
    node_.notify_changed();
  };
  options.on_lost = [this](index_t index) {
    node_.health().on_damaged(index);
    // With a later snapshot the node no longer needs the record.
    if (node_.options().snapshot_after_bytes != 0 && index <= applier_.applied().index) snapshots_.request(index);
  };
  options.after_pass = [this, &scrubber] { return scrub_snapshot(*scrubber); };
  options.copies = [this] { return node_.may(right::follow) ? copies() : log_copies(); };
  scrubber.emplace(node_.env(), node_.log(), std::move(options));
  co_await scrubber->run();
}

template <environment Env>
awaitable<void> node_repair<Env>::scrub_snapshot(basic_scrubber<Env>& paced_by) {
  const index_t index = snapshots_.newest_index();
  if (index == 0 || !applier_.machine_lock().empty()) co_return;
  try {
    const auto reader = node_.storage().snapshots().read(index);
    for (std::uint64_t offset = 0; offset < reader->info().id.bytes && snapshots_.newest_index() == index;) {
      const std::uint64_t end = std::min<std::uint64_t>(offset + piece_bytes, reader->info().id.bytes);
      while (offset < end) offset += reader->chunk(offset).size();
      co_await paced_by.pace();
    }
  } catch (const system_error& error) {
    if (error.code() != errc::corrupt && error.code() != std::errc::no_such_file_or_directory) throw;
    if (snapshots_.newest_index() == index) snapshots_.renew();
  }
}

}  // namespace lockstep::raft::detail
