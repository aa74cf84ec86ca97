// The protocols on a node's port, in the encoding of lockstep/base/values.hpp.
//
// Purpose "client" is rpc. Arguments follow the bearer token (a text). A failure has the fault as its code, and as its
// text the leader's address, a newline and the message.
//
//   method    right      arguments         result
//   write     write      write_batch       write_token
//   scan      read       scan_request      pack() of a page
//   changes   read       changes_request   pack() of a page
//   state, health  none                    JSON
//   promote   replicate  promote_request   promotion
//   merge     replicate  vector<item>
//   meet      replicate  standing          standing
//   members   read       members_request   member_list
//   change_members  replicate  member_change  member_list
//   hand_over  replicate  claim            handed_over
//   introduce  read                        introduction
//   configure  replicate  database_settings  database_settings
//   write_with_version  write  write_batch  versioned_write
//   renew_versions  write
//   write_many  write    a batch of write_batch   partition, and the batch's result
//
// lockstep/service/batch_format.hpp has a batch's format. An answer that is not empty means that its write was
// rejected.
//
// A member of a cluster also serves lockstep/raft/operators.hpp there.
//
// Purpose "follow" is a greeting and a welcome, each in a frame of greeting_frame, and then lockstep's catch-up. After
// the refusal `being_repaired` the leader asks for copies of its damaged records instead.
#pragma once

#include "prkdb/core/encoding.hpp"
#include "prkdb/core/lineage.hpp"
#include "prkdb/core/settings.hpp"
#include "prkdb/core/token.hpp"

#include <lockstep/frame/channel_options.hpp>

namespace lockstep::prkdb {

inline constexpr const char* client_purpose = "client";
inline constexpr const char* follow_purpose = "follow";
/// In a client's handshake: the limits of its calls measure only silence, so its writes wait for their turn without
/// one.
inline constexpr std::uint64_t patient_feature = 1;
inline constexpr std::uint8_t greeting_frame = 64;
inline constexpr const char* being_repaired = "it repairs its damaged files";

enum class method : std::uint32_t {
  write = 1,
  scan,
  changes,
  state,
  health,
  promote,
  merge,
  meet,
  members,
  change_members,
  hand_over,
  introduce,
  configure,
  write_with_version,
  renew_versions,
  write_many,
  consult
};

struct promote_request {
  bool forces = false;
};

struct promotion {
  std::string loss;  ///< why writes may be missing; empty: none is
};

/// A leader's.
struct introduction {
  std::string id;
  std::uint64_t database = 0;
  wall_time now;
  std::string http_address;  ///< empty: none
  bool is_encrypted = false;
  database_settings settings;
};

struct greeting {
  std::string token;
  std::string id;
  partition of;
  claim latest;
};

struct welcome {
  std::string refusal;  ///< empty: catch-up follows
  lineage leaders;
};

inline channel_options channel_for(const char* purpose) {
  channel_options made;
  made.cluster = "prkdb";
  made.purpose = purpose;
  made.max_frame_bytes = max_message_bytes;
  made.keepalive = std::chrono::seconds(1);
  return made;
}

}  // namespace lockstep::prkdb
