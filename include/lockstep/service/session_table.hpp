// The table of a group's client sessions, and its encoding.
//
//   encoded, little-endian; equal tables have equal bytes
//     | version u8, 1 | time_ns u64 | limits, as in open_session | sessions u32 | session after session |
//   a session; the least recently used one comes first
//     | id u64 | used u64 | used_ns u64 | acknowledged u64 | responses u32 | response after response |
//   version 2, once each session has its own limits; sessions ascend by id
//     | version u8, 2 | time_ns u64 | agreed (u32 length and text) | sessions u32 | limits and session, for each |
//   version 3, once the history is named, has | group u32 | id base u64 | lost before u64 | after `agreed`
//   version 4, once a leader has promised grace, has | its term u64, or 0 | after those
//   a response, ascending by sequence
//     | sequence u64 | kept u8, 0 or 1 | when kept: u32 length and that many bytes |
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/block_cache.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/service/session_command.hpp"

#include <algorithm>
#include <cassert>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::replicated {

/// Records which commands of each client were applied, and their responses (Ongaro's dissertation, section 6.3). It
/// depends only on the applied entries, so it is the same on every node.
///
/// Its memory is bounded by max_sessions * window * (max_response_bytes and about 100 bytes).
///
/// Thread safety: none.
class session_table {
 public:
  /// The answer to a command that must not be applied.
  struct known_answer {
    session_status status = session_status::done;
    std::string_view response;  ///< if done, the original response; valid until the table changes
  };

  /// Moves to the entry at `index`, which must follow all earlier ones, and expires sessions by its log time. The
  /// table's time never decreases, so it stops under a leader whose clock lags. A fast clock expires sessions early;
  /// their clients lose a session, but nothing is applied twice.
  void advance(index_t index, std::uint64_t time_ns);

  // --- requests of the entry given to advance()

  /// Opens a session, whose id is id_base() plus the entry's index. Unless has_own_limits(), `limits` then apply to all
  /// sessions, and the least recently used ones are evicted to make room.
  session_id open(const session_limits& limits);
  /// Marks the session as used and records the acknowledgement.
  /// @return nothing if the caller must apply the command and pass its response to keep_response().
  std::optional<known_answer> answer_to(const session_command& command);
  /// Records that the command was applied, and keeps its answer for a retry unless that exceeds max_response_bytes.
  void keep_response(const session_command& command, bytes_view answer);
  /// Marks the session as used and records the acknowledgement. @return done, or unknown_session.
  session_status keep_alive(const keep_session_alive& request);
  /// Drops the session with its responses. @return done, or unknown_session.
  session_status close(const close_session& request);
  /// From now on each session keeps the limits that it was opened with, and none is evicted. Idempotent.
  void keep_own_limits();
  /// Stores the text that the group has agreed on in the record `index`. @pre has_own_limits()
  void agree(std::string_view text, index_t index = 0) {
    agreed_ = text;
    agreed_at_ = index;
  }
  /// That record. It is not encoded, so a decoded table has 0.
  [[nodiscard]] index_t agreed_at() const noexcept { return agreed_at_; }
  /// Takes the place of advance().
  /// From now on ids count from `id_base`, unless the table belongs to `group` already. The sessions of another group
  /// can no longer be used. They end after a whole expiry, by when their clients have given them up.
  /// @param has_predecessor  sessions from before the first call belong to another group too.
  /// @pre has_own_limits(), and `group` is not 0.
  void begin_history(index_t index, std::uint64_t time_ns, std::uint32_t group, std::uint64_t id_base,
                     bool has_predecessor);

  /// Promises that all sessions are renewed if the leader of `term` is replaced. 0 withdraws the promise.
  /// @pre group() is not 0.
  void promise_grace(epoch_t term) noexcept { grace_term_ = term; }
  /// Whether a promise of promise_grace() is in force.
  [[nodiscard]] bool promises_grace() const noexcept { return grace_term_.value_or(0) != 0; }
  /// Keeps the promise of promise_grace() when the term changes. Call it for each entry, before advance().
  void follow_term(epoch_t term, std::uint64_t time_ns) {
    if (!promises_grace() || grace_term_ == term) return;
    grace_term_ = 0;
    renew_all(time_ns);
  }

  /// Returns the sessions that expired, were closed or were evicted since the last call, in the same order on every
  /// node. Collection starts with collect_ended().
  [[nodiscard]] std::vector<session_id> take_ended();
  /// From now on, remembers each session that ends until take_ended() returns it.
  void collect_ended() noexcept { collects_ended_ = true; }

  // --- state

  /// The greatest log time of the entries so far.
  [[nodiscard]] std::uint64_t time_ns() const noexcept { return time_ns_; }
  /// The number of sessions that have not ended.
  [[nodiscard]] std::size_t size() const noexcept { return sessions_.size(); }
  /// Whether that session was opened and has not ended.
  [[nodiscard]] bool contains(session_id id) const;
  /// The answer to a command that was applied and is not acknowledged yet. Unlike answer_to(), this changes nothing.
  [[nodiscard]] std::optional<known_answer> kept_answer(const session_command& command) const;

  /// The log time before which this keepalive succeeds, if its session is also used at `used_ns`; 0: it fails anyway.
  [[nodiscard]] std::uint64_t usable_until(const keep_session_alive& request, std::uint64_t used_ns) const;
  /// Whether promise_grace() was ever called, which needs version 4 of the encoding.
  [[nodiscard]] bool knows_grace() const noexcept { return grace_term_.has_value(); }
  /// The group of the last begin_history(), or 0.
  [[nodiscard]] std::uint32_t group() const noexcept { return group_; }
  /// The number that is added to an entry's index to make a session's id. It is 0 before begin_history().
  [[nodiscard]] std::uint64_t id_base() const noexcept { return id_base_; }
  /// Whether keep_own_limits() has taken effect.
  [[nodiscard]] bool has_own_limits() const noexcept { return has_own_limits_; }
  /// The text of the last agree(), which is a service's shape. It is empty before the first.
  [[nodiscard]] const std::string& agreed() const noexcept { return agreed_; }
  /// The log time at which the next session expires. If that is after `now_ns`, it may be an earlier time after it.
  [[nodiscard]] std::optional<std::uint64_t> next_expiry_ns(std::uint64_t now_ns);

  /// Appends the whole table to `buffer`. Equal tables have equal bytes.
  void encode(byte_buffer& buffer) const { encode(buffer, responses_are::kept); }
  /// Like encode(), without the responses' bytes: members may word an answer differently.
  void encode_for_comparing(byte_buffer& buffer) const { encode(buffer, responses_are::left_out); }
  /// Whether an encoding includes the bytes of the responses.
  enum class responses_are : bool { kept, left_out };
  /// Appends the same bytes in pieces. The table must not change in between.
  /// @param resume_id  0 at first, then the last result. @return 0 after the last piece.
  [[nodiscard]] session_id encode_piece(byte_buffer& buffer, responses_are responses, session_id resume_id) const;
  /// Reads a table from a snapshot.
  /// @return nothing when `bytes` are not exactly what encode() appends for some table.
  static std::optional<session_table> decode(bytes_view bytes);

 private:
  template <class T>
  using allocator = lockstep::detail::cached_allocator<T>;
  // Empty if the response was too long to keep.
  using kept_response = std::optional<std::basic_string<char, std::char_traits<char>, allocator<char>>>;

  struct response {
    std::uint64_t sequence = 0;
    kept_response bytes;
  };

  // Ascends by sequence. Responses nearly always come at the end, and leave at the front.
  class response_queue {
   public:
    [[nodiscard]] std::span<const response> all() const noexcept { return std::span(kept_).subspan(first_); }
    /// Null if there is none.
    [[nodiscard]] const response* find(std::uint64_t sequence) const noexcept;
    /// @pre it has no response of `sequence`.
    kept_response& add(std::uint64_t sequence);
    void forget_up_to(std::uint64_t sequence);

   private:
    [[nodiscard]] std::size_t place_of(std::uint64_t sequence) const noexcept;

    std::vector<response, allocator<response>> kept_;
    std::size_t first_ = 0;  // those before it are forgotten
  };

  struct session {
    index_t used = 0;           // the last entry that used it
    std::uint64_t used_ns = 0;  // its log time
    std::uint64_t acknowledged = 0;
    session_limits own;          // if has_own_limits_
    std::uint64_t filed_ns = 0;  // its key in by_expiry_
    response_queue responses;
  };

  session* use(session_id id, std::uint64_t acknowledged);
  [[nodiscard]] const session_limits& limits_of(const session& each) const noexcept {
    return has_own_limits_ ? each.own : limits_;
  }
  [[nodiscard]] std::uint64_t expiry_of(const session& each) const noexcept;
  void file(session_id id, session& each);
  void expire_by_own_limits();
  void renew_all(std::uint64_t time_ns);
  void encode(byte_buffer& to, responses_are responses) const;
  void write_session(field_writer to, session_id id, responses_are responses) const;
  void note_end(session_id gone);
  void forget_oldest();
  bool read_session(field_reader& from);

  std::uint64_t time_ns_ = 0;
  index_t index_ = 0;  // the entry given to advance()
  session_limits limits_;
  std::map<session_id, session> sessions_;
  std::map<index_t, session_id> by_use_;  // the same sessions by `used`, and so by used_ns as well
  // With own limits, by_expiry_ replaces by_use_. A use does not update it, so its times may be too early.
  bool has_own_limits_ = false;
  std::set<std::pair<std::uint64_t, session_id>> by_expiry_;
  std::string agreed_;
  index_t agreed_at_ = 0;
  std::uint32_t group_ = 0;
  std::uint64_t id_base_ = 0;
  index_t lost_before_ = 0;  // a session that was last used before this entry belongs to an earlier group
  std::optional<epoch_t> grace_term_;
  std::vector<session_id> ended_;
  bool collects_ended_ = false;
};

}  // namespace lockstep::replicated

#ifndef LOCKSTEP_SEPARATE_COMPILATION
#include "lockstep/service/detail/session_table_impl.hpp"
#endif
