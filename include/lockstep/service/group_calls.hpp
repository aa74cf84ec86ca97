// The rpc methods that clients call on a group's members, and members on their leader. Pure.
//
//   method            arguments                                 result                              answered by
//   3 propose         a session_request (session_command.hpp)   | at (position) | its answer |      the leader
//   4 change          a change_list (confchange.hpp)            | at |                              the leader
//   5 transfer        | node u64 |                              | at |                              the leader
//   100 find_leader   nothing                                   a group_view (base/values.hpp)      every member
//   101 read          a query for the state machine             | at | its answer |                 every member
//   102 watch         a watch_request (base/values.hpp)         a stream of items                   every member
//   L+1 shape         nothing                                   | at | what a service allows |      the leader
//   L+2 any_shape     nothing                                   | at | its effective shape |        every member
//   L+3 stale_read    a query, answered without a quorum        | at | its answer |                 every member
//   L+4 snapshot      nothing                                   | at |                              the leader
//   L+5 backup        nothing, or a first item                  a stream of items                   every member
//   L+6 member_view   nothing                                   a member_view (base/values.hpp)     every member
//   L+7 check_state   nothing                                   | at |, where all states are equal  every member
//   L+10 batch        | method u32 | request (text) | … |       a stream of items                   as `method`
//   L+11 own_snapshot nothing                                   | at |                              every member
//   L+12 versions     nothing                                   a member_versions (base/values.hpp) every member
//   L+13 resume_watch as 102; `after` came from this group id   a stream of items                   every member
//   L+14 log_writes   nothing                                   | they are direct u8 |              every member
//
// Bare nodes and hosts serve 4, 5, 100, L+6, L+7, L+11 and L+14 inside L+8, and L+5 inside L+9; see raft/operators.hpp:
//
//   L+8 operator         an operator_request (base/values.hpp)  the result of its method
//   L+9 operator_backup  an operator_request                    a stream of items
//
// Outside Raft only the leader answers 101, 102, L+5 and L+13. Under a leader with followers any member takes 5, which
// may have | forces u8 | after the node. A text after its `at` says why writes may be missing.
//
// L is 0x4c530000, which leaves the small numbers to programs. A shape is the text of
// service/service_shape.hpp.
//
// An item of a watch is one or more of these. A text is its length u32 and that many bytes.
//   | 0 u8 | index u64 | topic (text) | body (text) |   a change; all changes of record `index` are in the same item
//   | 1 u8 | index u64 |                                a gap: changes up to `index` may be missing
//   | 2 u8 | index u64 |                                progress: there are no other changes up to `index`
//
// A batch has up to 1,024 requests of propose (commands only), read or stale_read. Its items, joined, are the result
// in service/batch_format.hpp. A member of an older release answers unknown_method.
//
// The first item of a backup is | at | size u64 | checksum u64 | group u32 | log time u64 | skipped u64 |, and then
// | engine u8 | cluster (text) |. The others are the bytes of that snapshot's file after the skipped ones. With size 0
// they are the encoded records of the log, after the skipped ones and up to `at`. After a broken transfer the client
// states in that form what it has. A member that cannot continue from there skips nothing. Older releases leave out
// the last fields.
//
// A program may serve its own methods under other numbers.
#pragma once

#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/ids.hpp"

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

namespace lockstep::replicated {

/// The purpose of client connections.
inline constexpr const char* client_purpose = "client";

/// The numbers of the rpc methods that a group serves. A program's own methods must use others.
enum group_method : std::uint32_t {
  propose_method = 3,
  change_method = 4,
  transfer_method = 5,
  find_leader_method = 100,
  read_method = 101,
  watch_method = 102,
  shape_method = 0x4c530001,
  any_shape_method = 0x4c530002,
  stale_read_method = 0x4c530003,
  snapshot_method = 0x4c530004,
  backup_method = 0x4c530005,
  member_view_method = 0x4c530006,
  check_state_method = 0x4c530007,
  operator_method = 0x4c530008,
  operator_backup_method = 0x4c530009,
  batch_method = 0x4c53000a,
  own_snapshot_method = 0x4c53000b,
  versions_method = 0x4c53000c,
  resume_watch_method = 0x4c53000d,
  log_writes_method = 0x4c53000e,
};

/// A group from restore_group() or recover_group() counts its terms from the next multiple of this. So every member
/// knows that the group has a predecessor, whose clients may still use indexes that now mean other records.
inline constexpr epoch_t terms_per_history = 1'000'000'000;

/// The term in which a group begins if its predecessor had reached the term `last`.
constexpr epoch_t first_term_of_successor(epoch_t last) noexcept {
  return (last / terms_per_history + 1) * terms_per_history;
}

/// A call of batch_method with more requests is malformed.
inline constexpr std::size_t max_batch_requests = 1024;

namespace detail {
/// From this size on, a record may hold up a keepalive on a slow link.
inline constexpr std::size_t long_record_bytes = 64 << 10;
}  // namespace detail

/// The reasons for which a member rejects a request; see rpc_status::remote_code().
enum group_refusal : std::uint32_t {
  refused_malformed = 1,
  refused_not_leader = 2,  ///< nothing was changed
  refused_overloaded = 3,  ///< nothing was changed; the client may retry
  refused_request = 4,     ///< the request is invalid; the text gives the reason
  refused_unknown = 5,     ///< the outcome is not known
  refused_session = 6,     ///< nothing was changed: the group has as many sessions as it allows
  refused_shape = 7,       ///< nothing was changed: not all members of a service can apply the request
  refused_diverged = 8,    ///< the states of the members differ; the text says where
};

/// A group as one of its members sees it.
struct group_view {
  node_id leader = 0;  ///< 0: none is known
  epoch_t term = 0;
  std::map<node_id, std::string> members;  ///< the members and their addresses
};

/// A member as it sees itself. See node_status.
struct member_view {
  node_id id = 0;
  std::uint32_t group = 0;
  bool leads = false;
  bool votes = false;
  epoch_t term = 0;
  index_t applied = 0;
  std::string not_ready;
};

/// The versions of a service's state. Other members answer unknown_method.
struct member_versions {
  std::uint64_t own = 0;        ///< of this member's program
  std::uint64_t effective = 0;  ///< the one that the group runs
};

/// An operator's call of `method`.
struct operator_request {
  std::uint32_t method = 0;
  std::string arguments;
  std::optional<std::uint32_t> group;  ///< on a host
  std::string token;                   ///< for operator_options::objection
};

/// Selects the changes that a client watches.
struct watch_request {
  std::string topic;             ///< empty: all
  std::optional<index_t> after;  ///< start after this record; empty: start now, with a gap that gives the index
};

/// The first byte of each part of a watch's stream.
enum class watch_item : std::uint8_t { change = 0, gap = 1, progress = 2 };

}  // namespace lockstep::replicated
