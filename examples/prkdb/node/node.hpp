// node: what the parts of a running database share, and its endpoint (reads, writes and preparing.cpp).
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

struct clock_reading {
  duration skew{0};
  std::string warning;
};
inline constexpr const char* own_leader_name = "the leader";

struct leader_contact {
  std::string address;
  std::string http_url;
  time_point asked_at{};
};

/// The revision of the stored settings, and the number of registered types.
using settings_inputs = std::pair<std::uint64_t, std::size_t>;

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

  awaitable<write_token> write(const write_batch& batch) override { return write(batch, writer()); }
  awaitable<write_token> write(const write_batch& batch, writer by);
  /// Carries out the first of several encoded write_batches together. The others need write(), which waits or refuses.
  awaitable<void> write_many(std::span<const bytes_view> requests, replicated::batch_answers& answers, writer by);
  /// Takes the writes of another leader, with their histories. Idempotent.
  /// @param their_settings  of another region. @throws error: refused, at a conflict that it resolves differently.
  awaitable<void> merge(const std::vector<item>& theirs, const database_settings* their_settings = nullptr);
  /// Writes an entry of PrkDB's own.
  awaitable<void> write_internal(std::string key, std::string value);

  /// Logs what a leader must log before it writes. @throws error; the outcome is never unknown.
  awaitable<void> prepare();
  /// Logs the settings that this node's configuration adds. @throws as prepare().
  awaitable<void> store_settings();
  /// The same with `changes`.
  awaitable<void> change_settings(const database_settings& changes);
  [[nodiscard]] database_settings wanted_settings() const;
  [[nodiscard]] settings_inputs inputs_of_settings() const { return {data.settings_revision(), types.all().size()}; }
  [[nodiscard]] index_t version_of(const write_token& written) const {
    return data.version_of(written.at(config.partition).index);
  }

  awaitable<page> scan(const scan_request& asked) override;
  awaitable<page> changes(const changes_request& asked) override;
  /// Completes when the state may be read. @throws error.
  awaitable<void> be_fresh(const freshness& wanted);
  /// Reads without checks or waits, and returns versions and histories as they are stored.
  page read_entries(const scan_request& asked);
  page read_changes(const changes_request& asked, position after);
  /// Whether the state is whole, and the log continues it.
  bool is_in_step();
  [[nodiscard]] write_token applied_token() const { return write_token::of(role->applied(), config.partition); }

  /// Compacts RocksDB whenever its disk is short, until it is cancelled.
  awaitable<void> keep_room();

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
  [[nodiscard]] bool makes_progress() const { return in.now() - role->progressed_at() < config.timing.request_timeout; }
  [[nodiscard]] client_options as_client() const { return {config.access.own_token(), config.timing.request_timeout}; }
  /// For a question that a client's request waits for.
  [[nodiscard]] client_options as_impatient_client() const {
    return {config.access.own_token(), std::min<duration>(config.timing.request_timeout, std::chrono::seconds(1))};
  }

  env& in;
  const storage kept;
  const node_directory directory;
  registry types;
  replication_config config;
  state data;
  bool needs_era = false;  ///< the indexes after the log's end may have named other writes
  bool awaits_first_copy = false;
  std::string http_address;         ///< of its http_api
  std::size_t late_http_bytes = 0;  ///< of the writes that wait beyond the request_timeout

  counters counted;
  sync_record sync;
  std::map<std::string, sync_record> regions;
  std::map<std::string, clock_reading> clocks;  ///< own_leader_name, and "region NAME"
  leader_contact own_leader;

  bool is_starting = false;  ///< from the construction of its replication_manager until open() has ended
  bool is_running = false;
  std::string why_stopped = "it is not running; start its replication_manager";
  timed_waits<env> state_changed;
  wait_list stopped;
  std::unique_ptr<replicator> role;
  std::optional<env::acceptor> port;  ///< held during open(), unless a repair needs it

 private:
  using planner = std::function<void(byte_buffer& record)>;
  /// The readers that wait for the next change of one collection.
  struct idle_readers {
    explicit idle_readers(env& on) : woken(on) {}
    timed_waits<env> woken;
    std::optional<position> before_change;
  };

  void check_partition(std::string_view key) const;
  bool is_readable();
  bool has_copy();
  bool has_reached(const position& at);
  page empty_page();
  void finish_page(page& of, bool with_history);
  [[nodiscard]] error not_reached(const write_token& wanted);
  awaitable<position> wait_for_change_in(const std::string& collection, time_point deadline);
  void wake_idle_readers();
  void note_change(std::string_view collection, const position& before);
  void report_unregistered(const std::string& collection, std::uint64_t changes);

  bool has_stored_settings() { return prepared_for_ == inputs_of_settings() && role->is_current(); }
  bool is_prepared() { return !needs_era && has_stored_settings(); }
  std::uint64_t first_version_of_era();
  awaitable<void> commit_own(std::string_view key, const planner& plan);

  void measure_room();
  void require_room(std::size_t bytes);
  bool check(const write_batch& batch);
  [[nodiscard]] strategy strategy_of(std::string_view collection) const;
  [[nodiscard]] bool keeps_history(std::string_view collection) const;
  bool plan_at_once(const write_batch& batch, byte_buffer& record, std::vector<std::string>& held);
  void plan_write(const write_op& one, byte_buffer& record);
  bool plan_merge(std::string_view stored_key, const key_history& theirs, const database_settings* their_settings,
                  byte_buffer& record);
  awaitable<std::optional<position>> commit(byte_buffer& record, writer by = {});
  awaitable<position> commit_planned(const planner& plan, writer by);
  awaitable<position> commit_in_turn(const std::vector<std::string>& keys, const planner& plan, writer by = {});
  [[nodiscard]] bool is_any_busy(const std::vector<std::string>& keys) const;
  void free_keys(const std::vector<std::string>& keys);

  std::optional<std::pair<std::uint64_t, std::uint64_t>> in_step_at_;  // the log's rewinds, the state's generation
  std::set<std::string> busy_keys_;                                    // of writes that depend on what is stored
  wait_list keys_freed_;
  bool lacks_room_ = false;  // for RocksDB
  std::size_t unmeasured_bytes_ = 0;
  counts reported_unapplied_;
  std::set<std::string, std::less<>> changed_unregistered_;  // since has_applied()
  bool was_replaced_ = true;                                 // the state, since has_applied()
  std::optional<settings_inputs> prepared_for_;
  std::map<std::string, std::shared_ptr<idle_readers>, std::less<>> idle_readers_;  // by collection
};

}  // namespace lockstep::prkdb
