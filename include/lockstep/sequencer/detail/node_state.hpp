// kept_state: a state whose snapshots stand in for the beginning of a sequencer node's log.
// sequencer/detail/ordering.hpp implements it; a node without one keeps every message.
#pragma once

#include "lockstep/async/gate.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/catchup/source_options.hpp"
#include "lockstep/frame/channel.hpp"
#include "lockstep/sequencer/core.hpp"

namespace lockstep::sequencer::detail {

/// Stops a node whose group lacks a message that it has delivered.
struct LOCKSTEP_VISIBLE lost_delivery : system_error {
  lost_delivery(const std::string& finding, const std::string& log)
      : system_error(errc::diverged, finding + ". Other members have lost data, and " + log +
                                         " may be the last copy. Read it with lockstep-log. To give it up, start this "
                                         "node with an empty directory") {}
};

template <environment Env>
class kept_state {
 public:
  /// Called for each attempt to open the node. @throws system_error: corrupt.
  virtual awaitable<void> open(basic_append_log<Env>& log, scrub_options& scrubbing) = 0;
  /// Restores the snapshot, unless the log continues the state. @return the snapshot's index and senders, if it did.
  virtual awaitable<std::optional<stored_state>> reload() = 0;
  virtual snapshot_provider& snapshots() = 0;

  /// See core::await_first_records().
  [[nodiscard]] virtual bool has_first_records() const = 0;
  /// Called before each delivery. @return false: the state is held first.
  [[nodiscard]] virtual bool may_deliver(std::uint64_t time_ns) = 0;
  /// Called after each batch of deliveries.
  virtual void end_deliveries() = 0;
  /// See basic_snapshots::holds().
  [[nodiscard]] virtual bool is_held() = 0;
  virtual awaitable<void> wait_while_held() = 0;
  /// See basic_snapshots::freeze().
  virtual awaitable<gate::holder> freeze() = 0;
  /// Whether the state can be reloaded without the records after `keep`. Otherwise truncate() empties the log.
  [[nodiscard]] virtual bool can_rewind_to(index_t keep) const = 0;
  virtual awaitable<void> truncate(index_t keep) = 0;
  /// Copies another member's log, and its snapshot if necessary.
  /// @return false if this log must be emptied first, because the two share no record. @throws lost_delivery.
  virtual awaitable<bool> copy(basic_channel<Env>& from) = 0;

  /// The log has taken another member's messages, up to this one.
  virtual void on_received(const record& last) = 0;
  /// The member was elected, and begins its takeover when this completes.
  virtual awaitable<void> prepare_to_lead() = 0;
  /// The takeover has ended.
  virtual void begin_leading() = 0;
  /// The log time that this leader would give a message.
  virtual std::uint64_t log_time_ns(time_point now) = 0;
  /// This leader appends a message now. @return the kind of its record.
  virtual record_kind on_numbered(index_t index, std::uint64_t time_ns) = 0;

 protected:
  ~kept_state() = default;
};

}  // namespace lockstep::sequencer::detail
