// The function bodies of lockstep/raft/session_table.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/raft/detail/session_command_impl.hpp"
#include "lockstep/raft/session_table.hpp"

namespace lockstep::raft {

LOCKSTEP_DECL std::vector<session_id> session_table::take_ended() { return std::exchange(ended_, {}); }

LOCKSTEP_DECL bool session_table::contains(session_id id) const { return sessions_.contains(id); }

LOCKSTEP_DECL void session_table::note_end(session_id gone) {
  if (collects_ended_) ended_.push_back(gone);
}

LOCKSTEP_DECL void session_table::advance(index_t index, std::uint64_t time_ns) {
  assert(by_use_.empty() || index > by_use_.rbegin()->first);
  index_ = index;
  if (time_ns > time_ns_) time_ns_ = time_ns;
  while (!by_use_.empty() && time_ns_ - sessions_.at(by_use_.begin()->second).used_ns > limits_.expiry_ns) {
    forget_oldest();
  }
}

LOCKSTEP_DECL session_id session_table::open(const session_limits& limits) {
  limits_ = limits;
  while (sessions_.size() >= limits_.max_sessions) forget_oldest();
  session& opened = sessions_[index_];
  opened.used = index_;
  opened.used_ns = time_ns_;
  by_use_.emplace_hint(by_use_.end(), index_, index_);
  return index_;
}

LOCKSTEP_DECL std::optional<session_table::known_answer> session_table::answer_to(const session_command& command) {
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

LOCKSTEP_DECL void session_table::keep_response(const session_command& command, bytes_view response) {
  kept_response kept;
  if (response.size() <= limits_.max_response_bytes) kept = as_text(response);
  auto& responses = sessions_.at(command.session).responses;
  responses.emplace_hint(responses.end(), command.sequence, std::move(kept));
}

LOCKSTEP_DECL session_status session_table::keep_alive(const keep_session_alive& kept) {
  return use(kept.session, kept.acknowledged) ? session_status::done : session_status::unknown_session;
}

LOCKSTEP_DECL session_status session_table::close(const close_session& closed) {
  const auto found = sessions_.find(closed.session);
  if (found == sessions_.end()) return session_status::unknown_session;
  by_use_.erase(found->second.used);
  sessions_.erase(found);
  note_end(closed.session);
  return session_status::done;
}

LOCKSTEP_DECL session_table::session* session_table::use(session_id id, std::uint64_t acknowledged) {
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

LOCKSTEP_DECL void session_table::forget_oldest() {
  const auto oldest = by_use_.begin();
  note_end(oldest->second);
  sessions_.erase(oldest->second);
  by_use_.erase(oldest);
}

namespace detail {
inline constexpr std::uint8_t session_table_version = 1;
}  // namespace detail

LOCKSTEP_DECL void session_table::encode(byte_buffer& to) const {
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

LOCKSTEP_DECL std::optional<session_table> session_table::decode(bytes_view bytes) {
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
LOCKSTEP_DECL bool session_table::read_session(field_reader& from) {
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
