// Reads the status of a replica from its data directory, whether it runs or not.
#pragma once

#include "cityhall/store.hpp"

#include <lockstep/log/verify.hpp>

#include <optional>
#include <string>

namespace lockstep::cityhall {

inline std::string status_path(const std::string& directory) { return directory + "/status.json"; }

inline constexpr const char* replica_role = "replica";
inline constexpr const char* leader_role = "leader";

/// The facts that only a running replica knows. It writes them to status.json about once a second and when its health
/// changes, so after kill -9 the file is up to a second old.
struct replica_note {
  std::string role = replica_role;  ///< of the node that ran here last; a leader notes nothing else of use
  std::uint64_t id = 0;
  std::string leader;
  long pid = 0;
  std::string health;
  std::int64_t last_sync_ns = 0;  ///< wall clock of the last contact with the leader; 0: never
  bool running = false;

  [[nodiscard]] std::string to_json() const;
  /// @return nothing if `text` is not a JSON object.
  static std::optional<replica_note> from_json(const std::string& text);
};

/// The totals of a directory, counted from its snapshot and log and not from the note. Empty if no node ever ran there.
struct directory_contents {
  recovery_report report;
  position at;
  totals counts;
  bool damaged_snapshot = false;  ///< the totals come from the log, which is complete
};

/// Takes no lock and changes nothing; a replica may be writing meanwhile.
/// @throws system_error when the directory can't be read, store_corrupt when the snapshot is damaged.
directory_contents read_contents(real::env& env, const std::string& directory);

/// @return nothing when there is none.
std::optional<replica_note> read_note(const std::string& directory);

/// Writes a temporary file and renames it. Does not sync.
void write_note(const std::string& directory, const replica_note& note);

}  // namespace lockstep::cityhall
