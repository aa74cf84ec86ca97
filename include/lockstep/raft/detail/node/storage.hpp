// node_storage: the directory of a Raft node. Opens its files, and recovers the state that the core starts from.
#pragma once

#include "lockstep/async/detail/close_on_failure.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/detail/segment_files.hpp"
#include "lockstep/log/verified_records.hpp"
#include "lockstep/raft/detail/node/clock.hpp"
#include "lockstep/raft/detail/node/salvage.hpp"
#include "lockstep/raft/detail/stored_checks.hpp"
#include "lockstep/raft/hard_state_file.hpp"
#include "lockstep/raft/moved_members.hpp"
#include "lockstep/raft/node_options.hpp"
#include "lockstep/raft/refill_file.hpp"
#include "lockstep/raft/snapshot_store.hpp"
#include "lockstep/state/detail/condition.hpp"
#include "lockstep/storage/commit_file.hpp"
#include "lockstep/storage/detail/directory_owner.hpp"

#include <limits>
#include <map>
#include <memory>
#include <optional>
#include <string>

namespace lockstep::raft::detail {

/// Throws if the options and the group disagree on whether this node is a witness. A witness has no commands, so the
/// group would lose them if it led or sent a snapshot.
inline void check_witness_option(const node_options& options, const configuration& config) {
  const node_id id = options.core.id;
  if (!config.voters.contains(id) || config.witnesses.contains(id) == options.witness) return;
  const std::string fault = options.witness ? " is a full voter of its group, and was started as a witness"
                                            : " is a witness of its group, and was not started as one";
  throw system_error(errc::wrong_node, "node " + std::to_string(id) + fault);
}

/// @param waits  what the markers say, which counts only without damage.
inline condition condition_of(const refill_state& repair, because waits = because::nothing, bool lags = false) {
  if (repair.may_mend) return {member_is::copying, because::damaged};
  if (repair.needs_leader || repair.index != 0) return {member_is::waiting, because::damaged};
  if (waits != because::nothing) return {member_is::waiting, waits};
  return {lags ? member_is::catching_up : member_is::whole};
}

template <environment Env>
class node_storage {
 public:
  using log_type = basic_append_log<Env>;

  node_storage(Env& env, const node_options& options) : env_(env), options_(options) {}

  // --- opening, in this order

  /// Locks the directory, and opens the files that a repair cannot replace.
  awaitable<void> open_identity();
  /// Opens the commit file, the snapshots and the log.
  awaitable<void> open_data();
  awaitable<void> close_log() { return lockstep::detail::close_if_opened(log_); }
  /// Makes the log continue the `newest` snapshot, and writes the first record of a founder.
  awaitable<void> prepare_log(const std::optional<snapshot_info>& newest);
  /// Reads the core's initial state, and sets `clock`.
  stored_state recover(const std::optional<snapshot_info>& newest, log_clock<Env>& clock);
  /// Throws if node_options::members would found a second group beside `members`.
  void check_founders(const configuration& members) const;

  // --- files

  [[nodiscard]] log_type& log() const noexcept { return *log_; }
  [[nodiscard]] basic_hard_state_file<Env>& hard() const noexcept { return *hard_; }
  [[nodiscard]] basic_snapshot_store<Env>& snapshots() const noexcept { return *snapshots_; }
  [[nodiscard]] basic_commit_file<Env>& commits() noexcept { return *commits_; }
  /// The last record that an earlier incarnation wrote.
  [[nodiscard]] index_t last_at_open() const noexcept { return last_at_open_; }

  /// The addresses from move_members(). They override the configuration until the group has committed them.
  [[nodiscard]] const std::map<node_id, std::string>& moves() const noexcept { return moves_; }
  awaitable<void> forget_moves();

  // --- repairing, see node/salvage.hpp and node/repair.hpp

  /// The file `refill`, from which condition_of() derives the node's condition.
  [[nodiscard]] const refill_state& repair() const noexcept { return repair_; }
  /// See node_status::refill.
  [[nodiscard]] index_t repair_target() const {
    if (repair_.needs_leader) return std::max(repair_.index, log_->acked().index + 1);
    return log_->acked().index < repair_.index ? repair_.index : 0;
  }
  /// Records that the leader has an acknowledgement for `index`, which the log lacks.
  void note_lost(index_t index) noexcept { lost_ = index; }
  /// Scans the files after the log or the snapshots failed to open.
  [[nodiscard]] salvaged_state salvage() const;
  /// A repair needs another voter to get the records from.
  [[nodiscard]] bool can_repair(const salvaged_state& found) const;
  /// Makes the next incarnation start empty (D1).
  awaitable<void> begin_repair(const salvaged_state& found);
  /// Lets later incarnations vote from their start.
  awaitable<void> end_repair();
  /// The previous generation cannot yield all that this node has had, so a leader must.
  awaitable<void> stop_copying();
  [[nodiscard]] std::string former_path(std::string_view name) const {
    return path_in_generation(options_.directory, name, repair_.generation - 1);
  }
  /// Returns the records that continue `before` in this generation or the previous one, for one message.
  [[nodiscard]] byte_buffer intact_records_after(const position& before) const;
  /// Returns the payload of a snapshot_piece from the snapshot at `index`, or at 0 from the newest; empty if there is
  /// none.
  [[nodiscard]] byte_buffer intact_snapshot_piece(index_t index, std::uint64_t offset) const;

 private:
  [[nodiscard]] std::string path_of(std::string_view name) const {
    return path_in_generation(options_.directory, name, repair_.generation);
  }
  void check_log_exists() const;
  void append_founders();
  void scan_log(stored_state& stored, log_clock<Env>& clock);
  void recover_commit(stored_state& stored);
  [[nodiscard]] bool are_founders(const id_set& given) const;

  Env& env_;
  const node_options& options_;
  typename Env::file_lock lock_;
  std::unique_ptr<basic_hard_state_file<Env>> hard_;
  refill_state repair_;
  std::map<node_id, std::string> moves_;
  std::optional<basic_commit_file<Env>> commits_;
  std::unique_ptr<log_type> log_;
  std::unique_ptr<basic_snapshot_store<Env>> snapshots_;
  index_t last_at_open_ = 0;
  index_t lost_ = 0;
};

// --- opening

template <environment Env>
awaitable<void> node_storage<Env>::open_identity() {
  node_identity identity;
  identity.cluster = options_.cluster;
  identity.node = options_.core.id;
  identity.founders = stands_for(ids_of(options_.members));
  lock_ = lock_node_directory(env_, options_.directory);
  lockstep::detail::directory_owner(env_, options_.directory, identity.cluster, identity.node)
      .require(lockstep::detail::way::raft);
  hard_ = co_await basic_hard_state_file<Env>::open(env_, options_.directory, identity);
  repair_ = read_refill(env_, options_.directory);
  moves_ = read_moved_members(env_, options_.directory);
}

template <environment Env>
awaitable<void> node_storage<Env>::open_data() {
  commits_.emplace(env_, path_of(commit_format::file_name));
  snapshots_ = co_await basic_snapshot_store<Env>::open(env_, path_of("snapshots"), options_.snapshots);
  if (repair_.is_lost) {
    throw system_error(errc::corrupt, file_paths::join(options_.directory, refill_format::file_name) +
                                          " is missing, so " + path_of("log") + " may lack records");
  }
  check_log_exists();
  auto opened = co_await log_type::open(env_, path_of("log"), options_.log);
  if (!opened.log) throw system_error(errc::corrupt, path_of("log") + ": " + opened.report.reason);
  if (!opened.report.warning.empty() && options_.on_damage) options_.on_damage(opened.report.warning);
  log_ = std::move(opened.log);
  last_at_open_ = log_->last().index;
}

// A node creates its log before it enters its first term. Opening would make a new one, and destroy this evidence.
template <environment Env>
void node_storage<Env>::check_log_exists() const {
  if (hard_->state().term == 0 || condition_of(repair_).has_lost_records() || holds_log(env_, path_of("log"))) return;
  throw system_error(errc::corrupt, path_of("log") + " has no records, and this node has been in term " +
                                        std::to_string(hard_->state().term));
}

template <environment Env>
awaitable<void> node_storage<Env>::prepare_log(const std::optional<snapshot_info>& newest) {
  if (newest) {
    // The node may have crashed after it stored a leader's snapshot and before it reset the log.
    // A witness may have the snapshot's last record with another chain.
    const position& at = newest->id.at;
    const std::optional<position> own = log_->position_at(at.index);
    const bool matches = own && own->epoch == at.epoch && (own->chain == at.chain || options_.witness);
    if (!matches && at.index > log_->base().index) co_await log_->reset(at);
  }
  check_log_begins(log_->directory(), log_->base().index, newest ? newest->id.at.index : 0);
  check_log_ends(log_->directory(), log_->last().index, commits_->last().index, options_.log.sync);
  // A repaired node gets its configuration from the group, whose members may have changed.
  if (log_->last().index == 0 && !options_.members.empty() && repair_.generation == 0) {
    append_founders();
    co_await log_->durable(1);
  }
}

// Every founder writes the same first record, so that their logs match.
template <environment Env>
void node_storage<Env>::append_founders() {
  configuration first;
  for (const auto& [id, where] : options_.members) {
    first.voters.incoming.insert(id);
    first.addresses[id] = where;
  }
  byte_buffer bytes;
  encode_configuration(bytes, first);
  (void)log_->append(0, bytes.view(), config_record);
}

template <environment Env>
stored_state node_storage<Env>::recover(const std::optional<snapshot_info>& newest, log_clock<Env>& clock) {
  stored_state stored;
  stored.hard = hard_->state();
  stored.configurations.emplace_back();
  if (newest) {
    stored.commit = newest->id.at.index;
    stored.configurations.front() = {stored.commit, newest->config};
    stored.group = {stored.commit, newest->group};
  }
  scan_log(stored, clock);
  clock.advance(commits_->last().index, commits_->log_time());
  check_witness_option(options_, stored.configurations.back().config);
  recover_commit(stored);
  if (stored.group.id == 0 || stored.group.index > stored.commit) {
    if (const group_id kept = hard_->identity().group) stored.group = {0, kept};
  }
  return stored;
}

// Collects the configurations, the group's id and the log time from the records after the snapshot.
template <environment Env>
void node_storage<Env>::scan_log(stored_state& stored, log_clock<Env>& clock) {
  typename log_type::read_place place;
  place.next = std::max(log_->first_index(), stored.commit + 1);
  position before = log_->position_at(place.next - 1).value_or(position());
  for (;;) {
    const record_batch batch = log_->read_unverified(place, std::size_t{1} << 20, visibility::staged);
    if (batch.empty()) return;
    lockstep::detail::record_verifier verifier(batch, before, log_->last().index);
    index_t last_command = 0;
    for (const record each : batch) last_command = each.kind == data_record ? each.index : last_command;
    for (const record each : batch) {
      const group_id group = each.kind == epoch_record ? decode_group(each.payload) : 0;
      if (each.kind == config_record || group != 0 || each.index == last_command) {
        verifier.verify(each, log_->directory());
      } else {
        verifier.skip(each);  // the applier verifies it
      }
      before = each.position();
      if (group != 0 && stored.group.id == 0) stored.group = {each.index, group};
      if (each.index == last_command) clock.set(each.index, timestamp_of(each.payload).value_or(0));
      if (each.kind != config_record) continue;
      auto config = decode_configuration(each.payload);
      if (!config) {
        throw system_error(errc::malformed, "record " + std::to_string(each.index) + " in " + log_->directory() +
                                                " is an unreadable configuration, perhaps from another version");
      }
      stored.configurations.push_back({each.index, std::move(*config)});
    }
  }
}

// The records that the previous incarnation applied are committed. The log has them, unless it does not sync each
// record and the power failed.
template <environment Env>
void node_storage<Env>::recover_commit(stored_state& stored) {
  const position& applied = commits_->last();
  if (applied.index <= stored.commit || log_->position_at(applied.index) != applied) return;
  stored.commit = applied.index;
  std::vector<placed_configuration>& all = stored.configurations;
  while (all.size() > 1 && all[1].index <= stored.commit) all.erase(all.begin());
}

// New nodes that are a majority of the listed founders elect a leader among themselves. Clients would then get answers
// from two groups.
template <environment Env>
void node_storage<Env>::check_founders(const configuration& members) const {
  const id_set given = ids_of(options_.members);
  std::string unknown, known;
  std::size_t count = 0;
  for (const node_id id : given) {
    if (!members.is_member(id)) unknown += (++count == 1 ? "" : ", ") + std::to_string(id);
  }
  if (members == configuration() || count <= given.size() / 2 || are_founders(given)) return;
  members.for_each_member([&](node_id id) { known += (known.empty() ? "" : ", ") + std::to_string(id); });
  throw system_error(generic_error(std::errc::invalid_argument),
                     options_.directory + ": its group has the members " + known + ", and " + unknown +
                         " would found another one; start new nodes without members, then add them to the group");
}

// The options may still list the real founders after all of them were replaced.
template <environment Env>
bool node_storage<Env>::are_founders(const id_set& given) const {
  if (hard_->identity().founders == stands_for(given)) return true;
  if (log_->base().index != 0 || log_->last().index == 0) return hard_->identity().founders == 0;
  typename log_type::read_place place;
  const record_batch first = log_->read_unverified(place, 1, visibility::staged);
  const auto founded = decode_configuration((*first.begin()).payload);
  return founded && founded->voters.incoming == given;
}

// --- files

template <environment Env>
awaitable<void> node_storage<Env>::forget_moves() {
  const std::string path = file_paths::join(options_.directory, moved_format::file_name);
  error_code ec = lockstep::detail::remove_if_present(env_, path);
  if (!ec) ec = co_await env_.sync_directory(options_.directory, sync_on::disk_thread);
  if (ec) throw system_error(ec, "cannot remove " + path);
  moves_.clear();
}

// --- repairing

template <environment Env>
salvaged_state node_storage<Env>::salvage() const {
  salvaged_state found;
  try {
    if (const auto newest = snapshots_ ? snapshots_->newest() : std::nullopt) {
      found.last = found.members_index = newest->id.at.index;
      found.members = newest->config;
    }
  } catch (const system_error& error) {
    if (error.code() != errc::corrupt) throw;
  }
  salvage_log(env_, path_of("log"), found);
  if (commits_) found.last = std::max(found.last, commits_->last().index);
  return found;
}

template <environment Env>
bool node_storage<Env>::can_repair(const salvaged_state& found) const {
  if (!found.members) return options_.members.size() != 1;
  return !is_only_voter(options_.core.id, *found.members);
}

template <environment Env>
awaitable<void> node_storage<Env>::begin_repair(const salvaged_state& found) {
  const bool may_mend = !condition_of(repair_).has_lost_records() && lost_ == 0 && !options_.witness;
  // An interrupted recover_group() leaves folders with the records of another group. A repair from copies reads only
  // the previous generation.
  const std::uint64_t used = std::max({repair_.generation, last_generation_with(env_, options_.directory, "log"),
                                       last_generation_with(env_, options_.directory, "snapshots")});
  const refill_state next{used + 1, std::max({repair_.index, found.last, lost_}), true,
                          may_mend && used == repair_.generation};
  co_await write_refill(env_, options_.directory, next);
  // The new commit file shows a loss of `refill`. The old files may not: a power loss can undo their watermark.
  error_code left_to_next_start;
  (void)env_.open(path_in_generation(options_.directory, commit_format::file_name, next.generation), open_mode::create,
                  left_to_next_start);
  (void)co_await env_.sync_directory(options_.directory, sync_on::disk_thread);
}

template <environment Env>
awaitable<void> node_storage<Env>::end_repair() {
  const refill_state done{repair_.generation, 0, false};
  co_await write_refill(env_, options_.directory, done);
  repair_ = done;
}

template <environment Env>
awaitable<void> node_storage<Env>::stop_copying() {
  refill_state waiting = repair_;
  waiting.may_mend = false;
  co_await write_refill(env_, options_.directory, waiting);
  repair_ = waiting;
}

template <environment Env>
byte_buffer node_storage<Env>::intact_records_after(const position& before) const {
  const auto read = [&](const std::string& directory, index_t last) {
    return lockstep::detail::segment_files<Env>(env_, directory).intact_after(before, last, options_.max_batch_bytes);
  };
  byte_buffer records = read(log_->directory(), log_->acked().index);
  if (records.empty() && repair_.generation != 0)
    records = read(former_path("log"), std::numeric_limits<index_t>::max());
  return records;
}

template <environment Env>
byte_buffer node_storage<Env>::intact_snapshot_piece(index_t index, std::uint64_t offset) const {
  byte_buffer piece;
  try {
    const std::optional<snapshot_info> newest = snapshots_->newest();
    if (!newest || options_.witness) return piece;
    const auto reader = snapshots_->read(index == 0 ? newest->id.at.index : index);
    const snapshot_id& id = reader->info().id;
    if (offset >= id.bytes) return piece;
    const bytes_view bytes = reader->chunk(offset);
    field_writer(piece).at(id.at).number(id.bytes).number(id.checksum);
    piece.append(bytes);
  } catch (const system_error&) {
    // The caller asks another member.
  }
  return piece;
}

}  // namespace lockstep::raft::detail
