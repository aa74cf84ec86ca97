// The function bodies of lockstep/service/session_command.hpp. See base/detail/linkage.hpp.
#pragma once

#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/service/session_command.hpp"

namespace lockstep::replicated {

namespace detail {

inline void write_limits(field_writer to, const session_limits& limits) {
  to.number(limits.expiry_ns).number(limits.max_sessions).number(limits.window).number(limits.max_response_bytes);
}

inline session_limits read_limits(field_reader& from) noexcept {
  session_limits limits;
  limits.expiry_ns = from.number<std::uint64_t>();
  limits.max_sessions = from.number<std::uint32_t>();
  limits.window = from.number<std::uint32_t>();
  limits.max_response_bytes = from.number<std::uint32_t>();
  return limits;
}

struct session_request_encoder {
  byte_buffer& to;

  void operator()(const open_session& open) const {
    assert(open.limits.sound());
    write_limits(begin(session_request_kind::open), open.limits);
  }
  void operator()(const session_command& command) const {
    assert(command.session != 0 && command.acknowledged < command.sequence);
    begin(session_request_kind::command).number(command.session).number(command.sequence).number(command.acknowledged);
    to.append(command.payload);
  }
  void operator()(const keep_session_alive& kept) const {
    assert(kept.session != 0);
    begin(session_request_kind::keep_alive).number(kept.session).number(kept.acknowledged);
  }
  void operator()(const close_session& closed) const {
    assert(closed.session != 0);
    begin(session_request_kind::close).number(closed.session);
  }

 private:
  [[nodiscard]] field_writer begin(session_request_kind kind) const {
    return field_writer(to).number(static_cast<std::uint8_t>(kind));
  }
};

}  // namespace detail

LOCKSTEP_DECL void encode_session_request(byte_buffer& buffer, const session_request& request) {
  std::visit(detail::session_request_encoder{buffer}, request);
}

LOCKSTEP_DECL std::optional<session_request> decode_session_request(bytes_view bytes) noexcept {
  field_reader from(bytes);
  std::optional<session_request> found;
  bool sound = true;
  switch (static_cast<detail::session_request_kind>(from.number<std::uint8_t>())) {
    case detail::session_request_kind::open: {
      const open_session open{detail::read_limits(from)};
      sound = open.limits.sound();
      found = open;
      break;
    }
    case detail::session_request_kind::command: {
      session_command command;
      command.session = from.number<std::uint64_t>();
      command.sequence = from.number<std::uint64_t>();
      command.acknowledged = from.number<std::uint64_t>();
      command.payload = from.rest();
      sound = command.session != 0 && command.acknowledged < command.sequence;
      found = command;
      break;
    }
    case detail::session_request_kind::keep_alive: {
      keep_session_alive kept;
      kept.session = from.number<std::uint64_t>();
      kept.acknowledged = from.number<std::uint64_t>();
      sound = kept.session != 0;
      found = kept;
      break;
    }
    case detail::session_request_kind::close: {
      const close_session closed{from.number<std::uint64_t>()};
      sound = closed.session != 0;
      found = closed;
      break;
    }
  }
  if (!found || !sound || !from.complete()) return std::nullopt;
  return found;
}

LOCKSTEP_DECL std::optional<session_response> decode_session_response(bytes_view bytes) noexcept {
  field_reader from(bytes);
  session_response found;
  found.status = static_cast<session_status>(from.number<std::uint8_t>());
  found.body = from.rest();
  const bool known = found.status <= session_status::malformed;
  if (!from.complete() || !known || (found.status != session_status::done && !found.body.empty())) return std::nullopt;
  return found;
}

LOCKSTEP_DECL std::optional<session_id> decode_opened_session(const session_response& response) noexcept {
  field_reader from(response.body);
  const session_id session = from.number<std::uint64_t>();
  if (response.status != session_status::done || session == 0 || !from.complete()) return std::nullopt;
  return session;
}

}  // namespace lockstep::replicated
