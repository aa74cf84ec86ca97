// status.json: the facts that only a running node knows, for `replica status`.
#pragma once

#include <lockstep/async/first_failure.hpp>
#include <lockstep/env/timed_waits.hpp>
#include <lockstep/log/recovery.hpp>

#include <functional>
#include <optional>
#include <string>

namespace lockstep::cityhall {

inline std::string log_path(const std::string& directory) { return directory + "/log"; }
std::string describe_damage(const recovery_report& report);

inline constexpr const char* replica_role = "replica";
inline constexpr const char* leader_role = "leader";

/// After kill -9 it is up to a second old.
struct replica_note {
  std::string role = replica_role;  ///< of the node that ran here last; a leader notes nothing else of use
  std::uint64_t id = 0;
  std::string leader;
  long pid = 0;
  bool running = false;
  std::string health;
  std::int64_t last_sync_ns = 0;  ///< wall clock of the last contact with the leader; 0: never
};

/// @return nothing when there is none.
std::optional<replica_note> read_note(const std::string& directory);

/// Writes the note without syncing it. If that fails, the node logs one warning and continues.
class note_keeper {
 public:
  note_keeper(real::env& on, std::string directory) : env_(on), directory_(std::move(directory)), changes_(on) {}

  /// Updates the note before each write. Nothing is written until it is set.
  std::function<void(replica_note&)> look;

  void write();
  /// Writes a replica's note once a second until `serving` ends, and within 100 ms of changed().
  awaitable<void> keep_during(awaitable<void> serving);
  void changed() {
    if (note_.role == replica_role && !std::exchange(has_changed_, true)) changes_.notify_all();
  }
  /// Writes the final note. @param how  the failure that ended the node, if any.
  void write_end(const first_failure& how);

 private:
  awaitable<void> keep();
  void write_out();

  real::env& env_;
  const std::string directory_;
  replica_note note_;
  timed_waits<real::env> changes_;
  bool has_changed_ = false;
  bool has_failed_ = false;
};

}  // namespace lockstep::cityhall
