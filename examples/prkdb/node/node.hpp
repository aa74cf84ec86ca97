// node: the state that the parts of a running database share, and its endpoint (reads.cpp, writes.cpp).
#pragma once

#include "prkdb/client.hpp"
#include "prkdb/core/config.hpp"
#include "prkdb/core/endpoint.hpp"
#include "prkdb/core/registry.hpp"
#include "prkdb/core/state.hpp"
#include "prkdb/node/files.hpp"
#include "prkdb/node/replicator.hpp"

#include <lockstep/env/timed_waits.hpp>

#include <set>

namespace lockstep::prkdb {

inline double seconds_of(duration time) { return std::chrono::duration<double>(time).count(); }

/// How the syncs with a leader, or with another region, have gone.
struct sync_record {
  time_point fresh_at{};  ///< this node has all that the other had then; before the first sync, its start
  bool has_been_equal = false;
  bool connected = false;
  wall_time last_success{};
  std::uint64_t failures = 0;  ///< in a row
  std::string last_error;

  void succeeded(wall_time now) {
    last_success = now;
    failures = 0;
    last_error.clear();
  }
  void was_equal(time_point at) {
    fresh_at = at;
    has_been_equal = true;
  }
};

class node final : public endpoint {
 public:
  node(env& on, storage with, registry known);

  /// Call it once `config` is set.
  awaitable<void> open();
  /// Refuses requests from now on, and lets the replication_manager close the parts.
  void stop();
  /// @throws error: unavailable.
  replicator& running();
  /// @throws error: unavailable, not_leader.
  void require_leader();
  /// @throws error: unavailable, if this node waits to be added to a cluster, or was removed from it.
  void require_membership();
  /// Why this node is no member of its cluster. Empty: it is one, or there is no cluster.
  std::string why_no_member();

  awaitable<write_token> write(const write_batch& batch) override;
  /// Takes the writes of another leader, with their histories. Idempotent.
  awaitable<void> merge(const std::vector<item>& theirs);
  /// Writes an entry of PrkDB's own.
  awaitable<void> write_internal(std::string key, std::string value);

  awaitable<page> scan(const scan_request& asked) override;
  awaitable<page> changes(const changes_request& asked) override;
  /// Completes when the state may be read. @throws error.
  awaitable<void> be_fresh(const freshness& wanted);
  /// Reads without checks or waits, and returns histories as they are stored.
  page read_entries(const scan_request& asked);
  page read_changes(const changes_request& asked, position after);
  /// Whether the state is whole, and the log continues it.
  bool is_in_step();
  /// Call it when the log is replaced by another object.
  void forget_step() { in_step_at_ = {}; }
  [[nodiscard]] write_token applied_token() const { return write_token::of(role->applied(), config.partition); }

  node_status status();
  [[nodiscard]] duration lag() const;
  /// Counts and logs a failure. @return the wait before the next attempt.
  duration failed(sync_record& of, error_type type, const std::string& why);
  void split_brain(const std::string& what);
  void inform(const std::string& text) const;
  void warn(const std::string& text) const;

  /// Call it after applying records.
  void has_applied();
  /// Waits for has_applied(), another change of the node, or the deadline. Cancellation: throws operation_aborted.
  awaitable<void> wait_for_change(time_point deadline = time_point::max());
  [[nodiscard]] time_point request_deadline() const { return in.now() + config.timing.request_timeout; }
  [[nodiscard]] client_options as_client() const { return {config.access.own_token(), config.timing.request_timeout}; }

  env& in;
  const storage kept;
  const node_directory directory;
  registry types;
  replication_config config;
  state data;
  index_t readable_from = 0;  ///< a state that is being rebuilt is not shown before this record

  counters counted;
  sync_record sync;
  std::map<std::string, sync_record> regions;

  bool is_running = false;
  std::string why_stopped = "it is not running; start its replication_manager";
  timed_waits<env> state_changed;
  wait_list stopped;
  std::unique_ptr<replicator> role;
  std::optional<env::acceptor> port;  ///< held during open(), unless a repair needs it

 private:
  using planner = std::function<void(byte_buffer& record)>;

  void check_partition(std::string_view key) const;
  bool is_readable();
  bool has_reached(const position& at);
  page empty_page();
  void complete_histories(page& of);

  bool check(const write_batch& batch);
  [[nodiscard]] const strategy& strategy_of(std::string_view collection) const;
  [[nodiscard]] bool keeps_history(std::string_view collection) const;
  void plan_write(const write_op& one, byte_buffer& record);
  bool plan_merge(std::string_view stored_key, const key_history& theirs, byte_buffer& record);
  awaitable<std::optional<position>> commit(byte_buffer& record);
  awaitable<position> commit_planned(const planner& plan);
  awaitable<position> commit_in_turn(const std::vector<std::string>& keys, const planner& plan);

  std::optional<std::pair<std::uint64_t, std::uint64_t>> in_step_at_;  // the log's rewinds, the state's generation
  std::set<std::string> busy_keys_;                                    // of writes that depend on what is stored
  wait_list keys_freed_;
  counts reported_unapplied_;
};

}  // namespace lockstep::prkdb
