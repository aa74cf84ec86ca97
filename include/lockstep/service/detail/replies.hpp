// How a member turns its answers into rpc replies, and how long it may take.
#pragma once

#include "lockstep/rpc/service.hpp"
#include "lockstep/service/group_calls.hpp"
#include "lockstep/state/detail/disk_reserve.hpp"
#include "lockstep/state/detail/limits.hpp"

#include <algorithm>

namespace lockstep::replicated::detail {

inline constexpr duration default_call_limit = std::chrono::seconds(2);

/// Ends before the caller's deadline, so that it still gets an answer.
inline duration limit_of(const rpc_request& in, time_point now) {
  if (in.deadline == time_point::max()) return default_call_limit;
  return std::max<duration>(in.deadline - now, std::chrono::milliseconds(1)) * 9 / 10;
}

/// The deadline for a refusal of a command or a read, which must still reach its caller. None if the call has none.
inline time_point answer_by(time_point deadline, time_point now) {
  return deadline == time_point::max() || deadline <= now ? deadline : deadline - (deadline - now) / 8;
}

/// @throws system_error: closed.
inline group_answer answer_of_node(const error_code& error) {
  if (error == errc::closed) throw system_error(error, "this node is stopping");
  group_answer answer;
  answer.error = error == errc::overloaded ? make_error_code(errc::not_leader) : error;
  answer.outcome_unknown = error == errc::timed_out;
  if (error == std::errc::no_space_on_device)
    answer.text = std::string(lockstep::detail::no_room_text) + "; nothing was changed";
  return answer;
}

/// The inverse of answer_of() in service/detail/client_route.hpp.
inline void reply_with(const group_answer& done, rpc_reply& out) {
  if (done.ok()) {
    field_writer(out.body()).at(done.at);
    out.body().append(done.result.view());
  } else if (done.error == errc::not_leader) {
    out.fail(refused_not_leader, done.text.empty() ? "this node does not lead" : done.text);
  } else if (done.outcome_unknown) {
    out.fail(refused_unknown, "timed out");
  } else if (done.is_unsupported) {
    out.fail(refused_shape, done.text);
  } else if (done.error == errc::overloaded) {
    out.fail(done.is_busy ? refused_overloaded : refused_session, done.text);
  } else if (done.error == errc::malformed) {
    out.fail(refused_malformed, "malformed request");
  } else {
    const bool is_final = done.error == std::errc::invalid_argument || done.error == errc::record_too_large ||
                          done.error == errc::wrong_node;
    out.fail(is_final ? std::uint32_t{refused_request} : 0, done.message());
  }
}

}  // namespace lockstep::replicated::detail
