// The client protocol: method numbers, requests and replies, in the encoding of kit/flat.hpp. Pure.
#pragma once

#include "cityhall/kv_state.hpp"

namespace lockstep::cityhall {

inline constexpr const char* cluster_name = "cityhall";
inline constexpr const char* client_purpose = "client";
inline constexpr const char* replication_purpose = "replication";

enum method : std::uint32_t {
  put_method = 1,
  del_method,
  get_method,
  scan_method,
  watch_method,
  status_method,
  promote_method,
  put_many_method,   ///< a batch of puts, see lockstep/service/batch_format.hpp; the answers are empty
  log_writes_method  ///< answers a bool: the log writes directly
};

/// The error codes of the handlers; see rpc_status::remote_code().
enum refused : std::uint32_t {
  refused_not_leader = 1,  ///< the text names the leader
  refused_too_large = 2,
  refused_malformed = 3,
  refused_storage = 4,  ///< the log failed; whether the change survives is unknown
  refused_lost = 5,     ///< get: the record at min_position was replaced
  refused_promotion = 6,
  refused_overloaded = 7,  ///< nothing was changed
};

/// The request of put and del.
struct change_request {
  std::string_view key;
  std::string_view value;
};

struct change_reply {
  position at;
  std::uint64_t batch = 0;
};

struct get_request {
  std::string_view key;
  position min_position;  ///< answer from a state that holds this record; index 0: from any
};

struct get_reply {
  position at;
  bool is_found = false;
  std::string_view value;
};

/// scan: pairs whose key begins with `prefix`, at most `limit` (0: all). watch: changes of such keys from now on.
struct scan_request {
  std::string_view prefix;
  std::uint64_t limit = 0;
};

/// An item of scan (index 0) and of watch.
struct change_item {
  index_t index = 0;
  entry change;
};

/// A leader's status_reply::health when it can do its work.
inline constexpr const char* healthy = "ok";

/// Whether a node with this health can do its work, or was stopped on purpose.
inline bool is_well(std::string_view health) noexcept {
  for (const std::string_view good : {healthy, "caught up", "syncing", "connecting", "never started"}) {
    if (health.starts_with(good)) return true;
  }
  return health == "stopped";
}

struct status_reply {
  std::string role;
  position at;
  totals counts;
  std::uint64_t keys = 0;
  std::uint64_t followers = 0;
  std::string leader;  ///< where writes go
  std::string health;
};

// promote takes a bool, whether to force it, and returns a text: why writes may be missing.

}  // namespace lockstep::cityhall
