// A source's options, its snapshot provider and the status of its followers.
#pragma once

#include "lockstep/catchup/core.hpp"
#include "lockstep/log/append_log.hpp"
#include "lockstep/log/scrub_options.hpp"

#include <functional>
#include <memory>
#include <optional>
#include <string>

namespace lockstep {

struct follower_status;

/// Selects which records a source ships, in what batches, and how it reports acknowledgements.
struct source_options {
  source_options() {}

  visibility ship = visibility::durable;  ///< staged ships records that a crash of this node may lose
  /// Limits one frame of records. A larger record is sent alone, and must fit both sides'
  /// channel_options::max_frame_bytes.
  std::size_t max_batch_bytes = std::size_t{256} << 10;
  duration heartbeat_interval = std::chrono::milliseconds(500);  ///< at least 1 ms
  std::size_t max_fetch_records = 0;  ///< pull: limits the answer to one fetch; 0: only the bytes are limited
  /// Called when a follower has subscribed or acknowledged more. Must not throw.
  std::function<void(const follower_status&)> on_ack;
  /// Repairs this log from the followers. It must run, and outlive the source.
  log_repairs* scrubber = nullptr;
  /// Whether this log has all that its node has acknowledged; empty: always. See open_or_mend().
  std::function<bool()> is_complete;
  /// pull: whether writers wait for the followers. An empty fetch then waits for a heartbeat interval. Empty: never.
  std::function<bool()> awaits_acks;
  /// If set, it decides in place of `ship`. Its answer may become false only while all records are durable.
  std::function<bool()> ships_staged;
  /// Gets the follower's frames from catchup::first_other_kind on. Empty: they are malformed.
  std::function<void(std::uint8_t kind, bytes_view payload)> on_other_frame;
};

/// The bytes of a snapshot that replaces all records up to `upto`.
struct snapshot_image {
  snapshot_image() {}

  position upto;     ///< a record in the source's log, or its base
  bytes_view bytes;  ///< valid as long as `owner` lives
  std::shared_ptr<const void> owner;
  std::function<void(bytes_view)> on_sent;  ///< optional; is called with each piece of `bytes` after it was sent
  std::uint64_t name = 0;                   ///< no other bytes have it, on any node; 0: a transfer cannot resume
};

/// What the follower of one connection still needs. The source keeps it up to date.
struct follower_need {
  index_t after = 0;                    ///< the records after this one
  std::optional<snapshot_image> image;  ///< until the follower has installed it
  bool has_caught_up = false;           ///< at any time during this connection
};

/// Supplies the snapshot for followers that the log can no longer serve.
class snapshot_provider {
 public:
  virtual ~snapshot_provider() = default;
  /// Returns the latest durable snapshot, if any. The source ignores a snapshot that its log does not continue: one
  /// from before the log's base, or from another history.
  virtual std::optional<snapshot_image> latest() = 0;
  /// Is called once for each follower that is served. The source drops its pointer when the connection ends.
  virtual void keep_for(const std::shared_ptr<const follower_need>& need) { (void)need; }
  /// Returns the snapshot of an interrupted transfer, if it is still kept. It need not be the latest.
  virtual std::optional<snapshot_image> resume(std::uint64_t name) {
    (void)name;
    return std::nullopt;
  }
};

/// The source's view of one connected follower.
struct follower_status {
  node_id node = 0;
  std::string address;
  catchup::mode mode = catchup::mode::push;
  position acked;           ///< the last record that the follower has reported as durable
  bool subscribed = false;  ///< records are being shipped
};

}  // namespace lockstep
