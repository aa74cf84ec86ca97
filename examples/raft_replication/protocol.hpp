// The rpc methods that raft_ctl and other nodes call on a node. They share the port with Raft's messages. Pure.
//
//   ask     arguments: | limit_ms u32: how long the node may try | a request (command.hpp) |; result: a reply
//   watch   arguments: a key; items: | index u64 | exists u8 | value (text) | gap u8, which older nodes omit |
//   list    arguments: | flags u8: 1 stale, 2 keys only | limit_ms u32 | prefix (text) |
//           items: | applied index u64 |, then the pieces of a snapshot of these pairs (kv_codec.hpp)
//
// This watch method exists for the raft_ctl and the nodes of older releases. A node also serves the methods of every
// lockstep group: propose, change, transfer, find_leader and watch (service/group_calls.hpp).
#pragma once

#include <lockstep/service/group_calls.hpp>

#include <cstdint>

namespace lockstep::raft_replication {

using raft::refused_malformed;
using raft::refused_not_leader;
using raft::refused_unknown;
using replicated::client_purpose;

/// The words of a reply after which a read should be sent to another node.
inline constexpr const char* node_is_stopping = "this node is stopping";  // protocol: clients compare it

enum method : std::uint32_t { ask_method = 1, watch_method = 2, list_method = 6 };

}  // namespace lockstep::raft_replication
