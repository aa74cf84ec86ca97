// The calls on sockets that differ between systems. See system.hpp.
#pragma once

#include "lockstep/base/detail/os/system.hpp"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <signal.h>
#include <sys/socket.h>
#ifdef LOCKSTEP_DETAIL_LINUX
#include <sys/sendfile.h>
#endif

#include <cerrno>
#include <cstddef>

namespace lockstep::detail::os {

#ifdef __APPLE__

inline constexpr int tcp_keepalive_idle = TCP_KEEPALIVE;
inline constexpr short poll_peer_closed = POLLHUP;

/// Asio's writes rely on this option, but Asio does not set it on a socket that was opened elsewhere.
inline void suppress_sigpipe(int socket) noexcept {
  const int on = 1;
  (void)::setsockopt(socket, SOL_SOCKET, SO_NOSIGPIPE, &on, sizeof on);
}

#else

inline constexpr int tcp_keepalive_idle = TCP_KEEPIDLE;
inline constexpr short poll_peer_closed = POLLRDHUP;

inline void suppress_sigpipe(int /*socket*/) noexcept {}  // each write has MSG_NOSIGNAL

#endif

/// Whether this error of Asio's accept means only that the peer has left. macOS refuses options on such a socket, and
/// Asio sets one.
constexpr bool has_left_before_accept(int error) noexcept { return is_portable && error == EINVAL; }

inline constexpr bool sends_files = !is_portable;

#ifdef LOCKSTEP_DETAIL_LINUX

/// sendfile() has no MSG_NOSIGNAL. So this blocks the signal, and takes it if the call may have raised it.
inline ssize_t send_file(int socket, int file, off_t offset, std::size_t count) noexcept {
  sigset_t broken_pipe, before;
  ::sigemptyset(&broken_pipe);
  ::sigaddset(&broken_pipe, SIGPIPE);
  ::pthread_sigmask(SIG_BLOCK, &broken_pipe, &before);
  const ssize_t sent = ::sendfile(socket, file, &offset, count);
  const int error = errno;
  const timespec at_once{};
  if (sent != static_cast<ssize_t>(count)) (void)::sigtimedwait(&broken_pipe, nullptr, &at_once);
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  errno = error;
  return sent;
}

#else

inline ssize_t send_file(int /*socket*/, int /*file*/, off_t /*offset*/, std::size_t /*count*/) noexcept {
  errno = EOPNOTSUPP;
  return -1;
}

#endif

}  // namespace lockstep::detail::os
