// node_applier: feeds the committed records to the applied_state, and completes the proposals and reads that wait for
// them. run() is in node/applying.hpp, and the handling of a state on disk in node/stored.hpp.
#pragma once

#include "lockstep/flow/time_slice.hpp"
#include "lockstep/raft/detail/node/context.hpp"
#include "lockstep/raft/detail/node/pending.hpp"
#include "lockstep/raft/detail/node/shared_thread.hpp"
#include "lockstep/state/detail/applied_state.hpp"

#include <memory>

namespace lockstep::raft::detail {

template <environment Env>
class node_applier final : state_owner {
 public:
  node_applier(node_context<Env>& context, std::unique_ptr<any_machine> machine)
      : node_(context),
        state_(context.env(), context.id(), checks_of(context.options()), std::move(machine),
               {*this, context.facts(), context.clock(), context.markers(), machine_lock_, holds_}) {}

  /// Applies records until the node stops.
  awaitable<void> run();
  /// Lets run() apply the records up to `index`. The end of the current step wakes it.
  void apply_up_to(index_t index) noexcept { limit_ = index; }
  void share_thread(shared_thread<Env>& with) noexcept { thread_ = &with; }

  [[nodiscard]] applied_state<Env>& state() noexcept { return state_; }
  [[nodiscard]] const applied_state<Env>& state() const noexcept { return state_; }
  [[nodiscard]] const position& applied() const noexcept { return state_.at(); }
  /// Whether the state machine may be read, and includes the record at `index`.
  [[nodiscard]] bool has_applied(index_t index) const noexcept { return applied().index >= index && is_usable(); }
  [[nodiscard]] bool is_usable() const noexcept { return !state_.is_torn() && !is_unconfirmed_; }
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
  /// Replaces the state. Nothing is applied meanwhile, and nothing after a failure.
  awaitable<void> restore(snapshot_source& from, const snapshot_info& info);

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

  static check_options checks_of(const node_options& options) {
    check_options checks = options.checks;
    if (options.witness) checks.period = duration(0);
    if (options.snapshot_after_bytes == 0) checks.max_state_bytes = 0;
    return checks;
  }
  void notify_changed() override { node_.notify_changed(); }
  awaitable<error_code> wait_for_change(time_point until) override { return node_.wait_for_change(until); }
  [[nodiscard]] bool has_stopped() const override { return node_.stopped(); }
  void spawn(awaitable<void> task) override { node_.driver().spawn(std::move(task)); }
  [[nodiscard]] const configuration& current_members() const override { return node_.core().members(); }
  [[nodiscard]] index_t last_index() const override { return node_.log().last().index; }
  [[nodiscard]] bool is_awaited() const override { return node_.leads() || !reads_.empty(); }

  [[nodiscard]] bool must_note_idle_time() const;
  awaitable<void> note_idle_time();
  void apply_batch(const time_slice<Env>& slice);
  void apply_members(configuration next);
  void unread(const record& next, const record_batch& in) noexcept;
  void apply(const record& next, std::optional<std::uint64_t> time_ns);
  void look_while_idle();

  void commit();
  void commit_if_due();
  void confirm_stored();

  void seek(index_t index) {
    place_ = {};
    place_.next = index;
  }

  node_context<Env>& node_;
  gate machine_lock_{node_.env().get_executor()};
  gate holds_{node_.env().get_executor()};
  applied_state<Env> state_;
  shared_thread<Env> own_thread_{node_.env(), [this](duration length) { node_.core_for_step().note_absence(length); }};
  shared_thread<Env>* thread_ = &own_thread_;
  index_t limit_ = 0;  // the last record that is committed and durable
  configuration members_;
  std::uint64_t applied_bytes_ = 0;
  typename basic_append_log<Env>::read_place place_;
  byte_buffer result_;  // reused for each record
  pending_proposals proposals_;
  pending_reads reads_;

  bool is_on_disk_ = false;
  bool is_unconfirmed_ = false;  // applied() is from the machine's disk, and the log has not committed it yet
  index_t committed_ = 0;        // the record in the last mark
  group_id stored_group_ = 0;    // in the mark that was found at the start
  std::size_t mark_bytes_ = 0;
  byte_buffer mark_;
};

template <environment Env>
awaitable<void> node_applier<Env>::restore(snapshot_source& from, const snapshot_info& info) {
  co_await state_.restore(node_.options().witness ? nullptr : &from, info.id.at, info.state_bytes);
  is_unconfirmed_ = false;
  members_ = info.config;
  seek(info.id.at.index + 1);
  node_.clock().set(applied().index, state_.machine().time_ns());
  node_.health().on_applied(applied().index, node_.env().now());
  if (is_on_disk_) commit();
}

}  // namespace lockstep::raft::detail

#include "lockstep/raft/detail/node/stored.hpp"
