// A follower's options, events and state.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/errors.hpp"
#include "lockstep/catchup/core.hpp"
#include "lockstep/env/env.hpp"
#include "lockstep/log/scrub_options.hpp"

#include <string>

namespace lockstep {

/// Selects what a follower does with records that the source does not have.
enum class repair {
  stop,  ///< run() throws errc::diverged and nothing is changed
  /// Saves them to a file in the log's directory, truncates them and continues. It stops instead while the source
  /// is only behind. If the logs share no record, follower_events::nothing_common() decides.
  save_and_truncate,
};

/// Selects how a follower gets records, and what it does when its log has diverged.
struct follower_options {
  follower_options() {}

  catchup::mode mode = catchup::mode::push;
  duration poll_interval = std::chrono::seconds(1);  ///< pull: the pause after a fetch that found nothing
  /// In pull mode, the source may wait this long for records (at most an hour). Replaces poll_interval unless it is 0.
  duration long_poll{0};
  std::size_t max_batch_bytes = std::size_t{256} << 10;  ///< pull: the limit for one frame of records
  repair on_divergence = repair::stop;
  log_repairs* scrubber = nullptr;  ///< repairs this log from the source; must outlive the follower
};

/// A follower's callbacks. They run on the environment's executor, and views are valid during the call.
/// An exception from a callback ends run().
class follower_events {
 public:
  virtual ~follower_events() = default;

  /// The source continues after `last`. Its last record is `source_last`.
  virtual void subscribed(const position& last, index_t source_last) { (void)last, (void)source_last; }
  /// Records first..last were verified and staged, but are not yet durable. Not called for a partly rejected batch.
  virtual void received(index_t first, index_t last, std::size_t bytes) { (void)first, (void)last, (void)bytes; }
  /// A fetch is about to be sent (pull).
  virtual void fetch_begun() {}
  /// A heartbeat has named the source's last record. In pull mode it also answers a fetch that found nothing.
  virtual void heartbeat_heard(index_t source_last) { (void)source_last; }
  /// Called when all records that the source had at its last heartbeat have become durable here.
  virtual void caught_up(const position& last) { (void)last; }
  /// Asks whether to follow a source whose last record has an older epoch than this log's. If not, run() throws
  /// errc::stale_epoch.
  virtual bool follows_older_source() { return false; }
  /// Asks whether to follow a source that shares no record with this log, because it is empty or unrelated. Following
  /// it discards this whole log, and the state that the program derived from compacted records.
  /// Called before anything is saved or changed, and only if follower_options::on_divergence allows repairs.
  /// `source_last` is the source's last record as far as it is known, otherwise 0.
  /// @return stop: run() throws errc::diverged, and nothing is changed.
  virtual repair nothing_common(index_t first_lost, index_t last_lost, index_t source_last) {
    (void)first_lost, (void)last_lost, (void)source_last;
    return repair::stop;
  }
  /// The logs agree up to `common`, and the source does not have this log's records first_lost..last_lost. Unless the
  /// follower stops, they are truncated when this returns: durably remove the state derived from them first (D3).
  ///
  /// If the logs share no record, `common` is {} and this whole log is lost, with the state derived from its compacted
  /// records. A snapshot replaces it or, if none begins, the source's records from the first on. If this log is empty,
  /// first_lost is last_lost + 1.
  ///
  /// `saved_to` names the file that holds the lost records as one segment. It is empty if the follower stops or no
  /// record is lost.
  virtual awaitable<void> diverged(position common, index_t first_lost, index_t last_lost, std::string saved_to) {
    (void)common, (void)first_lost, (void)last_lost, (void)saved_to;
    co_return;
  }
  /// The source sends a snapshot of `size` bytes in place of the records up to `last`. Throw to reject it.
  /// Discard an earlier snapshot that did not end.
  virtual awaitable<void> snapshot_begin(position last, std::uint64_t size) {
    (void)last, (void)size;
    throw system_error(errc::snapshot_required, "this follower takes no snapshots");
    co_return;
  }
  /// Return an object that outlives the connections, to let an interrupted snapshot resume. The follower fills it in.
  /// Keep the chunks for as long as its name is not 0, or clear it while run() receives no snapshot.
  virtual catchup::progress_message* partial_snapshot() { return nullptr; }
  /// Is called in place of snapshot_begin(). The next chunk continues those of an earlier connection.
  virtual void snapshot_resumed(const position& last) { (void)last; }
  /// Receives the next bytes of the snapshot, in order. The default discards them.
  virtual awaitable<void> snapshot_chunk(bytes_view bytes) {
    (void)bytes;
    co_return;
  }
  /// partial_snapshot() now counts the last chunk. Store it here to resume after a restart.
  virtual void snapshot_advanced() {}
  /// The snapshot is complete: make it durable before returning. The log is then reset to its position.
  virtual awaitable<void> snapshot_end() { co_return; }
  /// Gets the source's frames from catchup::first_other_kind on. @return false: the frame is malformed.
  virtual bool other_frame(std::uint8_t kind, bytes_view payload) {
    (void)kind, (void)payload;
    return false;
  }
};

/// The result of basic_follower::state().
struct follower_state {
  bool connected = false;  ///< run() is active and the source has accepted the subscription
  bool caught_up = false;
  std::uint64_t lag_records = 0;  ///< as of the source's last heartbeat
  duration lag_time{0};           ///< the age of the oldest record that is not durable here, by the source's clock
  index_t source_last = 0;
  wall_time last_contact{};  ///< by this node's clock; zero before the first contact
};

}  // namespace lockstep
