// address: an endpoint to connect to or listen on. It is a host and port, or the path of a Unix-domain socket.
#pragma once

#include "lockstep/base/language.hpp"

#include <charconv>
#include <concepts>
#include <cstdint>
#include <optional>
#include <stdexcept>
#include <string>
#include <string_view>
#include <system_error>

namespace lockstep {

/// An endpoint to connect to or listen on.
/// `HOST:PORT`, `[V6]:PORT` or `unix:PATH`. The host may be a name, which the environment resolves.
struct address {
  std::string host;        ///< empty for a Unix-domain socket
  std::uint16_t port = 0;  ///< 0 lets the system choose when listening
  std::string path;        ///< not empty: a Unix-domain socket

  address() = default;
  /// A TCP endpoint. The host is neither checked nor resolved here; write an IPv6 address without brackets.
  address(std::string host_name, std::uint16_t port_number) : host(std::move(host_name)), port(port_number) {}
  /// Parses one of the three forms, such as `address("localhost:7879")`. parse() does the same without throwing.
  /// @throws invalid_argument that describes the fault: "no port in 'localhost'; write HOST:PORT".
  template <std::convertible_to<std::string_view> Text>
  explicit address(const Text& text) {
    const std::string_view given = text;
    if (const std::string fault = read(given); !fault.empty()) throw std::invalid_argument(fault);
  }

  /// The address `unix:PATH`. No file is created until a server listens there.
  static address unix_socket(std::string socket_path) {
    address result;
    result.path = std::move(socket_path);
    return result;
  }

  /// Whether this names a Unix-domain socket, so that `host` and `port` do not apply.
  [[nodiscard]] bool is_unix() const noexcept { return !path.empty(); }
  /// Whether a server here listens on all addresses of its machine. Other machines cannot connect to such an address.
  [[nodiscard]] bool is_wildcard() const noexcept { return host == "0.0.0.0" || host == "::"; }

  /// Returns the form that parse() accepts.
  [[nodiscard]] std::string to_string() const {
    if (is_unix()) return "unix:" + path;
    const bool v6 = host.find(':') != std::string::npos;
    return (v6 ? "[" + host + "]" : host) + ":" + std::to_string(port);
  }

  /// @return nothing when `text` is none of the three forms, has no host, or a port above 65535.
  static std::optional<address> parse(std::string_view text) {
    address result;
    if (!result.read(text).empty()) return std::nullopt;
    return result;
  }

  friend bool operator==(const address&, const address&) = default;

 private:
  // On failure, returns the reason and leaves this address unchanged.
  std::string read(std::string_view text) {
    const std::string quoted = "'" + std::string(text) + "'";
    constexpr std::string_view unix_prefix = "unix:";
    if (text.starts_with(unix_prefix)) {
      if (text.size() == unix_prefix.size()) return "no path in " + quoted + "; write unix:PATH";
      path = text.substr(unix_prefix.size());
      return {};
    }
    const std::size_t colon = text.rfind(':');
    if (colon == std::string_view::npos) return "no port in " + quoted + "; write HOST:PORT";
    std::string_view name = text.substr(0, colon);
    const std::string_view digits = text.substr(colon + 1);
    if (name.starts_with('[') && name.ends_with(']')) {
      name = name.substr(1, name.size() - 2);
    } else if (name.find(':') != std::string_view::npos) {
      return "an IPv6 address without brackets in " + quoted + "; write [ADDRESS]:PORT";
    }
    if (name.empty()) return "no host in " + quoted + "; write HOST:PORT";
    std::uint16_t number = 0;
    const auto [end, error] = std::from_chars(digits.data(), digits.data() + digits.size(), number);
    if (error != std::errc{} || end != digits.data() + digits.size()) {
      return "no port from 0 to 65535 after the colon in " + quoted;
    }
    host = name;
    port = number;
    return {};
  }
};

}  // namespace lockstep
