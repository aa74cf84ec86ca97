// The requests and replies of the sharded store, and the rule that places a key. Pure.
//
//   ask      a raft::kv::command (kit/kv/kv_codec.hpp)  ->  | verdict u8 | leader u64 | shards u32 | rest |
//            rest: a raft::kv::result if it is done, otherwise a text
//   status   no arguments  ->  the leader of each shard as a u64, as far as that machine knows; 0: none
//   ready    no arguments  ->  why that machine is not ready, as a text; empty if it is
#pragma once

#include <lockstep/base/checksum.hpp>
#include <lockstep/base/ids.hpp>

#include <cstdint>
#include <string_view>

namespace lockstep::sharded_kv {

inline constexpr const char* client_purpose = "sharded_kv";
inline constexpr std::uint32_t ask_method = 1;
inline constexpr std::uint32_t status_method = 2;
inline constexpr std::uint32_t ready_method = 3;

enum class verdict : std::uint8_t {
  done,
  not_done,  ///< nothing was changed; the leader, or this machine later, may succeed
  unknown,   ///< a change may or may not be applied
  refused,   ///< nothing was changed, and a retry is useless
};

/// The text of not_done when the leader cannot finish a change in time. A retry would only add to its load.
inline constexpr const char* overloaded_reason = "the shard is overloaded";  // protocol: clients compare it

inline std::uint32_t shard_of(std::string_view key, std::uint32_t shards) noexcept {
  return static_cast<std::uint32_t>(xxh3_64(as_bytes(key)) % shards);
}

/// The cluster name of the store's Raft hosts.
inline std::string host_cluster(const std::string& store, std::uint32_t shards) {
  return store + " in " + std::to_string(shards) + " shards";
}

}  // namespace lockstep::sharded_kv
