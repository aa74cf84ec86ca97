// Connects to a peer for which no other can stand in, such as another member.
#pragma once

#include "lockstep/frame/channel_options.hpp"

#include <algorithm>
#include <utility>

namespace lockstep::detail {

/// Like env.connect(), but a TLS handshake may take as long as the channel's own. A busy peer still does the work for
/// each abandoned handshake, so quick retries would keep it too busy to finish any.
template <environment Env>
awaitable<typename Env::stream> connect_patiently(Env& env, address where, duration timeout,
                                                  const channel_options& hello) {
  if constexpr (requires { env.connect(where, timeout, timeout); }) {
    return env.connect(std::move(where), timeout, std::max(timeout, hello.handshake_timeout));
  } else {
    return env.connect(std::move(where), timeout);
  }
}

}  // namespace lockstep::detail
