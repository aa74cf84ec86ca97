// node_snapshots: takes snapshots and compacts the log, and installs the snapshots that a leader has sent.
// node/snapshot_transfer.hpp moves them between nodes.
//
// The snapshot of a state on disk holds only a placeholder, except while a member needs the whole state.
#pragma once

#include "lockstep/raft/detail/node/applier.hpp"
#include "lockstep/raft/detail/node/laggards.hpp"
#include "lockstep/raft/detail/node/space.hpp"

#include <algorithm>

namespace lockstep::raft::detail {

template <environment Env>
class node_snapshots {
 public:
  using store_type = basic_snapshot_store<Env>;

  node_snapshots(node_context<Env>& context, node_applier<Env>& applier, const hearing_test& hears)
      : node_(context),
        applier_(applier),
        laggards_(context, hears),
        space_(context, hears),
        machine_lock_(applier.machine_lock()) {}

  /// Takes a snapshot whenever one is due, until the node stops.
  awaitable<void> run();
  /// Makes a snapshot due, unless one covers `index` already.
  void request(index_t index) {
    requested_ = std::max(requested_, index);
    node_.notify_changed();
  }
  /// The same, but it is tried again for as long as the disk is full.
  void require(index_t index) {
    required_ = index;
    request(index);
  }
  [[nodiscard]] index_t newest_index() const noexcept { return newest_index_; }
  [[nodiscard]] bool covers(index_t index) const noexcept { return newest_index_ >= index && !is_damaged_; }
  /// Opens the newest snapshot, which has this index. If its file is gone, it calls renew() and returns null.
  std::unique_ptr<typename store_type::reader> open(index_t index);

  /// Whether a follower that needs this record begins with the snapshot, although the log may have the record. Its
  /// program may no longer have the code for older records. That is so for a follower without a command, and for a
  /// learner that has missed an upgrade.
  [[nodiscard]] bool is_start_for(node_id follower, index_t next) const noexcept {
    constexpr index_t first_command = 3;  // after the founders and the first term's record
    if (next > newest_index_ || node_.options().snapshot_after_bytes == 0) return false;
    return next <= first_command || (next <= upgraded_by_ && node_.core().members().learners.contains(follower));
  }
  /// A later release must replay neither an upgrade of a service nor the records before it. Call it after each change.
  /// @param upgrade  the record of an upgrade that was just applied, or 0. @param version  that the state has now.
  void seal_upgrade(index_t upgrade, unsigned version);

  [[nodiscard]] node_space<Env>& space() noexcept { return space_; }
  [[nodiscard]] const node_space<Env>& space() const noexcept { return space_; }
  [[nodiscard]] node_laggards<Env>& laggards() noexcept { return laggards_; }
  /// See node_laggards::unfinished().
  [[nodiscard]] auto unfinished_for(node_id follower, index_t least) {
    return laggards_.unfinished(follower, std::max(least, std::min(upgraded_by_, newest_index_)));
  }
  /// Whether the newest snapshot covers `index`, and can be sent. If not, it makes one due that does.
  bool prepare_sending(index_t index = 0) {
    if (has_whole_state_ && covers(index)) return true;
    if (refusal()) return false;
    if (!lacks_space()) want(content::whole);
    return false;
  }
  /// Whether the disk was too full for a snapshot a moment ago.
  [[nodiscard]] bool lacks_space() const { return node_.env().now() < lacks_space_until_; }
  /// Why the state machine refused a snapshot a moment ago; null if it did not.
  [[nodiscard]] const std::string* refusal() const { return node_.env().now() < refused_until_ ? &refusal_ : nullptr; }
  /// The newest snapshot is no longer needed for a transfer.
  void release_whole() {
    if (applier_.is_on_disk() && has_whole_state_) want(content::placeholder);
  }

  /// Makes a snapshot due, because the newest one is damaged.
  void renew();
  /// Call it before the newest snapshot stands in for one at `wanted`. It calls renew() if the file is gone or its ends
  /// are damaged; the scrubber reads the rest. @throws system_error: any other error of opening it.
  void check_newest(index_t wanted);
  /// Takes a snapshot that was copied into the store, and restores it unless the state is that far already.
  awaitable<void> adopt(const snapshot_info& copied) {
    if (applier_.applied().index < copied.id.at.index) co_await restore(copied.id.at.index);
    set_newest(copied);
    has_whole_state_ = !holds_placeholder(store(), copied);
    release_whole();
  }

  /// Brings the state machine to the `newest` snapshot, unless it has stored a later state by itself.
  awaitable<void> load(const std::optional<snapshot_info>& newest);
  /// Stores a completely received snapshot, and replaces the state and the log with it. Must not be cancelled.
  awaitable<void> install(std::unique_ptr<typename store_type::receiver> received);

 private:
  struct file_sink;
  struct file_source;
  enum class content : std::uint8_t { placeholder, whole };

  void want(content next) {
    if (std::exchange(wanted_, next) != next) node_.notify_changed();
  }
  awaitable<void> restore(index_t index);
  [[nodiscard]] std::uint64_t stagger(std::uint64_t period) const;
  [[nodiscard]] store_type& store() const noexcept { return node_.storage().snapshots(); }
  [[nodiscard]] std::string path_of(index_t index) const {
    return file_paths::join(store().directory(), log_files::numbered(index, ".snap"));
  }
  [[nodiscard]] bool is_due() const;
  awaitable<void> take();
  awaitable<void> compact();
  awaitable<void> make_room();
  [[nodiscard]] std::pair<index_t, index_t> freed() const { return {newest_index_, node_.log().base().index}; }
  [[nodiscard]] bool has_applied_sealed() const {
    return sealed_ && applier_.applied().index >= std::min(*sealed_, node_.log().last().index);
  }
  void set_newest(const snapshot_info& info) {
    newest_index_ = info.id.at.index;
    space_.on_snapshot(newest_index_, applier_.is_on_disk() ? 0 : info.state_bytes);
  }
  [[nodiscard]] std::uint64_t period_bytes() const {
    return std::max(node_.options().snapshot_after_bytes, newest_bytes_);
  }
  // A follower that can catch up lags by the age of its snapshot, plus less than its size for the transfer.
  [[nodiscard]] index_t last_unneeded() const {
    return laggards_.last_unneeded(newest_index_, 4 * std::max(period_bytes(), node_.options().log.segment_bytes));
  }
  awaitable<void> store_markers();
  awaitable<void> store_time();
  awaitable<void> replace_state(const snapshot_info& info);

  node_context<Env>& node_;
  node_applier<Env>& applier_;
  node_laggards<Env> laggards_;
  node_space<Env> space_;
  std::optional<index_t> sealed_;   // make_room() has ended a segment here, and a snapshot is due once that is applied
  bool drops_all_ = false;          // the last compaction has ignored keep_log_bytes
  bool keeps_for_laggard_ = false;  // the last compaction has stopped early
  std::pair<index_t, index_t> freed_before_;  // make_room()
  index_t newest_index_ = 0;
  std::uint64_t newest_bytes_ = 0;
  std::uint64_t applied_bytes_before_ = 0;  // the applier's count at the last snapshot or attempt
  index_t requested_ = 0;
  index_t required_ = 0;
  bool is_staggered_ = false;  // a snapshot was taken since the start or the last installation
  bool has_whole_state_ = true;
  bool is_damaged_ = false;
  std::optional<content> wanted_;  // makes a snapshot due
  time_point lacks_space_until_{};
  index_t upgraded_by_ = 0;  // the group's last upgrade is at this record or before it
  unsigned sealed_version_ = 0;
  std::string refusal_;
  time_point refused_until_{};
  gate& machine_lock_;
};

template <environment Env>
void node_snapshots<Env>::seal_upgrade(index_t upgrade, unsigned version) {
  if (node_.options().snapshot_after_bytes == 0) return;
  if (upgrade != 0) require(upgrade);
  // A snapshot that is being restored has set the version, but not yet the position.
  const bool has_state = applier_.is_usable() && !node_.stopped() && !node_.options().witness;
  if (has_state && std::exchange(sealed_version_, version) != version) {
    upgraded_by_ = applier_.applied().index;
    // A state on disk may have applied the upgrade before a restart, and does not tell whether a snapshot has followed.
    if (applier_.is_on_disk()) require(upgraded_by_);
  }
  if (version == 0 || newest_index_ == 0 || node_.markers().has(marker::upgraded)) return;
  node_.markers().set_at_once(marker::upgraded, "This node does not replay its log without a snapshot.");
  node_.notify_changed();
}

// --- damage

template <environment Env>
auto node_snapshots<Env>::open(index_t index) -> std::unique_ptr<typename store_type::reader> {
  try {
    return store().read(index);
  } catch (const system_error& error) {
    if (error.code() != std::errc::no_such_file_or_directory) throw;
  }
  renew();
  return nullptr;
}

template <environment Env>
void node_snapshots<Env>::check_newest(index_t wanted) {
  try {
    if (newest_index_ != 0 && covers(wanted)) (void)open(newest_index_);
  } catch (const system_error& error) {
    if (error.code() != errc::corrupt) throw;
    renew();
  }
}

template <environment Env>
void node_snapshots<Env>::renew() {
  laggards_.forget_all();
  want(applier_.is_on_disk() ? content::placeholder : content::whole);
  if (std::exchange(is_damaged_, true)) return;
  node_.note_repair(path_of(newest_index_) + " is damaged, and is repaired by a new snapshot. Check the disk");
}

// --- taking

template <environment Env>
struct node_snapshots<Env>::file_sink final : snapshot_sink {
  explicit file_sink(typename store_type::writer& to) : file(to) {}
  awaitable<void> write(bytes_view bytes) override { return file.write(bytes); }
  typename store_type::writer& file;
};

template <environment Env>
bool node_snapshots<Env>::is_due() const {
  if (newest_index_ < requested_ || wanted_ || has_applied_sealed()) return true;
  if (node_.options().snapshot_after_bytes == 0) return false;
  const std::uint64_t period = period_bytes();
  const std::uint64_t applied = applier_.applied_bytes() - applied_bytes_before_;
  return applied >= period && (is_staggered_ || applied - period >= stagger(period));
}

// Members that start together would otherwise be due at the same record, and stall the group together.
template <environment Env>
std::uint64_t node_snapshots<Env>::stagger(std::uint64_t period) const {
  std::uint64_t count = 0;
  std::uint64_t rank = 0;
  applier_.members().for_each_member([&](node_id id) {
    ++count;
    if (id < node_.id()) ++rank;
  });
  return count == 0 ? 0 : period / (2 * count) * rank;
}

template <environment Env>
awaitable<void> node_snapshots<Env>::run() {
  for (time_point retry_at = time_point::max(); !node_.stopped();) {
    if (retry_at != time_point::max() && retry_at <= node_.env().now()) {
      retry_at = time_point::max();
      request(required_);
    }
    if (node_.markers().needs_sync()) {
      co_await store_markers();
      continue;
    }
    laggards_.prune();
    if (keeps_for_laggard_ && !is_damaged_ && machine_lock_.empty() && last_unneeded() == newest_index_) {
      co_await compact();
      continue;
    }
    space_.refresh(node_.env().now());
    if ((space_.must_make_room() || space_.should_try_snapshot()) && !sealed_ && machine_lock_.empty() &&
        applier_.applied().index != 0 && node_.may(right::follow)) {
      co_await make_room();
      continue;
    }
    if (!is_due() || !machine_lock_.empty() || !applier_.is_usable()) {
      (void)co_await node_.wait_for_change(retry_at);
      continue;
    }
    const time_point begun = node_.env().now();
    const bool makes_room = has_applied_sealed();
    try {
      co_await take();
    } catch (const unrestorable_state& error) {
      refusal_ = error.what();
      refused_until_ = node_.env().now() + std::chrono::seconds(1);
    } catch (const system_error& error) {
      // A full disk only postpones the snapshot and the compaction until the next snapshot is due.
      if (!is_disk_full(error.code()) || store().failure() || node_.log().failure()) throw;
      lacks_space_until_ = node_.env().now() + std::chrono::seconds(1);
      // An attempt takes the space that the log needs, so a long one is repeated rarely.
      if (newest_index_ < required_) retry_at = lacks_space_until_ + 10 * (node_.env().now() - begun);
    }
    space_.after_snapshot_writes();
    if (makes_room) {
      const index_t replaced = drops_all_ ? node_.log().base().index : newest_index_;
      // An attempt that has changed nothing would otherwise be repeated at once, for as long as the disk is full.
      space_.on_room_made(replaced >= *sealed_ && freed() != freed_before_, node_.env().now() - begun);
      sealed_.reset();
    }
    space_.measure();
    node_.notify_changed();
  }
}

template <environment Env>
awaitable<void> node_snapshots<Env>::take() {
  const gate::holder locked(machine_lock_);
  applied_bytes_before_ = applier_.applied_bytes();
  requested_ = 0;
  is_staggered_ = true;
  const bool is_whole = std::exchange(wanted_, std::nullopt) == content::whole || !applier_.is_on_disk();
  has_whole_state_ = has_whole_state_ && is_whole;
  const position at = applier_.applied();
  {
    const auto writer =
        store().begin(at, applier_.members(), node_.core().group_is_certain() ? node_.core().group() : 0);
    file_sink to(*writer);
    if (!is_whole) {
      co_await applier_.store();
      space_.before_snapshot_write(snapshot_format::placeholder.size());
      co_await to.write(as_bytes(snapshot_format::placeholder));
    } else if (!node_.options().witness) {
      co_await applier_.state().save(to, &space_);
    }
    // open() takes a log that ends before the snapshot for an interrupted installation. With the watermark synced,
    // a damaged log cannot look like that.
    co_await node_.log().sync_watermark();
    co_await store_time();
    const snapshot_info written = co_await writer->finish();
    set_newest(written);
    space_.after_snapshot_writes();
    newest_bytes_ = written.state_bytes;
    has_whole_state_ = is_whole;
    if (is_whole && wanted_ == content::whole) wanted_.reset();
  }
  is_damaged_ = false;
  co_await store().remove_older(1);
  co_await compact();
}

template <environment Env>
awaitable<void> node_snapshots<Env>::compact() {
  const gate::holder locked(machine_lock_);
  if (sealed_) space_.measure();
  drops_all_ = sealed_ && space_.must_drop_log();
  retention kept;
  kept.max_bytes = drops_all_ ? 1 : std::max<std::uint64_t>(node_.options().keep_log_bytes, 1);
  const index_t last = drops_all_ ? newest_index_ : last_unneeded();
  keeps_for_laggard_ = last < newest_index_;
  (void)co_await node_.log().apply_retention(kept, last);
  node_.notify_changed();
}

// Drops what the newest snapshot covers, if it must. If the disk stays short, the next one will cover whole segments.
template <environment Env>
awaitable<void> node_snapshots<Env>::make_room() {
  const gate::holder locked(machine_lock_);
  freed_before_ = freed();
  if (!is_damaged_ && space_.must_drop_log()) (void)co_await node_.log().compact_prefix(newest_index_ + 1);
  laggards_.prune();
  space_.measure();
  if (space_.must_make_room() || space_.should_try_snapshot()) {
    const index_t sealed = co_await lockstep::detail::seal_log(node_.log());
    sealed_ = sealed;
  }
  node_.notify_changed();
}

// A marker must be durable before a snapshot covers the record that would set it again.
template <environment Env>
awaitable<void> node_snapshots<Env>::store_markers() {
  const error_code ec = co_await node_.markers().sync();
  if (!ec) co_return;
  if (!is_disk_full(ec)) throw system_error(ec, "cannot write to " + node_.options().directory);
  lacks_space_until_ = node_.env().now() + std::chrono::seconds(1);
  node_.notify_changed();
  while (lacks_space() && !node_.stopped()) (void)co_await node_.wait_for_change(lacks_space_until_);
}

// A snapshot's log time is in the commit file.
template <environment Env>
awaitable<void> node_snapshots<Env>::store_time() {
  const error_code ec = co_await node_.storage().commits().sync();
  if (ec && !is_disk_full(ec)) throw system_error(ec, "cannot sync the commit file of " + node_.options().directory);
}

// --- restoring and installing

// Yields now and then, so that the node answers heartbeats while the state machine reads a big state.
template <environment Env>
struct node_snapshots<Env>::file_source final : snapshot_source {
  file_source(Env& env, typename store_type::reader& from) : file(from), pace(env) {}
  awaitable<std::size_t> read(mutable_bytes into) override {
    const std::size_t count = file.read(into);
    if (pace.is_due_after(count)) co_await pace.yield();
    co_return count;
  }
  typename store_type::reader& file;
  lockstep::detail::stream_pace<Env> pace;
};

template <environment Env>
awaitable<void> node_snapshots<Env>::load(const std::optional<snapshot_info>& newest) {
  const bool has_resumed = applier_.resume(newest);
  if (!newest) co_return;
  set_newest(*newest);
  has_whole_state_ = !holds_placeholder(store(), *newest);
  if (!has_resumed && !has_whole_state_) {
    throw system_error(errc::corrupt, "the state machine no longer has the state that it stored at record " +
                                          std::to_string(newest_index_) + ", and " + store().directory() +
                                          " has no copy of it");
  }
  if (!has_resumed) co_await restore(newest_index_);
  release_whole();
}

template <environment Env>
awaitable<void> node_snapshots<Env>::restore(index_t index) {
  const auto reader = store().read(index);
  file_source from(node_.env(), *reader);
  const auto explain = [&](const std::exception& error) {
    return "cannot restore " + path_of(index) + ": " + error.what();
  };
  try {
    co_await applier_.restore(from, reader->info());
  } catch (const apply_failed& error) {
    throw apply_failed(index, explain(error));
  } catch (const system_error& error) {
    if (error.code() != errc::malformed && error.code() != errc::truncated) throw;
    throw lockstep::detail::worded_error(error.code(), explain(error));
  }
  applied_bytes_before_ = applier_.applied_bytes();
  set_newest(reader->info());
  newest_bytes_ = reader->info().state_bytes;
  is_staggered_ = is_damaged_ = false;
  has_whole_state_ = true;
}

// The snapshot is durable before the log is reset (D1, D3). After a crash or a stop in between, open() resets the log.
template <environment Env>
awaitable<void> node_snapshots<Env>::install(std::unique_ptr<typename store_type::receiver> received) {
  if (const group_id group = received->group(); node_.is_other_group(group)) {
    throw system_error(errc::wrong_cluster, "a snapshot of group " + name_of(group) +
                                                " was sent to this node of group " + name_of(node_.core().group()));
  }
  const snapshot_info info = co_await received->finish();
  const auto is_idle = [this] { return machine_lock_.empty() && !node_.driver().busy(); };
  const error_code closed = co_await node_.driver().wait_until(is_idle);
  if (closed) throw system_error(closed);
  if (!node_.core_for_step().needs_snapshot(info.id.at)) co_return;
  try {
    co_await replace_state(info);
  } catch (...) {
    node_.driver().fail(std::current_exception());
    throw;
  }
  node_.callers().wake_up_to(info.id.at.index);
  co_await store().remove_older(1);
  release_whole();
}

template <environment Env>
awaitable<void> node_snapshots<Env>::replace_state(const snapshot_info& info) {
  const gate::holder locked(machine_lock_);
  node_.driver().pause();
  co_await restore(info.id.at.index);
  node_.health().on_written();
  applier_.abandon_proposals_after(0);
  const std::function<awaitable<void>()> reset_log = [&] { return node_.log().reset(info.id.at); };
  co_await node_.retry_while_disk_full(reset_log);
  node_.clock().take_offer_of(node_.core().leader());
  node_.note_commit(info.id.at);
  co_await store_time();
  // The core must learn of the new log before any other input. resume() runs this step.
  node_.driver().post_first([&] {
    node_.driver().step([&]() -> const effects& {
      return node_.core_for_step().installed(info.id.at, info.config, node_.now(), info.group);
    });
  });
  node_.driver().resume();
}

}  // namespace lockstep::raft::detail
