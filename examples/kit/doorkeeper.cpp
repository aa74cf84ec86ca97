#include "kit/doorkeeper.hpp"

#include "kit/output.hpp"

namespace lockstep::examples {

void doorkeeper::watch(server_options& serving, std::size_t most, std::function<bool(const peer_info&)> is_client) {
  serving.channel.admit = [this, most, is_client,
                           others = std::move(serving.channel.admit)](const peer_info& peer) -> std::optional<refusal> {
    if (std::optional<refusal> refused = others ? others(peer) : std::nullopt) return refused;
    if (!is_client(peer)) return std::nullopt;
    if (clients_.size() >= most + (peer.settings == operator_settings ? operator_connections : 0)) {
      return refusal(errc::overloaded,
                     "this node has " + std::to_string(most) +
                         " clients connected and takes no more; ask another one, or share connections");
    }
    clients_.insert(peer.address + " " + peer.purpose);
    return std::nullopt;
  };
  serving.on_event = [this, tell = std::move(serving.on_event)](const server_event& what) {
    const bool is_over = what.kind == server_event_kind::ended || what.kind == server_event_kind::refused;
    const auto gone = clients_.find(what.peer.address + " " + what.peer.purpose);
    if (is_over && what.error != errc::overloaded && gone != clients_.end()) clients_.erase(gone);
    if (tell) tell(what);
  };
}

portless_event::portless_event(const server_event& what)
    : host(what.peer.address.substr(0, what.peer.address.rfind(':'))), text(what.text) {
  const std::string& from = what.peer.address;
  if (const std::size_t at = text.find(from); at != std::string::npos) text.replace(at, from.size(), host);
}

std::function<void(const server_event&)> refusal_logger(std::shared_ptr<spdlog::logger> log) {
  return [to = std::move(log), told = std::set<std::string>()](const server_event& what) mutable {
    if (what.kind != server_event_kind::refused || what.error == asio::error::eof) return;
    const portless_event from(what);
    constexpr std::size_t most = 100;
    if (told.size() == most) told.clear();
    if (told.insert(from.text).second) {
      to->warn("Refused a connection of {}: {}", from.host, escape(from.text));
    }
  };
}

}  // namespace lockstep::examples
