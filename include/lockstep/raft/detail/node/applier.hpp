// node_applier: applies committed records to the state machine, and completes the proposals and reads that wait for
// them. No other part of the node touches the state machine. run() is in node/applying.hpp, the comparison with the
// other members in node/checks.hpp, and the handling of a state on disk in node/stored.hpp.
#pragma once

#include "lockstep/flow/time_slice.hpp"
#include "lockstep/raft/detail/node/context.hpp"
#include "lockstep/raft/detail/node/pending.hpp"
#include "lockstep/raft/detail/node/shared_thread.hpp"
#include "lockstep/state/detail/any_machine.hpp"
#include "lockstep/state/detail/crash_note.hpp"
#include "lockstep/state/detail/hashing_sink.hpp"

#include <memory>

namespace lockstep::raft::detail {

template <environment Env>
class node_applier {
 public:
  node_applier(node_context<Env>& context, std::unique_ptr<any_machine> machine)
      : node_(context), machine_(std::move(machine)), machine_lock_(context.env().get_executor()) {}

  /// Applies records until the node stops.
  awaitable<void> run();
  /// Lets run() apply the records up to `index`. The end of the current step wakes it.
  void apply_up_to(index_t index) noexcept { limit_ = index; }
  void share_thread(shared_thread<Env>& with) noexcept { thread_ = &with; }

  [[nodiscard]] const position& applied() const noexcept { return applied_; }
  /// Whether the state machine may be read, and includes the record at `index`.
  [[nodiscard]] bool has_applied(index_t index) const noexcept { return applied_.index >= index && is_usable(); }
  [[nodiscard]] bool is_usable() const noexcept { return !is_torn_ && !is_unconfirmed_; }
  /// The configuration at applied().
  [[nodiscard]] const configuration& members() const noexcept { return members_; }
  /// For a node that once was the only voter: sets marker::grown if there are others now.
  void note_growth();
  /// The total size of the payloads that this process has applied.
  [[nodiscard]] std::uint64_t applied_bytes() const noexcept { return applied_bytes_; }

  // --- pending calls

  [[nodiscard]] pending_proposals& proposals() noexcept { return proposals_; }
  [[nodiscard]] pending_reads& reads() noexcept { return reads_; }
  /// Waits for the record at `index` to be applied, or for `until`. It may return earlier.
  awaitable<void> wait_for(index_t index, time_point until) {
    return node_.callers().wait_for_index(numbered_wait{index}, until);
  }
  /// Ends the proposals after `index`, whose records are leaving the log. Their outcome is unknown: another node that
  /// has the records may still be elected and commit them (paper, figure 8).
  void abandon_proposals_after(index_t index) {
    proposals_.fail_after(index, errc::timed_out);
    node_.callers().wake_all_indexes();
  }
  void release_reads(const std::vector<released_read>& released) {
    for (const released_read& each : released) reads_.release(each);
    if (!released.empty()) node_.callers().wake_reads();
  }

  // --- snapshots

  /// Held while a snapshot is taken or installed, or the state is hashed.
  [[nodiscard]] gate& machine_lock() noexcept { return machine_lock_; }
  void note_state_bytes(std::uint64_t bytes) noexcept { state_bytes_ = bytes; }
  /// Writes the state at applied(). Applying continues meanwhile, except during a state_hold.
  awaitable<void> save(snapshot_sink& to);
  /// Replaces the state. Nothing is applied meanwhile, and nothing after a failure.
  awaitable<void> restore(snapshot_source& from, const snapshot_info& info);

  // --- comparing

  /// Makes all members hash their states soon, whatever their size.
  void ask_for_states();
  /// Compares the applied state now, if the group is idle. Members of a busy one meet only at the end of a period.
  awaitable<void> compare_if_idle();

  // --- a state on disk

  /// Asks the machine what it has stored, and continues from there unless `newest` is later.
  /// @return whether it does.
  bool resume(const std::optional<snapshot_info>& newest);
  /// Throws if the stored state cannot belong to the node's log.
  void check_stored_against_log();
  [[nodiscard]] bool is_on_disk() const noexcept { return is_on_disk_; }
  /// Makes the state at applied() durable.
  awaitable<void> store();

 private:
  // For wait_list::wait_as(). A cancelled caller throws at its next co_await.
  struct numbered_wait {
    std::uint64_t number;
    std::optional<error_code> begin() { return std::nullopt; }
    std::exception_ptr end(error_code) { return nullptr; }
  };

  class holding;

  void note_idle_time();
  void apply_batch(const time_slice<Env>& slice);
  void apply_members(configuration next);
  void unread(const record& next, const record_batch& in) noexcept;
  void apply(const record& next, std::optional<std::uint64_t> time_ns);
  [[noreturn]] static void fail_at(index_t index);

  void make_checkpoint();
  void check_while_idle();
  [[nodiscard]] std::uint64_t bytes_to_hash() const;
  awaitable<void> hash_state(gate::holder locked, std::uint64_t most_bytes);
  void judge();

  void commit();
  void commit_if_due();
  void confirm_stored();

  void seek(index_t index) {
    place_ = {};
    place_.next = index;
  }

  node_context<Env>& node_;
  std::unique_ptr<any_machine> machine_;
  shared_thread<Env> own_thread_{node_.env(), [this](duration length) { node_.core_for_step().note_absence(length); }};
  shared_thread<Env>* thread_ = &own_thread_;
  position applied_;
  index_t limit_ = 0;  // the last record that is committed and durable
  configuration members_;
  std::uint64_t applied_bytes_ = 0;
  bool is_torn_ = false;  // a restore is under way or has failed, or apply() has thrown
  typename basic_append_log<Env>::read_place place_;
  byte_buffer result_;  // reused for each record
  pending_proposals proposals_;
  pending_reads reads_;
  gate machine_lock_;

  bool is_held_ = false;                      // nothing is applied until a hash or a snapshot has its view of the state
  bool has_state_ = false;                    // a command was applied, or a state was loaded
  std::pair<index_t, std::uint64_t> hashed_;  // the record and the limit of the last attempt to hash the state
  std::uint64_t state_bytes_ = 0;             // as last seen
  time_point idle_at_ = time_point::max();    // the period has surely ended by then

  bool is_on_disk_ = false;
  bool is_unconfirmed_ = false;  // applied_ is from the machine's disk, and the log has not committed it yet
  index_t committed_ = 0;        // the record in the last mark
  group_id stored_group_ = 0;    // in the mark that was found at the start
  std::size_t mark_bytes_ = 0;
  byte_buffer mark_;
};

template <environment Env>
awaitable<void> node_applier<Env>::restore(snapshot_source& from, const snapshot_info& info) {
  is_torn_ = true;
  if (!node_.options().witness) co_await machine_->restore(from);
  is_torn_ = is_unconfirmed_ = false;
  applied_ = info.id.at;
  members_ = info.config;
  seek(info.id.at.index + 1);
  machine_->on_restored(applied_.index);
  node_.clock().set(applied_.index, machine_->time_ns());
  state_bytes_ = info.state_bytes;
  has_state_ = true;
  node_.checks().restart();
  node_.health().on_applied(applied_.index, node_.env().now());
  if (is_on_disk_) commit();
}

// Call it in a handler.
template <environment Env>
void node_applier<Env>::fail_at(index_t index) {
  const std::string place = "cannot apply record " + std::to_string(index) + ": ";
  try {
    throw;
  } catch (const system_error& error) {
    throw lockstep::detail::worded_error(error.code(), place + error.what());
  } catch (const std::exception& error) {
    throw apply_failed(index, place + error.what());
  } catch (...) {
    throw apply_failed(index, place + "an exception of an unknown type");
  }
}

}  // namespace lockstep::raft::detail

#include "lockstep/raft/detail/node/checks.hpp"
#include "lockstep/raft/detail/node/stored.hpp"
