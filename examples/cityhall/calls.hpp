// How the client commands connect, and how a failed call becomes an exit code.
#pragma once

#include "cityhall/commands.hpp"

#include <lockstep/rpc/client.hpp>

#include <optional>
#include <utility>

namespace lockstep::cityhall {

rpc_client_options connection_to(const client_command& command);

/// Throws the exit_error for a failed call. Only a write can have an unknown outcome.
void check(const rpc_status& status, const client_command& command, method which);

/// @throws exit_error{failure} if the reply could not be decoded.
template <class Reply>
Reply expect(std::optional<Reply> reply, const client_command& command) {
  if (!reply) throw examples::exit_error(examples::exit_code::failure, command.addr.to_string() + ": malformed answer");
  return std::move(*reply);
}

}  // namespace lockstep::cityhall
