#include "cityhall/calls.hpp"

namespace lockstep::cityhall {

using examples::exit_code;
using examples::exit_error;

namespace {

exit_code meaning_of(std::uint32_t refusal) {
  switch (refusal) {
    case refused_not_leader: return exit_code::unreachable;
    case refused_too_large: return exit_code::usage;
    case refused_storage: return exit_code::outcome_unknown;
    case refused_lost: return exit_code::negative;
    default: return exit_code::failure;
  }
}

}  // namespace

rpc_client_options connection_to(const client_command& command) {
  rpc_client_options options({command.addr}, client_purpose, cluster_name);
  options.connect_timeout = command.timeout;
  options.waits_for_server = false;
  options.rpc.silence_limit = 2 * command.timeout;  // ends a watch, which waits for no answer
  return options;
}

void check(const rpc_status& status, const client_command& command, method which) {
  if (status.ok()) return;
  const bool is_read = which != put_method && which != del_method;
  const std::string at = command.addr.to_string() + ": ";
  if (status.code() == errc::remote_failure) throw exit_error(meaning_of(status.remote_code()), at + status.message());
  const bool timed_out = status.code() == errc::timed_out;
  if (is_read && timed_out) throw exit_error(exit_code::outcome_unknown, at + status.code().message());
  if (is_read && status.code() == errc::closed) {
    throw exit_error(exit_code::unreachable, at + "the connection ended before the answer came");
  }
  const bool unknown = status.outcome_unknown() || timed_out;
  throw exit_error(unknown ? exit_code::outcome_unknown : exit_code::unreachable, at + status.message());
}

}  // namespace lockstep::cityhall
