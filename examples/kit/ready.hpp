// The `ready:` line on standard output announces that a server accepts requests, and where.
//
//   ready: clients=127.0.0.1:7878 replication=127.0.0.1:7879 data=/var/lib/city new=no pid=812
//
// NAME=VALUE pairs after "ready:", separated by single spaces, `pid` last. Addresses come first, in the form that
// --endpoints and the like accept. `data` is the directory, absolute, and `new` tells whether it had no data before:
// `yes` after a restart means that the server was started on another directory than before. White space and control
// characters in a value are escaped as by escape().
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include <asio/ip/tcp.hpp>
#include <lockstep/env/real.hpp>

#include "kit/data_directory.hpp"

namespace lockstep::examples {

/// Something that accepts connections; `at` holds the real port, never 0.
struct listening {
  std::string name;
  address at;
};

/// An acceptor's `local_endpoint()` as an address.
inline address to_address(const asio::ip::tcp::endpoint& endpoint) {
  return {endpoint.address().to_string(), endpoint.port()};
}

/// @throws exit_error that names the address.
real::acceptor listen_on(real::env& env, const address& where);

/// The line, without its newline.
std::string ready_line(const std::vector<listening>& where, const data_directory& data = {});

/// Write the line to standard output at once, as tell() does. Call it when every listed address accepts connections.
/// @param data  from open_data_directory(), before the server opened it.
void print_ready(const std::vector<listening>& where, const data_directory& data = {});

}  // namespace lockstep::examples
