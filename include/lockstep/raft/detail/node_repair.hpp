// node_repair: replaces a node's damaged records by the copies of other members.
//
// Records are the same bytes on every node, and their chain shows that a copy is the right one. So any member may
// supply them, and no leader is needed.
//
// - While the node runs, it rereads its segments and its snapshot, and repairs them in place.
// - A node that could not open its files starts a new generation (node_rebuild.hpp). It first tries to fill that from
//   the old one, and ignores Raft's messages meanwhile. If that yields every record that it may have had, it has lost
//   nothing, and votes at once. Otherwise a leader refills it.
#pragma once

#include "lockstep/raft/detail/node_links.hpp"

#include <map>

namespace lockstep::raft::detail {

template <environment Env>
class node_repair {
 public:
  node_repair(node_context<Env>& context, node_applier<Env>& applier, node_snapshots<Env>& snapshots,
              node_links<Env>& links)
      : node_(context), applier_(applier), snapshots_(snapshots), links_(links) {}

  /// Runs for as long as storage.may_mend().
  awaitable<void> mend();
  /// Runs until the node stops.
  awaitable<void> scrub();

 private:
  using files_type = lockstep::detail::segment_files<Env>;
  using file_place = lockstep::detail::file_place;

  static constexpr std::size_t piece_bytes = 128 << 10;
  static constexpr duration piece_pause = std::chrono::milliseconds(100);

  struct patch {
    byte_buffer records;  // empty: no member has supplied them
    file_place end;
    node_id source = 0;
  };
  struct old_generation {
    old_generation(Env& env, std::string log) : files(env, std::move(log)) {}
    files_type files;
    std::unique_ptr<basic_snapshot_store<Env>> store;
    std::optional<snapshot_info> snapshot;
    std::optional<file_place> begin;  // after the snapshot; empty: this generation is of no use
    file_place checked;
    std::map<index_t, patch> patches;  // by the index before them
  };

  awaitable<patch> fetch_gap(const files_type& files, const file_place& at, index_t last);
  awaitable<patch> fetch_gap_from(node_id source, const files_type& files, file_place at, index_t last);

  awaitable<void> survey(old_generation& old);
  awaitable<bool> complete(old_generation& old);
  awaitable<void> take_over(old_generation& old);
  awaitable<void> copy(old_generation& old);

  awaitable<void> scrub_log();
  awaitable<bool> repair(files_type& files, const file_place& at, index_t last);
  awaitable<void> scrub_snapshot();

  awaitable<void> pause(duration how_long) {
    typename Env::timer timer(node_.env);
    timer.expires_after(how_long);
    const std::error_code cancelled = co_await timer.wait();
    if (cancelled) throw std::system_error(cancelled);
  }
  awaitable<void> yield() {
    if (node_.stopped()) throw std::system_error(asio::error::operation_aborted);
    return asio::post(node_.env.get_executor(), use_awaitable);
  }

  node_context<Env>& node_;
  node_applier<Env>& applier_;
  node_snapshots<Env>& snapshots_;
  node_links<Env>& links_;
};

// --- fetching

template <environment Env>
auto node_repair<Env>::fetch_gap(const files_type& files, const file_place& at, index_t last) -> awaitable<patch> {
  const id_set sources = links_.sources();
  patch found;
  for (const node_id each : sources) {
    if (found.records.empty()) found = co_await fetch_gap_from(each, files, at, last);
  }
  co_return found;
}

// The source's log may go on differently from this one's. Its records count only up to one that the file has had.
template <environment Env>
auto node_repair<Env>::fetch_gap_from(node_id source, const files_type& files, file_place at, index_t last)
    -> awaitable<patch> {
  const std::optional<position> end = files.end_of_segment(at);
  if (end) last = std::min(last, end->index);
  patch found;
  for (bool has_more = true; has_more && at.before.index < last;) {
    const byte_buffer fetched = co_await links_.fetch(source, at.before);
    bytes_view rest = fetched.view();
    record next;
    while (at.before.index < last && log_codec::decode_record(rest, at.before, next) == log_codec::record_verdict::ok) {
      const bytes_view encoded = rest.first(log_format::record_bytes(next.payload.size()));
      const bool is_proven = next.position() == end || files.had(at, encoded);
      found.records.append(encoded);
      rest = rest.subspan(encoded.size());
      at.pass(next);
      if (!is_proven) continue;
      found.end = at;
      found.source = source;
      co_return found;
    }
    has_more = rest.size() != fetched.size();
  }
  found.records.clear();
  co_return found;
}

// --- filling a new generation from the old one

template <environment Env>
awaitable<void> node_repair<Env>::mend() {
  old_generation old(node_.env, node_.storage.former_path("log"));
  for (bool is_surveyed = false;;) {
    const bool has_alternative = links_.has_ignored_leader();
    bool is_whole = false;
    try {
      if (!is_surveyed) co_await survey(old);
      is_surveyed = true;
      is_whole = co_await complete(old);
    } catch (const std::system_error& error) {
      if (is_cancelled(error.code())) throw;  // any other failure concerns only the old files
    }
    if (is_whole) {
      co_await uncancellable(take_over(old));
      break;
    }
    if (has_alternative) {
      const std::function<awaitable<void>()> write = [this] { return uncancellable(node_.storage.stop_mending()); };
      co_await node_.retry_while_disk_full(write);
      break;
    }
    const time_point until = node_.deadline_after(node_.options.core.heartbeat_interval);
    while (!links_.has_ignored_leader() && !node_.expired(until)) (void)co_await node_.wait_for_change(until);
    if (node_.stopped()) co_return;
  }
  links_.end_mending();
}

// Finds the members, and where the records after the snapshot begin. Without a usable snapshot that is record 1.
template <environment Env>
awaitable<void> node_repair<Env>::survey(old_generation& old) {
  salvaged_state found;
  old.store = co_await basic_snapshot_store<Env>::open(node_.env, node_.storage.former_path("snapshots"));
  try {
    old.snapshot = old.store->newest();
    if (old.snapshot) {
      found.members = old.snapshot->config;
      found.members_index = old.snapshot->id.at.index;
      const auto reader = old.store->read(found.members_index);
      for (std::uint64_t offset = 0; offset < old.snapshot->id.bytes;) {
        offset += reader->chunk(offset).size();
        co_await yield();
      }
      const bool lacks_state = applier_.applied().index < found.members_index;
      if (lacks_state && holds_placeholder(*old.store, *old.snapshot)) old.snapshot.reset();
    }
  } catch (const std::system_error& error) {
    if (error.code() != errc::corrupt) throw;
    old.snapshot.reset();
  }
  salvage_log(node_.env, node_.storage.former_path("log"), found);
  links_.begin_mending(found.members ? found.members->addresses : node_.options.members);
  old.begin = old.files.locate(old.snapshot ? old.snapshot->id.at : position());
  old.checked = old.begin.value_or(file_place());
}

// Returns whether the old files and the patches have every record that this node may have had.
template <environment Env>
awaitable<bool> node_repair<Env>::complete(old_generation& old) {
  if (!old.begin) co_return false;
  const index_t last = node_.storage.last_before_damage();
  while (old.checked.before.index < last) {
    co_await yield();
    if (!old.files.read(old.checked, last, piece_bytes).empty()) continue;
    patch found = co_await fetch_gap(old.files, old.checked, last);
    if (found.records.empty()) co_return false;
    const index_t before = old.checked.before.index;
    old.checked = found.end;
    old.patches[before] = std::move(found);
  }
  co_return old.files.ends_at(old.checked);
}

// A crash before end_rebuild() leaves a prefix of the old log, and the next incarnation begins again.
template <environment Env>
awaitable<void> node_repair<Env>::take_over(old_generation& old) {
  const auto is_idle = [this] { return applier_.machine_lock().empty() && !node_.driver.busy(); };
  const std::error_code closed = co_await node_.driver.wait_until(is_idle);
  if (closed) co_return;
  const gate::holder locked(applier_.machine_lock());
  node_.driver.pause();
  const std::function<awaitable<void>()> copy_all = [&] { return copy(old); };
  co_await node_.retry_while_disk_full(copy_all);
  if (old.snapshot) co_await snapshots_.adopt(*old.snapshot);
  stored_state stored = node_.storage.recover(old.snapshot, node_.clock);
  const std::function<awaitable<void>()> write = [this] { return node_.storage.end_rebuild(); };
  co_await node_.retry_while_disk_full(write);
  node_.start_core(std::move(stored));
  applier_.apply_up_to(node_.core->applicable());
  node_.note_repair("the log is repaired from " + node_.storage.former_path("log") + " and " +
                    std::to_string(old.patches.size()) + " ranges of other members");
  node_.driver.resume();
}

template <environment Env>
awaitable<void> node_repair<Env>::copy(old_generation& old) {
  basic_append_log<Env>& log = node_.log();
  const std::optional<snapshot_info> present = node_.storage.snapshots().newest();
  if (old.snapshot && !(present && present->id == old.snapshot->id)) {
    const auto from = old.store->read(old.snapshot->id.at.index);
    const auto to = co_await node_.storage.snapshots().receive(old.snapshot->id);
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
    if (records.empty()) throw std::system_error(errc::corrupt, old.files.path_of(at.segment) + " has changed");
    while (!records.empty()) {
      bytes_view one = records.first(log_codec::decode_header(records.data())->total_bytes());
      records = records.subspan(one.size());
      while (!log.has_room_for(one.size())) co_await log.make_room();
      (void)log.append_encoded(one);  // it was verified when it was read
    }
    co_await yield();
  }
  co_await log.sync();
  const basic_commit_file<Env> noted(node_.env, node_.storage.former_path(commit_format::file_name));
  if (noted.last().index <= log.last().index) node_.storage.commits().note(noted.last(), noted.log_time());
}

// --- scrubbing

template <environment Env>
awaitable<void> node_repair<Env>::scrub() {
  const duration rest = node_.options.scrub_pause;
  // The groups of a host begin at different times.
  co_await pause(rest / 2 + rest / 2000 * static_cast<int>(xxh3_64(as_bytes(node_.options.cluster)) % 1000));
  while (!node_.stopped()) {
    try {
      if (!node_.storage.may_mend()) co_await scrub_log();
      co_await scrub_snapshot();
    } catch (const std::system_error& error) {
      if (is_cancelled(error.code())) throw;
      // A lack of memory, descriptors or space only ends this pass.
      if (error.code() == std::errc::io_error) node_.warn(std::string(error.what()) + ". Check the disk");
    }
    co_await pause(rest);
  }
}

template <environment Env>
awaitable<void> node_repair<Env>::scrub_log() {
  basic_append_log<Env>& log = node_.log();
  files_type files(node_.env, log.directory());
  const index_t last = log.acked().index;
  const std::uint64_t rewinds = log.rewinds();
  file_place at{log.first_index(), log_format::segment_header_bytes, log.base()};
  while (at.before.index < last) {
    co_await pause(piece_pause);
    if (node_.driver.busy()) continue;  // it may be truncating the log
    if (log.rewinds() != rewinds || at.before.index < log.base().index) co_return;
    if (!files.read(at, last, piece_bytes).empty()) continue;
    if (at.segment != log.segment_of(at.before.index + 1) || !files.exists(at.segment)) co_return;  // compacted
    const bool is_repaired = co_await repair(files, at, last);
    if (is_repaired) continue;
    const std::optional<position> end = files.end_of_segment(at);
    if (!end) co_return;
    at.before = log.position_at(end->index).value_or(*end);
  }
}

template <environment Env>
awaitable<bool> node_repair<Env>::repair(files_type& files, const file_place& at, index_t last) {
  basic_append_log<Env>& log = node_.log();
  const std::uint64_t rewinds = log.rewinds();
  const index_t first = at.before.index + 1;
  const patch found = co_await fetch_gap(files, at, last);
  if (node_.driver.busy() || log.rewinds() != rewinds || first <= log.base().index) co_return false;
  const std::string fault = files.path_of(at.segment) + ": record " + std::to_string(first) + " is damaged";
  if (found.records.empty()) {
    if (std::exchange(node_.damaged, first) != first) {
      node_.warn(fault + ", and no connected member has it. Check the disk");
    }
    // With a later snapshot the node no longer needs the record.
    if (node_.options.snapshot_after_bytes != 0 && first <= applier_.applied().index) snapshots_.request(first);
    co_return false;
  }
  co_await files.overwrite(at, found.records.view(), node_.options.log.sync_where);
  if (node_.damaged >= first && node_.damaged <= found.end.before.index) node_.damaged = 0;
  node_.note_repair(fault + ", and is repaired from node " + std::to_string(found.source) + ". Check the disk");
  co_return true;
}

template <environment Env>
awaitable<void> node_repair<Env>::scrub_snapshot() {
  const index_t index = snapshots_.newest_index();
  if (index == 0 || !applier_.machine_lock().empty()) co_return;
  try {
    const auto reader = node_.storage.snapshots().read(index);
    for (std::uint64_t offset = 0; offset < reader->info().id.bytes && snapshots_.newest_index() == index;) {
      const std::uint64_t end = std::min<std::uint64_t>(offset + piece_bytes, reader->info().id.bytes);
      while (offset < end) offset += reader->chunk(offset).size();
      co_await pause(piece_pause);
    }
  } catch (const std::system_error& error) {
    if (error.code() != errc::corrupt && error.code() != std::errc::no_such_file_or_directory) throw;
    if (snapshots_.newest_index() != index) co_return;
    snapshots_.renew();
    node_.note_repair(file_paths::join(node_.storage.snapshots().directory(), log_files::numbered(index, ".snap")) +
                      " is damaged, and is repaired by a new snapshot. Check the disk");
  }
}

}  // namespace lockstep::raft::detail
