// The rpc methods that clients call on a Raft group's members, and members on their leader. Pure.
//
//   method            arguments                                 result                              answered by
//   3 propose         a session_request (session_command.hpp)   | at (position) | its answer |      the leader
//   4 change          a change_list (confchange.hpp)            | at |                              the leader
//   5 transfer        | node u64 |                              | at |                              the leader
//   100 find_leader   nothing                                   a group_view (base/values.hpp)      every member
//   101 read          a query for the state machine             its answer                          every member
//   102 watch         a watch_request (base/values.hpp)         a stream of items                   every member
//
// An item of a watch is one or more of these. A text is its length u32 and that many bytes.
//   | 0 u8 | index u64 | topic (text) | body (text) |   a change; all changes of record `index` are in the same item
//   | 1 u8 | index u64 |                                a gap: changes up to `index` may be missing
//   | 2 u8 | index u64 |                                progress: there are no other changes up to `index`
//
// A program may serve its own methods under other numbers.
#pragma once

#include "lockstep/base/ids.hpp"

#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace lockstep::raft {

/// The purpose of client connections.
inline constexpr const char* client_purpose = "client";

enum group_method : std::uint32_t {
  propose_method = 3,
  change_method = 4,
  transfer_method = 5,
  find_leader_method = 100,
  read_method = 101,
  watch_method = 102,
};

/// The reasons for which a member rejects a request; see rpc_status::remote_code().
enum group_refusal : std::uint32_t {
  refused_malformed = 1,
  refused_not_leader = 2,  ///< nothing was changed
  refused_overloaded = 3,  ///< nothing was changed; the client may retry
  refused_request = 4,     ///< the request is invalid; the text gives the reason
  refused_unknown = 5,     ///< the outcome is not known
};

/// A group as one of its members sees it.
struct group_view {
  node_id leader = 0;  ///< 0: none is known
  epoch_t term = 0;
  std::map<node_id, std::string> members;  ///< the members and their addresses
};

/// Selects the changes that a client watches.
struct watch_request {
  std::string topic;             ///< empty: all
  std::optional<index_t> after;  ///< start after this record; empty: start now, with a gap that gives the index
};

enum class watch_item : std::uint8_t { change = 0, gap = 1, progress = 2 };

}  // namespace lockstep::raft
