// The requests that a group with sessions stores in its log, and their responses. Pure.
//
//   request, little-endian
//     open         | 1 u8 | expiry_ns u64 | max_sessions u32 | window u32 | max_response_bytes u32 |
//     command      | 2 u8 | session u64 | sequence u64 | acknowledged u64 | the machine's command, up to the end |
//     keep_alive   | 3 u8 | session u64 | acknowledged u64 |
//     close        | 4 u8 | session u64 |
//   written by a leader, once every member knows them
//     tick         | "LOCKTICK" |
//     upgrade      | "LOCKUPGR" | the text of a service's shape, up to the end |
//     history      | "LOCKHIST" | group u32 | id base u64 | has a predecessor u8 | nothing, or an open request |
//     grace        | "LOCKGRAC" | is promised u8 |
//   response
//     | status u8 | of a command: the machine's answer; of open: session u64; otherwise nothing |
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/replicated.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/base/ids.hpp"

#include <cassert>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <variant>

namespace lockstep::replicated {

/// The index of the entry that opened the session. A group of raft::member adds a random number of its own, so that a
/// restored group does not repeat the ids of its predecessor. A later session has a larger id.
using session_id = index_t;

/// The limits that a session is opened with. They are stored in the log, so that all nodes agree.
///
/// In a group of raft::member they apply to that session alone, and member_options::max_sessions replaces
/// `max_sessions`. Otherwise, and until all members run a release that knows this, they apply to all sessions from then
/// on.
struct session_limits {
  std::uint64_t expiry_ns = 3600ull * 1'000'000'000;  ///< a session expires after this much idle log time
  std::uint32_t max_sessions = 1024;                  ///< beyond this, the least recently used one is evicted
  std::uint32_t window = 64;                          ///< usable sequence numbers after the acknowledged one
  std::uint32_t max_response_bytes = 4096;            ///< a longer response is sent, but not kept for a retry

  /// Whether the limits allow at least one session and one command.
  [[nodiscard]] bool sound() const noexcept { return max_sessions != 0 && window != 0; }
  friend bool operator==(const session_limits&, const session_limits&) = default;
};

/// Opens a session. A client that gets no answer retries; a surplus session expires.
struct open_session {
  session_limits limits;  ///< must be sound()

  friend bool operator==(const open_session&, const open_session&) = default;
};

/// The number before a session's first command. A log that has lost records may hand the session's id out again, to
/// another client. The session then serves only the first of the two that uses it, and knows the other by its numbers.
constexpr std::uint64_t draw_sequence_base(std::uint64_t random) noexcept {
  return std::uint64_t{0xa5} << 56 | random >> 9;
}

/// A client's command. The client counts its commands upwards from draw_sequence_base(), and resends each unchanged
/// until it is answered.
struct session_command {
  session_id session = 0;
  std::uint64_t sequence = 0;
  std::uint64_t acknowledged = 0;  ///< less than sequence; the client needs no more answers up to here
  bytes_view payload;              ///< not owned
};

/// Keeps an idle session from expiring.
struct keep_session_alive {
  session_id session = 0;
  std::uint64_t acknowledged = 0;  ///< see session_command

  friend bool operator==(const keep_session_alive&, const keep_session_alive&) = default;
};

/// Ends a session before it expires, and frees its kept responses.
struct close_session {
  session_id session = 0;

  friend bool operator==(const close_session&, const close_session&) = default;
};

using session_request = std::variant<open_session, session_command, keep_session_alive, close_session>;

/// The first byte of each response.
enum class session_status : std::uint8_t {
  done = 0,
  unknown_session = 1,  ///< never opened, closed, expired or evicted; the outcome of its commands is unknown
  forgotten = 2,        ///< already acknowledged, or the response was too long to keep; not applied again
  outside_window = 3,   ///< not applied: the client must acknowledge earlier answers, then it may send it again
  malformed = 4,        ///< not one of these requests; not applied
};

/// A view into the response's bytes.
struct session_response {
  session_status status = session_status::done;
  bytes_view body;  ///< empty unless done
};

namespace detail {

/// As the max_sessions of an open_session: from this record on, each session keeps its own limits and none is evicted.
/// Older releases read it as a very large number, which has nearly the same effect.
inline constexpr std::uint32_t own_limits_mark = 0xffff4c53;

inline constexpr std::string_view tick_request = "LOCKTICK";
inline constexpr std::string_view upgrade_request = "LOCKUPGR";
inline constexpr std::string_view history_request = "LOCKHIST";
inline constexpr std::string_view grace_request = "LOCKGRAC";

inline std::string encode_history(std::uint32_t group, std::uint64_t id_base, bool has_predecessor) {
  byte_buffer fields;
  field_writer(fields).number(group).number(id_base).number(static_cast<std::uint8_t>(has_predecessor));
  return std::string(history_request).append(as_text(fields.view()));
}

/// Whether two clients have sent these numbers. That cannot be told if neither has drawn its base.
constexpr bool are_of_two_clients(std::uint64_t one, std::uint64_t other) noexcept {
  constexpr std::uint64_t drawn_mark = draw_sequence_base(0) >> 56;
  constexpr std::uint64_t longest_step = std::uint64_t{1} << 24;
  return (one >> 56 == drawn_mark || other >> 56 == drawn_mark) &&
         (one > other ? one - other : other - one) > longest_step;
}

enum class session_request_kind : std::uint8_t { open = 1, command = 2, keep_alive = 3, close = 4 };

inline constexpr std::size_t command_header_bytes = 1 + 3 * sizeof(std::uint64_t);

/// The window that a client or a member asks for by default: enough for several batches in flight.
inline constexpr std::uint32_t default_client_window = 1024;

/// The machine's part of a session_command, without checking the numbers before it.
inline std::optional<bytes_view> command_in(bytes_view request) noexcept {
  constexpr std::byte kind{static_cast<std::uint8_t>(session_request_kind::command)};
  if (request.size() < command_header_bytes || request.front() != kind) return std::nullopt;
  return request.subspan(command_header_bytes);
}

/// The session of a session_command; 0 for other requests.
inline session_id session_of(bytes_view request) noexcept {
  return command_in(request) ? load_le<session_id>(request.data() + 1) : 0;
}

}  // namespace detail

/// Appends `request` to `buffer`. Its fields must meet the constraints above.
void encode_session_request(byte_buffer& buffer, const session_request& request);

/// Decodes the payload of a record without copying its command.
/// @return a view into `bytes`; nothing unless `bytes` is exactly one encoded request.
std::optional<session_request> decode_session_request(bytes_view bytes) noexcept;

/// Splits a result into its status and its body.
/// @return a view into `bytes`; nothing unless `bytes` is a response.
std::optional<session_response> decode_session_response(bytes_view bytes) noexcept;

/// Returns the session in a response to open_session, if there is one.
std::optional<session_id> decode_opened_session(const session_response& response) noexcept;

}  // namespace lockstep::replicated

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/service/detail/session_command_impl.hpp"
#endif
