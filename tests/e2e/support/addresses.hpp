// Addresses for programs under test that must know each other's before they start.
#pragma once

#include "process.hpp"

#include <arpa/inet.h>
#include <netinet/in.h>

#include <cstdint>
#include <string>

namespace lockstep::e2e {

/// Returns a loopback address that only this process uses, so that no other test takes a stopped node's port.
inline std::string own_host() {
  const int pid = ::getpid();
  return "127." + std::to_string(1 + pid / 254 / 256) + "." + std::to_string(pid / 254 % 256) + "." +
         std::to_string(1 + pid % 254);
}

/// Returns a free port of `host` below the ephemeral range, which begins at 32768.
inline std::uint16_t free_port(const std::string& host) {
  constexpr std::uint16_t first = 10'000;
  constexpr std::uint16_t last = 32'000;
  static std::uint16_t next = first;
  sockaddr_in at{};
  at.sin_family = AF_INET;
  ::inet_pton(AF_INET, host.c_str(), &at.sin_addr);
  for (int tries = 0; tries < last - first; ++tries) {
    const std::uint16_t port = next;
    next = port == last ? first : static_cast<std::uint16_t>(port + 1);
    const unique_fd probe(::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    at.sin_port = htons(port);
    if (::bind(probe.get(), reinterpret_cast<sockaddr*>(&at), sizeof at) == 0) return port;
  }
  throw_errno("a free port of " + host);
}

}  // namespace lockstep::e2e
