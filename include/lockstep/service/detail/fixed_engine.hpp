// fixed_engine: makes the sequencer or a leader with followers the engine of a service (service/engine.hpp).
// Their members are fixed, and only their leaders append, read and serve watches.
//
// A leader is established by its first record. That is empty, unless it begins a history (history_record.hpp).
#pragma once

#include "lockstep/service/detail/fixed_backup.hpp"
#include "lockstep/service/detail/fixed_rounds.hpp"
#include "lockstep/service/detail/history_machine.hpp"
#include "lockstep/service/detail/keepalives.hpp"
#include "lockstep/service/member.hpp"
#include "lockstep/state/detail/fixed_ordering.hpp"
#include "lockstep/state/detail/readiness_report.hpp"

namespace lockstep::replicated::detail {

inline constexpr const char* fixed_members_text = "this group's members are fixed: only Raft can change them";

template <environment Env>
class fixed_engine final : public basic_engine<Env>, keepalive_log {
 public:
  /// @param options  the engine's. Its events then also go to `with`.
  template <class Options>
  fixed_engine(Env& env, Options& options, const member_options& with, const machine_access& machine);
  /// The machine with which to open the engine.
  [[nodiscard]] std::unique_ptr<any_machine> with_history(std::unique_ptr<any_machine> machine);
  /// Call it once, before all functions below.
  void stand_on(std::unique_ptr<lockstep::detail::fixed_ordering<Env>> opened);

  [[nodiscard]] channel_options hello() const override { return ordering_->hello(); }
  void serve_on(basic_server<Env>& port) override {
    ordering_->serve_on(port);
    lockstep::detail::serve_members(port, service_purpose, addresses_.size(), peer_calls_);
    if (this->hello().idle_timeout != duration(0)) port.allow_silence(client_purpose_);  // that limit is for members
  }
  awaitable<void> run() override;
  awaitable<void> close() override;

  [[nodiscard]] engine_status status() const override;
  awaitable<error_code> changed(time_point until) override;
  void notify_changed() override {
    if (std::exchange(is_awaited_, false)) changed_.notify_all();
  }
  [[nodiscard]] const std::map<node_id, std::string>& addresses() const override { return all_members_; }
  [[nodiscard]] std::string why_not_leading(const char* usual) override {
    const std::string waits_for = !has_stopped_ && ordering_->role().tenure != 0 ? ordering_->not_ready() : "";
    return waits_for.empty() ? usual : waits_for;
  }
  [[nodiscard]] std::vector<announcement> announcements() const override { return parts_->announcements(); }
  [[nodiscard]] std::uint64_t shown_time_ns(time_point now) const override { return parts_->clock().read(now); }
  void look() override {
    if (status().is_established) keepalives_.look(shifted(parts_->at()).index);
  }

  [[nodiscard]] std::uint64_t log_time_ns(time_point now) override { return parts_->clock().time_at(now); }
  [[nodiscard]] std::size_t max_record_bytes() const override { return ordering_->max_command_bytes(); }
  [[nodiscard]] lockstep::detail::leader_intake<Env>& intake() override { return intake_; }
  awaitable<group_answer> propose(bytes_view record, duration limit) override;
  awaitable<std::size_t> propose_many(std::span<const bytes_view> records, byte_buffer& results,
                                      duration limit) override;
  [[nodiscard]] index_t last_index() const override { return last_position().index; }
  awaitable<error_code> read_barrier(duration limit, bool may_refer) override;

  awaitable<group_answer> operate(std::uint32_t method, bytes_view arguments, duration limit) override;
  [[nodiscard]] bool operates_anywhere(std::uint32_t method) const override {
    return method == change_method || method == transfer_method;
  }
  [[nodiscard]] bool writes_directly() const override { return log().writes_directly(); }
  [[nodiscard]] member_view view() override;
  [[nodiscard]] std::string metrics_text() override;
  time_point report_events(time_point now) override;
  void serve_operators(rpc_service& calls);
  awaitable<group_answer> snapshot(duration limit);
  awaitable<group_answer> check_state(duration limit);
  /// Call it after a read barrier.
  awaitable<void> send_backup(bytes_view arguments, rpc_item_writer& out);

 private:
  using room_claim = typename lockstep::detail::room_keeper<Env>::claim;
  static constexpr duration poll_period = std::chrono::milliseconds(50);
  static constexpr std::size_t head_bytes = log_format::record_bytes(32);  // the most that an engine adds to a record

  [[nodiscard]] basic_snapshots<Env>& snapshots() const { return parts_->snapshots(); }
  [[nodiscard]] basic_append_log<Env>& log() const { return snapshots().log(); }
  [[nodiscard]] position shifted(position at) const {
    at.index += machine_.table->id_base();
    return at;
  }
  [[nodiscard]] bool leads_in(std::uint64_t tenure) const {
    const log_role now = ordering_->role();
    return !has_stopped_ && now.appends && now.tenure == tenure;
  }
  [[nodiscard]] bool has_applied_log() const { return parts_->at() == log().last(); }
  [[nodiscard]] bool owes_first_record(const log_role& now) const {
    return now.appends && now.tenure == prepared_in_ && now.tenure != established_in_ && now.has_state &&
           has_applied_log();
  }

  [[nodiscard]] std::uint64_t tenure() const override { return ordering_->role().tenure; }
  [[nodiscard]] index_t committed() const override { return ordering_->acknowledged() + machine_.table->id_base(); }
  [[nodiscard]] std::uint64_t uncommitted_bytes() const override { return parts_->room().claimed_bytes(); }
  [[nodiscard]] bool may_predate_grace() const override { return false; }
  // A leader with followers keeps its epoch across a restart.
  [[nodiscard]] bool lasts_its_term(index_t record) const override { return shifted(log().acked()).index >= record; }
  bool append(bytes_view record) override { return ordering_->append(record); }
  [[nodiscard]] std::uint64_t last_time_ns() const override { return parts_->clock().last_ns(); }
  [[nodiscard]] position last_position() const override { return shifted(log().last()); }

  awaitable<void> run_until_stopped();
  void stop();
  awaitable<void> follow_role();
  awaitable<void> prepare(std::uint64_t tenure);
  awaitable<group_answer> take_lead(bool forces, time_point deadline);
  [[nodiscard]] bool must_seal() const;
  awaitable<void> seal_upgrade();
  awaitable<void> take_snapshot_for_backup();
  awaitable<group_answer> transfer(bytes_view arguments, time_point deadline);
  awaitable<void> let_log_arrive(node_id successor, time_point deadline);
  awaitable<group_answer> forward_transfer(node_id to, bytes_view arguments, time_point deadline);
  awaitable<void> answer_transfer(const rpc_request& in, rpc_reply& out);

  Env& env_;
  const node_id id_;
  const std::string cluster_;
  const std::string client_purpose_;
  const machine_access& machine_;
  const std::vector<index_t> rejected_records_;
  const std::function<void(const member_event&)> on_event_;
  lockstep::detail::readiness_report readiness_;
  std::map<node_id, std::string> addresses_;    // of the options
  std::map<node_id, std::string> all_members_;  // also those that only the log names
  rpc_service peer_calls_;
  fixed_rounds<Env> peers_{env_, [this] { notify_changed(); }};
  lockstep::detail::leader_intake<Env> intake_{env_};
  member_keepalives<Env> keepalives_{env_, *this, *this, machine_};
  std::uint64_t prepared_in_ = 0, established_in_ = 0;  // tenures
  bool is_preparing_ = false;
  bool was_restored_ = false;  // to copies of the directories: an operator has said so, and no history has begun since
  bool is_sealing_ = false;
  bool has_stopped_ = false;
  bool is_awaited_ = false;
  timed_waits<Env> changed_{env_};
  gate callers_{env_.get_executor()};
  task_group tasks_{env_.get_executor()};
  std::unique_ptr<lockstep::detail::fixed_ordering<Env>> ordering_;
  lockstep::detail::member_parts<Env>* parts_ = nullptr;
};

}  // namespace lockstep::replicated::detail

#include "lockstep/service/detail/fixed_engine_impl.hpp"

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::replicated::detail::fixed_engine<lockstep::real::env>;
#endif
