// doorkeeper: keeps some of a server's connections free for the other nodes, however many clients come.
#pragma once

#include <lockstep/rpc/server.hpp>

#include <spdlog/spdlog.h>

#include <set>

namespace lockstep::examples {

/// Thread safety: none.
class doorkeeper {
 public:
  /// Adds a check and an event handler to `serving`, whose server this must outlive. Clients beyond `most`, counted
  /// from their handshake on, are refused with errc::overloaded and a reason. A few operators still get in.
  void watch(server_options& serving, std::size_t most, std::function<bool(const peer_info&)> is_client);

 private:
  std::multiset<std::string> clients_;  // address and purpose
};

/// An event's peer and text without the peer's port, which differs for each retry.
struct portless_event {
  explicit portless_event(const server_event& what);

  std::string host;
  std::string text;
};

/// For server_options::on_event. It logs each reason for a refusal once, because the peer retries forever.
std::function<void(const server_event&)> refusal_logger(std::shared_ptr<spdlog::logger> log);

}  // namespace lockstep::examples
