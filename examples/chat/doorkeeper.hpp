// doorkeeper: keeps some of a server's connections free for the other nodes, however many clients come.
#pragma once

#include <lockstep/rpc/server.hpp>

#include <cstddef>
#include <optional>
#include <set>
#include <string>

namespace lockstep::chat {

/// Thread safety: none.
class doorkeeper {
 public:
  /// Clients beyond `most_clients` connections are refused with errc::overloaded and a reason.
  explicit doorkeeper(std::size_t most_clients) : most_clients_(most_clients) {}
  doorkeeper(const doorkeeper&) = delete;

  /// Adds its admission check and its event handler to `serving`. Call it before the server is constructed. The
  /// doorkeeper must outlive the server.
  void watch(server_options& serving);

  [[nodiscard]] std::size_t clients() const noexcept { return clients_.size(); }

 private:
  [[nodiscard]] std::optional<refusal> admit(const peer_info& peer);

  const std::size_t most_clients_;
  std::set<std::string> clients_;  // addresses, added at the handshake
};

/// Raises the process's limit of open descriptors as far as allowed, and returns it.
std::size_t most_descriptors();

}  // namespace lockstep::chat
