// The text of a failure to listen, which tells an operator what to give instead.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/address.hpp"
#include "lockstep/base/detail/linkage.hpp"
#include "lockstep/base/errors.hpp"

#include LOCKSTEP_ASIO(asio/error.hpp)

#include <cerrno>
#include <string>

namespace lockstep::detail {

/// Continues the message of `error`. Empty unless the host is at fault: it does not resolve, or is another machine.
inline std::string advice_on_host(const error_code& error) {
  const bool is_unknown =
      error.category() == asio::error::get_netdb_category() || error.category() == asio::error::get_addrinfo_category();
  const bool is_foreign = error == std::errc::address_not_available ||
                          error == error_code(EADDRNOTAVAIL, asio::error::get_system_category());
  if (!is_unknown && !is_foreign) return {};
  return std::string(is_unknown ? "; the name does not resolve" : "; this machine has no such address") +
         ": listen on one of this machine's addresses, or on 0.0.0.0 for all of them";
}

class LOCKSTEP_VISIBLE listen_error : public worded_error {
 public:
  using worded_error::worded_error;
};

[[noreturn]] inline void throw_listen_error(const address& where, const error_code& error) {
  throw listen_error(error, "cannot listen on " + where.to_string() + ": " + error.message() + advice_on_host(error));
}

}  // namespace lockstep::detail
