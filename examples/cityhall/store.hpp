// store: a node's data directory. Leader and replica both get their state by applying the log.
//
//   D/LOCK      held while a node runs; its holder's pid
//   D/log/      the log, see lockstep/log.hpp
//   D/snapshot  the state up to some record, so that the log before it can be compacted
//   D/history   the name of the history, see lineage.hpp, for when its first record is gone
//   D/set-aside-EPOCH-INDEX/  what a replica held before it took another history: a data directory of its own
//   D/damaged-N/  what a replica held before it replaced damaged files
//
// The state is derived only by reading the log, so kill -9 at any moment neither loses a record nor counts one twice.
#pragma once

#include "cityhall/history.hpp"
#include "cityhall/idle_watches.hpp"
#include "cityhall/lineage.hpp"
#include "cityhall/snapshot_files.hpp"

#include <lockstep/async/gate.hpp>
#include <lockstep/async/task_group.hpp>
#include <lockstep/base/paths.hpp>
#include <lockstep/catchup/mend.hpp>
#include <lockstep/catchup/source_options.hpp>
#include <lockstep/env/replace_file.hpp>
#include <lockstep/log.hpp>

#include <algorithm>
#include <cassert>
#include <charconv>
#include <functional>
#include <memory>
#include <string>
#include <utility>

namespace lockstep::cityhall {

inline std::string log_path(const std::string& directory) { return directory + "/log"; }
inline std::string history_path(const std::string& directory) { return directory + "/history"; }

struct store_options {
  store_options() {}

  log_options log;
  /// A snapshot is written after this many records; 0: never. One is also written when the log is larger than
  /// retain_bytes and has grown by the size of the state.
  std::uint64_t snapshot_every = 1'000'000;
  std::uint64_t retain_bytes = std::uint64_t{1} << 30;       ///< log kept after a snapshot, for replicas that lag
  duration snapshot_retry_after = std::chrono::seconds(10);  ///< the pause after a failed snapshot
  std::size_t snapshot_piece_bytes = std::size_t{1} << 20;   ///< changes are applied between pieces
  bool start_over = false;  ///< drops a log that continues no snapshot, so that a replica fetches everything again
  duration scrub_pause = scrub_options().pause;
  std::function<void(const std::string& text)> on_damage = [](const std::string&) {};
  /// Calls open_or_mend(); empty: open() throws at any damage.
  std::function<awaitable<std::uint64_t>(const open_attempt&)> mend;
};

/// Thrown by open() when stored data is damaged; what() names the range, the reason, and what to do.
class store_corrupt : public std::runtime_error {
 public:
  using std::runtime_error::runtime_error;
};

/// Thrown by open(): another process runs on the directory.
class store_locked : public std::runtime_error {
 public:
  store_locked(std::string directory, long pid)
      : std::runtime_error("data directory " + directory + " is locked by pid " + std::to_string(pid)),
        directory_(std::move(directory)),
        pid_(pid) {}
  [[nodiscard]] const std::string& directory() const noexcept { return directory_; }
  [[nodiscard]] long pid() const noexcept { return pid_; }

 private:
  std::string directory_;
  long pid_;
};

/// Thread safety: none; use it on the environment's executor. Call close() before the destructor.
template <environment Env>
class basic_store : public snapshot_provider {
 public:
  /// A place from which to read the log.
  struct log_mark {
    log_mark(const position& last_read, std::uint64_t log_rewinds) : after(last_read), rewinds(log_rewinds) {
      place.next = after.index + 1;
    }

    position after;
    std::uint64_t rewinds;  ///< `place` is valid while the log's rewinds() equals this
    typename basic_append_log<Env>::read_place place;
  };

  /// Opens or creates the directory and applies what its log holds.
  /// @throws store_locked, store_corrupt, system_error.
  static awaitable<std::unique_ptr<basic_store>> open(Env& env, std::string directory, store_options options);

  basic_store(Env& env, std::string directory, store_options options)
      : env_(env),
        directory_(std::move(directory)),
        options_(options),
        snapshots_(env, directory_, options_.snapshot_piece_bytes),
        applied_(env.get_executor()),
        snapshot_due_(env.get_executor()),
        retry_(env),
        snapshot_gate_(env.get_executor()) {}

  [[nodiscard]] basic_append_log<Env>& log() noexcept { return *log_; }
  /// Rereads the log and the snapshot. The leader or the replica runs it.
  [[nodiscard]] basic_scrubber<Env>& scrubber() noexcept { return *scrubber_; }
  [[nodiscard]] std::uint64_t repairs() const noexcept { return repairs_ + scrubber_->repairs(); }
  /// A damaged record that a new replica would need; 0: none.
  [[nodiscard]] index_t blocked_at() const noexcept {
    return scrubber_->damaged() > snapshot_.index ? scrubber_->damaged() : 0;
  }
  [[nodiscard]] const kv_state& state() const noexcept { return state_; }
  [[nodiscard]] const recovery_report& recovery() const noexcept { return recovery_; }
  [[nodiscard]] const std::string& directory() const noexcept { return directory_; }
  /// The directory, and why its log failed if it has.
  [[nodiscard]] std::string failure_text() const {
    const std::error_code& failure = log_->failure();
    return failure ? directory_ + " (" + failure.message() + ")" : directory_;
  }
  /// Whether open() ignored a damaged snapshot, because the log still begins with the first record.
  [[nodiscard]] bool passed_over_snapshot() const noexcept { return passed_over_snapshot_; }
  /// The error of the latest attempt to write a snapshot, if it failed. The log keeps growing meanwhile.
  [[nodiscard]] const std::error_code& snapshot_failure() const noexcept { return snapshot_failure_; }

  [[nodiscard]] bool is_closed() const noexcept { return snapshot_gate_.is_closed(); }

  /// The store wakes a watch when it applies a change of its keys, and all watches when it rebuilds its state or
  /// closes.
  [[nodiscard]] idle_watches& watches() noexcept { return watches_; }
  /// Where the records begin that are being applied, or that will be applied next.
  [[nodiscard]] const log_mark& applying() const noexcept { return applying_; }

  /// Called with each record after it was applied.
  std::function<void(const record&)> on_applied;
  /// Called when snapshot_failure() changes.
  std::function<void()> on_snapshot_failure;

  /// The lineage of the stored history.
  [[nodiscard]] lineage kin() {
    const bool begins_here = log_->base().index == 0 && log_->last().index != 0;
    return {begins_here ? history_of(*log_->position_at(1)) : history_, log_->last().epoch};
  }

  /// Waits until the state holds the record at `wanted`; see holds().
  /// @return no error; diverged if it never will; closed; operation_aborted.
  awaitable<std::error_code> wait_applied(position wanted) {
    while (!is_closed()) {
      const held found = applied_holds(wanted);
      if (found == held::never) co_return errc::diverged;
      if (found == held::yes) co_return std::error_code();
      const std::error_code ec = co_await applied_.wait();  // woken by apply_new(), rebuild() and close()
      if (is_cancelled(ec)) co_return ec;
    }
    co_return errc::closed;
  }

  /// Applies records as they become durable, and writes snapshots, until close(). An exception is fatal for the node. A
  /// failed snapshot does not throw.
  awaitable<void> run() {
    task_group tasks(env_.get_executor());
    tasks.spawn(apply_all());
    tasks.spawn(keep_snapshots());
    co_await tasks.join_passing_cancellation();
  }

  /// Writes a durable snapshot of the current state, and compacts the log down to retain_bytes. The state may change
  /// meanwhile.
  /// @throws system_error if the log has failed, or if writing fails; then the previous snapshot remains.
  awaitable<void> write_snapshot() {
    const std::error_code ec = co_await replace_snapshot();
    if (ec && !is_cancelled(ec)) throw std::system_error(ec, "cannot write " + snapshots_.path());
  }

  /// Makes a leader's snapshot durable (D1). The caller then resets the log; until then no other snapshot is written.
  /// @param bytes  an encoded snapshot at `at`; must stay valid until this returns.
  awaitable<void> install_snapshot(bytes_view bytes, position at) {
    begin_snapshot(bytes.size());
    co_await take_snapshot(bytes);
    co_await install_snapshot(at);
  }

  /// These three install a snapshot in pieces, which are written as they arrive. drop_snapshot() abandons it.
  /// @throws system_error; begin_snapshot() throws if the disk has no room for it.
  void begin_snapshot(std::uint64_t size) { throw_if(snapshots_.begin_arrival(size)); }
  awaitable<void> take_snapshot(bytes_view bytes) {
    const std::error_code ec = co_await snapshots_.arrive(bytes);
    throw_if(ec);
  }
  awaitable<void> install_snapshot(position at) {
    std::error_code ec;
    const auto arrived = co_await snapshots_.end_arrival(ec);
    if (ec == errc::corrupt || (arrived && peek_snapshot_summary(arrived->bytes())->at != at)) {
      throw std::system_error(errc::corrupt, "the leader's snapshot");
    }
    throw_if(ec);
    rewind_pending_ = true;
    co_await snapshot_gate_.join();
    const snapshot_lock locked(*this);
    ec = snapshots_.publish_arrival();
    if (!ec) snapshot_ = at;
    if (!ec) ec = co_await snapshots_.sync();
    throw_if(ec);
  }
  void drop_snapshot() { snapshots_.drop_arrival(); }

  /// Call it before the records after `kept` are truncated. Durably removes a snapshot that includes any of them (D3),
  /// and aborts one that is being written. After a crash the log then matches its snapshot, or starts over.
  awaitable<void> discard_snapshot_after(index_t kept) {
    ++discards_;
    rewind_pending_ = true;
    if (snapshot_.index <= kept) co_return;
    const std::error_code ec = co_await snapshots_.remove();
    if (ec) throw std::system_error(ec, "cannot remove " + snapshots_.path());
    snapshot_ = position{};
  }

  /// Whether the state can be rebuilt if the records after `common` are truncated.
  [[nodiscard]] bool continues_without(index_t common) const {
    return log_->base().index == 0 || (snapshot_.index != 0 && snapshot_.index <= common);
  }

  /// Writes the whole state into a new directory, on which a leader can start.
  /// @return its path. @throws system_error; then no copy was made.
  awaitable<std::string> set_aside();

  /// Whether the disk has room for `bytes` more. True if the file system cannot reserve space.
  [[nodiscard]] bool has_room_for(std::uint64_t bytes) { return snapshots_.has_room_for(bytes); }

  /// Drops all data and resets the log.
  awaitable<void> clear() {
    co_await remember_history(0);
    co_await discard_snapshot_after(0);
    co_await log_->reset(position{});
  }

  /// Stores the name of the history to which the next records belong.
  awaitable<void> remember_history(history_id of);

  std::optional<snapshot_image> latest() override;

  /// Flushes the staged records and unlocks the directory.
  awaitable<void> close() {
    snapshot_gate_.close();
    applied_.notify_all(errc::closed);
    watches_.wake_all();
    snapshot_due_.notify_all();
    retry_.cancel();
    co_await snapshot_gate_.join();
    snapshots_.remove_leftovers();  // of an aborted snapshot
    if (log_) co_await log_->close();
    lock_ = typename Env::file_lock();
  }

 private:
  // Held while a snapshot is written. Meanwhile no other one is written, and the state is not rebuilt.
  struct snapshot_lock {
    explicit snapshot_lock(basic_store& of) : store(of), inside(free_gate(of)) {}
    snapshot_lock(const snapshot_lock&) = delete;
    ~snapshot_lock() {
      if (!inside.owner_is_gone()) store.frozen_.reset();
    }
    static gate& free_gate(basic_store& of) {
      assert(of.snapshot_gate_.empty());
      return of.snapshot_gate_;
    }
    basic_store& store;
    const gate::holder inside;
  };

  [[nodiscard]] bool is_writing_snapshot() const noexcept { return !snapshot_gate_.empty(); }

  void throw_if(const std::error_code& ec) const {
    if (ec) throw std::system_error(ec, "cannot write " + snapshots_.path());
  }

  [[nodiscard]] bool snapshot_is_due() const {
    if (rewind_pending_ || is_writing_snapshot()) return false;
    if (is_snapshot_damaged_ || options_.snapshot_every == 0) return is_snapshot_damaged_;
    if (needs_snapshot_ || snapshot_failure_ || state_.at().index >= snapshot_.index + options_.snapshot_every)
      return true;
    const std::uint64_t grown = applied_bytes_ - snapshot_applied_bytes_;
    return options_.retain_bytes != 0 && grown >= std::max(state_.bytes(), options_.log.segment_bytes) &&
           log_->size_bytes() > options_.retain_bytes;
  }

  awaitable<void> keep_snapshots();
  awaitable<std::error_code> replace_snapshot();

  held applied_holds(const position& wanted) {
    if (wanted == state_.at()) return held::yes;
    if (rewinds_ != log_->rewinds()) return held::not_yet;  // the state may include truncated records
    const bool known = wanted.index >= log_->base().index && wanted.index <= state_.at().index;
    return holds(wanted, log_->base(), state_.at(), known ? log_->position_at(wanted.index) : std::nullopt);
  }

  // Whether the log has all records that the damaged snapshot covers.
  [[nodiscard]] bool log_replaces(const snapshot_summary& damaged) {
    return log_->base().index == 0 && damaged.at.index <= log_->last().index &&
           log_->position_at(damaged.at.index) == damaged.at;
  }

  awaitable<std::exception_ptr> try_load();
  awaitable<void> load();
  [[nodiscard]] scrub_options scrubbing();
  awaitable<void> reread_snapshot();
  void renew_snapshot(const position& damaged);
  void load_snapshot();
  bool rebuild();
  awaitable<void> finish_installation();
  awaitable<void> start_over();
  void apply_new();

  awaitable<void> apply_all() {
    for (;;) {
      while (rewinds_ != log_->rewinds()) {
        if (is_writing_snapshot()) {
          co_await snapshot_gate_.join();
        } else if (!rebuild()) {
          co_await start_over();
        }
      }
      apply_new();
      if (snapshot_is_due()) snapshot_due_.notify_all();
      // Woken by the log when the next record is durable, or when the log is truncated or reset.
      const std::error_code ec = co_await log_->readable(state_.at().index + 1, visibility::durable);
      if (ec == errc::closed) co_return;
      if (ec) throw std::system_error(ec, failure_text());
    }
  }

  Env& env_;
  const std::string directory_;
  const store_options options_;
  typename Env::file_lock lock_;
  recovery_report recovery_;
  std::unique_ptr<basic_append_log<Env>> log_;
  std::optional<basic_scrubber<Env>> scrubber_;
  std::uint64_t repairs_ = 0;  // besides the scrubber's
  basic_snapshot_files<Env> snapshots_;
  kv_state state_;
  position snapshot_;
  std::optional<frozen_state> frozen_;  // set while a snapshot is written
  history_id history_ = 0;              // the content of D/history
  typename basic_append_log<Env>::read_place place_;
  log_mark applying_{position{}, 0};
  idle_watches watches_;
  std::uint64_t rewinds_ = 0;
  std::uint64_t applied_bytes_ = 0;           // the size of all applied records
  std::uint64_t snapshot_applied_bytes_ = 0;  // applied_bytes_ at the last snapshot
  std::error_code snapshot_failure_;
  bool passed_over_snapshot_ = false;
  bool needs_snapshot_ = false;  // a record after the snapshot is damaged
  bool is_snapshot_damaged_ = false;
  bool rewind_pending_ = false;  // the log is about to be truncated or reset: no snapshot may start
  std::uint64_t discards_ = 0;   // counts calls of discard_snapshot_after()
  wait_list applied_;
  wait_list snapshot_due_;  // wakes keep_snapshots()
  typename Env::timer retry_;
  gate snapshot_gate_;  // held by snapshot_lock, closed by close(); last, so that it is destroyed first
};

}  // namespace lockstep::cityhall

#include "cityhall/detail/store_impl.hpp"
#include "cityhall/detail/store_scrubbing.hpp"
