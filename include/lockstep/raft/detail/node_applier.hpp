// node_applier: applies committed records to the state machine, and completes the proposals and reads that wait for
// them. No other part of the node touches the state machine. run() is in node_replication.hpp.
#pragma once

#include "lockstep/raft/detail/node_context.hpp"
#include "lockstep/raft/detail/node_machine.hpp"
#include "lockstep/raft/detail/node_pending.hpp"

#include <memory>

namespace lockstep::raft::detail {

template <environment Env>
class node_applier {
 public:
  node_applier(node_context<Env>& context, std::unique_ptr<any_machine> machine)
      : node_(context), machine_(std::move(machine)) {}

  /// Applies records until the node stops.
  awaitable<void> run();
  /// Lets run() apply the records up to `index`. The end of the current step wakes it.
  void apply_up_to(index_t index) noexcept { limit_ = index; }

  [[nodiscard]] const position& applied() const noexcept { return applied_; }
  /// Whether the state machine may be read, and includes the record at `index`.
  [[nodiscard]] bool has_applied(index_t index) const noexcept { return applied_.index >= index && !restoring_; }
  /// The configuration at applied().
  [[nodiscard]] const configuration& members() const noexcept { return members_; }
  /// The total size of the payloads that this process has applied.
  [[nodiscard]] std::uint64_t applied_bytes() const noexcept { return applied_bytes_; }

  // --- pending calls

  [[nodiscard]] pending_proposals& proposals() noexcept { return proposals_; }
  [[nodiscard]] pending_reads& reads() noexcept { return reads_; }
  /// Waits for the record at `index` to be applied, or for `until`. It may return earlier.
  awaitable<void> wait_for(index_t index, time_point until) {
    node_.deadlines.at(until);
    return node_.index_applied.wait_as(numbered_wait{index});
  }
  /// Ends the proposals after `index`, whose records are leaving the log. Their outcome is unknown: another node that
  /// has the records may still be elected and commit them (paper, figure 8).
  void abandon_proposals_after(index_t index) {
    proposals_.fail_after(index, errc::timed_out);
    node_.index_applied.notify_all();
  }
  void release_reads(const std::vector<released_read>& released) {
    for (const released_read& each : released) reads_.release(each);
    if (!released.empty()) node_.read_released.notify_all();
  }

  // --- snapshots

  /// Writes the state at applied(). Applying continues meanwhile.
  awaitable<void> save(snapshot_sink& to) { return machine_->snapshot(to); }
  /// Replaces the state. Nothing is applied meanwhile, and nothing after a failure.
  awaitable<void> restore(snapshot_source& from, const snapshot_info& info);

 private:
  // For wait_list::wait_as(). A cancelled caller throws at its next co_await.
  struct numbered_wait {
    std::uint64_t number;
    std::optional<std::error_code> begin() { return std::nullopt; }
    std::exception_ptr end(std::error_code) { return nullptr; }
  };

  void apply_batch();
  void apply(const record& next);
  void seek(index_t index) {
    place_ = {};
    place_.next = index;
  }

  node_context<Env>& node_;
  std::unique_ptr<any_machine> machine_;
  position applied_;
  index_t limit_ = 0;  // the last record that is committed and durable
  configuration members_;
  std::uint64_t applied_bytes_ = 0;
  bool restoring_ = false;  // the state machine does not match applied_
  typename basic_append_log<Env>::read_place place_;
  byte_buffer result_;  // reused for each record
  pending_proposals proposals_;
  pending_reads reads_;
};

template <environment Env>
awaitable<void> node_applier<Env>::restore(snapshot_source& from, const snapshot_info& info) {
  restoring_ = true;
  if (!node_.options.witness) co_await machine_->restore(from);
  restoring_ = false;
  applied_ = info.id.at;
  members_ = info.config;
  seek(info.id.at.index + 1);
  machine_->on_restored(applied_.index);
}

}  // namespace lockstep::raft::detail
