// Which failures of an attempt to connect show that the peer's process has ended.
#pragma once

#include "lockstep/async/asio_compat.hpp"
#include "lockstep/base/address.hpp"
#include "lockstep/base/errors.hpp"

#include LOCKSTEP_ASIO(asio/error.hpp)

namespace lockstep::detail {

/// A process that stops in order removes its Unix socket's file, and one that is killed leaves a file that refuses.
inline bool shows_no_listener(const error_code& error, const address& where) noexcept {
  const error_code missing(ENOENT, asio::error::get_system_category());
  return error == asio::error::connection_refused || (where.is_unix() && error == missing);
}

}  // namespace lockstep::detail
