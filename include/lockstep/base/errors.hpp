// The `lockstep` error category. Expected outcomes are returned as these codes; the rest is thrown as system_error,
// which is std::system_error with standalone Asio.
#pragma once

#include "lockstep/base/asio_flavor.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/detail/process_wide.hpp"
#include "lockstep/base/detail/wire_texts.hpp"

#include <cerrno>
#include <concepts>
#include <cstring>
#include <stdexcept>
#include <string>

namespace lockstep {

enum class errc {
  // transport
  closed = 1,       ///< the channel, link, log or node was closed by this side
  timed_out,        ///< the deadline passed (for a call, see rpc_status::outcome_unknown)
  idle_timeout,     ///< nothing arrived from the peer for longer than allowed
  overloaded,       ///< a bounded queue is full
  frame_too_large,  ///< a frame's length exceeds the limit; nothing was allocated for it
  bad_checksum,     ///< a complete message does not match its checksum
  malformed,        ///< the bytes violate the protocol
  truncated,        ///< the peer's bytes ended in the middle of a message
  not_lockstep,     ///< the peer does not speak this protocol at all
  wrong_version,    ///< the peer speaks a protocol version that this side does not
  wrong_cluster,    ///< the peer belongs to another cluster
  wrong_node,       ///< the peer is not the node that was expected, or carries this node's own id
  unknown_method,   ///< the peer does not serve the requested method
  remote_failure,   ///< the peer answered with an error of its own

  // log
  log_failed,        ///< an earlier write or sync failed: the log accepts nothing more until it is opened again
  log_locked,        ///< another process writes to this directory
  corrupt,           ///< stored bytes were damaged after they were written; the files are left unchanged
  compacted,         ///< the index is before the first record that is still kept
  out_of_range,      ///< the index is after the last record
  record_too_large,  ///< the payload exceeds the log's limit
  stale_epoch,       ///< an epoch lower than one already seen

  // replication
  diverged,           ///< the histories disagree at or before the presented position
  snapshot_required,  ///< the source no longer keeps the records that would continue the presented position
  not_leader,         ///< another node is the leader, or there is no leader

  // New codes go at the end, so that existing values do not change.
  directory_lost,  ///< a directory in use, or files in it, were removed, replaced or truncated
  session_lost,    ///< a session has ended, and it is no longer known which of its commands were applied
  log_rewound,     ///< other code has truncated or reset a log while a follower was appending to it
  answer_lost,     ///< a command was applied, but its answer cannot be delivered
  change_pending,  ///< a change of members or of the leader is under way; also equal to `overloaded`
  witness,         ///< this node is a witness, which has no state; also equal to `wrong_node`
  slow_lookup,     ///< the name server has not answered yet; also equal to `timed_out`
};

namespace detail {
class category final : public error_category {
 public:
  const char* name() const noexcept override { return "lockstep"; }
  std::string message(int value) const override {
    switch (static_cast<errc>(value)) {
      case errc::closed: return "closed";
      case errc::timed_out: return "timed out";
      case errc::idle_timeout: return "peer silent for too long";
      case errc::overloaded: return "queue full";
      case errc::frame_too_large: return "frame exceeds the size limit";
      case errc::bad_checksum: return "checksum mismatch";
      case errc::malformed: return "malformed message";
      case errc::truncated: return "peer's bytes ended in the middle of a message";
      case errc::not_lockstep: return "peer does not speak the lockstep protocol";
      case errc::wrong_version: return "peer speaks another protocol version";
      case errc::wrong_cluster: return "peer belongs to another cluster";
      case errc::wrong_node: return "peer is not the expected node";
      case errc::unknown_method: return "peer does not serve this method";
      case errc::remote_failure: return "peer reported a failure";
      case errc::log_failed: return "log failed earlier and must be reopened";
      case errc::log_locked: return "log directory is locked by another process";
      case errc::corrupt: return "stored data is corrupt";
      case errc::compacted: return "index was compacted away";
      case errc::out_of_range: return "index is beyond the last record";
      case errc::record_too_large: return wire_text::record_too_large;
      case errc::stale_epoch: return "epoch is older than one already seen";
      case errc::diverged: return "histories diverged";
      case errc::not_leader: return "not the leader";
      case errc::snapshot_required: return "source no longer keeps these records, a snapshot is required";
      case errc::directory_lost: return "the directory or its files were removed, replaced or cut short meanwhile";
      case errc::session_lost: return "the session has ended";
      case errc::log_rewound: return "the log was truncated or reset meanwhile";
      case errc::answer_lost: return "the command was applied, but its answer is lost";
      case errc::change_pending: return "another change of members or of the leader is pending";
      case errc::witness: return "this node is a witness, and has no state";
      case errc::slow_lookup: return "the name server has not answered";
    }
    return "unknown lockstep error " + std::to_string(value);
  }
};
}  // namespace detail

/// The category of every error_code that was made from a lockstep::errc.
LOCKSTEP_PROCESS_WIDE inline const error_category& lockstep_category() noexcept {
  static const detail::category instance;
  return instance;
}

namespace detail {
/// Also for the code of a plugin that shares no symbols with this one, and so has a category of its own.
inline bool is_lockstep_error(const error_code& code) noexcept {
  return code.category() == lockstep_category() || std::strcmp(code.category().name(), lockstep_category().name()) == 0;
}

/// A system_error whose text is not followed by the code's own message.
class LOCKSTEP_VISIBLE worded_error : public system_error {
 public:
  worded_error(error_code code, const std::string& text) : system_error(code), text_(text) {}
  [[nodiscard]] const char* what() const noexcept override { return text_.what(); }

 private:
  std::runtime_error text_;  // unlike a string, it is copied without throwing
};
}  // namespace detail

/// Lets an errc convert to an error_code implicitly.
inline error_code make_error_code(errc value) noexcept { return {static_cast<int>(value), lockstep_category()}; }

/// Returns whether `error` indicates a full disk or an exhausted quota (for which std::errc has no name). Unlike other
/// disk errors, these may clear without a restart.
inline bool is_disk_full(const error_code& error) noexcept {
  return error == std::errc::no_space_on_device || error == os_error(EDQUOT) ||
         error == generic_error(static_cast<std::errc>(EDQUOT));
}

}  // namespace lockstep

/// Tells the standard library that lockstep::errc converts to an error code.
template <>
struct std::is_error_code_enum<lockstep::errc> : std::true_type {};

namespace lockstep {

/// A code that names a cause is also equal to the broader code that earlier releases returned for it.
inline bool operator==(const error_code& found, errc wanted) noexcept {
  const auto cause = static_cast<errc>(found.value());
  const bool matches = cause == wanted || (cause == errc::change_pending && wanted == errc::overloaded) ||
                       (cause == errc::witness && wanted == errc::wrong_node) ||
                       (cause == errc::slow_lookup && wanted == errc::timed_out);
  return matches && detail::is_lockstep_error(found);
}

/// The same for a std::error_code, where error_code is another type.
template <std::same_as<std::error_code> Code>
bool operator==(const Code& found, errc wanted) noexcept {
  return error_code(found) == wanted;
}

}  // namespace lockstep
