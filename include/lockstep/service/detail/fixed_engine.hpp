// fixed_engine: what the sequencer and a leader with followers share as engines of a service (service/engine.hpp).
// Their members are fixed, and only their leaders append, read and serve watches.
//
// A leader is established by its first record. That is empty, unless it begins a history (history_machine.hpp).
#pragma once

#include "lockstep/service/detail/fixed_peers.hpp"
#include "lockstep/service/detail/history_machine.hpp"
#include "lockstep/service/detail/keepalives.hpp"
#include "lockstep/service/member.hpp"
#include "lockstep/state/detail/checked_machine.hpp"

namespace lockstep::replicated::detail {

inline constexpr const char* fixed_members_text = "this group's members are fixed: only Raft can change them";

template <environment Env>
class fixed_engine : public basic_engine<Env>, keepalive_log {
 public:
  void serve_on(basic_server<Env>& port) final {
    serve_member(port);
    lockstep::detail::serve_members(port, service_purpose, addresses_.size(), peer_calls_);
    if (this->hello().idle_timeout != duration(0)) port.allow_silence(client_purpose_);  // that limit is for members
  }
  awaitable<void> run() final;
  awaitable<void> close() final;

  [[nodiscard]] engine_status status() const final;
  awaitable<error_code> changed(time_point until) final;
  void notify_changed() final {
    if (std::exchange(is_awaited_, false)) changed_.notify_all();
  }
  [[nodiscard]] const std::map<node_id, std::string>& addresses() const final { return addresses_; }
  [[nodiscard]] std::vector<announcement> announcements() const final { return peers_.announcements(); }
  [[nodiscard]] std::uint64_t shown_time_ns(time_point now) const final { return checked().clock().read(now); }
  void look() final {
    if (is_settled()) keepalives_.look(shifted(checked().at()).index);
  }

  [[nodiscard]] std::uint64_t log_time_ns(time_point now) final { return checked().clock().time_at(now); }
  [[nodiscard]] lockstep::detail::leader_intake<Env>& intake() final { return intake_; }
  awaitable<group_answer> propose(bytes_view record, duration limit) final;
  awaitable<std::size_t> propose_many(std::span<const bytes_view> records, byte_buffer& results, duration limit) final;
  [[nodiscard]] index_t last_index() const final { return last_position().index; }
  awaitable<error_code> read_barrier(duration limit, bool may_refer) final;

  awaitable<group_answer> operate(std::uint32_t method, bytes_view arguments, duration limit) final;
  [[nodiscard]] bool operates_anywhere(std::uint32_t method) const final {
    return method == change_method || method == transfer_method;
  }
  [[nodiscard]] member_view view() final;
  [[nodiscard]] std::string metrics_text() final;
  void serve_operators(rpc_service& calls);
  awaitable<group_answer> snapshot(duration limit);
  awaitable<group_answer> check_state(duration limit);

 protected:
  struct member_role {
    node_id leader = 0;  ///< this member only while it can append
    epoch_t term = 0;
    epoch_t promised = 0;
    std::uint64_t tenure = 0;  ///< differs for each time that this member leads; 0: it does not
    bool has_state = false;
  };

  /// @param options  the engine's. Its events then also go to `with`.
  template <class Options>
  fixed_engine(Env& env, Options& options, const member_options& with, const machine_access& machine);

  [[nodiscard]] Env& env() const noexcept { return env_; }
  [[nodiscard]] node_id id() const noexcept { return id_; }
  [[nodiscard]] std::unique_ptr<any_machine> with_history(std::unique_ptr<any_machine> machine);
  /// For a leader whose whole group has gone back to a backup.
  awaitable<group_answer> begin_history(duration limit);
  [[nodiscard]] bool leads_in(std::uint64_t tenure) const {
    const member_role now = current_role();
    return !has_stopped_ && now.leader == id_ && now.tenure == tenure;
  }

 private:
  using room_claim = typename lockstep::detail::room_keeper<Env>::claim;
  static constexpr duration poll_period = std::chrono::milliseconds(50);
  static constexpr std::size_t head_bytes = log_format::record_bytes(32);  // the most that an engine adds to a record

  virtual void serve_member(basic_server<Env>& port) = 0;
  virtual awaitable<void> run_member() = 0;
  virtual awaitable<void> close_member() = 0;
  [[nodiscard]] virtual lockstep::detail::checked_machine<Env>& checked() const = 0;
  [[nodiscard]] virtual basic_snapshots<Env>& snapshots() const = 0;
  [[nodiscard]] virtual member_role current_role() const = 0;
  [[nodiscard]] virtual std::string not_ready() = 0;
  [[nodiscard]] virtual std::string member_metrics() = 0;
  /// Whether this leader, which has applied its whole log, has written a record in its term.
  [[nodiscard]] virtual bool has_written() = 0;
  /// If not: whether it may lack records that a client has seen.
  [[nodiscard]] virtual bool may_lack_records() = 0;
  /// The last record of this leader's log that is acknowledged, applied or not.
  [[nodiscard]] virtual index_t acknowledged() const = 0;
  /// Waits until the records up to `last` are acknowledged, and applied here. @return false: the outcome is unknown.
  virtual awaitable<bool> confirm(position last, time_point deadline) = 0;
  /// Whether that member is connected to this leader, can be promoted, and lacks the record.
  [[nodiscard]] virtual bool is_receiving(node_id /*successor*/, index_t /*record*/) const { return false; }
  /// @param forces  begins a new history. @return as its result, why writes may be missing.
  virtual awaitable<group_answer> take_lead(bool forces, duration limit) = 0;

  [[nodiscard]] basic_append_log<Env>& log() const { return snapshots().log(); }
  [[nodiscard]] position shifted(position at) const {
    at.index += machine_.table->id_base();
    return at;
  }
  /// Whether this leader's table is that of the log's last history.
  [[nodiscard]] bool is_settled() const { return status().is_established && checked().at().index >= history_at_; }
  [[nodiscard]] std::uint64_t tenure() const final { return current_role().tenure; }
  [[nodiscard]] index_t committed() const final { return acknowledged() + machine_.table->id_base(); }
  [[nodiscard]] std::uint64_t uncommitted_bytes() const final { return checked().room().claimed_bytes(); }
  [[nodiscard]] bool may_predate_grace() const final { return false; }
  // A leader with followers keeps its epoch across a restart.
  [[nodiscard]] bool lasts_its_term(index_t record) const final { return shifted(log().acked()).index >= record; }
  [[nodiscard]] position last_position() const final { return shifted(log().last()); }

  awaitable<void> run_until_stopped();
  void stop();
  awaitable<void> follow_role();
  awaitable<void> establish(std::uint64_t tenure);
  [[nodiscard]] bool must_seal() const;
  awaitable<void> seal_upgrade();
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
  std::map<node_id, std::string> addresses_;
  rpc_service peer_calls_;
  fixed_peers<Env> peers_{env_, [this] { notify_changed(); }};
  lockstep::detail::leader_intake<Env> intake_{env_};
  member_keepalives<Env> keepalives_{env_, *this, *this, machine_};
  index_t history_at_ = 0;            // the last history record of this tenure
  std::uint64_t established_in_ = 0;  // a tenure
  bool is_establishing_ = false;
  bool is_sealing_ = false;
  bool has_stopped_ = false;
  bool is_awaited_ = false;
  timed_waits<Env> changed_{env_};
  gate callers_{env_.get_executor()};
  task_group tasks_{env_.get_executor()};
};

}  // namespace lockstep::replicated::detail

#include "lockstep/service/detail/fixed_engine_impl.hpp"

#ifdef LOCKSTEP_SEPARATE_SHIPPING  // see lockstep/compiled.hpp
extern template class lockstep::replicated::detail::fixed_engine<lockstep::real::env>;
#endif
