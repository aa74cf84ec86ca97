// Support for short-lived clients: an rpc_client whose errors are exit codes.
//
//   run_client([&](real::env& env) { return converse(env, server, talk); });
#pragma once

#include <functional>
#include <memory>
#include <string>

#include <lockstep/rpc/client.hpp>

#include "kit/exit_codes.hpp"

namespace lockstep::examples {

/// The client's connection.
/// @throws exit_error{unreachable}, when it does not wait for a server.
awaitable<std::shared_ptr<rpc_peer>> connected(rpc_client& client);

/// Returns the error to throw: "cannot connect to 127.0.0.1:7878: connection refused", or what answered instead.
exit_error unreachable(const link_report& last);

struct contact {
  address where;
  std::string cluster;
  std::string purpose;
  duration connect_timeout{};  ///< the timeout for connecting and for the handshake; 0: none
  rpc_options rpc{};           ///< of the connection
};

/// The calls to make over one connection.
using conversation = std::function<awaitable<void>(rpc_peer&)>;

/// Connects, talks, closes.
/// @param with, talk  outlive this.
/// @throws exit_error{unreachable}: no connection; what `talk` throws.
awaitable<void> converse(real::env& env, const contact& with, const conversation& talk);

/// Runs `work` to its end on a new io_context, and rethrows its exception. The text of an exit_error is escaped, since
/// it may contain a peer's bytes.
void run_client(const std::function<awaitable<void>(real::env&)>& work);

}  // namespace lockstep::examples
