// journal: the log and the snapshot of a leader or a follower, and the state that is kept equal to them.
#pragma once

#include "prkdb/node/node.hpp"

#include <lockstep/async/gate.hpp>
#include <lockstep/catchup/source_options.hpp>
#include <lockstep/log/scrubber.hpp>

namespace lockstep::prkdb {

/// The first record of an epoch, with a claim.
inline constexpr record_kind claim_record = first_user_kind;

class journal {
 public:
  explicit journal(node& of) : node_(of), files_(of.in.get_executor()), grown_(of.in) {}

  /// Completes with all records applied. An open_attempt of catchup/mend.hpp.
  awaitable<std::exception_ptr> try_open();
  /// These two run until they are cancelled, or the disk fails.
  awaitable<void> keep_applying();
  awaitable<void> keep_small();

  [[nodiscard]] bool is_open() const noexcept { return log_ != nullptr; }
  [[nodiscard]] change_log& log() noexcept { return *log_; }
  /// Rereads the log and the snapshot, if it is run.
  [[nodiscard]] basic_scrubber<env>& scrubber() noexcept { return *scrubber_; }
  /// A follower has not installed the snapshot that it was sent. keep_small() verifies that.
  void suspect_snapshot() {
    is_snapshot_suspected_ = true;
    grown_.notify_all();
  }
  [[nodiscard]] const snapshot_image& snapshot() const noexcept { return snapshot_; }
  /// Whether the disk's content is unknown after a failure. The node must then restart.
  [[nodiscard]] bool has_failed() const { return has_failed_ || log_->failure(); }
  /// The reason why records are not being applied, if any.
  [[nodiscard]] const std::string& trouble() const noexcept { return applying_.last_error; }

  /// Applies some records. @return false: there were none.
  bool apply_some();
  /// Completes when the state has all that the log and the snapshot have. Nothing is appended meanwhile.
  awaitable<void> settle();
  /// Verifies a received snapshot, and makes it this node's. The caller then resets the log.
  awaitable<void> install(new_file& received);
  /// Saves the writes after `shared` (lost_writes.hpp), and takes them out of log and state.
  awaitable<void> rewind(index_t shared);

  static constexpr const char* received_name = "snapshot-received";

  std::uint64_t repairs = 0;  ///< besides the scrubber's
  /// A follower applies records before its own sync has ended, since they are durable at the leader.
  visibility applies = visibility::durable;
  std::function<void()> on_applied = [] {};
  /// The last record that all connected followers have.
  std::function<index_t()> shipped = [] { return ~index_t{0}; };

 private:
  [[nodiscard]] const position& applicable() const {
    return applies == visibility::durable ? log_->acked() : log_->last();
  }
  awaitable<void> open();
  awaitable<void> read_snapshot();
  awaitable<void> reread_snapshot(bool is_paced);
  awaitable<void> publish(new_file& written, position at);
  awaitable<void> reload();
  awaitable<void> catch_up();
  awaitable<void> shrink();
  awaitable<void> wait_for_files();

  node& node_;
  std::unique_ptr<change_log> log_;
  std::optional<basic_scrubber<env>> scrubber_;
  snapshot_image snapshot_;  // at index 0: there is none
  bool is_snapshot_suspected_ = false;
  bool needs_snapshot_ = false;  // the snapshot is damaged, or a record after it
  bool is_snapshot_damaged_ = false;
  change_log::read_place place_;
  std::uint64_t place_rewinds_ = 0;
  std::uint64_t bytes_since_snapshot_ = 0;
  std::uint64_t bytes_since_shrink_ = 0;
  gate files_;  // one coroutine at a time changes the snapshot or drops records
  timed_waits<env> grown_;
  sync_record applying_;
  bool has_failed_ = false;
};

}  // namespace lockstep::prkdb
