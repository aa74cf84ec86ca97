// A listener that takes no connection and can't even queue one.
#pragma once

#include "lockstep/env/real.hpp"

#include <sys/socket.h>

#include <vector>

namespace lockstep::test {

/// A listener that never accepts and whose queue is full. Connecting to it neither succeeds nor fails.
class full_listener {
 public:
  explicit full_listener(const asio::generic::stream_protocol::endpoint& at)
      : fd_(::socket(at.protocol().family(), SOCK_STREAM, 0)) {
    if (::bind(fd_.get(), static_cast<const sockaddr*>(at.data()), static_cast<socklen_t>(at.size())) != 0 ||
        ::listen(fd_.get(), 0) != 0) {
      throw system_error(os_error(errno), "full_listener");
    }
    sockaddr_storage bound{};
    socklen_t size = sizeof bound;
    ::getsockname(fd_.get(), reinterpret_cast<sockaddr*>(&bound), &size);
    asio::generic::stream_protocol::endpoint endpoint(&bound, size, at.protocol().protocol());
    where_ = real::detail::to_address(endpoint);
    for (int i = 0; i < 4; ++i) {
      clients_.emplace_back(::socket(at.protocol().family(), SOCK_STREAM | SOCK_NONBLOCK, 0));
      (void)::connect(clients_.back().get(), reinterpret_cast<const sockaddr*>(&bound), size);
    }
  }
  [[nodiscard]] const address& where() const { return where_; }

 private:
  real::detail::descriptor fd_;
  std::vector<real::detail::descriptor> clients_;
  address where_;
};

}  // namespace lockstep::test
