// The addresses that a host stands for when a server listens on it.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/address.hpp"

#include LOCKSTEP_ASIO(asio/io_context.hpp)
#include LOCKSTEP_ASIO(asio/ip/tcp.hpp)

#include <algorithm>
#include <string>
#include <vector>

namespace lockstep::real::detail {

inline bool is_for_this_machine_only(const asio::ip::address& ip) {
  return ip.is_loopback() || (ip.is_v6() && ip.to_v6().is_link_local());
}

/// The addresses to try, in order. For a name it blocks until the name server has answered.
/// A server takes only one of them, since a client tries all. IPv4 comes first, because more clients can reach it.
/// A loopback address, such as the 127.0.1.1 that Debian gives a machine's own name, counts only if there is no other.
inline std::vector<asio::ip::address> addresses_to_listen_on(const std::string& host, error_code& ec) {
  const asio::ip::address number = asio::ip::make_address(host == "localhost" ? "127.0.0.1" : host, ec);
  if (!ec) return {number};
  if (host.empty()) return {};
  asio::io_context unused;  // the resolver needs one, although this call is synchronous
  std::vector<asio::ip::address> found;
  for (const auto& each : asio::ip::tcp::resolver(unused).resolve(host, "0", ec)) {
    const asio::ip::address ip = each.endpoint().address();
    const auto first_v6 = std::find_if(found.begin(), found.end(), [](const auto& it) { return it.is_v6(); });
    found.insert(ip.is_v4() ? first_v6 : found.end(), ip);
  }
  if (!std::all_of(found.begin(), found.end(), is_for_this_machine_only))
    std::erase_if(found, is_for_this_machine_only);
  return found;
}

/// A warning if `where` has a name that looks reachable from other machines, and is not. Otherwise empty.
inline std::string loopback_warning(const address& where) {
  error_code ec;
  (void)asio::ip::make_address(where.host, ec);
  if (!ec || where.host == "localhost") return {};
  const std::vector<asio::ip::address> found = addresses_to_listen_on(where.host, ec);
  if (found.empty() || !is_for_this_machine_only(found.front())) return {};
  return where.host + " is " + found.front().to_string() +
         " here, which other machines cannot reach; for them, listen on 0.0.0.0:" + std::to_string(where.port);
}

}  // namespace lockstep::real::detail
