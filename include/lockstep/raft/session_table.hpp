// session_table: records which commands of each client were applied, and their responses (Ongaro's dissertation,
// section 6.3). Pure: it depends only on the applied entries, so it is the same on every node.
//
//   encoded, little-endian; equal tables have equal bytes
//     | version u8, 1 | time_ns u64 | limits, as in open_session | sessions u32 | session after session |
//   a session; the least recently used one comes first
//     | id u64 | used u64 | used_ns u64 | acknowledged u64 | responses u32 | response after response |
//   a response, ascending by sequence
//     | sequence u64 | kept u8, 0 or 1 | when kept: u32 length and that many bytes |
//
// Its memory is bounded by max_sessions * window * (max_response_bytes and about 100 bytes).
#pragma once

#include "lockstep/base/bytes.hpp"
#include "lockstep/base/detail/block_cache.hpp"
#include "lockstep/base/fields.hpp"
#include "lockstep/base/ids.hpp"
#include "lockstep/raft/session_command.hpp"

#include <algorithm>
#include <cassert>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <iterator>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace lockstep::raft {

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

  session_id open(const session_limits& limits);
  /// Marks the session as used and records the acknowledgement.
  /// @return nothing if the caller must apply the command and pass its response to keep_response().
  std::optional<known_answer> answer_to(const session_command& command);
  void keep_response(const session_command& command, bytes_view response);
  session_status keep_alive(const keep_session_alive& kept);
  session_status close(const close_session& closed);

  /// Returns the sessions that expired, were closed or were evicted since the last call, in the same order on every
  /// node. Collection starts with collect_ended().
  [[nodiscard]] std::vector<session_id> take_ended() { return std::exchange(ended_, {}); }
  void collect_ended() noexcept { collects_ended_ = true; }

  // --- state

  [[nodiscard]] std::uint64_t time_ns() const noexcept { return time_ns_; }
  [[nodiscard]] std::size_t size() const noexcept { return sessions_.size(); }
  [[nodiscard]] bool contains(session_id id) const { return sessions_.contains(id); }

  void encode(byte_buffer& to) const;
  /// @return nothing when `bytes` are not exactly what encode() appends for some table.
  static std::optional<session_table> decode(bytes_view bytes);

 private:
  template <class T>
  using allocator = lockstep::detail::cached_allocator<T>;
  // Empty if the response was too long to keep.
  using kept_response = std::optional<std::basic_string<char, std::char_traits<char>, allocator<char>>>;

  struct session {
    index_t used = 0;           // the last entry that used it
    std::uint64_t used_ns = 0;  // its log time
    std::uint64_t acknowledged = 0;
    // By sequence.
    std::map<std::uint64_t, kept_response, std::less<>, allocator<std::pair<const std::uint64_t, kept_response>>>
        responses;
  };

  session* use(session_id id, std::uint64_t acknowledged);
  void note_end(session_id gone) {
    if (collects_ended_) ended_.push_back(gone);
  }
  void forget_oldest();
  bool read_session(field_reader& from);

  std::uint64_t time_ns_ = 0;
  index_t index_ = 0;  // the entry given to advance()
  session_limits limits_;
  std::map<session_id, session> sessions_;
  std::map<index_t, session_id> by_use_;  // the same sessions by `used`, and so by used_ns as well
  std::vector<session_id> ended_;
  bool collects_ended_ = false;
};

// --- implementation

inline void session_table::advance(index_t index, std::uint64_t time_ns) {
  assert(by_use_.empty() || index > by_use_.rbegin()->first);
  index_ = index;
  if (time_ns > time_ns_) time_ns_ = time_ns;
  while (!by_use_.empty() && time_ns_ - sessions_.at(by_use_.begin()->second).used_ns > limits_.expiry_ns) {
    forget_oldest();
  }
}

inline session_id session_table::open(const session_limits& limits) {
  limits_ = limits;
  while (sessions_.size() >= limits_.max_sessions) forget_oldest();
  session& opened = sessions_[index_];
  opened.used = index_;
  opened.used_ns = time_ns_;
  by_use_.emplace_hint(by_use_.end(), index_, index_);
  return index_;
}

inline std::optional<session_table::known_answer> session_table::answer_to(const session_command& command) {
  const session* const known = use(command.session, command.acknowledged);
  if (!known) return known_answer{session_status::unknown_session, {}};
  if (command.sequence <= known->acknowledged) return known_answer{session_status::forgotten, {}};
  if (const auto found = known->responses.find(command.sequence); found != known->responses.end()) {
    if (!found->second) return known_answer{session_status::forgotten, {}};
    return known_answer{session_status::done, *found->second};
  }
  if (command.sequence - known->acknowledged > limits_.window) return known_answer{session_status::outside_window, {}};
  return std::nullopt;
}

inline void session_table::keep_response(const session_command& command, bytes_view response) {
  kept_response kept;
  if (response.size() <= limits_.max_response_bytes) kept = as_text(response);
  auto& responses = sessions_.at(command.session).responses;
  responses.emplace_hint(responses.end(), command.sequence, std::move(kept));
}

inline session_status session_table::keep_alive(const keep_session_alive& kept) {
  return use(kept.session, kept.acknowledged) ? session_status::done : session_status::unknown_session;
}

inline session_status session_table::close(const close_session& closed) {
  const auto found = sessions_.find(closed.session);
  if (found == sessions_.end()) return session_status::unknown_session;
  by_use_.erase(found->second.used);
  sessions_.erase(found);
  note_end(closed.session);
  return session_status::done;
}

inline session_table::session* session_table::use(session_id id, std::uint64_t acknowledged) {
  const auto found = sessions_.find(id);
  if (found == sessions_.end()) return nullptr;
  session& used = found->second;
  auto place = by_use_.extract(used.used);
  place.key() = index_;
  by_use_.insert(by_use_.end(), std::move(place));
  used.used = index_;
  used.used_ns = time_ns_;
  used.acknowledged = std::max(used.acknowledged, acknowledged);
  used.responses.erase(used.responses.begin(), used.responses.upper_bound(used.acknowledged));
  return &used;
}

inline void session_table::forget_oldest() {
  const auto oldest = by_use_.begin();
  note_end(oldest->second);
  sessions_.erase(oldest->second);
  by_use_.erase(oldest);
}

namespace detail {
inline constexpr std::uint8_t session_table_version = 1;
}  // namespace detail

inline void session_table::encode(byte_buffer& to) const {
  field_writer fields(to);
  fields.number(detail::session_table_version).number(time_ns_);
  detail::write_limits(fields, limits_);
  fields.number(static_cast<std::uint32_t>(sessions_.size()));
  for (const auto& [used, id] : by_use_) {
    const session& each = sessions_.at(id);
    fields.number(id).number(used).number(each.used_ns).number(each.acknowledged);
    fields.number(static_cast<std::uint32_t>(each.responses.size()));
    for (const auto& [sequence, response] : each.responses) {
      fields.number(sequence).number(static_cast<std::uint8_t>(response ? 1 : 0));
      if (response) fields.text(*response);
    }
  }
}

inline std::optional<session_table> session_table::decode(bytes_view bytes) {
  session_table table;
  field_reader from(bytes);
  if (from.number<std::uint8_t>() != detail::session_table_version) return std::nullopt;
  table.time_ns_ = from.number<std::uint64_t>();
  table.limits_ = detail::read_limits(from);
  const auto count = from.number<std::uint32_t>();
  if (!table.limits_.sound() || count > table.limits_.max_sessions) return std::nullopt;
  for (std::uint32_t i = 0; i < count; ++i) {
    if (!table.read_session(from)) return std::nullopt;
  }
  if (!from.complete()) return std::nullopt;
  return table;
}

/// Decodes one session. Returns false if it is malformed or out of order.
inline bool session_table::read_session(field_reader& from) {
  const auto id = from.number<std::uint64_t>();
  session next;
  next.used = from.number<std::uint64_t>();
  next.used_ns = from.number<std::uint64_t>();
  next.acknowledged = from.number<std::uint64_t>();
  std::uint64_t last = next.acknowledged;
  for (auto left = from.number<std::uint32_t>(); left != 0; --left) {
    const auto sequence = from.number<std::uint64_t>();
    const auto kept = from.number<std::uint8_t>();
    if (sequence <= last || kept > 1) return false;
    last = sequence;
    auto& response = next.responses.emplace_hint(next.responses.end(), sequence, std::nullopt)->second;
    if (kept == 1) response = from.text();
  }
  if (!from.good() || id == 0 || id > next.used || next.used_ns > time_ns_) return false;
  if (!by_use_.empty()) {
    const auto& [used, before] = *by_use_.rbegin();
    if (next.used <= used || next.used_ns < sessions_.at(before).used_ns) return false;
  }
  by_use_.emplace_hint(by_use_.end(), next.used, id);
  return sessions_.emplace(id, std::move(next)).second;
}

}  // namespace lockstep::raft
