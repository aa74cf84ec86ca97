// Room for a group's members on a port that clients have filled.
#pragma once

#include "lockstep/rpc/server.hpp"

#include <string>
#include <utility>

namespace lockstep::detail {

/// Serves a purpose that only members use. It reserves a connection for each other member, and one for a member that
/// reconnects before its old connection has timed out.
/// @param members  the size of the group. @param with  a session or an rpc_service, as for basic_server::on().
template <class Env, class Service>
void serve_members(basic_server<Env>& server, const std::string& purpose, std::size_t members, Service&& with) {
  server.on(purpose, std::forward<Service>(with));
  server.reserve(purpose, members);
}

}  // namespace lockstep::detail
