// One member of the group: the Raft node, its store, and the requests that it serves or forwards to the leader.
#pragma once

#include "kit/doorkeeper.hpp"
#include "raft_replication/command.hpp"
#include "raft_replication/protocol.hpp"
#include "raft_replication/store.hpp"

#include <lockstep/async/gate.hpp>
#include <lockstep/async/recycled_frames.hpp>
#include <lockstep/raft/member.hpp>
#include <lockstep/rpc/server.hpp>

#include <nlohmann/json.hpp>

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

namespace lockstep::raft_replication {

struct replica_options {
  replica_options() {}

  node_id id = 0;
  address listen;
  std::map<node_id, std::string> peers;  ///< empty: the node joins an existing group
  std::string cluster = "raft_replication";
  std::string data_dir;
  sync_policy sync = sync_policy::always;
  duration election_timeout = std::chrono::seconds(1);
  duration heartbeat_interval = std::chrono::milliseconds(100);
  std::uint64_t snapshot_after_bytes = std::uint64_t{64} << 20;
  std::uint64_t keep_log_bytes = std::uint64_t{64} << 20;
  std::uint64_t segment_bytes = std::uint64_t{64} << 20;
  std::size_t max_clients = 1024;  ///< client connections; members are not counted
  replicated::operator_rule operators;
};

/// An event in the group, as this node saw it.
struct group_event {
  wall_time when;
  std::string text;
};

struct replica_counters {
  std::uint64_t leader_changes = 0;
  std::map<std::pair<verb, reply_code>, std::uint64_t> requests;  ///< by command and outcome
};

/// Thread safety: none.
class replica {
 public:
  using member_type = raft::member<store>;
  using node_type = member_type::node_type;
  /// Receives each event, for logging.
  using event_handler = std::function<void(const std::string&)>;

  /// Opens or creates the data directory, and listens.
  /// @throws exit_error with the exit code and message for main(); the errors of raft::node::open().
  static awaitable<std::unique_ptr<replica>> open(real::env& env, replica_options options, event_handler on_event);
  replica(const replica&) = delete;

  /// Runs the node and its server until close(). @throws the error that stopped the node.
  awaitable<void> run();
  /// Transfers leadership if this node leads, so that closing it causes no election timeout.
  awaitable<void> hand_over();
  /// Stops the node; pending requests end as `closed`. Idempotent.
  awaitable<void> close();

  /// Executes any request but watch, locally or through the leader, and waits until the local state reflects it. A
  /// change is applied once, even across leader changes.
  /// @param limit  after this time the reply is no_leader or outcome_unknown.
  awaitable<reply> carry_out(request asked, duration limit, const rpc_request* call = nullptr);

  /// "no leader (term 4, last contact 2.1 s)"; empty while there is one.
  [[nodiscard]] std::string leaderless() const;
  [[nodiscard]] nlohmann::ordered_json status() const;
  /// Like status(), plus the leader's view of the peers and its election, if it answers within `limit`.
  awaitable<nlohmann::ordered_json> status_with_lags(duration limit);
  [[nodiscard]] nlohmann::ordered_json members() const;
  /// The status of every member. One that does not answer within `limit` has only its id, address and "reached": false.
  awaitable<nlohmann::ordered_json> group_status(duration limit);
  /// "2 of 3 nodes are needed, 1 is here"; empty if a quorum is connected.
  [[nodiscard]] std::string too_few() const;
  /// Why even a stale read would be wrong; empty if it would not.
  [[nodiscard]] std::string without_data() const;
  /// The local reason why this node cannot work, such as a full disk or its removal from the group; empty if none.
  [[nodiscard]] std::string unable() const;
  /// The reason why this node cannot serve clients; empty if it can.
  [[nodiscard]] std::string not_ready() const;

  [[nodiscard]] store& keys() noexcept { return store_; }
  [[nodiscard]] const node_type& node() const noexcept { return *node_; }
  awaitable<std::error_code> changed(time_point until) { return node_->changed(until); }
  [[nodiscard]] const replica_options& options() const noexcept { return options_; }
  /// Recent events, oldest first.
  [[nodiscard]] const std::deque<group_event>& events() const noexcept { return events_; }
  [[nodiscard]] const replica_counters& counters() const noexcept { return counters_; }

 private:
  [[nodiscard]] std::string why_unanswered() const;
  replica(real::env& env, replica_options options, event_handler on_event);

  awaitable<reply> carry_out_encoded(bytes_view bytes, duration limit, const rpc_request& call);
  awaitable<reply> finish(verb what, bool changes, awaitable<reply> work);
  awaitable<reply> dispatch(request asked, time_point deadline, const rpc_request* call);
  awaitable<reply> write(write_view asked, time_point deadline, const rpc_request* call);
  awaitable<reply> read(const request& asked, time_point deadline, const rpc_request* call);
  awaitable<reply> catch_up(time_point deadline);
  awaitable<reply> list_some(std::string prefix, time_point deadline);
  awaitable<reply> change(const request& asked, time_point deadline);
  awaitable<reply> transfer(const request& asked, time_point deadline);
  awaitable<reply> take_snapshot(time_point deadline);

  awaitable<void> answer_ask(const rpc_request& in, rpc_reply& out);
  awaitable<void> answer_watch(const rpc_request& in, rpc_item_writer& out);
  awaitable<void> answer_list(const rpc_request& in, rpc_item_writer& out);

  void start_server(real::acceptor acceptor);
  void compare_peers();
  awaitable<void> announce_address();
  awaitable<void> observe();
  void log_event(std::string_view what);
  void log_refusal(const server_event& what);
  [[nodiscard]] reply gave_up(reply_code code, std::string why = {}) const;
  [[nodiscard]] reply to_reply(const replicated::group_answer& answer) const;
  awaitable<void> ask_status(node_id of, std::string where, duration limit, nlohmann::ordered_json& into);

  real::env& env_;
  const replica_options options_;
  const event_handler on_event_;
  store store_;
  std::unique_ptr<member_type> member_;
  node_type* node_ = nullptr;  // owned by member_
  examples::doorkeeper door_;
  std::unique_ptr<server> server_;
  time_point began_;
  time_point led_at_{};  // when this node last led
  gate gate_;

  std::string elected_;  // describes the last new leader and its term

  std::deque<group_event> events_;
  replica_counters counters_;
  std::set<std::string> refused_;  // the refusals that were logged
};

std::string_view name_of(raft::role role) noexcept;

}  // namespace lockstep::raft_replication

template <>
inline constexpr bool lockstep::recycles_frames<lockstep::raft_replication::replica> = true;
